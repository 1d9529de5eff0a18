"""Conditions of a statement as filters of a query.

A comparison of a level with a value becomes a filter, which nodes and aggregates know. Every other condition becomes a
level that the query defines, of which only the member `true` is kept.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

from app_framework.database.model.datatype import DataType
from app_framework.sql_endpoint.syntax.syntax_tree import Node, arguments_of, cast as cast_to, name_of, text_of
from app_framework.sql_endpoint.translation.constants import Constants, reads_columns
from app_framework.sql_endpoint.translation.cube_names import CubeNames

Filter = Any
"""A filter as in the JSON of a query."""

_BOUNDS = {
    "COMPARE_GREATERTHANOREQUALTO": "from",
    "COMPARE_GREATERTHAN": "above",
    "COMPARE_LESSTHANOREQUALTO": "to",
    "COMPARE_LESSTHAN": "below",
}
_TURNED = {"from": "to", "to": "from", "above": "below", "below": "above"}
_WILDCARDS = frozenset("%_\\")
_PLAIN_TIME = re.compile(r"\d{4}-\d\d-\d\d( \d\d:\d\d:\d\d(\.\d{1,6})?)?")


def parts_of(condition: Node | None) -> Sequence[Node]:
    """Return the conditions that are all required."""
    if condition is None:
        return ()
    if condition["type"] == "CONJUNCTION_AND":
        return tuple(part for each in condition["children"] for part in parts_of(each))
    sides = [condition.get("left") or {}, condition.get("right") or {}]
    if condition["type"] == "COMPARE_EQUAL" and all(each.get("class") == "FUNCTION" for each in sides):
        rows = [arguments_of(each) for each in sides if name_of(each) == ("row",)]
        if len(rows) == 2 and len(rows[0]) == len(rows[1]):  # (a, b) = (1, 2)
            return tuple({**condition, "left": one, "right": other} for one, other in zip(*rows, strict=True))
    return (condition,)


class Unfit(Exception):  # noqa: N818 - no error, the condition is written in another way
    """Raised when a condition is no filter."""


class FilterReader:
    """Reads the conditions of one query.

    Args:
        cube: the names of the cube.
        constants: computes the values beside the columns.
        time_zone: the time zone of the connection.
    """

    def __init__(self, cube: CubeNames, constants: Constants, time_zone: str) -> None:
        self._cube = cube
        self._constants = constants
        self._zone = time_zone

    def read(self, condition: Node) -> tuple[str, Filter]:
        """Return the column and the filter that a condition is.

        Raises:
            Unfit: it is another kind of condition.
        """
        kind, children = condition["type"], condition.get("children", ())
        if condition["class"] == "COMPARISON":
            return self._comparison(condition)
        if kind == "COMPARE_BETWEEN":
            name = self._level(condition["input"], is_range=True)
            bounds = [self._value(name, condition[end]) for end in ("lower", "upper")]
            return name, [] if None in bounds else {"from": bounds[0], "to": bounds[1]}
        if kind in ("COMPARE_IN", "COMPARE_NOT_IN"):
            name = self._level(children[0])
            return name, self._among(name, [self._value(name, each) for each in children[1:]], kind == "COMPARE_NOT_IN")
        if kind in ("OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL"):
            return self._level(children[0]), [None] if kind == "OPERATOR_IS_NULL" else {"not": [None]}
        if condition["class"] == "SUBQUERY" and condition["subquery_type"] == "ANY":
            if condition["comparison_type"] != "COMPARE_EQUAL":
                raise Unfit
            name = self._level(condition["child"])
            values = self._constants.listed(condition["subquery"]["node"])
            return name, [self._member(name, value) for value in values if value is not None]
        if kind == "CONJUNCTION_OR":
            return self._alternatives(children)
        if kind == "OPERATOR_NOT":
            name, filter_ = self.read(children[0])
            return name, _negated(filter_)
        if condition["class"] == "COLUMN_REF":
            return self._level(condition), [True]
        if condition["class"] == "FUNCTION" and name_of(condition) == ("~~",):
            return self._prefix(*arguments_of(condition))
        raise Unfit

    def _comparison(self, condition: Node) -> tuple[str, Filter]:
        left, right, kind = condition["left"], condition["right"], condition["type"]
        bound = _BOUNDS.get(kind, "")
        if left["class"] != "COLUMN_REF":
            left, right, bound = right, left, _TURNED.get(bound, "")
        name = self._level(left, is_range=bool(bound))
        value = self._value(name, right)
        if bound:
            return name, [] if value is None else {bound: value}
        if kind not in ("COMPARE_EQUAL", "COMPARE_NOTEQUAL"):
            raise Unfit
        return name, self._among(name, [value], kind == "COMPARE_NOTEQUAL")

    def _among(self, name: str, values: Sequence[object], is_negated: bool) -> Filter:
        """Return the filter for a list. No row passes a comparison with null."""
        if is_negated:
            return [] if None in values else {"not": [*values, None]}
        return [value for value in values if value is not None]

    def _alternatives(self, conditions: Sequence[Node]) -> tuple[str, Filter]:
        """Return the filter for alternatives that all list members of one level, or those that are left out."""
        found = [self.read(each) for each in conditions]
        names = {name for name, _ in found}
        kept = [filter_ for _, filter_ in found if isinstance(filter_, list)]
        others = [filter_["not"] for _, filter_ in found if isinstance(filter_, dict) and "not" in filter_]
        if len(names) > 1 or len(kept) + len(others) < len(found):
            raise Unfit
        members = [member for each in kept for member in each]
        if not others:
            return found[0][0], members
        out = [each for each in others[0] if each not in members and all(each in other for other in others[1:])]
        return found[0][0], {"not": out}

    def _prefix(self, level: Node, pattern: Node) -> tuple[str, Filter]:
        written = text_of(pattern)
        if not written or not written.endswith("%") or _WILDCARDS & {*written[:-1]} or written == "%":
            raise Unfit
        name = self._level(level)
        if self._type(name).family != "text":
            raise Unfit
        return name, {"prefix": written[:-1]}

    def _level(self, node: Node, *, is_range: bool = False) -> str:
        """Return the column that a condition compares. A range follows an order of the model's own, not the values."""
        name: str = node["column_names"][-1] if node["class"] == "COLUMN_REF" else ""
        if name not in self._cube.levels or (is_range and name in self._cube.ordered):
            raise Unfit
        return name

    def _type(self, name: str) -> DataType:
        column = self._cube.column(name)
        assert column is not None, "the translation writes only names of columns"
        return DataType.parse(column.type)

    def _value(self, name: str, node: Node) -> object:
        """Return the value that a level is compared with, as one of its members."""
        if reads_columns(node):
            raise Unfit
        written, kind = text_of(node), self._type(name)
        if written is None:
            return self._member(name, self._constants.value(node))
        if kind.family == "text" or (kind.family in ("date", "timestamp") and _PLAIN_TIME.fullmatch(written)):
            return written  # the query reads it in the type of the level
        return self._member(name, self._constants.value(cast_to(node, kind.sql)))

    def _member(self, name: str, value: object) -> object:
        """Return a value in the type of a level, if all comparisons with it stay the same."""
        kind = self._type(name).family
        if value is None or (kind == "text" and isinstance(value, str)):
            return value
        if isinstance(value, datetime) and value.tzinfo is not None and kind in ("date", "timestamp"):
            value = value.astimezone(ZoneInfo(self._zone)).replace(tzinfo=None)
        if kind == "date" and isinstance(value, datetime) and value.time() == time():
            return value.date()
        if kind == "timestamp" and isinstance(value, date) and not isinstance(value, datetime):
            return datetime.combine(value, time())
        if not any(kind == family and type(value) in types for family, types in _FITTING.items()):
            raise Unfit
        return value


def _negated(filter_: Filter) -> Filter:
    """Return the filter of `NOT condition`, which no row without a member passes unless the condition is about that."""
    if isinstance(filter_, list):
        return {"not": [*filter_, *([] if None in filter_ else [None])]}
    if "not" in filter_:
        return [each for each in filter_["not"] if each is not None] or [None]
    if len(filter_) != 1:
        raise Unfit
    ((bound, value),) = filter_.items()
    turned = {"from": "below", "below": "from", "to": "above", "above": "to"}
    if bound not in turned:
        raise Unfit
    return {turned[bound]: value}


_FITTING: Mapping[str, tuple[type, ...]] = {
    "integer": (int,),
    "decimal": (int, Decimal),
    "float": (int, float, Decimal),
    "boolean": (bool,),
    "date": (date,),
    "timestamp": (datetime,),
    "zoned": (datetime,),
    "time": (time,),
}
