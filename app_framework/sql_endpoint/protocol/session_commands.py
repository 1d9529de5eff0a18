"""Reads the commands that change or show the state of a connection: transactions, settings and cursors."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from types import MappingProxyType

import pyarrow as pa

from app_framework.sql_endpoint.errors import READ_ONLY, SYNTAX_ERROR, UNSUPPORTED, SqlError
from app_framework.sql_endpoint.protocol.cursors import CursorStep
from app_framework.sql_endpoint.protocol.session import CommandResult, ParsedCommand, SqlSession
from app_framework.sql_endpoint.syntax.script import SqlText, SqlToken


def done(act: Callable[[], object], tag: str, *, ends_transaction: bool = False) -> ParsedCommand:
    """Return a command without rows."""

    async def run(_: Sequence[object]) -> CommandResult:
        act()
        return CommandResult(tag)

    return ParsedCommand(run, ends_transaction=ends_transaction)


def incomplete(text: SqlText) -> SqlError:
    """Return the error for a command that lacks something, or has too much."""
    return SqlError(f"The command {text.first_word} cannot be read.", SYNTAX_ERROR, position=text.begins + 1)


# Transactions

_MODE = re.compile(
    r"(ISOLATION LEVEL (?:SERIALIZABLE|REPEATABLE READ|READ (?:UN)?COMMITTED)|READ (?:ONLY|WRITE)|(?:NOT )?DEFERRABLE)"
    r"(?: , | |\Z)"
)


def _begin(session: SqlSession, text: SqlText) -> ParsedCommand:
    """{BEGIN | START TRANSACTION} [mode [[,] …]]."""
    words = [word for word in text.words[1:] if word not in {"TRANSACTION", "WORK"}]

    def begin() -> None:
        _read_modes(session, words, text)
        session.begin()

    return done(begin, "BEGIN" if text.first_word == "BEGIN" else "START TRANSACTION")


def _read_modes(session: SqlSession, words: Sequence[str], text: SqlText, *, is_default: bool = False) -> None:
    """Read the modes of a transaction. Each statement sees the newest committed data, whatever the isolation level.

    Drivers return to their default with `READ WRITE`. That is accepted, although no transaction can write.
    """
    rest = " ".join(words)
    while rest:
        mode = _MODE.match(rest)
        if mode is None:
            raise incomplete(text)
        if mode[1] in ("ISOLATION LEVEL REPEATABLE READ", "ISOLATION LEVEL SERIALIZABLE"):
            session.warnings.append("Each statement sees the newest data, as with READ COMMITTED.")
        if mode[1] == "READ WRITE" and not is_default:
            raise SqlError("Cubes are only read here, so a transaction cannot write.", READ_ONLY)
        rest = rest[mode.end() :]


def _commit(session: SqlSession, text: SqlText) -> ParsedCommand:
    """{COMMIT | END} [WORK | TRANSACTION]."""
    return _parse_transaction_end(session, text, commits=True)


def _rollback(session: SqlSession, text: SqlText) -> ParsedCommand:
    """{ROLLBACK | ABORT} [WORK | TRANSACTION] [TO [SAVEPOINT] name]."""
    if "TO" not in text.words:
        return _parse_transaction_end(session, text, commits=False)
    return done(lambda: session.return_to(text.tokens[-1].name), "ROLLBACK", ends_transaction=True)


def _parse_transaction_end(session: SqlSession, text: SqlText, *, commits: bool) -> ParsedCommand:
    if set(text.words[1:]) - {"WORK", "TRANSACTION", "AND", "NO", "CHAIN"} or text.words[-2:] == ("AND", "CHAIN"):
        raise incomplete(text)

    async def run(_: Sequence[object]) -> CommandResult:
        return CommandResult("COMMIT" if session.end(commits=commits) else "ROLLBACK")

    return ParsedCommand(run, ends_transaction=True)


def _savepoint(session: SqlSession, text: SqlText) -> ParsedCommand:
    if len(text.words) != 2:
        raise incomplete(text)
    return done(lambda: session.save(text.tokens[1].name), "SAVEPOINT")


def _release(session: SqlSession, text: SqlText) -> ParsedCommand:
    if len(text.words) < 2:
        raise incomplete(text)
    return done(lambda: session.release(text.tokens[-1].name), "RELEASE")


# Settings


def _set(session: SqlSession, text: SqlText) -> ParsedCommand:
    """SET [SESSION | LOCAL] name {TO | =} value, and the other forms of the SQL standard."""
    words = text.words
    first = 1
    match words[1:]:
        case ["SESSION", "CHARACTERISTICS", "AS", "TRANSACTION", *modes]:
            return done(lambda: _read_modes(session, modes, text, is_default=True), "SET")
        case ["TRANSACTION", *modes]:
            return done(lambda: _read_modes(session, modes, text), "SET")
        case ["SESSION", "AUTHORIZATION", "DEFAULT"] | ["ROLE", "NONE" | "'none'"]:
            return done(lambda: None, "SET")
        case ["SESSION", "AUTHORIZATION", *_] | ["ROLE", *_]:
            raise SqlError("A connection keeps its user.", "42501", "Connect again as the other one.")
        case ["SESSION" | "LOCAL", *_]:
            first = 2
    name, values = _split_assignment(text.tokens[first:])
    if not name or not values:
        raise incomplete(text)
    value = (
        None if values[0].word == "DEFAULT" or (name == "timezone" and values[0].word == "LOCAL") else _value(values)
    )
    is_local = words[1] == "LOCAL"
    if is_local and session.transaction is None:
        return done(lambda: session.warnings.append("SET LOCAL has no effect without a transaction."), "SET")
    return done(lambda: session.settings.set(name, value, is_local=is_local), "SET")


def _split_assignment(tokens: Sequence[SqlToken]) -> tuple[str, Sequence[SqlToken]]:
    """Return the name of a setting and the tokens of its value."""
    match [token.word for token in tokens[:2]]:
        case ["TIME", "ZONE"]:
            return "timezone", tokens[2:]
        case ["NAMES", _]:
            return "client_encoding", tokens[1:]
    place = next((number for number, token in enumerate(tokens) if token.word in {"TO", "="}), len(tokens))
    return "".join(token.name for token in tokens[:place]), tokens[place + 1 :]


def _value(tokens: Sequence[SqlToken]) -> str:
    """Return the value of a setting. Several values are separated by commas, and a sign stands before its number."""
    return "".join(", " if token.word == "," else token.value for token in tokens)


def _reset(session: SqlSession, text: SqlText) -> ParsedCommand:
    if text.words[1:] == ("ALL",):
        return done(session.settings.reset, "RESET")
    name, _ = _split_assignment(text.tokens[1:])
    if not name:
        raise incomplete(text)
    return done(lambda: session.settings.set(name, None), "RESET")


def _show(session: SqlSession, text: SqlText) -> ParsedCommand:
    """SHOW name, or SHOW ALL."""
    if text.words[1:] == ("ALL",):
        return _rows(lambda: _list_settings(session), pa.schema({"name": pa.string(), "setting": pa.string()}), "SHOW")
    name = _SHOWN.get(text.words[1:]) or _split_assignment(text.tokens[1:])[0]
    if not name:
        raise incomplete(text)
    session.settings.show(name)
    title = _TITLES.get(name.lower(), name.lower())
    return _rows(lambda: pa.table({title: [session.settings.show(name)]}), pa.schema({title: pa.string()}), "SHOW")


_SHOWN = MappingProxyType(
    {
        ("TRANSACTION", "ISOLATION", "LEVEL"): "transaction_isolation",
        ("SESSION", "AUTHORIZATION"): "session_authorization",
    }
)
_TITLES = MappingProxyType({"datestyle": "DateStyle", "intervalstyle": "IntervalStyle", "timezone": "TimeZone"})


def _list_settings(session: SqlSession) -> pa.Table:
    return pa.table({"name": list(session.settings), "setting": list(session.settings.values())})


def _rows(read: Callable[[], pa.Table], columns: pa.Schema, tag: str) -> ParsedCommand:
    async def run(_: Sequence[object]) -> CommandResult:
        return CommandResult(tag, read())

    return ParsedCommand(run, columns)


def _discard(session: SqlSession, text: SqlText) -> ParsedCommand:
    """DISCARD {ALL | PLANS | SEQUENCES | TEMP}, with which pools clean a connection."""
    if text.words[1:] not in {("ALL",), ("PLANS",), ("SEQUENCES",), ("TEMP",), ("TEMPORARY",)}:
        raise incomplete(text)

    def discard() -> None:
        if text.words[1] != "ALL":
            return
        if session.transaction is not None:
            raise SqlError("DISCARD ALL cannot run in a transaction.", "25001")
        session.settings.reset()
        session.statements.clear()
        session.portals.clear()

    return done(discard, f"DISCARD {text.words[1]}")


def _deallocate(session: SqlSession, text: SqlText) -> ParsedCommand:
    """DEALLOCATE [PREPARE] {name | ALL}."""
    name = text.tokens[-1]
    if len(text.words) < 2:
        raise incomplete(text)
    if name.word == "ALL":
        return done(session.statements.clear, "DEALLOCATE ALL")

    def remove() -> None:
        session.statement(name.name)
        del session.statements[name.name]

    return done(remove, "DEALLOCATE")


# Cursors


def _fetch(session: SqlSession, text: SqlText) -> ParsedCommand:
    """{FETCH | MOVE} [direction] [FROM | IN] name."""
    if len(text.words) < 2:
        raise incomplete(text)
    name = text.tokens[-1].name
    words = [word for word in text.words[1:-1] if word not in {"FROM", "IN"}]
    step = _step(" ".join(words), text)

    def fetch() -> pa.Table:
        cursor = session.portal(name).cursor
        if cursor is None:
            raise SqlError("This portal is read by Execute, and not by FETCH.", UNSUPPORTED)
        return step.take(cursor)

    if text.first_word == "FETCH":
        return _rows(fetch, session.portal(name).command.columns, "FETCH")

    async def move(_: Sequence[object]) -> CommandResult:
        return CommandResult(f"MOVE {fetch().num_rows}")

    return ParsedCommand(move)


def _step(direction: str, text: SqlText) -> CursorStep:
    match = _STEP.fullmatch(direction)
    if match is None:
        raise incomplete(text)
    word, number = match.groups()
    if number is None:
        return CursorStep(word or "FORWARD")
    return CursorStep(word or "FORWARD", None if number == "ALL" else int(number.replace(" ", "")))


_STEP = re.compile(r"(?:(NEXT|PRIOR|FIRST|LAST|ABSOLUTE|RELATIVE|FORWARD|BACKWARD) ?)?(ALL|(?:[+-] )?\d{1,18})?")


def _close(session: SqlSession, text: SqlText) -> ParsedCommand:
    if len(text.words) != 2:
        raise incomplete(text)
    if text.words[1] == "ALL":
        return done(session.portals.clear, "CLOSE CURSOR ALL")
    name = text.tokens[1].name

    def close() -> None:
        session.portal(name)
        del session.portals[name]

    return done(close, "CLOSE CURSOR")


def _listen(_session: SqlSession, text: SqlText) -> ParsedCommand:
    """{LISTEN | UNLISTEN} channel. Nothing can be sent to a channel here, so nothing arrives."""
    return done(lambda: None, text.first_word)


SESSION_COMMANDS: Mapping[str, Callable[[SqlSession, SqlText], ParsedCommand]] = MappingProxyType(
    {
        "BEGIN": _begin,
        "START": _begin,
        "COMMIT": _commit,
        "END": _commit,
        "ROLLBACK": _rollback,
        "ABORT": _rollback,
        "SAVEPOINT": _savepoint,
        "RELEASE": _release,
        "SET": _set,
        "RESET": _reset,
        "SHOW": _show,
        "DISCARD": _discard,
        "DEALLOCATE": _deallocate,
        "FETCH": _fetch,
        "MOVE": _fetch,
        "CLOSE": _close,
        "LISTEN": _listen,
        "UNLISTEN": _listen,
    }
)
"""The readers of commands by their first word."""
