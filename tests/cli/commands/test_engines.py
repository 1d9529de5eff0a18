"""`af engines check` over a `Distributed` table."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from click.testing import Result

from app_framework.engines import clickhouse_sql
from app_framework.engines.translation import call
from tests.engines.server_process import Server
from tests.engines.shards import VERSIONS, address, distribute, start_shards

pytestmark = [pytest.mark.slow, pytest.mark.processes]


@pytest.fixture(scope="module", params=VERSIONS)
def server(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    with start_shards(request.param, tmp_path_factory.mktemp("shards")) as started:
        yield started


@pytest.fixture(scope="module")
def events(server: Server) -> str:
    columns = [
        "toDateTime('2024-11-03 03:10:00', 'UTC') + number * 3600 AS at", "toDate('2024-12-29') + number AS day",
        "toString(number) AS text", "toFixedString('ab', 2) AS code", "if(number = 0, NULL, number) AS n",
        "0 / number AS share", "number > 2 AS flag", "generateUUIDv4() AS id", "toDecimal64(number, 2) AS price",
        "unhex('ff') AS bytes", "[number] AS list", "toBool(number % 2) AS odd",
    ]  # fmt: skip
    distribute(server, "events", f"SELECT {', '.join(columns)} FROM numbers(6)")
    return "twins.events"


@pytest.fixture
def check(
    server: Server, events: str, af: Callable[..., Result], installed: Callable[..., Path]
) -> Callable[[], Result]:
    installed("database", "olap", "clickhouse")
    settings = f"--engines.w.url={address(server)}", f"--database.tables.events.source.engine=w/{events}"
    return lambda: af("engines", "check", *settings)


def test_the_columns_of_the_users_tables_are_compared(check: Callable[[], Result]) -> None:
    result = check()
    assert result.exit_code == 0, result.output
    assert "w/twins.events: 35 of 35 expressions match DuckDB\n  column bytes is left out: " in result.output


@pytest.mark.parametrize(
    ("function", "line"),
    [("materialize", "  year(at): engine 'w': "), ("toString", "  hour(at): ")],
    ids=["refused", "different"],
)
def test_faults_that_only_show_over_a_table_are_found(
    check: Callable[[], Result], monkeypatch: pytest.MonkeyPatch, function: str, line: str
) -> None:
    monkeypatch.setattr(clickhouse_sql, "_zone", lambda: call(function, "UTC"))
    result = check()
    assert result.exit_code == 1
    assert line in result.output
