"""Document databases: writes and new copies against bare SQLite, reads against a bare route, replication.

A write is acknowledged when it is on disk. Replication is measured on three node processes.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import random
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import count, repeat
from pathlib import Path
from statistics import median

from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.documents import DocumentDatabases
from app_framework.documents.storage.database_file import Change, DatabaseFile
from benchmarks.bare_rows import created, inserted_ms, written_ms
from benchmarks.cluster_nodes import NAMES, Trio
from benchmarks.comparison import Case, Side, Target
from benchmarks.processes import af, python, served
from benchmarks.subjects.document import DOCUMENT
from benchmarks.trials import Figure, Tell
from benchmarks.wire import KeepAlive, get, post

WRITERS = 64
WRITES = 3_200
KEYS = 20_000
COPIED = 100_000
BATCH = 5_000
READS = 500
PATH = "/databases/Spade/docs/users/1"
TOPOLOGY = "/databases/Spade/topology"
SEEN = 50
"""The number of documents of one trial whose way to another node is measured."""
TIMED_WRITES = 100


@contextlib.contextmanager
def documents() -> Iterator[Sequence[Case]]:
    """Everything of the document databases that has a reference."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="benchmark-documents-")))
        loop = stack.enter_context(asyncio.Runner())
        (folder / "node").mkdir()
        databases = loop.run(_opened(folder / "node"))
        stack.callback(lambda: loop.run(databases.close()))
        source = _filled(folder / "source.db")
        stack.callback(source.close)
        node = stack.enter_context(_asked(af("run", "benchmarks.subjects.document_node:app", "--server.port={port}")))
        bare = python("-m", "benchmarks.subjects.bare_route", "{port}")
        edge = stack.enter_context(_asked([*bare, "--edge"]))
        alone = stack.enter_context(_asked(bare))
        numbers = count()
        loop.run(_fill(databases))
        ids = (f"users/{number}" for number in range(KEYS))
        rows = stack.enter_context(contextlib.closing(created(folder / "rows.db", ids, DOCUMENT)))
        yield [
            Case(
                "documents-write",
                f"{WRITES:,} updates of {KEYS:,} documents by {WRITERS} writers",
                lambda: loop.run(_written_ms(databases, _some_ids(next(numbers)))),
                {
                    f"SQLite alone, {WRITERS} rows per transaction": lambda: written_ms(
                        rows, _some_ids(next(numbers)), DOCUMENT, WRITERS
                    )
                },
                Target(1.43),
            ),
            Case(
                "documents-insert",
                f"{WRITES:,} new documents by {WRITERS} writers",
                lambda: loop.run(_written_ms(databases, [f"new/{next(numbers)}-{n}" for n in range(WRITES)])),
                {
                    f"SQLite alone, new file, {WRITERS} rows per transaction": lambda: inserted_ms(
                        folder / "bare.db", WRITES, DOCUMENT, WRITERS
                    )
                },
                Target(1.43),
            ),
            Case(
                "documents-copy",
                f"Create a replica of {COPIED:,} documents",
                lambda: _copied_ms(source, folder),
                {
                    f"SQLite alone, {BATCH:,} rows per transaction": lambda: inserted_ms(
                        folder / "bare.db", COPIED, DOCUMENT, BATCH
                    )
                },
                Target(1.0),
            ),
            Case(
                "documents-read",
                "Read a document by its id, over HTTP",
                node,
                {
                    "constant response from FastAPI with the same middleware": edge,
                    "constant response from FastAPI without middleware or log": alone,
                },
                Target(1.5),
            ),
        ]


async def _opened(folder: Path) -> DocumentDatabases:
    databases = DocumentDatabases("a", folder, lambda: LocalConsensusStore(folder / "decisions.db"))
    await databases.open()
    await databases.create("Spade")
    return databases


async def _fill(databases: DocumentDatabases) -> None:
    for first in range(0, KEYS, BATCH):
        changes = [Change(f"users/{number}", DOCUMENT, "Users") for number in range(first, first + BATCH)]
        await databases["Spade"].write(changes)


def _some_ids(seed: int) -> Sequence[str]:
    choose = random.Random(seed)
    return [f"users/{choose.randrange(KEYS)}" for _ in range(WRITES)]


async def _written_ms(databases: DocumentDatabases, ids: Sequence[str]) -> float:
    database = databases["Spade"]

    async def write(first: int) -> None:
        for id_ in ids[first::WRITERS]:
            await database.write([Change(id_, DOCUMENT, "Users")])

    started = time.perf_counter()
    await asyncio.gather(*map(write, range(WRITERS)))
    return (time.perf_counter() - started) * 1000


def _filled(path: Path) -> DatabaseFile:
    file = DatabaseFile.create(path, log="A-source", is_durable=False)
    for first in range(0, COPIED, BATCH):
        with file.transaction():
            file.write([Change(f"users/{first + index}", DOCUMENT, "Users") for index in range(BATCH)], now_ms=0)
    return file


def _copied_ms(source: DatabaseFile, folder: Path) -> float:
    started = time.perf_counter()
    source.copy_to(folder / "arriving")
    copy = DatabaseFile.adopt(folder / "arriving", folder / "copy.db", log="B-copy")
    elapsed_ms = (time.perf_counter() - started) * 1000
    copy.close()
    return elapsed_ms


@contextlib.contextmanager
def _asked(command: Sequence[str]) -> Iterator[Side]:
    request = get(PATH)
    with tempfile.TemporaryDirectory() as folder:
        options = [f"--app.data-dir={folder}"] if "benchmarks.subjects.document_node:app" in command else []
        with served([*command, *options], PATH) as server, KeepAlive(server.port) as connection:
            connection.p50_ms(repeat(request, READS))  # the first ones pay for what is made once
            yield lambda: connection.p50_ms(repeat(request, READS))


def write_latency(trials: int, tell: Tell) -> Sequence[Figure]:
    """The time until one client's write is acknowledged, with one copy and with the default three."""
    cases = {
        "with one copy": ("Single", "node1"),
        "with three copies, at the first member": ("Triple", "node1"),
        "with three copies, at another member": ("Triple", "node2"),
    }
    times: dict[str, list[float]] = {title: [] for title in cases}
    with Trio() as trio:
        trio.until_working()
        with KeepAlive(trio.nodes["node1"].port) as first:
            for name, members in (("Single", NAMES[:1]), ("Triple", NAMES)):
                trio.until(partial(_is_written, first, "/databases", {"name": name, "members": members}), name)
        for number in range(trials + 1):  # the first round loads the routes, and is left out
            for title, (database, node) in cases.items():
                batch = [{"id": "users/1", "document": json.loads(DOCUMENT)}]
                with KeepAlive(trio.nodes[node].port) as writer:
                    time_ms = writer.p50_ms(repeat(post(f"/databases/{database}/docs", batch), TIMED_WRITES))
                if number:
                    times[title].append(time_ms)
                    tell(f"write {title} {number}: {time_ms:.1f} ms")
    return [Figure(f"Write a document over HTTP, {title}", values, "ms") for title, values in times.items()]


def replication_lag(trials: int, tell: Tell) -> Sequence[Figure]:
    """The time until a change that one node has stored is on another one, while 200 are written each second."""
    lags = []
    with Trio() as trio:
        trio.until_working()
        first = trio.nodes["node1"]
        second = trio.nodes["node2"]
        with KeepAlive(first.port) as writer, KeepAlive(second.port) as reader:
            trio.until(lambda: _is_written(writer, "/databases", {"name": "Spade", "members": NAMES[:2]}), "Spade")
            trio.until(lambda: _topology(reader).count('"state":"member"') == 2, "a complete copy")
            with _written_beside(first.port):
                for number in range(1, trials + 1):
                    lags.append(median(_lag_ms(writer, reader, f"{number}-{index}") for index in range(SEEN)))
                    tell(f"replication {number}: {lags[-1]:.1f} ms")
    return [Figure("Replication lag of a document, with 200 writes per second", lags, "ms")]


def _lag_ms(writer: KeepAlive, reader: KeepAlive, name: str) -> float:
    _write_without_waiting(writer, f"seen/{name}")
    started = time.perf_counter()
    while reader.get(f"/databases/Spade/docs/seen/{name}?consistency=stale").status != 200:
        pass
    return (time.perf_counter() - started) * 1000


def _write_without_waiting(writer: KeepAlive, id_: str) -> None:
    request = post("/databases/Spade/docs", [{"id": id_, "document": {}}])
    writer.exchange(request.replace(b"\r\n", b"\r\nX-Wait-Replicas: 0\r\n", 1))


def _is_written(writer: KeepAlive, path: str, document: object) -> bool:
    return writer.post(path, document).status in (200, 201)


def _topology(reader: KeepAlive) -> str:
    return reader.get(TOPOLOGY).body.decode()


@contextlib.contextmanager
def _written_beside(port: int) -> Iterator[None]:
    """Write 200 documents each second."""
    over = threading.Event()

    def write() -> None:
        with KeepAlive(port) as writer:
            for number in count():
                if over.wait(0.005):
                    return
                _write_without_waiting(writer, f"others/{number}")

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()
