"""Reads the statements of a connection: queries of cubes, and the commands around them.

command = await read_command(session, statements("FETCH 100 FROM flights")[0])
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from types import MappingProxyType

import pyarrow as pa

from app_framework._internal.result_warnings import describe_warnings
from app_framework.security.data_use import DataUse
from app_framework.sql_endpoint.errors import (
    NO_TRANSACTION,
    READ_ONLY,
    SYNTAX_ERROR,
    UNSUPPORTED,
    OutdatedStatementError,
    SqlError,
)
from app_framework.sql_endpoint.protocol.copy_format import CopyFormat
from app_framework.sql_endpoint.protocol.parameters import parameter_value
from app_framework.sql_endpoint.protocol.rows import TEXT_FORMAT
from app_framework.sql_endpoint.protocol.session import CommandResult, ParsedCommand, Portal, SqlSession
from app_framework.sql_endpoint.protocol.session_commands import SESSION_COMMANDS, incomplete
from app_framework.sql_endpoint.statement import CheckedStatement
from app_framework.sql_endpoint.syntax.script import SqlText, SqlToken, statements
from app_framework.sql_endpoint.types import arrow_type, oid_of

_QUERIES = frozenset({"SELECT", "WITH", "VALUES", "TABLE", "("})
_WRITES = frozenset(
    {
        *("INSERT", "UPDATE", "DELETE", "MERGE", "TRUNCATE", "CREATE", "ALTER", "DROP", "COMMENT", "GRANT", "REVOKE"),
        *("LOCK", "VACUUM", "ANALYZE", "CLUSTER", "REINDEX", "REFRESH", "CHECKPOINT", "CALL", "DO", "NOTIFY", "IMPORT"),
        *("REASSIGN", "SECURITY", "ATTACH", "DETACH", "INSTALL", "LOAD", "PRAGMA", "USE", "EXPORT"),
    }
)

STATEMENT_DATA: Mapping[str, DataUse] = MappingProxyType(
    {
        **dict.fromkeys(
            (
                *("BEGIN", "START", "COMMIT", "END", "ROLLBACK", "ABORT", "SAVEPOINT", "RELEASE", "SET", "RESET"),
                *("SHOW", "DISCARD", "DEALLOCATE", "CLOSE", "LISTEN", "UNLISTEN"),
            ),
            DataUse.NOTHING,
        ),
        **dict.fromkeys(
            (*_QUERIES, "EXPLAIN", "COPY", "PREPARE", "EXECUTE", "DECLARE", "FETCH", "MOVE"), DataUse.READS_CUBES
        ),
        **dict.fromkeys(_WRITES, DataUse.CHANGES_EVERYTHING),
    }
)
"""The data that statements use, by their first word. They read only the user's part of cubes; changes are refused."""


async def read_command(session: SqlSession, text: SqlText, parameters: Sequence[int] = ()) -> ParsedCommand:
    """Return the command of a statement.

    Args:
        session: the connection.
        text: the statement.
        parameters: the types that the client gives to parameters, 0 for those that it leaves open.

    Raises:
        SqlError: the statement has an error, or would write.
    """
    word = text.first_word
    if word in SESSION_COMMANDS:
        return SESSION_COMMANDS[word](session, text)
    session.check_transaction()
    if STATEMENT_DATA.get(word, DataUse.NOTHING).changes:
        raise _read_only(word)
    return await _READERS.get(word, _query)(session, text, parameters)


async def _query(session: SqlSession, text: SqlText | None, parameters: Sequence[int]) -> ParsedCommand:
    statement = await _check_query(session, text, parameters)
    columns = statement.columns

    async def run(arguments: Sequence[object]) -> CommandResult:
        # Since it was prepared, cubes and settings may have changed. The reader knows it if nothing has.
        present = await _check_query(session, text, parameters)
        if present.columns != columns:
            raise OutdatedStatementError
        rows = await present.run(arguments)
        if present.missing:
            session.warnings.append(describe_warnings(present.missing))
        session.warnings.extend(present.notices)
        return CommandResult("SELECT", rows)

    return ParsedCommand(run, columns, _resolve_oids(statement, parameters))


async def _check_query(session: SqlSession, text: SqlText | None, parameters: Sequence[int]) -> CheckedStatement:
    """Return the statement of a query, which may be a part of another statement."""
    if text is None:
        raise SqlError("The query is missing.", SYNTAX_ERROR)
    if text.first_word == "WITH" and (written := _find_writing_command(text.words)):
        raise _read_only(written)
    try:
        return await session.reader.read(text.sql, [arrow_type(oid) for oid in parameters], session.settings.snapshot())
    except SqlError as error:
        if error.position:
            error.position += text.begins
        raise


def _resolve_oids(statement: CheckedStatement, given: Sequence[int]) -> Sequence[int]:
    """Return the types of the parameters. Those that the client has named stay."""
    return [
        given[number] if number < len(given) and given[number] else oid_of(kind)
        for number, kind in enumerate(statement.parameters)
    ]


def _read_only(word: str) -> SqlError:
    return SqlError(f"Cubes are only read here: {word} is not possible.", READ_ONLY)


def _find_writing_command(words: Sequence[str]) -> str | None:
    """Return the command behind `WITH …` if it writes."""
    depth = 0
    for word in words:
        depth += (word == "(") - (word == ")")
        if not depth and word in _WRITES:
            return word
    return None


async def _explain(session: SqlSession, text: SqlText, parameters: Sequence[int]) -> ParsedCommand:
    """EXPLAIN [ANALYZE] [VERBOSE] query, or EXPLAIN (option, …) query."""
    words = text.words
    first = 1
    if words[1:2] == ("(",) and words[2:3] not in {(word,) for word in _QUERIES}:
        first = _find_closing_parenthesis(words, 1) + 1
        if "FORMAT" in words[:first] and "TEXT" not in words[:first]:
            raise SqlError("EXPLAIN answers only in the format TEXT.", UNSUPPORTED)
    while words[first : first + 1] in {("ANALYZE",), ("VERBOSE",)}:
        first += 1
    statement = await _check_query(session, text.part(first), parameters)

    async def run(arguments: Sequence[object]) -> CommandResult:
        present = await _check_query(session, text.part(first), parameters)
        return CommandResult("EXPLAIN", pa.table({"QUERY PLAN": (await present.explain(arguments)).splitlines()}))

    return ParsedCommand(run, pa.schema({"QUERY PLAN": pa.string()}), _resolve_oids(statement, parameters))


async def _copy(session: SqlSession, text: SqlText, parameters: Sequence[int]) -> ParsedCommand:
    """COPY (query) TO STDOUT [option …], or COPY table [(column, …)] TO STDOUT [option …]."""
    words = text.words
    is_query = words[1:2] == ("(",)
    end = (
        _find_closing_parenthesis(words, 1) + 1
        if is_query
        else next((n for n, word in enumerate(words) if word in _TO), len(words))
    )
    if words[end : end + 1] == ("FROM",):
        raise _read_only("COPY … FROM")
    if words[end : end + 2] != ("TO", "STDOUT"):
        raise SqlError("COPY sends rows only TO STDOUT.", UNSUPPORTED)
    form = CopyFormat.of(_copy_options(text.tokens[end + 2 :]))
    command = await _query(session, text.part(2, end - 1) if is_query else _build_table_query(text, end), parameters)

    async def run(arguments: Sequence[object]) -> CommandResult:
        return replace(await command.run(arguments), tag="COPY")

    return replace(command, run=run, copy=form)


_TO = frozenset({"TO", "FROM"})


def _find_closing_parenthesis(words: Sequence[str], first: int) -> int:
    """Return the place of the parenthesis that closes another one, or the end of the statement."""
    depth = 0
    for number, word in enumerate(words[first:], first):
        depth += (word == "(") - (word == ")")
        if not depth:
            return number
    return len(words)


def _build_table_query(text: SqlText, end: int) -> SqlText | None:
    """Return the query for the table before the place `end`, which may have columns behind it."""
    begin = text.words.index("(") if "(" in text.words[:end] else end
    table = text.part(1, begin)
    columns = text.part(begin + 1, end - 1)
    if table is None:
        return None
    names = columns.sql if columns is not None and begin < end else "*"
    return statements(f"SELECT {names} FROM {table.sql}")[0]  # noqa: S608  # the client's own words, read as a query


def _copy_options(tokens: Sequence[SqlToken]) -> Mapping[str, str]:
    """Return the options of `COPY` by name, written `(FORMAT csv, HEADER)` or `CSV HEADER` as before PostgreSQL 9."""
    tokens = [token for token in tokens if token.word not in {"WITH", "AS", ",", "(", ")"}]
    options: dict[str, str] = {}
    position = 0
    while position < len(tokens):
        name = tokens[position].word
        if name in {"CSV", "BINARY"}:
            options["FORMAT"] = name.lower()
            position += 1
            continue
        has_value = position + 1 < len(tokens) and tokens[position + 1].word not in _COPY_OPTIONS
        options[name] = tokens[position + 1].value if has_value else ""
        position += 1 + has_value
    return options


_COPY_OPTIONS = frozenset({"FORMAT", "HEADER", "DELIMITER", "NULL", "QUOTE", "ESCAPE", "ENCODING", "FORCE_QUOTE"})


async def _prepare(session: SqlSession, text: SqlText, _parameters: Sequence[int]) -> ParsedCommand:
    """PREPARE name [(type, …)] AS query."""
    if text.words[1:2] == ("TRANSACTION",) or "AS" not in text.words[2:]:
        raise incomplete(text)
    first = text.words.index("AS", 2)
    name = text.tokens[1].name
    command = await _query(session, text.part(first + 1), await _read_types(session, text.tokens[3 : first - 1]))

    async def run(_: Sequence[object]) -> CommandResult:
        session.add_statement(name, command)
        return CommandResult("PREPARE")

    return ParsedCommand(run)


async def _read_types(session: SqlSession, tokens: Sequence[SqlToken]) -> Sequence[int]:
    """Return the types that a statement names. They are read as those of columns."""
    if not tokens:
        return ()
    depth = 0
    columns = "SELECT NULL::"
    for token in tokens:
        depth += (token.text == "(") - (token.text == ")")
        columns += ", NULL::" if token.text == "," and not depth else f"{token.text} "
    statement = await session.reader.read(columns, (), session.settings.snapshot())
    return [oid_of(kind) for kind in statement.columns.types]


async def _execute(session: SqlSession, text: SqlText, _parameters: Sequence[int]) -> ParsedCommand:
    """EXECUTE name [(value, …)]. The values are read like the columns of a query."""
    if len(text.words) < 2:
        raise incomplete(text)
    command = session.statement(text.tokens[1].name)
    values: Sequence[object] = ()
    if inner := text.part(3, -1):
        row = await (await session.reader.read(f"SELECT {inner.sql}", (), session.settings.snapshot())).run()
        values = [column[0].as_py() for column in row.columns]
    if len(values) != len(command.parameters):
        wanted = f"{len(command.parameters)} parameters, and not {len(values)}"
        raise SqlError(f"The prepared statement has {wanted}.", SYNTAX_ERROR)
    arguments = [
        parameter_value(value.encode(), oid, is_binary=False) if isinstance(value, str) else value
        for value, oid in zip(values, command.parameters, strict=True)
    ]
    return replace(command, run=lambda _: command.run(arguments), parameters=())


async def _declare(session: SqlSession, text: SqlText, parameters: Sequence[int]) -> ParsedCommand:
    """DECLARE name [BINARY] [[NO] SCROLL] CURSOR [{WITH | WITHOUT} HOLD] FOR query."""
    if "FOR" not in text.words[2:]:
        raise incomplete(text)
    first = text.words.index("FOR", 2)
    options = text.words[2:first]
    name = text.tokens[1].name
    query = await _query(session, text.part(first + 1), parameters)
    if "BINARY" in options:
        raise SqlError("Cursors have no format.", UNSUPPORTED, "Ask for binary values when you read the rows.")
    is_held = options[-2:] == ("WITH", "HOLD")

    async def run(arguments: Sequence[object]) -> CommandResult:
        if session.transaction is None and not is_held:
            hint = "Send BEGIN first, or declare it WITH HOLD."
            raise SqlError("A cursor needs a transaction.", NO_TRANSACTION, hint)
        portal = Portal(query, arguments, [TEXT_FORMAT] * len(query.columns or ()), is_held=is_held)
        await session.run(portal, can_go_back="NO" not in options)
        session.add_portal(name, portal)
        return CommandResult("DECLARE CURSOR")

    return ParsedCommand(run, parameters=query.parameters)


_READERS: Mapping[str, Callable[[SqlSession, SqlText, Sequence[int]], Awaitable[ParsedCommand]]] = MappingProxyType(
    {"EXPLAIN": _explain, "COPY": _copy, "PREPARE": _prepare, "EXECUTE": _execute, "DECLARE": _declare}
)
"""The readers of statements with queries in them. The reader of queries explains the errors of all others."""
