"""Whatever happens to nodes and network, a result is that of its versions, or there is none.

What every node held in each of its versions is written down beside it, so that every result can be added up anew.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from datetime import date
from random import Random
from typing import Any

import pytest

from app_framework.database.engine.engine_pool import EnginePool
from app_framework.database.errors import QueryTimeoutError
from app_framework.distribution.serving.masks import MaskReport
from app_framework.errors import ServiceUnavailableError, UserError
from app_framework.olap.errors import QueryError
from app_framework.olap.query import CubeQuery
from app_framework.testing import DataNode, DistributionTestHelper, QueryNode

pytestmark = pytest.mark.slow

REGIONS = [f"r{number}" for number in range(6)]
NODES = ("a", "b", "c")
STEPS = 50

Held = dict[str, int]


def seeds(*known: int) -> list[object]:
    """Return the seeds that are tried every time, and those that `make soak` tries."""
    return [*known, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(300) if seed not in known)]


class BadDay:
    """Three data nodes, a query node, and what happens to them."""

    def __init__(self, distribution: DistributionTestHelper, seed: int) -> None:
        self.dice = Random(seed)
        self.distribution = distribution
        self.held: dict[str, dict[int, Held]] = {}
        self.nodes: dict[str, DataNode] = {}
        for place, name in enumerate(NODES):
            rows = [{"region": region, "revenue": 1} for region in REGIONS[place * 2 : place * 2 + 2]]
            node = distribution.data_node(name, {"sales": rows})
            self.nodes[name] = node
            self.held[name] = {node.version: {str(row["region"]): 1 for row in rows}}
        self.world: QueryNode = distribution.query_node("world", {"app": ["region"]})
        self.left: set[str] = set()

    def run(self, steps: int) -> None:
        """Let so many things happen, then make everything whole."""
        happenings: list[Callable[[], None]] = [
            *(self.add, self.move, self.delete, self.ask, self.ask, self.ask_some, self.ask_partly),
            *(self.kill, self.restart, self.leave, self.come, self.trouble, self.heal, self.restart_world),
        ]
        for _ in range(steps):
            self.dice.choice(happenings)()
            if self.dice.random() < 0.5:
                self.distribution.advance(self.dice.choice([0.01, 0.3, 3.0]))
            else:
                self.distribution.run_ready()
        self.make_whole()

    # -- what happens ------------------------------------------------------------------------------------------------

    def add(self) -> None:
        """Commit rows of regions that no other node has: one that it has, and one that nobody has."""
        name = self.dice.choice(NODES)
        free = [each for each in REGIONS if not any(each in self.now(other) for other in NODES if other != name)]
        self.commit(name, dict.fromkeys(self.dice.sample(free, k=min(2, len(free))), self.dice.randint(1, 9)))

    def move(self) -> None:
        """Commit the rows of a region to another node before they leave the one that has them."""
        source, target = self.dice.sample(NODES, k=2)
        if self.now(source):
            region = self.dice.choice(sorted(self.now(source)))
            self.commit(target, {region: self.now(source)[region]})
            self.remove(source, region)

    def delete(self) -> None:
        """Take a region away."""
        name = self.dice.choice(NODES)
        if self.now(name):
            self.remove(name, self.dice.choice(sorted(self.now(name))))

    def kill(self) -> None:
        """Let a process die, perhaps while it is asked."""
        node = self.nodes[self.dice.choice(NODES)]
        if node.alive:
            asked = self.world.begin(["count"]) if self.dice.random() < 0.5 else None
            self.distribution.kill(node)
            if asked is not None:
                with contextlib.suppress(ServiceUnavailableError, UserError):
                    asked.result()

    def restart(self) -> None:
        """Let a process begin again."""
        node = self.nodes[self.dice.choice(NODES)]
        if not node.alive:
            node._node.start()
            node.open()

    def leave(self) -> None:
        """Let a data cube leave."""
        node = self.nodes[self.dice.choice(NODES)]
        if node.alive:
            node.wait(node.distributed.stop_distribution())
            self.left.add(node.name)

    def come(self) -> None:
        """Let a data cube take part."""
        node = self.nodes[self.dice.choice(NODES)]
        if node.alive:
            node.wait(node.distributed.start_distribution())

    def trouble(self) -> None:
        """Make the network worse."""
        name, kind = self.dice.choice(NODES), self.dice.choice(["delay", "drop", "duplicate", "hold"])
        if kind == "hold":
            self.distribution.hold(name)
        else:
            getattr(self.distribution, kind)(name, 0.3)

    def heal(self) -> None:
        """Make the network whole."""
        for name in NODES:
            self.distribution.release(name)
        self.distribution.heal()

    def restart_world(self) -> None:
        """Let the query node begin again."""
        self.distribution.kill(self.world)
        self.world._node.start()
        self.world.open()

    def ask(self) -> None:
        """Ask for everything."""
        self.check({})

    def ask_some(self) -> None:
        """Ask for some regions."""
        self.check({"region": self.dice.sample(REGIONS, k=2)})

    def ask_partly(self) -> None:
        """Ask for what there is."""
        self.check({}, unavailable="partial")

    # -- what has to hold --------------------------------------------------------------------------------------------

    def check(self, where: dict[str, list[str]], unavailable: str = "fail") -> None:
        """Ask, and add the result up anew from what the nodes held in its versions."""
        try:
            answer = self.world.query(
                ["revenue.sum"],
                ["region"],
                where,
                timeout=self.dice.choice([1, 20]),
                unavailable=unavailable,  # type: ignore[arg-type]
            )
        except ServiceUnavailableError:
            return
        except QueryTimeoutError:
            return
        except QueryError:
            if self.knows_nothing:
                return
            raise
        wanted = where.get("region", REGIONS)
        expected: Held = {}
        misplaced = {e["node"]: e["members"]["region"] for e in answer.missing if e.get("reason") == "misplaced"}
        for name, version in answer.versions.items():
            of_others = {region for other in {*NODES} - {name} for held in self.held[other].values() for region in held}
            assert of_others.issuperset(misplaced.get(name, ())), "a region is misplaced that no other node had"
            counted = {*wanted}.difference(misplaced.get(name, ()))
            held = {region: count for region, count in self.held[name][version].items() if region in counted}
            # The two equal copies of a region that is being moved count once.
            assert all(expected.get(region, count) == count for region, count in held.items()), "unmarked copies differ"
            expected |= held
        assert answer.table == expected
        assert answer.partial == bool(answer.missing)
        marked = {each["node"] for each in answer.missing if "reason" in each}
        assert unavailable == "partial" or all("reason" in each for each in answer.missing), "a silent node is left out"
        for name in set(NODES) - self.left - marked - answer.versions.keys() if unavailable == "fail" else ():
            assert not all(held.keys() & set(wanted) for held in self.held[name].values()), f"{name} is left out"

    @property
    def knows_nothing(self) -> bool:
        """Whether no data cube is there by which the query cube could know a measure."""
        return not any(node.state in ("active", "suspect", "discovering") for node in self.world.nodes.values())

    def make_whole(self) -> None:
        """Heal, start and wait; then everything that does not stand twice is served."""
        self.heal()
        for node in self.nodes.values():
            if not node.alive:
                node._node.start()
                node.open()
            node.wait(node.distributed.start_distribution())
        for region in REGIONS:
            for name in [name for name in NODES if region in self.now(name)][1:]:
                self.remove(name, region)
        self.distribution.advance(10)
        answer = self.world.query(["revenue.sum"], ["region"])
        assert answer.table == {region: count for name in NODES for region, count in self.now(name).items()}
        assert not answer.missing

    # -- beneath -----------------------------------------------------------------------------------------------------

    def now(self, name: str) -> Held:
        """Return what a node holds in its newest version."""
        versions = self.held[name]
        return versions[max(versions)]

    def commit(self, name: str, more: Held) -> None:
        node = self.nodes[name]
        if not node.alive or not more:
            return
        node.add("sales", [{"region": region, "revenue": count} for region, count in more.items()], wait=False)
        now = self.now(name)
        self.held[name][node.version] = now | {region: now.get(region, 0) + count for region, count in more.items()}

    def remove(self, name: str, region: str) -> None:
        node = self.nodes[name]
        if not node.alive:
            return
        node.delete("sales", {"region": region}, wait=False)
        self.held[name][node.version] = {each: count for each, count in self.now(name).items() if each != region}


@pytest.mark.parametrize("seed", seeds(0, 33, 44, 259))
def test_a_result_is_that_of_its_versions_or_there_is_none(seed: int, spare_engines: EnginePool) -> None:
    """Nothing is counted twice, nothing is left out without a word; in the end all of it is there.

    With seed 259, a query comes between the first announcement of a node and its data. With 33 and 44, one comes
    while two nodes have the same region.
    """
    with DistributionTestHelper(seed=seed, engines=spare_engines) as distribution:
        BadDay(distribution, seed).run(STEPS)


class ReplicatedDay(BadDay):
    """Three data nodes of which two hold each region; nothing is committed, but members are masked."""

    def __init__(self, distribution: DistributionTestHelper, seed: int) -> None:
        self.dice = Random(seed)
        self.distribution = distribution
        self.whole = {region: number for number, region in enumerate(REGIONS)}
        self.nodes = {}
        for place, name in enumerate(NODES):
            rows = [
                {"region": region, "revenue": number}
                for region, number in self.whole.items()
                if number % len(NODES) != place
            ]
            self.nodes[name] = distribution.data_node(name, {"sales": rows}, priority=self.dice.choice([None, 1, 2]))
        self.world = distribution.query_node("world", {"app": ["region"]}, data_overlap=True)

    def run(self, steps: int) -> None:
        """Let so many things happen, then make everything whole."""
        happenings: list[Callable[[], None]] = [
            *(self.ask, self.ask, self.ask_some, self.ask_partly, self.ask_partly, self.mask, self.unmask),
            *(self.kill, self.restart, self.trouble, self.heal, self.restart_world),
        ]
        for _ in range(steps):
            self.dice.choice(happenings)()
            self.distribution.advance(self.dice.choice([0.0, 0.01, 0.3, 3.0]))
        self.heal()
        for node in self.nodes.values():
            if node.alive:
                self.distribution.kill(node)
            node._node.start()
            node.open()
        self.distribution.advance(10)
        assert self.world.query(["revenue.sum"], ["region"]).table == self.whole

    def mask(self) -> None:
        """Mask a region on the first node, without waiting for anybody."""
        node = self.nodes["a"]
        if node.alive:
            node._node.living.begin(node.distributed.mask("region", [self.dice.choice(REGIONS)]))

    def unmask(self) -> None:
        """Unmask all of them."""
        node = self.nodes["a"]
        if node.alive:
            node._node.living.begin(node.distributed.unmask("region", REGIONS))

    def check(self, where: dict[str, list[str]], unavailable: str = "fail") -> None:
        """Ask; what is not in the result is reported as missing."""
        question = CubeQuery(
            ["revenue.sum"],
            ["region"],
            where,
            timeout=self.dice.choice([1, 20]),
            unavailable=unavailable,  # type: ignore[arg-type]
        )
        try:
            answer = self.world.ask(question)
        except ServiceUnavailableError, QueryTimeoutError:
            return
        held: list[Any] = [each["members"] for each in answer.missing]
        missing = [region for members in held for region in members.get("region", REGIONS)]
        expected = {region: self.whole[region] for region in where.get("region", REGIONS)}
        assert {**answer.table, **{region: expected[region] for region in missing if region in expected}} == expected
        assert not answer.table.keys() & set(missing) or not all(held)


@pytest.mark.parametrize("seed", seeds(0))
def test_replicas_stand_in_for_each_other_or_there_is_no_result(seed: int, spare_engines: EnginePool) -> None:
    """Every member is counted once, whoever dies, hangs or is masked meanwhile."""
    with DistributionTestHelper(seed=seed, engines=spare_engines) as distribution:
        ReplicatedDay(distribution, seed).run(STEPS)


class MovingDay(BadDay):
    """Three data nodes between which the rows of regions move. Each region has the same revenue, wherever it is.

    Rows are copied, masked where they were, and deleted there when the mask is confirmed. Masks may come first, and a
    region may move back. Several regions move at once, so that one of them often keeps the others from moving.
    """

    def __init__(self, distribution: DistributionTestHelper, seed: int) -> None:
        self.dice = Random(seed)
        self.distribution = distribution
        self.whole = {region: 1 << number for number, region in enumerate(REGIONS)}
        self.levels = self.dice.choice([["region"], ["region"], ["region", "item"]])
        self.owns = {name: set(REGIONS[place * 2 : place * 2 + 2]) for place, name in enumerate(NODES)}
        self.nodes = {
            name: distribution.data_node(name, {"sales": [self.row(region) for region in sorted(regions)]})
            for name, regions in self.owns.items()
        }
        overlap = len(self.levels) == 1 and self.dice.random() < 0.2
        self.world = distribution.query_node("world", {"app": self.levels}, data_overlap=overlap)
        self.masked: dict[tuple[str, str], list[asyncio.Task[MaskReport]]] = {}
        self.hidden: set[str] = set()
        self.first_owns = {name: set(regions) for name, regions in self.owns.items()}

    def row(self, region: str) -> dict[str, object]:
        """Return the only row of a region."""
        return {"region": region, "item": f"item of {region}", "revenue": self.whole[region]}

    def run(self, steps: int) -> None:
        """Let so many things happen, then make everything whole."""
        happenings: list[Callable[[], None]] = [
            *(self.copy, self.copy, self.give_up, self.give_up, self.clean, self.clean, self.move_back, self.touch),
            *(self.hide, self.ask, self.ask, self.ask, self.ask_some, self.ask_partly),
            *(self.kill, self.restart, self.trouble, self.heal, self.heal, self.restart_world),
        ]
        for _ in range(steps):
            self.dice.choice(happenings)()
            self.distribution.advance(self.dice.choice([0.0, 0.0, 0.001, 0.3, 3.0]))
        self.make_whole()

    # -- what happens ------------------------------------------------------------------------------------------------

    def copy(self) -> None:
        """Commit the rows of some regions to another node."""
        target = self.dice.choice(NODES)
        if self.nodes[target].alive:
            others = [each for each in REGIONS if each not in self.owns[target]]
            self.insert(target, self.dice.sample(others, k=min(len(others), self.dice.randint(1, 2))))

    def give_up(self) -> None:
        """Mask a region that another node has too, without waiting for anybody."""
        source, target = self.dice.sample(NODES, k=2)
        both = sorted(
            region
            for region in self.owns[source] & self.owns[target]
            if not any((name, region) in self.masked for name in NODES)
        )
        if both and self.nodes[source].alive:
            self.mask(source, self.dice.choice(both))

    def hide(self) -> None:
        """Mask a region before another node has it."""
        source = self.dice.choice(NODES)
        region = self.dice.choice(REGIONS)
        if self.nodes[source].alive and [name for name in NODES if region in self.owns[name]] == [source]:
            self.hidden.add(region)
            self.mask(source, region)

    def clean(self) -> None:
        """Delete the rows of a masked region when all query cubes know the mask, and only then unmask it."""
        for (source, region), masking in sorted(self.masked.items()):
            elsewhere = any(region in self.owns[name] for name in NODES if name != source)
            if self.nodes[source].alive and elsewhere and all(map(is_complete, masking)):
                self.remove(source, region)
                self.unmask(source, region)
                return

    def move_back(self) -> None:
        """Unmask a region where its rows still are, and mask it on the other node."""
        for source, region in sorted(self.masked):
            others = [name for name in NODES if name != source and region in self.owns[name]]
            if len(others) == 1 and self.nodes[source].alive and self.nodes[others[0]].alive:
                self.unmask(source, region)
                self.mask(others[0], region)
                return

    def touch(self) -> None:
        """Commit something that changes no result."""
        name = self.dice.choice(NODES)
        if self.nodes[name].alive and self.owns[name]:
            row = {**self.row(min(self.owns[name])), "revenue": 0}
            self.nodes[name].add("sales", [row], wait=False)

    # -- what has to hold --------------------------------------------------------------------------------------------

    def check(self, where: dict[str, list[str]], unavailable: str = "fail") -> None:
        """Ask. Every region is in the result, unless it was hidden or is reported as missing."""
        question = CubeQuery(["revenue.sum"], ["region"], where, timeout=20, unavailable=unavailable)  # type: ignore[arg-type]
        try:
            answer = self.world.ask(question)
        except ServiceUnavailableError, QueryTimeoutError:
            return
        told: list[Any] = [each["members"] for each in answer.missing]
        missing = {region for members in told for region in members.get("region") or REGIONS} | self.hidden
        for node in (str(each["node"]) for each in answer.missing if "reason" not in each):
            missing |= self.owns[node] - self.first_owns[node]  # it may have fallen silent before it announced them
        expected = {region: self.whole[region] for region in where.get("region", REGIONS)}
        assert answer.table.items() <= expected.items()
        assert expected.keys() - answer.table.keys() <= missing
        assert answer.partial == bool(answer.missing)

    def make_whole(self) -> None:
        """Heal, start, and leave each region on one node; then all of them are there."""
        self.heal()
        for node in self.nodes.values():
            if not node.alive:
                node._node.start()
                node.open()
        for region in REGIONS:
            owner, *others = [name for name in NODES if region in self.owns[name]]
            for name in others:
                self.remove(name, region)
            for name in (owner, *others):
                self.unmask(name, region)
        self.distribution.advance(10)
        assert self.world.query(["revenue.sum"], ["region"]).table == self.whole
        assert [node.refusal for node in self.nodes.values()] == [None] * len(NODES)

    # -- beneath -----------------------------------------------------------------------------------------------------

    def insert(self, name: str, regions: list[str]) -> None:
        self.nodes[name].add("sales", [self.row(region) for region in regions], wait=False)
        self.owns[name] |= set(regions)

    def remove(self, name: str, region: str) -> None:
        self.nodes[name].delete("sales", {"region": region}, wait=False)
        self.owns[name].discard(region)

    def mask(self, name: str, region: str) -> None:
        node = self.nodes[name]
        self.masked[name, region] = [
            node._node.living.begin(node.distributed.mask(level, [self.row(region)[level]])) for level in self.levels
        ]

    def unmask(self, name: str, region: str) -> None:
        for level in self.levels:
            self.nodes[name].unmask(level, [self.row(region)[level]])
        self.masked.pop((name, region), None)


@pytest.mark.promise
def test_a_silent_node_is_needed_for_members_that_no_other_one_has(distribution: DistributionTestHelper) -> None:
    """It may have got their first rows after it was cut off."""
    distribution.data_node("a", {"sales": [{"region": "N", "revenue": 1}]})
    b = distribution.data_node("b", {"sales": [{"region": "S", "revenue": 2}]})
    world = distribution.query_node("world", {"app": ["region"]})
    assert world.query(["revenue.sum"], where={"region": "W"}).value is None
    distribution.hold("b")
    b.add("sales", [{"region": "W", "revenue": 4}], wait=False)
    distribution.advance(1)
    distribution.kill(b)
    distribution.advance(10)
    for regions in ("W", ["N", "W"], {"from": "T"}, {"not": ["S"]}, {"prefix": "N"}, {"from": "A", "to": "P"}):
        assert "needs node 'b'" in str(world.error(["revenue.sum"], where={"region": regions}))
    assert world.query(["revenue.sum"], where={"region": "N"}).value == 1


@pytest.mark.parametrize("members", [[1, 2, 4], [date(2025, 1, day) for day in (1, 2, 4)]], ids=["numbers", "dates"])
def test_a_range_needs_no_silent_node_if_the_others_have_each_of_its_values(distribution, members) -> None:
    first, second, fourth = members
    model = {"dimensions": {"Day": ["day"]}}
    distribution.data_node("a", {"sales": [{"day": day, "revenue": 1} for day in members]}, **model)
    b = distribution.data_node("b", {"sales": [{"day": first - (second - first), "revenue": 10}]}, **model)
    world = distribution.query_node("world", {"app": ["day"]})
    distribution.kill(b)
    distribution.advance(10)
    assert world.query(["revenue.sum"], where={"day": {"from": first, "to": second}}).value == 2
    assert world.query(["revenue.sum"], any=[{"day": first}, {"day": fourth}]).value == 2
    for days in ({"from": first, "to": fourth}, {"from": fourth}):
        assert "needs node 'b'" in str(world.error(["revenue.sum"], where={"day": days}))


def test_a_refused_partial_query_gets_no_advice_to_be_one(distribution) -> None:
    """A new query cube does not know the newest day of a dead node, which decides the default."""
    newest_first = {"column": "day", "order": {"descending": True}}
    model = {"dimensions": {"Day": {"levels": {"day": newest_first}, "slicing": True}, "Region": ["region"]}}
    for node in "ab":
        distribution.data_node(node, {"sales": [{"day": date(2025, 1, 1), "region": node, "revenue": 1}]}, **model)
    world = distribution.query_node("world", {"app": ["region"]})
    distribution.kill("b")
    distribution.restart(world)
    assert str(world.error(["revenue.sum"], unavailable="partial")).endswith("even a partial answer needs it.")


def is_complete(masking: asyncio.Task[MaskReport]) -> bool:
    """Return whether all query cubes know a mask."""
    return masking.done() and not masking.cancelled() and masking.exception() is None and masking.result().complete


@pytest.mark.parametrize("seed", seeds(0, 34_980_704, 71_699_533))
def test_rows_that_move_are_in_every_result_or_there_is_none(seed: int, spare_engines: EnginePool) -> None:
    """In whichever order rows are copied, masked and deleted, and whoever dies meanwhile.

    With the second seed, a node dies before its newest members could be fetched, and with the third before it
    has announced them.
    """
    with DistributionTestHelper(seed=seed, engines=spare_engines) as distribution:
        MovingDay(distribution, seed).run(STEPS)
