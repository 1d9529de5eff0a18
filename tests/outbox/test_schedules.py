"""`once_per_cluster` for processes that share only a database."""

import asyncio
import time

import pytest
from sqlalchemy import make_url

from app_framework import component, scheduled
from app_framework.boot.tasks import scheduler
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.testing.application.sql import PostgresServer
from tests.outbox.shop import query, wait_until

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("quick_beats")]


def make_replica(address: str, runs: list, **options: object) -> ContextRunner:
    @component
    class Till:
        @scheduled(once_per_cluster=True, **options)
        async def count(self) -> None:
            runs.append("begun")
            await asyncio.sleep(0.3)
            runs.append("ended")

    return ContextRunner([SqlAutoConfiguration], [Till]).properties({"sql.url": address, "sql.migrate": "never"})


def test_replicas_run_each_due_time_once_and_never_together(address: str) -> None:
    replica, began = make_replica(address, runs := [], every="1s"), time.time()
    with replica.run(), replica.run(), replica.run():
        wait_until(lambda: len(runs) >= 4)
        query(address, "UPDATE af_schedules SET due = 9e9, began = 9e9")  # as a wrong clock leaves it
        count = len(runs)
        wait_until(lambda: len(runs) >= count + 4)
    assert runs == ["begun", "ended"] * (len(runs) // 2)
    assert len(runs) // 2 <= time.time() - began + 3


def test_only_a_lone_process_runs_a_task_at_its_start(address: str) -> None:
    replica = make_replica(address, runs := [], every="3650d")
    with replica.run():
        wait_until(lambda: runs)
        with replica.run():
            wait_until(lambda: min(query(address, "SELECT beats FROM af_processes")) > 4)
    assert len(runs) == 2
    work = '["task:till.count"]'
    for seen in (0, 9e9):  # it was killed long ago, or just now
        query(
            address,
            f"""INSERT INTO af_processes SELECT process, application, '{work}', 0, {seen} FROM af_schedules""",
        )
        runs.clear()
        with replica.run():
            wait_until(lambda: runs)


def test_an_interrupted_run_is_retried_on_request(
    address: str, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(scheduler, "LOOK_S", 0.2)
    replica = make_replica(address, runs := [], cron="0 0 29 2 *", retry=True)
    with replica.run(), replica.run():
        query(address, "UPDATE af_schedules SET process = 'killed', running_on = 'web-1'")
        wait_until(lambda: "ended" in runs)
    assert (runs, "interrupted on node web-1" in caplog.text) == (["begun", "ended"], True)


def test_without_a_writable_database_each_process_runs_the_task(address: str, caplog: pytest.LogCaptureFixture) -> None:
    if "sqlite" in address:
        address = f"sqlite:///file:{make_url(address).database}?mode=ro&uri=true"
    else:
        query(address, f'ALTER DATABASE "{make_url(address).database}" SET default_transaction_read_only = on')
    replica = make_replica(address, runs := [], every="3650d")
    with replica.run(), replica.run():
        wait_until(lambda: len(runs) == 4)
    assert "every process of this application runs till.count" in caplog.text


def test_a_database_that_is_away_at_the_start_is_used_when_it_returns(own_server: PostgresServer) -> None:
    own_server.stop()
    with make_replica(own_server.address, runs := [], every="3650d").run():
        own_server.start()
        wait_until(lambda: runs)
    assert query(own_server.address, "SELECT runs FROM af_schedules") == [1]
