"""A server of ClickHouse that goes away and returns while an application uses it."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from app_framework.boot import ApplicationContext, Status
from app_framework.engines.errors import EngineUnavailableError
from app_framework.engines.health import EngineHealth
from app_framework.olap import CubeQuery, Manager
from app_framework.testing import ContextRunner
from tests.engines.sample import runner
from tests.engines.server_process import Server

clickhouse_connect = pytest.importorskip("clickhouse_connect", reason="needs clickhouse-connect: make peers")
pytest.importorskip("chdb", reason="needs chdb: make peers")

PASSWORD = "s3cret-of-the-reader"


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Server]:
    """A server with one table."""
    started = Server(tmp_path / "tables")
    started.client.command("CREATE TABLE sales (shop String, amount Int64) ENGINE = MergeTree ORDER BY shop")
    started.client.command("INSERT INTO sales VALUES ('north', 3), ('south', 4)")
    yield started
    started.kill()


def over(server: Server, **settings: object) -> ContextRunner:
    cube = {"dimensions": {"Shop": ["shop"]}, "measures": {"amount": {"sum": "amount"}}}
    configuration = {
        "engines": {"warehouse": {"url": f"clickhouse://reader:{PASSWORD}@127.0.0.1:{server.port}/default"}},
        "database": {"tables": {"sales": {"source": {"engine": "warehouse/sales"}}}, **settings},
        "schemas": {"S": {"base": "sales", "cubes": {"c": cube}}},
    }
    return runner.yaml(yaml.safe_dump(configuration))


def total(context: ApplicationContext) -> object:
    return context[Manager].query_sync("c", CubeQuery(["amount"])).rows[0][0]


def health(context: ApplicationContext) -> Status:
    return context.call(context[EngineHealth].health()).status


@pytest.mark.acceptance
def test_a_node_needs_no_restart_when_its_engine_returns(
    server: Server, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    node = over(server, path=str(tmp_path / "node.duckdb"))
    with node.run() as context:
        assert (total(context), health(context)) == (7, Status.UP)
        server.kill()
        with pytest.raises(EngineUnavailableError, match="engine 'warehouse' does not respond: Connection refused"):
            total(context)
        assert health(context) == Status.DOWN
    assert "its database does not respond" in str(over(server).fails().analysis)
    with node.run() as context:  # it knows the columns from its first start
        assert health(context) == Status.DOWN
        with pytest.raises(EngineUnavailableError):
            total(context)
        server.start()
        assert (total(context), health(context)) == (7, Status.UP)
    assert PASSWORD not in caplog.text


@pytest.mark.acceptance
def test_long_filters_stay_within_the_limits_of_a_server(server: Server) -> None:
    shops = [f"Größe's \\ shop {number}" for number in range(9_000)]
    with over(server).run() as context:
        for where, expected in (([*shops, "south"], 4), ({"not": ["south", *shops]}, 3)):
            question = CubeQuery.parse({"measures": ["amount"], "where": {"shop": where}})
            assert context[Manager].query_sync("c", question).rows[0][0] == expected
