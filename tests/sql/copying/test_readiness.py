"""With `database.ready-after-first-copy`, a node gets no traffic while its cubes would respond with 503."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import Any

import httpx
import psycopg
import pytest

from app_framework.database import autoconfigure
from app_framework.sql.copying import table_feed
from app_framework.sql.copying.table_query import PostgresQuery
from tests.acceptance.processes import AF, clean_environ
from tests.sql.copying.copied_tables import copying, rows, until
from tests.sql.following.followed_source import PLAIN, Source, source as source
from tests.sql.starter import install_sql_starter

SETTING = "database.ready-after-first-copy"
SLOW = "select * from orders where pg_advisory_xact_lock_shared(1)::text = ''"


@pytest.fixture
def gate(source: Source, monkeypatch: pytest.MonkeyPatch) -> Iterator[psycopg.Connection[Any]]:
    """A connection that holds up the query `SLOW` until it is closed."""
    monkeypatch.setattr(autoconfigure, "FIRST_COPY_S", 0)
    source.run(PLAIN)
    with source.connect() as connection:
        connection.execute("SELECT pg_advisory_lock(1)")
        yield connection


def test_readiness_waits_for_the_first_copy(source: Source, gate: psycopg.Connection[Any]) -> None:
    with copying(source.address, SLOW).properties({SETTING: True}).run() as context:
        readiness = context.availability.readiness
        assert [*readiness.reasons.values()] == ["waiting until the first copy of 'orders' is complete"]
        gate.close()
        until(lambda: not readiness.reasons)
        assert rows(context, "SELECT count(*) FROM orders") == [(34,)]


@pytest.mark.parametrize("settings", [{}, {SETTING: False}])
def test_otherwise_the_node_is_ready_and_names_the_setting_unless_it_is_set(
    source: Source, gate: psycopg.Connection[Any], caplog: pytest.LogCaptureFixture, settings: dict[str, object]
) -> None:
    with copying(source.address, SLOW).properties(settings).run() as context:
        assert not context.availability.readiness.reasons
        assert (f"`{SETTING}: true`" in caplog.text) == (not settings)
        gate.close()


@pytest.mark.slow
def test_a_copy_that_fails_keeps_the_node_unready_and_a_stored_one_does_not(
    source: Source,
    gate: psycopg.Connection[Any],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr(table_feed, "RETRY_S", 0.05)
    application = copying(source.address, "select id % 6 as id from orders")
    application = application.properties({SETTING: True, "database.path": str(tmp_path / "rows.db")})
    with application.run() as context:
        until(lambda: "stays unready until the first copy of 'orders'" in caplog.text)
        assert context.availability.readiness.reasons
        source.run("DELETE FROM orders WHERE id > 1")
        until(lambda: not context.availability.readiness.reasons)
    source.run("INSERT INTO orders VALUES (7, 7)")
    with application.run() as context:
        assert not context.availability.readiness.reasons


@pytest.mark.slow
def test_a_stop_ends_a_copy_that_has_missed_the_first_cancel_request(
    source: Source, gate: psycopg.Connection[Any], monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    cancel, calls = PostgresQuery.cancel, count()
    monkeypatch.setattr(PostgresQuery, "cancel", lambda query: next(calls) and cancel(query))
    with copying(source.address, SLOW).run():
        until(lambda: source.run("SELECT 1 FROM pg_locks WHERE NOT granted"))
    assert "did not stop" not in caplog.text
    assert not source.run("SELECT 1 FROM pg_locks WHERE NOT granted")


@contextmanager
def serving(folder: Path, source: Source, *command: object) -> Iterator[subprocess.Popen[bytes]]:
    tables = {"orders": {"source": {"sql": SLOW}, "key": "id"}}
    cubes = {"Shop": {"base": "orders", "cubes": {"shop": {"measures": {"sold": {"count": "*"}}}}}}
    settings = {"sql.url": source.address, SETTING: True, "database.tables": tables, "schemas": cubes}
    (folder / "application.yml").write_text(json.dumps(settings))
    (folder / "main.py").write_text(
        "from app_framework import Application\nfrom app_framework.database import autoconfigure\n"
        "autoconfigure.FIRST_COPY_S = 0\napp = Application('shop')\n"
    )
    environ = clean_environ(**install_sql_starter(folder))
    with (
        (folder / "log.txt").open("w") as log,
        subprocess.Popen([*map(str, command)], cwd=folder, env=environ, stdout=log, stderr=log) as process,
    ):
        try:
            yield process
        finally:
            process.terminate()


def read_url(log: Path) -> str:
    until(lambda: "http://" in log.read_text())
    return re.findall(r"http://[\d.:]+", log.read_text())[0]


@pytest.mark.parametrize(
    "is_stopped", [pytest.param(False, marks=pytest.mark.processes), pytest.param(True, marks=pytest.mark.acceptance)]
)
def test_the_ready_file_waits_while_the_node_is_live(
    source: Source, gate: psycopg.Connection[Any], tmp_path: Path, is_stopped: bool
) -> None:
    ready = tmp_path / "ready.json"
    with serving(tmp_path, source, AF, "run", "main:app", "--server.port=0", "--ready-file", ready) as process:
        url = read_url(tmp_path / "log.txt")
        until(lambda: "the node is not ready until" in (tmp_path / "log.txt").read_text())
        assert httpx.get(f"{url}/actuator/health/liveness").status_code == 200
        assert httpx.get(f"{url}/actuator/health/readiness").status_code == 503
        assert not ready.exists()
        if is_stopped:
            process.terminate()
            assert process.wait(30) == 0
            assert "took longer" not in (tmp_path / "log.txt").read_text()
            return
        gate.close()
        until(ready.exists)
        assert httpx.get(f"{url}/actuator/health/readiness").status_code == 200
        assert httpx.post(f"{url}/cubes/shop/query", json={"measures": ["sold"]}).json()["rows"] == [[34]]


@pytest.mark.acceptance
@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_worker_of_uvicorn_takes_no_requests_before_its_copy(
    source: Source, gate: psycopg.Connection[Any], tmp_path: Path, is_stopped: bool
) -> None:
    log = tmp_path / "log.txt"
    options = ["--workers=2", "--port=0", "--timeout-worker-healthcheck=60"]
    with serving(tmp_path, source, sys.executable, "-m", "uvicorn", "main:app", *options) as process:
        url = read_url(log)
        until(lambda: log.read_text().count("the node is not ready until") == 2)
        with pytest.raises(httpx.TransportError):
            httpx.get(f"{url}/actuator/health/liveness", timeout=1)
        assert "startup complete" not in log.read_text()
        if is_stopped:
            process.terminate()
            process.wait(30)
            return
        gate.close()
        until(lambda: "startup complete" in log.read_text())
        assert httpx.post(f"{url}/cubes/shop/query", json={"measures": ["sold"]}, timeout=30).json()["rows"] == [[34]]


@pytest.mark.slow
def test_a_restart_within_the_interval_serves_the_present_rows(source: Source, tmp_path: Path) -> None:
    source.run(PLAIN)
    query = "select * from orders where (select pg_sleep(0.3)::text) = ''"
    application = copying(source.address, query).properties(
        {"database.path": str(tmp_path / "rows.db"), "database.tables.orders.source.every": "1h"}
    )
    with application.run() as context:
        assert rows(context, "SELECT count(*) FROM orders") == [(34,)]
    source.run("DELETE FROM orders")
    with application.run() as context:
        assert rows(context, "SELECT count(*) FROM orders") == [(0,)]
