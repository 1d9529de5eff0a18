"""Readers that send queries at a fixed rate while rows are committed. Every result is checked.

The facts are such that any filter has a sum that is known for every version: each commit brings the same number of rows
for each bucket and channel, and the quantity of a row is the number of its bucket and one.

The readers send queries at half the rate that a quiet node can sustain, whether or not earlier queries have been
answered, so waiting time is included. The writer commits ten times per second. The quiet node has a table of the size
that the busy node reaches halfway through the writes. Every answer is checked against the known sums of the version
that it read.
"""

from __future__ import annotations

import contextlib
import json
import math
import random
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

import duckdb
import pyarrow as pa

from benchmarks.facts import Ground
from benchmarks.processes import af, served
from benchmarks.start import READY
from benchmarks.trials import Bound, Figure, Tell, merge_trials
from benchmarks.wire import KeepAlive, post, post_arrow

BUCKETS = 31
CHANNELS = ("partner", "phone", "shop", "web")
CELLS = BUCKETS * len(CHANNELS)
ROWS = 4_000_000
"""The size of the quiet table, and of a growing one halfway through its writes."""
COMMITS_PER_S = 10
"""A faster writer sends larger batches. It waits for each commit, so with small ones it would miss its rate."""
ROWS_PATH = "/database/tables/sales/rows"
READERS = 8
CAPACITY_S = 1.5
PHASE_S = 3.0
WARM_UP_S = 0.3

MODEL = """\
app: {{name: load}}
server: {{max-body-size: 64MB}}
database:
  path: load.duckdb
  tables:
    sales: {{source: {{parquet: sales.parquet}}}}
schemas:
  Load:
    base: sales
    cubes:
      load:
        aggregates: {aggregates}
        dimensions: {{Channel: [channel], Bucket: [bucket]}}
        measures: {{lines: {{count: "*"}}, quantity: {{sum: quantity}}}}
"""
SALES = """
SELECT
  (i % {buckets})::INT AS bucket,
  {channels}[(i // {buckets} % {count})::INT + 1] AS channel,
  (i % {buckets})::INT + 1 AS quantity,
  hash(i) % 1000 / 8.0 AS price
FROM range({rows}) AS numbers(i)
"""


def made(folder: Path, per_cell: int, aggregates: str) -> Path:
    """Write model and facts into a folder: so many rows for each bucket and channel; `aggregates` as in a model."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "application.yml").write_text(MODEL.format(aggregates=aggregates), encoding="utf-8")
    with duckdb.connect() as connection:
        sql = SALES.format(rows=per_cell * CELLS, buckets=BUCKETS, channels=list(CHANNELS), count=len(CHANNELS))
        connection.execute(f"COPY ({sql}) TO '{folder}/sales.parquet' (FORMAT parquet)")
    return folder


def batch_table(per_cell: int) -> pa.Table:
    """Return so many rows for each bucket and channel."""
    cells = [(bucket, channel) for channel in CHANNELS for bucket in range(BUCKETS)] * per_cell
    buckets = [bucket for bucket, _ in cells]
    return pa.table({
        "bucket": pa.array(buckets, pa.int32()),
        "channel": [channel for _, channel in cells],
        "quantity": pa.array([bucket + 1 for bucket in buckets], pa.int32()),
        "price": [bucket / 8 for bucket in buckets],
    })  # fmt: skip


@dataclass(frozen=True, slots=True)
class Seen:
    """A result that a reader received.

    Args:
        buckets: that it asked for.
        version: that the node read.
        rows: channel, lines, quantity.
        took_ms: from the moment when it was due.
    """

    buckets: Sequence[int]
    version: int
    rows: Sequence[Sequence[object]]
    took_ms: float


@dataclass(slots=True)
class Load:
    """Readers and a writer of one node.

    Args:
        port: of the node.
        base_per_cell: how many rows of each bucket and channel there were at first.
        batch_per_cell: how many a commit brings.

    Attributes:
        seen: the responses.
        refused: 429 responses, of readers and of the writer.
        failed: any other responses, in words.
        versions: of the commits that were acknowledged, in their order.
        commits_ms: how long each of them took.
    """

    port: int
    base_per_cell: int
    batch_per_cell: int
    seen: list[Seen] = field(default_factory=list)
    refused: int = 0
    failed: list[str] = field(default_factory=list)
    versions: list[int] = field(default_factory=list)
    commits_ms: list[float] = field(default_factory=list)

    def capacity(self, seconds: float) -> float:
        """Return the queries per second that readers achieve if they send the next one at once."""
        end = time.monotonic() + seconds
        with ThreadPoolExecutor(READERS) as pool:
            counts = pool.map(lambda _: self._ask_until(end), range(READERS))
            return sum(counts) / seconds

    def read(self, rate: float, seconds: float) -> list[float]:
        """Send queries at a fixed rate, also while the previous one is pending. Return their times.

        A reader that is late asks at once, and the time that it was late is in the time of its response.
        """
        before = len(self.seen)
        started = time.monotonic()
        due = [started + number / rate for number in range(int(rate * seconds))]
        with ThreadPoolExecutor(READERS) as pool:
            list(pool.map(lambda reader: self._ask_when_due(due[reader::READERS]), range(READERS)))
        return [reading.took_ms for reading in self.seen[before:]]

    @contextlib.contextmanager
    def writing(self, batches_per_s: float) -> Iterator[None]:
        """Commit so many batches per second, as long as the block lasts; one after the other if need be."""
        stop = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            ended = pool.submit(self._write, batches_per_s, stop)
            try:
                yield
            finally:
                stop.set()
            ended.result()

    def torn(self) -> list[str]:
        """Return the results that are not what their version holds, in words: each one is looked at."""
        commits = {version: number for number, version in enumerate(self.versions, start=1)}
        known = min(commits, default=0)
        return [
            f"version {reading.version}, buckets {reading.buckets}: {reading.rows}"
            for reading in self.seen
            if (reading.version >= known > 0 and reading.version not in commits)
            or list(reading.rows) != self.expected(reading.buckets, commits.get(reading.version, 0))
        ]

    def expected(self, buckets: Sequence[int], commits: int) -> list[list[object]]:
        """Return the rows that are right after so many commits."""
        rows_per_cell = self.base_per_cell + commits * self.batch_per_cell
        quantity = sum(bucket + 1 for bucket in buckets) * rows_per_cell
        return [[channel, rows_per_cell * len(buckets), quantity] for channel in CHANNELS]

    def _ask_until(self, end: float) -> int:
        asked = 0
        with KeepAlive(self.port) as connection:
            while time.monotonic() < end:
                self._ask(connection, time.monotonic())
                asked += 1
        return asked

    def _ask_when_due(self, due: Sequence[float]) -> None:
        with KeepAlive(self.port) as connection:
            for moment in due:
                time.sleep(max(0.0, moment - time.monotonic()))
                self._ask(connection, moment)

    def _ask(self, connection: KeepAlive, due: float) -> None:
        buckets = sorted(random.sample(range(BUCKETS), BUCKETS - 6))
        query = {"measures": ["lines", "quantity"], "levels": ["channel"], "where": {"bucket": buckets}}
        response = connection.exchange(post("/cubes/load/query", query))
        took_ms = (time.monotonic() - due) * 1000
        if response.status == 429:
            self.refused += 1
        elif response.status != 200:
            self.failed.append(f"{response.status}: {response.body[:300].decode(errors='replace')}")
        else:
            document = json.loads(response.body)
            (version,) = document["versions"].values()
            self.seen.append(Seen(buckets, version, document["rows"], took_ms))

    def _write(self, batches_per_s: float, stop: threading.Event) -> None:
        request = post_arrow(ROWS_PATH, batch_table(self.batch_per_cell))
        started = time.monotonic()
        sent = 0
        with KeepAlive(self.port) as connection:
            while not stop.wait(max(0.0, started + sent / batches_per_s - time.monotonic())):
                begun = time.perf_counter()
                response = connection.exchange(request)
                took_ms = (time.perf_counter() - begun) * 1000
                sent += 1
                if response.status == 200:
                    self.versions.append(json.loads(response.body)["version"])
                    self.commits_ms.append(took_ms)
                elif response.status == 429:
                    self.refused += 1
                else:
                    self.failed.append(f"{response.status}: {response.body[:300].decode(errors='replace')}")


def readers_and_writer(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Compare readers beside a writer with readers of a quiet node whose table has the same size.

    All queries read rows: the capacity with aggregates would be far above what a node can do before it has them.
    """
    tried = []
    rows = min(ground.rows, ROWS)
    with _start_node(rows) as quiet:
        for trial in range(trials):
            tell(f"readers and a writer, {trial + 1} of {trials}")
            tried.append(_run_trial(quiet, rows))
    return merge_trials(tried)


@contextlib.contextmanager
def _start_node(rows: int, batch_rows: int = 0) -> Iterator[Load]:
    per_cell = max(1, rows // CELLS)
    with tempfile.TemporaryDirectory(prefix="benchmark-load-") as name:
        folder = made(Path(name), per_cell, "none")
        command = af("run", f"--config={folder}", "--server.port={port}", f"--app.data-dir={folder}/.app")
        with served(command, READY) as node:
            load = Load(node.port, per_cell + 1, math.ceil(batch_rows / CELLS))
            with KeepAlive(node.port) as connection:  # the first commit and the first query import modules
                connection.p50_ms([post_arrow(ROWS_PATH, batch_table(1))])
            load.capacity(WARM_UP_S)
            yield load


def _run_trial(quiet: Load, rows: int) -> Sequence[Figure]:
    rate = quiet.capacity(CAPACITY_S) / 2
    alone_ms = median(quiet.read(rate, PHASE_S))
    figures = [
        Figure(f"{READERS} readers on a quiet node with {rows:,} rows: queries per second", [rate], ""),
        Figure("… median latency", [alone_ms], "ms"),
    ]
    loads = []
    for wanted, bound, slowest in PHASES:
        with _start_node(rows - int(wanted * PHASE_S / 2), wanted // COMMITS_PER_S) as load:
            started = time.monotonic()
            with load.writing(COMMITS_PER_S):
                beside_ms = load.read(rate, PHASE_S)
            committed = len(load.versions) * load.batch_per_cell * CELLS / (time.monotonic() - started)
        loads.append(load)
        title = f"Readers beside a writer of up to {wanted:,} rows/s: median latency relative to the quiet node"
        figures += [
            Figure(title, [median(beside_ms) / alone_ms], "x", bound),
            Figure("… slowest query", [max(beside_ms)], "ms"),
            Figure("… rows committed per second", [committed], ""),
            Figure("… slowest commit", [max(load.commits_ms)], "ms", slowest),
        ]
    never = Bound(0, most=0)
    return [
        *figures,
        Figure("Wrong answers beside a writer", [sum(len(load.torn()) for load in loads)], "", never),
        Figure("… errors other than 429", [sum(len(load.failed) for load in loads)], "", never),
        Figure("… requests refused with 429", [sum(load.refused for load in loads)], ""),
    ]


PHASES = ((100_000, Bound(1.3, noisy=True), Bound(100, noisy=True)), (450_000, Bound(2.5, noisy=True), None))
"""Rows per second, the target for the median latency of readers, and the target for the slowest commit in ms."""
