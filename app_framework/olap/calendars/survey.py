"""Surveys of referenced tables: whether one is a calendar, and how its levels fit together."""

# ruff: noqa: S608 - names are quoted, expressions are checked

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import pairwise
from typing import Any

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.errors import EngineError
from app_framework._internal.tabular.quoting import quote
from app_framework.database.engine.stand_ins import StandInError
from app_framework.olap.calendars.checks import write_is_period
from app_framework.olap.calendars.day_parts import DAY_PARTS
from app_framework.olap.calendars.layout import write_first_day
from app_framework.olap.calendars.placeholders import write_is_placeholder
from app_framework.olap.model.calendar import CALENDAR, DAY, Period
from app_framework.olap.model.dimension import Join, JoinTree, Level
from app_framework.olap.model.time_levels import order_in_time

Run = Callable[[str], Sequence[Sequence[Any]]]
SAMPLE_ROWS = 20_000
MOST = 0.9
"""The part of the rows or periods that must fit. The others are data errors, for which queries are refused."""
_REGULAR_MIN = 0.6
"""The part of the dates that come a day, week, month or quarter after another one. Working days are four of five."""
_WORDS = re.compile(r"(?:dim|fiscal)?(?:date|day|week|month|period|quarter|year|time|cal|calendar|fy|yr|moy|qoy)s?")
_SOME_YEARS = f"""(SELECT CAST(range AS DATE) AS "#day"
FROM range(DATE '1990-01-01', DATE '2050-01-01', INTERVAL 1 DAY)) AS {CALENDAR}"""


def names_time(text: str) -> bool:
    """Return whether a name has a word for a period.

    >>> [names_time(name) for name in ("DimDate", "fiscal_periods", "updates")]
    [True, True, False]
    """
    return any(_WORDS.fullmatch(word.lower()) for word in re.findall(r"[A-Z]?[a-z]+|[A-Z]+", text))


@dataclass(frozen=True, slots=True)
class DateCounts:
    """The dates of a table, without placeholders."""

    rows: int = 0
    days: int = 0
    numbered: int = 0  # the rows whose key is like 20240131 or 202401
    regular: int = 0  # the dates at a usual distance from the one before

    @property
    def is_numbered(self) -> bool:
        """Whether the keys spell the dates."""
        return self.numbered > MOST * self.rows

    @property
    def is_regular(self) -> bool:
        """Whether the dates follow each other as periods do."""
        return self.regular > _REGULAR_MIN * self.days


@dataclass(eq=False, repr=False)
class Survey:
    """Asks about the rows of a referenced table; without one, about the days of some decades."""

    run: Run
    tree: JoinTree
    join: Join | None = None
    day: str = ""  # the SQL of the date of a row, if it has one
    declared: Collection[str] = ()  # the tables that the model names as calendars
    read: set[str] = field(default_factory=set)  # receives the names of the tables that were asked about

    @cached_property
    def dates(self) -> DateCounts:
        """The counts of its dates. The first rows suffice to distinguish a large table of orders from a calendar."""
        if not self.day or self.join is None:
            return DateCounts()
        if not self.is_named:
            name = self.join.table.name
            first = self.tree.at({name: f"(FROM {self.tree.source(name)} LIMIT {SAMPLE_ROWS})"})
            sample = replace(self, tree=first)._count_dates()  # noqa: SLF001
            if sample.rows - sample.days > SAMPLE_ROWS / 2 and not sample.numbered:
                return sample
        return self._count_dates()

    def _count_dates(self) -> DateCounts:
        assert self.join is not None
        assert self.join.reference is not None
        key = f"CAST({quote(self.join.alias)}.{quote(self.join.reference.target_columns[0])} AS VARCHAR)"
        numbered = f"count(*) FILTER ({key} IN (strftime({DAY}, '%Y%m%d'), strftime({DAY}, '%Y%m')))"
        step = f"{DAY} - lag({DAY}) OVER (ORDER BY {DAY})"
        days = f"SELECT count(*), {numbered}, {step} FROM {self._write_rows(())} GROUP BY {DAY}"
        regular = "count(*) FILTER (step IN (1, 7) OR step BETWEEN 28 AND 35 OR step BETWEEN 89 AND 92)"
        found = self._ask(f"SELECT sum(n), count(*), sum(keys), {regular} FROM ({days}) AS days(n, keys, step)")
        return DateCounts(*(count or 0 for count in found))

    @cached_property
    def is_empty(self) -> bool:
        """Whether the table has no rows yet, or none that this node knows."""
        if self.join is None:
            return False
        self.read.add(self.join.table.name)
        return not self._ask(f"SELECT 1 FROM {self.tree.source(self.join.table.name)} LIMIT 1")

    @property
    def is_declared(self) -> bool:
        """Whether the model says that the table is a calendar."""
        return self.join is not None and self.join.table.name in self.declared

    @property
    def is_named(self) -> bool:
        """Whether the table is declared as a calendar, or called like one."""
        return self.is_declared or (self.join is not None and names_time(self.join.table.name))

    def has_row_per_period(self, path: Sequence[Level]) -> bool:
        """Return whether the members of a path identify the rows, and each member of its first level has several."""
        members = ", ".join(map(self._read, path))
        first = self._read(path[0])
        several = f" AND count(DISTINCT {first}) < count(*)" if len(path) > 1 else ""
        is_unique = f"count(DISTINCT ROW({members})) > {MOST} * count(*){several}"
        return any(self._ask(f"SELECT {is_unique} FROM {self._write_periods(path)}"))

    def list_following(self, path: Sequence[Level], levels: Sequence[Level]) -> list[Level]:
        """Return the levels that have one member in each period of a path, or name the periods but for data errors."""
        if not levels:
            return []
        aggregates = [
            f"count(DISTINCT {sql}) AS n{i}, min({sql}) AS m{i}" for i, sql in enumerate(map(self._read, levels))
        ]
        # A column that is null on most days, such as the name of a holiday, does not name its month.
        aggregates += [f"count({sql}) IN (0, count(*)) AS filled{i}" for i, sql in enumerate(map(self._read, levels))]
        tests = []
        for i, level in enumerate(levels):
            is_one = f"n{i} <= 1 AND filled{i}"
            is_name = f"avg(({is_one})::INTEGER) > {MOST} AND count(DISTINCT m{i}) > least(count(*) / 2, 11)"
            tests.append(f"bool_and({is_one})" + ("" if level.of_day else f" OR ({is_name})"))
        by = ", ".join(map(self._read, path))
        periods = f"SELECT {', '.join(aggregates)} FROM {self._write_periods(path, levels)} GROUP BY {by}"
        found = self._ask(f"SELECT {', '.join(tests)} FROM ({periods})")
        return [level for level, follows in zip(levels, found, strict=False) if follows]

    def find_day_parts(self, levels: Sequence[Level], values: Sequence[tuple[str, DataType]]) -> dict[str, str]:
        """Return the names in `DAY_PARTS` of those expressions of some levels that equal such a part in every row."""
        tests = [
            (sql, name, f"bool_and(TRY({sql}) IS NOT DISTINCT FROM {part.sql})")
            for sql, kind in values
            for name, part in DAY_PARTS.items()
            if part.family == kind.family
        ]
        if not tests:
            return {}
        found = self._ask(f"SELECT {', '.join(test for *_, test in tests)} FROM {self._write_rows(levels)}")
        parts: dict[str, str] = {}
        for (sql, name, _), is_equal in zip(tests, found, strict=False):
            if is_equal:
                parts.setdefault(sql, name)
        return parts

    def explain_disorder(self, path: Sequence[Level]) -> str:
        """Return why the members of a path do not sort in the order of their dates, "" if they do."""
        if not self.day or self.join is None:
            return ""
        members = ", ".join(map(self._read, path))
        terms = (
            order_in_time(other_level).terms(self._read(other_level), f"min({other_level.order.key})")
            for other_level in path
        )
        order = f"OVER (ORDER BY {', '.join(term for level_terms in terms for term in level_terms)})"
        name = f"concat_ws(' ', {members})"
        found = self._ask(
            f"SELECT lag({name}) {order}, {name} FROM {self._write_periods(path)} GROUP BY {members}"
            f" QUALIFY max({DAY}) < lag(min({DAY})) {order} ORDER BY ALL LIMIT 1"
        )
        if not found:
            return ""
        return (
            f"in table {self.join.table.name!r}, {found[0]} sorts before {found[1]}, but comes later. Add the date as "
            f"a level below {path[-1].name!r}, or give that level an `order`."
        )

    def count_months(self, path: Sequence[Level]) -> int:
        """Return the months of each member of a path, 0 unless all have as many whole ones and none is missing."""
        parts = {level.name.casefold(): f"TRY_CAST({self._read(level)} AS BIGINT)" for level in path}
        if not self.day and not ("year" in parts and parts.keys() <= {"year", "quarter", "month"}):
            return 0
        day = DAY if self.day else f"TRY({write_first_day(parts)})"
        month = f"12 * year({day}) + month({day})"
        members = ", ".join(map(self._read, path))
        periods = (
            f"SELECT min({month}) AS low, max({month}) AS high FROM {self._write_periods(path)} GROUP BY {members}"
        )
        (found,) = self._ask(f"SELECT list([low, high] ORDER BY low) FROM ({periods})") or [None]
        if not found or any(low is None for low, _ in found):
            return 0
        steps = [later[0] - earlier[0] for earlier, later in pairwise(found)]
        # The table may begin and end within a period.
        months = max([*steps, *(high - low + 1 for low, high in found)])
        is_even = {*steps[1:]} == {months} or (not steps[1:] and months == 12)
        return months if is_even and all(earlier[1] < later[0] for earlier, later in pairwise(found)) else 0

    def measure_periods(self, path: Sequence[Level]) -> Period | None:
        """Return the length of the members of a computed path; None unless all have the same months or whole weeks."""
        members = ", ".join(map(self._read, path))
        periods = f"SELECT min({DAY}) AS low, count(*) AS days FROM {self._write_rows(path)} GROUP BY {members}"
        # The first and the last period may be cut.
        steps = f"SELECT *, lead(low) OVER own AS next FROM ({periods}) WINDOW own AS (ORDER BY low)"
        months = "date_diff('month', low, next)"
        found = self._ask(
            f"SELECT min({months}), bool_and(low + to_months({months}) = next) AND count(DISTINCT {months}) = 1,"
            " min(days), count(DISTINCT days) = 1, bool_and(low + CAST(days AS INTEGER) = next)"
            f" FROM ({steps} QUALIFY lag(low) OVER own IS NOT NULL) WHERE next IS NOT NULL"
        )
        if not found or not found[-1]:  # members that come again are no periods
            return None
        month_count, has_months, day_count, has_days, _ = found
        if has_months:
            return Period.parse(f"P{month_count}M")
        return Period.parse(f"P{day_count}D") if has_days and not day_count % 7 else None

    def _read(self, level: Level) -> str:
        return f"TRY({level.of_day or level.sql})"  # an error would end the transaction of the query

    def _write_periods(self, path: Sequence[Level], others: Sequence[Level] = ()) -> str:
        return f"{self._write_rows([*path, *others])} AND {write_is_period(path, self._read)}"

    def _write_rows(self, levels: Sequence[Level]) -> str:
        """Write the text after FROM for the rows that are no placeholders. It ends with a condition."""
        if self.join is None:
            return f"{_SOME_YEARS} WHERE true"
        root = self.join.path
        paths = {path for level in levels for path in level.joins | level.order.joins if path[: len(root)] == root}
        joins = self.tree.needed({root, *paths})
        self.read.update(join.table.name for join in joins if len(join.path) >= len(root))
        rows = self.tree.from_referenced(root, joins)
        return f"{rows} WHERE NOT {write_is_placeholder(DAY)}" if self.day else f"{rows} WHERE true"

    def _ask(self, sql: str) -> Sequence[Any]:
        """Return the first row of a result; nothing if it has none, or if an expression fails on some row."""
        try:
            rows = self.run(sql.replace(DAY, f"CAST({self.day} AS DATE)") if self.day else sql)
        except StandInError:  # an engine has not sent the table, so it is judged like one whose rows come later
            return ()
        except EngineError as error:
            if error.kind == "interrupted":
                raise
            return ()
        return rows[0] if rows else ()
