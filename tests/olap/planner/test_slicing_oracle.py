"""Calculated measures over cubes with slicing hierarchies equal what plain Python finds in the rows.

Each measure is computed as if it was the only one of its query, whichever members the others read.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from functools import partial
from typing import Any

import pytest
from hypothesis import example, given, settings, strategies as st

from app_framework.olap import CubeDefinition, CubeQuery
from tests.examples import examples
from tests.olap import oracle_calculations as oracle
from tests.olap.generated_cube import same
from tests.olap.oracle import OracleMeasure, mean, total, values
from tests.olap.partial.splitting import split_table

PLAN, MONEY, SHOP, DAY = ["scenario", "version"], ["currency"], ["region", "shop"], ["month", "day"]
COLUMNS = {
    "scenario": "varchar", "version": "integer", "currency": "varchar", "region": "varchar", "shop": "varchar",
    "day": "date", "units": "integer",
}  # fmt: skip
MEASURES: dict[str, Mapping[str, object]] = {
    "lines": {"count": "*"},
    "units": {"sum": "units"},
    "planned": {"at": "units", "members": {"scenario": "plan"}},
    "plan_lines": {"filter": "lines", "where": {"scenario": "plan"}},
    "in_euro": {"at": "lines", "members": {"currency": "EUR"}},
    "running": {"cumulative": "lines", "level": "day"},
    "week": {"cumulative": "lines", "level": "day", "window": "P7D"},
    "versions_so_far": {"cumulative": "lines", "level": "version"},
    "scenarios_so_far": {"cumulative": "lines", "level": "scenario"},
    "largest_so_far": {"cumulative": "units", "level": "currency", "aggregate": "max"},
    "shops_mean": {"siblings": "lines", "hierarchy": "Shop", "aggregate": "avg"},
    "of_all_versions": {"siblings": "lines", "hierarchy": "Plan", "aggregate": "sum"},
    "place": {"rank": "lines"},
    "place_in_region": {"rank": "lines", "hierarchy": "Shop"},
    "part": {"share": "lines"},
    "above": {"parent_value": "units", "hierarchy": "Shop"},
    "before": {"shift": "lines", "level": "shop"},
    "version_before": {"shift": "units", "level": "version"},
    "strictly_before": {"shift": "lines", "level": "shop", "strict": True},
    "day_before": {"date_shift": "lines", "level": "day", "by": "P1D"},
    "per_shop": {"per": ["shop"], "aggregate": "avg", "of": "lines"},
    "per_scenario": {"per": ["scenario", "currency"], "aggregate": "sum", "of": "lines"},
    "least_shop": {"min_member": "lines", "level": "shop"},
    "best_scenario": {"max_member": "lines", "level": "scenario"},
    "plan_running": {"cumulative": "planned", "level": "day"},
    "plan_place": {"rank": "plan_lines", "hierarchy": "Shop"},
    "so_far_of_plan": {"formula": "coalesce(running, 0) + coalesce(plan_running, 0)"},
}
COMBINING = {
    "of_all_versions": ("scenario", ["version"]),
}
"""The measures that would combine members of a level, unless the query has one of the finer ones."""
ALONG_SLICES = ("scenarios_so_far", "largest_so_far")
"""The measures that would do so in any query."""
CHOOSING = {
    **dict.fromkeys(["planned", "plan_lines", "plan_running", "plan_place", "so_far_of_plan"], PLAN),
    "in_euro": MONEY,
}
"""The measures that choose members of a hierarchy themselves."""

FACTS = st.lists(
    st.fixed_dictionaries({
        "scenario": st.sampled_from(["actual", "plan", "plan", None]), "version": st.integers(1, 2),
        "currency": st.sampled_from(["CHF", "EUR"]), "region": st.sampled_from(["N", "S"]),
        "shop": st.sampled_from(["a", "b", None]), "day": st.dates(date(2024, 1, 30), date(2024, 2, 3)),
        "units": st.one_of(st.none(), st.integers(-5, 5)),
    }),
    max_size=14,
)  # fmt: skip


@st.composite
def questions(draw: st.DrawFn) -> dict[str, Any]:
    levels = draw(st.lists(st.sampled_from([*PLAN, *MONEY, *SHOP, *DAY]), max_size=3, unique=True))
    filters = {
        "scenario": st.sampled_from(["actual", "plan", None]), "version": st.integers(1, 2),
        "currency": st.sampled_from(["CHF", "EUR"]), "region": st.sampled_from(["N", "S"]),
        "shop": st.sampled_from([["a"], ["b", None]]),
    }  # fmt: skip
    sliced = bool({*PLAN, *MONEY} & {*levels})
    return {
        "measures": draw(st.lists(st.sampled_from([*MEASURES]), min_size=1, max_size=4, unique=True)),
        "levels": levels,
        "where": draw(st.one_of(st.just({}), st.fixed_dictionaries({}, optional=filters))),
        "totals": "none" if sliced else draw(st.sampled_from(["none", "grand", "all"])),
    }


@pytest.mark.slow
@settings(max_examples=examples(16, soak=5000))
@given(FACTS, st.lists(questions(), min_size=1, max_size=8), st.sampled_from(["actual", "plan"]))
@example(
    [
        {"scenario": scenario, "version": 1, "currency": "CHF", "region": "N", "shop": "a", "day": day, "units": 1}
        for scenario, day in (("actual", date(2024, 2, 2)), ("plan", date(2024, 1, 30)))
    ],
    [{"measures": ["week", "in_euro"], "levels": ["day", "scenario"], "where": {}, "totals": "none"}],
    "actual",
)
def test_measures_never_combine_members_of_a_slicing_hierarchy(
    facts: list[dict[str, Any]], asked: list[dict[str, Any]], default: str
) -> None:
    """On one cube and on several nodes; measures that would combine some are refused, each at its place."""
    dimensions = {
        "Plan": {"levels": PLAN, "slicing": True, "default": default},
        "Money": {"levels": MONEY, "slicing": True},
        "Shop": SHOP,
        "Day": {"levels": {"month": "month(day)", "day": "day"}},
    }
    definition = CubeDefinition.of("sales", base="sales", dimensions=dimensions, measures=MEASURES)
    first = min((row["currency"] for row in facts), default=None)
    expected = SlicingOracle(facts, {"scenario": default, "currency": first})
    with split_table(definition, COLUMNS, facts, [i % 3 for i in range(len(facts))]) as cube:
        for question in asked:
            query = CubeQuery.parse(question)
            problems = cube.whole.check(query)
            sliced = [problem.field for problem in problems if "never added up" in problem.detail]
            assert sliced == expected.refused(question), question
            if problems:
                continue
            rows, grouping = expected.answer(question)
            for answer in (cube.whole.query_sync(query), cube.query(query)):
                assert answer.grouping == grouping, (question, answer, rows)
                assert len(answer) == len(rows), (question, answer, rows)
                assert all(map(same, answer.rows, rows)), (question, answer, rows)


class SlicingOracle:
    """What plain Python finds in the rows.

    Args:
        facts: the rows.
        defaults: the default member of each first level of a slicing hierarchy.
    """

    def __init__(self, facts: Sequence[Mapping[str, Any]], defaults: Mapping[str, Any]) -> None:
        self._defaults = defaults
        levels = {name: (lambda row, name=name: row[name]) for name in COLUMNS}
        aggregates = {
            "lines": OracleMeasure(len),
            "units": OracleMeasure(lambda rows: total(values(rows, levels["units"]))),
        }
        self._cube = oracle.OracleCube(facts, {**levels, "month": lambda row: row["day"].month}, {}, aggregates)

    def refused(self, question: Mapping[str, Any]) -> list[str]:
        """Return the places of the measures that would combine members of a slicing hierarchy."""
        levels = question["levels"]
        return [
            f"measures[{i}]"
            for i, (first, finer) in enumerate(COMBINING.get(name, ("", [])) for name in question["measures"])
            if (first in levels and not {*finer} & {*levels}) or question["measures"][i] in ALONG_SLICES
        ]

    def answer(self, question: Mapping[str, Any]) -> tuple[list[tuple[Any, ...]], list[int]]:
        """Return rows and grouping of the result."""
        open_ = {name: member for name, member in self._defaults.items() if not self._is_named(question, name)}
        chosen = {first for measure in question["measures"] for first in CHOOSING.get(measure, [])}
        fixed = {name: member for name, member in open_.items() if name not in chosen}
        levels = question["levels"]
        shown = _ShownCells(
            self._cube.facts, self._cube.levels, {}, {}, list_added=partial(self._list_carried, question, open_)
        )
        rows, grouping = shown.answer({**question, "measures": [], "where": {**question["where"], **fixed}})
        answer = []
        for row, bits in zip(rows, grouping, strict=True):
            cell = {name: member for i, (name, member) in enumerate(zip(levels, row, strict=True)) if not bits >> i & 1}
            answer.append((*row, *(self._value(name, cell, question, open_) for name in question["measures"])))
        return answer, grouping

    def _is_named(self, question: Mapping[str, Any], level: str) -> bool:
        return level in question["levels"] or level in question["where"]

    def _value(self, name: str, cell: oracle.Cell, question: Mapping[str, Any], open_: Mapping[str, Any]) -> Any:
        """Return a measure as if it was the only one of its query."""
        if name == "so_far_of_plan":
            return sum(self._value(used, cell, question, open_) or 0 for used in ("running", "plan_running"))
        cells = self._read(name, question, open_)
        if name in OF_OTHER_CELLS and cell and not cells.rows(cell):
            named = {*question["levels"], *question["where"]}
            parts = [part for part in _list_parts(question) if any(way & named for way in cells.list_ways(part))]
            if cell not in cells.list_candidates(parts, [*cell]):
                return None  # the cell is only in the result because of the scenario of other measures
        return cells.value(name, cell)

    def _read(self, name: str, question: Mapping[str, Any], open_: Mapping[str, Any]) -> oracle.Cells:
        """Return the cells under the defaults that a measure does not replace."""
        own = CHOOSING.get(name, [])
        where = {**question["where"], **{first: member for first, member in open_.items() if first not in own}}
        kept = [row for row in self._cube.facts if self._cube.keeps(row, where)]
        return oracle.Cells(self._cube, kept, CALCULATIONS, where, question["levels"], open_)

    def _list_carried(
        self, question: Mapping[str, Any], open_: Mapping[str, Any], levels: Sequence[str]
    ) -> list[oracle.Cell]:
        """Return the cells in which a measure has a value from another time."""
        parts = _list_parts(question)
        found: list[oracle.Cell] = []
        for name in parts:
            cells = self._read(name, question, open_)
            found += [cell for cell in cells.list_candidates(parts, levels) if cells.is_carried(name, cell)]
        return found


def _list_parts(question: Mapping[str, Any]) -> list[str]:
    parts = {"so_far_of_plan": ["running", "plan_running"]}
    return [part for name in question["measures"] for part in parts.get(name, [name])]


@dataclass(frozen=True)
class _ShownCells(oracle.OracleCube):
    """Lists the cells with rows, and some others."""

    list_added: Callable[[Sequence[str]], list[oracle.Cell]] = lambda _: []

    def _cells(self, rows: Sequence[Any], names: Sequence[str], keys: Iterable[int]) -> list[dict[str, Any]]:
        levels = [names[i] for i in keys]
        cells = super()._cells(rows, names, map(names.index, levels))
        return cells + self._rowless([*self.list_added(levels), *self.list_added(names)], names, levels, cells)


CALCULATIONS: dict[str, oracle.Calculate] = {
    "planned": oracle.at("units", oracle.Place(PLAN, lambda row: row["scenario"] == "plan")),
    "plan_lines": oracle.filtered("lines", lambda row: row["scenario"] == "plan"),
    "in_euro": oracle.at("lines", oracle.Place(MONEY, lambda row: row["currency"] == "EUR")),
    "running": oracle.cumulative("lines", DAY, "day", total),
    "week": oracle.in_time("lines", DAY, "day", total, lambda mine, other: 0 <= (mine - other).days < 7),
    "versions_so_far": oracle.cumulative("lines", PLAN, "version", total, partition="scenario"),
    "shops_mean": oracle.siblings("lines", SHOP, mean),
    "of_all_versions": oracle.siblings("lines", PLAN, total),
    "place": oracle.rank_of_all("lines"),
    "place_in_region": oracle.rank("lines", SHOP),
    "part": oracle.coarser("lines", [SHOP, DAY], share=True),
    "above": oracle.ancestor("units", SHOP, parent=True),
    "before": oracle.shift("lines", SHOP, "shop"),
    "version_before": oracle.shift("units", PLAN, "version"),
    "strictly_before": oracle.strict_shift("lines", SHOP, "shop"),
    "day_before": oracle.date_shift("lines", DAY, "day", days=1),
    "per_shop": oracle.per("lines", ["shop"], mean),
    "per_scenario": oracle.per("lines", ["scenario", "currency"], total),
    "least_shop": oracle.extreme_member("lines", "shop", largest=False),
    "best_scenario": oracle.extreme_member("lines", "scenario", largest=True),
    "plan_running": oracle.cumulative("planned", DAY, "day", total),
    "plan_place": oracle.rank("plan_lines", SHOP),
}
OF_OTHER_CELLS = {*CALCULATIONS} - {"planned", "plan_lines", "in_euro", "part", "above"}
