"""The program behind `make demo`, run as `make demo` runs it: three nodes, the printed next steps, and the end."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from tests.acceptance.cluster import until
from tests.acceptance.processes import DEADLINE_S
from tests.sample_app.running_demo import ROOT, running_demo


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
        assert " WARN " not in demo.log()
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
