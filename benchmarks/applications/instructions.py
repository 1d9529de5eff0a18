"""Counts the instructions of a server with valgrind. Unlike its processor time, they hardly depend on other work."""

from __future__ import annotations

import contextlib
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.processes import Served, served

TIMEOUT_S = 600
"""The time limit for a start or a command. A program is many times slower under valgrind."""


def has_valgrind() -> bool:
    """Return whether instructions can be counted here."""
    return all(map(shutil.which, ("valgrind", "vgdb")))


@contextlib.contextmanager
def serve_under_valgrind(command: Sequence[str], path: str) -> Iterator[InstructionCounter]:
    """Do what `served` does. The start is not instrumented, which makes it much faster."""
    with TemporaryDirectory(prefix="benchmark-instructions-") as folder:
        options = ["--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes", f"--callgrind-out-file={folder}/dump"]
        with served(["env", "PYTHONHASHSEED=0", "valgrind", *options, *command], path, timeout_s=TIMEOUT_S) as server:
            yield InstructionCounter(server, Path(folder))


class InstructionCounter:
    """Controls the callgrind of a server, which writes its dumps into a folder."""

    def __init__(self, server: Served, folder: Path) -> None:
        self.server = server
        self._folder = folder

    def count(self, work: Callable[[], object]) -> int:
        """Return the number of instructions that the server executes during a call."""
        self._send("instrumentation", "on")
        self._send("zero")
        work()
        self._send("dump")
        (dump,) = self._folder.glob("dump.*")
        (total,) = re.findall(rb"^totals: (\d+)", dump.read_bytes(), re.MULTILINE)
        dump.unlink()
        return int(total)

    def _send(self, *command: str) -> None:
        arguments = ["vgdb", f"--pid={self.server.pid}", *command]
        subprocess.run(arguments, check=True, capture_output=True, timeout=TIMEOUT_S)
