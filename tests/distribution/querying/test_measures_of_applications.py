"""Measures of several applications: other measures of a query add rows, but never change a number."""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import date, timedelta
from math import isclose
from typing import Any

import pytest

from app_framework.olap import CellSet, QueryError
from app_framework.testing import DistributionTestHelper, QueryNode

DIMENSIONS: dict[str, Any] = {"Month": ["month"], "Item": ["item"]}
SALES: list[dict[str, object]] = [
    {"month": 1, "item": "tea", "sold": 10},
    {"month": 1, "item": "cup", "sold": 20},
    {"month": 2, "item": "tea", "sold": 30},
]
RETURNS: list[dict[str, object]] = [{"month": 2, "item": "tea", "back": 1}, {"month": 3, "item": "tea", "back": 2}]
OWN: dict[str, object] = {
    "best": {"per": ["item"], "aggregate": "max", "of": "sold"},
    "so_far": {"cumulative": "best", "level": "month", "aggregate": "sum"},
    "place": {"rank": "lines", "hierarchy": "Month", "ascending": True},
    "mean": {"cumulative": "lines", "level": "month", "window": [-1, 0], "aggregate": "avg"},
    "earlier": {"shift": "lines", "level": "month"},
    "earlier_so_far": {"cumulative": "earlier", "level": "month"},
    "left": {"formula": "sold_so_far - back_so_far"},
    "sold_so_far": {"cumulative": "sold", "level": "month"},
    "back_so_far": {"cumulative": "back", "level": "month"},
}


@pytest.fixture
def both(distribution: DistributionTestHelper) -> QueryNode:
    for rows, measures in (
        ({"sales": SALES}, {"sold": {"sum": "sold"}, "lines": {"count": "*"}}),
        ({"returns": RETURNS}, {"back": {"sum": "back"}}),
    ):
        (name,) = rows
        distribution.data_node(name, rows, dimensions=DIMENSIONS, measures=measures, derive=False, application=name)
    return distribution.query_node("both", {"sales": [], "returns": []}, measures=OWN)


def test_a_result_has_the_cells_of_the_applications_that_its_measures_are_built_on(both: QueryNode) -> None:
    """Those of returns are added with a measure of returns. Windows do not count them."""
    measures = ["best", "so_far", "place", "mean"]
    alone = [(1, 20, 20, 2, 2.0), (2, 30, 50, 1, 1.5)]
    assert both.query(measures, ["month"]).rows == alone
    for more in (["back"], ["back", "sold"], ["sold", "back"]):
        found = both.query([*measures, *more], ["month"]).rows
        assert [row[:5] for row in found] == [*alone, (3, None, 50, None, None)]


@pytest.mark.slow
def test_a_formula_reads_running_totals_in_months_without_rows_of_their_own(both: QueryNode) -> None:
    assert both.query(["left"], ["month"]).rows == [(1, None), (2, 59), (3, 57)]
    assert both.query(["sold_so_far", "left"], ["month"]).rows == [(1, 30, None), (2, 60, 59), (3, 60, 57)]


@pytest.mark.slow
@pytest.mark.parametrize("more", [[], ["back"]])
def test_a_running_total_of_an_earlier_count_begins_with_0(both: QueryNode, more: list[str]) -> None:
    found = both.query(["earlier_so_far", *more], ["month"]).rows
    assert [row[:2] for row in found[:2]] == [(1, 0), (2, 2)]


@pytest.fixture
def dated(distribution: DistributionTestHelper) -> QueryNode:
    """Sales on 1 and 2 January, and a return on the 9th."""
    time = {"Time": {"date": "day", "levels": ["year", "month", "date"]}}
    for name, days in (("sold", [1, 2]), ("back", [9])):
        rows, measures = {name: [{"day": date(2024, 1, day), name: 1} for day in days]}, {name: {"sum": name}}
        distribution.data_node(name, rows, dimensions=time, measures=measures, derive=False, application=name)
    own = {
        "mean": {"cumulative": "sold", "level": "date", "aggregate": "avg"},
        "days": {"siblings": "mean", "hierarchy": "Time", "aggregate": "count"},
    }
    return distribution.query_node("both", {"sold": [], "back": []}, measures=own)


@pytest.mark.slow
@pytest.mark.parametrize("levels", [[], ["date"]])
def test_a_total_after_the_last_sale_does_not_end_on_the_days_of_returns(dated: QueryNode, levels: list[str]) -> None:
    query: dict[str, Any] = {"levels": levels, "totals": "grand", "where": {"date": {"from": "2024-01-03"}}}
    alone, together = (dated.query(names, **query).rows[-1][len(levels)] for names in (["mean"], ["mean", "back"]))
    assert together == alone


@pytest.mark.slow
@pytest.mark.parametrize("more", [[], ["back"]])
def test_a_day_with_only_returns_is_no_sibling_of_a_running_mean_of_sales(dated: QueryNode, more: list[str]) -> None:
    answer = dated.query(["days", *more], ["year", "month", "date"], where={"date": {"from": "2024-01-02"}})
    assert answer.rows[0][2:4] == (date(2024, 1, 2), 1)


def test_a_shift_adds_no_month_to_all_members(dated: QueryNode) -> None:
    levels = ["year", "month"]
    define = {"before": {"date_shift": "sold", "level": "month", "by": "P1M"}}
    assert dated.query(["before"], levels, all_members=levels, define=define).rows == [(2024, 1, None)]


OVER: Mapping[str, Mapping[str, object]] = {
    "rank": {"hierarchy": "Item"},
    "rank ascending": {"ascending": True},
    "siblings": {"hierarchy": "Item", "aggregate": "avg"},
    "siblings others": {"hierarchy": "Time", "aggregate": "count", "exclude_self": True},
    "cumulative": {"level": "month"},
    "cumulative mean": {"level": "date", "aggregate": "avg"},
    "cumulative members": {"level": "date", "aggregate": "avg", "window": [-1, 0]},
    "cumulative days": {"level": "date", "aggregate": "avg", "window": "P2D"},
    "shift": {"level": "date"},
    "shift strict": {"level": "item", "strict": True},
    "date_shift": {"level": "date", "by": "P1D"},
    "date_shift month": {"level": "month", "by": "P1M"},
    "per": {"per": ["item"], "aggregate": "avg"},
    "per count": {"per": ["date"], "aggregate": "count"},
    "max_member": {"level": "item"},
    "min_member": {"level": "date"},
    "share": {"hierarchy": "Item"},
    "total": {"ignore": ["Item"]},
    "at": {"members": {"item": "tea"}},
    "filter": {"where": {"month": 1}},
}
"""The measures that read other cells or rows. The first word is their key."""
READ = ("sold", "lines", "filled", "balance", "plan")
"""What they are built on: a sum, a count, formulas that have a value without rows, and a measure without dates."""
FORMULAS: dict[str, object] = {
    "filled": {"formula": "coalesce(sold, 7)"},
    "balance": {"formula": "coalesce(sold, 0) - coalesce(back, 0)"},
}
LEVELS = (
    [],
    ["item"],
    ["year", "month"],
    ["year", "month", "date"],
    ["item", "year", "month", "date"],
    ["date", "item"],
)
FILTERS = ({}, {}, {"item": ["tea", "cup"]}, {"month": [1, 2]}, {"date": {"from": "2024-01-02"}}, {"item": "new"})


def over(name: str, of: str) -> dict[str, object]:
    """Return a measure of one form over another measure."""
    key = name.partition(" ")[0]
    if name == "cumulative" and of.startswith(("rank", "share", "per of")):  # their sum is refused
        return {**OVER[name], key: of, "aggregate": "max"}
    return {**OVER[name], **({"of": of} if key == "per" else {key: of})}


def world(distribution: DistributionTestHelper, chance: random.Random) -> tuple[QueryNode, list[str]]:
    """Return a query cube over three applications with chosen rows, and the names of its measures."""
    days = [date(2024, 1, 1) + timedelta(after) for after in (0, 1, 2, 31, 33, 61, 62)]

    def rows(most: int, **columns: Sequence[object]) -> list[dict[str, object]]:
        return [{name: chance.choice(v) for name, v in columns.items()} for _ in range(chance.randint(0, most))]

    dated: dict[str, Any] = {"Time": {"date": "day", "levels": ["year", "month", "date"]}, "Item": ["item"]}
    scenario = {"S": {"levels": ["scenario"], "slicing": True, "default": "actual"}}
    items, numbers = ["tea", "cup", None], [None, 1, 2, 5, -3]
    for name, dimensions, measures, found in (
        ("sales", {**dated, **scenario}, {"sold": {"sum": "sold"}, "lines": {"count": "*"}},
         rows(9, day=days, item=[*items, "pot"], scenario=["actual", "plan"], sold=numbers)),
        ("returns", dated, {"back": {"sum": "back"}}, rows(9, day=days, item=[*items, "new"], back=numbers)),
        ("plans", {"Item": ["item"]}, {"plan": {"sum": "plan"}}, rows(4, item=[*items, "new"], plan=numbers)),
    ):  # fmt: skip
        types = {"day": "date", "item": "varchar", "scenario": "varchar"}
        columns = {name: {**types, **dict.fromkeys(("sold", "back", "plan"), "int")}}
        distribution.data_node(
            name, {name: found}, columns=columns, dimensions=dimensions, measures=measures, derive=False,
            application=name,
        )  # fmt: skip
    own = {f"{form} of {of}": over(form, of) for form in OVER for of in READ}
    numeric = [name for name in own if "member" not in name.partition(" ")[0]]
    nested = {f"{form} of {of}": over(form, of) for form in OVER for of in chance.sample(numeric, 2)}
    planned = {"planned": {"at": "sold", "members": {"scenario": "plan"}}}
    own = {**FORMULAS, **own, **nested, **planned}
    node = distribution.query_node(
        "all", dict.fromkeys(("sales", "returns", "plans"), ()), measures=own,
        replication=chance.choice(["on-slicer", "always", "never"]),
    )  # fmt: skip
    assert not node.cube.problems
    return node, [*own, "sold", "lines", "back", "plan"]


def cells(answer: CellSet, levels: int) -> Iterator[tuple[tuple[object, ...], tuple[object, ...]]]:
    """Yield the coordinates of each cell with its measures."""
    for bits, row in zip(answer.grouping or [0] * len(answer.rows), answer.rows, strict=True):
        yield (bits, *row[:levels]), row[levels:]


def same(one: object, other: object) -> bool:
    return one == other or (isinstance(one, float) and isinstance(other, float) and isclose(one, other))


IN_CI = (0, 14, 20, 41, 49, 286)
"""Seeds that have found bugs."""


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=() if seed in IN_CI else pytest.mark.soak) for seed in range(300)]
)
def test_a_measure_has_the_same_numbers_with_and_without_others(
    distribution: DistributionTestHelper, seed: int
) -> None:
    """The result for several measures has the rows of the results for each, with their numbers.

    It has no other details, except balances in the periods that other measures add.
    """
    chance = random.Random(seed)
    node, known = world(distribution, chance)
    for _ in range(6):
        levels = chance.choice(LEVELS)
        query: dict[str, Any] = {"levels": levels, "totals": chance.choice(["none", "grand", "all"])}
        query |= {"where": chance.choice(FILTERS), "all_members": chance.choice([(), (), levels])}
        alone: dict[str, CellSet] = {}
        for name in chance.sample(known, 6):
            with suppress(QueryError):  # it needs levels that the query leaves out
                alone[name] = node.query([name], **query)
        together = dict(cells(node.query([*alone], **query), len(levels))) if alone else {}
        each = {at for answer in alone.values() for at, _ in cells(answer, len(levels))}
        assert each <= together.keys(), query
        carried = [i for i, name in enumerate(alone) if "cumulative" in name or "date_shift" in name]
        added = (together[at] for at in together.keys() - each if not at[0])
        assert all(any(values[i] is not None for i in carried) for values in added), query
        for i, (name, answer) in enumerate(alone.items()):
            for at, (number,) in cells(answer, len(levels)):
                assert same(together[at][i], number), (name, [*alone], query, at)
