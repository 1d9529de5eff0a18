"""Network namespaces without a way out, in which containers may listen on all addresses."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
from contextlib import ExitStack, suppress

import pytest

from tests.acceptance.deployment.programs import run_program

NEEDS_NAMESPACES = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("ip"), reason="needs network namespaces: apt-get install iproute2, as root"
)


def add_network(name: str, stack: ExitStack) -> None:
    """Create a namespace, which ends with the stack."""
    run_program("ip", "netns", "add", name)
    stack.callback(run_program, "ip", "netns", "del", name)
    run_program("ip", "-n", name, "link", "set", "lo", "up")


def kill_processes(network: str) -> None:
    """Kill everything that runs in a namespace of `add_network`."""
    for pid in subprocess.run(["ip", "netns", "pids", network], capture_output=True, check=False).stdout.split():
        with suppress(ProcessLookupError):
            os.kill(int(pid), signal.SIGKILL)
