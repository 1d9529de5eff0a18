"""Cubes over ClickHouse equal local cubes, with node, engine and query in different time zones."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from app_framework.engines import conversation
from app_framework.engines.engine import CellEngine
from app_framework.engines.errors import EngineUnavailableError
from tests.engines.twins import ENGINE_ZONE, Twins, start_twins
from tests.examples import sample

clickhouse_connect = pytest.importorskip("clickhouse_connect", reason="needs clickhouse-connect: make peers")
pytest.importorskip("chdb", reason="needs chdb: make peers")
pytestmark = pytest.mark.slow
ADDRESS = "chdb://memory"


@pytest.fixture(scope="module")
def client() -> Iterator[Any]:
    found = clickhouse_connect.get_client(dsn=ADDRESS)
    found.command("CREATE DATABASE twins")
    yield found
    found.command("DROP DATABASE twins")
    found.close()


@pytest.fixture(scope="module")
def twins(client: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Twins]:
    def create(name: str, file: Path) -> None:
        moved = f"REPLACE toTimeZone(paid, '{ENGINE_ZONE}') AS paid" if name == "sales" else ""
        client.command(f"CREATE TABLE twins.{name} ORDER BY tuple() AS SELECT * {moved} FROM file('{file}')")

    # ClickHouse has no times without a zone.
    with start_twins(tmp_path_factory.mktemp("twins"), {"url": ADDRESS}, create, "timestamptz") as started:
        yield started


def test_trees_and_times_are_equal(twins: Twins) -> None:
    twins.check_trees_and_times()


def test_expressions_over_levels_are_equal(twins: Twins) -> None:
    twins.check_expressions()


@pytest.mark.parametrize("seed", sample(1, range(5)))
def test_generated_queries_have_equal_results(twins: Twins, seed: int) -> None:
    twins.check_questions(seed, 20)


@pytest.mark.acceptance
@pytest.mark.parametrize("seed", range(10))
def test_generated_statements_have_equal_results(twins: Twins, seed: int) -> None:
    twins.check_statements(seed, 40)


def test_the_node_computes_a_bounded_number_of_members(twins: Twins, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(conversation, "SENT_ROWS_MAX", 3)
    assert "at most 3 different values" in twins.ask({"measures": ["booked"], "levels": ["town"]})[1]


def test_a_value_that_arrives_meanwhile_has_its_member(
    twins: Twins, client: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    engine, waiting = twins.remote[CellEngine], ["INSERT INTO twins.sales (city, revenue) VALUES ('Malmö', 5)"]
    run = engine.run

    def insert_before_the_cells(query: Any, *more: Any) -> Any:
        if "#members" in query.text and waiting:
            client.command(waiting.pop())
        return run(query, *more)

    monkeypatch.setattr(engine, "run", insert_before_the_cells)
    try:
        assert ("Malmo", 5) in twins.ask({"measures": ["booked"], "levels": ["town"]})[1]
    finally:
        client.command("DELETE FROM twins.sales WHERE city = 'Malmö'")


def test_a_circle_stops_the_queries_of_a_tree(twins: Twins, client: Any) -> None:
    client.command("INSERT INTO twins.accounts VALUES (901, 902, 'a', '+'), (902, 901, 'b', '+')")
    try:
        with pytest.raises(EngineUnavailableError, match="circle"):  # no tree is cached for this zone yet
            twins.ask({"measures": ["result"], "time-zone": "Africa/Cairo"})
    finally:
        client.command("DELETE FROM twins.accounts WHERE id > 900")
