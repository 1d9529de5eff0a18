"""Runs the program behind `make demo`."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import uuid
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.acceptance.processes import AF, clean_environ

ROOT = Path(__file__).resolve().parents[2]
MARK = "RUN_OF_THE_DEMO"
"""An environment variable, which all processes of a demo inherit."""


class Demo:
    """A running demo.

    Attributes:
        printed: its output up to the last line of the next steps, which is the address of the Studio.
    """

    def __init__(self, folder: Path, *arguments: str, **environ: str) -> None:
        self._mark = uuid.uuid4().hex
        self._log = folder / "demo.log"  # a pipe that nobody reads would stop the nodes when it is full
        with self._log.open("w") as log:
            self.process = subprocess.Popen(
                [str(AF.with_name("python")), "-m", "sample_app.demo", "--server.port=0", *arguments],
                cwd=ROOT,
                env=clean_environ(**{MARK: self._mark}, **environ),
                start_new_session=True,  # as the group of processes that a terminal sends a Ctrl+C to
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )
        assert self.process.stdout is not None
        self.printed = ""
        for line in self.process.stdout:
            self.printed += line
            if line.strip().startswith("Studio"):
                return
        raise AssertionError(f"the demo ended:\n{self.printed}{self.log()}")

    def log(self) -> str:
        """Return what the demo and its nodes have logged."""
        return self._log.read_text(encoding="utf-8")

    def nodes(self) -> dict[str, str]:
        """Return the printed URLs of the nodes by name."""
        return dict(re.findall(r"^  (\w+) +(http://\S+)/cubes/flights ", self.printed, re.MULTILINE))

    def processes(self) -> list[int]:
        """Return the ids of all processes that belong to the demo, also of those that it does not know."""
        found = []
        for folder in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):  # it has ended
                if f"{MARK}={self._mark}".encode() in (folder / "environ").read_bytes():
                    found.append(int(folder.name))
        return found


@contextmanager
def running_demo(folder: Path, *arguments: str, **environ: str) -> Iterator[Demo]:
    """Run the demo until its last line, and end what is left of it afterwards."""
    demo = Demo(folder, *arguments, **environ)
    try:
        yield demo
    finally:
        for pid in demo.processes():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        demo.process.communicate()
