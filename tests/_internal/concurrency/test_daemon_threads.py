"""A process exits with its own code, although a daemon thread is inside DuckDB."""

from __future__ import annotations

import subprocess
import sys
import threading
from pathlib import Path

import pytest

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.sql_endpoint.autoconfigure import SqlEndpointAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

QUERIES = """
import sys, threading, time, duckdb
began = threading.Event()

def query(seconds):
    connection, end = duckdb.connect(), time.monotonic() + seconds
    began.set()
    while time.monotonic() < end:
        connection.execute("SELECT sum(range) FROM range(100000)").fetchall()
    print("finished", flush=True)
"""

IN_THREAD = """
import asyncio, contextvars
from app_framework._internal.concurrency.daemon_threads import DaemonTimer
from app_framework._internal.concurrency.uninterrupted import in_thread

DaemonTimer(3600, lambda: print("too early"), "timer").start()
call = in_thread(lambda: query(0.3), contextvars.copy_context(), "query")
threading.Thread(target=asyncio.run, args=(call,), daemon=True).start()
began.wait()
sys.exit(3)
"""

INDICATOR = """
import asyncio
from app_framework import Application, component
from app_framework.boot import HealthIndicator, Lifecycle
from app_framework.boot.management.health_service import HealthService

@component
class Slow(HealthIndicator):
    def health(self):
        query(3600)

@component
class Failing(Lifecycle):
    def __init__(self, health: HealthService):
        self.health = health

    async def start(self):
        self.task = asyncio.create_task(self.health.check())
        await asyncio.to_thread(began.wait)
        raise ValueError("no start")

    async def stop(self):
        pass

sys.exit(Application("shop", sources=[Slow, Failing]).run(["--app.lifecycle.exit-timeout=100ms"]))
"""

CACHED = """
from app_framework import component
from app_framework.boot import Lifecycle
from app_framework.testing import ContextRunner

@component
class Loud(Lifecycle):
    async def start(self):
        pass

    async def stop(self):
        query(0.1)

ContextRunner().sources(Loud).cached()
"""


def run(script: str, folder: Path) -> subprocess.CompletedProcess[str]:
    (folder / "script.py").write_text(QUERIES + script)
    command = [sys.executable, "script.py"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120, check=False)


@pytest.mark.slow
@pytest.mark.parametrize(("script", "code"), [(IN_THREAD, 3), (CACHED, 0)], ids=["call", "cached application"])
def test_the_exit_waits_for_work_and_not_for_timers(script: str, code: int, tmp_path: Path) -> None:
    done = run(script, tmp_path)
    assert (done.returncode, done.stdout, done.stderr) == (code, "finished\n", "")


@pytest.mark.slow
def test_a_failed_start_ends_with_its_code_while_a_health_check_queries(tmp_path: Path) -> None:
    done = run(INDICATOR, tmp_path)
    assert done.returncode == 1, done.stderr
    assert "thread 'health slow'" in done.stdout + done.stderr


@pytest.mark.slow
def test_the_sql_endpoint_leaves_no_thread_behind(tmp_path: Path) -> None:
    starters = [WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration, SqlEndpointAutoConfiguration]
    with (
        ContextRunner(starters).directory(tmp_path).properties({"server.enabled": False, "sql-endpoint.port": 0}).run()
    ):
        pass
    assert "SQL catalogue" not in [thread.name for thread in threading.enumerate()]
