"""A fresh node with the shop, of this checkout or of another one, and users who send it their steps."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks.machine import CALM_AFTER_START_S, read_processor_time_s, wait_until_idle
from benchmarks.processes import ROOT, af, served
from benchmarks.start import READY
from benchmarks.visits.by_hand import Rows
from benchmarks.visits.queries import Pivot, Step
from benchmarks.visits.shop import Shop
from benchmarks.wire import KeepAlive, post

CUBE = "shop"
PAUSE_WORK_S_MAX = 4.0
"""The processor time of two cores while a user reads a result. The pause ends earlier if the node is idle."""


@dataclass(frozen=True, slots=True)
class Answer:
    """The rows of a query, and the version of the database that they are from."""

    pivot: Pivot
    rows: Rows
    version: int


@dataclass(frozen=True, slots=True)
class Taken:
    """A step that a node has answered."""

    answers: Sequence[Answer]
    waited_ms: float
    processor_ms: float  # of the whole node meanwhile


@dataclass(frozen=True, slots=True)
class Node:
    """A running node with the shop."""

    port: int
    pid: int
    after_start_ms: float  # the processor time of the background work between its first response and then

    def take_step(self, step: Step, cube: str = CUBE) -> Taken:
        """Send the queries of a step, one after the other."""
        requests = [post(f"/cubes/{cube}/query", pivot.write_document()) for pivot in step]
        with KeepAlive(self.port) as connection:
            before_ms = self.read_processor_ms()
            started_s = time.perf_counter()
            bodies = [_exchange(connection, request) for request in requests]
            waited_ms = (time.perf_counter() - started_s) * 1000
            processor_ms = self.read_processor_ms() - before_ms
        documents = zip(step, map(json.loads, bodies), strict=True)
        answers = [Answer(pivot, document["rows"], *document["versions"].values()) for pivot, document in documents]
        return Taken(answers, waited_ms, processor_ms)

    def visit(self, steps: Sequence[Step], cubes: Sequence[str] = (CUBE,)) -> list[Taken]:
        """Take steps with a pause after each, on some cubes in turn."""
        taken = []
        for number, step in enumerate(steps):
            taken.append(self.take_step(step, cubes[number % len(cubes)]))
            self.pause()
        return taken

    def pause(self) -> None:
        """Leave the node alone, as while a user reads a result."""
        wait_until_idle(self.pid, work_s_max=PAUSE_WORK_S_MAX)

    def send(self, request: bytes) -> Any:
        """Return the JSON response to a request."""
        with KeepAlive(self.port) as connection:
            return json.loads(_exchange(connection, request))

    def read_processor_ms(self) -> float:
        """Return the processor time of the node so far."""
        return read_processor_time_s(self.pid) * 1000


@contextlib.contextmanager
def start_node(
    shop: Shop,
    *settings: str,
    checkout: Path = ROOT,
    cubes: Sequence[str] = (CUBE,),
    options: Mapping[str, object] | None = None,
    awaits_idle: bool = True,
) -> Iterator[Node]:
    """Start a node with the framework of a checkout. It has default settings, except those that are given.

    If `awaits_idle`, the block begins when the node has finished the background work of its start.
    """
    with TemporaryDirectory(prefix="benchmark-shop-") as folder:
        model = json.dumps(shop.define_model(cubes, options or {}))
        Path(folder, "application.yml").write_text(model, encoding="utf-8")
        with served(af("run", "--server.port={port}", *settings), READY, Path(folder), checkout=checkout) as server:
            ready_s = read_processor_time_s(server.pid)
            if awaits_idle:
                wait_until_idle(server.pid, calm_s=CALM_AFTER_START_S)
            yield Node(server.port, server.pid, (read_processor_time_s(server.pid) - ready_s) * 1000)


def _exchange(connection: KeepAlive, request: bytes) -> bytes:
    response = connection.exchange(request)
    if response.status != 200:
        raise RuntimeError(f"the node answered {response.status}: {response.body[:500].decode(errors='replace')}")
    return response.body
