"""The parts of a statement that need no cube: computes them before the cube is asked."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from typing import Any

import pyarrow as pa

from app_framework.sql_endpoint.catalogue.binding import check_bound
from app_framework.sql_endpoint.catalogue.catalog import CatalogCursor
from app_framework.sql_endpoint.errors import UNSUPPORTED, SqlError
from app_framework.sql_endpoint.limits.values import bounded_sql, read_rows
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node, arguments_of, name_of
from app_framework.sql_endpoint.typing.literals import write_literal
from app_framework.sql_endpoint.typing.sql_types import INTEGERS, type_of_arrow

COMPARISONS = "comparisons"
"""The key of `(a, b) IN (SELECT …)` that has a kind of equality for each column."""

_READ: Mapping[str, Callable[[str], object]] = {
    "INTEGER": int,
    "NUMERIC": Decimal,
    "STRING": str,
    "BOOLEAN": lambda text: text == "true",
    "NULL_LITERAL": lambda _: None,
}
"""The readers of constants, by their kind."""
_READ_CAST: Mapping[str, Callable[[str], object]] = {"DATE": date.fromisoformat, "TIMESTAMP": datetime.fromisoformat}


def select_of(items: Sequence[Node], source: str = "") -> Node:
    """Return the tree of a `SELECT` over a registered table, or over nothing."""
    query = {**tree.select(items[0]), "select_list": list(items)}
    if source:
        query["from_table"] = tree.table(source)
    return tree.statement(query)


def reads_columns(node: object) -> bool:
    """Return whether an expression reads a column. Subqueries read only their own tables."""
    if isinstance(node, list):
        return any(map(reads_columns, node))
    if not isinstance(node, dict):
        return False
    return node.get("class") == "COLUMN_REF" or any(reads_columns(node[key]) for key in node if key != "subquery")


def list_columns(node: object) -> list[str]:
    """Return the names of the columns that an expression reads."""
    if isinstance(node, list):
        return [name for item in node for name in list_columns(item)]
    if not isinstance(node, dict):
        return []
    if node.get("class") == "COLUMN_REF":
        return [node["column_names"][-1]]
    return [name for key, value in node.items() if key != "subquery" for name in list_columns(value)]


class Constants:
    """Computes expressions without columns.

    Args:
        cursor: runs them.
        tables: the names of the tables that are registered on it.
    """

    def __init__(self, cursor: CatalogCursor, tables: Collection[str]) -> None:
        self._cursor = cursor
        self._tables = tables

    def table(self, statement: Node, rows_max: int | None = None) -> pa.Table:
        """Return the rows of a statement."""
        return read_rows(self._cursor.connection, self.sql(statement), self._cursor.limits.result_bytes_max, rows_max)

    def sql(self, statement: Node) -> str:
        """Return the text of a typed statement, with its limits."""
        check_bound(statement, self._tables)
        return bounded_sql(self._cursor.connection, statement)

    def value(self, node: Node) -> object:
        """Return the value of an expression. Most conditions compare with a constant, which needs no query."""
        plain = tree.uncast(node)
        literal = plain.get("literal") or {}
        kind = node["type_expr"]["type_name"] if node["class"] == "CAST" else ""
        if literal.get("kind") in _READ and kind not in ("DOUBLE", "FLOAT"):
            return _READ[literal["kind"]](literal.get("text", ""))
        if kind in _READ_CAST and (written := tree.text_of(node["child"])) and len(written) in (10, 19):
            try:
                return _READ_CAST[kind](written)
            except ValueError:
                pass  # DuckDB reads it, or says what is wrong
        return self._computed(node)[0].as_py()

    def _computed(self, node: Node) -> pa.ChunkedArray:
        return self.table(select_of([{**node, "alias": "value"}])).column(0)

    def listed(self, node: Any) -> Any:
        """Return an expression in which columns are compared with the values of subqueries, not with subqueries."""
        if isinstance(node, list):
            return [self.listed(item) for item in node]
        if not isinstance(node, dict):
            return node
        if node.get("class") != "SUBQUERY":
            return {key: self.listed(value) for key, value in node.items()}
        if node["subquery_type"] != "ANY" or not reads_columns(node):
            return node
        rows = self.table(tree.statement(node["subquery"]["node"]), self._cursor.limits.tokens_max)
        child = self.listed(node["child"])
        is_row = child["class"] == "FUNCTION" and name_of(child) == ("row",)
        sides = arguments_of(child) if is_row else [child]
        kinds = node.get(COMPARISONS) or [node["comparison_type"]] * len(sides)
        if len(sides) == 1:
            return _compare_with_any(sides[0], kinds[0], rows.column(0))
        values = dict.fromkeys(zip(*(_read_values(column) for column in rows.columns), strict=True))
        parts = [
            (side, kind, arrow_type) for side, kind, arrow_type in zip(sides, kinds, rows.schema.types, strict=False)
        ]
        return tree.any_of(
            [
                tree.all_of(
                    [tree.compare(k, side, _build_literal(v, t)) for (side, k, t), v in zip(parts, row, strict=True)]
                )
                for row in values
            ]
        )

    def folded(self, node: Any, name: Callable[[str], str]) -> Any:
        """Return an expression with values instead of the parts that read no column.

        Args:
            node: the expression, after `listed`.
            name: returns the name of a column in the result.
        """
        if isinstance(node, list):
            return [self.folded(item, name) for item in node]
        if not isinstance(node, dict) or node.get("class") == "TYPE":
            return node
        if node.get("class") == "COLUMN_REF":
            return {**node, "column_names": [name(node["column_names"][-1])]}
        if "class" in node and not _is_literal(node) and not reads_columns(node):
            found = self._computed(node)
            return _build_literal(_read_values(found)[0], found.type, is_cast=True)
        return {key: self.folded(value, name) for key, value in node.items()}


def _compare_with_any(side: Node, kind: str, column: pa.ChunkedArray) -> Node:
    """Return the condition that a comparison holds with one of some values. It reads `side` even without values."""
    values = list(dict.fromkeys(_read_values(column)))
    known = [value for value in values if value is not None]
    never = tree.all_of([tree.operator("OPERATOR_IS_NULL", side), tree.boolean(False)])
    if kind == "COMPARE_EQUAL":
        return (
            tree.operator("COMPARE_IN", side, *(_build_literal(value, column.type) for value in values))
            if values
            else never
        )
    if kind == "COMPARE_NOT_DISTINCT_FROM":  # only where null counts as false
        among = _compare_with_any(side, "COMPARE_EQUAL", column.drop_null())
        return tree.any_of([among, tree.operator("OPERATOR_IS_NULL", side)]) if None in values else among
    deciding = [*([min(known), max(known)] if known else []), *([None] if None in values else [])]
    return tree.any_of([tree.compare(kind, side, _build_literal(value, column.type)) for value in deciding] or [never])


def _read_values(column: pa.ChunkedArray) -> list[Any]:
    try:
        return list(column.to_pylist())
    except OverflowError:
        text = "A cube cannot be compared with a computed date outside the years 1 to 9999."
        raise SqlError(text, UNSUPPORTED, "Write the date as a constant.") from None


def _is_literal(node: Node) -> bool:
    while node["class"] == "CAST":
        node = node["child"]
    return bool(node["class"] == "CONSTANT")


def _build_literal(value: object, arrow: pa.DataType, *, is_cast: bool = False) -> Node:
    """Return a value as an expression. Numbers in comparisons need no cast."""
    kind = type_of_arrow(arrow)
    if isinstance(value, list):
        return tree.call(
            "list_value", arguments=[_build_literal(item, arrow.value_type, is_cast=True) for item in value]
        )
    if isinstance(value, bool):
        return tree.boolean(value)
    if kind.family == "text" and value is not None:
        return tree.text(str(value))
    if value is None or kind.family in INTEGERS or (isinstance(value, Decimal) and not is_cast):
        plain = tree.null() if value is None else tree.number(value if isinstance(value, int) else f"{value:f}")
        return tree.cast(plain, kind.node(), keeps_value=True) if is_cast or value is None else plain
    return tree.cast(tree.text(f"{value:f}" if isinstance(value, Decimal) else write_literal(value)), kind.node())
