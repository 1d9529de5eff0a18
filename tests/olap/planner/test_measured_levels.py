"""Levels from measures, such as customers by their number of orders.

Plain Python computes the members and adds them to the rows. A cube over these rows must give the same results.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import pytest
import yaml
from hypothesis import given, settings, strategies as st

from app_framework.database import Database, Insert, ModelError, Table
from app_framework.database.engine.engine_pool import EnginePool
from app_framework.database.model.changes import Condition, Delete
from app_framework.distribution.definition import QueryCubeDefinition, problems_of as problems_of_cubes
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough, QueryError, build_cubes, read_model
from app_framework.testing import DistributionTestHelper
from tests.examples import examples

COLUMNS = {"customer": "varchar", "year": "integer", "shop": "varchar", "amount": "integer"}
MADE = {"orders_made": "integer", "size": "varchar"}
MEASURES: dict[str, Mapping[str, Any]] = {
    "orders": {"count": "*"},
    "amount": {"sum": "amount"},
    "customers": {"count_distinct": "customer"},
    "size_of": {"formula": "case when amount > 9 then 'big' when amount is not null then 'small' end"},
    "big": {"filter": "amount", "where": {"size": "big"}},
    "share": {"share": "amount", "hierarchy": "Frequency"},
    "place": {"rank": "orders", "hierarchy": "Size"},
    "to_date": {"cumulative": "amount", "level": "year"},
    "up_to": {"cumulative": "customers", "level": "orders_made"},
    "below": {"shift": "amount", "level": "orders_made"},
    "usual": {"per": ["orders_made"], "aggregate": "avg", "of": "amount"},
    "twice": {"at": "amount", "members": {"orders_made": 2}},
}
PLAIN = {"Customer": ["customer"], "Year": ["year"], "Shop": ["shop"]}
DEFINITION = CubeDefinition.of(
    "orders",
    base="orders",
    dimensions={
        **PLAIN,
        "Frequency": {"levels": {"orders_made": {"per": ["customer"], "of": "orders"}}},
        "Size": {"levels": {"size": {"per": ["customer"], "of": "size_of"}}},
    },
    measures=MEASURES,
)
WITH_MEMBERS = CubeDefinition.of(
    "same", base="same", dimensions={**PLAIN, "Frequency": ["orders_made"], "Size": ["size"]}, measures=MEASURES
)
Rows = Sequence[Mapping[str, Any]]


def members(rows: Rows, level: str, where: Mapping[str, Any]) -> dict[Any, object]:
    """Return the member of each customer, over the rows that pass the filters except those on the level itself."""
    others = {name: member for name, member in where.items() if name != level}
    known = {name: members(rows, name, others) for name in MADE.keys() & others.keys()}
    amounts = defaultdict(list)
    for row in rows:
        whole = {**row, **{name: found.get(row["customer"]) for name, found in known.items()}}
        if all(whole[name] == member for name, member in others.items()):
            amounts[row["customer"]].append(row["amount"])
    return {customer: made(level, numbers) for customer, numbers in amounts.items()}


def with_members(rows: Rows, where: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Add the members of their customers to the rows."""
    known = {level: members(rows, level, where) for level in MADE}
    return [{**row, **{level: found.get(row["customer"]) for level, found in known.items()}} for row in rows]


def made(level: str, amounts: Sequence[int | None]) -> object:
    known = [amount for amount in amounts if amount is not None]
    if level == "orders_made":
        return len(amounts)
    return None if not known else "big" if sum(known) > 9 else "small"


@pytest.fixture(scope="module")
def database() -> Iterator[Database]:
    """A database whose rows every example replaces."""
    tables = [Table("orders", columns=COLUMNS), Table("same", columns={**COLUMNS, **MADE})]
    with Database.open(tables=tables) as opened:
        yield opened


def fill(database: Database, rows: Rows, where: Mapping[str, Any]) -> None:
    cleared = [Delete(table, Condition("true")) for table in ("orders", "same")]
    database.commit([*cleared, Insert("orders", rows), Insert("same", with_members(rows, where))])


ORDERS = st.lists(
    st.fixed_dictionaries({
        "customer": st.sampled_from(["ann", "bob", "cid", None]), "year": st.integers(2023, 2025),
        "shop": st.sampled_from(["N", "S", None]), "amount": st.integers(0, 9) | st.none(),
    }),
    max_size=12,
)  # fmt: skip
WHERE = st.fixed_dictionaries(
    {},
    optional={
        "year": st.integers(2023, 2025),
        "shop": st.sampled_from(["N", "S"]),
        "orders_made": st.integers(1, 3),
        "size": st.sampled_from(["big", "small", None]),
    },
)
LEVELS = st.lists(st.sampled_from(["orders_made", "size", "year", "shop", "customer"]), unique=True, max_size=3)


@pytest.mark.slow
@settings(max_examples=examples(30))
@given(
    ORDERS, WHERE, LEVELS, st.lists(st.sampled_from([*MEASURES]), min_size=1, max_size=4, unique=True), st.booleans()
)
def test_a_result_is_that_over_rows_that_have_the_members(
    database: Database, orders: Rows, where: dict[str, Any], levels: list[str], measures: list[str], aggregated: bool
) -> None:
    """With filters on the levels and beside them, totals and calculations, from rows and from aggregates."""
    fill(database, orders, where)
    query = CubeQuery(measures=measures, levels=levels, where=where, totals="all")
    cube, same = Cube.of(DEFINITION, database), Cube.of(WITH_MEMBERS, database)
    if aggregated:
        cube.aggregates.build(cube.aggregates.shape(["orders_made", "size", "year", "shop"])).result()
    answer, wanted = cube.query_sync(query), same.query_sync(query)
    assert (answer.rows, answer.grouping) == (wanted.rows, wanted.grouping)
    for row, grouping in zip(answer.rows, answer.grouping or (), strict=True):
        shown = {level: row[i] for i, level in enumerate(levels) if not grouping >> i & 1}
        with cube.drillthrough_sync(Drillthrough(shown, where=where)) as rows:
            found = sorted(map(repr, rows))
        with same.drillthrough_sync(Drillthrough(shown, columns=[*COLUMNS], where=where)) as rows:
            assert found == sorted(map(repr, rows))
    cube.aggregates.close()


@pytest.mark.slow
def test_members_are_listed_without_filters_and_computed_again_after_a_commit(database: Database) -> None:
    """A result depends on all rows of the customers, not only on those that pass its filters."""
    rows = [
        {"customer": "ann", "year": 2024, "amount": 4}, {"customer": "ann", "year": 2025, "amount": 8},
        {"customer": "bob", "year": 2025, "amount": None},
    ]  # fmt: skip
    fill(database, rows, {})
    cube = Cube.of(DEFINITION, database)
    assert asyncio.run(cube.members("orders_made")) == (1, 2)
    assert asyncio.run(cube.members("size", prefix="b")) == ("big",)
    assert asyncio.run(cube.members("size")) == ("big", None)
    query = CubeQuery(measures=["amount"], levels=["size"], where={"size": "small"})
    assert cube.query_sync(query).rows == []
    before = database.version
    database.commit([Insert("orders", [{"customer": "bob", "year": 2025, "amount": 1}])])
    assert asyncio.run(cube.untouched(query, before, frozenset({"orders"}))) is None
    assert cube.query_sync(query).rows == [("small", 1)]
    explained = asyncio.run(cube.explain(CubeQuery(measures=["amount"], levels=["size"], where={"year": 2025})))
    assert "Join Size.Size.size = size_of per customer where Year.Year.year: 2025" in str(explained["plan"])


@pytest.mark.slow
def test_members_of_a_version_are_computed_from_that_version() -> None:
    """If the versions are shown beside each other, each has its own; otherwise the default has them."""
    columns = {"version": "varchar", "customer": "varchar"}
    rows = [{"version": "plan", "customer": "ann"}, *[{"version": "actual", "customer": "ann"}] * 2]
    dimensions = {
        "Version": {"levels": ["version"], "slicing": True, "default": "actual"},
        "Customer": ["customer"],
        "Frequency": {"levels": {"orders_made": {"per": "customer", "of": "orders"}}},
    }
    definition = CubeDefinition.of("c", base="t", dimensions=dimensions, measures={"orders": {"count": "*"}})
    with Database.open(tables=[Table("t", columns=columns)]) as database:
        database.commit([Insert("t", rows)])
        cube = Cube.of(definition, database)

        def asked(*levels: str, **where: str) -> list[tuple[object, ...]]:
            return cube.query_sync(CubeQuery(measures=["orders"], levels=levels, where=where)).rows

        assert asked("orders_made") == [(2, 2)]
        assert asked("orders_made", version="plan") == [(1, 1)]
        assert asked("version", "orders_made") == [("actual", 2, 2), ("plan", 1, 1)]
        with cube.drillthrough_sync(Drillthrough({"version": "plan", "orders_made": 1})) as found:
            assert [*found] == [("plan", "ann")]
        assert asyncio.run(cube.members("orders_made")) == (2,)


WRONG = """
    {per: [customer]}; INVALID_SHAPE F.levels.x level 'x' from a measure needs both: `{per: [customer], of: orders}`.
    {per: [customer], of: orders, expression: a}; UNKNOWN_KEY F.levels.x.expression a level from a measure has no key
    {per: [custmer], of: orders}; UNKNOWN_LEVEL F.levels.x.per[0] cube 'm' has no level 'custmer'. Did you mean: custom
    {per: [customer], of: oders}; UNKNOWN_MEASURE F.levels.x.of cube 'm' has no measure 'oders'. Did you mean: orders
    {per: [x], of: orders}; MEASURED_LEVEL F.levels.x.per[0] level 'x' comes from a measure; `per` names levels of rows.
    {per: [customer], of: few}; MEASURED_LEVEL F.levels.x.of measure 'few' filters level 'x', which is computed from it.
    {per: [customer], of: scored}; MEASURED_LEVEL F.levels.x.of measure 'scored' is computed by a Python function
    {per: [customer], of: listed}; TYPE_MISMATCH F.levels.x a level cannot have members of type double[]; take a part of
    {per: [customer], of: orders, order: {by: year}}; MEASURED_LEVEL F.levels.x level 'x' comes from measure 'orders'
"""


def problems_of(database: Database, level: object, **measures: object) -> list[str]:
    """Return the problems of a cube with a level from a measure."""
    known = {
        "orders": {"count": "*"},
        "scored": {"python": "math:fabs", "of": ["orders"], "type": "double"},
        "listed": {"formula": "list_value(orders / 2)"},
    }
    cube = {"dimensions": {**PLAIN, "F": {"levels": {"x": level}}}, "measures": {**known, **measures}}
    model = read_model({"S": {"base": "orders", "cubes": {"m": cube}}}, {})
    with pytest.raises(ModelError) as caught:
        build_cubes(model.cubes, database, known=model.problems)
    place = "schemas.S.cubes.m."
    return [
        f"{one.code} {one.where.removeprefix(place).removeprefix('dimensions.')} {one.sentence}"
        for one in caught.value.problems
    ]


@pytest.mark.parametrize("line", WRONG.strip().splitlines())
def test_what_a_level_from_a_measure_cannot_be_is_reported_at_its_place(database: Database, line: str) -> None:
    text, _, told = line.strip().partition("; ")
    few = {"few": {"filter": "orders", "where": {"x": {"to": 2}}}} if "of: few" in text else {}
    (problem,) = problems_of(database, yaml.safe_load(text), **few)
    assert problem.startswith(told)


@pytest.mark.parametrize(
    ("measure", "told"),
    [
        ({"shift": "orders", "level": "x", "strict": True}, "so its members depend on the query."),
        ({"date_shift": "orders", "level": "x", "by": "P1D"}, "and has no order in time."),
        ({"cumulative": "orders", "level": "x", "window": "P1D"}, "and has no order in time."),
    ],
)
def test_time_does_not_pass_along_a_level_from_a_measure(database: Database, measure: object, told: str) -> None:
    (problem,) = problems_of(database, {"per": ["customer"], "of": "orders"}, y=measure)
    assert problem == f"MEASURED_LEVEL measures.y.level level 'x' comes from measure 'orders' {told}"


def test_only_a_few_levels_from_measures_are_filtered_at_once(database: Database) -> None:
    """The members of each are computed under every set of the other filters."""
    levels = {f"x{i}": {"per": ["customer"], "of": "orders"} for i in range(9)}
    dimensions = {**PLAIN, "X": {"levels": levels}}
    definition = CubeDefinition.of("c", base="orders", dimensions=dimensions, measures={"orders": {"count": "*"}})
    cube = Cube.of(definition, database)
    assert cube.query_sync(CubeQuery(measures=["orders"], levels=[*levels], where={"x1": 99, "x2": 1})).rows == []
    with pytest.raises(QueryError, match="filters at most 4 levels from measures"):
        cube.plan(CubeQuery(measures=["orders"], where=dict.fromkeys(levels, 1)))


def test_members_without_rows_have_no_value_and_are_not_shown(database: Database) -> None:
    cube = Cube.of(DEFINITION, database)
    with pytest.raises(QueryError, match="comes from measure 'orders', which has no value without rows"):
        cube.plan(CubeQuery(measures=["orders"], levels=["orders_made"], all_members=["orders_made"]))


WITHOUT_LEVELS = {name: measure for name, measure in MEASURES.items() if name in ("orders", "amount", "customers")}
OWN = {name: MEASURES[name] for name in ("size_of", "share", "place", "to_date", "up_to", "below", "usual")}
LEVELS_OF_MEASURES = {
    "Frequency": {"levels": {"orders_made": {"per": ["customer"], "of": "orders"}}},
    "Size": {"levels": {"size": {"per": ["customer"], "of": "size_of"}}},
}


@pytest.mark.slow
@settings(max_examples=examples(8))
@given(
    ORDERS,
    st.lists(
        st.tuples(WHERE, LEVELS, st.lists(st.sampled_from([*WITHOUT_LEVELS, *OWN]), min_size=1, unique=True)),
        min_size=1,
        max_size=5,
    ),
)
def test_a_query_cube_computes_its_levels_over_all_nodes(
    database: Database,
    spare_engines: EnginePool,
    orders: Rows,
    asked: Sequence[tuple[dict[str, Any], list[str], list[str]]],
) -> None:
    """The orders of a customer are on several nodes. The results are those of one cube."""
    fill(database, orders, {})
    whole = Cube.of(DEFINITION, database)
    with DistributionTestHelper(engines=spare_engines) as distribution:
        for node, shops in (("a", ["N", None]), ("b", ["S"])):
            rows = {"orders": [row for row in orders if row["shop"] in shops]}
            columns = {"orders": COLUMNS}
            distribution.data_node(
                node, rows, dimensions=PLAIN, measures=WITHOUT_LEVELS, columns=columns, derive=False
            )  # fmt: skip
        world = distribution.query_node("world", {"app": ["shop"]}, measures=OWN, dimensions=LEVELS_OF_MEASURES)
        for where, levels, measures in asked:
            answer = world.query(measures, levels, where, totals="all")
            wanted = whole.query_sync(CubeQuery(measures=measures, levels=levels, where=where, totals="all"))
            assert answer.rows == wanted.rows


@pytest.mark.slow
def test_a_query_cube_refuses_what_needs_the_rows_of_a_member(distribution: DistributionTestHelper) -> None:
    """It lists members and knows the versions. Data cubes conceal levels of their own, which count only their rows."""
    dimensions = {**PLAIN, "F": {"levels": {"made": {"per": ["customer"], "of": "orders"}}}}
    measures = {"orders": {"count": "*"}, "few": {"filter": "orders", "where": {"made": 1}}}
    for node in ("a", "b"):
        rows = {"sales": [{"customer": "ann", "year": 2024, "shop": node}]}
        distribution.data_node(node, rows, dimensions=dimensions, measures=measures, derive=False)
    own = {"F": {"levels": {"made": {"per": ["customer"], "of": "orders"}}}}
    twice = {"twice": {"filter": "orders", "where": {"made": 2}}}
    plain = distribution.query_node("plain", {"app": ["shop"]})
    assert "no level 'made'" in str(plain.error(["orders"], ["made"]))
    assert "no measure 'few'" in str(plain.error(["few"]))
    world = distribution.query_node("world", {"app": ["shop"]}, dimensions=own, measures=twice)
    assert world.query(["orders"], ["made"]).rows == [(2, 2)]
    assert world._node.living.wait(world.cube.members("made")) == (2,)
    assert sorted(world.cube.versions(CubeQuery(measures=["orders"], levels=["made"]))) == ["a", "b"]
    assert world.query(["twice"]).value == 2
    with pytest.raises(QueryError, match="whose values no data cube has for all rows"):
        world._node.living.wait(world.cube.drillthrough(Drillthrough({"made": 2})))


def test_errors_in_levels_of_a_query_cube_are_reported() -> None:
    """Their shape at the start; their names once the applications are known."""
    wrong = {"F": {"levels": {"a": "b"}}, "G": {"levels": {"x": {"per": ["customer"]}}}}
    problems = problems_of_cubes([], [QueryCubeDefinition("w", {"app": []}, dimensions=wrong)])
    assert [f"{one.code} {one.where}" for one in problems] == [
        "INVALID_SHAPE distribution.query-cubes.w.dimensions.G.levels.x",
        "NOT_DISTRIBUTABLE distribution.query-cubes.w.dimensions.F.levels.a",
    ]
    with DistributionTestHelper() as distribution:
        distribution.data_node("a", {"sales": [{"customer": "ann"}]})
        own = {"F": {"levels": {"made": {"per": ["custmer"], "of": "count"}}}}
        world = distribution.query_node("world", {"app": []}, dimensions=own)
        assert world.query(["count"]).rows == [(1,)]
        assert "Did you mean: customer" in "".join(world.cube.problems)
        assert "level 'made' of the query cube has a mistake: cube 'world' has no level" in str(
            world.error(["count"], ["made"])
        )
