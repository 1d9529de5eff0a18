"""An application starts and stops in order without the signal handlers and `fcntl` of Unix, as on Windows."""

from __future__ import annotations

import signal
import subprocess
import sys

import pytest

PROGRAM = """
import asyncio, os, signal, subprocess, sys

for module in ("fcntl", "resource", "pwd", "grp", "termios"):
    sys.modules[module] = None
for name in ("setitimer", "SIGALRM", "SIGHUP", "SIGKILL"):
    delattr(signal, name)
for name in ("add_signal_handler", "remove_signal_handler"):
    setattr(asyncio.SelectorEventLoop, name, getattr(asyncio.AbstractEventLoop, name))

from app_framework import Application, component, on_event
from app_framework.boot import Ready, Stopping


@component
class Shop:
    @on_event
    def stop(self, event: Ready) -> None:
        signal.raise_signal(int(os.environ["SIGNAL"]))

    @on_event
    def say_goodbye(self, event: Stopping) -> None:
        print("closed in order")


Application("shop", sources=[Shop]).run(["--server.port=0", "--sql-endpoint.enabled=false"])
"""


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_stops_the_application_in_order(tmp_path, monkeypatch, number):
    (tmp_path / "main.py").write_text(PROGRAM)
    monkeypatch.setenv("SIGNAL", str(int(number)))
    done = subprocess.run(
        [sys.executable, "main.py"], cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False
    )
    assert "closed in order" in done.stdout, done.stderr
    assert "shop has stopped" in done.stderr
    assert "Traceback" not in done.stdout + done.stderr
    assert done.returncode == 0
