"""Simulates the whole service of document databases: nodes, consensus store and supervisor, in virtual time.

Everything is the code of the product, on real files. Nodes crash, are cut off, lose their disks, leave a database and
return; changes arrive late; clients write and read all the time. A seed determines the whole run.
"""

from __future__ import annotations

import asyncio
import itertools
import random
import shutil
from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any
from unittest import mock

from app_framework._internal.text.json_text import parse, write
from app_framework.cluster.errors import NoQuorumError
from app_framework.cluster.state.registry import KEY, Member, Registry
from app_framework.cluster.store.interface import Change, ConsensusStore
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.database.engine.engine_pool import EnginePool
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import DocumentConflictError
from app_framework.documents.model.change_vector import ChangeVector
from app_framework.documents.placement.supervisor import ReplicaRules
from app_framework.documents.storage.database_file import DatabaseFile, Page
from app_framework.documents.storage.document import change_of
from app_framework.documents.supervisor_loop import DatabaseSupervisor
from app_framework.documents.transactions.cluster_transactions import TRANSACTIONS, ClusterTransactions
from app_framework.documents.transactions.compare_exchange import CompareExchange, TransactionLog
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError
from app_framework.messaging import MemoryNetwork
from app_framework.storage.errors import DatabaseChangeError
from app_framework.testing.nodes.simulated_node import MortalStore, SimulatedNode
from app_framework.testing.virtual_time import EPOCH, LoopClock, SimulationLoop
from tests.documents.replicas import numbers_in, stored_documents

RULES = ReplicaRules(report_s=0.5, preferred_s=2.0, rehab_s=5.0, replace_s=12.0)
DATABASE = "Spade"
KEYS = "rst"
"""The documents to which clients add numbers. The document ``p`` has the first number only."""
BEGINNING_S, FAULTS_END_S = 2.0, 60.0
"""The times between which faults begin."""
SETTLING_S = (30.0, 90.0)
"""The shortest and the longest time from then on until the replicas are equal."""


class CutStore(MortalStore):
    """The consensus store for one node, which needs a connection to a majority of the nodes."""

    def __init__(self, store: ConsensusStore, has_majority: Callable[[], bool]) -> None:
        super().__init__(store)
        self._has_majority = has_majority

    def known(self, prefix: str = "") -> Any:
        """See `FollowedStore`. This needs no majority."""
        return self._store.known(prefix)

    async def watch(self, prefix: str = "", *, after: int = 0) -> AsyncGenerator[Change]:
        """See `ConsensusStore`."""
        async for change in super().watch(prefix, after=after):
            self._alive(self._store.get)
            yield change

    def _alive(self, call: Callable[..., Any]) -> Callable[..., Any]:
        if not self._has_majority():
            raise NoQuorumError
        return super()._alive(call)


class Node(SimulatedNode):
    """A node with its document databases."""

    def __init__(self, service: ServiceSimulation, name: str) -> None:
        super().__init__(name, service.loop, service.network, service.store, service.engines)
        self._service = service
        self.folder = service.folder / name
        self.clock_error = timedelta(hours=service.varied.choice([0, 0, 1, -1]))
        self.databases: DocumentDatabases | None = None
        self.transactions: ClusterTransactions | None = None

    def boot(self) -> DocumentDatabases:
        """Start a process with the databases of the node."""
        service, process = self._service, self.start()
        process.store = CutStore(service.store, lambda: service.has_majority(self.name))

        def make() -> DocumentDatabases:
            return DocumentDatabases(
                self.name,
                self.folder,
                lambda: process.store,
                messenger=process.messenger,
                nodes=lambda: service.members,
                tag=str.upper,
                cluster=lambda: "simulated",
                inactive=lambda: [name for name, node in service.nodes.items() if not node.alive],
                clock=LoopClock(service.loop, epoch=EPOCH + self.clock_error),
                is_durable=False,
            )

        databases = self.databases = process.call(make)
        process.wait(databases.open())
        supervisor = DatabaseSupervisor(
            databases,
            process.messenger,
            lambda: service.members,
            lambda: service.term_of(self.name),
            rules=RULES,
            clock=LoopClock(service.loop),
        )
        process.begin(supervisor.run())
        self.transactions = ClusterTransactions(databases, LoopClock(service.loop))
        process.begin(self.transactions.run())
        return databases

    def crash(self) -> None:
        """End the process at once."""
        databases, self.databases = self.databases, None
        self.kill()
        for replica in databases.local.all.values() if databases else ():
            replica.file.close()


class ServiceSimulation:
    """One run that a seed determines. `run` returns what went wrong, by name.

    Args:
        seed: the seed.
        folder: the folder for the disks of all nodes.
        names: the names of the nodes.
        snapshots: whether disks return to an earlier state, too.
    """

    def __init__(
        self, seed: int, folder: Path, *, names: Sequence[str] = ("a", "b", "c", "d"), snapshots: bool = False
    ) -> None:
        self.random = random.Random(seed)
        self.varied = random.Random(-1 - seed)
        """Chooses what differs between runs beside the faults: clocks, revisions, and how late changes arrive."""
        self.faults = ["crash", "crash", "split", "heal", "lose_disk", "add", "remove", "boot", "boot"]
        if snapshots:
            self.faults += ["snapshot", "snapshot", "return_disk", "return_disk", "return_disk_with_all_off"]
        self.snapshots: dict[str, tuple[Path, frozenset[int | str]]] = {}
        """The newest snapshot of each disk, with its content."""
        self.folder = folder
        self.loop = SimulationLoop()
        self.network = MemoryNetwork(seed=seed)
        self.store = LocalConsensusStore(None)
        self.engines = EnginePool()
        self.members = list(names)
        self.nodes = {name: Node(self, name) for name in names}
        self.writes: dict[int, str] = {}
        """The key of the document to which each number was added."""
        self.acknowledged: set[int] = set()
        self.only_on_lost_disk: set[int | str] = set()
        """The numbers and the users of which no other disk had a copy."""
        self.deleted: set[str] = set()
        self.may_come_back: set[str] = set()
        """The documents that a returned disk had got after its start, and before it had met another replica."""
        self.reserved: dict[str, list[str]] = {}
        self.wrong: Counter[str] = Counter()
        self.done: Counter[str] = Counter()
        self._leader = ("", 0)

    # -- the cluster ---------------------------------------------------------------------------------------------------

    def has_majority(self, node: str) -> bool:
        """Return whether a node reaches a majority, itself included."""
        others = [name for name, other in self.nodes.items() if name != node and other.alive]
        reached = sum(self.network.reaches(node, other) for other in others)
        return reached + 1 > len(self.nodes) / 2

    def term_of(self, node: str) -> int:
        """Return the term in which a node believes to lead."""
        return self._leader[1] if self._leader[0] == node else 0

    async def elect(self) -> None:
        """Give the leadership to another node whenever the leader has no majority."""
        while True:
            able = [name for name, node in self.nodes.items() if node.alive and self.has_majority(name)]
            if able and self._leader[0] not in able:
                entry = await self.store.get(KEY)
                assert entry is not None, "the simulation has founded the cluster"
                registry = Registry.from_bytes(entry.value).led_by(able[0], "p")
                await self.store.update(KEY, registry.as_bytes(), entry.revision)
                await asyncio.sleep(self.random.random())  # until then, the former leader decides in its old term
                self._leader = (able[0], registry.term)
            await asyncio.sleep(1.0)

    def go_on(self, seconds: float) -> None:
        """Let some time pass."""
        self.loop.run_until_complete(asyncio.sleep(seconds))

    def run(self) -> Counter[str]:
        """Run everything, and return what went wrong."""
        shortest_s, longest_s = SETTLING_S
        with (
            _seeded(self.random),
            mock.patch("os.fsync"),  # processes crash, but no machine loses what it has written
            mock.patch("app_framework.documents.database.TOMBSTONE_RETENTION_MS", 2_000),
            mock.patch.object(DocumentDatabase, "apply", self._late(DocumentDatabase.apply)),
        ):
            try:
                self._begin()
                while self.loop.time() < FAULTS_END_S:
                    self.go_on(self.random.uniform(0.5, 6))
                    self._fault()
                self._heal()
                end_s = self.loop.time() + longest_s
                self.go_on(shortest_s)
                while (found := self._check()) and self.loop.time() < end_s:
                    self.go_on(5)
                self.wrong += found
            finally:
                for node in self.nodes.values():
                    if node.alive:
                        node.crash()
                self.loop.close()
        return self.wrong

    def _late(self, apply: Callable[[DocumentDatabase, Page], Awaitable[int]]) -> Callable[..., Awaitable[int]]:
        """Let some pages wait before a replica applies them, as they do for their attachments."""

        async def applied(database: DocumentDatabase, page: Page) -> int:
            if self.varied.random() < 0.03 and BEGINNING_S < self.loop.time() < FAULTS_END_S:
                await asyncio.sleep(self.varied.uniform(0, 20))
            return await apply(database, page)

        return applied

    def _begin(self) -> None:
        first = Member("a", "u", "http://a", "")
        registry = Registry.founded("Cluster", "simulated", first)
        self.loop.run_until_complete(self.store.create(KEY, registry.as_bytes()))
        for node in self.nodes.values():
            node.boot()
        self.loop.create_task(self.elect())
        databases = self.nodes["a"].databases
        assert databases is not None
        settings = {
            "conflicts": {"default": {"union": "ids"}},
            "revisions": {"default": self.varied.choice([0, 0, 3, 100])},
        }
        creating = databases.create(
            DATABASE, replication_factor=self.random.choice([2, 3]), settings=settings, is_dynamic=True
        )
        self.nodes["a"].living.wait(creating)
        self.nodes["a"].living.wait(self._append("p", databases, 1))
        self.go_on(BEGINNING_S)
        for number in range(3):
            self.loop.create_task(self._client(random.Random(self.random.random()), number))

    # -- clients -------------------------------------------------------------------------------------------------------

    async def _client(self, chance: random.Random, number: int) -> None:
        while self.loop.time() < FAULTS_END_S + 5:
            await asyncio.sleep(chance.expovariate(2))
            node = self.nodes[chance.choice(self.members)]
            if node.databases is None:
                continue
            if chance.random() < 0.2:
                node.living.begin(_quietly(self._use_once(f"x{number}-{self.loop.time()}", node.databases)))
            elif chance.random() < 0.2:
                node.living.begin(_quietly(self._reserve(node, f"u{number}-{self.loop.time()}")))
            else:
                copies = chance.choice([0, 0, 1])
                node.living.begin(_quietly(self._append(chance.choice(KEYS), node.databases, copies)))
            self._read(node.databases)

    async def _append(self, key: str, databases: DocumentDatabases, replicas: int) -> None:
        """Add a number to a document. Concurrent additions are merged."""
        database = databases[DATABASE]
        number = len(self.writes)
        self.writes[number] = key
        body = write({"ids": sorted({*numbers_in(database, key), number})})
        await database.write([change_of(key, body)], replicas=0)
        if replicas:
            await database.write([change_of(f"{key}-copy", body)], replicas=replicas, timeout_s=5)
        self.acknowledged.add(number)

    async def _use_once(self, key: str, databases: DocumentDatabases) -> None:
        """Write a document on all nodes, and delete it. It must not come back."""
        others = len(databases.record(DATABASE).members) - 1
        await databases[DATABASE].write([change_of(key, write({"ids": []}))], replicas=others, timeout_s=5)
        await databases[DATABASE].write([replace(change_of(key, b"{}"), body=None)], replicas=others, timeout_s=5)
        self.deleted.add(key)

    async def _reserve(self, node: Node, user: str) -> None:
        """Create a user with a unique name. Each name is free for two seconds, and several clients try to get it."""
        assert node.transactions is not None, "the node runs"
        name = f"names/{self.loop.time() // 2}"
        document = change_of(user, write({"ids": [], "name": name}))
        await node.transactions.execute(DATABASE, [CompareExchange(name, 0, user)], [document])
        self.reserved.setdefault(name, []).append(user)

    def _read(self, databases: DocumentDatabases) -> None:
        with suppress(ServiceUnavailableError, UserError):
            database = databases[DATABASE]
            if database.read("p") is None:
                self.wrong["existing document missing"] += 1

    # -- faults --------------------------------------------------------------------------------------------------------

    def _fault(self) -> None:
        fault = self.random.choice(self.faults)
        getattr(self, f"_{fault}")(self.nodes[self.random.choice(self.members)])
        self.done[fault] += 1

    def _crash(self, node: Node) -> None:
        if node.alive:
            node.crash()

    def _boot(self, node: Node) -> None:
        if not node.alive:
            node.boot()

    def _split(self, node: Node) -> None:
        others = [name for name in self.members if name != node.name]
        self.network.split([node.name, *self.random.sample(others, self.random.choice([0, 1]))])

    def _heal(self, _: Node | None = None) -> None:
        self.network.heal()
        if _ is None:
            for node in self.nodes.values():
                self._boot(node)

    def _lose_disk(self, node: Node) -> None:
        if self._can_lose(node, frozenset()):
            node.crash()
            shutil.rmtree(node.folder)

    def _snapshot(self, node: Node) -> None:
        if node.databases is not None:
            folder = self.folder / "snapshots" / f"{node.name}{self.loop.time():.3f}"
            shutil.copytree(node.folder, folder)
            self.snapshots[node.name] = folder, self._on_disk(folder)

    def _return_disk(self, node: Node) -> None:
        """Bring the last snapshot of a disk back, as after an administrator's mistake."""
        folder, kept = self.snapshots.get(node.name, (None, frozenset()))
        if folder is not None and self._can_lose(node, kept):
            node.crash()
            shutil.rmtree(node.folder)
            shutil.copytree(folder, node.folder)
            for path in folder.glob(f"{DATABASE}-*/*.db"):
                with closing(DatabaseFile(path)) as file:
                    rows = file.writer.execute("SELECT key, vector FROM documents WHERE body IS NOT NULL")
                    self.may_come_back |= {
                        key for key, at in rows if ChangeVector.parse(at)[file.log] > file.unconfirmed
                    }

    def _return_disk_with_all_off(self, node: Node) -> None:
        self._return_disk(node)
        for other in self.nodes.values():
            self._crash(other)
        for name in self.random.sample(self.members, len(self.members)):
            self._boot(self.nodes[name])

    def _can_lose(self, node: Node, kept: frozenset[int | str]) -> bool:
        """Return whether other nodes have copies. Note the content that is nowhere else, and not retained on this disk.

        The file that a removed node still has does not count as a copy. The database does not return from it.
        """
        files = [
            replica.file
            for other in self.nodes.values()
            if other is not node and other.databases
            for replica in other.databases.local.all.values()
        ]
        if not node.alive or node.databases is None:
            return False
        known = [other.databases.records for other in self.nodes.values() if other.databases is not None]
        records = [each[DATABASE] for each in known if DATABASE in each]
        newest = max(records, key=lambda record: record.revision, default=None)
        if newest is None or not any(file.log in newest.logs.values() for file in files):
            return False
        self.only_on_lost_disk |= self._on_disk(node.folder) - kept - self._content(files) - self._users_in_store()
        return True

    def _on_disk(self, folder: Path) -> frozenset[int | str]:
        """Return the content of the files in a folder, also of those that their node has closed or not opened yet."""
        with ExitStack() as opened:
            paths = folder.glob(f"{DATABASE}-*/*.db")
            return self._content([opened.enter_context(closing(DatabaseFile(each))) for each in paths])

    def _content(self, files: Sequence[DatabaseFile]) -> frozenset[int | str]:
        """Return the numbers in the documents of some files, and the users with unique names."""
        documents = [found for file in files for key in {"p", *KEYS} if (found := file.read(key))]
        numbers = {number for each in documents for version in each.versions for number in parse(version.body)["ids"]}
        users = itertools.chain.from_iterable(self.reserved.values())
        return frozenset(numbers | {user for user in users if any(file.read(user) for file in files)})

    def _users_in_store(self) -> set[str]:
        """Return the users whose cluster transaction is still in the consensus store, so that no disk can lose them."""
        entries = self.loop.run_until_complete(self.store.entries(TRANSACTIONS))
        logs = [TransactionLog.from_bytes(entry.value, entry.revision) for entry in entries]
        return {document.id for log in logs for each in log.transactions for document in each.documents}

    def _add(self, node: Node) -> None:
        self._change(lambda databases: databases.add_node(DATABASE, node.name))

    def _remove(self, node: Node) -> None:
        """Remove a node from the database, unless a returned disk is behind: it may be unable to take over the rest."""
        known = [other.databases.records for other in self.nodes.values() if other.databases is not None]
        members = [each for records in known if DATABASE in records for each in records[DATABASE].members]
        if self.snapshots and not all(each.state == "member" and self.nodes[each.node].alive for each in members):
            return
        self._change(lambda databases: databases.remove_node(DATABASE, node.name))

    def _change(self, change: Callable[[DocumentDatabases], Any]) -> None:
        node = self.nodes[self.random.choice(self.members)]
        if node.databases is not None:
            node.living.begin(_quietly(change(node.databases)))

    # -- the end -------------------------------------------------------------------------------------------------------

    def _check(self) -> Counter[str]:
        """Compare all replicas, and return what is wrong. Every node is up, and nothing has happened for a while."""
        wrong: Counter[str] = Counter()
        every = [node.databases for node in self.nodes.values() if node.databases is not None]
        record = every[0].record(DATABASE)
        if any(databases.record(DATABASE) != record for databases in every):
            wrong["nodes know different records"] += 1
        if len(record.members) != record.replication_factor or any(each.state != "member" for each in record.members):
            wrong["replicas are missing"] += 1
        if {databases.node for databases in every if DATABASE in databases.local.all} != set(record.logs):
            wrong["a node has another replica than its record says"] += 1
        replicas = [databases[DATABASE] for databases in every if DATABASE in databases]
        stored = [stored_documents(replica) for replica in replicas]
        if any(rows != stored[0] for rows in stored):
            wrong["replicas differ"] += 1
        for replica in replicas:
            found = {key: numbers_in(replica, key) for key in {"p", *KEYS}}
            lost = [each for each in self.acknowledged - self.only_on_lost_disk if each not in found[self.writes[each]]]
            wrong["acknowledged write lost"] += len(lost)
            for users in self.reserved.values():
                wrong["a unique name was given twice"] += len(users) > 1
                lost_users = [each for each in users if each not in self.only_on_lost_disk and not replica.read(each)]
                wrong["document of a cluster transaction lost"] += len(lost_users)
            wrong["deleted document is back"] += any(
                replica.read(key) is not None for key in self.deleted - self.may_come_back
            )
        return +wrong


async def _quietly(work: Any) -> None:
    """Run something whose failure is no fault: nodes are down, and the caller is notified."""
    with suppress(FrameworkError, UserError, DocumentConflictError, DatabaseChangeError):
        await work


@contextmanager
def _seeded(chance: random.Random) -> Iterator[None]:
    """Draw ids and delays of the product from the seed."""
    random.seed(chance.random())
    with (
        mock.patch("secrets.choice", chance.choice),
        mock.patch("secrets.token_hex", lambda size=32: chance.randbytes(size).hex()),
    ):
        yield
