"""Keyed tables on three nodes in simulated time: every node serves every key, and the death of one loses nothing."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from app_framework.cluster.state.links import Links
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.storage.errors import DatabaseWriteError
from app_framework.tables.errors import PartitionUnavailableError, SeveralPartitionsError, UnclearOutcomeError
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.tables.record import TableSettings
from app_framework.tables.replicas import TICK_S
from app_framework.testing.virtual_time import LoopClock
from tests.examples import sample
from tests.tables.hive import Hive, do, hive, simulate, value
from tests.tables.simulation import QUIET_S, TableSimulation


@pytest.mark.slow
def test_an_entry_that_one_node_takes_is_read_on_another(tmp_path: Path) -> None:
    """And the keys are spread evenly within seconds."""

    async def main() -> None:
        async with hive(tmp_path, partitions=64) as nodes:
            a, b, c = nodes.nodes.values()
            await do(b, "insert", "entry", value="thisismyentry")
            assert await value(c, "entry") == "thisismyentry"
            assert await nodes.until(nodes.is_stable) < 20
            owned = Counter(each.owner[0] for each in nodes.partitions())
            assert sorted(owned.values()) == [21, 21, 22]
            assert await value(a, "entry") == "thisismyentry"

    simulate(main)


@pytest.mark.slow
def test_the_death_of_a_node_loses_nothing(tmp_path: Path) -> None:
    """All keys are readable within five seconds, and a key is never reported as missing."""

    async def main() -> None:
        async with hive(tmp_path) as nodes:
            a, b, c = nodes.nodes.values()
            for number in range(100):
                await do((a, b, c)[number % 3], "put", f"k{number}", value=number)
            await nodes.until(nodes.is_stable)
            await nodes.stop("b")
            began = asyncio.get_running_loop().time()
            found = await asyncio.gather(*(value(c, f"k{number}") for number in range(100)))
            assert found == list(range(100))
            assert asyncio.get_running_loop().time() - began < 5
            await do(a, "put", "k7", value=70)
            await nodes.start("b")
            await nodes.until(nodes.is_stable)
            assert await value(nodes.nodes["b"], "k7") == 70

    simulate(main)


@pytest.mark.slow
def test_a_planned_stop_refuses_nothing_and_delays_nothing_for_long(tmp_path: Path) -> None:
    """Nor does the return of the node, if writes have an id. Without one, an undecided write would fail."""

    async def main() -> None:
        async with hive(tmp_path) as nodes:
            loop, left = asyncio.get_running_loop(), nodes.nodes["b"]
            await do(left, "put", "k0", value=0)
            await nodes.until(nodes.is_stable)

            async def write(first: int, count: int, **options: str) -> float:
                slowest_s = 0.0
                for number in range(first, count, 2):
                    began_s, key = loop.time(), f"{count}k{number}"
                    named = {name: f"{value}{key}" for name, value in options.items()}
                    await nodes.nodes["ac"[number % 2]].execute(
                        "entries", [{"do": "put", "key": key, "value": 1}], **named
                    )
                    slowest_s = max(slowest_s, loop.time() - began_s)
                    await asyncio.sleep(0.05)
                return slowest_s

            writers = [asyncio.create_task(write(first, 300)) for first in range(2)]
            await asyncio.sleep(1)
            await left.leave()
            assert all("b" not in dict(each.active) for each in nodes.partitions())
            assert await value(left, "k0") == 0, "it still forwards requests"
            await nodes.stop("b")
            assert max(await asyncio.gather(*writers)) < 2
            nodes.starting.add("b")
            writers = [asyncio.create_task(write(first, 800, request_id="id-")) for first in range(2)]
            await nodes.start("b")
            await nodes.until(lambda: all("b" in dict(each.active) for each in nodes.partitions() if "b" in each.nodes))
            await asyncio.sleep(5)
            assert "b" not in {each.owner[0] for each in nodes.partitions()}, "it has other work to do"
            nodes.starting.clear()
            await nodes.until(nodes.is_stable)
            assert not any(writer.done() for writer in writers)
            assert max(await asyncio.gather(*writers)) < 2

    simulate(main)


@pytest.mark.slow
def test_a_node_with_the_only_complete_copy_does_not_stop_before_another_one_has_it(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path) as nodes:
            await do(nodes.nodes["a"], "put", "k", value=0)
            await nodes.until(nodes.is_stable)
            await nodes.stop("b")
            await nodes.until(lambda: all("b" not in dict(each.active) for each in nodes.partitions()))
            for number in range(100):
                await do(nodes.nodes["a"], "put", f"k{number}", value=0)
            nodes.network.faults("a", "b", delay_s=0.5)
            await nodes.start("b")
            await asyncio.sleep(1)
            assert any(len(each.active) == 1 and "b" in each.nodes for each in nodes.partitions()), "b still copies"
            await nodes.nodes["a"].leave()
            assert all("a" not in dict(each.active) for each in nodes.partitions())

    simulate(main)


@pytest.mark.slow
def test_other_nodes_go_on_without_one_whose_disk_is_full(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with hive(tmp_path) as nodes:
            loop = asyncio.get_running_loop()
            await do(nodes.nodes["a"], "put", "k", value=0)
            await nodes.until(nodes.is_stable)
            (full,) = (each.file for each in nodes.nodes["b"].owned._replicas.values())

            @contextmanager
            def full_disk() -> Iterator[None]:
                raise DatabaseWriteError(str(full.path), "database or disk is full")
                yield

            monkeypatch.setattr(full, "transaction", full_disk)
            monkeypatch.setattr("app_framework.tables.replicas.diagnose_disk", lambda *_: "it is full")
            began_s = loop.time()
            for number in range(100):
                await nodes.nodes["ac"[number % 2]].execute(
                    "entries", [{"do": "put", "key": f"k{number}", "value": number}], request_id=f"id-{number}"
                )
            assert loop.time() - began_s < 10
            assert all("b" not in dict(each.active) for each in nodes.partitions())
            monkeypatch.undo()
            await nodes.until(nodes.is_stable)
            assert await value(nodes.nodes["b"], "k99") == 99

    simulate(main)


@pytest.mark.slow
def test_operations_outlast_an_owner_that_does_not_respond(tmp_path: Path) -> None:
    """They go to the next owner within their time limit, and a change with an id is made once."""

    async def main() -> None:
        async with hive(tmp_path) as nodes:
            a = nodes.nodes["a"]
            for number in range(40):
                await do(a, "put", f"k{number}", value=number)
            await nodes.until(nodes.is_stable)
            await asyncio.sleep(6)  # the leader has heard of all nodes
            nodes.network.split("ac", "b", silent=True)

            async def add(number: int) -> None:
                await a.execute("entries", [{"do": "add", "key": f"k{number}", "value": 100}], request_id=f"r{number}")

            found = await asyncio.gather(*(value(a, f"k{n}") for n in range(20)), *map(add, range(20, 40)))
            assert found[:20] == [*range(20)]
            assert [await value(a, f"k{n}") for n in range(20, 40)] == [*range(120, 140)]

    simulate(main)


@pytest.mark.slow
def test_without_copies_the_keys_of_a_dead_node_are_unavailable_and_not_missing(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, copies=1, partitions=8) as nodes:
            a = nodes.nodes["a"]
            for number in range(16):
                await do(a, "put", f"k{number}", value=number)
            await nodes.until(nodes.is_stable)
            record = a.records["entries"]
            lost = {n for n in range(16) if record.partitions[record.partition_of(f"k{n}")].owner[0] == "c"}
            assert 0 < len(lost) < 16
            await nodes.stop("c")
            for number in range(16):
                if number in lost:
                    with pytest.raises(PartitionUnavailableError, match="on node 'c', which does not respond"):
                        await value(a, f"k{number}")
                else:
                    assert await value(a, f"k{number}") == number
            await nodes.start("c")
            assert await value(a, f"k{min(lost)}") == min(lost)

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize(("timeout_s", "waited_s"), [(None, 5.0), (1.23, 1.23), (0.1, 0.1), (0, 0.05)])
def test_operations_wait_for_an_owner_as_long_as_they_may(tmp_path: Path, timeout_s: float, waited_s: float) -> None:
    """A short time limit still permits one attempt."""

    async def main() -> None:
        async with hive(tmp_path, copies=1, partitions=8) as nodes:
            a, loop = nodes.nodes["a"], asyncio.get_running_loop()
            await do(a, "put", "k", value=1)
            await nodes.until(nodes.is_stable)
            record = a.records["entries"]
            keys = {record.partitions[record.partition_of(f"k{n}")].owner[0]: f"k{n}" for n in range(99)}
            await do(a, "put", keys["b"], value=1)
            await nodes.stop("c")
            await a.execute("entries", [{"do": "put", "key": keys["b"], "value": 2}], timeout_s=timeout_s)
            began_s = loop.time()
            with pytest.raises(PartitionUnavailableError):
                await a.execute("entries", [{"do": "get", "key": keys["c"]}], timeout_s=timeout_s)
            assert loop.time() - began_s == pytest.approx(waited_s, abs=1e-6)

    simulate(main)


def test_a_node_that_is_cut_off_does_not_say_of_itself_that_it_does_not_respond(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, copies=2, partitions=8) as nodes:
            a = nodes.nodes["a"]
            await do(a, "put", "k", value=1)
            await nodes.until(nodes.is_stable)
            record = a.records["entries"]
            key = next(f"k{n}" for n in range(99) if record.partitions[record.partition_of(f"k{n}")].owner[0] == "a")
            nodes.network.split("a", "bc")
            await asyncio.sleep(10)
            with pytest.raises(PartitionUnavailableError, match="'a', which cannot reach the other nodes that have it"):
                await do(a, "get", key)
            nodes.links = Links(majority=frozenset("bc"))  # it cannot know whether they have died
            with pytest.raises(PartitionUnavailableError, match="start b or c, or use one of them if it still runs"):
                await do(a, "get", key)

    simulate(main)


async def owner_without_its_copy(nodes: Hive) -> str:
    """Cut off the other copy of a key of node a, while the store cannot remove that copy. Return the key."""
    a = nodes.nodes["a"]
    await do(a, "put", "k", value=1)
    await nodes.until(nodes.is_stable)
    record = a.records["entries"]
    copies = {f"k{n}": record.partitions[record.partition_of(f"k{n}")].nodes for n in range(99)}
    key = next(key for key, names in copies.items() if names == ("a", "c"))
    await do(a, "put", key, value=1)
    nodes.is_electing = True
    nodes.network.split("ab", "c", silent=True)
    replicas = a.owned._replicas["entries"]
    await nodes.until(lambda: not replicas.serves(record.partition_of(key)))  # the lease for reads is over
    return key


@pytest.mark.slow
@pytest.mark.parametrize("asked", ["a", "b"], ids=["the owner", "another node"])
@pytest.mark.parametrize(
    ("operation", "request_id", "error", "waited_s"),
    [
        ({"do": "add", "value": 1}, "once", UnclearOutcomeError, 5.0),
        ({"do": "get"}, "", PartitionUnavailableError, 5.0),
        ({"do": "add", "value": 1}, "", UnclearOutcomeError, 4.0),  # nobody may send it again
        ({"do": "insert", "value": 1}, "", PartitionUnavailableError, 4.0),  # the key exists, so nothing was written
    ],
)
def test_an_owner_that_lacks_a_copy_says_in_time_whether_a_change_may_count(
    tmp_path: Path, asked: str, operation: dict[str, Any], request_id: str, error: type[Exception], waited_s: float
) -> None:
    async def main() -> None:
        async with hive(tmp_path, copies=2) as nodes:
            key, loop = await owner_without_its_copy(nodes), asyncio.get_running_loop()
            began_s = loop.time()
            with pytest.raises(error):
                await nodes.nodes[asked].execute("entries", [{**operation, "key": key}], request_id=request_id)
            assert waited_s - 1e-6 <= loop.time() - began_s <= min(waited_s + TICK_S, 5.0) + 1e-6

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize("asked", ["a", "b"], ids=["the owner", "another node"])
def test_a_change_with_an_id_outlasts_an_election_that_ends_in_its_last_second(tmp_path: Path, asked: str) -> None:
    async def main() -> None:
        async with hive(tmp_path, copies=2) as nodes:
            key = await owner_without_its_copy(nodes)
            asyncio.get_running_loop().call_later(4.4, setattr, nodes, "is_electing", False)
            await nodes.nodes[asked].execute("entries", [{"do": "add", "key": key, "value": 1}], request_id="once")
            assert await value(nodes.nodes[asked], key) == 2

    simulate(main)


@pytest.mark.slow
def test_a_node_that_is_added_gets_its_share_without_a_failed_read(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "ab") as nodes:
            a = nodes.nodes["a"]
            for number in range(60):
                await do(a, "put", f"k{number}", value=number)
            await nodes.until(nodes.is_stable)
            before = nodes.partitions()
            await nodes.start("c")
            await nodes.until(lambda: nodes.partitions() != before)
            while not nodes.is_stable():
                assert await asyncio.gather(*(value(a, f"k{n}") for n in range(60))) == list(range(60))
                await asyncio.sleep(0.1)
            moved = sum(len({*new.nodes} - {*old.nodes}) for new, old in zip(nodes.partitions(), before, strict=True))
            assert moved == 8

    simulate(main)


@pytest.mark.slow
def test_operations_return_what_they_replaced_and_refuse_what_does_not_fit(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "ab", partitions=4) as nodes:
            a, b = nodes.nodes.values()
            assert (await do(a, "insert", "k", value=1))["entry"]["value"] == 1
            assert (await do(b, "insert", "k", value=2))["code"] == "ALREADY_EXISTS"
            assert (await do(b, "update", "other", value=2))["code"] == "NOT_FOUND"
            swapped = await do(b, "cas", "k", expected=1, value=10)
            assert (swapped["before"]["value"], swapped["entry"]["value"]) == (1, 10)
            refused = await do(a, "cas", "k", expected=1, value=11)
            assert (refused["code"], refused["entry"]["value"]) == ("CONCURRENCY", 10)
            await asyncio.gather(*(do((a, b)[n % 2], "add", "visits", value=1) for n in range(200)))
            assert await value(a, "visits") == 200
            await do(a, "put", "short", value="x", **{"expires-in": 0.5})
            assert await value(b, "short") == "x"
            await asyncio.sleep(0.5)
            assert await value(b, "short") is None
            assert (await do(a, "remove", "k"))["before"]["value"] == 10
            assert await value(b, "k") is None

    simulate(main)


def test_a_transaction_covers_one_partition(tmp_path: Path) -> None:
    """Two entries of one partition change together, and others are refused by name."""

    async def main() -> None:
        async with hive(tmp_path, "a", partitions=4) as nodes:
            a = nodes.nodes["a"]
            await do(a, "put", "k0", value=0)
            record = a.records["entries"]
            together = [f"k{n}" for n in range(50) if record.partition_of(f"k{n}") == record.partition_of("k0")][:2]
            other = next(f"k{n}" for n in range(50) if record.partition_of(f"k{n}") != record.partition_of("k0"))
            await a.execute("entries", [{"do": "put", "key": key, "value": 5} for key in together])
            assert [await value(a, key) for key in together] == [5, 5]
            refused = await a.execute(
                "entries",
                [{"do": "put", "key": together[0], "value": 6}, {"do": "insert", "key": together[1], "value": 6}],
            )
            assert (refused["code"], refused["at"]) == ("ALREADY_EXISTS", 1)
            assert await value(a, together[0]) == 5
            with pytest.raises(SeveralPartitionsError, match="belong to several partitions"):
                await a.execute("entries", [{"do": "put", "key": key, "value": 1} for key in (together[0], other)])

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "sender"),
    [
        ({"copies": 1}, "a"),
        ({"copies": 2}, "a"),
        ({"copies": 2}, "b"),
        ({"copies": 3}, "b"),
        ({"on_split": "available", "storage": "disk"}, "b"),
        ({"policy": "consensus", "storage": "disk"}, "b"),
    ],
)
def test_a_transaction_that_is_refused_after_some_changes_says_so_at_once(
    tmp_path: Path, settings: Mapping[str, Any], sender: str
) -> None:
    """With any number of copies, and on any node. No node is blamed, and nothing of it is written."""

    async def main() -> None:
        async with hive(tmp_path, partitions=1, **settings) as nodes:
            tables = nodes.nodes[sender]
            await do(tables, "put", "k", value=1)
            await do(tables, "put", "short", value=1, **{"expires-in": 0.5})
            await asyncio.sleep(10)  # all copies are there
            for first, refused, code in (
                ({"do": "put", "key": "k", "value": 2}, {"do": "insert", "key": "k", "value": 3}, "ALREADY_EXISTS"),
                (
                    {"do": "add", "key": "n", "value": 1},
                    {"do": "cas", "key": "n", "expected": 9, "value": 3},
                    "CONCURRENCY",
                ),
                ({"do": "put", "key": "t", "value": "text"}, {"do": "add", "key": "t", "value": 1}, "CONFLICT"),
                ({"do": "remove", "key": "k"}, {"do": "update", "key": "k", "value": 3}, "NOT_FOUND"),
                ({"do": "get", "key": "short"}, {"do": "tag", "key": "short", "tags": ["a"]}, "NOT_FOUND"),
            ):
                began = asyncio.get_running_loop().time()
                found = await tables.execute("entries", [first, refused])
                assert isinstance(found, dict), found
                assert (found["code"], found["at"]) == (code, 1)
                assert asyncio.get_running_loop().time() - began < 1
            assert [await value(tables, key) for key in ("k", "n", "t")] == [1, None, None]

    simulate(main)


@pytest.mark.slow
def test_tables_come_along_when_nodes_form_a_cluster(tmp_path: Path) -> None:
    """Both had a table `entries`. The second one gets another name, and no entry is lost."""

    async def get(tables: KeyedTables, table: str, key: str) -> object:
        return await tables.get(table, key)

    async def main() -> None:
        few = TableSettings(partitions=8)
        for node in "ab":
            (tmp_path / node).mkdir()
            store = LocalConsensusStore(tmp_path / node / "decisions.db")
            alone = KeyedTables(node, tmp_path / node, lambda store=store: store, clock=LoopClock(), default=few)
            for settings in (replace(few, copies=1), TableSettings(policy="consensus", partitions=2)):
                await alone.create(f"{node}-{settings.policy}", settings)
                await alone.execute(f"{node}-{settings.policy}", [{"do": "put", "key": "k", "value": node}])
            await do(alone, "put", "k", value=node)
            await alone.close()
        async with hive(tmp_path, "ab") as nodes:
            a, b = nodes.nodes["a"], nodes.nodes["b"]
            await nodes.until(lambda: len(a.records) == len(b.records) == 6)
            (renamed,) = [name for name in a.records if name.startswith("entries-")]
            await nodes.until(nodes.is_stable)
            for tables in (a, b):
                assert {await get(tables, "entries", "k"), await get(tables, renamed, "k")} == {"a", "b"}
                for node in "ab":
                    assert await get(tables, f"{node}-partitioned", "k") == node
                    assert await get(tables, f"{node}-consensus", "k") == node
            await do(b, "put", "k", value="new")
            await nodes.stop("b")
            b = await nodes.start("b")
            assert await get(b, "entries", "k") == "new"
            assert len(b.records) == 6

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize("nodes", ["ABC", "AB"])
@pytest.mark.parametrize("seed", sample(6, [3, 12, 4, 9, 10, 17, *range(3), *range(5, 9), 11, *range(13, 17), 18, 19]))
def test_histories_of_a_partition_are_right_on_bad_days(tmp_path: Path, seed: int, nodes: str) -> None:
    """No acknowledged write is lost, and no read is stale, with pauses, crashes, splits, lost disks and moves."""
    assert not TableSimulation(seed, tmp_path, nodes=nodes).run()


class PlannedStops(TableSimulation):
    """Every node lets the others take over before it ends."""

    def on_kill(self, node: str, _: str, until: float) -> None:
        self.deliver(node, "leave")
        self.at(self.now + self.clocks.random(), "end", node, until)

    def on_end(self, node: str, until: float) -> None:
        super().on_kill(node, node, until)


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(5, [14, *range(14), *range(15, 20)]))
def test_histories_are_right_with_planned_stops(tmp_path: Path, seed: int) -> None:
    assert not PlannedStops(seed, tmp_path, nodes=("ABC", "AB")[seed % 2]).run()


class HandOvers(TableSimulation):
    """The leader often gives the partition to another active replica, although its owner is alive."""

    def on_supervise(self) -> None:
        super().on_supervise()
        if self.now < QUIET_S and all(node in self.up - self.paused for node, _ in self.record.active):
            owner, *others = self.record.active
            self.change(self.record.change(epoch=self.record.epoch + 1, active=(*others, owner)))


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(4, [0, 3, 4, 5, 1, 2, *range(6, 12)]))
def test_histories_are_right_with_hand_overs(tmp_path: Path, seed: int) -> None:
    assert not HandOvers(seed, tmp_path, nodes=("ABC", "AB")[seed % 2], snapshots=seed % 3 == 0).run()


@pytest.mark.slow
@pytest.mark.parametrize("seed", [5276, 5844])
def test_histories_are_right_on_days_that_were_once_wrong(tmp_path: Path, seed: int) -> None:
    assert not TableSimulation(seed, tmp_path, nodes=("ABC", "AB")[seed % 2]).run()


@pytest.mark.slow
@pytest.mark.parametrize("nodes", ["ABC", "AB"])
@pytest.mark.parametrize("seed", sample(4, [6, 3, 5, 0, 1, 2, 4, 7, 8, 9]))
def test_histories_are_right_although_disks_return_to_earlier_states(tmp_path: Path, seed: int, nodes: str) -> None:
    """One or two nodes get a snapshot back, alone or while all nodes are off."""
    assert not TableSimulation(seed, tmp_path, nodes=nodes, snapshots=True).run()


def test_histories_are_wrong_if_nobody_notices_an_earlier_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(TableSimulation, "notices_older_copies", False)
    assert TableSimulation(6, tmp_path, snapshots=True).run()["acknowledged write lost"]


@pytest.mark.soak
@pytest.mark.parametrize("first", range(0, 21_000, 200))
def test_histories_of_a_partition_are_right_on_thousands_of_bad_days(tmp_path: Path, first: int, choose_seeds) -> None:
    for seed in choose_seeds(first, first + 200):
        folder = tmp_path / str(seed)
        folder.mkdir()
        run = TableSimulation(seed, folder, nodes=("ABC", "AB")[seed % 2], snapshots=seed % 3 == 0)
        assert not run.run(), f"{seed = }"
