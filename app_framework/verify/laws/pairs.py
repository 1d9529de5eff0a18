"""Laws for measures along time together with other words. They run queries of their own, about two words each.

They need no naive statement, so they also cover lookups and Python functions.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from contextlib import closing
from datetime import date, datetime, timedelta
from itertools import cycle
from random import Random
from typing import TYPE_CHECKING, Any

from app_framework.olap.access.restricted_cube import ReadableCube
from app_framework.olap.calendars.placeholders import is_placeholder
from app_framework.olap.cube import Cube
from app_framework.olap.errors import QueryError
from app_framework.olap.model.time_levels import is_above, is_truncated
from app_framework.olap.query import CubeQuery
from app_framework.security.cube_rules import ReadablePart
from app_framework.verify.comparison import Difference, same
from app_framework.verify.random_queries import CALCULATION, INNER, Topics
from app_framework.verify.raw_rows import RawRows, list_levels
from app_framework.verify.statement import NaiveStatement
from app_framework.verify.steps import QueryDocument, names_in

if TYPE_CHECKING:
    from app_framework.olap.interfaces import Queryable

SHIFTED = "A shifted measure shows what the measure shows for the earlier period"
RIVALS = "Ranks and best members consider every member for which the measure has a value"
LATER = "A period after the last row has the same numbers when a filter selects it as when all-members shows it"
RULED = "A rule on another dimension leaves the calendar table whole"

_OUTER = "outer_measure"
_SHORTEST_MONTH = 28

Word = Mapping[str, object]
Values = dict[tuple[object, ...], Any]


class PairLaws:
    """Checks the laws in turn, along the dates of a cube.

    Args:
        cube: the cube.
        raw: its rows.
        topics: the names and members that queries can contain.
        chance: decides the queries.
        read: parses a query document for the verified version.
        left_out: the measures that no query uses.
    """

    def __init__(
        self,
        cube: Queryable,
        raw: RawRows,
        topics: Topics,
        chance: Random,
        read: Callable[[QueryDocument], CubeQuery],
        left_out: Collection[str] = (),
    ) -> None:
        self._cube = cube
        self._topics = topics
        self._chance = chance
        self._read = read
        self._levels = [level for level in list_levels(cube) if level.full_name in raw.model.levels]
        self._dates = [level for level in self._levels if level.role == "date" and not (level.timed or level.slicing)]
        self._dates = [
            date_level for date_level in self._dates if not date_level.order.descending
        ]  # a range follows the order
        times = {level.dimension for level in self._levels if level.date}
        self._accounts = {
            levels[0]: name
            for name, levels in topics.free.items()
            if name.partition(".")[0] not in times and name not in topics.trees
        }
        statement = NaiveStatement(raw, {})
        sums = (name for name in topics.measures if statement.measures[name].kind in ("sum", "count"))
        self._sums = [name for name in sums if not statement.is_array(name)]
        # A measure that ignores filters, or reads another scenario, has other days than the query.
        self._measures = [
            name
            for name in statement.measures
            if name not in left_out
            and not any("ignore" in measure.options for measure in statement.built_on(name))
            and not any(
                level in raw.model.slicing or level.dimension in times for level in statement.fixed_levels(name)
            )
        ]
        # With a zone, a day may have 23 or 25 hours, which the times of a result do not show.
        self._times = [level for level in self._levels if is_truncated(level) and level.type.family == "timestamp"]
        laws = [self._check_shifted, self._check_rivals, self._check_later, self._check_ruled]
        self._laws = cycle([self._check_intraday, *laws] if self._times else laws)

    def check_next(self) -> Difference | None:
        """Return how the next law is broken; None if it holds, or does not apply.

        Raises:
            QueryError: the language refuses the two words together.
        """
        if not self._dates or not self._measures:
            return None
        level = self._chance.choice(self._dates).full_name
        found = self._ask({"measures": [INNER], "levels": [level], "define": {INNER: {"count": "*"}}})
        days = sorted(day for (day,) in found if isinstance(day, date) and not is_placeholder(day))
        return next(self._laws)(level, days) if days else None

    def _check_shifted(self, level: str, days: list[date]) -> Difference | None:
        earlier = _find_month(self._chance.choice(days))
        later = _find_month(earlier[1] + timedelta(1))
        if earlier[0] < days[0] or later[1] > days[-1]:
            return None
        of = self._chance.choice(self._measures)
        daily: list[Word] = [{"per": [level], "aggregate": "max", "of": of}, {"max_member": of, "level": level}]
        inner = self._chance.choice([*daily, self._draw_along(of, level), self._draw_across(of)])
        define = {INNER: inner, CALCULATION: {"date_shift": INNER, "level": level, "by": "P1M"}}
        shown = self._chance.sample([*self._accounts], self._chance.randint(0, bool(self._accounts)))
        moved, own = (
            {"measures": [name], "levels": shown, "where": _select(level, *month), "define": define}
            for name, month in ((CALCULATION, later), (INNER, earlier))
        )
        return _compare(SHIFTED, moved, self._ask(moved), own, self._ask(own))

    def _check_intraday(self, level: str, days: list[date]) -> Difference | None:
        """Compare yesterday's curve along a level such as the truncated hour with the curve of that day."""
        way = next(date_level for date_level in self._dates if date_level.full_name == level)
        time = self._chance.choice(self._times)
        if time.date != way.date or time.slicing or not self._sums or len(days) < 2:
            return None
        of = self._chance.choice(self._sums)
        place = self._chance.randrange(1, len(days))
        running = {"cumulative": of, "level": time.full_name, **({"partition": level} if is_above(way, time) else {})}
        gap = days[place] - days[place - 1]
        along = self._chance.choice([level, time.full_name])
        shift = {"date_shift": INNER, "level": along, "by": f"P{gap.days}D"}
        define = {INNER: self._chance.choice([running, {"formula": f'2 * "{of}"'}]), CALCULATION: shift}
        moved, own = (
            {"measures": [name], "levels": [level, time.full_name], "where": _select(level, day, day), "define": define}
            for name, day in ((CALCULATION, days[place]), (INNER, days[place - 1]))
        )
        expected: Values = {
            (days[place], moment + gap): value
            for (_, moment), value in self._ask(own).items()
            if isinstance(moment, datetime)
        }
        return _compare(SHIFTED, moved, self._ask(moved), own, expected)

    def _check_rivals(self, level: str, days: list[date]) -> Difference | None:
        if not self._accounts or not self._sums:
            return None
        account = self._chance.choice([*self._accounts])
        day = self._chance.choice(days)
        define = {
            INNER: self._draw_along(self._chance.choice(self._sums), level),
            CALCULATION: {"rank": INNER, "hierarchy": self._accounts[account]},
            _OUTER: {"max_member": INNER, "level": account},
        }
        ranks = {"measures": [CALCULATION], "levels": [account], "where": _select(level, day, day), "define": define}
        every = {**ranks, "measures": [INNER], "all-members": [account]}
        # A count of 0 is no value, and the last digits of doubles may decide a tie.
        values = {cell: value for cell, value in self._ask(every).items() if value is not None and value > 0}
        expected = {
            cell: 1 + sum(other > value for other in values.values())
            for cell, value in values.items()
            if not isinstance(value, float) or sum(same(value, other) for other in values.values()) == 1
        }
        firsts = [cell[0] for cell, rank in expected.items() if rank == 1]
        best = {**ranks, "measures": [_OUTER], "levels": []}
        return _compare(RIVALS, ranks, self._ask(ranks), every, expected) or _compare(
            RIVALS, best, self._ask(best), every, {(): firsts[0]} if len(firsts) == 1 else {}
        )

    def _check_later(self, level: str, days: list[date]) -> Difference | None:
        if not self._sums:
            return None
        day = days[-1] + timedelta(self._chance.randint(1, 40))
        day += timedelta(4 * (day.day >= _SHORTEST_MONTH))  # a shown end of a month reads a single day
        selected = {"measures": [CALCULATION], "where": _select(level, day, day), "define": self._draw_pair(level)}
        shown = {**selected, "levels": [level], "all-members": [level]}
        # A count of a day without rows is 0 or null.
        one, other = (
            {cell[:0]: value or None for cell, value in self._ask(query).items()} for query in (selected, shown)
        )
        return _compare(LATER, selected, one, shown, other)

    def _check_ruled(self, level: str, days: list[date]) -> Difference | None:
        """Compare with a rule that all rows pass, because a user who reads fewer rows may have another last day."""
        cube = self._cube
        way = next(date_level for date_level in self._dates if date_level.full_name == level)
        listed = [e.full_name for e in self._levels if e.role == "listed" and e.date == way.date and e.period.is_public]
        if not isinstance(cube, Cube) or cube.model.joins.rule or not (listed and self._accounts and self._sums):
            return None
        account = self._chance.choice([*self._accounts])
        shown = [self._chance.choice(listed)]
        query = {"measures": [CALCULATION], "levels": shown, "all-members": shown, "define": self._draw_pair(level)}
        whole = self._ask(query)
        with closing(ReadableCube(cube, ReadablePart(({account: [None]}, {account: {"not": [None]}})))) as part:
            try:
                ruled = dict.fromkeys(whole, "no such cell") | self._ask(query, part)
            except QueryError as error:
                ruled = dict.fromkeys(whole, f"refused: {error}")
        return _compare(RULED, query, whole, query, ruled)

    def _draw_pair(self, level: str) -> Mapping[str, Word]:
        outer = self._chance.choice([self._draw_across(INNER), self._draw_along(INNER, level)])
        return {INNER: self._draw_along(self._chance.choice(self._sums), level), CALCULATION: outer}

    def _draw_along(self, of: str, level: str) -> Word:
        words: list[Word] = [{"cumulative": of}, {"cumulative": of, "window": "P30D"}, {"closing": of}, {"opening": of}]
        words += [{"date_shift": of, "by": "P7D"}, *({"closing": of, "per": [e]} for e in [*self._accounts][:1])]
        return {**self._chance.choice(words), "level": level}

    def _draw_across(self, of: str) -> Word:
        """Return a word that stays in the period of its cell."""
        if not self._accounts:
            return {"formula": f'2 * "{of}"'}
        account, hierarchy = self._chance.choice([*self._accounts.items()])
        member = self._chance.choice(self._topics.members[account])
        words: list[Word] = [
            {"formula": f'2 * "{of}"'},
            {"filter": of, "where": {account: [member]}},
            {"at": of, "members": {account: member}},
            {"per": [account], "aggregate": "sum", "of": of},
            {"siblings": of, "hierarchy": hierarchy, "aggregate": "max"},
            *({word: of, "hierarchy": hierarchy} for word in ("total", "share", "parent_value", "parent_share")),
        ]
        return self._chance.choice(words)

    def _ask(self, query: QueryDocument, cube: Queryable | None = None) -> Values:
        """Return the values of the only measure of a query, by the members of their cells."""
        return {tuple(row[:-1]): row[-1] for row in (cube or self._cube).query_sync(self._read(query)).rows}


def _compare(
    law: str, query: QueryDocument, found: Values, other: QueryDocument, expected: Values
) -> Difference | None:
    """Return the first difference in the cells that two results have."""
    for cell, value in found.items():
        if cell in expected and not same(value, expected[cell]):
            members = dict(zip(names_in(query, "levels"), cell, strict=True))
            return Difference(query, names_in(query, "measures")[0], members, value, expected[cell], "", law, other)
    return None


def _find_month(day: date) -> tuple[date, date]:
    first = day.replace(day=1)
    return first, (first + timedelta(31)).replace(day=1) - timedelta(1)


def _select(level: str, first: date, last: date) -> Mapping[str, object]:
    return {level: {"from": first.isoformat(), "to": last.isoformat()}}
