"""The rules of keyed tables. Each has a story that ends badly with a replica that breaks the rule.

Every story runs twice: it passes with the replicas of the product, and its checks fail with the broken ones.
"""

from __future__ import annotations

import json
import random
import shutil
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from app_framework.tables import partition, replicas
from app_framework.tables.file import TableFile
from app_framework.tables.history import ReplicaId
from app_framework.tables.partition import (
    LEASE_S,
    SILENCE_S,
    ClientReply,
    Effect,
    PartitionRecord,
    PartitionReplica,
    PartitionState,
    Propose,
    Row,
    RowStore,
    Send,
    Work,
    next_record,
)
from app_framework.tables.partition_messages import Page, Pull, ReplicaMessage, read_message, write_message
from tests.tables import simulation
from tests.tables.simulation import QUIET_S, TableSimulation

PAGE_ROWS = 3
QUIET_ROUNDS = 20


class Table:
    """One partition on some nodes. Messages arrive when a story says so."""

    def __init__(self, folder: Path, kind: type[PartitionReplica], active: str, others: str = "") -> None:
        self.folder, self.kind, self.now = folder, kind, 100.0
        self.ahead_s: dict[str, float] = {}
        """The seconds by which the clocks of some nodes are ahead."""
        self.files = {node: TableFile(folder / f"{node}.db", is_durable=False) for node in active + others}
        self.replicas = {
            node: self.open(node, PartitionState(copying=None, is_whole=True) if node in active else PartitionState())
            for node in self.files
        }
        self.messages: list[tuple[str, ReplicaMessage]] = []
        self.proposed: list[PartitionRecord] = []
        self.answers: dict[int, str] = {}
        self.record = PartitionRecord(1, 1, tuple(self.id(node) for node in active), tuple(active + others))
        self.publish(active + others)
        self.now += LEASE_S
        self.settle()

    def id(self, node: str) -> ReplicaId:
        return node, self.files[node].id

    def open(self, node: str, state: PartitionState) -> PartitionReplica:
        rows = self.files[node].rows(0)
        return self.kind(self.id(node), rows, state, self.now - 5)

    def restart(self, node: str) -> None:
        """Open the file of a node again."""
        self.files[node].close()
        self.files[node] = TableFile(self.folder / f"{node}.db", is_durable=False)
        self.replicas[node] = self.open(node, self.files[node].states()[0])

    def do(self, node: str, method: str, *arguments: Any) -> None:
        with self.files[node].transaction():
            effects: list[Effect] = getattr(self.replicas[node], method)(
                *arguments, self.now + self.ahead_s.get(node, 0)
            )
            self.files[node].save(0, self.replicas[node].state)
        for effect in effects:
            if isinstance(effect, Send):
                sent = json.dumps(write_message(effect.message))
                self.messages.append((effect.node, read_message(json.loads(sent))))
            elif isinstance(effect, Propose):
                self.proposed.append(effect.record)
            elif isinstance(effect, ClientReply):
                self.answers[effect.request] = effect.outcome

    def publish(self, to: str, **changes: Any) -> None:
        """Notify some nodes of a new record."""
        self.record = self.record.change(**changes) if changes else self.record
        for node in to:
            self.do(node, "receive_record", self.record)

    def deliver(self, nodes: str) -> None:
        """Deliver the messages that wait for some nodes, and lose the others."""
        messages, self.messages = self.messages, []
        for node, message in messages:
            if node in nodes:
                self.do(node, "receive", message)

    def settle(self, nodes: str = "ABC", rounds: int = 40) -> None:
        """Let some nodes exchange messages for a while. At the end, no message is on its way."""
        for _ in range(rounds):
            self.now += 0.05
            for node in self.replicas:
                if node in nodes:
                    self.do(node, "tick")
            self.deliver(nodes)
        for _ in range(QUIET_ROUNDS):
            self.deliver(nodes)

    def ask(self, node: str, *keys: str, value: object = None, removes: bool = False) -> str:
        """Write or read on a node, and return the outcome; "waits" without one."""

        def work(rows: RowStore, end: int) -> tuple[list[Row], Any, int]:
            if value is None and not removes:
                return [], None, max((row.sequence for key in keys if (row := rows.get(key))), default=0)
            text = None if removes else json.dumps(value)
            return [Row(key, end + place, text) for place, key in enumerate(keys, 1)], None, end

        request = len(self.answers) + 1000
        self.do(node, "execute", request, work)
        return self.answers.get(request, "waits")

    def values(self, node: str) -> Mapping[str, str]:
        rows = self.files[node].rows(0).page("", -1)
        return {row.key: row.value for row in rows if row.value is not None}


Story = Callable[[Path, type[PartitionReplica]], None]


# -- stories -----------------------------------------------------------------------------------------------------------


def a_follower_ignores_a_former_owner(folder: Path, kind: type[PartitionReplica]) -> None:
    table = Table(folder, kind, "ABC")
    table.ask("A", "x", value=1)  # its page to C is on the way when B becomes the owner
    late = [message for node, message in table.messages if node == "C"]
    table.publish("BC", epoch=2, active=(table.id("B"), table.id("A"), table.id("C")))
    table.messages = [("C", message) for message in late]
    table.deliver("C")
    assert "x" not in table.values("C"), "C has what no owner of its epoch has"


def a_former_owner_takes_back_its_last_changes(folder: Path, kind: type[PartitionReplica]) -> None:
    table = Table(folder, kind, "AB")
    table.ask("A", "x", value=1)
    table.messages.clear()
    table.publish("B", epoch=2, active=(table.id("B"), table.id("A")))
    table.settle("B")
    table.now += 2 * LEASE_S
    table.ask("B", "y", value=2)
    table.publish("A")
    table.settle()
    assert table.values("A") == table.values("B"), "the replicas differ"


def an_owner_waits_for_a_replica_whose_admission_is_requested(folder: Path, kind: type[PartitionReplica]) -> None:
    table = Table(folder, kind, "A", "B")
    assert table.proposed, "B is ready"
    assert table.ask("A", "x", value=1) == "waits", "B may be active already, and become the owner"


def an_admission_outlives_a_crash(folder: Path, kind: type[PartitionReplica]) -> None:
    table = Table(folder, kind, "A", "B")
    assert table.proposed, "B is ready"
    table.replicas["A"] = table.open("A", table.files["A"].states()[0])
    table.now += 2 * LEASE_S
    assert table.ask("A", "x", value=1) == "refused", "B may be active already, and become the owner"


def only_a_living_owner_removes_a_replica(folder: Path, kind: type[PartitionReplica]) -> None:
    table = Table(folder, kind, "AB")
    propose = getattr(kind, "next_record", next_record)
    found = propose(table.record, lambda replica: replica[0] == "B")
    assert found is not None
    assert found.active == (table.id("B"), table.id("A")), "B's disk may be lost, and A has everything"


def a_replica_is_admitted_when_it_has_everything(folder: Path, kind: type[PartitionReplica]) -> None:
    table = Table(folder, kind, "AC", "B")
    table.settle("AC")
    for number in range(5):
        table.ask("A", f"k{number}", value=number)
        table.settle("AC")
    table.publish("AC", active=(table.id("A"),), nodes=("A", "B"))
    table.proposed.clear()
    state = table.replicas["A"].state
    position = state.epochs, 2, 2, None, True, 1, 2, table.record.revision
    pull = Pull(table.id("B"), state.epoch, 1, *position, False, False, False, 0, 0, (), table.now)
    table.do("A", "receive", pull)
    table.do("A", "tick")
    assert not table.proposed, "B has two of five changes"


def a_replica_that_left_and_returns_copies_again(folder: Path, kind: type[PartitionReplica]) -> None:
    table = Table(folder, kind, "AB")
    table.ask("A", "x", value=1)
    table.settle()
    table.now += SILENCE_S / 2
    table.do("B", "tick")  # reports that it has everything, and this is on its way while B removes its rows
    table.publish("B", active=(table.id("A"),), nodes=("A",))
    assert table.values("B") == {}
    table.publish("A", nodes=("A", "B"))
    table.proposed.clear()
    table.deliver("A")
    table.do("A", "tick")
    assert not table.proposed, "B has nothing"


def a_new_file_begins_as_a_copy(folder: Path, kind: type[PartitionReplica]) -> None:
    table = Table(folder, kind, "A")
    table.ask("A", "x", value=1)
    table.settle()
    table.files["A"].close()
    table.files["A"] = TableFile(folder / "new.db", is_durable=False)  # its disk was lost
    if kind is SameFileForEver:
        table.files["A"].id = table.record.owner[1]
    table.replicas["A"] = table.open("A", PartitionState())
    table.now += 2 * LEASE_S
    table.publish("A")
    assert table.ask("A", "x") == "refused", "an empty file answers for the partition"


def a_transaction_arrives_whole(folder: Path, kind: type[PartitionReplica]) -> None:
    table = Table(folder, kind, "AB")
    keys = [f"k{number}" for number in range(3 * PAGE_ROWS)]
    table.ask("A", *keys, value=1)
    for _ in range(10):
        table.deliver("AB")
        assert len(table.values("B")) in (0, len(keys)), "B has half of a transaction, and may become the owner"


def a_removal_is_remembered_until_every_replica_has_it(folder: Path, kind: type[PartitionReplica]) -> None:
    table = Table(folder, kind, "AB")
    table.ask("A", "x", value=1)
    table.settle()
    table.ask("A", "x", removes=True)
    table.settle("A", rounds=3)
    table.ask("A", "y", value=1)
    table.settle()
    assert table.values("B") == {"y": "1"}, "the removed row is still there"


def _forgets_while_c_is_away(folder: Path, kind: type[PartitionReplica]) -> Table:
    table = Table(folder, kind, "ABC")
    table.ask("A", "x", value=1)
    table.settle()
    table.publish("AB", active=(table.id("A"), table.id("B")), nodes=("A", "B"))
    table.ask("A", "x", removes=True)
    table.settle("AB")
    table.now += 2 * SILENCE_S
    table.settle("AB")
    assert table.files["A"].rows(0).get("x") is None, "the removal is forgotten"
    return table


def a_new_owner_knows_what_is_forgotten(folder: Path, kind: type[PartitionReplica]) -> None:
    table = _forgets_while_c_is_away(folder, kind)
    table.publish("ABC", epoch=2, active=(table.id("B"), table.id("A")), nodes=("A", "B", "C"))
    table.now += 2 * LEASE_S
    table.settle()
    assert table.values("C") == {}, "the removed row came back"


def a_copy_ends_while_rows_are_removed(folder: Path, kind: type[PartitionReplica]) -> None:
    table = Table(folder, kind, "A")
    for number in range(8 * PAGE_ROWS):
        table.ask("A", f"k{number:02}", value=1)
    table.files["B"] = TableFile(folder / "B.db", is_durable=False)
    table.replicas["B"] = table.open("B", PartitionState())
    table.publish("AB", nodes=("A", "B"))
    for number in range(30):
        table.ask("A", f"r{number}", value=1)
        table.ask("A", f"r{number}", removes=True)
        table.settle(rounds=1)
    assert table.replicas["B"].state.is_whole, "the copy began again and again"


def a_read_waits_for_the_other_replicas(folder: Path, kind: type[PartitionReplica]) -> None:
    table = Table(folder, kind, "AB")
    table.ask("A", "x", value=1)
    assert table.ask("A", "x") == "waits", "the value may vanish with A"


def an_owner_answers_under_a_lease(folder: Path, kind: type[PartitionReplica]) -> None:
    table = Table(folder, kind, "AB")
    assert table.ask("A", "x") == "ok"
    table.now += 5  # A stood still, and B is the owner
    assert table.ask("A", "x") == "waits", "the answer may be outdated"


def a_lease_is_counted_on_the_clock_of_its_owner(folder: Path, kind: type[PartitionReplica]) -> None:
    table = Table(folder, kind, "ABC")
    table.ahead_s["A"] = 1_000
    table.ask("A", "x", value=1)
    table.settle()
    table.publish("BC", epoch=2, active=(table.id("B"), table.id("C")))
    table.now += 2 * LEASE_S
    table.settle("BC")
    assert table.ask("B", "x") == "ok"
    table.now += 5  # B stood still, and C is the owner
    assert table.ask("B", "x") == "waits", "the lease ends on the clock of A"


def only_the_owner_answers(folder: Path, kind: type[PartitionReplica]) -> None:
    table = Table(folder, kind, "A", "B")
    assert table.ask("B", "x") == "refused", "an existing key may be missing here"


# -- replicas that break a rule ----------------------------------------------------------------------------------------


class FollowsFormerOwners(PartitionReplica):
    def receive(self, message: ReplicaMessage, now_s: float) -> list[Effect]:
        message = message._replace(epoch=self.state.epoch)
        if isinstance(message, Page):
            message = message._replace(request=self._pulling.request)  # the response to an earlier request counts, too
        return super().receive(message, now_s)


class KeepsItsLastChanges(PartitionReplica):
    def receive(self, message: ReplicaMessage, now_s: float) -> list[Effect]:
        with mock.patch.object(partition, "_common_end", lambda first, first_end, second, second_end: first_end):
            return super().receive(message, now_s)


class WaitsForActiveReplicasOnly(PartitionReplica):
    def _required(self) -> set[ReplicaId]:
        assert self.state.record is not None
        return {*self.state.record.active} - {self.me}


class ForgetsAdmissions(PartitionReplica):
    def __init__(self, me: ReplicaId, rows: RowStore, state: PartitionState, *arguments: Any, **options: Any) -> None:
        state.admitted = ()
        super().__init__(me, rows, state, *arguments, **options)
        self.met.add(me)


class IsRemovedByTheSupervisor(PartitionReplica):
    @staticmethod
    def next_record(record: PartitionRecord, alive: Callable[[ReplicaId], bool]) -> PartitionRecord | None:
        active = tuple(each for each in record.active if alive(each)) or record.active
        return record.change(epoch=record.epoch + 1, active=active) if active != record.active else None


class AdmitsAnyReplica(PartitionReplica):
    def tick(self, now_s: float) -> list[Effect]:
        for progress in self._followers.values():
            if progress.stored is not None:
                progress.stored = self.state.end
        return super().tick(now_s)


class TrustsFormerReports(PartitionReplica):
    def receive(self, message: ReplicaMessage, now_s: float) -> list[Effect]:
        if isinstance(message, Pull) and self.state.record is not None:
            message = message._replace(revision=self.state.record.revision)  # whichever record the sender knew
        return super().receive(message, now_s)


class SameFileForEver(PartitionReplica):
    """The story gives the new file the id of the lost one."""


class SendsHalfATransaction(PartitionReplica):
    def receive(self, message: ReplicaMessage, now_s: float) -> list[Effect]:
        if isinstance(message, Page) and message.is_whole and (rows := message.rows[:PAGE_ROWS]):
            message = message._replace(rows=rows, end=Row(*rows[-1]).sequence)
        return super().receive(message, now_s)


class ForgetsRemovalsAtOnce(PartitionReplica):
    def tick(self, now_s: float) -> list[Effect]:
        if self.is_owner:
            self.rows.drop_tombstones(self.state.end)
        return super().tick(now_s)


class IgnoresWhatIsForgotten(PartitionReplica):
    def receive(self, message: ReplicaMessage, now_s: float) -> list[Effect]:
        effects = super().receive(message, now_s)
        if isinstance(message, Page):
            self.state.forgotten = 0
        return effects


class CountsTheProgressOfACopy(PartitionReplica):
    def receive(self, message: ReplicaMessage, now_s: float) -> list[Effect]:
        if isinstance(message, Pull) and message.copying:
            message = message._replace(complete_epoch=0, complete_to=0)
        return super().receive(message, now_s)


class AnswersAtOnce(PartitionReplica):
    def execute(self, request: int, work: Work, now_s: float) -> list[Effect]:
        def hasty(rows: RowStore, end: int) -> tuple[list[Row], Any, int]:
            changes, result, _ = work(rows, end)
            return changes, result, 0

        return super().execute(request, hasty, now_s)


class HasNoLease(PartitionReplica):
    def lease_until_s(self) -> float:
        return float("inf")


class TakesAnyTimeForItsOwn(PartitionReplica):
    def receive(self, message: ReplicaMessage, now_s: float) -> list[Effect]:
        effects = super().receive(message, now_s)
        if isinstance(message, Pull):
            progress = self._track(message.follower)
            progress.confirmed_s = max(progress.confirmed_s, message.echo_s)
        return effects


class AnswersForTheOwner(PartitionReplica):
    def execute(self, request: int, work: Work, now_s: float) -> list[Effect]:
        return [ClientReply(request, "ok", work(self.rows, self.state.end)[1])]


RULES: list[tuple[Story, type[PartitionReplica]]] = [
    (a_follower_ignores_a_former_owner, FollowsFormerOwners),
    (a_former_owner_takes_back_its_last_changes, KeepsItsLastChanges),
    (an_owner_waits_for_a_replica_whose_admission_is_requested, WaitsForActiveReplicasOnly),
    (an_admission_outlives_a_crash, ForgetsAdmissions),
    (only_a_living_owner_removes_a_replica, IsRemovedByTheSupervisor),
    (a_replica_is_admitted_when_it_has_everything, AdmitsAnyReplica),
    (a_replica_that_left_and_returns_copies_again, TrustsFormerReports),
    (a_new_file_begins_as_a_copy, SameFileForEver),
    (a_transaction_arrives_whole, SendsHalfATransaction),
    (a_removal_is_remembered_until_every_replica_has_it, ForgetsRemovalsAtOnce),
    (a_new_owner_knows_what_is_forgotten, IgnoresWhatIsForgotten),
    (a_copy_ends_while_rows_are_removed, CountsTheProgressOfACopy),
    (a_read_waits_for_the_other_replicas, AnswersAtOnce),
    (an_owner_answers_under_a_lease, HasNoLease),
    (a_lease_is_counted_on_the_clock_of_its_owner, TakesAnyTimeForItsOwn),
    (only_the_owner_answers, AnswersForTheOwner),
]


@pytest.fixture(autouse=True)
def small_pages() -> Iterator[None]:
    with mock.patch.multiple(partition, PAGE_ROWS=PAGE_ROWS, TOMBSTONE_RETENTION_S=0):
        yield


@pytest.mark.slow
@pytest.mark.parametrize(("story", "broken"), RULES, ids=[story.__name__ for story, _ in RULES])
def test_a_story_ends_well_with_a_rule_and_badly_without_it(
    tmp_path: Path, story: Story, broken: type[PartitionReplica]
) -> None:
    (tmp_path / "with").mkdir()
    story(tmp_path / "with", PartitionReplica)
    (tmp_path / "without").mkdir()
    with pytest.raises(AssertionError):
        story(tmp_path / "without", broken)


class NamesFilesAfterNodes(TableSimulation):
    """Gives a new file the id of the one that its node has lost."""

    def open(self, path: Path) -> TableFile:
        file = super().open(path)
        file.id = path.name[0]
        return file


class MovesOften(TableSimulation):
    """Lets nodes lose the partition and get it back, also while messages about their copies are on their way."""

    def __init__(self, seed: int, folder: Path, *, nodes: str, snapshots: bool) -> None:
        super().__init__(seed, folder, snapshots=snapshots)  # with two nodes, a partition never moves
        self.reports: dict[str, Pull] = {}
        """The last message in which each node has reported that it is whole."""

    def schedule(self) -> None:
        super().schedule()
        when = 2.0
        while when < QUIET_S - 14:
            self.at(when, "move")
            when += self.random.choice([0.05, 0.3, 1, 3])

    def follow(self, node: str, effect: Effect) -> None:
        if isinstance(effect, Send) and isinstance(effect.message, Pull) and effect.message.is_whole:
            self.reports[node] = effect.message
        super().follow(node, effect)

    def change(self, record: PartitionRecord | None) -> None:
        former = self.record
        super().change(record)
        owner = self.record.owner[0]
        if self.now > QUIET_S - 14:
            return
        for node in sorted(self.reports.keys() & {*self.record.nodes} - {*former.nodes, owner}):
            self.at(self.now, "cut", owner, node, self.now + 1)  # so it cannot copy, or report that it is empty
            self.at(self.now + 0.3, "message", owner, self.reports[node])
        if {*self.record.active} - {*former.active} and self.random.random() < 0.5:
            self.at(self.now, "erase", owner, "", self.now + 7)


class ReadsOften(TableSimulation):
    """Lets clients read all the time, also what other replicas do not have yet."""

    def schedule(self) -> None:
        super().schedule()
        for _ in range(300):
            self.at(1 + self.random.random() * QUIET_S, "client", "read", (self.random.choice("abcd"),))


class CutsOffNewOwners(TableSimulation):
    """Stops an owner, and cuts off the next one before its first page is confirmed. Clients go on reading from it."""

    is_next = False
    """Whether the next owner will be cut off."""

    def __init__(self, seed: int, folder: Path, *, nodes: str, snapshots: bool) -> None:
        super().__init__(seed, folder, snapshots=snapshots)  # with two nodes, there is no third owner

    def schedule(self) -> None:
        super().schedule()
        for when in (3, 24):
            self.at(when, "lose_owner", when + 15)

    def on_lose_owner(self, until: float) -> None:
        self.is_next = True
        self.on_kill(self.record.owner[0], "", until)

    def change(self, record: PartitionRecord | None) -> None:
        former = self.record.owner[0]
        super().change(record)
        owner, until = self.record.owner[0], self.now + 11
        if owner != former and self.is_next:
            self.is_next = False
            (third,) = set(self.nodes) - {owner, former}
            self.at(self.now + self.random.uniform(0.05, 0.3), "cut", owner, third, until)
            self.at(self.now + 1, "isolate", owner, "", until)  # until then, it can remove the former owner
            for _ in range(20):
                self.at(
                    self.random.uniform(self.now + 4, until), "client", "read", (self.random.choice("abcd"),), owner
                )


SIMULATIONS = {
    SameFileForEver: NamesFilesAfterNodes,
    TrustsFormerReports: MovesOften,
    AnswersAtOnce: ReadsOften,
    TakesAnyTimeForItsOwn: CutsOffNewOwners,
}
"""The simulations of rules that other ones seldom need."""


@pytest.mark.soak
@pytest.mark.parametrize("broken", [broken for _, broken in RULES])
def test_the_simulation_notices_within_a_thousand_seeds_that_a_rule_is_missing(
    tmp_path: Path, broken: type[PartitionReplica]
) -> None:
    kind = SIMULATIONS.get(broken, TableSimulation)
    with (
        mock.patch.object(replicas, "PartitionReplica", broken),
        mock.patch.object(simulation, "next_record", getattr(broken, "next_record", next_record)),
    ):
        for seed in range(1_000):
            folder = tmp_path / str(seed)
            folder.mkdir()
            if kind(seed, folder, nodes=("ABC", "AB")[seed % 2], snapshots=seed % 3 == 0).run():
                return
    pytest.fail("every run went well")


@pytest.mark.slow
@pytest.mark.parametrize("first", [0, 25])
def test_an_owner_with_an_earlier_disk_takes_over_what_the_other_replica_has_changed(
    tmp_path: Path, first: int
) -> None:
    """Both have acknowledged changes alone: B before the disk of A was replaced, and A before B was back."""
    for seed in range(first, first + 25):
        folder = tmp_path / str(seed) / "tables"
        folder.mkdir(parents=True)
        chance, table = random.Random(seed), Table(folder, PartitionReplica, "AB")
        table.settle()

        def change(
            count: int, nodes: str, chance: random.Random = chance, table: Table = table
        ) -> dict[str, str | None]:
            """Let the owner make random changes, and return them."""
            changes: dict[str, str | None] = {}
            for number in range(count):
                key, removes = f"k{chance.randrange(20):02}", chance.random() < 0.3
                table.ask("A", key, value=[len(table.answers), number], removes=removes)
                table.settle(nodes, rounds=2)
                changes[key] = table.values("A").get(key)
            return changes

        before = change(20, "AB")
        table.files["A"].close()
        shutil.copy(folder / "A.db", folder / "snapshot")
        table.restart("A")
        table.settle()
        table.record = table.proposed[-1]  # the epoch with which A goes on after its start
        table.publish("AB")
        table.settle()
        lost = change(chance.randrange(1, 12), "AB")
        table.files["A"].close()
        shutil.copy(folder / "snapshot", folder / "A.db")
        table.restart("A")
        table.now += 2 * SILENCE_S
        table.settle("A", rounds=2)
        table.record = table.proposed[-1].leap(after=table.record.epoch)  # as the registry does for a forgotten one
        table.publish("A")
        table.settle("A", rounds=1)
        table.record = table.proposed[-1]
        table.publish("A")
        table.now += LEASE_S
        alone = change(chance.randrange(8), "A")
        table.restart("B")
        table.replicas["B"].is_ahead = True
        table.publish("B")
        table.settle()
        # A has forgotten its removals at once, so B's changes of these keys come back.
        expected = {**before, **lost, **{key: value for key, value in alone.items() if value or key not in lost}}
        assert table.values("A") == table.values("B"), f"{seed = }"
        assert table.values("A") == {key: value for key, value in expected.items() if value}, f"{seed = }"
        kept = folder.parent / "conflicts" / "table-.jsonl"
        lines = kept.read_text().splitlines() if kept.exists() else []
        both = {key: lost[key] for key in lost.keys() & alone.keys() if lost[key] and alone[key]}
        found = {each["key"]: json.dumps(each["entry"]) for each in map(json.loads, lines) if each["entry"]}
        assert {key: value for key, value in found.items() if alone[key]} == both, f"{seed = }"


@pytest.mark.parametrize("arrives", [True, False])
def test_a_former_owner_knows_whether_the_next_one_has_its_last_write(tmp_path: Path, arrives: bool) -> None:
    """So a write that waits for its second copy while nodes join is acknowledged, or sent to the next owner."""
    table = Table(tmp_path, PartitionReplica, "AB")
    assert table.ask("A", "x", value=1) == "waits"
    table.deliver("B" if arrives else "")
    table.messages.clear()
    table.publish("AB", epoch=2, active=(table.id("B"), table.id("A")))
    table.settle()
    assert list(table.answers.values()) == ["ok" if arrives else "refused"]
    assert table.values("A") == table.values("B") == ({"x": "1"} if arrives else {})
