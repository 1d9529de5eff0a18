"""Levels that a query defines as expressions over others have the values of those others, or are refused with a reason.

They are asked on one node, from an aggregate, and over two nodes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.database.engine.engine_pool import EnginePool
from app_framework.olap import CellSet, Cube, CubeDefinition, CubeQuery, QueryError
from app_framework.testing import DistributionTestHelper
from tests.examples import sample
from tests.olap.planner.measure_pairs import AGGREGATIONS, COLUMNS, DIMENSIONS, OF_ONE_NODE, WORDS, sales, same

pytestmark = pytest.mark.xdist_group("computed_levels")  # so that one process computes what is expected, once

USED = [word for word in WORDS if word not in OF_ONE_NODE]
MEASURES: dict[str, object] = {name: written for name, (written, _) in AGGREGATIONS.items()} | {
    f"{word} of {of}": WORDS[word](of)[0] for word in USED for of in ("units", "users")
}
TOGETHER = [[*AGGREGATIONS], *([f"{word} of units", f"{word} of users"] for word in USED)]
"""The measures that are asked together. If they are refused, each is asked alone."""
SAME_MEMBERS: dict[str, tuple[str, list[str]]] = {
    "month": ("CASE WHEN year > 0 THEN year * 100 + month END", ["year", "month"]),
    "shop": ("shop + 1", ["shop"]),
    "item": ('upper(item) || \'"#members"."x"\'', ["item"]),
}
"""Expressions with a member for each combination of members of the levels beside them, in the same order."""
PLACES = ["rows", "an aggregate", "two nodes"]

Ask = Callable[..., CellSet]


@pytest.fixture(scope="module")
def places(_spare_engines: EnginePool) -> Iterator[dict[str, Ask]]:
    tables = [Table(name, columns=columns) for name, columns in COLUMNS.items()]
    with Database.open(tables=tables) as database, DistributionTestHelper(engines=_spare_engines) as distribution:
        database.commit([Insert("sales", sales(3))])
        cubes = [
            Cube.of(
                CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES, aggregates=kept),
                database,
            )
            for kept in ("none", [["year", "month", "date", "shop", "region", "item"]])
        ]
        cubes[1].aggregates.advance().result()
        for node in ("north", "others"):
            rows = [row for row in sales(3) if (row["region"] == "N") == (node == "north")]
            distribution.data_node(
                node, {"sales": rows}, dimensions=DIMENSIONS, measures=MEASURES, derive=False, columns=COLUMNS
            )
        world = distribution.query_node("world", {"app": ["region"]})
        answers = dict[str, CellSet]()

        def expected(**query: Any) -> CellSet:
            """Return the result of the rows, which is the same for all places."""
            if (asked := repr(query)) not in answers:
                answers[asked] = cubes[0].query_sync(CubeQuery(**query))
            return answers[asked]

        yield {
            "expected": expected,
            "rows": lambda **query: cubes[0].query_sync(CubeQuery(**query)),
            "an aggregate": lambda **query: cubes[1].query_sync(CubeQuery(**query)),
            "two nodes": lambda **query: world.wait(world.cube.query(CubeQuery(**query))),
        }


@pytest.mark.slow
@pytest.mark.parametrize("step", sample(1, [3, 1]))
@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("own", [*SAME_MEMBERS])
def test_values_are_those_of_the_levels_that_the_expression_reads(
    places: dict[str, Ask], place: str, own: str, step: int
) -> None:
    """This holds for every word of the measure language. Few measures have no meaning beside an expression.

    With a step of 3, each word meets every place once, and every expression once.
    """
    ask = places[place]
    expression, levels = SAME_MEMBERS[own]
    define, refused = {"own": {"expression": expression}}, list[str]()
    left = TOGETHER[([*SAME_MEMBERS].index(own) + PLACES.index(place)) % step :: step]
    for measures in left:
        for beside in ([], ["region"]):
            try:
                mine = ask(measures=measures, levels=[*beside, "own"], define=define, totals="grand")
            except QueryError as error:
                if len(measures) > 1:
                    left += [[measure] for measure in measures]
                    break
                refused.append(f"{measures}: {error}")
                continue
            theirs = places["expected"](measures=measures, levels=[*beside, *levels], totals="grand")
            assert len(mine) == len(theirs), measures
            for one, other in zip(mine.rows, theirs.rows, strict=True):
                assert all(map(same, one[-len(measures) :], other[-len(measures) :])), (measures, one, other)
    assert all("use a level of the cube instead" in text for text in refused), refused
    assert len(refused) < len(MEASURES)


@pytest.mark.slow
@pytest.mark.parametrize("place", PLACES)
def test_it_filters_like_the_level_that_it_reads(places: dict[str, Ask], place: str) -> None:
    ask, define = places[place], {"own": {"expression": "shop % 2 = 1"}}
    for measure in ("units", "users", "total of units", "closing of units", "per of users"):
        query: dict[str, Any] = {"measures": [measure], "levels": ["year", "item"], "totals": "all"}
        mine = ask(**query, define=define, where={"own": True})
        assert [*mine.rows] == [*ask(**query, where={"shop": [1, 3]}).rows], measure


@pytest.mark.slow
@pytest.mark.parametrize(
    ("expression", "reason"),
    [
        ("mnth + 1", "has no level 'mnth'.+Did you mean: month"),
        ("units + 1", "It is a measure"),
        ("who", "has no level 'who'"),
        ("1 + 1", "reads no other level"),
        ("repeat(item, 1000000)", "repeat"),
        ("[month]", "list_value"),
        ("(SELECT 1)", "cannot hold a subquery"),
        ("", "expression"),
    ],
)
def test_a_wrong_expression_is_refused_once_at_its_place(places: dict[str, Ask], expression: str, reason: str) -> None:
    for ask in places.values():
        with pytest.raises(QueryError, match=f"(?s){reason}") as refused:
            ask(measures=["units"], levels=["own"], define={"own": {"expression": expression}})
        assert [problem.field.partition(".")[0] for problem in refused.value.problems] == ["define"]


@pytest.mark.slow
def test_rows_are_grouped_by_their_value_of_a_measure(places: dict[str, Ask]) -> None:
    """No aggregate has these values, and other nodes do not send them."""
    query = {"measures": ["lines"], "levels": ["own"], "define": {"own": {"expression": "row.units > 2"}}}
    numbers = [row["n"] for row in sales(3) if row["n"] is not None]
    large = sum(number > 2 for number in numbers)
    for place in ("rows", "an aggregate"):
        assert [*places[place](**query).rows] == [(False, len(numbers) - large), (True, large), (None, 0)]
    with pytest.raises(QueryError, match="'units' is not a measure over one column of numbers on this node"):
        places["two nodes"](**query)
