"""Bugs that tests put into the planner, to see whether a verification finds them."""

from __future__ import annotations

import inspect
import textwrap
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest

from app_framework.olap.access.restricted_model import ReadableRows
from app_framework.olap.aggregates import correction
from app_framework.olap.calendars import day_sets, membership, spans
from app_framework.olap.calendars.membership import CalendarFinder
from app_framework.olap.model import time_levels
from app_framework.olap.model.calendar import Period
from app_framework.olap.model.dimension import JoinTree
from app_framework.olap.planner import cuboids, look_back_filters, reach, window_distinct as counted_values, windows
from app_framework.olap.planner.along_time import TimePlanner
from app_framework.olap.planner.cells import ConditionWriter
from app_framework.olap.planner.cuboids import Cuboid


@dataclass(frozen=True)
class Mistake:
    """A function of the planner, with a part of its text that is replaced by a wrong one."""

    place: Callable[..., Any]
    right: str
    wrong: str
    seed: int = 1  # queries that find it soon

    def put(self, monkeypatch: pytest.MonkeyPatch) -> None:
        """Put the bug into the planner until the end of the test."""
        source = textwrap.dedent(inspect.getsource(self.place))
        assert self.right in source, "the planner has changed, so this mistake needs another text"
        made: dict[str, Any] = {}
        text = f"from __future__ import annotations\n{source.replace(self.right, self.wrong)}"
        exec(compile(text, "mistake", "exec"), dict(self.place.__globals__), made)
        monkeypatch.setattr(self.place, "__code__", made[self.place.__name__].__code__)


DISTINCT = "least(last, lead(first) OVER (PARTITION BY value ORDER BY {PLACE}) - 1) AS last"
MISTAKES = {
    "a wrong join": Mistake(JoinTree._joined, "LEFT JOIN", "JOIN", seed=131),
    "a lost null": Mistake(ConditionWriter._not_in, "({listed} OR {sql} IS NULL)", "({listed})", seed=702),
    "a dropped filter": Mistake(Cuboid.held, "return tuple(found)", "return tuple(found[:2])", seed=85),
    "a range without its end": Mistake(ConditionWriter._between, '"<="', '"<"', seed=33),
    "a stale aggregate": Mistake(
        correction.write_with_added, " UNION ALL {groups_of_rows(shape, added)}", "", seed=131
    ),
    "a rank without gaps": Mistake(windows.rank, "rank() OVER", "dense_rank() OVER", seed=5309),
    "a sibling too many": Mistake(windows.siblings, "exclude if calculation.exclude_self", "'' if True", seed=396),
    "an order without the level above": Mistake(windows.in_order, "in path", "in list(path)[-1:]", seed=2102),
    "a window that begins late": Mistake(windows._bound, "{-steps} PRECEDING", "{-steps - 1} PRECEDING", seed=4025),
    "a total of the cell itself": Mistake(cuboids.target, "return grouping | everything", "return grouping", seed=108),
    "a wrong last day": Mistake(day_sets.write_last_days, "max(", "min(", seed=438),
    "a distinct count that is added up": Mistake(counted_values.counted_values, DISTINCT, "last AS last", seed=2245),
}
OF_DATES = {
    "a month of 30 days": Mistake(
        Period.before, '("to_months", self.months)', '("to_days", 30 * self.months)', seed=8791
    ),
    "a filter that cuts the past": Mistake(look_back_filters.left_behind, " or decides(path, level)", "", seed=2),
    "an opening on the first day": Mistake(spans._DayReader._find_balance, "dated[0] - 1", "dated[0]", seed=4362),
    "a shift by a member too many": Mistake(day_sets._match_positions, "s.run0 + ", "s.run0 + 1 + ", seed=5556),
    "a lost shift inside a shift": Mistake(day_sets.chain_pairs, 'f"i.{READ}"', 'f"o.{READ}"', seed=1934),
    "an ignored calendar table": Mistake(
        CalendarFinder._list_in_table, "self._find_table(date, levels)", "None", seed=3985
    ),
}
"""Bugs that need a level of dates, which the flights of the sample do not have."""

AGAINST_LAWS = {
    "Another spelling": Mistake(membership.probe_level, "timed=bool(timed)", "timed=True", seed=767),
    "The order of the members": Mistake(time_levels.order_in_time, "return NATURAL", "return level.order", seed=1473),
}
"""Bugs that change no result of the verified cube, each with the beginning of the law that it breaks."""

AGAINST_PAIRS = {
    "A shifted measure": Mistake(Cuboid.divided_by, "shifts=self.count_shifts(key.level)", "shifts=0"),
    "Ranks and best members": Mistake(reach.list_look_backs, "tuple(dict.fromkeys(found))", "()"),
    "A period after the last row": Mistake(TimePlanner._plan_calendar, "selected=tuple(selected)", "selected=()"),
    "A rule on another dimension": Mistake(ReadableRows.without_rule, "return self._whole", "return self"),
}
"""Bugs that only show when two words meet, each with the beginning of the law that it breaks."""
