"""A table that follows a stream, against a handwritten consumer. The time of the server counts for neither."""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from random import Random
from typing import TYPE_CHECKING

import httpx
import nats
import orjson

from app_framework.messaging.server import free_port
from app_framework.messaging.server_binary import find_binary
from benchmarks.comparison import Case, Target
from benchmarks.processes import af, python, served

if TYPE_CHECKING:
    import psutil

BY_HAND = "nats-py, Arrow and DuckDB by hand"
STEADY_EVENTS = 4_000
STEADY_RATE = 1_000
BACKLOGS = {8: 40_000, 250: 12_000}
"""The number of waiting events, by the length of their vectors."""
POLL_S = 0.1
TIMEOUT_S = 300.0
MODEL = """
nats: {{servers: ["{url}"]}}
management.endpoint.health.show-details: always
database.tables.trades:
  key: [as_of, trade_id]
  columns: {{as_of: date, trade_id: text, version: int, desk: text, book: text, pnl: "double[{length}]"}}
  source: {{stream: {stream}, version: version, deleted: {{op: cancel}}}}
"""


@contextlib.contextmanager
def compare_streams() -> Iterator[Sequence[Case]]:
    """Start a server, and for each length of vectors a node and a handwritten consumer with a stream of their own."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        url = stack.enter_context(_serve_nats(folder))
        pairs = {length: _start_readers(stack, folder, url, length) for length in BACKLOGS}

        def compare(name: str, title: str, length: int, measure: Callable[[_Reader], float], limit: float) -> Case:
            ours, theirs = (partial(measure, reader) for reader in pairs[length])
            return Case(f"stream-{name}", title, ours, {BY_HAND: theirs}, Target(limit))

        title = "processor time for 1,000 events of a stream, at 1,000 a second"
        cases = [compare("steady", title, min(BACKLOGS), _Reader.measure_steady, 0.7)]
        for length in BACKLOGS:
            backlog = f"for 1,000 events of a backlog, with {length} numbers each"
            cases.append(
                compare(f"backlog-{length}", f"processor time {backlog}", length, _Reader.measure_backlog, 1.2)
            )
            cases.append(compare(f"catch-up-{length}", f"elapsed time {backlog}", length, _Reader.measure_catch_up, 2))
        yield cases


@dataclass
class _Reader:
    """A process that follows a stream of its own. Both sides get the same events. Times are for 1,000 of them."""

    url: str
    stream: str
    length: int
    process: psutil.Process
    read_position: Callable[[], int]
    sent: int = 0
    random: Random = field(default_factory=lambda: Random(1))
    versions: list[int] = field(default_factory=list)

    def measure_steady(self) -> float:
        events = self._generate(STEADY_EVENTS)
        used_s = self._read_used_s()
        asyncio.run(self._publish(events, STEADY_RATE))
        self._await_end()
        return (self._read_used_s() - used_s) / len(events) * 1e6

    def measure_backlog(self) -> float:
        return self._catch_up()[0]

    def measure_catch_up(self) -> float:
        return self._catch_up()[1]

    def _catch_up(self) -> tuple[float, float]:
        events = self._generate(BACKLOGS[self.length])
        self.process.suspend()
        try:
            asyncio.run(self._publish(events, 0))
            used_s = self._read_used_s()
            began_s = time.perf_counter()
        finally:
            self.process.resume()
        self._await_end()
        return (self._read_used_s() - used_s) / len(events) * 1e6, (time.perf_counter() - began_s) / len(events) * 1e6

    def _generate(self, count: int) -> list[bytes]:
        """Return bookings, amendments, some late versions, and cancellations."""
        random = self.random
        vectors = [[round(random.gauss(0, 1_000), 2) for _ in range(self.length)] for _ in range(500)]
        events = []
        for _ in range(count):
            if not self.versions or random.random() < 0.4:
                self.versions.append(0)
                number = len(self.versions) - 1
            else:
                number = random.randrange(len(self.versions))
            self.versions[number] += 1
            version = max(1, self.versions[number] + random.choice([0, 0, 0, 0, -1, -2]))
            event: dict[str, object] = {"op": "cancel", "as_of": "2027-01-05", "trade_id": f"t{number}"}
            if random.random() > 0.1:
                event |= {"op": "book", "desk": "EMEA", "book": f"b{number % 50}", "pnl": random.choice(vectors)}
            events.append(orjson.dumps(event | {"version": version}))
        return events

    async def _publish(self, events: Sequence[bytes], rate: int) -> None:
        connection = await nats.connect(self.url)
        streams = connection.jetstream(timeout=TIMEOUT_S)
        began_s = time.monotonic()
        for number, event in enumerate(events, 1):
            if rate:
                await asyncio.sleep(began_s + number / rate - time.monotonic())
            if number == len(events) or (not rate and number % 500 == 0):  # the server drops what it cannot queue
                await streams.publish(f"{self.stream}.all", event)
            else:
                await connection.publish(f"{self.stream}.all", event)
        await connection.close()
        self.sent += len(events)

    def _await_end(self) -> None:
        deadline_s = time.monotonic() + TIMEOUT_S
        while (position := self.read_position()) != self.sent:
            if time.monotonic() > deadline_s:
                raise TimeoutError(f"{self.stream} is at {position} of {self.sent}")
            time.sleep(POLL_S)

    def _read_used_s(self) -> float:
        return float(sum(self.process.cpu_times()[:2]))


def _start_readers(stack: contextlib.ExitStack, folder: Path, url: str, length: int) -> tuple[_Reader, _Reader]:
    import psutil  # only `make peers` installs it, and the tests import this module

    ours, theirs = f"ours{length}", f"theirs{length}"
    for stream in (ours, theirs):
        (folder / stream).mkdir()
        asyncio.run(_create_stream(url, stream))
    (folder / ours / "application.yml").write_text(MODEL.format(url=url, length=length, stream=ours))
    node = stack.enter_context(served(af("run", "--server.port={port}"), "/actuator/health", folder / ours))
    script = str(Path(__file__).with_name("handwritten_consumer.py"))
    consumer = stack.enter_context(served(python(script, url, theirs, str(length), "{port}"), "/", folder / theirs))
    client = stack.enter_context(httpx.Client(timeout=TIMEOUT_S, trust_env=False))

    def read_ours() -> int:
        table = client.get(f"http://127.0.0.1:{node.port}/actuator/health/streams").json()["details"]["tables"][
            "trades"
        ]
        assert not table["rejected"], table
        return int(table["position"])

    def read_theirs() -> int:
        return int(client.get(f"http://127.0.0.1:{consumer.port}/").text)

    return (
        _Reader(url, ours, length, psutil.Process(node.pid), read_ours),
        _Reader(url, theirs, length, psutil.Process(consumer.pid), read_theirs),
    )


async def _create_stream(url: str, stream: str) -> None:
    async def ignore(_: Exception) -> None:
        """Stay silent while the server starts."""

    connection = await nats.connect(url, reconnect_time_wait=1, error_cb=ignore)
    await connection.jetstream().add_stream(name=stream, subjects=[f"{stream}.>"])
    await connection.close()


@contextlib.contextmanager
def _serve_nats(folder: Path) -> Iterator[str]:
    """Run a server that does not sync each message, so that a backlog is published quickly."""
    port = free_port()
    command = [str(find_binary()), "-a", "127.0.0.1", "-p", str(port), "-js", "-sd", str(folder / "store")]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as server:
        try:
            yield f"nats://127.0.0.1:{port}"
        finally:
            server.kill()
