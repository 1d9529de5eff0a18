"""Daemon threads that can enter DuckDB are those of `daemon_threads.py`, because others abort the process at exit."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

PACKAGE = Path(__file__).parents[2] / "app_framework"

PLAIN_DAEMONS = {
    "_internal/concurrency/daemon_threads.py": "the mechanism itself",
    "_internal/system/processes.py": "waits for a child process",
    "_internal/system/program_exit.py": "ends the process",
    "boot/management/watchdog.py": "reads stacks and logs",
    "boot/process_end.py": "ends the process",
    "cli/commands/open.py": "opens a browser",
    "cli/reload/reloader.py": "waits for the reloader",
    "cli/reload/ports.py": "serves an error page",
    "client/background_loop.py": "sends HTTP requests",
    "cluster/event_loop.py": "talks to NATS and SQLite, and is joined by the stop",
    "database/loading/load_log.py": "logs",
    "_internal/text/progress.py": "prints",
    "testing/nodes/real_nodes.py": "sends an HTTP request",
}
"""The modules whose daemon threads never call DuckDB, Arrow or the application's code, with what they do."""


def test_daemon_threads_that_the_exit_does_not_wait_for_are_harmless() -> None:
    starts_daemon = re.compile(r"\bdaemon ?= ?True")
    found = {
        path.relative_to(PACKAGE).as_posix() for path in PACKAGE.rglob("*.py") if starts_daemon.search(path.read_text())
    }
    assert found <= set(PLAIN_DAEMONS), "use DaemonThread or DaemonTimer"
