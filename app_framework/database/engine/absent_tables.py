"""Refuses SQL over a table that is empty on this node, because only other nodes have a copy."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework.database.engine.stand_ins import list_read_tables
from app_framework.errors import UserError

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.schema import TableSchema


@dataclass(eq=False)
class AbsentTableError(UserError):
    """Raised when a query names such a table."""

    code = "CONFLICT"
    table: str
    nodes: tuple[str, ...]  # the nodes with a copy

    def __str__(self) -> str:
        return (
            f"This node has no copy of table {self.table!r}, which is on {', '.join(self.nodes)}. Query a cube, or add"
            f" this node to `distribution.placement.{self.table}.nodes`."
        )


def refuse_absent_tables(cursor: Cursor, sql: str, tables: Iterable[TableSchema]) -> None:
    """Raise `AbsentTableError` if a query names a table of which this node has no copy."""
    absent = {table.name: copy.nodes for table in tables if (copy := table.whole_copy) and not copy.is_stored}
    if absent:
        named = {*list_read_tables(cursor.parse(sql))}
        for name, nodes in absent.items():
            if name.lower() in named:
                raise AbsentTableError(name, nodes)
