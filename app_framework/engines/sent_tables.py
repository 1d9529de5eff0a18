"""Small tables that the node computes and sends to an engine with a query."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, cast

from app_framework._internal.tabular.quoting import quote
from app_framework.database.engine.result_size import find_transfer_limit

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

SENT_ROWS_MAX = 200_000
"""The largest number of rows of such a table."""
ZONED = "TIMESTAMP WITH TIME ZONE"


@dataclass(frozen=True, slots=True)
class SentColumn:
    """The values of a column as texts. Times with a zone are microseconds since 1970."""

    type: str  # DuckDB's name of the type that the engine gives them
    texts: list[str | None]
    is_opaque: bool = False  # whether the engine lacks their own type, so that it can only group by them


SentTable = Mapping[str, SentColumn]


def read_sent_table(cursor: Cursor, sql: str, types: Collection[str], bound: Sequence[object] = ()) -> SentTable:
    """Return the rows of a query for an engine that has some types of DuckDB, and decimals."""
    columns = {str(name): str(kind) for name, kind, *_ in cursor.rows(f"DESCRIBE {sql}", bound)}
    values = [f"epoch_us({quote(name)})" if kind == ZONED else quote(name) for name, kind in columns.items()]
    selected = ", ".join(f"CAST({value} AS VARCHAR)" for value in values)
    rows = cursor.rows(f"SELECT {selected} FROM ({sql})", bound, bytes_max=find_transfer_limit())
    table = {}
    for position, (name, kind) in enumerate(columns.items()):
        texts = cast("list[str | None]", [row[position] for row in rows])
        is_known = kind in types or kind.startswith("DECIMAL")
        table[name] = SentColumn(kind if is_known else "VARCHAR", texts, not is_known)
    return table
