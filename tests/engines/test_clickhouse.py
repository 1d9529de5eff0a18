"""Cubes over tables of ClickHouse, whose engine runs in this process."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from typing import TYPE_CHECKING

import pytest

from app_framework.boot import ApplicationContext, Status
from app_framework.database import Database, Insert
from app_framework.distribution.autoconfigure import DistributionAutoConfiguration
from app_framework.engines.comparison import are_equal, compare
from app_framework.engines.engine import CellEngine
from app_framework.engines.errors import EngineUnavailableError
from app_framework.engines.health import EngineHealth
from app_framework.errors import UserError
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.olap import CubeQuery, Drillthrough, Manager
from app_framework.security.cube_rules import ReadablePart
from app_framework.verify.proof import prove
from app_framework.verify.random_queries import QueryGenerator
from tests.engines.sample import TABLES, asked, file, in_engine, on_node, topics
from tests.examples import sample

if TYPE_CHECKING:
    from clickhouse_connect.driver.client import Client

clickhouse_connect = pytest.importorskip("clickhouse_connect", reason="needs clickhouse-connect: make peers")
pytest.importorskip("chdb", reason="needs chdb: make peers")
OperationalError = clickhouse_connect.driver.exceptions.OperationalError

ADDRESS = "chdb://memory"
QUESTIONS = 20


@pytest.fixture(scope="module")
def duckdb() -> Iterator[ApplicationContext]:
    """The sample with its rows on this node."""
    with on_node.run() as context:
        yield context


@pytest.fixture(scope="module")
def tables() -> Iterator[Client]:
    """A ClickHouse with the tables of the sample."""
    client = clickhouse_connect.get_client(dsn=ADDRESS)
    for name in TABLES:
        rows = "SELECT * FROM file('{}') WHERE {}".format(*file(name))
        client.command(f"CREATE TABLE {name} ENGINE = MergeTree ORDER BY tuple() AS {rows}")
    yield client
    client.close()


@pytest.fixture(scope="module")
def clickhouse(tables: Client) -> Iterator[ApplicationContext]:
    """The same sample with its rows in ClickHouse."""
    with in_engine(ADDRESS).run() as context:
        yield context


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(1, range(1, 6)))
def test_generated_queries_have_equal_results(
    duckdb: ApplicationContext, clickhouse: ApplicationContext, seed: int
) -> None:
    generator = QueryGenerator(topics(duckdb), Random(seed))
    for _ in range(QUESTIONS):
        question = generator.draw_query()
        assert are_equal(asked(duckdb, question), asked(clickhouse, question)), question


@pytest.mark.slow
def test_rows_behind_a_cell_are_equal(duckdb: ApplicationContext, clickhouse: ApplicationContext) -> None:
    cell = Drillthrough({"origin": "LGA"}, where={"carrier": "AA"})
    found = []
    for context in (duckdb, clickhouse):
        with context[Manager].cube("flights").drillthrough_sync(cell) as rows:
            found.append((rows.count, [column.to_dict() for column in rows.columns], sorted(rows, key=str)))
    assert found[0] == found[1]
    assert found[0][0] == len(found[0][2]) > 0


@pytest.mark.slow
def test_a_user_sees_only_the_readable_rows(duckdb: ApplicationContext, clickhouse: ApplicationContext) -> None:
    part = ReadablePart(({"carrier": "AA"},))
    question = CubeQuery.parse({"measures": ["flights", "planes"], "levels": ["airline"], "totals": "grand"})
    expected, found = (
        context[Manager].cube("flights").readable(part).query_sync(question).rows for context in (duckdb, clickhouse)
    )
    assert [*expected] == [*found]
    assert len(found) == 2


@pytest.mark.slow
def test_expressions_are_computed_like_in_duckdb(clickhouse: ApplicationContext) -> None:
    assert [each for each in compare(clickhouse[CellEngine]) if not each.is_equal] == []


@pytest.mark.parametrize(
    ("question", "reason"),
    [
        (
            {"measures": ["p"], "define": {"p": {"product": "dep_delay"}}},
            "`product`, which is not computed like in DuckDB",
        ),
        ({"measures": ["flights"], "version": 1}, "keeps no versions. Leave out `version`"),
    ],
)
def test_other_results_are_refused(clickhouse: ApplicationContext, question: object, reason: str) -> None:
    assert reason in str(asked(clickhouse, question))


def test_rows_are_changed_in_the_engine_only(clickhouse: ApplicationContext) -> None:
    with pytest.raises(UserError, match=r"Table .airlines. is in engine .warehouse.\. Change its rows there"):
        clickhouse[Database].commit([Insert("airlines", [{"carrier": "ZZ", "name": "Zeppelin"}])])


@pytest.mark.slow
def test_a_key_that_is_there_twice_stops_queries(clickhouse: ApplicationContext, tables: Client) -> None:
    tables.command("INSERT INTO airlines SELECT * FROM airlines WHERE carrier = 'AA'")
    try:
        twice = "'airlines' in engine 'warehouse' has carrier 'AA' twice"
        with in_engine(ADDRESS).run() as context, pytest.raises(EngineUnavailableError, match=twice):
            asked(context, {"measures": ["flights"], "levels": ["airline"]})
    finally:
        tables.command("TRUNCATE TABLE airlines")
        tables.command(f"INSERT INTO airlines SELECT * FROM file('{file('airlines')[0]}')")


@pytest.mark.slow
def test_errors_are_explained_at_the_start(tables: Client) -> None:
    mixed = str(in_engine(ADDRESS, "flights").fails().analysis)
    assert "on this node and 'flights' in engine 'warehouse'. Put all its tables into one of them" in mixed
    unknown = {"database.tables.flights.source.engine": "warehose/flights"}
    assert "there is no engine 'warehose'" in str(in_engine(ADDRESS, **unknown).fails().analysis)
    missing = {"database.tables.flights.source.engine": "warehouse/fligts"}
    assert "fligts" in str(in_engine(ADDRESS, **missing).fails().analysis)


def test_health_shows_whether_the_engine_responds(clickhouse: ApplicationContext) -> None:
    assert clickhouse.call(clickhouse[EngineHealth].health()).status == Status.UP


def test_an_engine_that_is_away_is_reported_until_it_returns(
    clickhouse: ApplicationContext, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise OperationalError("Error [Errno 111] Connection refused")

    question = CubeQuery(["flights"])
    expected = clickhouse[Manager].query_sync("flights", question).rows
    with monkeypatch.context() as away:
        for name in ("query_arrow", "ping"):
            away.setattr(clickhouse[CellEngine]._client, name, refuse)  # type: ignore[attr-defined]
        with pytest.raises(EngineUnavailableError, match="engine 'warehouse' does not respond: Connection refused"):
            clickhouse[Manager].query_sync("flights", question)
        assert clickhouse.call(clickhouse[EngineHealth].health()).status == Status.DOWN
    assert clickhouse.call(clickhouse[EngineHealth].health()).status == Status.UP
    assert clickhouse[Manager].query_sync("flights", question).rows == expected


def test_a_number_is_proved_with_the_rows_of_the_engine(clickhouse: ApplicationContext) -> None:
    question = CubeQuery.parse({"measures": ["avg_dep_delay"], "levels": ["origin"], "where": {"carrier": "AA"}})
    proof = prove(clickhouse[Manager].cube("flights"), question, {"origin": "LGA"})
    assert proof.rows > 0


@pytest.mark.slow
def test_a_model_that_the_engine_cannot_compute_is_refused_at_the_start(tables: Client) -> None:
    cube = "schemas.Ops.cubes.flights"
    changes = {
        f"{cube}.dimensions.Plain": [{"plain": "strip_accents(airlines.name)"}],
        f"{cube}.measures.p": {"product": "distance"},
    }
    analysis = str(in_engine(ADDRESS, **changes).fails().analysis)
    assert "level 'plain'" not in analysis, "the node computes it"
    assert "measure 'p' uses `product`" in analysis


@pytest.mark.slow
def test_a_data_cube_over_an_engine_is_refused(tables: Client) -> None:
    settings = {"messaging.type": "in-memory", "distribution.data-cubes.flights.application": "flights"}
    more = [DistributionAutoConfiguration, MessagingAutoConfiguration]
    refused = str(in_engine(ADDRESS, auto=more, **settings).fails().analysis)
    assert "has its rows in engine 'warehouse', so it cannot be a data cube" in refused
