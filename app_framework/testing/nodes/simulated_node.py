"""A simulated node, with a process that can be killed. Its data and its place in the cluster remain."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Protocol, override

from app_framework.cluster.errors import NoQuorumError
from app_framework.cluster.store.interface import Change, ConsensusStore, Entry
from app_framework.database.engine.engine_pool import SPARE, EnginePool
from app_framework.errors import FrameworkError
from app_framework.messaging import MemoryNetwork, Messenger
from app_framework.testing.virtual_time import OWNER, SimulationLoop

if TYPE_CHECKING:
    from app_framework.database.database import Database
    from app_framework.distribution.data_cube import DataCube

CANCELLATIONS_MAX = 10


@dataclass(eq=False)
class NodeIsDownError(FrameworkError):
    """Raised when a test uses a node that it killed."""

    node: str  # the name of the node

    def __str__(self) -> str:
        return f"node {self.node!r} was killed; `restart` it first"


class NodeProcess(Protocol):
    """The process of a node in a test."""

    @property
    def alive(self) -> bool:
        """True if the process runs."""

    def start(self) -> object:
        """Start the process."""

    def kill(self) -> None:
        """Kill the process like a power failure."""


@dataclass(eq=False, repr=False)
class SimulatedNode:
    """One node of a simulated network."""

    name: str  # the name of the node
    loop: SimulationLoop  # the event loop of all nodes
    network: MemoryNetwork  # the network between the nodes
    store: ConsensusStore  # the consensus store of all nodes
    engines: EnginePool  # the engines of the databases that the node opens
    _lives: int = field(default=0, init=False)
    process: Process | None = field(default=None, init=False)
    database: Database | None = field(default=None, init=False)  # its rows, if it is a data node

    @property
    def alive(self) -> bool:
        """True if the process of the node runs."""
        return self.process is not None

    @property
    def living(self) -> Process:
        """The process of the node.

        Raises:
            NodeIsDownError: if the node was killed.
        """
        if self.process is None:
            raise NodeIsDownError(self.name)
        return self.process

    def start(self) -> Process:
        """Start a process."""
        self._lives += 1
        owner = f"{self.name}#{self._lives}"
        context = contextvars.copy_context()
        context.run(OWNER.set, owner)
        context.run(SPARE.set, self.engines)
        store = MortalStore(self.store)
        messenger = context.run(lambda: Messenger(self.network.bus(self.name)))
        self.process = Process(owner, self.loop, context, messenger, store)
        return self.process

    def kill(self) -> None:
        """Kill the process like a power failure. Nothing that it still tries has an effect."""
        process = self.living
        self.process = None
        process.store.dead = True
        self.network.forget(self.name)
        self.loop.run_until_complete(process.messenger.bus.close())
        process.end()

    def __repr__(self) -> str:
        return f"<SimulatedNode {self.name!r} {'up' if self.alive else 'down'}>"


@dataclass(eq=False, repr=False)
class Process:
    """The objects that exist as long as a process of a node."""

    owner: str  # the owner of its tasks
    loop: SimulationLoop  # the event loop of its tasks
    context: contextvars.Context  # the context variables of its work
    messenger: Messenger  # the messenger of the process
    store: MortalStore  # the access of this process to the consensus store
    data_cubes: list[DataCube] = field(default_factory=list)  # those that a query cube of this process reads directly

    def begin[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Start a task that belongs to the process and ends with it."""
        return self.loop.create_task(work, context=self.context)

    def wait[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine as part of the process, and return its result."""
        return self.loop.run_until_complete(self.begin(work))

    def call[T](self, function: Callable[[], T]) -> T:
        """Call a function as part of the process."""
        return self.context.run(function)

    def end(self) -> None:
        """Cancel all tasks of the process until none is left. The clock does not advance.

        Raises:
            RuntimeError: if a task cannot be cancelled.
        """
        for _ in range(CANCELLATIONS_MAX):
            tasks = self.loop.tasks_of(self.owner)
            if not tasks:
                self.loop.forget(self.owner)
                return
            for task in tasks:
                task.cancel()
            self.loop.run_ready()
        raise RuntimeError(f"these tasks of {self.owner} do not end: {', '.join(task.get_name() for task in tasks)}")


class MortalStore(ConsensusStore):
    """The consensus store for one process. All calls fail when the process has ended."""

    def __init__(self, store: ConsensusStore) -> None:
        self.dead = False
        self._store = store

    @override
    async def get(self, key: str) -> Entry | None:
        return await self._alive(self._store.get)(key)

    @override
    async def _write(self, action: str, key: str, value: bytes | None, revision: int, op_id: str) -> int:
        return await self._alive(self._store._write)(action, key, value, revision, op_id)  # noqa: SLF001

    @override
    async def entries(self, prefix: str = "") -> tuple[Entry, ...]:
        return await self._alive(self._store.entries)(prefix)

    @override
    async def watch(self, prefix: str = "", *, after: int = 0) -> AsyncGenerator[Change]:
        async for change in self._store.watch(prefix, after=after):
            yield change

    @override
    async def barrier(self) -> int:
        return await self._alive(self._store.barrier)()

    @override
    async def read(self, keys: Sequence[str]) -> tuple[Entry | None, ...]:
        return await self._alive(self._store.read)(keys)

    async def close(self) -> None:
        """Do nothing, because the other nodes still use the store."""

    def _alive[T](self, call: Callable[..., Awaitable[T]]) -> Callable[..., Awaitable[T]]:
        if self.dead:
            raise NoQuorumError("the process was killed")
        return call
