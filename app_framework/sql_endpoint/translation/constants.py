"""The parts of a statement that need no cube: computes them before the cube is asked."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, cast
from uuid import UUID

import pyarrow as pa

from app_framework.sql_endpoint.catalogue.catalog import CatalogCursor
from app_framework.sql_endpoint.limits.values import bounded_sql, read_rows
from app_framework.sql_endpoint.syntax.syntax_tree import Node, cast as cast_to, number, select, text
from app_framework.sql_endpoint.typing.result_types import ColumnOids

_LITERALS = ("CONSTANT", "TYPE", "STAR")


def select_of(items: Sequence[Node], source: str = "") -> Node:
    """Return the tree of a `SELECT` over a registered table, or over nothing."""
    query = {**select(items[0]), "select_list": list(items)}
    if source:
        query["from_table"] = table(source)
    return statement_of(query)


def table(name: str, alias: str = "") -> Node:
    """Return a registered table in `FROM`."""
    return {"type": "BASE_TABLE", "alias": alias, "table_name": name, "qualified_name": {"path": [name]}}


def statement_of(query: Node) -> Node:
    """Return the tree of a statement that is one query."""
    return {"error": False, "statements": [{"node": query, "named_param_map": []}]}


def reads_columns(node: object) -> bool:
    """Return whether an expression reads a column. Subqueries read only their own tables."""
    if isinstance(node, list):
        return any(map(reads_columns, node))
    if not isinstance(node, dict):
        return False
    return node.get("class") == "COLUMN_REF" or any(reads_columns(node[key]) for key in node if key != "subquery")


_READ: Mapping[str, Callable[[str], object]] = {
    "INTEGER": int,
    "NUMERIC": Decimal,
    "BOOLEAN": lambda text: text == "true",
    "NULL_LITERAL": lambda _: None,
}
"""The readers of constants, by their kind."""


class Constants:
    """Computes expressions without columns.

    Args:
        cursor: runs them.
        tables: the names of the tables that are registered on it.
    """

    def __init__(self, cursor: CatalogCursor, tables: Collection[str]) -> None:
        self._cursor = cursor
        self._tables = tables

    def table(self, tree: Node, rows_max: int | None = None) -> pa.Table:
        """Return the rows of a statement."""
        return read_rows(self._cursor.connection, self.bound(tree)[0], self._cursor.limits.result_bytes_max, rows_max)

    def bound(self, tree: Node) -> tuple[str, ColumnOids]:
        """Return the SQL of a statement, and the types of its columns for clients."""
        oids = self._cursor.bind(tree, self._tables)
        return bounded_sql(self._cursor.connection, tree), oids

    def value(self, node: Node) -> object:
        """Return the value of an expression."""
        literal = node.get("literal") or {}
        if literal.get("kind") in _READ:  # most conditions compare with one
            return _READ[literal["kind"]](literal["text"])
        column = self.table(select_of([{**node, "alias": "value"}])).column(0)
        return column[0].as_py()

    def listed(self, subquery: Node) -> list[object]:
        """Return the values of the first column of a subquery."""
        rows = self.table(statement_of(subquery), self._cursor.limits.tokens_max)
        return cast("list[object]", rows.column(0).to_pylist())

    def folded(self, node: Any, name: Callable[[str], str]) -> Any:
        """Return an expression with values instead of the parts that read no column.

        Args:
            node: the expression.
            name: returns the name of a column in the result.
        """
        if isinstance(node, list):
            return [self.folded(each, name) for each in node]
        if not isinstance(node, dict):
            return node
        kind = node.get("class")
        if kind == "COLUMN_REF":
            return {**node, "column_names": [name(node["column_names"][-1])]}
        if kind == "SUBQUERY" and node["subquery_type"] == "ANY" and node["comparison_type"] == "COMPARE_EQUAL":
            values = [literal_of(value) for value in self.listed(node["subquery"]["node"])]
            child = self.folded(node["child"], name)
            return {"class": "OPERATOR", "type": "COMPARE_IN", "alias": "", "children": [child, *values]}
        if kind is not None and kind not in _LITERALS and not is_literal(node) and not reads_columns(node):
            return literal_of(self.value(node))
        return {key: self.folded(value, name) for key, value in node.items()}


def with_values(node: Any, values: Mapping[str, tuple[object, pa.DataType]]) -> Any:
    """Return a tree with values instead of parameters, each with its type."""
    if isinstance(node, list):
        return [with_values(each, values) for each in node]
    if not isinstance(node, dict):
        return node
    if node.get("class") == "PARAMETER":
        value, kind = values[node["identifier"]]
        literal, name = literal_of(value), SQL_TYPES.get(kind)
        if name is not None and (value is None or kind != pa.string()):
            literal = cast_to(literal, name)
        return {**literal, "alias": node["alias"]}
    return {key: with_values(value, values) for key, value in node.items()}


SQL_TYPES: Mapping[pa.DataType, str] = {
    pa.bool_(): "BOOLEAN",
    pa.int16(): "SMALLINT",
    pa.int32(): "INTEGER",
    pa.int64(): "BIGINT",
    pa.float32(): "FLOAT",
    pa.float64(): "DOUBLE",
    pa.string(): "VARCHAR",
    pa.date32(): "DATE",
    pa.time64("us"): "TIME",
    pa.timestamp("us"): "TIMESTAMP",
    pa.timestamp("us", "UTC"): "TIMESTAMP WITH TIME ZONE",
}
"""The types of parameters by their names in a statement."""


def is_literal(node: Node) -> bool:
    """Return whether an expression is a value as it is written, perhaps in a type."""
    return "CONSTANT" in (node["class"], node["child"]["class"] if node["class"] == "CAST" else "")


def literal_of(value: Any) -> Node:
    """Return a value as an expression."""
    if value is None:
        literal = {"kind": "NULL_LITERAL", "text": ""}
        return {"class": "CONSTANT", "type": "VALUE_CONSTANT", "alias": "", "literal": literal}
    if isinstance(value, bool):
        return cast_to(text("true" if value else "false"), "BOOLEAN")
    if isinstance(value, int | Decimal):
        return number(value if isinstance(value, int) else str(value))
    if isinstance(value, list):
        return {"class": "OPERATOR", "type": "ARRAY_CONSTRUCTOR", "alias": "", "children": [*map(literal_of, value)]}
    if isinstance(value, pa.MonthDayNano):
        written = f"{value.months} months {value.days} days {value.nanoseconds // 1000} microseconds"
        return cast_to(text(written), "INTERVAL")
    if isinstance(value, datetime):
        return cast_to(text(value.isoformat(" ")), "TIMESTAMP WITH TIME ZONE" if value.tzinfo else "TIMESTAMP")
    named = next((name for kind, name in _TYPES if isinstance(value, kind)), "")
    return cast_to(text(str(value)), named) if named else text(str(value))


_TYPES: tuple[tuple[type, str], ...] = ((float, "DOUBLE"), (date, "DATE"), (time, "TIME"), (UUID, "UUID"))
