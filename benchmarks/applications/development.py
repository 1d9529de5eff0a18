"""The waits of a developer whose application has only the starter `web`: a start, and a reload."""

from __future__ import annotations

import contextlib
import http.client
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.applications.installation import install_starter
from benchmarks.comparison import Case
from benchmarks.machine import read_processor_time_s
from benchmarks.processes import START_TIMEOUT_S, served
from benchmarks.trials import Bound, Figure, Tell

REQUEST_INTERVAL_S = 0.005
MAIN = """
from fastapi import APIRouter
from app_framework import Application

router = APIRouter()

@router.get("/version")
async def read_version() -> str:
    return "{version}"

app = Application(sources=[router])
"""


@contextlib.contextmanager
def compare_web_start() -> Iterator[Sequence[Case]]:
    """Measure the processor time until the first response of a route. An untimed start compiles the modules."""
    with TemporaryDirectory(prefix="benchmark-web-") as folder:
        python = install_starter("web", Path(folder))
        ours = partial(_start_ms, _run_command(python, "benchmarks.subjects.wired_route:app"))
        bare = partial(_start_ms, [python, "-m", "benchmarks.subjects.bare_route", "{port}"])
        ours(), bare()
        title = "Start with only the starter `web`, processor time"
        yield [Case("web-start", title, ours, {"FastAPI + uvicorn": bare})]


def request_during_reloads(trials: int, _: Tell) -> Sequence[Figure]:
    """Change the response of a route, and ask for it until the new one comes."""
    with TemporaryDirectory(prefix="benchmark-reload-") as folder:
        main = Path(folder, "main.py")
        main.write_text(MAIN.format(version=""))
        command = [*_run_command(install_starter("web", Path(folder, ".venv")), "main:app"), "--reload"]
        reloads = []
        with served(command, "/version", main.parent) as server:
            for number in range(1, trials + 1):
                main.write_text(MAIN.format(version="I" * number))
                reloads.append(_wait_for_version(server.port, "I" * number))
    failed, slowest = zip(*reloads, strict=True)
    return [
        Figure("Requests that fail during a restart with `--reload`", failed, "", Bound(0, most=0)),
        Figure("… slowest request", slowest, "ms"),
    ]


def _run_command(python: str, target: str) -> list[str]:
    return [python, "-m", "app_framework", "run", target, "--server.port={port}"]


def _start_ms(command: Sequence[str]) -> float:
    with served(command, "/greet/ada") as server:
        return read_processor_time_s(server.pid) * 1000


def _wait_for_version(port: int, version: str) -> tuple[int, float]:
    """Return the number of failed requests, and the milliseconds of the slowest one."""
    failed = 0
    slowest_s = 0.0
    body = b""
    until_s = time.monotonic() + START_TIMEOUT_S
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=START_TIMEOUT_S)) as client:
        while body != f'"{version}"'.encode():
            if (sent_s := time.monotonic()) > until_s:
                raise RuntimeError(f"the application did not restart within {START_TIMEOUT_S:g} s")
            try:
                client.request("GET", "/version")
                with client.getresponse() as response:
                    body = response.read()
                    failed += response.status != 200
            except OSError, http.client.HTTPException:
                failed += 1
                client.close()
            slowest_s = max(slowest_s, time.monotonic() - sent_s)
            time.sleep(REQUEST_INTERVAL_S)
    return failed, slowest_s * 1000
