"""A node answers SQL over cubes to drivers of PostgreSQL, our client and `af query`, with the rights of each."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import psycopg
import pytest
from click.testing import CliRunner

from app_framework.boot import ApplicationContext
from app_framework.cli.program import program
from app_framework.client import Client, ProblemError
from app_framework.sql_endpoint.protocol import server
from app_framework.testing import ContextRunner
from app_framework.web.serving.server import bind
from tests.mcp.shop import MODEL, ROWS, RULES
from tests.sql_endpoint.starters import AUTO

pytestmark = pytest.mark.slow

SALES, BOARD = "a-token-of-an-assistant-0123456789", "another-token-of-somebody-0123456789"
BY_REGION = "SELECT region, MEASURE(revenue), count(DISTINCT city) AS cities FROM sales GROUP BY region ORDER BY 1"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    folder = tmp_path_factory.mktemp("sql")
    (folder / "sales.csv").write_text(ROWS)
    (folder / "application.yml").write_text(MODEL + RULES)
    settings = {"server.port": 0, "sql-endpoint.port": 0}
    with ContextRunner(AUTO).directory(folder).properties(settings).run() as context:
        yield context


def rows(node: ApplicationContext, sql: str, token: str, arguments: list[Any] | None = None) -> list[tuple[Any, ...]]:
    """Return the result that reaches a driver of PostgreSQL, which gets the token as a password."""
    address = node.addresses["postgresql"].replace("//", f"//ana:{token}@")
    with psycopg.connect(f"{address}/cubes") as connection:
        return connection.execute(sql, arguments).fetchall()  # type: ignore[arg-type]


def test_everybody_sees_only_what_they_may_read(node: ApplicationContext) -> None:
    """Rows and columns that the cube rules hide do not exist, in the catalogue and in errors either."""
    assert [(region, float(revenue), cities) for region, revenue, cities in rows(node, BY_REGION, BOARD)] == [
        ("EU", 7.3, 2),
        ("US", 8.0, 1),
    ]
    assert [row[0] for row in rows(node, BY_REGION, SALES)] == ["EU"]
    columns = "SELECT column_name FROM information_schema.columns WHERE table_name = 'sales'"
    assert {name for (name,) in rows(node, columns, BOARD)} - {name for (name,) in rows(node, columns, SALES)} == {
        "customers"
    }
    with pytest.raises(psycopg.errors.UndefinedColumn, match="has no column 'customers'"):
        rows(node, "SELECT MEASURE(customers) FROM sales", SALES)


def test_our_client_gets_the_same_frames_as_from_a_query(node: ApplicationContext) -> None:
    with Client(node.addresses["http"], token=BOARD) as client:
        found = client.sql(
            "SELECT city, MEASURE(revenue) FROM sales WHERE year = 2024 AND month < $1 GROUP BY city", [2]
        )
        asked = client.cubes["sales"].query("revenue", "city", where={"month": {"below": 2}})
        assert [*found.rows] == [*asked.rows]
        assert found.to_pandas().equals(asked.to_pandas())
        assert found.to_polars().equals(asked.to_polars())
        with pytest.raises(ProblemError, match="Write MEASURE"):
            client.sql("SELECT sum(customers) FROM sales")
        assert client.sql("SELECT sum(customers) FROM sales", lenient=True).rows == ((2,),)
        with pytest.raises(ProblemError, match="no field 'query'"):
            client.post_json("/sql", {"sql": "SELECT 1", "query": 1})


@pytest.mark.parametrize("form", ["table", "csv", "json"])
def test_af_query_answers_statements(node: ApplicationContext, form: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AF_TOKEN", BOARD)
    words = ["query", "--url", node.addresses["http"], "--sql", "SELECT city, MEASURE(revenue) FROM sales GROUP BY 1"]
    done = CliRunner().invoke(program, [*words, "-o", form])
    assert (done.exit_code, "Wien" in done.output, "3.3" in done.output) == (0, True, True)
    refused = CliRunner().invoke(program, [*words, "--by", "city"])
    assert refused.exit_code
    assert "--sql has no --by" in refused.output


def test_statements_over_http_need_a_login(node: ApplicationContext) -> None:
    answer = httpx.post(f"{node.addresses['http']}/sql", json={"sql": "SELECT 1"})
    assert answer.status_code == 401


def test_a_node_without_the_endpoint_does_not_listen(tmp_path: Path) -> None:
    with ContextRunner(AUTO).directory(tmp_path).properties({"server.port": 0}).run() as context:
        assert "postgresql" not in context.addresses


@pytest.fixture
def taken_port(monkeypatch: pytest.MonkeyPatch) -> Iterator[int]:
    """A port in use that stands for 5432, which may belong to a real database on this machine."""
    with socket.create_server(("127.0.0.1", 0)) as other:
        taken = other.getsockname()[1]
        monkeypatch.setattr(server, "bind", lambda host, port, name: bind(host, taken if port == 5432 else port, name))
        yield taken


def test_a_free_port_is_used_if_the_default_is_taken(
    tmp_path: Path, taken_port: int, caplog: pytest.LogCaptureFixture
) -> None:
    settings = {"server.port": 0, "sql-endpoint.enabled": True}
    (tmp_path / "sales.csv").write_text(ROWS)
    (tmp_path / "application.yml").write_text(MODEL)
    with ContextRunner(AUTO).directory(tmp_path).properties(settings).run() as context:
        port = int(context.addresses["postgresql"].rpartition(":")[2])
        assert port not in (5432, taken_port)
        assert rows(context, "SELECT 1", "none") == [(1,)]
    assert f"port 5432 is in use, so the SQL endpoint listens on port {port}" in caplog.text


def test_a_configured_port_is_never_replaced(tmp_path: Path, taken_port: int) -> None:
    settings = {"server.port": 0, "sql-endpoint.port": 5432}
    runner = ContextRunner(AUTO).directory(tmp_path).properties(settings)
    with pytest.raises(Exception, match=r"'sql_server' .* could not be started") as failure, runner.run():
        pass
    assert f"{taken_port}" in str(failure.value.__cause__)
