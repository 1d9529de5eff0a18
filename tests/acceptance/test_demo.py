"""The program behind `make demo`, run as `make demo` runs it: three nodes, the printed next steps, and the end."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import uuid
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import httpx
import pytest

from tests.acceptance.cluster import until
from tests.acceptance.processes import AF, DEADLINE_S, clean_environ

ROOT = Path(__file__).resolve().parents[2]
MARK = "RUN_OF_THE_DEMO"
"""An environment variable, which all processes of a demo inherit."""


class Demo:
    """A running demo.

    Attributes:
        printed: its output up to the last line of the next steps, which is the address of the Studio.
    """

    def __init__(self, folder: Path, *arguments: str) -> None:
        self._mark = uuid.uuid4().hex
        self._log = folder / "demo.log"  # a pipe that nobody reads would stop the nodes when it is full
        with self._log.open("w") as log:
            self.process = subprocess.Popen(
                [str(AF.with_name("python")), "-m", "sample_app.demo", "--server.port=0", *arguments],
                cwd=ROOT,
                env=clean_environ(**{MARK: self._mark}),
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
def running_demo(folder: Path, *arguments: str) -> Iterator[Demo]:
    """Run the demo until its last line, and end what is left of it afterwards."""
    demo = Demo(folder, *arguments)
    try:
        yield demo
    finally:
        for pid in demo.processes():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        demo.process.communicate()


def run_in_shell(commands: str) -> str:
    done = subprocess.run(["sh", "-c", commands], cwd=ROOT, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr


pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="looks for processes in /proc")


@pytest.mark.acceptance
def test_the_demo_answers_over_three_nodes_and_names_the_one_that_is_killed(tmp_path: Path) -> None:
    """What its last lines promise can be done; Ctrl+C ends everything."""
    with running_demo(tmp_path) as demo:
        nodes = demo.nodes()
        assert [*nodes] == ["ewr", "jfk", "lga"]
        assert re.findall(r"(\w+) is ready", demo.printed) == [*nodes]
        assert " INFO " not in demo.log()
        assert httpx.get(re.findall(r"Studio +(\S+)", demo.printed)[0]).status_code == httpx.codes.OK

        def flights(url: str) -> httpx.Response:
            return httpx.post(f"{url}/cubes/nyc/query", json={"measures": ["flights"]}, timeout=DEADLINE_S)

        for url in nodes.values():
            assert flights(url).json()["rows"] == [[336_776]]
        first, second = (step.split("\n\n")[1] for step in re.split(r"\n\d\. ", demo.printed)[1:3])
        assert re.search(r"2014 +JFK +1 +25.0", run_in_shell(first))
        assert "jfk" in run_in_shell(second.partition("AIRPORT=")[0])  # without the restart
        until(lambda: flights(nodes["lga"]).status_code == 503, "the killed node is missed", str)
        assert flights(nodes["lga"]).json()["node"] == "jfk"
        os.killpg(demo.process.pid, signal.SIGINT)
        assert demo.process.wait(timeout=DEADLINE_S) == 0, demo.log()
        assert "Traceback" not in demo.log()
        until(lambda: not demo.processes(), "no process is left", lambda: str(demo.processes()))


@pytest.mark.acceptance
def test_the_demo_leaves_nothing_behind_when_it_is_killed(tmp_path: Path) -> None:
    """Its nodes end with it, whatever ended the demo."""
    with running_demo(tmp_path, "--logging.level.root=INFO") as demo:
        demo.process.kill()
        until(lambda: not demo.processes(), "no process is left", demo.log)
        assert demo.log().count("nyc-ops has stopped") == 3
