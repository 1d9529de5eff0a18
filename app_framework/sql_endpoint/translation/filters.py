"""Conditions of a statement as filters of a query.

A comparison of a level with a value becomes a filter, which nodes and aggregates know. Every other condition becomes a
level that the query defines, of which only the member `true` is retained.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.nanoseconds import FineTimestamp
from app_framework.database.engine.zone_rules import load_zone
from app_framework.olap.model.whole_days import TIMESTAMPS, read_bare_day
from app_framework.sql_endpoint.syntax.syntax_tree import Node, arguments_of, name_of, text_of, uncast
from app_framework.sql_endpoint.translation.constants import Constants, reads_columns
from app_framework.sql_endpoint.translation.cube_names import CubeNames

Filter = Any
"""A filter as in the JSON of a query."""

LevelFilter = tuple[str, Filter]
"""A column with its filter. Without a column, it is ALL_ROWS or NO_ROWS."""

ALL_ROWS: LevelFilter = ("", {"not": []})
NO_ROWS: LevelFilter = ("", [])

_BOUNDS = {
    "COMPARE_GREATERTHANOREQUALTO": "from",
    "COMPARE_GREATERTHAN": "above",
    "COMPARE_LESSTHANOREQUALTO": "to",
    "COMPARE_LESSTHAN": "below",
}
_TURNED = {"from": "to", "to": "from", "above": "below", "below": "above"}
_NEGATED = {"from": "below", "below": "from", "to": "above", "above": "to"}
_WILDCARDS = frozenset("%_\\")


def parts_of(condition: Node | None) -> Sequence[Node]:
    """Return the conditions that are all required."""
    if condition is None:
        return ()
    if condition["type"] == "CONJUNCTION_AND":
        return tuple(part for child in condition["children"] for part in parts_of(child))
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

    def read(self, condition: Node, *, wanted: bool = True) -> LevelFilter:
        """Return the filter for the rows in which a condition is true, or false. Those with null pass neither.

        Raises:
            Unfit: no filter says that.
        """
        kind = condition["type"]
        children = condition.get("children", ())
        if kind == "OPERATOR_NOT":
            return self.read(children[0], wanted=not wanted)
        if not reads_columns(condition):
            return ALL_ROWS if self._constants.value(condition) is wanted else NO_ROWS
        if condition["class"] == "CONJUNCTION":
            found = [self.read(child, wanted=wanted) for child in children]
            return intersect_filters(found) if (kind == "CONJUNCTION_AND") == wanted else _unite_filters(found)
        if condition["class"] == "COMPARISON":
            return self._comparison(condition, wanted)
        if kind == "COMPARE_BETWEEN" and wanted:
            name, low = self._read_bound(condition["input"], "from", condition["lower"])
            _, high = self._read_bound(condition["input"], "to", condition["upper"])
            return name, {**low, **high} if low and high else []
        if kind == "COMPARE_IN":
            name = self._level(children[0])
            return name, _build_member_filter([self._value(name, child) for child in children[1:]], wanted)
        if kind in ("OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL"):
            return self._level(children[0]), [None] if (kind == "OPERATOR_IS_NULL") == wanted else {"not": [None]}
        if condition["class"] == "COLUMN_REF":
            return self._level(condition), [wanted]
        if condition["class"] == "FUNCTION" and name_of(condition) == ("~~",) and wanted:
            return self._prefix(*arguments_of(condition))
        raise Unfit

    def _comparison(self, condition: Node, wanted: bool) -> LevelFilter:
        left = condition["left"]
        right = condition["right"]
        kind = condition["type"]
        bound = _BOUNDS.get(kind, "")
        if not reads_columns(left):
            left, right, bound = right, left, _TURNED.get(bound, "")
        if kind in ("COMPARE_DISTINCT_FROM", "COMPARE_NOT_DISTINCT_FROM"):
            same = self._same(left, right)
            return same if (kind == "COMPARE_NOT_DISTINCT_FROM") == wanted else _negate_filter(same)
        if bound:
            return self._read_bound(left, bound if wanted else _NEGATED[bound], right)
        name = self._level(left)
        value = self._value(name, right)
        return name, _build_member_filter([value], (kind == "COMPARE_EQUAL") == wanted)

    def _read_bound(self, left: Node, bound: str, right: Node) -> LevelFilter:
        """Return one end of a range. A date and a timestamp are compared as the days that pass."""
        cast = uncast(left)
        is_day = cast["class"] == "CAST" and str(cast["type_expr"].get("type_name")).upper() == "DATE"
        name = self._level(cast["child"] if is_day else left, is_range=True)
        family = self._type(name).family
        if is_day and family not in ("date", *TIMESTAMPS):
            raise Unfit
        if not is_day and family != "date":
            value = self._value(name, right)
            return name, [] if value is None else {bound: value}
        value = self._read_constant(right)
        if isinstance(value, datetime):
            value = value.astimezone(load_zone(self._zone)) if value.tzinfo else value
            if value.time() != time() or isinstance(value, FineTimestamp):
                bound = "above" if bound in ("from", "above") else "to"
            value = value.date()
        if value is None:
            return name, []
        if not isinstance(value, date) and (is_day or not isinstance(value, str)):
            raise Unfit
        return name, {bound: value}  # to a cube, a day is all of that day

    def _read_constant(self, node: Node) -> object:
        if reads_columns(node):
            raise Unfit
        try:
            return self._constants.value(node)
        except OverflowError:  # 'infinity' and other dates that Python does not have
            raise Unfit from None

    def _same(self, left: Node, right: Node) -> LevelFilter:
        """Return the filter for `IS NOT DISTINCT FROM`, as which the parser also reads `IS TRUE` and `IS FALSE`."""
        literal = right.get("literal") or {}
        if literal.get("kind") == "BOOLEAN":
            return self.read(left, wanted=literal["text"] == "true")
        name = self._level(left)
        return name, [self._value(name, right)]

    def _prefix(self, level: Node, pattern: Node) -> LevelFilter:
        written = text_of(pattern)
        if not written or not written.endswith("%") or _WILDCARDS & {*written[:-1]} or written == "%":
            raise Unfit
        name = self._level(level)
        if self._type(name).family != "text":
            raise Unfit
        return name, {"prefix": written[:-1]}

    def _level(self, node: Node, *, is_range: bool = False) -> str:
        """Return the column that a condition compares. A range follows an order of the model's own, not the values."""
        node = uncast(node)
        name: str = node["column_names"][-1] if node["class"] == "COLUMN_REF" else ""
        if name not in self._cube.levels or (is_range and name in self._cube.ordered):
            raise Unfit
        return name

    def _type(self, name: str) -> DataType:
        column = self._cube.column(name)
        assert column is not None, "the translation writes only names of columns"
        return DataType.parse(column.type)

    def _value(self, name: str, node: Node) -> object:
        """Return the value that a level is compared with, in the type of the level if no comparison changes by that."""
        value = self._read_constant(node)
        kind = self._type(name)
        family = kind.family
        if day := read_bare_day(value, kind):  # in SQL, a day is its midnight
            return datetime.combine(day, time())
        if value is None or isinstance(value, str):
            return value
        if isinstance(value, datetime) and value.tzinfo is not None and family in ("date", "timestamp"):
            value = value.astimezone(load_zone(self._zone)).replace(tzinfo=None)
        if family == "date" and isinstance(value, datetime) and value.time() == time():
            return value.date()
        if isinstance(value, Decimal) and family in ("integer", "decimal"):
            if value.scaleb(kind.scale if family == "decimal" else 0).as_integer_ratio()[1] != 1:
                raise Unfit
            return int(value) if family == "integer" else value
        if type(value) not in _FITTING.get(family, ()) or kind.sql == "FLOAT":
            raise Unfit
        return value


def _build_member_filter(values: Sequence[object], wanted: bool) -> Filter:
    """Return the filter for the members that are in a list, or are known not to be."""
    if wanted:
        return [value for value in values if value is not None]
    return [] if None in values else {"not": [*values, None]}


def _negate_filter(found: LevelFilter) -> LevelFilter:
    name, filter_ = found
    if isinstance(filter_, list):
        return name, {"not": filter_}
    if "not" not in filter_:
        raise Unfit
    return name, filter_["not"]


def _unite_filters(found: Sequence[LevelFilter]) -> LevelFilter:
    if ALL_ROWS in found:
        return ALL_ROWS
    found = [level_filter for level_filter in found if level_filter[1] != []]
    if len(found) < 2:
        return found[0] if found else NO_ROWS
    return _negate_filter(intersect_filters([_negate_filter(level_filter) for level_filter in found]))


def intersect_filters(found: Sequence[LevelFilter]) -> LevelFilter:
    """Return the filter for the members that pass all of some filters.

    Raises:
        Unfit: no filter says that.
    """
    if NO_ROWS in found:
        return NO_ROWS
    found = [level_filter for level_filter in found if level_filter != ALL_ROWS]
    if len(found) < 2:
        return found[0] if found else ALL_ROWS
    if len({name for name, _ in found}) > 1:
        raise Unfit
    name = found[0][0]
    lists = [filter_ for _, filter_ in found if isinstance(filter_, list)]
    left_out = dict.fromkeys(
        member
        for level_filter in found
        if isinstance(level_filter[1], dict)
        for member in _negate_filter(level_filter)[1]
    )
    if not lists:
        return name, {"not": list(left_out)}
    shared = set(lists[0]).intersection(*lists[1:])
    return name, [member for member in lists[0] if member in shared and member not in left_out]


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
