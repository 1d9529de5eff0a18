"""Layouts of Perspective, which drew the pivot in earlier versions, as queries. Links and programs still have them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal, InvalidOperation
from typing import Any, Literal, TypeAlias

from app_framework.database.model.datatype import DataType, UnknownTypeError
from app_framework.database.model.values import DIGITS_MAX
from app_framework.errors import UserError, near_matches
from app_framework.olap import CubeQuery, Order
from app_framework.olap.model.level_names import named_levels
from app_framework.olap.query import Between, Filter, In, NotIn, StartsWith

Rows = Literal["rollup", "flat", "total"]


def read_queries(cube: Mapping[str, Any], layout: Mapping[str, Any]) -> list[CubeQuery]:
    """Return the queries for a layout. The first one returns the cells, the others totals of the split.

    Args:
        cube: the description of the cube, as ``GET /cubes/{cube}`` returns it.
        layout: ``group_by``, ``split_by``, ``columns``, ``filter``, ``filter_op``, ``sort``, ``group_rollup_mode``, …

    Raises:
        LayoutError: if it names an unknown column or needs something that cubes cannot do.
    """
    return list(_LayoutReader(PerspectiveColumns(cube), layout).queries())


def describe_columns(cube: Mapping[str, Any], first: Mapping[str, Sequence[str]]) -> Mapping[str, object]:
    """Return the columns from which a program can make a layout, and a first layout.

    Args:
        cube: the description of the cube, as ``GET /cubes/{cube}`` returns it.
        first: the first layout of the page: its levels in ``rows``, its measures in ``values``.
    """
    columns = PerspectiveColumns(cube)
    captions = {measure["name"]: measure["caption"] for measure in cube["measures"]}
    levels = [{"role": "level", "name": level.name, "shown_as": level.shown_as} for level in columns.levels.values()]
    measures = [{"role": "measure", "name": name, "caption": captions[name]} for name in columns.measures]
    layout = {"plugin": "Datagrid", "group_by": list(first["rows"]), "columns": list(first["values"])}
    return {"columns": [*levels, *measures], "layout": layout}


class _LayoutReader:
    """Reads one layout."""

    def __init__(self, columns: PerspectiveColumns, layout: Mapping[str, Any]) -> None:
        if layout.get("expressions") or layout.get("windows"):
            raise LayoutError("Formulas belong to the cube: write a measure with `formula` in its model.")
        self._columns = columns
        shown = [columns.column(str(name)) for name in _list(layout, "columns") if name is not None]
        self._rows = _rows(layout.get("group_rollup_mode"))
        self._group = self._levels(layout, "group_by")
        self._split = self._levels(layout, "split_by")
        if both := [level.name for level in self._split if level in self._group]:
            raise LayoutError(f"{both[0]!r} cannot group rows and split columns at once.")
        if not self._group and not self._split and self._rows != "total":
            # A plain table has a row for each combination of the levels among its columns.
            self._group = list(dict.fromkeys(column for column in shown if isinstance(column, LevelColumn)))
            self._rows = "flat"
        sorts = _entries(layout, "sort", '["revenue", "desc"]')
        self._sorts = [self._sort(str(name), direction) for name, direction, *_ in sorts if direction != "none"]
        found = [*shown, *(column for column, _ in self._sorts)]
        names = dict.fromkeys(column.name for column in found if isinstance(column, MeasureColumn))
        self._measures = list(names) or list(columns.measures)[:1]
        if not self._measures:
            raise LayoutError("This cube has no measure to show.")
        filters = _entries(layout, "filter", '["city", "==", "Oslo"]')
        self._where = read_filters(columns, filters, str(layout.get("filter_op") or "and").lower())
        self._split_totals = bool(self._split) and layout.get("split_rollup_mode") == "rollup"

    def queries(self) -> Iterator[CubeQuery]:
        for depth in reversed(range(len(self._split) + 1)):
            if depth == len(self._split) or self._split_totals:
                yield from self._queries_of_split(depth)

    def _queries_of_split(self, split_depth: int) -> Iterator[CubeQuery]:
        """Yield the queries for one depth of the split. Slicing levels are never rolled up."""
        if any(level.slicing for level in self._split[split_depth:]):
            return
        if not self._group or self._rows != "rollup":
            yield self._query(split_depth, 0 if self._rows == "total" else len(self._group))
        elif any(level.slicing for level in (*self._split[:split_depth], *self._group)):
            for depth in reversed(range(len(self._group) + 1)):
                if not any(level.slicing for level in self._group[depth:]):
                    yield self._query(split_depth, depth)
        else:
            yield self._query(split_depth, None)

    def _query(self, split_depth: int, group_depth: int | None) -> CubeQuery:
        levels = [level.name for level in (*self._split[:split_depth], *self._group[:group_depth])]
        selected = {*levels, *self._measures}
        sorts = [(column, how) for column, how in self._sorts if _can_sort_in_query(how, column, selected)]
        return CubeQuery(
            measures=self._measures,
            levels=levels,
            where=self._where,
            totals="none" if group_depth is not None else "all",
            order=[Order(column.name, "desc" in how) for column, how in sorts],
        )

    def _levels(self, layout: Mapping[str, Any], field: str) -> list[LevelColumn]:
        return list(dict.fromkeys(self._columns.level(str(name)) for name in _list(layout, field)))

    def _sort(self, name: str, direction: str) -> tuple[Column, Sequence[str]]:
        words = direction.split()
        if not words or set(words) - {"asc", "desc", "abs", "col"}:
            raise LayoutError(f"A sort is 'asc' or 'desc', with 'abs' and 'col', not {direction!r}.")
        return self._columns.column(name), words


def _list(layout: Mapping[str, Any], field: str) -> Sequence[Any]:
    """Return a list of a layout, an empty one if it is missing.

    Raises:
        LayoutError: if it is something else.
    """
    found = layout.get(field) or ()
    if not isinstance(found, list | tuple):
        raise LayoutError(f"`{field}` is a list, not {found!r:.80}.")
    return found


def _entries(layout: Mapping[str, Any], field: str, example: str) -> Sequence[Sequence[Any]]:
    """Return a list of a layout whose entries begin with a column and a text.

    Raises:
        LayoutError: if an entry has another form.
    """
    found = _list(layout, field)
    for entry in found:
        if not isinstance(entry, list | tuple) or len(entry) < 2 or not isinstance(entry[1], str):
            raise LayoutError(f"An entry of `{field}` has the form {example}, not {entry!r:.80}.")
    return found


def _can_sort_in_query(how: Sequence[str], column: Column, answered: set[str]) -> bool:
    """Return whether the cube can sort like this. It cannot sort columns, nor numbers without their sign."""
    return column.name in answered and not {"abs", "col"} & set(how)


def _rows(mode: object) -> Rows:
    if mode in (None, "rollup"):
        return "rollup"
    if mode == "flat":
        return "flat"
    if mode == "total":
        return "total"
    raise LayoutError(f"Rows are grouped as rollup, flat or total, not {mode!r}.")


ShownAs: TypeAlias = Literal["string", "date", "datetime", "boolean"]
_SHOWN: Mapping[str, ShownAs] = {"date": "date", "timestamp": "datetime", "zoned": "datetime", "boolean": "boolean"}


class LayoutError(UserError):
    """Raised when a cube cannot serve a layout."""

    code = "INVALID_QUERY"


@dataclass(frozen=True, slots=True)
class LevelColumn:
    """A level as a column."""

    name: str  # the shortest name that only this level has
    type: DataType  # the type of its members, as in results
    slicing: bool = False  # whether its members must not be added up

    @property
    def shown_as(self) -> ShownAs:
        """The type in Perspective, which has numbers that are members as texts."""
        return _SHOWN.get(self.type.family, "string")


@dataclass(frozen=True, slots=True)
class MeasureColumn:
    """A measure as a column."""

    name: str


Column: TypeAlias = LevelColumn | MeasureColumn


class PerspectiveColumns:
    """The levels and visible measures of a cube by name.

    Args:
        cube: the description of the cube, as ``GET /cubes/{cube}`` returns it.
    """

    def __init__(self, cube: Mapping[str, Any]) -> None:
        self.levels = {
            name: LevelColumn(name, _type(level["type"]), hierarchy["slicing"])
            for name, hierarchy, level in named_levels(cube)
        }
        self.measures = {
            measure["name"]: MeasureColumn(measure["name"]) for measure in cube["measures"] if measure["visible"]
        }

    def column(self, name: str) -> Column:
        """Return a column.

        Raises:
            LayoutError: if no column has that name.
        """
        found = self.levels.get(name) or self.measures.get(name)
        if found is None:
            near = near_matches(name, [*self.levels, *self.measures])
            raise LayoutError(f"There is no column {name!r}." + (f" Did you mean: {', '.join(near)}?" if near else ""))
        return found

    def level(self, name: str) -> LevelColumn:
        """Return a level.

        Raises:
            LayoutError: if no level has that name.
        """
        found = self.column(name)
        if isinstance(found, MeasureColumn):
            raise LayoutError(f"{name!r} is a measure: it has no members to group, split or filter by.")
        return found


def _type(name: str) -> DataType:
    try:
        return DataType.parse("timestamptz" if name == "timestamp[UTC]" else name)
    except UnknownTypeError:
        return DataType(name, name, "other")


_ANY = ("==", "!=", "in", "not in", "is null", "is not null")
OPERATORS: Mapping[ShownAs, tuple[str, ...]] = {
    "string": (*_ANY, ">=", "<=", "begins with"),
    "date": ("==", "!=", ">=", "<=", "is null", "is not null"),
    "datetime": ("==", "!=", ">=", "<=", "is null", "is not null"),
    "boolean": ("==", "!=", "is null", "is not null"),
}
"""The operators for levels, by the type in the browser. Measures cannot be filtered."""


def read_filters(columns: PerspectiveColumns, filters: Sequence[Sequence[object]], reducer: str) -> dict[str, Filter]:
    """Return the filters of a query.

    Args:
        columns: the columns of the cube.
        filters: ``[column, operator, value]`` each. A filter without a value keeps everything.
        reducer: how several filters are combined, ``and`` or ``or``.

    Raises:
        LayoutError: if a query cannot express a filter.
    """
    read: dict[str, Filter] = {}
    for name, operator, *values in filters:
        level = columns.level(str(name))
        value = values[0] if values else None
        if level.shown_as == "datetime" and isinstance(value, int | float) and not isinstance(value, bool):
            value = _time(value).replace(tzinfo=None).isoformat()
        filter_ = _read(level, str(operator), value)
        if filter_ is not None:
            read[level.name] = _intersect_filters(level, read[level.name], filter_) if level.name in read else filter_
    if reducer != "and" and len(read) > 1:
        raise LayoutError("Filters on several levels hold together: choose 'and', or one filter with 'in'.")
    return read


def _read(level: LevelColumn, operator: str, value: object) -> Filter | None:
    if operator not in OPERATORS[level.shown_as]:
        known = ", ".join(OPERATORS[level.shown_as])
        raise LayoutError(f"{level.name!r} cannot be filtered by {operator!r}; it can by {known}.")
    if operator == "is null":
        return In((None,))
    if operator == "is not null":
        return NotIn((None,))
    if value is None or value == []:
        return None
    if operator == "begins with":
        return StartsWith(str(value))
    listed = value if isinstance(value, list | tuple) else [value]
    members = tuple(_member(level, item) for item in listed)
    if operator in ("==", "in"):
        return In(members)
    if operator in ("!=", "not in"):
        return NotIn(members)
    return Between(low=members[0]) if operator == ">=" else Between(high=members[0])


def _time(instant_ms: float) -> datetime:
    """Return the time of a number of milliseconds since 1970, as browsers have it."""
    try:
        return datetime.fromtimestamp(instant_ms / 1000, UTC)
    except (ArithmeticError, ValueError, OSError):
        raise LayoutError(f"{instant_ms} is not a time in milliseconds since 1970.") from None


def _intersect_filters(level: LevelColumn, first: Filter, second: Filter) -> Filter:
    """Return one filter that keeps what both filters keep, because a query has at most one filter for each level."""
    if isinstance(first, In) and isinstance(second, In):
        return In(tuple(member for member in first.members if member in second.members))
    if isinstance(first, NotIn) and isinstance(second, NotIn):
        return NotIn((*first.members, *second.members))
    if isinstance(first, Between) and isinstance(second, Between):
        with suppress(TypeError):  # the bounds have different types
            return Between(
                low=_bound(first.low, second.low, largest=True), high=_bound(first.high, second.high, largest=False)
            )
    if isinstance(second, In) and isinstance(first, NotIn):
        first, second = second, first
    if isinstance(first, In) and isinstance(second, NotIn):
        return In(tuple(member for member in first.members if member not in second.members))
    raise LayoutError(f"These two filters on {level.name!r} do not go together: keep one of them.")


def _bound(one: object, other: object, *, largest: bool) -> object:
    bounds = [bound for bound in (one, other) if bound is not None]
    if not bounds:
        return None
    return max(bounds) if largest else min(bounds)  # type: ignore[type-var]


def _member(level: LevelColumn, value: object) -> object:
    """Return a value of the browser in the type of the level. A value that does not fit is returned as it is."""
    family = level.type.family
    if isinstance(value, int | float) and not isinstance(value, bool) and family == "date":
        return _time(value).date()
    if not isinstance(value, str):
        return value
    text = value.strip()
    if family == "boolean":
        return {"true": True, "false": False}.get(text.lower(), value)
    if level.type.numeric:
        return _number(level, text)
    if family == "zoned":
        return f"{text}Z" if "T" in text and not text.endswith("Z") and "+" not in text else text
    return value


def _number(level: LevelColumn, text: str) -> object:
    try:
        number = Decimal(text)
    except InvalidOperation:
        raise LayoutError(f"{text!r} is not a number, and the members of {level.name!r} are.") from None
    if level.type.family == "decimal" or not number.is_finite() or number.adjusted() >= DIGITS_MAX:
        return number
    if level.type.family == "float":
        return float(number)
    if number == int(number):
        return int(number)
    return number
