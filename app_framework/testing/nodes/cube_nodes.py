"""The data nodes and query nodes of a test. Each is one cube on a messenger, without an application around it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from app_framework.distribution.protocol.subjects import SubjectNames, token
from app_framework.messaging.memory import router_of
from app_framework.testing.nodes.errors import JoinRefusedError
from app_framework.testing.nodes.simulated_node import NodeProcess, SimulatedNode

if TYPE_CHECKING:  # methods import what cubes need, because that takes longer than the start of a cluster
    from app_framework.cluster.store.sqlite import LocalConsensusStore
    from app_framework.database.database import Database
    from app_framework.database.engine.engine_pool import EnginePool
    from app_framework.distribution.definition import DataCubeDefinition, QueryCubeDefinition
    from app_framework.distribution.discovery.description import DataNode as KnownDataCube
    from app_framework.distribution.limits import DistributionLimits
    from app_framework.messaging.memory import MemoryNetwork
    from app_framework.olap.model.definition import CubeDefinition
    from app_framework.testing.cubes.rows import Rows
    from app_framework.testing.nodes.distribution_nodes import Asked, DataNode, DataNodeSetting, NodeHelper, QueryNode
    from app_framework.testing.nodes.distribution_oracle import CubeRows
    from app_framework.testing.nodes.node_files import NodeFile
    from app_framework.testing.virtual_time import SimulationLoop

CLUSTER = "Cluster"
"""The cluster of the cubes that name none."""
APPLICATION = "app"
"""The application of the data cubes that name none."""


class CubeNodes:
    """Creates and starts simulated data nodes and query nodes, and compares what they know with what is true.

    Attributes:
        data: the data nodes by name.
        queries: the query nodes by name. One with the name of a data node shares its process.
        processes: the processes by name.
    """

    def __init__(
        self,
        helper: NodeHelper,
        network: MemoryNetwork,
        store: LocalConsensusStore,
        loop: SimulationLoop,
        engines: EnginePool,
    ) -> None:
        self.data: dict[str, DataNode] = {}
        self.queries: dict[str, QueryNode] = {}
        self.processes: dict[str, NodeProcess] = {}
        self._helper = helper
        self._network = network
        self._store = store
        self._loop = loop
        self._engines = engines
        self._databases = ExitStack()
        self._files: list[NodeFile] = []
        self._columns: dict[str, dict[str, dict[str, str]]] = {}  # the types by application, table and column
        self._last_before_query: dict[str, object] = {}

    def __iter__(self) -> Iterator[DataNode | QueryNode]:
        return iter((*self.data.values(), *self.queries.values()))

    def add_from_rows(
        self,
        name: str,
        given: DataCubeDefinition,
        rows: Mapping[str, Rows],
        base: str,
        tables: Mapping[str, Any],
        model: Mapping[str, Any],
    ) -> DataNode:
        """Return a new data node with a cube that is derived from rows.

        Args:
            name: the name of the node.
            given: the arguments of the test about the data cube.
            rows: the rows by table.
            base: the table whose rows the cube counts; empty for the default.
            tables: the arguments ``columns``, ``keys`` and ``references``.
            model: the cube as it is written in YAML.
        """
        from app_framework.testing.cubes.cube_tester import database_of, definition_of

        known = self._columns.setdefault(given.application or APPLICATION, {})
        with self._engines.used():
            database = database_of(rows, known=known, clock=self._helper.clock, **tables)
        self._databases.callback(database.close)
        for table in database.tables.values():
            types = known.setdefault(table.name, {})
            for column in table.columns.values():
                types.setdefault(column.name, column.type.sql)
        base = base or (given.cube if given.cube in rows else next(iter(rows), ""))
        cube = definition_of(given.cube or base, base, model["dimensions"], model["measures"], derive=model["auto"])
        return self._add_data_node(name, database, replace(self._create_setting(cube, given), model=model))

    def add_from_yaml(
        self, name: str, given: DataCubeDefinition, rows: Mapping[str, Rows], yaml: str | Path
    ) -> DataNode:
        """Return a new data node as an `application.yml` describes it. `add_from_rows` describes the arguments."""
        from app_framework.testing.cubes.cube_tester import insert_rows, open_inline

        file = self._read_file(name, yaml)
        cube, declared = file.choose_data_cube(given)
        database = open_inline(file.model.tables, file.model.references, self._helper.clock)
        self._databases.callback(database.close)
        insert_rows(database, rows)
        setting = replace(self._create_setting(cube, declared), limits=file.find_limits(self._helper.limits))
        return self._add_data_node(name, database, setting)

    def add_query_node(self, name: str, cube: str, yaml: str | Path | None, given: Mapping[str, Any]) -> QueryNode:
        """Return a new query node.

        Args:
            name: the name of the node.
            cube: the name of its cube; empty for the default.
            yaml: its `application.yml`. Without one, those of the other nodes may declare the cube.
            given: the fields of the `QueryCubeDefinition` that the test has set.
        """
        from app_framework.testing.nodes.node_files import choose_query_cube

        files = self._files if yaml is None else [self._read_file(name, yaml)]
        definition, file = choose_query_cube(files, name, cube, given)
        definition = replace(definition, cluster=self._name_cluster(definition.cluster))
        limits = file.find_limits(self._helper.limits) if file else None
        self.queries[name] = self._create_query_node(name, definition, limits)
        return self.queries[name]

    def start(self, *nodes: DataNode | QueryNode) -> None:
        """Open the cubes of nodes, and start their processes first if these are down."""
        for node in nodes:
            if not self.processes[node.name].alive:
                self.processes[node.name].start()
            node.open()

    def find_all(self, name: str) -> list[DataNode | QueryNode]:
        """Return the nodes that share a process, the data node first."""
        return [node for node in self if node.name == name]

    def unsettled(self) -> Iterator[str]:
        """Yield a sentence for each fact that a query node does not know yet and can still learn."""
        for query in self.queries.values():
            if query.alive and query.state == "started":
                known = {(data_cube.node, data_cube.cube): data_cube for data_cube in query.known}
                for node in self.data.values():
                    if _belongs_to(query, node) and self._are_connected(query.name, node.name):
                        yield from _list_unknown_facts(query, node, known.get((node.name, node.cube_name)))

    def find_refusal(self, node: DataNode) -> str | None:
        """Return why a query node refuses a data node, or None."""
        known = (data_cube for query in self.queries.values() if query.alive for data_cube in query.known)
        own = (data_cube for data_cube in known if (data_cube.node, data_cube.cube) == (node.name, node.cube_name))
        return next((data_cube.refused for data_cube in own if data_cube.refused), None)

    def check_admitted(self, nodes: Sequence[DataNode]) -> None:
        """Raise `JoinRefusedError` if a query node refuses one of some data nodes."""
        for node in nodes:
            if (reason := self.find_refusal(node)) is not None:
                raise JoinRefusedError(node.name, reason)

    def read_rows(self, application: str, branch: str) -> CubeRows:
        """Return the rows of all running data nodes of an application."""
        from app_framework.testing.nodes.distribution_oracle import choose_application, read_cube_rows, unite_rows

        running = [node for node in self.data.values() if node.alive and node.state == "joined"]
        application = choose_application(application, {node.application for node in running})
        settings = [query.setting for query in self.queries.values() if query.setting.data_overlap]
        shares = [
            read_cube_rows(node.setting.definition, node.database, node.masks, branch)
            for node in running
            if node.application == application
        ]
        return unite_rows(
            shares, {level for setting in settings for level in setting.applications.get(application, ())}
        )

    def note_query(self, node: QueryNode) -> None:
        """Record the start of a query."""
        self._last_before_query[node.name] = next(reversed(router_of(self._network).transcript), None)

    def count_traffic(self, node: QueryNode) -> Asked:
        """Return the network traffic of the last query to a query node."""
        from app_framework.testing.nodes.distribution_nodes import Asked, since

        places = SubjectNames(node.setting.cluster)
        subjects = {
            places.of_data(data.name, data.cube_name, endpoint): data.name
            for data in self.data.values()
            for endpoint in ("partial", "rows")
        }
        return Asked.of(since(self._network, self._last_before_query.get(node.name)), node.name, subjects)

    def write_transcript(self) -> str:
        """Return the recorded messages as text, with readable names in their subjects."""
        from app_framework.testing.nodes.distribution_nodes import transcript_text

        names = {token(data.name, data.cube_name): f"{data.name}/{data.cube_name}" for data in self.data.values()}
        names |= {token(cluster): cluster for cluster in sorted({node.setting.cluster for node in self})}
        return transcript_text(self._network.transcript, names)

    def close(self) -> None:
        """End all nodes, and close their databases."""
        for process in self.processes.values():
            if process.alive:
                process.kill()
        for node in self:
            node.lose()
        self._databases.close()

    def _read_file(self, name: str, yaml: str | Path) -> NodeFile:
        from app_framework.testing.nodes.node_files import NodeFile

        self._files.append(NodeFile(name, yaml))
        return self._files[-1]

    def _name_cluster(self, name: str) -> str:
        """Return the cluster of a cube. All nodes of a test are in one, whatever `cluster.id` calls it."""
        return CLUSTER if not name or any(name == file.cluster_id for file in self._files) else name

    def _create_setting(self, cube: CubeDefinition, declared: DataCubeDefinition) -> DataNodeSetting:
        from app_framework.distribution.model.model_publisher import Concealment
        from app_framework.testing.nodes.distribution_nodes import DataNodeSetting

        return DataNodeSetting(
            cube,
            declared.application or APPLICATION,
            self._name_cluster(declared.cluster),
            Concealment(declared.concealed_hierarchies, declared.concealed_measures, declared.concealed_branches),
            declared.priority,
            local_tables=declared.local_tables,
        )

    def _add_data_node(self, name: str, database: Database, setting: DataNodeSetting) -> DataNode:
        self.data[name] = self._create_data_node(name, database, setting)
        return self.data[name]

    def _create_data_node(self, name: str, database: Database, setting: DataNodeSetting) -> DataNode:
        from app_framework.testing.nodes.distribution_nodes import DataNode

        return DataNode(self._helper, self._provide_process(name), database, setting)

    def _create_query_node(
        self, name: str, setting: QueryCubeDefinition, limits: DistributionLimits | None
    ) -> QueryNode:
        from app_framework.testing.nodes.distribution_nodes import QueryNode

        return QueryNode(self._helper, self._provide_process(name), setting, limits)

    def _provide_process(self, name: str) -> SimulatedNode:
        process = self.processes.get(name)
        if not isinstance(process, SimulatedNode):
            process = SimulatedNode(name, self._loop, self._network, self._store, self._engines)
            self.processes[name] = process
        return process

    def _are_connected(self, a: str, b: str) -> bool:
        return self._network.reaches(a, b) and self._network.reaches(b, a)


def _belongs_to(query: QueryNode, node: DataNode) -> bool:
    return (
        node.alive and node.setting.cluster == query.setting.cluster and node.application in query.setting.applications
    )


def _list_unknown_facts(query: QueryNode, node: DataNode, known: KnownDataCube | None) -> Iterator[str]:
    if node.state == "stopped":
        if known is not None and (known.required or known.state == "active"):
            yield f"{query.name} counts on {node.name}, which stopped"
    elif known is None:
        yield f"{query.name} has not discovered {node.name}"
    elif known.state != "refused" and (known.state != "active" or (known.version or 0) < node.version):
        yield f"{query.name} sees {node.name} {known.state} at version {known.version} of {node.version}"
