"""A node that is ended at any moment: it never hangs, never lies about how it ended, and finds its data again."""

from __future__ import annotations

import random
import re
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.acceptance.processes import AF, DEADLINE_S, Node, clean_environ

ORDERLY = {0, 128 + signal.SIGINT, 128 + signal.SIGTERM, -signal.SIGINT, -signal.SIGTERM}


def start(folder: Path, *arguments: str) -> subprocess.Popen[str]:
    """Start the sample's node without waiting for it."""
    command = [str(AF), "run", "sample_app.main:app", "--server.port=0", *arguments]
    return subprocess.Popen(command, cwd=folder, env=clean_environ(), stderr=subprocess.PIPE, text=True)


def python_handles_ctrl_c(node: subprocess.Popen[str]) -> bool:
    """Return whether a process raises KeyboardInterrupt on SIGINT, as Python does until `af` runs."""
    caught = re.search(r"SigCgt:\s*(\w+)", Path(f"/proc/{node.pid}/status").read_text())
    assert caught is not None
    return bool(int(caught[1], 16) >> (signal.SIGINT - 1) & 1)


def wait_for_the_first_line_of_af(node: subprocess.Popen[str]) -> None:
    """Wait until Python has installed its handler for Ctrl+C, and `af` has replaced it."""
    for expected in (True, False):
        end = time.monotonic() + DEADLINE_S
        while python_handles_ctrl_c(node) is not expected:
            assert time.monotonic() < end
            time.sleep(0.0005)


@pytest.mark.acceptance
@pytest.mark.skipif(sys.platform != "linux", reason="reads the handled signals from /proc")
@pytest.mark.parametrize("seed", range(40))
def test_a_signal_at_any_moment_of_a_start_ends_the_node(seed: int, tmp_path: Path) -> None:
    """While it is imported, while components are created, when it is ready: it ends, without a traceback.

    SIGTERM may come as soon as there is a process. Until the first line of `af` runs, SIGINT is Python's to handle: it
    prints a traceback, or forgets the signal while it imports a module.
    """
    chance = random.Random(seed)
    node = start(tmp_path)
    number = chance.choice([signal.SIGTERM, signal.SIGINT])
    if number == signal.SIGINT:
        wait_for_the_first_line_of_af(node)
    time.sleep(chance.uniform(0.0, 1.0))  # the moment is the test's input, not a wait for something
    node.send_signal(number)
    _, err = node.communicate(timeout=DEADLINE_S)
    assert node.returncode in ORDERLY, err
    assert "Traceback" not in err


@pytest.mark.acceptance
@pytest.mark.parametrize("seed", range(10))
def test_a_kill_at_any_moment_of_a_load_leaves_a_database_that_starts(seed: int, tmp_path: Path) -> None:
    """The tables are there as a whole or not at all; the next start has all of them, and a higher version."""
    chance = random.Random(seed)
    database = f"--database.path={tmp_path / 'flights.duckdb'}"
    node = start(tmp_path, database)
    time.sleep(chance.uniform(0.2, 0.9))
    node.kill()
    node.communicate(timeout=DEADLINE_S)
    versions = []
    for _ in range(2):
        again = Node(tmp_path, "sample_app.main:app", database)
        answer = again.query("flights", measures=["flights", "planes"]).json()
        assert answer["rows"] == [[336776, 4043]]
        versions.append(answer["versions"]["nyc-ops"])
        again.process.kill()
        again.process.communicate()
        again.ready_file.unlink()
    assert versions[0] <= versions[1]
