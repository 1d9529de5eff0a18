"""Applications, data cubes and query cubes on simulated nodes, which run in one thread and in virtual time.

def test_orders_survive_the_leader(distribution: DistributionTestHelper):
    a, b, c = distribution.cluster(app, nodes=3)
    a.client.put("/orders/1")
    distribution.kill(distribution.leader)
    distribution.advance("2m")

def test_world_equals_its_parts(distribution: DistributionTestHelper):
    a = distribution.data_node("a", rows={"sales": north}, cube="sales", application="app")
    b = distribution.data_node("b", rows={"sales": south}, cube="sales", application="app")
    world = distribution.query_node("world", applications={"app": ["region"]})
    assert world.query(["revenue.sum"]) == distribution.oracle().query(["revenue.sum"])
    distribution.kill(a)

The same seed leads to the same messages in the same order. The clock skips all waiting.

The helper has the clock and the network. It leaves applications to `ApplicationCluster`, and cubes to `CubeNodes`.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Collection, Coroutine, Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from random import Random
from typing import TYPE_CHECKING, Any, NoReturn, Self, cast

from app_framework._internal.text.durations import parse_duration
from app_framework.boot import Application
from app_framework.cluster.state.links import DISTRUST_S
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.database.engine.engine_pool import SHARED, EnginePool
from app_framework.database.model.changes import Change, Commit, Insert
from app_framework.database.model.schema import Reference
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.limits import DistributionLimits
from app_framework.errors import did_you_mean, near_matches
from app_framework.messaging.memory import MemoryNetwork
from app_framework.testing.cubes.rows import Rows, row_list
from app_framework.testing.nodes.cube_nodes import CubeNodes
from app_framework.testing.nodes.distribution_oracle import Oracles
from app_framework.testing.nodes.errors import UnknownNodeError, UnsettledError
from app_framework.testing.nodes.network_faults import NamedNode, NetworkFaults
from app_framework.testing.nodes.simulated_node import NodeProcess
from app_framework.testing.simulation.event_loop import ProcessLoop
from app_framework.testing.streams import STREAM_SERVER
from app_framework.testing.virtual_time import LoopClock

if TYPE_CHECKING:  # methods import what cubes need, because that takes longer than the start of a cluster
    from app_framework.database.database import Database
    from app_framework.distribution.definition import OnIncomplete, Replication
    from app_framework.distribution.serving.masks import MaskReport
    from app_framework.olap.cube import Cube
    from app_framework.olap.model.definition import CubeDefinition
    from app_framework.testing.clusters.cluster import ApplicationCluster, DiskSnapshot
    from app_framework.testing.clusters.node import ApplicationNode
    from app_framework.testing.clusters.settings import ClusterSettings
    from app_framework.testing.clusters.simulated_cluster import SimulatedCluster
    from app_framework.testing.cubes.cube_tester import CubeTester
    from app_framework.testing.nodes.distribution_nodes import Asked, DataNode, QueryNode
    from app_framework.testing.streams.stream import StreamServer, StreamTester

SETTLE_TIMEOUT_S = 60.0
SETTLE_STEP_S = 0.05
_WAYS = (
    "Run your application with `distribution.cluster(app, nodes=3, profiles=[…])`, whose `nodes` may also map each "
    "name to its own properties. Create a single cube with `distribution.data_node(name, rows)` or `query_node`"
)
Duration = float | str | timedelta
"""Seconds, or a text such as ``2m``."""


class DistributionTestHelper(NetworkFaults):
    """Creates simulated nodes, and causes failures of nodes and network.

    Use it as a context manager or call `close`. The fixture ``distribution`` does this.

    Args:
        seed: the seed of all random choices.
        limits: the limits of all distributed cubes.
        engines: database engines to reuse, by default those of all tests of this process.
        faults: the numbers of the faults that `chaos` causes; None for all.

    Attributes:
        seed: the seed of all random choices.
        limits: the limits of all distributed cubes.
        random: random numbers for the test, which follow from the seed.
        clock: the virtual time.
        network: the network between the nodes.
        store: the consensus store with the required data cubes. All nodes can always reach it.
    """

    def __init__(
        self,
        *,
        seed: int = 0,
        limits: DistributionLimits | None = None,
        engines: EnginePool | None = None,
        faults: Collection[int] | None = None,
    ) -> None:
        self.seed = seed
        self.random = Random(f"test {seed}")  # noqa: S311 (random choices of tests, not a secret)
        self._chosen_faults = faults
        self._cluster: ApplicationCluster | None = None
        self._stream_server: StreamServer | None = None
        self.limits = limits or DistributionLimits()
        self.store = LocalConsensusStore(None)
        # Engines of killed processes are closed at the end of the test.
        self._engines = EnginePool(engines or SHARED)
        self._loop = ProcessLoop()
        self.clock = LoopClock(self._loop)
        super().__init__(MemoryNetwork(seed=seed))
        self._cubes = CubeNodes(self, self.network, self.store, self._loop, self._engines)
        self._oracles = Oracles(self._engines)

    # -- nodes -------------------------------------------------------------------------------------------------------

    def cluster(
        self,
        app: Application,
        nodes: int | Sequence[str] | Mapping[str, Mapping[str, object]] = 3,
        *,
        overrides: Mapping[Any, object] | None = None,
        properties: Mapping[str, object] | None = None,
        profiles: Sequence[str] = (),
        environ: Mapping[str, str | Mapping[str, str]] | None = None,
    ) -> tuple[ApplicationNode, ...]:
        """Start an application on several nodes, and return them when they are one cluster with all declared storage.

        Args:
            app: the application. It reads its configuration files as under ``af run``.
            nodes: their number, for the names a, b, c and so on; their names; or the properties of each by its name.
            overrides: instances by type or name that replace components. All nodes share them, and they survive
                restarts, like the outside world.
            properties: settings of all nodes, which override the files.
            profiles: the active profiles.
            environ: the environment variables for the configuration, and those of single nodes by their name. The
                variables of the process are ignored.

        Raises:
            NodeStartError: if a node does not start.
            UnsettledError: if the nodes do not become a cluster.
        """
        from app_framework.testing.clusters.settings import ClusterSettings

        if self._cluster is not None:
            raise ValueError("this test has a cluster already; `restart` its nodes, or write another test")
        settings = ClusterSettings(app, nodes, overrides or {}, properties or {}, profiles, environ or {})
        if taken := [name for name in settings.names if name in self._processes]:
            raise ValueError(f"there is a node {taken[0]!r} already; give the nodes of the cluster other names")
        cluster = self._cluster = self._new_cluster(settings)
        cluster.start(settings.names)
        self.settle()
        return tuple(cluster.nodes.values())

    def stream(self, name: str, subjects: str | Sequence[str]) -> StreamTester:
        """Create a JetStream stream for the tables of a `cluster`, before that starts.

        Its server is on the network of the nodes, where faults can name it as ``"nats"``.

        Args:
            name: the name of the stream.
            subjects: its subjects, with wildcards.
        """
        from app_framework.testing.streams.stream import StreamTester

        if self._cluster is not None:
            raise ValueError("call `stream` before `cluster`, whose nodes connect to its server when they start")
        self._stream_server = self._stream_server or self._new_stream_server()
        return StreamTester(self._stream_server, name, [subjects] if isinstance(subjects, str) else subjects)

    @property
    def leader(self) -> ApplicationNode | None:
        """The node that leads the cluster; None during an election, and without a majority."""
        return self._application_cluster("leader").leader()

    def data_node(
        self,
        name: str,
        rows: Mapping[str, Rows] | None = None,
        *,
        cube: str = "",
        application: str = "",
        yaml: str | Path | None = None,
        base: str = "",
        dimensions: Mapping[str, object] | None = None,
        measures: Mapping[str, object] | None = None,
        derive: bool = True,
        columns: Mapping[str, Mapping[str, str]] | None = None,
        keys: Mapping[str, Sequence[str]] | None = None,
        references: Sequence[str | Reference] = (),
        concealed_hierarchies: Sequence[str] = (),
        concealed_measures: Sequence[str] = (),
        concealed_branches: Sequence[str] = (),
        priority: int | None = None,
        cluster: str = "",
        start: bool = True,
        check: bool = True,
        local_tables: Sequence[str] = (),
    ) -> DataNode:
        """Return a node with rows, after all reachable query nodes have admitted it.

        Args:
            name: the name of the node.
            rows: the rows by table. `CubeTester.of` creates a cube from them and describes the parameters that both
                have.
            cube: the name of the cube.
            application: the application that the cube belongs to; by default that of the YAML, or ``app``.
            yaml: a folder with an `application.yml`, or its text, which declares the tables, the cube and the data
                cube. Other arguments replace the values of its section ``distribution``, and add to its lists.
            base: the table whose rows the cube counts.
            dimensions: further dimensions.
            measures: further measures.
            derive: whether to create levels and measures from the columns.
            columns: types by table and column. By default, types of earlier nodes of the application are used if they
                fit.
            keys: the key columns by table.
            references: the references between the tables.
            concealed_hierarchies: hierarchies that query nodes must not see.
            concealed_measures: measures that query nodes must not see.
            concealed_branches: branches that query nodes must not see.
            priority: the priority with overlapping data; the lowest number is asked first.
            cluster: the name of the cluster. Only cubes of the same cluster see each other.
            start: whether to start the node now. Otherwise `restart` starts it.
            check: whether to raise an error if a query node refuses it; see also `DataNode.refusal`.
            local_tables: joined tables whose keys mean something else on each node, so that they are not compared.

        Raises:
            ModelError: if the model has errors.
            JoinRefusedError: if a query node refuses the node.
        """
        from app_framework.distribution.definition import DataCubeDefinition

        self._check_new_name(name, rows)
        if name in self._cubes.data:
            raise ValueError(f"there is a data node {name!r} already; `restart` it, or give this one another name")
        concealed = (concealed_hierarchies, concealed_measures, concealed_branches)
        given = DataCubeDefinition(cube, application, cluster, "", *concealed, priority, local_tables=local_tables)
        if yaml is None:
            tables = {"columns": columns, "keys": keys, "references": references}
            model = {"auto": derive, "dimensions": dimensions or {}, "measures": measures or {}}
            node = self._cubes.add_from_rows(name, given, rows or {}, base, tables, model)
        elif any((base, dimensions, measures, columns, keys, references)):
            raise ValueError("with `yaml`, write base, dimensions, measures, columns, keys and references there")
        else:
            node = self._cubes.add_from_yaml(name, given, rows or {}, yaml)
        self._join_faults(name)
        if start:
            self._cubes.start(node)
            self.settle()
            self._cubes.check_admitted([node] if check else ())
        return node

    def query_node(
        self,
        name: str,
        applications: Mapping[str, Sequence[str]] | None = None,
        *,
        cube: str = "",
        yaml: str | Path | None = None,
        data_overlap: bool | None = None,
        replication: Replication | None = None,
        measures: Mapping[str, object] | None = None,
        cluster: str | None = None,
        start: bool = True,
        check: bool = True,
        required_nodes: Mapping[str, Sequence[str]] | None = None,
        dimensions: Mapping[str, object] | None = None,
        on_incomplete: OnIncomplete | None = None,
    ) -> QueryNode:
        """Return a node that queries all data nodes of some applications, after it has admitted all that it can reach.

        If the YAML of this node or of an earlier one declares the query cube, the other arguments only change it.
        Their defaults are those of ``distribution.query-cubes``.

        Args:
            name: the name of the node. With the name of a data node, that node has both cubes, and the query cube
                has its lookups, its Python measures and its tables.
            applications: the distributing levels of each application.
            cube: the name of the cube, by default that of the node, or without `applications` of the only declared
                one. Several nodes may have the same query cube.
            yaml: a folder with an `application.yml`, or its text.
            data_overlap: whether several data nodes may have the same member of a distributing level.
            replication: the members at which the values of an application repeat in a hierarchy that it does not have.
            measures: formulas over the measures of the applications.
            cluster: the name of the cluster. Only cubes of the same cluster see each other.
            start: whether to start the node now. Otherwise `restart` starts it.
            check: whether to raise an error if it refuses a data node; see also `DataNode.refusal`.
            required_nodes: the nodes of each application that must have joined before the first result.
            dimensions: dimensions with levels from measures.
            on_incomplete: whether a result that lacks rows, or reads tables that differ, gets a warning or is refused.

        Raises:
            JoinRefusedError: if the node refuses a data node.
        """
        self._check_new_name(name, applications)
        arguments = {
            "applications": applications,
            "data_overlap": data_overlap,
            "replication": replication,
            "measures": measures,
            "cluster": cluster,
            "required_nodes": required_nodes,
            "dimensions": dimensions,
            "on_incomplete": on_incomplete,
        }
        given = {key: value for key, value in arguments.items() if value is not None}
        node = self._cubes.add_query_node(name, cube, yaml, given)
        self._join_faults(name)
        if start:
            self._cubes.start(node)
            self.settle()
            self._cubes.check_admitted([*self._cubes.data.values()] if check else ())
        return node

    def kill(self, node: NamedNode | str | None) -> None:
        """Kill the process of a node, like ``kill -9``. Its data remains, and its data cube is still required."""
        name = self._find_process(node)
        self._note_fault(f"kill {name}")
        self._processes[name].kill()
        self._held.discard(name)
        self._join_faults(name)  # the links to nodes that are still held
        for cube_node in self._cubes.find_all(name):
            cube_node.lose()
        self.run_ready()

    def restart(self, node: NamedNode | str | None, *, check: bool = True) -> None:
        """Start the process of a node again, and kill the running one first.

        Then wait until the nodes have discovered each other.
        """
        name = self._find_process(node)
        if self._processes[name].alive:
            self.kill(name)
        self._note_fault(f"restart {name}")
        if self._cluster is not None and name in self._cluster.nodes:
            self._cluster.start([name])
        self._cubes.start(*self._cubes.find_all(name))
        self.settle()
        if check and name in self._cubes.data:
            self._cubes.check_admitted([self._cubes.data[name]])

    def stop(self, *nodes: NamedNode | str) -> None:
        """Stop nodes of the cluster normally and at the same time, by default all, and wait until they have ended."""
        if names := [name for name in self._cluster_nodes("stop", nodes) if self._processes[name].alive]:
            self._note_fault(f"stop {', '.join(names)}")
            self._application_cluster("stop").stop(names)

    def start(self, *nodes: NamedNode | str) -> None:
        """Start nodes of the cluster at the same time, by default all that are down. Then wait as `restart` does."""
        if names := [name for name in self._cluster_nodes("start", nodes) if not self._processes[name].alive]:
            self._note_fault(f"start {', '.join(names)}")
            self._application_cluster("start").start(names)
        self.settle()

    def snapshot(self, node: NamedNode | str) -> DiskSnapshot:
        """Return a copy of the disk of a node of the cluster, for `restore`. The node may be running."""
        (name,) = self._cluster_nodes("snapshot", [node])
        self._note_fault(f"snapshot {name}")
        return self._application_cluster("snapshot").snapshot(name)

    def restore(self, node: NamedNode | str, snapshot: DiskSnapshot) -> None:
        """Kill a node if it runs, and give it an earlier disk back. It stays down until `start` or `restart`."""
        (name,) = self._cluster_nodes("restore", [node])
        if getattr(snapshot, "node", None) != name:
            raise ValueError(f"`restore` needs a result of `snapshot({name!r})`, not {snapshot!r}")
        if self._processes[name].alive:
            self.kill(name)
        self._note_fault(f"restore {name}")
        self._application_cluster("restore").restore(snapshot)

    def replace(self, node: NamedNode | str) -> None:
        """Stop a node, run `af cluster replace` on its disk, and start it again.

        A node needs this after the majority has gone on from restored disks without it.
        """
        (name,) = self._cluster_nodes("replace", [node])
        self.stop(name)
        self._note_fault(f"replace {name}")
        self._application_cluster("replace").replace_store(name)
        self.start(name)

    def wipe(self, node: NamedNode | str) -> None:
        """Kill a node if it runs, and give it an empty disk. Deregister the old member before you start it again."""
        (name,) = self._cluster_nodes("wipe", [node])
        if self._processes[name].alive:
            self.kill(name)
        self._note_fault(f"wipe {name}")
        self._application_cluster("wipe").wipe(name)

    def chaos(
        self,
        for_: Duration = "5m",
        every: Callable[[], object] | Sequence[Callable[[], object]] = (),
        *,
        faults: Sequence[str] = ("kill", "split"),
    ) -> None:
        """Cause faults that follow from the seed, one at a time, while clients work. Then let the cluster recover.

        Some faults come at a random time. Others wait until a node is at a certain line of the application.
        ``clock`` sets one clock wrong by 90 seconds, nine hours or a year. ``stop`` stops and starts all nodes.
        ``restore`` gives an old disk to one node, or to all but one, which then stays split off for 30 seconds.
        With it, chaos also creates, checks and deletes a database and a keyed table named ``af-chaos``.

        Args:
            for_: the virtual time with faults.
            every: a function that is called about once a second, or several that are called at the same time. A call
                ends without failing the test if its node is down or does not respond.
            faults: the kinds of faults: ``kill``, ``split``, ``cut``, ``hold``, ``delay``, ``stop``, ``restore``
                and ``clock``.

        Raises:
            UnsettledError: if the cluster does not recover.
        """
        from app_framework.testing.clusters.chaos import Chaos

        cluster = self._simulated_cluster("chaos")
        seconds = _parse_seconds(for_)
        clients = [every] if callable(every) else list(every)
        Chaos(cluster, self, faults, self._chosen_faults).run(seconds, clients)
        self.settle()

    def together[T](self, *functions: Callable[[], T]) -> list[T]:
        """Call functions at the same time, like several clients, and return their results."""
        return self._application_cluster("together").run_together(functions) if functions else []

    def note(self, text: str) -> None:
        """Add a line to the timeline of the report. Overrides may call this, too."""
        self._application_cluster("note").note(text)

    def commit(
        self, node: DataNode | str, table: str, rows: Rows, *, branch: str = MASTER, wait: bool = True
    ) -> Commit:
        """Insert rows into a table of a data node.

        Args:
            node: the data node.
            table: the name of the table.
            rows: the rows as mappings of columns to values.
            branch: the branch to change.
            wait: whether to wait until all reachable query nodes know the new version.
        """
        return self._commit(node, Insert(table, row_list(rows)), branch, wait=wait)

    def delete(
        self,
        node: DataNode | str,
        table: str,
        where: Mapping[str, object] | None = None,
        *,
        branch: str = MASTER,
        wait: bool = True,
    ) -> Commit:
        """Delete the rows of a data node's table that match all filters. `commit` describes the parameters."""
        from app_framework.olap.execution.deletion import delete_where

        tables = self._data_node(node).database.tables
        return self._commit(node, delete_where(tables[table], where or {}), branch, wait=wait)

    def mask(self, node: DataNode | str, level: str, members: Sequence[object]) -> MaskReport:
        """Hide members of a data node from query nodes."""
        return self._data_node(node).mask(level, members)

    def unmask(self, node: DataNode | str, level: str, members: Sequence[object]) -> MaskReport:
        """Make masked members of a data node visible to query nodes again."""
        return self._data_node(node).unmask(level, members)

    # -- results of all nodes ----------------------------------------------------------------------------------------

    def oracle(self, application: str = "", *, branch: str = MASTER) -> CubeTester:
        """Return one cube over all rows that the running nodes of an application have.

        The same object is returned until something changes. It does not contain later changes.

        Args:
            application: the application of the data cubes; optional if there is only one. For a `cluster`, it may
                also be a cube that is no data cube, such as one over a placed table.
            branch: the branch to read. Nodes without this branch contribute master.
        """
        of_cubes = any(application in ("", node.application) for node in self._cubes.data.values())
        nodes = self._cubes if of_cubes or self._cluster is None else self._cluster
        return self._oracles.open(nodes.read_rows(application, branch))

    def transcript(self) -> str:
        """Return the recorded messages of the network as text, oldest first."""
        return self._cubes.write_transcript()

    def report(self) -> str:
        """Return information that helps to understand a failed test."""
        lines = [f"seed {self.seed}, at {self.now:g} s", *(repr(node) for node in self._cubes)]
        return "\n".join([*lines, self.transcript() if self._cluster is None else self._cluster.report()])

    @property
    def history(self) -> str:
        """A digest of all messages, requests, responses and faults of the cluster, with their times."""
        return self._simulated_cluster("history").timeline.digest

    @property
    def unsimulated(self) -> tuple[str, ...]:
        """The real threads, sockets and programs that the cluster has used. With any, a seed may not replay."""
        return tuple(self._simulated_cluster("unsimulated").machine.outside)

    def asked(self, node: QueryNode) -> Asked:
        """Return the network traffic of the last query to a query node."""
        return self._cubes.count_traffic(node)

    def note_question(self, node: QueryNode) -> None:
        """Record the start of a query."""
        self._cubes.note_query(node)

    @property
    def tasks(self) -> int:
        """The number of tasks on all nodes. It must not grow when nodes come and go."""
        return len(asyncio.all_tasks(self._loop))

    def refusal(self, node: DataNode) -> str | None:
        """Return why a query node refused a data node, or None."""
        return self._cubes.find_refusal(node)

    # -- time --------------------------------------------------------------------------------------------------------

    @property
    def now(self) -> float:
        """The virtual seconds since the start of the test."""
        return self._loop.time()

    def advance(self, seconds: Duration) -> None:
        """Advance the clock by seconds or by a time such as ``"2m"``, and run everything that becomes due."""
        self._sleep(_parse_seconds(seconds))

    def until[T](self, condition: Callable[[], T], timeout: Duration = "5m") -> T:
        """Advance the clock until a function returns a true value, and return that.

        Raises:
            TimeoutError: if this does not happen in time.
        """
        began_s = self.now
        seconds = _parse_seconds(timeout)
        while not (found := condition()):
            if self.now >= began_s + seconds:
                raise TimeoutError(f"the condition did not hold within {seconds:g} s")
            self._sleep(SETTLE_STEP_S)
        if isinstance(found, Coroutine):
            found.close()
            raise TypeError("`until` needs a function without `async`; use `node.run(…)` in it to await something")
        return found

    def skip(self, time: Duration) -> None:
        """Set the date and time of all nodes forward. Only the last minute is simulated, so most runs are left out."""
        self._simulated_cluster("skip").skip(_parse_seconds(time))

    def shift_clock(self, node: NamedNode | str, offset: Duration) -> None:
        """Set the wall clock of a node ahead of the true time, as with ``"9h"``, or behind it, as with ``"-9h"``.

        The offset replaces an earlier one, so 0 corrects the clock. It survives restarts. Timeouts do not notice it.
        """
        cluster = self._simulated_cluster("shift_clock")
        seconds = _parse_signed_seconds(offset)
        (name,) = self._cluster_nodes("shift_clock", [node])
        cluster.shift_clock(name, seconds)

    def step(self, count: int = 1) -> None:
        """Run each callback that is due now once, but none that they add. The clock does not advance."""
        for _ in range(count):
            self._loop.run_once()

    def run_ready(self) -> None:
        """Run everything that can run now. The clock does not advance."""
        if not self._loop.is_running():  # otherwise, the caller is an override, or a function of `together` or `chaos`
            self._loop.run_ready()

    def settle(self, timeout_s: float = SETTLE_TIMEOUT_S) -> None:
        """Wait until every query node knows the current state of all data nodes that it can reach.

        If all nodes of a cluster run and reach each other, also wait until it has its leader, voters and copies.

        Raises:
            UnsettledError: if this does not happen in time.
        """
        self.run_ready()
        until_s = self.now + timeout_s
        is_extended = False
        while waiting := self._unsettled():
            if self.now >= until_s and not is_extended and self._cluster and self._cluster.distrusts_links():
                until_s = until_s + DISTRUST_S[1]
                is_extended = True
            if self.now >= until_s:
                raise UnsettledError(waiting, self.report())
            self.advance(SETTLE_STEP_S)

    def wait[T](self, task: asyncio.Task[T]) -> T:
        """Wait for a task and return its result."""
        return self._loop.run_until_complete(task)

    def build_cube(self, definition: CubeDefinition, database: Database, node: str) -> Cube:
        """Return the cube of a data node."""
        from app_framework.olap.modeler import build_cubes

        return build_cubes([definition], database, node=node)[0]

    def close(self) -> None:
        """Stop all nodes and release all resources."""
        if self._cluster is not None:
            self._cluster.close()
        if self._stream_server is not None:
            self._stream_server.close()
        self._cubes.close()
        self._oracles.close()
        self.store.close_now()
        self._loop.close()
        self._engines.close()

    # -- internal ----------------------------------------------------------------------------------------------------

    def _new_cluster(self, settings: ClusterSettings) -> ApplicationCluster:
        from app_framework.testing.clusters.simulated_cluster import SimulatedCluster

        self._loop.refuse_async_test()
        if self._stream_server is None and any(settings.has(name, "nats.streams") for name in settings.names):
            self._stream_server = self._new_stream_server()
        if self._stream_server is not None and STREAM_SERVER in settings.names:
            raise ValueError(f"{STREAM_SERVER!r} is the server of the streams; give the node another name")
        return SimulatedCluster(settings, self._loop, self.network, self.seed)

    def _new_stream_server(self) -> StreamServer:
        from app_framework.testing.streams.simulated_server import SimulatedStreamServer

        def read_time_s() -> float:
            skipped_s = self._simulated_cluster("stream").machine.skipped_s if self._cluster else 0.0
            return self.clock.now().timestamp() + skipped_s

        return SimulatedStreamServer(self.network, self._run, read_time_s)

    def _application_cluster(self, what: str) -> ApplicationCluster:
        if self._cluster is None:
            raise ValueError(f"`{what}` needs a cluster; call `distribution.cluster(app)` first")
        return self._cluster

    def _cluster_nodes(self, what: str, nodes: Sequence[NamedNode | str]) -> list[str]:
        """Return the names of some nodes of the cluster; those of all for none."""
        members = self._application_cluster(what).nodes
        names = [*dict.fromkeys(map(self._known, nodes or members))]
        if others := [name for name in names if name not in members]:
            raise ValueError(f"`{what}` is for the nodes of `cluster`; use `kill` and `restart` for {others[0]!r}")
        return names

    def _simulated_cluster(self, what: str) -> SimulatedCluster:
        return cast("SimulatedCluster", self._application_cluster(what))

    def _sleep(self, seconds: float) -> None:
        self._run(asyncio.sleep(seconds))

    def _run[T](self, work: Coroutine[Any, Any, T]) -> T:
        if self._cluster is None:
            return self._loop.run_until_complete(work)
        return self._simulated_cluster("advance").machine.wait(work)

    def _unsettled(self) -> list[str]:
        waiting = list(self._cubes.unsettled())
        if self._cluster is not None and not any(any(rule.values()) for rule in self._rules.values()):
            waiting += self._list_unread_streams(self._cluster)
            waiting += self._cluster.unsettled()
        return waiting

    def _list_unread_streams(self, cluster: ApplicationCluster) -> list[str]:
        """Return a sentence for each running node that can reach a stream, and has not read it to its end."""
        server = self._stream_server
        if server is None or not server.is_running:
            return []
        unread = []
        for name in filter(self._reaches_streams, cluster.nodes):
            status = cluster.status_of(name)
            for stream, position in (status.streams if status else {}).items():
                state = server.request(f"$JS.API.STREAM.INFO.{stream}", b"", {}).get("state")
                if state is not None and position != state["last_seq"]:
                    unread.append(f"{name} has not read stream {stream} to its end")
        return unread

    def _reaches_streams(self, node: str) -> bool:
        return self.network.reaches(node, STREAM_SERVER) and self.network.reaches(STREAM_SERVER, node)

    def _note_fault(self, text: str) -> None:
        if self._cluster is not None:
            self._cluster.note(text)

    def _check_new_name(self, name: object, content: object) -> None:
        """Refuse a name for a data node or query node, or an application in place of its name or its content."""
        if any(isinstance(argument, Application) for argument in (name, content)):
            raise TypeError(f"data nodes and query nodes are made of rows or YAML, not of an application. {_WAYS}")
        if self._cluster is not None and name in self._cluster.nodes:
            raise ValueError(f"the cluster has a node {name!r} already; give this one another name")

    def _data_node(self, node: DataNode | str) -> DataNode:
        if (name := self._known(node)) not in self._cubes.data:
            raise ValueError(f"{name!r} is no result of `data_node`; write to a node of `cluster` with its `client`")
        return self._cubes.data[name]

    @property
    def _processes(self) -> Mapping[str, NodeProcess]:
        return {**self._cubes.processes, **(self._cluster.processes if self._cluster else {})}

    def _names(self) -> tuple[str, ...]:
        return (*self._processes, *([STREAM_SERVER] if self._stream_server else []))

    def _known(self, node: NamedNode | str | None) -> str:
        if node is None:
            raise ValueError("no node is given. During an election, wait with `until(lambda: distribution.leader)`")
        name = node if isinstance(node, str) else node.name
        if name not in self._names():
            raise UnknownNodeError(name, near_matches(name, self._processes))
        return name

    def _find_process(self, node: NamedNode | str | None) -> str:
        if (name := self._known(node)) not in self._processes:
            raise ValueError(f"{name!r} is the server of the streams; use `kill_server` and `start_server` of a stream")
        return name

    def _commit(self, node: DataNode | str, change: Change, branch: str, *, wait: bool) -> Commit:
        done = self._data_node(node).apply(change, branch)
        if wait:
            self.settle()
        return done

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    if not TYPE_CHECKING:  # type checkers would accept every name

        def __getattr__(self, name: str) -> NoReturn:
            near = near_matches(name, [attribute for attribute in dir(type(self)) if not attribute.startswith("_")])
            hints = [did_you_mean(near), _WAYS if any(word in name for word in ("node", "app", "cluster")) else ""]
            raise AttributeError(". ".join(filter(None, [f"the test helper has no member {name!r}", *hints])))

    def __repr__(self) -> str:
        data = len(self._cubes.data)
        queries = len(self._cubes.queries)
        return f"<DistributionTestHelper seed {self.seed}, {data} data nodes, {queries} query nodes>"


def find_cluster(helper: DistributionTestHelper) -> ApplicationCluster | None:
    """Return the cluster of a test, for the plugin. As a method, it would be promised to users."""
    return helper._cluster  # noqa: SLF001


def _parse_signed_seconds(time: Duration) -> float:
    try:
        return time if isinstance(time, float) and math.isfinite(time) else parse_duration(time).total_seconds()
    except ValueError as error:
        raise ValueError(f"{time!r} {error}") from None


def _parse_seconds(time: Duration) -> float:
    seconds = _parse_signed_seconds(time)
    if seconds < 0 and not isinstance(time, int | float):  # a computed rest may be a little below zero
        raise ValueError(f"{time!r} is negative, and time does not go back")
    return seconds
