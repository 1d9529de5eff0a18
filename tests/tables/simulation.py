"""Simulates one partition of a keyed table on two or three nodes, in virtual time, and checks every history.

The replicas are those of the product, on real files. Clients append unique numbers to lists, so a later value shows
which writes came before it. With two nodes, the consensus store is on the first one. Each node has a clock of its own,
which shows another time after each restart.
"""

from __future__ import annotations

import heapq
import json
import random
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest import mock

from app_framework.tables import partition
from app_framework.tables.file import TableFile
from app_framework.tables.partition import (
    SILENCE_S,
    ClientReply,
    Effect,
    FeedPosition,
    FetchRecord,
    PartitionChanges,
    PartitionRecord,
    Propose,
    ReplaceFile,
    Row,
    RowStore,
    Send,
    next_record,
    without_older_copy,
)
from app_framework.tables.partition_messages import ReplicaMessage, read_message, write_message
from app_framework.tables.replicas import StoredPartitions

QUIET_S, END_S = 45.0, 80.0
PAGE_ROWS = 3
"""Small pages, so that copies are interrupted in the middle."""
TOMBSTONE_RETENTION_S = 1.0
RECENT_MAX = 7
QUIESCENCE_S = 7.0


class TableSimulation:
    """One run that a seed determines. `run` returns what went wrong, by name.

    Args:
        seed: the seed.
        folder: the folder for the files.
        nodes: the names of the nodes.
        snapshots: whether the disks of some nodes return to an earlier state.
    """

    notices_older_copies = True
    """Whether nodes compare the age of their folder with that in the consensus store."""

    def __init__(self, seed: int, folder: Path, *, nodes: str = "ABC", snapshots: bool = False) -> None:
        self.random = random.Random(seed)
        self.folder, self.nodes, self.now = folder, nodes, 0.0
        self.queue: list[tuple[float, float, tuple]] = []
        self.files = 0
        self.quiesce_after_s = (0.05, 0.4, partition.QUIESCE_AFTER_S)[seed % 3]
        """Mostly short, so that the partition quiesces between the requests and during faults."""
        self.clocks = random.Random(-seed)
        self.offset_s = {node: self.clocks.uniform(0, 100) for node in nodes}
        hosts = "AB" if nodes == "AB" else self.random.choice(["AB", "ABC"])
        self.announced_s: dict[tuple[str, tuple[str, str]], float] = {}
        """The time at which a node has last heard the announcement of a replica."""
        self.replicas: dict[str, StoredPartitions] = {}
        for node in nodes:
            file = self.open(self.path(node))
            if node in hosts:
                StoredPartitions.found(file, 1)
            self.replicas[node] = self.stored(node, file, self.time(node) - 10)
        self.record = PartitionRecord(1, 1, tuple(self.replicas[node].id for node in hosts), tuple(hosts))
        self.up, self.paused, self.cut = set(nodes), set(), set()
        self.inbox: dict[str, list] = {node: [] for node in nodes}
        self.seen_s: dict[tuple[str, str], float] = {}
        self.invoked: dict[int, tuple[float, str, tuple[str, ...]]] = {}
        self.result: dict[int, tuple[float, str, Any]] = {}
        self.faults: Counter[str] = Counter()
        self.feed = Feed()
        self.snapshots = random.Random(-1 - seed) if snapshots else None
        self.older: set[str] = set()
        """The nodes whose file is an older copy, and that have not replaced it yet."""

    def path(self, node: str) -> Path:
        self.files += 1
        return self.folder / f"{node}{self.files}.db"

    def open(self, path: Path) -> TableFile:
        return TableFile(path, is_durable=False, recent_max=RECENT_MAX)

    def stored(self, node: str, file: TableFile, now_s: float) -> StoredPartitions:
        def announced_s(replica: tuple[str, str]) -> float:
            return self.announced_s.get((node, replica), -1_000) + self.offset_s[node]

        return StoredPartitions(node, file, 1, now_s, announced_s=announced_s)

    def time(self, node: str) -> float:
        """Return the time on the clock of a node."""
        return self.now + self.offset_s[node]

    def at(self, when: float, *event: object) -> None:
        heapq.heappush(self.queue, (when, self.random.random(), event))

    def linked(self, one: str, other: str) -> bool:
        return frozenset((one, other)) not in self.cut

    def reaches_store(self, node: str) -> bool:
        if self.nodes == "AB":
            return node == "A" or (self.linked("A", "B") and "A" in self.up - self.paused)
        return any(self.linked(node, other) for other in self.nodes if other != node)

    def publish(self) -> None:
        for node in self.nodes:
            if self.reaches_store(node):
                self.at(self.now + 0.01 + self.random.expovariate(10), "record", node, self.record)

    def run(self) -> Counter[str]:
        times = {"QUIESCE_AFTER_S": self.quiesce_after_s, "QUIESCENCE_S": QUIESCENCE_S}
        with mock.patch.multiple(partition, PAGE_ROWS=PAGE_ROWS, TOMBSTONE_RETENTION_S=TOMBSTONE_RETENTION_S, **times):
            return self.play()

    def play(self) -> Counter[str]:
        self.schedule()
        while self.queue:
            self.now, _, (kind, *arguments) = heapq.heappop(self.queue)
            if self.now > END_S:
                break
            getattr(self, f"on_{kind}")(*arguments)
        wrong = check(self)
        for stored in self.replicas.values():
            stored.file.close()
        return wrong

    def schedule(self) -> None:
        choice, uniform = self.random.choice, self.random.random
        for node in self.nodes:
            self.at(0, "record", node, self.record)
            self.at(uniform() * 0.25, "tick", node)
        self.at(0.3, "supervise")
        self.at(2, "feed")
        self.at(0.5, "client", "append", ("p",))
        kinds = [("append", "ab"), ("append", "a"), ("append", "b"), ("append", "c"), ("append", "d")]
        for _ in range(110):
            kind, keys = choice([*kinds, ("read", "ab"), ("read", "c"), ("peek", "c"), ("peek", "a"), ("peek", "p")])
            self.at(1 + uniform() * (QUIET_S + 5), "client", kind, tuple(keys))
        for number in range(6):
            when = 1 + uniform() * (QUIET_S - 10)
            self.at(when, "client", "append", (f"x{number}",))
            self.at(when + 4.5 + uniform() * 5, "client", "delete", (f"x{number}",))
        for _ in range(self.random.randrange(2, 7)):
            fault = choice(["pause", "pause", "kill", "isolate", "cut", "move", "erase"])
            when, length = 2 + uniform() * (QUIET_S - 14), choice([0.5, 2, 4, 8]) * (0.7 + uniform() * 0.6)
            self.at(when, fault, choice(self.nodes), choice(self.nodes), when + length)
        self.at(QUIET_S, "heal")
        if self.snapshots is not None:
            older = self.snapshots.sample([node for node in self.nodes if self.nodes != "AB" or node != "A"], 1)
            if self.nodes == "ABC" and self.snapshots.random() < 0.3:
                older = self.snapshots.sample(self.nodes, 2)
            self.at(self.snapshots.uniform(2, 20), "snapshot", older, self.snapshots.random() < 0.6)

    # -- events --------------------------------------------------------------------------------------------------------

    def deliver(self, node: str, method: str, *arguments: Any) -> None:
        if node not in self.up:
            return
        if node in self.paused:
            self.inbox[node].append((method, *arguments))
            return
        for _, effect in self.replicas[node].handle([(0, method, arguments)], self.time(node)):
            self.follow(node, effect)

    def follow(self, node: str, effect: Effect) -> None:
        if isinstance(effect, Send):
            message = read_message(json.loads(json.dumps(write_message(effect.message))))
            is_lost = self.now < QUIET_S and self.random.random() < 0.04
            if self.linked(node, effect.node) and not is_lost:
                for _ in range(2 if self.random.random() < 0.02 else 1):
                    self.at(self.now + 0.005 + self.random.expovariate(20), "message", effect.node, message)
        elif isinstance(effect, ClientReply) and effect.request < 0:
            if effect.outcome == "ok":
                self.feed.take(effect.request, effect.result)
        elif isinstance(effect, ClientReply):
            self.result.setdefault(effect.request, (self.now, effect.outcome, effect.result))
        elif isinstance(effect, Propose) and self.reaches_store(node):
            self.at(self.now + 0.01 + self.random.expovariate(5), "propose", effect.record, self.replicas[node].id)
            if self.now < QUIET_S - 12 and self.random.random() < 0.05:  # the worst moment for a crash
                self.at(self.now, "kill", node, node, self.now + 0.5)
                self.at(self.now + 0.01, "isolate", node, node, self.now + 7)
        elif isinstance(effect, ReplaceFile):
            self.older.add(node)
            self.up.discard(node)
            self.at(self.now, "start", node)
        elif isinstance(effect, FetchRecord) and self.reaches_store(node):
            self.at(self.now + 0.02, "record", node, self.record)

    def on_message(self, node: str, message: ReplicaMessage) -> None:
        self.deliver(node, "receive", message)

    def on_record(self, node: str, record: PartitionRecord) -> None:
        self.deliver(node, "receive_record", record)

    def on_tick(self, node: str) -> None:
        if node in self.up - self.paused:
            if not self.replicas[node].partitions[0].is_quiescent(self.time(node)):
                self.deliver(node, "tick")
            for other in self.up - self.paused:
                if self.linked(node, other):
                    self.announced_s[other, self.replicas[node].id] = self.now
            if self.reaches_store(node):
                self.seen_s[self.replicas[node].id] = self.now
        self.at(self.now + 0.25, "tick", node)

    def change(self, record: PartitionRecord | None) -> None:
        if record is not None and record.revision == self.record.revision + 1:
            self.record = record
            self.publish()

    def on_supervise(self) -> None:
        if self.nodes != "AB" or "A" in self.up - self.paused:
            self.change(next_record(self.record, lambda replica: self.now - self.seen_s.get(replica, 0) < SILENCE_S))
        if self.random.random() < 0.5:
            self.publish()
        self.at(self.now + 0.5, "supervise")

    def on_propose(self, record: PartitionRecord, by: tuple[str, str]) -> None:
        if by in [stored.id for stored in self.replicas.values()] and by[0] not in self.older:
            self.change(record)

    def on_client(self, kind: str, keys: tuple[str, ...], node: str = "") -> None:
        number = len(self.invoked)
        node = node or (self.record.owner[0] if self.random.random() < 0.75 else self.random.choice(self.nodes))
        if kind == "peek":
            self.invoked[number] = (self.now, "read", keys)
            if node in self.up - self.paused:
                with suppress(LookupError):
                    row = self.replicas[node].read_at(0, keys[0], self.time(node))
                    value = tuple(json.loads(row.value)) if row and row.value else None
                    self.result[number] = (self.now, "ok", (value,))
            return
        self.invoked[number] = (self.now, kind, keys)

        def work(rows: RowStore, end: int) -> tuple[list[Row], Any, int]:
            found = [rows.get(key) for key in keys]
            values = [tuple(json.loads(row.value)) if row and row.value else None for row in found]
            if kind == "read":
                return [], values, max([0, *(row.sequence for row in found if row)])
            changed = []
            for place, (key, value) in enumerate(zip(keys, values, strict=True), 1):
                new = json.dumps([*(value or ()), number]) if kind == "append" else None
                changed.append(Row(key, end + place, new))
            return changed, None, end

        self.at(self.now + self.random.expovariate(20), "execute", node, number, work)

    def on_feed(self) -> None:
        """Let a feed read the next changes."""
        if self.random.random() < 0.8:
            self.feed.request -= 1
            self.deliver(self.record.owner[0], "read_changes", self.feed.request, self.feed.position)
        self.at(self.now + self.random.choice([0.05, 0.3, 0.3, 4]), "feed")

    def on_execute(self, node: str, number: int, work: Any) -> None:
        self.deliver(node, "execute", number, work)

    # -- faults --------------------------------------------------------------------------------------------------------

    def on_pause(self, node: str, _: str, until: float) -> None:
        if node in self.up:
            self.faults["pause"] += 1
            self.paused.add(node)
            self.at(until, "resume", node)

    def on_resume(self, node: str) -> None:
        if node in self.paused:
            self.paused.discard(node)
            events, self.inbox[node] = self.inbox[node], []
            for event in events:
                self.deliver(node, *event)

    def on_kill(self, node: str, _: str, until: float) -> None:
        if node in self.up - self.paused:
            self.faults["kill"] += 1
            self.up.discard(node)
            self.at(until, "start", node)

    def on_erase(self, node: str, _: str, until: float) -> None:
        """Lose a disk, once, and not the last one that has everything."""
        others = [each for each in self.record.active if each[0] != node and each == self.replicas[each[0]].id]
        holders = [each for each in others if each[0] in self.up - self.older]
        if node not in self.up - self.paused or not holders or (self.nodes == "AB" and node == "A"):
            return
        if not self.faults["erase"]:
            self.faults["erase"] += 1
            self.replicas[node].file.close()
            self.replicas[node] = self.stored(node, self.open(self.path(node)), self.time(node))
            self.up.discard(node)
            self.at(until, "start", node)

    def on_snapshot(self, nodes: Sequence[str], everybody_stops: bool) -> None:
        assert self.snapshots is not None
        saved = [(node, files_of(self.replicas[node])) for node in nodes]
        self.at(self.now + self.snapshots.uniform(1, 20), "restore", saved, everybody_stops)

    def on_restore(self, saved: Sequence[tuple[str, Mapping[Path, bytes]]], everybody_stops: bool) -> None:
        """Stop some nodes or all, bring the disks of some back, and start all in any order."""
        assert self.snapshots is not None
        older = {node for node, _ in saved}
        if not any(each == self.replicas[each[0]].id for each in self.record.active if each[0] not in older):
            return  # the last copy of everything would be lost
        self.faults["restore"] += 1
        for node in self.nodes if everybody_stops else sorted(older):
            self.paused.discard(node)
            self.up.discard(node)
            self.at(self.now + self.snapshots.choice([0.1, 0.5, 4]) * self.snapshots.random(), "start", node)
        for node, contents in saved:
            self.replicas[node].file.close()
            for path in files_of(self.replicas[node]):
                path.unlink()
            for path, content in contents.items():
                path.write_bytes(content)
            file = self.open(next(path for path in contents if path.suffix == ".db"))
            self.replicas[node] = self.stored(node, file, self.time(node))
        self.older |= older if self.notices_older_copies else set()

    def replace_older_copy(self, node: str, file: TableFile) -> None:
        """Make the file of a node a new one, as `KeyedTables` does when it opens an older copy."""
        self.files += 1
        id_ = f"{node}-{self.files}"
        self.change(without_older_copy(self.record, node, id_))
        file.begin_again(id_, {0: self.record} if self.record.owner == (node, id_) else {})
        self.older.discard(node)

    def on_start(self, node: str) -> None:
        if node in self.older and node not in self.up and not self.reaches_store(node):
            self.at(self.now + 0.25, "start", node)
        elif node not in self.up:
            self.up.add(node)
            self.inbox[node] = []
            self.offset_s[node] = self.clocks.uniform(0, 100)  # its machine has started again
            self.replicas[node].file.close()
            file = self.open(self.replicas[node].file.path)
            if node in self.older:
                self.replace_older_copy(node, file)
            self.replicas[node] = self.stored(node, file, self.time(node))

    def on_isolate(self, node: str, _: str, until: float) -> None:
        self.faults["isolate"] += 1
        links = {frozenset((node, other)) for other in self.nodes if other != node}
        self.cut |= links
        self.at(until, "join", links)

    def on_cut(self, node: str, other: str, until: float) -> None:
        if node != other:
            self.faults["cut"] += 1
            self.cut.add(frozenset((node, other)))
            self.at(until, "join", {frozenset((node, other))})

    def on_join(self, links: set[frozenset[str]]) -> None:
        self.cut -= links

    def on_move(self, *_: object) -> None:
        if self.nodes == "ABC":
            self.faults["move"] += 1
            nodes = self.random.choice([("A", "B"), ("B", "C"), ("A", "C"), ("A", "B", "C")])
            self.change(self.record.change(nodes=nodes))

    def on_heal(self) -> None:
        self.cut.clear()
        for node in self.nodes:
            self.at(self.now, "resume", node)
            self.at(self.now, "start", node)


class Feed:
    """A copy of the partition that is made from its changes."""

    def __init__(self) -> None:
        self.request = -1
        self.position = FeedPosition()
        self.rows: dict[str, str] = {}

    def take(self, request: int, changes: PartitionChanges) -> None:
        if request != self.request:
            return  # the response to an earlier position
        self.request -= 1
        if changes.begins_again:
            self.rows.clear()
        self.position = changes.position
        for row in changes.rows:
            if row.value is None:
                self.rows.pop(row.key, None)
            else:
                self.rows[row.key] = row.value


def files_of(stored: StoredPartitions) -> Mapping[Path, bytes]:
    """Return the file of a replica with everything beside it."""
    path = stored.file.path
    return {each: each.read_bytes() for each in path.parent.glob(f"{path.stem}.*") if "-shm" not in each.name}


def check(run: TableSimulation) -> Counter[str]:
    """Compare the results that clients got with the rows at the end. Return a number for each kind of error."""
    wrong: Counter[str] = Counter()
    states = []
    for node, file in run.record.active:
        stored = run.replicas[node]
        if stored.id == (node, file):
            rows = stored.file.rows(0).page("", -1)
            states.append({row.key: (row.sequence, row.value) for row in rows if row.value is not None})
    final = {key: tuple(json.loads(value)) for key, (_, value) in states[0].items()} if states else {}
    wrong["not healed"] += len(states) != len(run.record.nodes)
    wrong["replicas differ"] += any(state != states[0] for state in states)
    wrong["feed differs"] += {key: tuple(json.loads(value)) for key, value in run.feed.rows.items()} != final
    told = {number: outcome for number, (_, outcome, _) in run.result.items()}
    acknowledged = [
        (run.result[number][0], number, keys)
        for number, (_, kind, keys) in run.invoked.items()
        if kind == "append" and told.get(number) == "ok"
    ]
    for _, number, keys in acknowledged:
        if not keys[0].startswith("x"):
            wrong["acknowledged write lost"] += any(number not in final.get(key, ()) for key in keys)
    for number, (_, kind, keys) in run.invoked.items():
        there = [number in final.get(key, ()) for key in keys]
        if kind == "append":
            wrong["half a transaction written"] += any(there) and not all(there)
            wrong["refused write applied"] += told.get(number) == "refused" and any(there)
        elif kind == "delete" and told.get(number) == "ok":
            was_there = any(keys == other for _, _, other in acknowledged)
            wrong["deleted key came back"] += was_there and keys[0] in final
    check_reads(run, final, acknowledged, wrong)
    return wrong + Counter()


def check_reads(run: TableSimulation, final: dict, acknowledged: list, wrong: Counter[str]) -> None:
    """Check that reads never miss what was acknowledged before, go backwards, or show what vanishes later."""
    reads = sorted(
        (run.result[number][0], started, keys, run.result[number][2])
        for number, (started, kind, keys) in run.invoked.items()
        if kind == "read" and number in run.result and run.result[number][1] == "ok"
    )
    pairs = {number for number, (_, kind, keys) in run.invoked.items() if kind == "append" and len(keys) == 2}
    longest: dict[str, list[tuple[float, int]]] = {}
    for ended, started, keys, values in reads:
        for key, value in zip(keys, values, strict=True):
            seen, before = value or (), [number for at, number, to in acknowledged if at < started and key in to]
            wrong["existing key missing"] += value is None and bool(before)
            wrong["read value vanished"] += final.get(key, ())[: len(seen)] != seen
            wrong["stale read"] += any(number not in seen for number in before)
            earlier = [length for at, length in longest.get(key, []) if at < started]
            wrong["reads go backwards"] += bool(earlier) and max(earlier) > len(seen)
            longest.setdefault(key, []).append((ended, len(seen)))
        if len(keys) == 2:
            first, second = (set(value or ()) & pairs for value in values)
            wrong["half a transaction read"] += first != second
