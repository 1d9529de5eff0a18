"""Four laws hold for measures along time together with every word, and with pairs of words.

They compare results with each other: from rows, from aggregates, over two nodes, and under a cube rule.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing
from datetime import date
from itertools import product
from typing import Any

import pytest

from app_framework.database.engine.engine_pool import EnginePool
from app_framework.distribution.query_cube import ReadableQueryCube
from app_framework.olap import CubeQuery
from app_framework.olap.access.restricted_cube import ReadableCube
from app_framework.olap.model.language import FORMS
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import CubeTester, DistributionTestHelper
from app_framework.testing.nodes.distribution_nodes import RunningQuestion
from app_framework.verify.comparison import same
from tests.olap.calendars.written_model import declare_calendar, write_model

Words = Mapping[str, Mapping[str, object]]
Cubes = Mapping[str, Any]
OF = "OF"

ACROSS: Words = {
    "formula": {"formula": f"2 * {OF}"},
    "lookup": {"formula": f"{OF} * rate"},
    "lookup by month": {"formula": f"{OF} + target"},
    "python": {"formula": f"{OF} + copied"},
    "filter": {"filter": OF, "where": {"shop": [1, 2]}},
    "at": {"at": OF, "members": {"shop": 2}},
    **{word: {word: OF, "hierarchy": "Shop"} for word in ("total", "share", "parent_value", "parent_share", "rank")},
    "siblings": {"siblings": OF, "hierarchy": "Shop", "aggregate": "sum"},
    "per": {"per": ["shop"], "aggregate": "max", "of": OF},
    "max_member": {"max_member": OF, "level": "shop"},
    "min_member": {"min_member": OF, "level": "shop"},
    "per date": {"per": ["date"], "aggregate": "avg", "of": OF},
    "per weekday": {"per": ["weekday"], "aggregate": "max", "of": OF},
    "best weekday": {"max_member": OF, "level": "weekday"},
}
ALONG: Words = {
    "cumulative": {"cumulative": OF, "level": "date", "partition": "year"},
    "window": {"cumulative": OF, "level": "date", "window": "P45D"},
    "closing": {"closing": OF, "level": "date", "per": ["shop"]},
    "opening": {"opening": OF, "level": "date"},
    "date_shift": {"date_shift": OF, "level": "date", "by": "P14D"},
    "by members": {"date_shift": OF, "level": "date", "by": {"month": 1}},
}
AMONG_PERIODS: Words = {
    "shift": {"shift": OF, "hierarchy": "Time"},
    "rank of periods": {"rank": OF, "hierarchy": "Time"},
    "share of all days": {"share": OF, "hierarchy": "Time"},
    "share of the year": {"parent_share": OF, "hierarchy": "Time"},
}
WORDS = {**ACROSS, **ALONG, **AMONG_PERIODS}
OF_ONE_NODE = {"lookup", "lookup by month", "python"}
NOT_ADDING_UP = {"share", "parent_share", "rank", "per"}
MONTHS = ["year", "month"]


@pytest.fixture(scope="module")
def cubes(_spare_engines: EnginePool) -> Iterator[Cubes]:
    """The function with which each cube runs a query."""
    with ExitStack() as opened:
        declare_calendar(patch := opened.enter_context(pytest.MonkeyPatch.context()))
        rows, aggregated, few = (
            opened.enter_context(CubeTester.of(**write_model(*shops))).cube for shops in [(1, 2, 3, 4)] * 2 + [(2, 3)]
        )
        aggregated.aggregates.build(aggregated.aggregates.shape([*MONTHS, "date", "weekday", "shop"])).result()
        ruled = opened.enter_context(closing(ReadableCube(aggregated, ReadablePart(({"shop": [2, 3]},)))))
        nodes = opened.enter_context(DistributionTestHelper(engines=_spare_engines))
        nodes.data_node("a", **write_model(1, 2, is_local=False))
        nodes.data_node("b", **write_model(3, 4, is_local=False))
        world = nodes.query_node("world", {"app": ["shop"]})
        patch.undo()
        local = {"rows": rows, "aggregates": aggregated, "few": few, "ruled": ruled}
        ruled_world = ReadableQueryCube(world.cube, ReadablePart(({"shop": [2, 3]},)))
        yield {
            **{name: cube.query_sync for name, cube in local.items()},
            "nodes": lambda query: world.ask(query).cells,
            "ruled nodes": lambda query: (
                RunningQuestion(nodes, world._node.living.begin(ruled_world.query(query))).result().cells
            ),
        }


def ask(cube: Any, words: list[Mapping[str, object]], levels: list[str], **more: Any) -> dict[tuple[Any, ...], Any]:
    """Return the values of some words inside each other, the outermost first, by the members of their cells."""
    define, of = {}, "n"
    for number, word in enumerate(reversed(words)):
        define[f"m{number}"] = {
            key: each.replace(OF, of) if isinstance(each, str) else each for key, each in word.items()
        }
        if "cumulative" in word and any(next(iter(inner)) in NOT_ADDING_UP for inner in words[len(words) - number :]):
            define[f"m{number}"]["aggregate"] = "sum"
        of = f"m{number}"
    return {tuple(row[:-1]): row[-1] for row in cube(CubeQuery([of], levels, define=define, **more)).rows}


def list_cases(outer: Words, inner: Words) -> list[Any]:
    """Return every pair, with the sources in turn. Only one pair for each outer word is among the slow tests."""
    cases = []
    for (i, first), (j, second) in product(enumerate(outer), enumerate(inner)):
        source = ["rows", "aggregates", "nodes"][(2 * i + j) % (2 if {first, second} & OF_ONE_NODE else 3)]
        mark = pytest.mark.slow if j == (5 * i + 1) % len(inner) else pytest.mark.soak
        cases.append(
            pytest.param([WORDS[first], WORDS[second]], source, marks=mark, id=f"{first} of {second}, {source}")
        )
    return cases


def assert_same(found: Mapping[Any, Any], expected: Mapping[Any, Any]) -> None:
    assert found
    assert not {cell: (value, expected[cell]) for cell, value in found.items() if not same(value, expected[cell])}


def test_the_laws_know_every_word() -> None:
    """Words over arrays are formulas."""
    assert {word for word in FORMS if not word.startswith("array")} <= WORDS.keys()


@pytest.mark.parametrize(("words", "source"), list_cases(WORDS, WORDS))
def test_a_shift_shows_what_the_earlier_month_shows(cubes: Cubes, words: list[Any], source: str) -> None:
    shift = {"date_shift": OF, "level": "date", "by": "P1M"}
    own, moved = (ask(cubes[source], each, [*MONTHS, "shop"], totals="all") for each in (words, [shift, *words]))
    expected = {(y + m // 12, m % 12 + 1, shop): value for (y, m, shop), value in own.items() if m}
    assert_same({cell: value for cell, value in moved.items() if cell in expected}, expected)


@pytest.mark.slow
def test_a_shift_finds_the_lookup_of_a_member_that_has_only_a_balance(cubes: Cubes) -> None:
    test_a_shift_shows_what_the_earlier_month_shows(cubes, [WORDS["lookup by month"], WORDS["closing"]], "rows")


PLAIN = {name: ACROSS[name] for name in ("formula", "lookup", "filter", "share", "parent_share", "per")}
"""The words that have no value for a member of which they read no rows."""


@pytest.mark.parametrize(("words", "source"), [*list_cases(ALONG, WORDS), *list_cases(PLAIN, ALONG)])
def test_every_member_with_a_value_is_compared(cubes: Cubes, words: list[Any], source: str) -> None:
    cube, where = cubes[source], {"year": 2024, "month": 1}
    every = ask(cube, words, ["shop"], where=where, all_members=["shop"])
    values = {cell: value for cell, value in every.items() if value is not None}
    ranks = {cell: 1 + sum(other > value for other in values.values()) for cell, value in values.items()}
    assert_same(ask(cube, [WORDS["rank"], *words], ["shop"], where=where), every | ranks)
    for word, choose in (("max_member", max), ("min_member", min)):
        (best,) = choose(values, key=values.__getitem__, default=[None])
        assert ask(cube, [WORDS[word], *words], [], where=where) == {(): best}


SELECTABLE = {name: word for name, word in {**ACROSS, **ALONG}.items() if name != "lookup by month"}
"""The words that do not need the month to be shown."""


@pytest.mark.parametrize(("words", "source"), list_cases(SELECTABLE, SELECTABLE))
def test_a_later_month_is_the_same_when_it_is_selected(cubes: Cubes, words: list[Any], source: str) -> None:
    shown = ask(cubes[source], words, MONTHS, all_members=MONTHS)
    assert_same(ask(cubes[source], words, [], where={"year": 2024, "month": 5}), {(): shown[2024, 5]})


@pytest.mark.parametrize(("words", "source"), list_cases(ALONG, SELECTABLE))
def test_a_later_day_is_the_same_when_it_is_selected(cubes: Cubes, words: list[Any], source: str) -> None:
    levels, day = [*MONTHS, "date"], date(2024, 5, 9)
    shown = ask(cubes[source], words, levels, all_members=levels)
    assert_same(ask(cubes[source], words, [], where={"date": day}), {(): shown[2024, 5, day]})


@pytest.mark.slow
@pytest.mark.parametrize(
    "source", ["rows", *(pytest.param(e, marks=pytest.mark.slow) for e in ("aggregates", "nodes"))]
)
def test_a_window_over_a_shift_is_the_shift_of_the_window(cubes: Cubes, source: str) -> None:
    words, more = [WORDS["window"], WORDS["date_shift"]], {"where": {"year": 2024, "month": [2, 3]}, "totals": "all"}
    assert_same(*(ask(cubes[source], each, [*MONTHS, "date", "shop"], **more) for each in (words, words[::-1])))


@pytest.mark.slow
def test_a_running_target_has_the_months_without_rows(cubes: Cubes) -> None:
    words = [{"cumulative": "target", "level": "month", "partition": "year"}]
    assert ask(cubes["rows"], words, [], where={"year": 2024, "month": 6, "shop": 2}) == {(): 2024 * 21}


@pytest.mark.slow
@pytest.mark.parametrize("by", ["P1M", {"month": 1}], ids=str)
@pytest.mark.parametrize("names", [[], ["share of all days"], ["date_shift", "share of the year"]], ids=str)
def test_february_reads_all_of_january(cubes: Cubes, by: object, names: list[str]) -> None:
    words, shift = [WORDS[name] for name in names], {"date_shift": OF, "level": "date", "by": by}
    own, moved = (ask(cubes["rows"], each, MONTHS, totals="grand") for each in (words, [shift, *words]))
    assert [moved[2024, 1], moved[2024, 2]] == pytest.approx([own[2023, 12], own[2024, 1]])


@pytest.mark.parametrize(("words", "source"), list_cases(ALONG, WORDS))
def test_a_rule_hides_other_rows_and_no_days(cubes: Cubes, words: list[Any], source: str) -> None:
    """The result is that of a database with the whole calendar table, which never had the other rows."""
    sources = "ruled nodes" if source == "nodes" else "ruled", "few"
    ruled, few = (ask(cubes[each], words, MONTHS, all_members=MONTHS, totals="grand") for each in sources)
    assert ruled.keys() == few.keys()
    assert_same(ruled, few)
