"""The nodes of a `DistributionTestHelper`, with methods to query and change them."""

from __future__ import annotations

import asyncio
from abc import abstractmethod
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from typing import TYPE_CHECKING, Any, Protocol, cast

from app_framework.client.query_document import Names
from app_framework.database.database import Database
from app_framework.database.model.changes import Change, Commit
from app_framework.database.versions.branches import MASTER
from app_framework.database.versions.version import Branch
from app_framework.distribution.data_cube import DataCube
from app_framework.distribution.definition import QueryCubeDefinition
from app_framework.distribution.discovery.description import DataNode as KnownDataCube
from app_framework.distribution.forwarding.cube_writer import CubeCommit
from app_framework.distribution.limits import DistributionLimits
from app_framework.distribution.model.model_publisher import Concealment
from app_framework.distribution.query_cube import QueryCube
from app_framework.distribution.serving.masks import MaskReport
from app_framework.messaging.memory import MemoryNetwork, router_of
from app_framework.messaging.memory_router import TranscriptEntry
from app_framework.olap.cube import Cube
from app_framework.olap.model.definition import CubeDefinition
from app_framework.olap.query import CubeQuery
from app_framework.testing.cubes.results import Asking, CubeResult, build_query
from app_framework.testing.cubes.rows import Rows, row_list
from app_framework.testing.nodes.simulated_node import NodeIsDownError, SimulatedNode

if TYPE_CHECKING:
    from app_framework.testing.virtual_time import LoopClock


class NodeHelper(Protocol):
    """The services of the test that runs the nodes. `DistributionTestHelper` describes the methods."""

    limits: DistributionLimits
    clock: LoopClock

    def run_ready(self) -> None:
        """Run everything that can run now."""

    def settle(self) -> None:
        """Wait until the query nodes know the state of the data nodes."""

    def wait[T](self, task: asyncio.Task[T]) -> T:
        """Wait for a task and return its result."""

    def build_cube(self, definition: CubeDefinition, database: Database, node: str) -> Cube:
        """Return the cube of a data node."""

    def commit(self, node: DataNode, table: str, rows: Rows, *, branch: str, wait: bool) -> Commit:
        """Insert rows into a table of a data node."""

    def delete(
        self, node: DataNode, table: str, where: Mapping[str, object] | None, *, branch: str, wait: bool
    ) -> Commit:
        """Delete rows from a table of a data node."""

    def refusal(self, node: DataNode) -> str | None:
        """Return why a query node refused a data node, or None."""

    def note_question(self, node: QueryNode) -> None:
        """Record the start of a query."""

    def asked(self, node: QueryNode) -> Asked:
        """Return the network traffic of the last query to a query node."""


class DistributedNode[D: (DataCube, QueryCube)](Asking):
    """Base class of data nodes and query nodes.

    Attributes:
        name: the name of the node.
    """

    def __init__(self, helper: NodeHelper, node: SimulatedNode) -> None:
        self.name: str = node.name
        self._helper = helper
        self._node = node
        self._opened: D | None = None

    @property
    def alive(self) -> bool:
        """True if the process of the node runs."""
        return self._node.alive

    @property
    def distributed(self) -> D:
        """The data cube or the query cube.

        Raises:
            NodeIsDownError: if the node was killed.
        """
        if self._opened is None:
            raise NodeIsDownError(self.name)
        return self._opened

    @property
    def state(self) -> str:
        """The state of the cube: ``joined`` or ``started``, ``stopped``, ``closed``."""
        return self.distributed.state

    def start_distribution(self) -> None:
        """Start the cube again, and wait until the other nodes know it."""
        self.wait(self.distributed.start_distribution())
        self._helper.settle()

    def stop_distribution(self) -> None:
        """Stop the cube, and wait until the other nodes know it."""
        self.wait(self.distributed.stop_distribution())
        self._helper.settle()

    def open(self) -> None:
        """Create the cube in the current process of the node."""
        process = self._node.living
        self._opened = process.call(self._made)
        process.wait(self._opened.open())

    def lose(self) -> None:
        """Discard the cube, because the process has ended."""
        self._opened = None

    @abstractmethod
    def _made(self) -> D:
        """Create the data cube or query cube."""

    def wait[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine to its end, and return its result."""
        try:
            process = self._node.living
        except NodeIsDownError:
            work.close()
            raise
        return process.wait(work)

    def __str__(self) -> str:
        return self.name


@dataclass(frozen=True, slots=True)
class DataNodeSetting:
    """The settings with which the cube of a data node is created at each start."""

    definition: CubeDefinition  # the definition of the cube
    application: str  # the application that the cube belongs to
    cluster: str  # the name of the cluster
    concealed: Concealment = field(default_factory=Concealment)  # the parts of the model that query cubes must not see
    priority: int | None = None  # the priority with overlapping data; the lowest number is asked first
    model: Mapping[str, object] = field(default_factory=dict)  # the cube as it is written in YAML
    local_tables: Sequence[str] = ()  # the joined tables that are not compared between nodes
    limits: DistributionLimits | None = None  # None for those of the test


class DataNode(DistributedNode[DataCube]):
    """A node with rows and a data cube."""

    def __init__(self, helper: NodeHelper, node: SimulatedNode, database: Database, setting: DataNodeSetting) -> None:
        super().__init__(helper, node)
        self.database = node.database = database
        self.setting = setting
        self._cube: Cube | None = None

    @property
    def cube(self) -> Cube:
        """The cube over the rows of this node, including its concealed parts."""
        if self._cube is None:
            raise NodeIsDownError(self.name)
        return self._cube

    @property
    def application(self) -> str:
        """The application that the cube belongs to."""
        return self.setting.application

    @property
    def cube_name(self) -> str:
        """The name of the cube."""
        return self.setting.definition.name

    @property
    def version(self) -> int:
        """The newest version of the data."""
        return self.database.version

    @property
    def masks(self) -> Mapping[str, tuple[object, ...]]:
        """The masked members by level."""
        return self.distributed.masks

    @property
    def refusal(self) -> str | None:
        """The reason why a query node refused this node, or None."""
        return self._helper.refusal(self)

    def mask(self, level: str, members: Sequence[object]) -> MaskReport:
        """Hide members from query nodes."""
        return self.roll_over(level, mask=members)

    def unmask(self, level: str, members: Sequence[object]) -> MaskReport:
        """Make masked members visible to query nodes again."""
        return self.roll_over(level, unmask=members)

    def roll_over(self, level: str, *, mask: Sequence[object] = (), unmask: Sequence[object] = ()) -> MaskReport:
        """Mask some members and unmask others in one step."""
        return self.wait(self.distributed.roll_over(level, mask=mask, unmask=unmask))

    def insert(self, table: str, rows: Rows, *, branch: str = MASTER, wait: bool = True) -> Commit:
        """Insert rows into a table, see `DistributionTestHelper.commit`."""
        return self._helper.commit(self, table, rows, branch=branch, wait=wait)

    add = insert

    def delete(
        self, table: str, where: Mapping[str, object] | None = None, *, branch: str = MASTER, wait: bool = True
    ) -> Commit:
        """Delete the rows of a table that match all filters, see `DistributionTestHelper.commit`."""
        return self._helper.delete(self, table, where, branch=branch, wait=wait)

    def apply(self, change: Change, branch: str) -> Commit:
        """Commit a change in the process of the node."""

        async def make() -> Commit:
            return self.database.commit([change], branch=branch)

        return self.wait(make())

    def create_branch(self, name: str, base: int | None = None, *, follow: bool = False) -> Branch:
        """Create a branch of a version, by default of the newest one, and wait until the other nodes know it."""
        return self._changed(lambda: self.database.create_branch(name, base, follow=follow).result())

    def delete_branch(self, name: str) -> Branch:
        """Delete a branch, and wait until the other nodes know it."""
        return self._changed(lambda: self.database.delete_branch(name).result())

    def lose(self) -> None:
        """Discard the cube, because the process has ended. Data on disk remains."""
        super().lose()
        if self._cube is not None:
            self._cube.close()
            self._cube = None

    def _changed[T](self, change: Callable[[], T]) -> T:
        async def make() -> T:
            return change()

        done = self.wait(make())
        self._helper.settle()
        return done

    def _made(self) -> DataCube:
        setting = self.setting
        process = self._node.living
        self._cube = self._helper.build_cube(setting.definition, self.database, self.name)
        cube = DataCube(
            self._cube,
            self.database,
            node=self.name,
            cluster=setting.cluster,
            messenger=process.messenger,
            store=process.store,
            application=setting.application,
            concealed=setting.concealed,
            priority=setting.priority,
            local_tables=setting.local_tables,
            limits=setting.limits or self._helper.limits,
        )
        process.data_cubes[:] = [cube]
        return cube

    def __repr__(self) -> str:
        return f"<DataNode {self.name!r} of {self.application!r}: {self._opened.state if self._opened else 'down'}>"


class QueryNode(DistributedNode[QueryCube]):
    """A node without rows, with a query cube over all data nodes of its applications."""

    def __init__(
        self,
        helper: NodeHelper,
        node: SimulatedNode,
        setting: QueryCubeDefinition,
        limits: DistributionLimits | None = None,
    ) -> None:
        super().__init__(helper, node)
        self.setting = setting
        self._limits = limits

    @property
    def cube(self) -> QueryCube:
        """The query cube."""
        return self.distributed

    @property
    def known(self) -> Sequence[KnownDataCube]:
        """The state of each data cube, as this node knows it."""
        return self.distributed.nodes

    @property
    def nodes(self) -> Mapping[str, KnownDataCube]:
        """The state of the data nodes, as this node knows it, by name."""
        return {known.node: known for known in self.known}

    @property
    def asked(self) -> Asked:
        """The network traffic of the last query of the test."""
        return self._helper.asked(self)

    def _note_query(self) -> None:
        """Record the start of a query. Replicas are compared first, because that is no traffic of one query."""
        if self.distributed.data_overlap and (registry := self.distributed.registry):
            self._node.living.call(lambda: self._node.loop.call_soon(registry.audit.start_comparison))
            self._helper.run_ready()
        self._helper.note_question(self)

    def plan(
        self,
        measures: Names,
        levels: Names = (),
        where: Mapping[str, object] | None = None,
        **more: Any,
    ) -> Plan:
        """Return the nodes that get a query, with their members and the cost."""
        return Plan(self.explain(measures, levels, where, **more))

    def insert(self, table: str, rows: Rows, *, node: DataNode | str | None = None, branch: str = MASTER) -> CubeCommit:
        """Insert rows on the nodes where they belong, see `QueryCube.insert`."""
        name = None if node is None else str(node)
        done = self.wait(self.distributed.insert(table, row_list(rows), node=name, branch=branch))
        self._helper.run_ready()
        return done

    add = insert

    def delete(
        self,
        table: str,
        where: Mapping[str, object] | None = None,
        *,
        node: DataNode | str | None = None,
        branch: str = MASTER,
    ) -> CubeCommit:
        """Delete the rows that match all filters on every node with the table, see `QueryCube.delete`."""
        name = None if node is None else str(node)
        done = self.wait(self.distributed.delete(table, where or {}, node=name, branch=branch))
        self._helper.run_ready()
        return done

    def begin(
        self,
        measures: Names,
        levels: Names = (),
        where: Mapping[str, object] | None = None,
        **more: Any,
    ) -> RunningQuestion:
        """Start a query, and run everything that can run now. The clock does not advance.

        Messages that are held or delayed on the network can keep the query from completing.
        """
        return self._begin(build_query(measures, levels, where, more))

    def _begin(self, query: CubeQuery) -> RunningQuestion:
        self._note_query()
        task = self._node.living.begin(self._answer(query))
        self._helper.run_ready()
        return RunningQuestion(self._helper, task)

    def ask(self, query: CubeQuery) -> CubeResult:
        """Return the result of a query."""
        self._note_query()
        return super().ask(query)

    def _made(self) -> QueryCube:
        process = self._node.living
        setting = self.setting
        cube = QueryCube(
            setting.name,
            node=self.name,
            cluster=setting.cluster,
            messenger=process.messenger,
            store=process.store,
            applications=setting.applications,
            data_overlap=setting.data_overlap,
            replication=setting.replication,
            measures=setting.measures,
            required_nodes=setting.required_nodes,
            limits=self._limits or self._helper.limits,
            inline=True,
            dimensions=setting.dimensions,
            clock=self._helper.clock,
            on_incomplete=setting.on_incomplete,
        )
        if self._node.database is not None:
            cube.connect(self._node.database, lambda: process.data_cubes)
        return cube

    def __repr__(self) -> str:
        return f"<QueryNode {self.name!r} {self._opened.state if self._opened else 'down'}>"


class RunningQuestion:
    """A query that may still be running."""

    def __init__(self, helper: NodeHelper, task: asyncio.Task[Any]) -> None:
        self._helper = helper
        self._task = task
        # Avoid a warning when nobody reads the result.
        task.add_done_callback(lambda done: done.cancelled() or done.exception())

    @property
    def done(self) -> bool:
        """True if the query has succeeded or was refused."""
        return self._task.done()

    def result(self) -> CubeResult:
        """Wait for the result and return it, or raise the error of the query."""
        return CubeResult(self._helper.wait(self._task))

    def error(self) -> BaseException | None:
        """Wait for the end of the query, and return its error, or None if it succeeds."""
        try:
            self._helper.wait(self._task)
        except Exception as error:  # every error of the product is a valid result of this method
            return error
        return None

    def cancel(self) -> None:
        """Cancel the query, like a client that disconnects, and let all nodes react."""
        self._task.cancel()
        self._helper.run_ready()

    def __repr__(self) -> str:
        return f"<RunningQuestion {'done' if self.done else 'under way'}>"


TRANSCRIPT_SHOWN_MAX = 200


@dataclass(frozen=True, slots=True)
class Asked:
    """The network traffic of one query.

    Args:
        nodes: the number of requests to each data node.
        bytes: the number of bytes from each data node.
    """

    nodes: Mapping[str, int]
    bytes: Mapping[str, int]

    @property
    def names(self) -> frozenset[str]:
        """The data nodes that got a request."""
        return frozenset(self.nodes)

    @property
    def round_trips(self) -> int:
        """The largest number of requests to one data node."""
        return max(self.nodes.values(), default=0)

    @classmethod
    def of(cls, passages: Iterable[TranscriptEntry], asker: str, subjects: Mapping[str, str]) -> Asked:
        """Return the traffic in a part of a transcript.

        Args:
            passages: the messages since the start of the query.
            asker: the name of the query node.
            subjects: the data node of each subject that receives queries.
        """
        nodes: dict[str, int] = {}
        sizes: dict[str, int] = {}
        for entry in passages:
            if entry.outcome != "delivered":
                continue
            if entry.sender == asker and entry.subject in subjects:
                nodes[subjects[entry.subject]] = nodes.get(subjects[entry.subject], 0) + 1
            elif entry.receiver == asker and entry.subject.startswith("_INBOX."):
                sizes[entry.sender] = sizes.get(entry.sender, 0) + entry.size_bytes
        return cls(nodes, {node: size for node, size in sizes.items() if node in nodes})


@dataclass(frozen=True, slots=True)
class Plan:
    """The result of `explain`.

    Args:
        document: the whole result.
    """

    document: Mapping[str, object]

    @property
    def nodes(self) -> Mapping[str, Mapping[str, object]]:
        """The facts about each data node that got a request: version, rows, bytes, milliseconds, members."""
        listed = cast("Iterable[Mapping[str, object]]", self.document.get("nodes", ()))
        return {str(entry["node"]): entry for entry in listed}

    @property
    def sql(self) -> str:
        """The statement that merges the partial results."""
        return str(self.document.get("sql", ""))

    def members(self, node: str) -> Mapping[str, tuple[object, ...]]:
        """Return the members that a data node was queried for, by level. It is empty if all members were queried."""
        found = cast("Mapping[str, Iterable[object]]", self.nodes[node].get("members") or {})
        return {level: tuple(members) for level, members in found.items()}


def since(network: MemoryNetwork, last: object) -> list[TranscriptEntry]:
    """Return the entries after a recorded one, oldest first. If that one is no longer recorded, all are returned."""
    later = takewhile(lambda fields: fields is not last, reversed(router_of(network).transcript))
    return [TranscriptEntry(*fields) for fields in later][::-1]


def transcript_text(entries: Iterable[TranscriptEntry], names: Mapping[str, str]) -> str:
    """Return the last entries as text for people.

    Args:
        entries: the entries in a network, oldest first.
        names: readable names for encoded parts of subjects.
    """
    lines = [str(entry) for entry in entries]
    cut = len(lines) - TRANSCRIPT_SHOWN_MAX
    shown = [f"… {cut:,} earlier messages", *lines[-TRANSCRIPT_SHOWN_MAX:]] if cut > 0 else lines
    text = "\n".join(shown)
    for word, name in names.items():
        text = text.replace(word, name)
    return text
