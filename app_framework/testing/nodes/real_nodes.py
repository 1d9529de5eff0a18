"""Data nodes and query nodes in real processes, which communicate over NATS and serve the test over HTTP."""

from __future__ import annotations

import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn, cast, override
from urllib.parse import quote, urlencode

from app_framework.database.database import Database
from app_framework.database.model.changes import Change, Commit, Insert
from app_framework.database.versions.branches import MASTER
from app_framework.database.versions.version import Branch
from app_framework.distribution.discovery.description import DataNode as KnownDataCube
from app_framework.distribution.serving.masks import MaskReport
from app_framework.olap.execution.drillthrough import Drillthrough
from app_framework.olap.query import CubeQuery, Unavailable
from app_framework.testing.cubes.results import CubeResult, RowsResult
from app_framework.testing.cubes.rows import Rows, row_list
from app_framework.testing.nodes.cube_nodes import CLUSTER, CubeNodes
from app_framework.testing.nodes.distribution_nodes import (
    DataNode,
    DataNodeSetting,
    NodeHelper,
    QueryNode,
    RunningQuestion,
)
from app_framework.testing.nodes.distribution_oracle import rows_of
from app_framework.testing.nodes.errors import NotOnRealNodesError
from app_framework.testing.nodes.http_queries import cell_set
from app_framework.testing.nodes.real_process import RealProcess

if TYPE_CHECKING:
    from app_framework.cluster.store.sqlite import LocalConsensusStore
    from app_framework.database.engine.engine_pool import EnginePool
    from app_framework.distribution.definition import QueryCubeDefinition
    from app_framework.distribution.limits import DistributionLimits
    from app_framework.messaging.memory import MemoryNetwork
    from app_framework.testing.virtual_time import SimulationLoop

FOUNDER = "founder"
"""The node that creates the cluster and is its only voter. The quorum survives the death of any other node."""


class RealCubeNodes(CubeNodes):
    """Creates nodes as real processes, each in a folder of its own.

    The rows of a data node are also in a database of the test, from which `oracle` reads them.
    """

    def __init__(
        self,
        helper: NodeHelper,
        network: MemoryNetwork,
        store: LocalConsensusStore,
        loop: SimulationLoop,
        engines: EnginePool,
        folder: Path,
    ) -> None:
        super().__init__(helper, network, store, loop, engines)
        self._folder = folder
        self._founder = RealProcess(folder / FOUNDER, _document(FOUNDER, "voter", ()))

    @override
    def close(self) -> None:
        super().close()
        self._founder.kill()

    @override
    def _create_data_node(self, name: str, database: Database, setting: DataNodeSetting) -> RealDataNode:
        process = self._configured(name)
        tables = {
            table.name: {
                "columns": {column.name: column.type.sql for column in table.columns.values()},
                "key": list(table.key),
            }
            for table in database.tables.values()
        }
        cube = {
            "application": setting.application,
            "cluster": setting.cluster,
            "concealed-hierarchies": list(setting.concealed.hierarchies),
            "local-tables": list(setting.local_tables),
            "concealed-measures": list(setting.concealed.measures),
            "concealed-branches": list(setting.concealed.branches),
            **({} if setting.priority is None else {"priority": setting.priority}),
        }
        definition = setting.definition
        references = [str(reference) for reference in database.references]
        process.configure(
            database={"path": "data.duckdb", "tables": tables, "references": references},
            schemas={"Schema": {"base": definition.base, "cubes": {definition.name: setting.model}}},
            distribution={"data-cubes": {definition.name: cube}},
        )
        return RealDataNode(self._helper, name, process, database, setting)

    @override
    def _create_query_node(
        self, name: str, setting: QueryCubeDefinition, limits: DistributionLimits | None
    ) -> RealQueryNode:
        process = self._configured(name)
        applications = {
            application: {
                "distributing-levels": list(levels),
                "required-nodes": list(setting.required_nodes.get(application, ())),
            }
            for application, levels in setting.applications.items()
        }
        cube = {
            "applications": applications,
            "cluster": setting.cluster,
            "data-overlap": setting.data_overlap,
            "replication": setting.replication,
            "measures": setting.measures,
            "dimensions": setting.dimensions,
            "on-incomplete": setting.on_incomplete,
        }
        process.configure(distribution={"query-cubes": {setting.name: cube}})
        return RealQueryNode(self._helper, name, process, setting)

    def _configured(self, name: str) -> RealProcess:
        """Return the process of a node, which is stopped because its configuration will change."""
        if not self._founder.alive:
            self._founder.start()
        if name not in self.processes:
            self.processes[name] = RealProcess(self._folder / name, _document(name, "watcher", [self._founder.url]))
        process = self._real(name)
        process.kill()
        return process

    def _real(self, name: str) -> RealProcess:
        return cast("RealProcess", self.processes[name])

    @override
    def _are_connected(self, a: str, b: str) -> bool:
        return not (self._real(a).paused or self._real(b).paused)

    @override
    def _read_file(self, name: str, yaml: str | Path) -> NoReturn:
        raise NotOnRealNodesError("`yaml`, for which `distribution.cluster(app)` runs the whole application")


def _document(name: str, kind: str, peers: Sequence[str]) -> dict[str, dict[str, object]]:
    return {
        "app": {"name": name},
        "server": {"port": 0, "access-log": False},
        "messaging": {"type": "nats"},
        "cluster": {"id": CLUSTER, "node": {"name": name, "type": kind}, "peers": list(peers)},
    }


class RealNode:
    """Base class of nodes in real processes. It must precede the simulated node, whose methods it replaces."""

    def __init__(self, helper: NodeHelper, name: str, process: RealProcess, cube_name: str) -> None:
        self.name = name
        self.process = process
        self._helper = helper
        self._path = f"/cubes/{quote(cube_name, safe='')}"

    @property
    def alive(self) -> bool:
        """True if the process runs."""
        return self.process.alive

    @property
    def distributed(self) -> NoReturn:
        """Refuse, because the object is in another process."""
        raise NotOnRealNodesError("access to the cube object")

    @property
    def cube(self) -> NoReturn:
        """Refuse, because the object is in another process."""
        raise NotOnRealNodesError("access to the cube object")

    @property
    def state(self) -> str:
        """The state of the cube in distributed cubes."""
        return str(self._read_state()["state"])

    def open(self) -> None:
        """Do nothing, because the process opens its cubes itself."""

    def lose(self) -> None:
        """Do nothing, because the cubes end with their process."""

    def ask(self, query: CubeQuery) -> CubeResult:
        """Return the result of a query."""
        return CubeResult(cell_set(self.call("query", query.to_dict())))

    def _explain(self, query: CubeQuery) -> dict[str, object]:
        found: dict[str, object] = self.call("explain", query.to_dict())
        return found

    def _drill_through(self, request: Drillthrough) -> RowsResult:
        response = self.call("drillthrough", request.to_dict())
        names = tuple(str(column["name"]) for column in response["columns"])
        rows = [tuple(row) for row in response["rows"]]
        missing = tuple(response.get("missing", ()))
        return RowsResult(names, rows, response["count"], response["versions"], missing)

    def members(
        self,
        level: str,
        *,
        prefix: str | None = None,
        limit: int = 100,
        branch: str = MASTER,
        unavailable: Unavailable = "fail",
    ) -> tuple[object, ...]:
        """Return the members of a level in their order."""
        wanted = {"level": level, "limit": limit, "branch": branch, **({} if prefix is None else {"prefix": prefix})}
        if unavailable != "fail":
            wanted["unavailable"] = unavailable
        return tuple(self.process.call("GET", f"{self._path}/members?{urlencode(wanted)}")["members"])

    def discovery(self) -> dict[str, object]:
        """Return the description of the cube."""
        found: dict[str, object] = self.process.call("GET", self._path)
        return found

    def start_distribution(self) -> None:
        """Start the cube again, and wait until the other nodes know it."""
        self.call("distribution/start")
        self._helper.settle()

    def stop_distribution(self) -> None:
        """Stop the cube, and wait until the other nodes know it."""
        self.call("distribution/stop")
        self._helper.settle()

    def call(self, endpoint: str, body: object = None) -> Any:
        """Call an endpoint of the cube."""
        return self.process.call("POST", f"{self._path}/{endpoint}", body)

    def _read_state(self) -> Mapping[str, Any]:
        found: Mapping[str, Any] = self.process.call("GET", f"{self._path}/distribution")
        return found


class RealDataNode(RealNode, DataNode):
    """A real process with rows and a data cube."""

    def __init__(
        self,
        helper: NodeHelper,
        name: str,
        process: RealProcess,
        database: Database,
        setting: DataNodeSetting,
    ) -> None:
        RealNode.__init__(self, helper, name, process, setting.definition.name)
        self.database = database
        self.setting = setting
        self._version = 0
        self._masks: dict[str, tuple[object, ...]] = {}

    @property
    def version(self) -> int:
        """The newest data version that the test created."""
        return self._version

    @property
    def masks(self) -> Mapping[str, tuple[object, ...]]:
        """The members that the test masked, by level."""
        return self._masks

    def open(self) -> None:
        """Insert the rows of the test at the first start."""
        if not self._version:
            for table in self.database.tables:
                if rows := list(rows_of(self.database, table, MASTER)):
                    self._insert(table, rows, MASTER)

    def apply(self, change: Change, branch: str) -> Commit:
        """Insert rows into the process, and into the database of the test."""
        if not isinstance(change, Insert):
            raise NotOnRealNodesError("deleting rows")
        done = self._insert(change.table, row_list(cast("Rows", change.rows)), branch)
        self.database.commit([change], branch=branch)
        return done

    def _insert(self, table: str, rows: Sequence[Mapping[str, object]], branch: str) -> Commit:
        path = f"/database/tables/{quote(table, safe='')}/rows?{urlencode({'branch': branch})}"
        done = self.process.call("POST", path, rows)
        self._version = int(done["version"])
        return Commit(self._version, (int(done["rows"]),))

    def roll_over(self, level: str, *, mask: Sequence[object] = (), unmask: Sequence[object] = ()) -> MaskReport:
        """Mask some members and unmask others in one step."""
        found = self.call("distribution/roll-over", {"level": level, "mask": list(mask), "unmask": list(unmask)})
        masked = [member for member in (*self._masks.get(level, ()), *mask) if member not in unmask]
        self._masks[level] = tuple(masked)
        return MaskReport(
            found["version"], tuple(found["acknowledged"]), found["failures"], (*found.get("differing", ()),)
        )

    def create_branch(self, name: str, base: int | None = None, *, follow: bool = False) -> Branch:
        """Create a branch of the newest version, and wait until the other nodes know it."""
        if base is not None:
            raise NotOnRealNodesError("a branch of an older version")
        self.process.call("POST", "/database/branches", {"name": name, **({"follow": True} if follow else {})})
        made = self.database.create_branch(name, follow=follow).result()
        self._helper.settle()
        return made

    def delete_branch(self, name: str) -> Branch:
        """Delete a branch, and wait until the other nodes know it."""
        self.process.call("DELETE", f"/database/branches/{quote(name, safe='')}")
        deleted = self.database.delete_branch(name).result()
        self._helper.settle()
        return deleted

    def __repr__(self) -> str:
        return f"<RealDataNode {self.process!r}>"


class RealQueryNode(RealNode, QueryNode):
    """A real process with a query cube."""

    def __init__(self, helper: NodeHelper, name: str, process: RealProcess, setting: QueryCubeDefinition) -> None:
        RealNode.__init__(self, helper, name, process, setting.name)
        self.setting = setting

    @property
    def known(self) -> Sequence[KnownDataCube]:
        """The state of each data cube, as this node knows it."""
        return [KnownDataCube(**data_cube) for data_cube in self._read_state()["data_cubes"]]

    @property
    def asked(self) -> NoReturn:
        """Refuse, because the network is not recorded."""
        raise NotOnRealNodesError("recording the traffic of a query")

    def insert(self, table: str, rows: Rows, *, node: DataNode | str | None = None, branch: str = MASTER) -> NoReturn:
        """Refuse, because the test could not keep its copy of each node's rows. Nodes of `cluster` accept writes."""
        raise NotOnRealNodesError("writing through a query node")

    add = insert

    def delete(
        self,
        table: str,
        where: Mapping[str, object] | None = None,
        *,
        node: DataNode | str | None = None,
        branch: str = MASTER,
    ) -> NoReturn:
        """Refuse, like `add`."""
        raise NotOnRealNodesError("writing through a query node")

    def _begin(self, query: CubeQuery) -> RunningQuestion:
        """Start a query in a thread. It has been sent, or has already completed, when this method returns."""
        return AskedInThread(self, query)

    def __repr__(self) -> str:
        return f"<RealQueryNode {self.process!r}>"


class AskedInThread(RunningQuestion):
    """A query to a real process."""

    def __init__(self, node: RealQueryNode, query: CubeQuery) -> None:
        self._answer: CubeResult | None = None
        self._failed: Exception | None = None
        self._thread = threading.Thread(target=self._run_query, args=(node, query), daemon=True)
        self._thread.start()
        self._thread.join(0.5)  # long enough for the query to arrive; a later arrival does no harm

    @property
    def done(self) -> bool:
        """True if the query has succeeded or was refused."""
        return not self._thread.is_alive()

    def result(self) -> CubeResult:
        """Wait for the result and return it."""
        self._thread.join()
        if self._failed is not None:
            raise self._failed
        assert self._answer is not None
        return self._answer

    def error(self) -> BaseException | None:
        """Wait for the end of the query, and return its error."""
        self._thread.join()
        return self._failed

    def cancel(self) -> NoReturn:
        """Refuse, because the query cannot be cancelled."""
        raise NotOnRealNodesError("cancelling queries")

    def _run_query(self, node: RealQueryNode, query: CubeQuery) -> None:
        try:
            self._answer = node.ask(query)
        except Exception as error:  # raised again when the test waits for the result
            self._failed = error
