"""Describes where the rows of a node come from, in enough detail to distinguish an added column from other rows."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework.database.loading.stored_parts import describe_hashing, hash_document
from app_framework.database.model.parts import PART
from app_framework.distribution.protocol.contribution import Edition

if TYPE_CHECKING:
    from app_framework.database.model.schema import TableSchema
    from app_framework.database.properties import SourceProperties
    from app_framework.olap.model.cube_model import CubeModel

_TOKEN = re.compile(r"""--[^\n]*|/\*.*?\*/|'(?:[^']|'')*'|"(?:[^"]|"")*"|`[^`]*`|\w+|\S""", re.DOTALL)
_COMBINING = frozenset({"distinct", "top", "all", "union", "intersect", "except", "limit", "fetch", "offset"})
"""The words of queries in which a further column may select other rows."""


@dataclass(frozen=True, slots=True)
class FollowedSource:
    """The source that a table follows while its node runs."""

    declared: SourceProperties
    database: str = ""  # the name of a relational database. Its host may differ, as with a pooler on each machine.

    def describe(self, table: TableSchema) -> tuple[str, dict[str, str]]:
        """Return a digest of all that selects the rows, and one of the expression of each column."""
        source = self.declared
        rest, columns = split_query(source.sql, [name for name in table.columns if name != PART])
        rows = [rest, source.database, source.documents, source.table, source.where, source.rows]
        if source.stream:
            rows += [source.stream, source.subject, source.version, str(source.deleted)]
        return hash_document(rows), {name: hash_document(expression) for name, expression in columns.items()}


def find_edition(model: CubeModel, followed: Mapping[str, FollowedSource]) -> Edition | None:
    """Return the edition of the facts of a cube on this node; None if they are not divided."""
    table = model.joins.base
    if (parts := table.parts) is None:
        return None
    rows = ""
    columns = parts.columns
    if (source := followed.get(table.name)) and source.declared.sql:
        rows, columns = source.describe(table)
    rows = hash_document([table.name, rows, table.key, describe_hashing(parts, table.columns)]) if columns else ""
    return Edition(parts.layout, f"{table.name} {parts.digest}", rows, columns, dict(_list_traits(model, followed)))


def _list_traits(model: CubeModel, followed: Mapping[str, FollowedSource]) -> Iterator[tuple[str, str]]:
    """Yield the definitions on which all results depend. Joined tables that follow no source are compared by rows."""
    for path, join in model.joins.joins.items():
        name = join.table.name
        if (link := join.reference) and not join.flat:
            columns = sorted(zip(link.source_columns, link.target_columns, strict=True))
            yield f"reference {'.'.join(path)!r}", hash_document([name, columns, link.latest])
        if source := followed.get(name):
            yield f"database for table {name!r}", hash_document(source.database)
        if source and path:
            rows, expressions = source.describe(join.table)
            yield f"source for table {name!r}", rows
            yield from ((f"expression for column '{name}.{column}'", text) for column, text in expressions.items())
    for level in (candidate for candidate in model.levels if candidate.slicing):
        yield f"expression for level {level.full_name!r}", hash_document(level.expression.text.split())


def split_query(sql: str, columns: Collection[str]) -> tuple[list[str], dict[str, list[str]]]:
    """Return the tokens of a query without those that only compute one of its columns, and these by column.

    It reads any dialect, because whatever it does not recognise stays in the first result.

    >>> split_query("select id, round(net, 2) as amount from orders", ["id", "amount"])
    (['select', 'from', 'orders'], {'id': ['id'], 'amount': ['round', '(', 'net', ',', '2', ')', 'as', 'amount']})
    """
    tokens = [token for token in _TOKEN.findall(sql) if not token.startswith(("--", "/*"))]
    found = {name: [name] for name in columns}
    outer = dict[int, str]()
    depth = 0
    for at, token in enumerate(tokens):
        depth += (token in ("(", "[")) - (token in (")", "]"))
        if not depth:
            outer[at] = token.lower()
    begin, end = (next((at for at, token in outer.items() if token == word), -1) for word in ("select", "from"))
    if not 0 <= begin < end or not _COMBINING.isdisjoint(outer.values()):
        return tokens, found
    commas = [at for at, symbol in outer.items() if symbol == "," and begin < at < end]
    rest = tokens[: begin + 1]
    for first, last in zip([begin, *commas], [*commas, end], strict=True):
        item = tokens[first + 1 : last]
        written = "".join(item[-1:]).strip('"`')
        if name := next((spelling for spelling in (written, written.lower()) if spelling in found), None):
            found[name] = item if len(item) > 1 else [name]
        elif item != ["*"]:
            rest += item
    return [*rest, *tokens[end:]], found
