"""Tables live in a file unless `:memory:` is written. A process that cannot have the file refuses writes."""

import asyncio
import errno
import os
from contextlib import contextmanager

import duckdb
import pytest
from fastapi.testclient import TestClient

from app_framework import Application
from app_framework.database import Database, Insert, location
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.database.errors import StorageUnavailableError
from app_framework.feeds.autoconfigure import FeedsAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.serving.hosts import find_host
from tests.database.commits.full_disk import full_disk

RUNNER = ContextRunner([DatabaseAutoConfiguration])
SETTINGS = "database: {threads: 1, tables: {sales: {source: {csv: sales.csv}}}}\n"
ROW = [Insert("sales", [{"id": 2}])]


@pytest.fixture
def runner(tmp_path):
    (tmp_path / "application.yml").write_text(SETTINGS)
    (tmp_path / "sales.csv").write_text("id\n1\n")
    return RUNNER.directory(tmp_path)


@contextmanager
def read_only_disk():
    """Permissions would not stop root."""
    access = os.access
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(location, "_try_to_write", lambda _: os.strerror(errno.EROFS))
        patch.setattr(os, "access", lambda path, mode: mode != os.W_OK and access(path, mode))
        yield


@pytest.mark.promise
@pytest.mark.parametrize(("path", "count"), [(None, 2), pytest.param(":memory:", 1, marks=pytest.mark.slow)])
def test_written_rows_survive_a_restart_unless_memory_is_asked_for(runner, tmp_path, path, count):
    runner = runner.properties({"database.path": path} if path else {})
    with runner.run() as context:
        context[Database].commit(ROW)
    with runner.run() as context:
        assert context[Database].query("SELECT count(*) FROM sales") == [(count,)]
    assert len([*tmp_path.glob(".app/*/tables.duckdb")]) == count - 1


@pytest.mark.promise
def test_a_node_that_cannot_write_its_folder_serves_sources_and_refuses_writes(runner):
    with read_only_disk(), runner.run() as context:
        database = context[Database]
        for write in (lambda: database.commit(ROW), lambda: database.create_branch("plan")):
            with pytest.raises(StorageUnavailableError, match=r"a restart would lose them.*set `app.data-dir`"):
                write()
        assert database.query("FROM sales") == [(1,)]


@pytest.mark.slow
def test_such_a_node_does_not_start_with_feeds_or_without_its_written_rows(runner):
    feeds = {"feeds.new": {"table": "sales", "directory": "incoming"}}
    with read_only_disk():
        assert "lose the rows of the feeds" in runner.auto(FeedsAutoConfiguration).properties(feeds).fails().description
    with runner.run():
        pass
    with read_only_disk(), runner.run() as context:  # the sources have all rows of the file
        assert context[Database].path == ":memory:"
    with runner.run() as context:
        context[Database].commit(ROW)
    with read_only_disk():
        failure = runner.fails()
    assert ("written rows or branches" in failure.description, "app.data-dir" in failure.action) == (True, True)


def test_a_folder_is_probed_without_a_trace(tmp_path):
    (tmp_path / "file").touch()
    found = location.locate_default_file(tmp_path / "new" / "data", is_worker=False, is_derived=False)
    assert (found.obstacle, [*tmp_path.iterdir()]) == ("", [tmp_path / "file"])
    assert (
        "cannot be written"
        in location.locate_default_file(tmp_path / "file" / "data", is_worker=False, is_derived=False).obstacle
    )


@pytest.mark.slow
def test_a_second_process_is_refused_instead_of_losing_its_writes(runner):
    with runner.run():
        assert "an `app.data-dir` of its own" in runner.fails().action


@pytest.mark.promise
@pytest.mark.parametrize(
    ("callers", "is_worker", "is_test"),
    [
        (["gunicorn.workers.base"], True, False),
        (["granian.server"], True, False),
        (["daphne.server"], False, False),
        (["a_server_that_nobody_knows"], False, False),
        (["starlette.testclient"], False, True),
        (["daphne.server", "httpx._transports.asgi"], False, False),
    ],
)
def test_workers_and_tests_are_recognised_by_their_callers(callers, is_worker, is_test):
    def call():
        return find_host({})

    for module in reversed(callers):
        call = eval("lambda: call()", {"__name__": module, "call": call})

    async def serve():
        return call()

    host = asyncio.run(serve())
    assert (host.is_worker, host.is_test_client) == (is_worker, is_test)


@pytest.mark.slow
def test_tests_leave_no_rows_unless_they_name_a_folder(runner, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for _ in range(2):
        with TestClient(Application("shop"), base_url="http://localhost") as client:
            written = client.post("/database/tables/sales/rows", json=[{"id": 2}])
            assert written.status_code == 200, written.text
    project = ContextRunner.of(Application("shop")).properties({"server.enabled": False})
    with project.run() as context:
        context[Database].commit(ROW)
    assert not [*tmp_path.rglob("*.duckdb")]
    with project.properties({"app.data-dir": str(tmp_path / "named")}).run():
        assert (tmp_path / "named" / "tables.duckdb").exists()


@pytest.mark.slow
def test_a_first_start_on_a_full_disk_asks_for_space_and_succeeds_with_it(runner, tmp_path):
    duckdb.sql(f"COPY (SELECT uuid() AS id FROM range(700_000)) TO '{tmp_path / 'sales.parquet'}'")
    (tmp_path / "application.yml").write_text(SETTINGS.replace("csv", "parquet"))
    with full_disk():
        failure = runner.fails()
    assert "is full" in failure.description
    assert failure.action.startswith("Free up space")
    with runner.run() as context:
        assert context[Database].query("SELECT count(*) FROM sales") == [(700_000,)]
