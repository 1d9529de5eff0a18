"""The cube that is inferred from a table: its dimensions and measures as in a configuration, each with its reason."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import date, timedelta
from math import floor, log10
from typing import Any

from app_framework._internal.tabular.quoting import literal, quote
from app_framework._internal.text.time_zones import write_duckdb_zone
from app_framework.database.expressions.parser import column_text
from app_framework.inference.column_words import AMOUNTS, caption, cut_heading, has_word, is_share, name_row, singular
from app_framework.inference.currencies import JoinedColumns, find_mixed_currencies
from app_framework.inference.field_names import NAME_CHARS_MAX, FieldNames, choose_heading
from app_framework.inference.hierarchies import Hierarchy, find_hierarchies
from app_framework.inference.profile import ColumnProfile, Reader, TableProfile
from app_framework.inference.roles import SPREADSHEET_DATE, ColumnRole, Use, find_roles, find_stem
from app_framework.olap.model.calendar import STANDARD
from app_framework.olap.model.definition import CubeDefinition, read_cube
from app_framework.olap.periods.date_levels import read_named_part

PERCENTAGES = "written with a percent sign"
DECIMALS_MAX = 12
ID_MEMBERS_MAX = 100_000
"""The most different values of an id that becomes a level."""
GROUPS_OPENED_MAX = 40
"""The most rows of the first view, unless they are periods."""
FEW = range(3, 16)
"""The numbers of rows that are read at a glance."""
PERIODS_OPENED = range(3, 61)
"""The numbers of periods that make a good first view."""
REFERRED_LEVELS_MAX = 3
"""The most levels of each referenced table that come before its other columns."""

_PARTS = ("year", "quarter", "month", "week", "weekday", "day", "hour", "minute", "second")
"""The parts of dates in the order of their levels."""

_ORDER = (Use.DATE, Use.LEVEL, Use.FLAG, Use.PART, Use.ID)
"""The order of dimensions by the role of their first column. Lists of single things come last, as they show little."""

Path = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class InferredCube:
    """A cube over one table and those that it refers to.

    The first level with several members and the first measures are what a user sees first.
    """

    name: str  # its name, which is that of the base table with which it was inferred
    caption: str
    dimensions: dict[str, dict[str, Any]] = field(default_factory=dict)
    measures: dict[str, dict[str, Any]] = field(default_factory=dict)
    reasons: dict[Path, str] = field(default_factory=dict)  # by path, such as ``("measures", "distance")``
    omitted: dict[str, str] = field(default_factory=dict)  # the columns without a field, each with the reason
    aliases: dict[str, list[str]] = field(default_factory=dict)  # the fields for which each further name stands
    time_zone: str = ""
    base: str = ""  # its base table, if the user has chosen another one
    _has_trends: bool = True  # false if none of its dates is the main one
    mixed: frozenset[str] = frozenset()  # the expressions of the amounts that have several currencies
    balances: dict[str, str] = field(default_factory=dict)  # the expression of each inferred closing value, by name
    parts: set[str] = field(default_factory=set)  # the hidden measures from which these are computed

    @property
    def definition(self) -> CubeDefinition:
        """The declaration of the cube."""
        return read_cube(self.name, self.base or self.name, self.document)

    @property
    def document(self) -> dict[str, Any]:
        """The cube as a configuration declares it."""
        zone = {"time-zone": self.time_zone} if self.time_zone else {}
        aliases = {alias: names[0] if len(names) == 1 else names for alias, names in self.aliases.items() if names}
        fields = {"dimensions": self.dimensions, "measures": self.measures}
        trends = {} if self._has_trends else {"trends": False}
        return {"caption": self.caption, **zone, **trends, **fields, **({"aliases": aliases} if aliases else {})}


@dataclass(frozen=True, slots=True)
class TableRoles:
    """A table with the roles of its columns."""

    profile: TableProfile
    roles: Mapping[str, ColumnRole]
    whole_dates: Sequence[ColumnRole] = ()  # the dates that are levels under their own names, beside their parts
    zones: Mapping[str, str] = field(default_factory=dict)  # of the timestamps that are not in the zone of the cube
    row_column: str = ""  # the column that numbers the rows of its files, if it has one

    @classmethod
    def of(cls, reader: Reader, profile: TableProfile) -> TableRoles:
        """Return a table with its roles."""
        return cls(profile, find_roles(reader, profile))

    def with_levels(self, columns: Collection[str]) -> TableRoles:
        """Return the table with some columns as levels, also if they look like amounts or numbers of rows."""
        chosen = {
            column_role.column.name: ColumnRole(
                column_role.column,
                Use.ID if column_role.column.distinct <= ID_MEMBERS_MAX else Use.LEVEL,
                "a key or an index",
            )
            for column_role in self.having(Use.OMITTED, Use.SUM, Use.MEAN, Use.ID)
            if column_role.column.name in columns
            and column_role.column.kind != "other"
            and column_role.reason != SPREADSHEET_DATE
        }
        dates = [
            replace(column_role, role=Use.ID)
            for column_role in self.having(Use.DATE)
            if column_role.column.name in columns
        ]
        return replace(self, roles={**self.roles, **chosen}, whole_dates=dates)

    def with_categories(self, columns: Collection[str]) -> TableRoles:
        """Return the table with levels for the numbers that are declared as categories."""
        chosen = {
            column_role.column.name: ColumnRole(
                column_role.column, Use.LEVEL, "categories", is_averaged=column_role.role is Use.MEAN
            )
            for column_role in self.having(Use.SUM, Use.MEAN)
            if column_role.column.name in columns
        }
        return replace(self, roles={**self.roles, **chosen})

    def with_percentages(self, columns: Collection[str]) -> TableRoles:
        """Return the table with averages for the numbers that are written as percentages."""
        numbers = (
            column_role.column for column_role in self.having(Use.SUM, Use.MEAN) if column_role.column.name in columns
        )
        return replace(self, roles={**self.roles, **{e.name: ColumnRole(e, Use.MEAN, PERCENTAGES) for e in numbers}})

    def write_date(self, role: ColumnRole, text: str) -> str:
        """Return the expression of the dates or local times for which the column `text` stands."""
        column = role.column
        if role.reason == SPREADSHEET_DATE:
            return f"TIMESTAMP '1899-12-30' + to_seconds(round(CAST({_write_operand(text)} AS DOUBLE) * 86400))"
        if column.date_format:
            digits = f"CAST(CAST({_write_operand(text)} AS BIGINT) AS VARCHAR)"
            return (
                f"strptime({_write_operand(text) if column.type.family == 'text' else digits}, '{column.date_format}')"
            )
        if zone := self.zones.get(column.name):
            return f"timezone({literal(write_duckdb_zone(zone))}, {_write_operand(text)})"
        return text

    def having(self, *roles: Use) -> list[ColumnRole]:
        """Return the columns with some roles, in the order of the table."""
        return [column_role for column_role in self.roles.values() if column_role.role in roles]


@dataclass(frozen=True, slots=True)
class ReferredTable:
    """A table that the base refers to, directly or through others."""

    table: TableRoles
    path: Path  # the names of the references that lead to it
    keys: tuple[str, ...]  # its columns to which the last of them refers
    is_one_of_several: bool = False  # whether the cube reaches the same table in another way, too
    taken: Collection[str] = ()  # the captions of the columns of all other tables in the cube, in lower case
    earlier_words: Collection[str] = ()  # the words in stored corrections and views

    @property
    def title(self) -> str:
        """The name of its rows: `nation`, or `customer_nation` if suppliers have nations, too."""
        title = "_".join(map(name_row, self._title_path))
        former = "_".join(map(singular, self._title_path))  # stored work may use titles such as `customer_statu`
        clipped = {*former.casefold().split("_")} - {*title.casefold().split("_")}
        return former if any(word in self.earlier_words for word in clipped) else title

    @property
    def _title_path(self) -> Path:
        return self.path[-2:] if self.is_one_of_several else self.path[-1:]

    @property
    def heading(self) -> str:
        """Its name for people: `Nations`, or `Nations of customers` if suppliers have nations, too."""
        if self.is_one_of_several and len(self.path) > 1:
            return f"{caption(self.path[-1])} of {caption(self.path[-2]).lower()}"
        return caption(self.path[-1])

    def write_caption(self, column: ColumnProfile) -> str:
        """Return the caption of one of its columns: `City`, or `City (Customers)` if another table has one, too."""
        text = caption(column.label)
        return f"{text} ({self.heading})" if text.casefold() in self.taken else text

    def name_hierarchy(self, column: ColumnProfile) -> str:
        """Return the name of the hierarchy of one of its columns in queries, such as `Customer city`."""
        label = column.label
        return f"{caption(self.title)} {label}" if " " in label else cut_heading(caption(f"{self.title}_{label}"))

    def expression(self, column: ColumnProfile) -> str:
        """Return a column of the table as an expression over the base table."""
        return ".".join(map(column_text, (*self.path, column.name)))


def infer_cube(reader: Reader, base: TableRoles, referred: Sequence[ReferredTable] = ()) -> InferredCube:
    """Return the fields that an analyst would look at first. `add_columns` adds all others."""
    builder = _Builder(base)
    hierarchies = find_hierarchies(reader, base.profile, _list_level_columns(base))
    periods = list(builder.periods())
    borrowed = [] if periods else list(builder.referred_dates(referred))[:1]
    dimensions = [*periods, *map(builder.levels, hierarchies), *map(builder.referred, referred)]
    dimensions += (replace(builder.levels((column_role,)), suffix=" values") for column_role in base.whole_dates)
    opening = _choose_opening_dimension(dimensions)
    dimensions.sort(key=lambda dimension: (dimension is not opening, _ORDER.index(dimension.role)))
    cube = builder.cube
    for dimension in [*dimensions, *borrowed]:  # `guess_main_date` decides whether a joined date comes first
        if dimension.document:
            name = choose_heading(cut_heading(dimension.caption) + dimension.suffix, cube.dimensions)
            cube.dimensions[name] = _keep_whole(dimension.caption, dimension.suffix) | dimension.document
            cube.reasons.update({("dimensions", name, *path): reason for path, reason in dimension.reasons.items()})
    profiles = (other.table.profile for other in referred)
    joined = (JoinedColumns(quote(profile.name), profile.columns.values()) for profile in profiles)
    summable = {role.column.name for role in base.having(Use.SUM, Use.MEAN)}  # an average may be switched to a sum
    currencies = find_mixed_currencies(reader, base.profile.name, base.roles.values(), joined, summable)
    mixed = {name for found in currencies for name in (*found.amounts, *found.further)}
    builder.add_measures(mixed)
    for column_role in base.having(Use.OMITTED):
        if column_role.column.type.family == "array" and column_role.column.type.element.family == "float":
            builder.add_vector(column_role.column)
    cube.aliases.update({former: [name] for former, name in builder.names.moved.items()})
    return lead_with_amount(replace(cube, mixed=frozenset(map(column_text, mixed))))


def lead_with_amount(cube: InferredCube) -> InferredCube:
    """Return a cube whose first measure is its first visible sum or balance, if it has one. Pages rank by it.

    A sum of several currencies means nothing, so it never leads.
    """
    for name, body in cube.measures.items():
        summed = cube.measures.get(body.get("closing", ""), body).get("sum", cube.balances.get(name))
        if body.keys() & {"sum", "closing"} and body.get("visible", True) and summed not in cube.mixed:
            return replace(cube, measures={name: body, **cube.measures})
    return cube


def _list_level_columns(base: TableRoles) -> list[ColumnRole]:
    ids = [column_role for column_role in base.having(Use.ID) if column_role.column.distinct <= ID_MEMBERS_MAX]
    return [*base.having(Use.LEVEL, Use.FLAG), *ids]


@dataclass(frozen=True, slots=True)
class _Dimension:
    """A dimension before the order is known."""

    caption: str
    document: dict[str, object]
    reasons: Mapping[Path, str]
    role: Use
    members: int  # the number of members of the first level that has several
    is_deep: bool = False  # whether its first level can be opened
    is_text: bool = True
    suffix: str = ""  # of its name and its caption


@dataclass(frozen=True, slots=True)
class _Span:
    """The time from the first to the last date, both included."""

    years: int
    months: int
    days: int

    @classmethod
    def of(cls, column: ColumnProfile) -> _Span:
        """Return the span of a column of dates. It is empty if the dates are out of the calendar of Python."""
        try:
            first, last = (date.fromisoformat(str(value)[:10]) for value in (column.low, column.high))
        except ValueError:
            return cls(0, 0, 0)
        years = last.year - first.year
        return cls(years + 1, 12 * years + last.month - first.month + 1, (last - first).days + 1)


def _choose_opening_dimension(dimensions: Sequence[_Dimension]) -> _Dimension | None:
    """Return the dimension of the first view: periods, then texts that can be opened, then any short list."""
    periods = [
        dimension for dimension in dimensions if dimension.role is Use.DATE and dimension.members in PERIODS_OPENED
    ]
    if periods:
        return periods[0]
    groups = [
        dimension
        for dimension in dimensions
        if 2 <= dimension.members <= GROUPS_OPENED_MAX and dimension.role is not Use.ID
    ]
    groups.sort(
        key=lambda group: (group.role is Use.FLAG, not group.is_text, not group.is_deep, group.members not in FEW)
    )
    return next(iter(groups or dimensions), None)


class _Builder:
    """Fills a cube. Names of levels and measures are unique in it, also without regard to case."""

    def __init__(self, base: TableRoles) -> None:
        name = base.profile.name
        self.cube = InferredCube(name, caption(name))
        self._base = base
        self.names = FieldNames(base.profile.columns)
        self._name = self.names.choose
        self._rows = self._name(name, suffix="rows")

    def periods(self) -> Iterator[_Dimension]:
        """Yield the calendar of columns such as year and month, and one for each date."""
        parts = sorted(
            (column_role for column_role in self._base.having(Use.PART) if column_role.part in _PARTS),
            key=lambda column_role: _PARTS.index(column_role.part),
        )
        calendar = {part.part: part for part in reversed(parts)}  # the first column of each part
        if calendar:
            levels = [part for part in parts if calendar[part.part] is part]
            names = [self.names.name_column(level.column.name) for level in levels]
            document = {
                name: _declare_level(level.column) | declare_part(level, levels[0])
                for name, level in zip(names, levels, strict=True)
            }
            reasons: dict[Path, str] = {
                ("levels", name): level.reason for name, level in zip(names, levels, strict=True)
            }
            members = next((level.column.distinct for level in levels if level.column.distinct > 1), 1)
            yield _Dimension("Calendar", {"levels": document}, reasons, Use.DATE, members, is_deep=len(levels) > 1)
        for column_role in self._base.having(Use.PART, Use.DATE):
            if column_role.role is Use.DATE:
                yield self._date(
                    column_role.column, self._base.write_date(column_role, column_text(column_role.column.name))
                )
            elif calendar.get(column_role.part) is not column_role:
                yield self._other_part(column_role)
        for column_role in self._base.having(Use.ID):
            if column_role.reason == SPREADSHEET_DATE:
                low, high = (str(date(1899, 12, 30) + timedelta(int(days))) for days in column_role.column.range)
                text = self._base.write_date(column_role, column_text(column_role.column.name))
                yield self._date(replace(column_role.column, low=low, high=high), text)

    def referred_dates(self, referred: Sequence[ReferredTable]) -> Iterator[_Dimension]:
        """Yield the dates of other tables, the nearest first, such as the date of the order for its lines."""
        for table in referred:
            for column_role in table.table.having(Use.DATE):
                yield self._date(
                    column_role.column, table.table.write_date(column_role, table.expression(column_role.column))
                )

    def _date(self, column: ColumnProfile, text: str) -> _Dimension:
        """Return the dimension of a date with the expression `text`, only as fine as its values."""
        span = _Span.of(column)
        parts = ["year", "quarter", "month", "day"][: {"year": 1, "month": 3}.get(column.grain, 4)]
        if span.years == 1 and "quarter" in parts:
            parts.remove("quarter")
        if span.days == 1 and column.grain == "hour":
            parts = ["hour", "minute"]
        levels = {self._name(f"{column.name}_{part}"): part for part in parts}
        document: dict[str, object] = {"date": text, "levels": levels}
        members = next((count for count in (span.years, span.months, span.days) if count > 1), 24)
        if (span.years == 2 or column.retains_months) and "month" in parts:  # two rows show little
            level = {
                "expression": f"date_trunc('month', {_write_operand(text)})",
                "caption": "Month",
                "format": "%Y-%m",
            }
            months = {"levels": {self._name(f"{column.name}_months"): level}}
            shown = _write_caption(column)
            hierarchies = {
                f"{cut_heading(shown)} by month": _keep_whole(shown, " by month") | months,
                cut_heading(shown): _keep_whole(shown) | document,
            }
            document = {"hierarchies": hierarchies}
            members = span.months
        return _Dimension(
            _write_caption(column), document, {(): f"a date, by {parts[-1]}"}, Use.DATE, members, is_deep=len(parts) > 1
        )

    def _other_part(self, part: ColumnRole) -> _Dimension:
        """Return the dimension of a second year, or of the hours of a time."""
        column = part.column
        name = column.name
        level = _declare_level(column) | declare_part(part, part)
        members = column.distinct
        if part.part in ("clock", "time"):
            text = f"{quote(name)} // 100" if part.part == "clock" else f"hour({quote(name)})"
            name = f"{name}_hour"
            level = {"expression": text, "caption": f"Hour of {_write_inner_caption(column)}"}
            members = 24
        document: dict[str, object] = {"levels": {self._name(name, owner=column.name): level}}
        return _Dimension(_write_caption(column), document, {(): part.reason}, Use.PART, members, is_text=False)

    def levels(self, hierarchy: Hierarchy) -> _Dimension:
        """Return the dimension with one hierarchy."""
        first, *others = [column_role.column for column_role in hierarchy]
        reason = hierarchy[0].reason
        if others:
            reason = f"each {_shown(hierarchy[-1].column.name)} has one {_shown(hierarchy[-2].column.name)}"
        levels = {
            self.names.name_column(column_role.column.name): _declare_level(column_role.column)
            for column_role in hierarchy
        }
        is_text = first.kind == "text"
        role = hierarchy[0].role
        members = first.distinct
        return _Dimension(
            _write_caption(first),
            {"levels": levels},
            {(): reason},
            role,
            members,
            is_deep=bool(others),
            is_text=is_text,
        )

    def referred(self, referred: ReferredTable) -> _Dimension:
        """Return the dimension with the names and groups of another table."""
        texts = [
            column_role.column
            for column_role in referred.table.having(Use.ID, Use.LEVEL)
            if column_role.column.kind == "text" and column_role.column.name not in referred.keys
        ]
        name = referred.title
        hierarchies: dict[str, object] = {}
        for column in texts[:REFERRED_LEVELS_MAX]:
            text = referred.write_caption(column)
            level = {"column": referred.expression(column), "caption": text}
            levels = {self._name(f"{name}_{column.label}"): level}
            hierarchies[referred.name_hierarchy(column)] = {"caption": text, "levels": levels}
        document: dict[str, object] = {"caption": referred.heading, "hierarchies": hierarchies} if hierarchies else {}
        reason: dict[Path, str] = {(): f"from {referred.table.profile.name}"}
        return _Dimension(caption(name), document, reason, Use.LEVEL, 0)

    def add_measures(self, mixed: Collection[str]) -> None:
        """Add the number of rows, an amount of the `mixed` columns, another amount, two means, and all others."""
        is_taken = any(
            _write_caption(column_role.column).casefold() == "rows" for column_role in self._base.roles.values()
        )
        rows = {"count": "*", "caption": "Number of rows" if is_taken else "Rows", "format": "#,##0"}
        self._measure(self._rows, rows, "the rows")
        sums = sorted(
            self._base.having(Use.SUM), key=lambda column_role: not has_word(column_role.column.words, AMOUNTS)
        )
        means = sorted(
            self._base.having(Use.MEAN), key=lambda column_role: 2 * column_role.column.filled < column_role.column.rows
        )
        of_currencies = [role for role in sums if role.column.name in mixed][:1]
        closings = {role.column.name: found for role in means if (found := self._find_closing_levels(role))}
        balances = [role for role in means if role.column.name in closings]
        amounts = [*of_currencies, *[role for role in sums if role.column.name not in mixed][:1], *balances]
        first = [*amounts, *[role for role in means if role not in balances][:2]]
        for column_role in [*first, *(role for role in self._base.having(Use.SUM, Use.MEAN) if role not in first)]:
            column = column_role.column
            text = _write_caption(column_role.column)
            if column.name in closings:
                self._add_closing(column_role, *closings[column.name])
            elif column_role.role is Use.SUM:
                document = {"sum": column_text(column.name), "caption": text, "format": _format(column_role)}
                self._measure(self.names.name_column(column.name), document, column_role.reason)
            else:
                self._add_average(column_role, column_role.reason)
        for column_role in balances:
            self._add_average(column_role, "the average of its rows")
        for column_role in self._base.having(Use.ID):
            column = column_role.column
            if not column.is_unique:
                text = f"Distinct count of {_write_inner_caption(column)}"
                document = {"count_distinct": column_text(column.name), "caption": text, "format": "#,##0"}
                self._measure(self._name(f"distinct_{column.name}"), document, column_role.reason)
        for role in self._base.roles.values():
            if role.is_averaged:
                hidden = {
                    "avg": column_text(role.column.name),
                    "caption": f"Average {_write_inner_caption(role.column)}",
                }
                self._measure(self._name(f"avg_{role.column.name}"), {**hidden, "visible": False}, role.reason)

    def _add_average(self, role: ColumnRole, reason: str) -> None:
        column = role.column
        text = f"Average {'of ' * _is_average(column)}{_write_inner_caption(column)}"
        document = {"avg": column_text(column.name), "caption": text, "format": _format(role)}
        self._measure(self._name(f"avg_{column.name}"), document, reason)

    def _find_closing_levels(self, role: ColumnRole) -> tuple[str, list[str]] | None:
        """Return the levels with the date and the accounts of a balance; None if its last rows are unknown."""
        closing = role.closing
        if closing is None or (closing.needs_row_numbers and not self._base.row_column):
            return None
        dates = {}
        columns: dict[str, str] = {}
        for dimension in self.cube.dimensions.values():
            for hierarchy in dimension.get("hierarchies", {"": dimension}).values():
                if "date" in hierarchy:
                    periods = [name for name, part in hierarchy["levels"].items() if part in STANDARD]
                    dates[hierarchy["date"]] = periods[-1] if periods else ""
                else:
                    columns |= {body.get("column"): name for name, body in hierarchy["levels"].items()}
        date = dates.get(self._write_date(closing.date), "")
        accounts = [columns.get(column_text(name), "") for name in closing.accounts]
        return (date, accounts) if date and all(accounts) else None

    def _add_closing(self, role: ColumnRole, date: str, accounts: list[str]) -> None:
        """Add the closing value of a balance, and the hidden measures with its value on a day."""
        assert role.closing is not None
        column = role.column
        value = column_text(column.name)
        name = self.names.name_column(column.name)

        def add_part(suffix: str, document: dict[str, Any], reason: str) -> str:
            part = self._name(f"{name}_{suffix}")
            self._measure(part, {**document, "visible": False}, reason)
            self.cube.parts.add(part)
            return part

        if role.closing.order:
            # A row that is written later has no number.
            place = f"{'-' if role.closing.order == 'first row' else ''}{quote(self._base.row_column)}"
            by = (
                f"coalesce({place}, {2**62})" if role.closing.needs_row_numbers else self._write_date(role.closing.date)
            )
            daily = add_part("last", {"last": value, "by": by}, "the last row of a day")
            if accounts:
                daily = add_part("sum", {"per": accounts, "of": daily, "aggregate": "sum"}, "that of each account")
        else:
            daily = add_part("sum", {"sum": value}, "a day has one row for each account")
        is_named = column.words[:1] in (("closing",), ("ending",))
        document = {
            "closing": daily,
            "level": date,
            **({"per": [*accounts]} if accounts else {}),
            "caption": _write_caption(column) if is_named else f"Closing {_write_inner_caption(column)}",
            "format": "#,##0" if column.kind == "integer" else "#,##0.00",
        }
        self._measure(name, document, "a balance or a stock, which is not added up over time")
        self.cube.balances[name] = value

    def _write_date(self, column: str) -> str:
        return self._base.write_date(self._base.roles[column], column_text(column))

    def add_vector(self, column: ColumnProfile) -> None:
        """Add the sum of a column of vectors. It is hidden, because people look at its statistics."""
        document = {"sum": column_text(column.name), "caption": _write_caption(column), "visible": False}
        self._measure(self.names.name_column(column.name), document, "vectors, summed element by element")

    def _measure(self, name: str, document: dict[str, Any], reason: str) -> None:
        self.cube.measures[name] = document
        self.cube.reasons["measures", name] = reason


def _write_caption(column: ColumnProfile) -> str:
    return caption(column.label)


def _keep_whole(text: str, suffix: str = "") -> dict[str, Any]:
    """Return the caption of a dimension or a hierarchy, if its name has only the beginning of it."""
    return {} if cut_heading(text) == text else {"caption": text + suffix}


def _is_average(column: ColumnProfile) -> bool:
    return column.words[:1] in (("average",), ("avg",), ("mean",))


def _write_operand(text: str) -> str:
    """Return a column as a part of an expression, where names of keywords need quotes."""
    names = text.split(".")
    return ".".join(map(quote, names)) if all(name.isidentifier() for name in names) else text


def _write_inner_caption(column: ColumnProfile) -> str:
    """Return the caption of a column for the middle of another one. A name that is written with a capital keeps it."""
    text = _write_caption(column)
    return text if column.label[:1].isupper() or text[1:] != text[1:].lower() else text.lower()


def _declare_level(column: ColumnProfile) -> dict[str, str]:
    """Return a level with the values of a column as its members."""
    return {"column": column_text(column.name), "caption": _write_caption(column)}


def declare_part(role: ColumnRole, year: ColumnRole) -> dict[str, str]:
    """Return the key that makes a column a part of the date that begins with a column of years.

    Pages know a column `year` by its name. `order_month` belongs to `order_year`, but not to `birth_year`, and the
    months of a fiscal year are not those of the calendar.
    """
    if year.part != "year" or role.part not in STANDARD:
        return {}
    if year.column.type.family == "integer" and read_named_part(column_text(year.column.name)) == "year":
        return {}
    stem = find_stem(year.column)
    is_own = role is year or (find_stem(role.column) == stem and "fiscal" not in stem)
    return {"part": role.part} if is_own else {}


def _shown(name: str) -> str:
    return " ".join(name.split())[:NAME_CHARS_MAX]


def _format(measure: ColumnRole) -> str:
    """Return the format of a number, according to its size."""
    column = measure.column
    low, high = measure.column.range
    middle = abs(measure.column.quantiles[1])
    is_part = measure.role is Use.MEAN and low >= 0 and high <= 1 and is_share(column.label)
    if is_part or measure.reason == PERCENTAGES:
        return "0.0%"
    if column.kind == "decimal" and 0 < (size := middle or max(-low, high)) < 1:
        digits = min(2 - floor(log10(size)), DECIMALS_MAX)  # three significant ones
        is_exact = measure.role is Use.SUM and 0 < column.digits <= 2
        return "#,##0." + "0" * (2 if is_exact else digits)
    if measure.role is Use.SUM:
        return "#,##0" if column.kind == "integer" or middle >= 100 else "#,##0.00"
    if middle >= 1000:
        return "#,##0"
    return "0.0" if middle >= 10 else "0.00"
