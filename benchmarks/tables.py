"""Keyed tables: writes and reads against bare SQLite, two nodes against requests, and the death of a node.

A write is acknowledged when it is on disk. Recovery is measured on three node processes.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import random
import sqlite3
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from itertools import count
from pathlib import Path

from app_framework.cluster.store.interface import ConsensusStore
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.service import Call
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.tables.record import TableSettings
from benchmarks.bare_rows import created, inserted_ms, written_ms
from benchmarks.cluster_nodes import ClusterNode, Trio
from benchmarks.comparison import Case, Target
from benchmarks.messaging import LoopThread, connect, nats_server
from benchmarks.trials import Bound, Figure, Tell
from benchmarks.wire import get, post

WRITERS = 64
WRITES = 3_200
SINGLE_WRITES = 200
KEYS = 20_000
READS = 1_000
REQUESTS = 300
ENTRIES = 200
VALUE = {"Name": "Ada Lovelace", "City": "Graz", "Text": "x" * 400}
TEXT = json.dumps({"value": VALUE}, separators=(",", ":"))


class SharedStore(LocalConsensusStore):
    """A store that stays open when one of its nodes closes it."""

    async def close(self) -> None:
        """Do nothing."""


class Tables:
    """The nodes that are measured: one alone, and two that share a table over NATS."""

    def __init__(self, folder: Path, messengers: Sequence[Messenger]) -> None:
        self._folder = folder
        self._numbers = count()
        self._messengers = messengers
        self.alone = self._node("alone", LocalConsensusStore(folder / "decisions.db"), None)
        store = SharedStore(None)
        self.pair = [self._node(name, store, messenger) for name, messenger in zip("ab", messengers, strict=True)]

    def _node(self, name: str, store: ConsensusStore, messenger: Messenger | None) -> KeyedTables:
        return KeyedTables(
            name,
            self._folder / name,
            lambda: store,
            messenger=messenger,
            nodes=None if messenger is None else lambda: ["a", "b"],
            leads=lambda: name in ("alone", "a"),
        )

    async def open(self) -> None:
        """Create the tables, and wait until their copies are in place."""
        for node in (self.alone, *self.pair):
            await node.open()
        await self.alone.create("entries")
        await self.pair[0].create("entries", TableSettings(copies=2))
        await self.pair[0].create("single", TableSettings(copies=1))
        await self._messengers[1].serve("echo", _echo)
        for name, copies in (("entries", 2), ("single", 1)):
            while not all(  # noqa: ASYNC110 (no event tells of it)
                len(partition.active) == copies and partition.owner[0] == partition.nodes[0]
                for node in self.pair
                if name in node.records
                for partition in node.records[name].partitions
            ):
                await asyncio.sleep(0.05)
        await asyncio.sleep(2)
        await self.replaced_ms([f"r{number}" for number in range(KEYS)])

    async def close(self) -> None:
        """Close them."""
        for node in (self.alone, *self.pair):
            await node.close()
        for messenger in self._messengers:
            await messenger.close()

    async def written_ms(self, writers: int, writes: int) -> float:
        """Write entries, and return the milliseconds for each."""
        return await self._written_ms(self.alone, "entries", lambda number: True, writers, writes)

    async def replaced_ms(self, keys: Sequence[str]) -> float:
        """Write entries of the node that is alone, and return the milliseconds."""
        return await _put_ms(self.alone, "entries", keys, WRITERS)

    async def written_on_pair_ms(self, table: str) -> float:
        """Write entries that the first of two nodes owns, one after the other."""
        node = self.pair[0]
        record = node.records[table]

        def is_local(key: str) -> bool:
            return record.partitions[record.partition_of(key)].owner[0] == "a"

        return await self._written_ms(node, table, is_local, 1, SINGLE_WRITES)

    async def _written_ms(
        self, node: KeyedTables, table: str, fits: Callable[[str], bool], writers: int, writes: int
    ) -> float:
        number = next(self._numbers)
        keys = [key for index in range(4 * writes) if fits(key := f"users/{number}-{index}")][:writes]
        return await _put_ms(node, table, keys, writers) / len(keys)

    async def read_ms(self) -> float:
        """Read entries of the node itself."""
        started = time.perf_counter()
        for number in range(READS):
            await self.alone.get("entries", f"r{number}")
        return (time.perf_counter() - started) * 1000 / READS

    async def read_elsewhere_ms(self) -> float:
        """Read an entry that the other node owns."""
        node = self.pair[0]
        record = node.records["single"]
        key = next(
            key for key in map(str, count()) if record.partitions[record.partition_of(key)].owner[0] == "b"
        )  # fmt: skip
        await node.execute("single", [{"do": "put", "key": key, "value": VALUE}])
        started = time.perf_counter()
        for _ in range(REQUESTS):
            await node.get("single", key)
        return (time.perf_counter() - started) * 1000 / REQUESTS

    async def requested_ms(self) -> float:
        """Send a request with the same text to the other node."""
        started = time.perf_counter()
        for _ in range(REQUESTS):
            await self._messengers[0].request("echo", TEXT.encode(), timeout_s=5)
        return (time.perf_counter() - started) * 1000 / REQUESTS


async def _put_ms(node: KeyedTables, table: str, keys: Sequence[str], writers: int) -> float:
    async def put(first: int) -> None:
        for key in keys[first::writers]:
            await node.execute(table, [{"do": "put", "key": key, "value": VALUE}])

    started = time.perf_counter()
    await asyncio.gather(*map(put, range(writers)))
    return (time.perf_counter() - started) * 1000


def _some_keys(seed: int) -> Sequence[str]:
    choose = random.Random(seed)
    return [f"r{choose.randrange(KEYS)}" for _ in range(WRITES)]


async def _echo(call: Call) -> bytes:
    return call.data


@contextlib.contextmanager
def tables() -> Iterator[Sequence[Case]]:
    """Everything of keyed tables that has a reference."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="benchmark-tables-")))
        loop = stack.enter_context(contextlib.closing(LoopThread()))
        connection = stack.enter_context(nats_server(loop))
        messengers = [loop.run(connect(connection, name, direct=True)) for name in "ab"]
        (folder / "alone").mkdir()
        measured = loop.run(_opened(folder, messengers))
        stack.callback(lambda: loop.run(measured.close()))
        rows = stack.enter_context(
            contextlib.closing(created(folder / "rows.db", (f"r{number}" for number in range(KEYS)), TEXT))
        )
        seeds = count()
        yield [
            Case(
                "tables-write",
                f"{WRITES:,} updates of {KEYS:,} table entries by {WRITERS} writers",
                lambda: loop.run(measured.replaced_ms(_some_keys(next(seeds)))),
                {
                    f"SQLite alone, {WRITERS} rows per transaction": lambda: written_ms(
                        rows, _some_keys(next(seeds)), TEXT, WRITERS
                    )
                },
                Target(1 / 0.7),
            ),
            Case(
                "tables-insert",
                f"{WRITES:,} new table entries by {WRITERS} writers",
                lambda: loop.run(measured.written_ms(WRITERS, WRITES)) * WRITES,
                {
                    f"SQLite alone, new file, {WRITERS} rows per transaction": lambda: inserted_ms(
                        folder / "bare.db", WRITES, TEXT, WRITERS
                    )
                },
            ),
            Case(
                "tables-writers",
                f"Time per entry with {WRITERS} writers",
                lambda: loop.run(measured.written_ms(WRITERS, WRITES)),
                {"one writer": lambda: loop.run(measured.written_ms(1, SINGLE_WRITES))},
                Target(1 / 4),
            ),
            Case(
                "tables-read",
                "Read an entry that the node owns",
                lambda: loop.run(measured.read_ms()),
                {"`SELECT` by key in SQLite alone": lambda: _read_ms(rows)},
            ),
            Case(
                "tables-forward",
                "Read an entry that another node owns",
                lambda: loop.run(measured.read_elsewhere_ms()),
                {"a messenger request of the same size": lambda: loop.run(measured.requested_ms())},
                Target(1.5),
            ),
            Case(
                "tables-copies",
                "Write an entry with two copies, one writer",
                lambda: loop.run(measured.written_on_pair_ms("entries")),
                {"with one copy": lambda: loop.run(measured.written_on_pair_ms("single"))},
                Target(3),
            ),
        ]


async def _opened(folder: Path, messengers: Sequence[Messenger]) -> Tables:
    measured = Tables(folder, messengers)
    await measured.open()
    return measured


def _read_ms(connection: sqlite3.Connection) -> float:
    started = time.perf_counter()
    for number in range(READS):
        connection.execute("SELECT text FROM rows WHERE id=?", (f"r{number}",)).fetchone()
    return (time.perf_counter() - started) * 1000 / READS


def table_recovery(trials: int, tell: Tell) -> Sequence[Figure]:
    """A node with entries is killed with -9, its servers too: the time until every entry is readable again."""
    follower_s: list[float] = []
    leader_s: list[float] = []
    lost: list[int] = []
    with Trio() as trio:
        trio.until_safe()
        chance = random.Random(1)
        for number in range(1, trials + 1):
            for times, victim in (
                (follower_s, chance.choice([node for node in trio.alive if node is not trio.leader()])),
                (leader_s, trio.leader()),
            ):
                survivor = next(node for node in trio.alive if node is not victim)
                trio.until(lambda: _written(survivor, number), "all entries are written")  # noqa: B023
                trio.until(lambda: _is_stable(survivor), "the partitions are in their places")  # noqa: B023
                killed_s = time.monotonic()
                victim.kill_machine()
                trio.until(lambda: _readable(survivor, number) == ENTRIES, "every entry is readable")  # noqa: B023
                times.append(time.monotonic() - killed_s)
                lost.append(ENTRIES - _readable(survivor, number))
                victim.start()
                trio.until_safe()
            tell(f"entries readable after {follower_s[-1]:.1f} s, with the leader {leader_s[-1]:.1f} s")
    return [
        Figure(
            f"Machine failure: time until {ENTRIES} entries with two copies are readable", follower_s, "s", Bound(5)
        ),
        Figure("… if it was the leader's machine", leader_s, "s", Bound(15)),
        Figure("… entries lost", lost, "", Bound(0, most=0)),
    ]


def _written(node: ClusterNode, value: int) -> bool:
    with contextlib.suppress(OSError):
        for number in range(ENTRIES):
            put = {"operations": [{"do": "put", "key": f"k{number}", "value": value}]}
            if node.ask(post("/tables/entries/operations", put)).status != 200:
                return False
        return True
    return False


def _readable(node: ClusterNode, value: int) -> int:
    """Return how many entries have their last value, up to the first one without it."""
    for number in range(ENTRIES):
        if node.told(get(f"/tables/entries/entries/k{number}")).get("value") != value:
            return number
    return ENTRIES


def _is_stable(node: ClusterNode) -> bool:
    found = node.told(get("/tables/entries/partitions"))
    return found.get("state") == "stable" and len(found["nodes"]) == len(("node1", "node2", "node3"))
