"""A graceful stop is never worse than a kill, and a job can neither end its process nor make it look dead."""

import asyncio
import os
import subprocess
import sys
import threading
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from app_framework import component, scheduled
from app_framework.boot.tasks import scheduler
from app_framework.messaging import Messages, on_message
from app_framework.outbox import heartbeat
from app_framework.testing import MessageTester, fresh_database
from tests.outbox.shop import Invoices, OrderPlaced, create_tables, list_billed, make_runner, query, wait_until
from tests.sql.pgbouncer import run_pgbouncer

pytestmark = pytest.mark.slow

SHORT_STOP = {"app.lifecycle.timeout-per-phase": "200ms"}


def test_a_scheduled_run_that_a_stop_interrupts_is_retried(sqlite: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduler, "LOOK_S", 0.1)
    monkeypatch.setattr(heartbeat, "BEAT_S", 0.1)
    runs = []

    @component
    class Books:
        @scheduled(every="3650d", once_per_cluster=True, retry=True)
        async def close_day(self) -> None:
            runs.append(1)
            if len(runs) == 1:
                await asyncio.Event().wait()

    with ExitStack() as new:
        with make_runner(sqlite, Books).properties(SHORT_STOP).run():
            wait_until(lambda: runs)
            new.enter_context(make_runner(sqlite, Books).run())
            wait_until(lambda: min(query(sqlite, "SELECT beats FROM af_processes")) > 15)  # it has seen the old one
        wait_until(lambda: len(runs) == 2, 30)


def test_a_drain_that_is_cut_short_is_named_and_costs_no_attempt(sqlite: str, caplog: pytest.LogCaptureFixture) -> None:
    begun, resumed = [], threading.Event()

    @component
    class Partner:
        @on_message(durable="coroutine")
        async def send(self, order: OrderPlaced) -> None:
            begun.append(1)
            await asyncio.Event().wait()

        @on_message(durable="thread")
        def push(self, order: OrderPlaced) -> None:
            begun.append(1)
            resumed.wait(60)

    with make_runner(sqlite, Partner).properties({**SHORT_STOP, "messaging.drain-timeout": "10m"}).run() as shop:
        shop[Messages].publish(OrderPlaced(number=1))
        wait_until(lambda: len(begun) == 2)
        stopped_s = time.time()
    resumed.set()
    assert "app.lifecycle.timeout-per-phase cuts it short after 0.2 s" in caplog.text
    assert query(sqlite, "SELECT attempts FROM af_deliveries WHERE claim IS NULL") == [0, 0]
    assert query(sqlite, f"SELECT target FROM af_deliveries WHERE due > {stopped_s + 7}") == ["thread"]


def test_system_exit_fails_only_its_job(sqlite: str, caplog: pytest.LogCaptureFixture) -> None:
    @component
    class Tools:
        @on_message(durable="thread", attempts=1)
        def parse(self, order: OrderPlaced) -> None:
            sys.exit(2)

        @on_message(durable="task", attempts=1)
        async def convert(self, order: OrderPlaced) -> None:
            await asyncio.gather(asyncio.to_thread(sys.exit, 0))

        @on_message
        async def note(self, order: OrderPlaced) -> None:
            sys.exit(3)

        @scheduled(every="1d")
        def clean(self) -> None:
            sys.exit(4)

    with make_runner(sqlite, Tools, Invoices).run() as shop:
        shop[Messages].publish(OrderPlaced(number=1))
        wait_until(lambda: all(f"the job raised SystemExit({code})" in caplog.text for code in (0, 2, 3, 4)), 30)
        MessageTester(shop).wait_until_delivered(allow_failures=True)
    assert (list_billed(sqlite), query(sqlite, "SELECT count(dead_since) FROM af_deliveries")) == ([1], [2])


@pytest.mark.processes
@pytest.mark.parametrize("way", ["sqlite", "postgresql", pytest.param("pgbouncer", marks=pytest.mark.acceptance)])
def test_a_job_that_holds_the_gil_keeps_its_claim_until_its_process_dies(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, sqlite: str, way: str
) -> None:
    monkeypatch.setattr(heartbeat, "BEAT_S", 0.1)
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]), prepend=os.pathsep)
    with ExitStack() as stack:
        address = url = sqlite
        if way != "sqlite":
            address = url = create_tables(stack.enter_context(fresh_database(request.getfixturevalue("server"))))
        if way == "pgbouncer":
            url = f"{stack.enter_context(run_pgbouncer(address))}?pgbouncer=true"
        with make_runner(url, Invoices).properties({"messaging.durable.deliver": []}).run() as web:
            web[Messages].publish(OrderPlaced(number=1))
        if way == "pgbouncer":  # without a lock, only the attempt after a takeover is spared
            query(address, "UPDATE af_deliveries SET takeovers = 1")
        command = [sys.executable, "-m", "tests.outbox.busy_shop", f"--sql.url={url}"]
        busy = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE))
        stack.callback(busy.kill)
        wait_until(lambda: query(address, "SELECT 1 FROM af_deliveries WHERE claim IS NOT NULL"))
        with make_runner(url, Invoices).run():
            wait_until(lambda: max(query(address, "SELECT beats FROM af_processes")) > 25)
            assert list_billed(address) == []
            if way == "pgbouncer":
                assert query(address, "SELECT 1 FROM pg_locks WHERE locktype = 'advisory'") == []
                busy.stdin.close()
            else:
                busy.kill()
            wait_until(lambda: list_billed(address) == [-1 if way == "pgbouncer" else 1], 30)
