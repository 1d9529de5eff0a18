"""The part of a source's `where` that a library can use to skip files.

A predicate holds for every row that the condition keeps, and may hold for more, because DuckDB filters the rows again.
It has no NOT, because the libraries disagree on how NOT treats nulls. DuckDB computes its values.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from app_framework._internal.tabular.datatype import DataType
    from app_framework.database.engine.duckdb import Cursor

_OPERATORS = {
    "COMPARE_EQUAL": "IN", "COMPARE_NOTEQUAL": "NOT IN", "COMPARE_LESSTHAN": "<", "COMPARE_GREATERTHAN": ">",
    "COMPARE_LESSTHANOREQUALTO": "<=", "COMPARE_GREATERTHANOREQUALTO": ">=", "COMPARE_IN": "IN",
    "COMPARE_NOT_IN": "NOT IN", "OPERATOR_IS_NULL": "IS NULL", "OPERATOR_IS_NOT_NULL": "IS NOT NULL",
    "CONJUNCTION_AND": "AND", "CONJUNCTION_OR": "OR", "COMPARE_BETWEEN": "AND",
}  # fmt: skip
_NEGATED = {"IN": "NOT IN", "<": ">=", ">": "<=", "IS NULL": "IS NOT NULL", "AND": "OR"}
_NEGATED |= {negated: operator for operator, negated in _NEGATED.items()}
_MIRRORED = {"<": ">", ">": "<", "<=": ">=", ">=": "<="}
_INTEGER = "U?(TINYINT|SMALLINT|INTEGER|BIGINT)"
_COMPARABLE = (rf"{_INTEGER}|DECIMAL\((\d|1[0-5]),.*", "DATE|TIMESTAMP(TZ| WITH TIME ZONE)?", "VARCHAR", "BOOLEAN")
"""Groups of types that are compared without rounding. The statistics of files leave out NaN and round long decimals."""
_ARITHMETIC = {"+", "-", "*", "trunc", "to_years", "to_months", "to_days", "to_hours", "to_minutes", "to_seconds"}


@dataclass(frozen=True, slots=True)
class Comparison:
    """A test of one column."""

    column: str
    operator: str  # IN, NOT IN, <, <=, >, >=, IS NULL or IS NOT NULL
    values: Sequence[Any] = ()  # never null


@dataclass(frozen=True, slots=True)
class Junction:
    """Two or more predicates."""

    operator: str  # AND or OR
    parts: Sequence[Predicate]


Predicate = Comparison | Junction


def derive_predicate(
    cursor: Cursor, condition: str, stored: Mapping[str, DataType], loaded: Mapping[str, DataType]
) -> Predicate | None:
    """Return a predicate that follows from a condition, None if all rows have to be read.

    Args:
        cursor: parses the condition, and computes its constants.
        condition: valid SQL.
        stored: the types of the columns in the lake.
        loaded: their types in the condition. A conversion may change the order of values, as from text to numbers.
    """
    types = {
        name: kind.sql
        for name, kind in stored.items()
        if kind.sql == loaded[name].sql
        or all(re.fullmatch(_INTEGER, data_type.sql) for data_type in (kind, loaded[name]))
    }
    tree: Any = cursor.parse(f"SELECT {condition}")
    return None if tree["error"] else _Reader(cursor, types).read(tree["statements"][0]["node"]["select_list"][0])


class _Reader:
    """Reads predicates from DuckDB's syntax tree."""

    def __init__(self, cursor: Cursor, types: Mapping[str, str]) -> None:
        self._cursor = cursor
        self._types = types

    def read(self, node: Any, *, is_negated: bool = False) -> Predicate | None:
        if node["type"] == "OPERATOR_NOT":
            return self.read(node["children"][0], is_negated=not is_negated)
        if column := self._find_column(node):
            return Comparison(column, "IN", [not is_negated]) if self._types[column] == "BOOLEAN" else None
        if node.get("function_name") in ("~~", "starts_with") and not is_negated:
            return self._read_prefix(*(argument["expression"] for argument in node["arguments"]))
        if (operator := _OPERATORS.get(node["type"])) is None:
            return None
        operator = _NEGATED[operator] if is_negated else operator
        match node["class"]:
            case "CONJUNCTION":
                return _join(operator, [self.read(child, is_negated=is_negated) for child in node["children"]])
            case "BETWEEN":
                both = self._compare(node["input"], "IN", [node["lower"], node["upper"]])
                if both is None:
                    return None
                bounds = zip(("<", ">") if is_negated else (">=", "<="), both.values, strict=True)
                return Junction(operator, [Comparison(both.column, sign, [value]) for sign, value in bounds])
            case "COMPARISON" if self._find_column(node["right"]):
                return self._compare(node["right"], _MIRRORED.get(operator, operator), [node["left"]])
            case "COMPARISON":
                return self._compare(node["left"], operator, [node["right"]])
        return self._compare(node["children"][0], operator, node["children"][1:])

    def _find_column(self, node: Any) -> str | None:
        name = node["column_names"][-1] if node["class"] == "COLUMN_REF" else None
        return name if name in self._types else None

    def _read_prefix(self, operand: Any, pattern: Any) -> Predicate | None:
        """Return the range of the strings that begin with the literal prefix of a pattern."""
        found = self._compare(operand, "IN", [pattern])
        if found is None or self._types[found.column] != "VARCHAR":
            return None
        if not (prefix := re.split(r"[%_\\]|[^ -~]", found.values[0])[0]):
            return None
        after = prefix[:-1] + chr(ord(prefix[-1]) + 1)
        return Junction("AND", [Comparison(found.column, ">=", [prefix]), Comparison(found.column, "<", [after])])

    def _compare(self, operand: Any, operator: str, constants: Sequence[Any]) -> Comparison | None:
        if (column := self._find_column(operand)) is None or not all(map(_is_constant, constants)):
            return None
        kind = self._types[column]
        if (group := next((pattern for pattern in _COMPARABLE if re.fullmatch(pattern, kind)), None)) is None:
            return None
        values = []
        constant_types = set()
        for sql in map(self._render, constants):
            converted = f"TRY_CAST({sql} AS {kind})"
            ((value, constant_type),) = self._cursor.rows(f"SELECT {converted}, typeof({sql})")
            if value is None or not re.fullmatch(f"{group}|VARCHAR", str(constant_type)):
                return None
            is_infinite = isinstance(value, date) and value.year in (date.min.year, date.max.year)
            if is_infinite or isinstance(value, str) != (kind == "VARCHAR"):  # Python has no such date
                return None
            if not self._cursor.rows(f"SELECT {converted} = {sql}")[0][0]:
                return None
            values.append(value)
            constant_types.add(constant_type)
        # A text in a list takes the type of the other values, which may be more precise than the column.
        return (
            None
            if "VARCHAR" in constant_types and constant_types - {"VARCHAR", kind}
            else Comparison(column, operator, values)
        )

    def _render(self, node: Any) -> str:
        tree: Any = self._cursor.parse("SELECT 1")
        tree["statements"][0]["node"]["select_list"] = [node]
        return f"({self._cursor.render(tree).removeprefix('SELECT ')})"


def _join(operator: str, parts: Sequence[Predicate | None]) -> Predicate | None:
    known = [part for part in parts if part is not None]
    if not known or (operator == "OR" and len(known) < len(parts)):
        return None
    return Junction(operator, known) if len(known) > 1 else known[0]


def _is_constant(node: Any) -> bool:
    if node.get("function_name") in _ARITHMETIC:
        return all(_is_constant(argument["expression"]) for argument in node["arguments"])
    return _is_constant(node["child"]) if node["class"] == "CAST" else bool(node["class"] == "CONSTANT")
