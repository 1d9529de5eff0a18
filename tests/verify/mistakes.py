"""Mistakes that tests put into the planner, to see whether a verification finds them."""

from __future__ import annotations

import inspect
import textwrap
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest

from app_framework.olap.aggregates import aggregate
from app_framework.olap.calendars import day_sets
from app_framework.olap.model.calendar import Period
from app_framework.olap.model.dimension import JoinTree
from app_framework.olap.planner import (
    cuboids,
    window_distinct as counted_values,
    windows,
)
from app_framework.olap.planner.cells import ConditionWriter
from app_framework.olap.planner.cuboids import Cuboid


@dataclass(frozen=True)
class Mistake:
    """A function of the planner, with a part of its text that is replaced by a wrong one."""

    place: Callable[..., Any]
    right: str
    wrong: str
    seed: int = 1  # questions that find it soon

    def put(self, monkeypatch: pytest.MonkeyPatch) -> None:
        """Put the mistake into the planner until the end of the test."""
        source = textwrap.dedent(inspect.getsource(self.place))
        assert self.right in source, "the planner has changed, so this mistake needs another text"
        made: dict[str, Any] = {}
        text = f"from __future__ import annotations\n{source.replace(self.right, self.wrong)}"
        exec(compile(text, "mistake", "exec"), dict(self.place.__globals__), made)
        monkeypatch.setattr(self.place, "__code__", made[self.place.__name__].__code__)


DISTINCT = "least(last, lead(first) OVER (PARTITION BY value ORDER BY {PLACE}) - 1) AS last"
MISTAKES = {
    "a wrong join": Mistake(JoinTree._joined, "LEFT JOIN", "JOIN", seed=4),
    "a lost null": Mistake(ConditionWriter._not_in, "({listed} OR {sql} IS NULL)", "({listed})", seed=4),
    "a dropped filter": Mistake(Cuboid.held, "return tuple(found)", "return tuple(found[:2])"),
    "a range without its end": Mistake(ConditionWriter._between, '"<="', '"<"', seed=8),
    "a stale aggregate": Mistake(aggregate.step_to, "return Step.MERGE", "return Step.NONE"),
    "a rank without gaps": Mistake(windows.rank, "rank() OVER", "dense_rank() OVER", seed=14),
    "a sibling too many": Mistake(windows.siblings, "exclude if calculation.exclude_self", "'' if True", seed=5),
    "an order without the level above": Mistake(windows.in_order, "in path", "in list(path)[-1:]", seed=2),
    "a window that begins late": Mistake(windows._bound, "{-steps} PRECEDING", "{-steps - 1} PRECEDING", seed=3),
    "a total of the cell itself": Mistake(cuboids.target, "return grouping | everything", "return grouping", seed=13),
    "a wrong last day": Mistake(day_sets.write_last_days, "max(", "min(", seed=8),
    "a distinct count that is added up": Mistake(counted_values.counted_values, DISTINCT, "last AS last", seed=3),
}
OF_DATES = {
    "a month of 30 days": Mistake(
        Period.before, '("to_months", self.months)', '("to_days", 30 * self.months)', seed=11
    ),
}
"""Mistakes that need a level of dates, which the flights of the sample do not have."""
