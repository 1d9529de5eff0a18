"""Refuses SQL over the stand-in for a table of an engine, which has its columns and none of its rows."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from app_framework.database.model.schema import TableSchema
from app_framework.errors import UserError


class StandInError(UserError):
    """Raised when a query would read a stand-in."""

    code = "INVALID_QUERY"

    def __init__(self, table: TableSchema) -> None:
        super().__init__(
            f"the query needs rows of table {table.name!r}, which is in engine {table.engine!r}. Only the cells,"
            " drillthroughs and lookups of a cube over that engine can read them. Copy the table to read it elsewhere."
        )


class StandIns:
    """The stand-ins among some tables."""

    def __init__(self, tables: Iterable[TableSchema] = ()) -> None:
        self._tables = {table.name.lower(): table for table in tables if table.engine}

    def refuse(self, sql: str, parse: Callable[[str], object]) -> None:
        """Raise `StandInError` if a query reads one. `parse` returns the syntax tree of a query."""
        if not self._tables or sql.startswith("DESCRIBE "):
            return
        text = sql.lower()
        if any(name.replace('"', '""') in text for name in self._tables):  # most queries need no parser
            for name in list_read_tables(parse(sql)):
                if name in self._tables:
                    raise StandInError(self._tables[name])


def list_read_tables(tree: object) -> Iterator[str]:
    """Yield the stored tables that a syntax tree of DuckDB reads, in small letters."""
    left: list[tuple[Any, frozenset[str]]] = [(tree, frozenset())]
    while left:
        node, defined = left.pop()  # with the names that WITH has defined for it
        if isinstance(node, list):
            left += [(item, defined) for item in node]
        elif isinstance(node, dict):
            if node.get("type") == "RECURSIVE_CTE_NODE":
                defined |= {node["cte_name"].lower()}
            for entry in (node.get("cte_map") or {}).get("map", ()):
                left.append((entry["value"], defined))
                defined |= {entry["key"].lower()}
            left += [(value, defined) for key, value in node.items() if key != "cte_map"]
            if node.get("type") == "BASE_TABLE":
                name = node["table_name"].lower()
                if name not in defined or node.get("schema_name"):
                    yield name
