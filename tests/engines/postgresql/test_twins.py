"""Generated queries over PostgreSQL have the results of local cubes, whatever its collation and time zone are."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random

import pytest

from app_framework.engines.comparison import are_equal
from app_framework.olap import Drillthrough, Manager
from app_framework.verify.random_queries import QueryGenerator
from tests.engines import sample as flights
from tests.engines.postgresql.databases import ForeignDatabase
from tests.engines.twins import Twins, start_twins
from tests.examples import sample

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def twins(database: ForeignDatabase, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Twins]:
    folder = tmp_path_factory.mktemp("twins")
    with start_twins(
        folder, {"url": database.address}, lambda name, file: database.load(f"twins.{name}", file)
    ) as both:
        yield both


def test_trees_and_times_are_equal(twins: Twins) -> None:
    twins.check_trees_and_times()


def test_expressions_over_levels_are_equal(twins: Twins) -> None:
    twins.check_expressions()


@pytest.mark.parametrize("seed", sample(1, range(5)))
def test_generated_queries_have_equal_results(twins: Twins, seed: int) -> None:
    twins.check_questions(seed, 20)


@pytest.mark.parametrize("seed", sample(1, range(10)))
def test_generated_statements_have_equal_results(twins: Twins, seed: int) -> None:
    twins.check_statements(seed, 40)


def test_a_new_node_of_a_tree_has_its_facts_at_once(twins: Twins, database: ForeignDatabase) -> None:
    question = {"measures": ["booked"], "levels": ["account_1"]}
    twins.ask(question)
    database.execute("INSERT INTO twins.accounts VALUES (900, NULL, 'New', '+')")
    database.execute("INSERT INTO twins.sales (account, revenue) VALUES (900, 5)")
    try:
        assert ("New", 5) in twins.ask(question)[1]
    finally:
        database.execute("DELETE FROM twins.sales WHERE account = 900; DELETE FROM twins.accounts WHERE id = 900")


@pytest.mark.acceptance
@pytest.mark.parametrize("seed", range(1, 4))
def test_generated_queries_about_the_sample_have_equal_results(database: ForeignDatabase, seed: int) -> None:
    for name in flights.TABLES:
        database.execute(f"DROP TABLE IF EXISTS {name}")
        database.load(name, *flights.file(name))
    with flights.on_node.run() as local, flights.in_engine(database.address).run() as remote:
        generator = QueryGenerator(flights.topics(local), Random(seed))
        for _ in range(15):
            question = generator.draw_query() | {"timeout": "5m"}
            assert are_equal(flights.asked(local, question), flights.asked(remote, question)), question
        cell = Drillthrough({"origin": "LGA"}, where={"carrier": "AA"}, timeout=300)
        found = []
        for node in (local, remote):
            with node[Manager].cube("flights").drillthrough_sync(cell) as rows:
                found.append((rows.count, sorted(rows, key=str)))
        assert found[0] == found[1] != (0, [])
