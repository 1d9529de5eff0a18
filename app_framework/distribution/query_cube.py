"""A query cube: a cube without rows that answers from all data cubes of its applications.

The steps of a query are plan, defaults, split, route, query and merge. A query uses one view from beginning to end. If
a data cube no longer has the version in that view, the query begins again with a newer view.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cached_property
from hashlib import blake2b
from typing import TYPE_CHECKING, Any, Literal, TypeVar, cast

from app_framework._internal.clock import Clock, SystemClock
from app_framework._internal.features import ClusterFeatures
from app_framework.cluster.store.records import change_record
from app_framework.database.errors import QueryTimeoutError
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.discovery.required_data_cubes import QueryCubeRecord
from app_framework.distribution.discovery.view import View, missing_of, missing_record, why_undiscovered
from app_framework.distribution.errors import DataNodeUnavailableError, DistributionStoppedError
from app_framework.distribution.limits import DistributionLimits
from app_framework.distribution.protocol.contribution import DataCubeId
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError, VersionMovedError
from app_framework.distribution.protocol.query_spans import query_span
from app_framework.distribution.protocol.subjects import SubjectNames
from app_framework.distribution.querying.query_planner import QueryPlanner, no_number
from app_framework.distribution.querying.routing import Members
from app_framework.distribution.querying.row_gathering import RowGatherer
from app_framework.distribution.querying.scatter_gather import (
    NO_VERSIONS,
    GatheredAnswer,
    ScatterGather,
    UnevenVersionsError,
    labels_of,
    left_s,
    requested_versions,
)
from app_framework.distribution.trees.check import TreeCheck
from app_framework.errors import ServiceUnavailableError
from app_framework.olap.errors import UNKNOWN_VERSION, QueryError, QueryProblem
from app_framework.olap.long_queries import is_long, run_aside
from app_framework.olap.model.aggregation import AGGREGATIONS, Aggregations
from app_framework.olap.partial.cell_merger import CellMerger
from app_framework.olap.partial.plan_splitter import Split, resolve_defaults, split
from app_framework.olap.query import CubeQuery
from app_framework.olap.relative_dates import RelativeDates
from app_framework.olap.restricted_cube import without_definitions, without_statement
from app_framework.security.cube_rules import CubeRules, ReadablePart

if TYPE_CHECKING:
    from app_framework.cluster.store.interface import ConsensusStore, Entry
    from app_framework.database.commits.commit_listener import CommitListener
    from app_framework.distribution.definition import Replication
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.distribution.discovery.view import Topology
    from app_framework.distribution.model.federated_model import FederatedModel
    from app_framework.distribution.model.published_model import PublishedModel
    from app_framework.messaging import Messenger
    from app_framework.olap.cellset import CellSet
    from app_framework.olap.execution.cellstream import CellStream
    from app_framework.olap.execution.drillthrough import Drillthrough, RowSet
    from app_framework.olap.model.definition import CubeDefinition
    from app_framework.olap.partial.tree_shapes import TreeNode
    from app_framework.olap.planner.plan import QueryPlan

T = TypeVar("T")
QueryCubeState = Literal["closed", "started", "stopped"]
NodeState = Literal["required", "discovering", "active", "suspect", "refused"]
MEMBERS_SHOWN_MAX = 20
QUERIES_CACHED = 256
"""The number of queries whose versions are cached. Any change empties the cache."""


@dataclass(frozen=True, slots=True)
class DataNode:
    """State of one data cube, as a query cube knows it."""

    node: str  # the node of the data cube
    cube: str  # its name there; empty for a node of `required-nodes` that has not joined yet
    application: str  # the application that it belongs to
    # ``active`` data cubes are queried. A ``required`` one has sent no announcement since this query cube started.
    state: NodeState
    required: bool = False  # whether queries that need it are refused while it is not active
    version: int | None = None  # the known version of its data
    members: Mapping[str, int] | None = None  # the number of members that it holds of each distributing level
    heard_s: float | None = None  # seconds since its last announcement; None if there was none
    refused: str | None = None  # the reason why it, or its newest version, was refused


class QueryCube:
    """A cube over the data cubes of some applications; implements `app_framework.olap.manager.Queryable`.

    Args:
        name: its name in queries and URLs.
        node: the name of this node.
        cluster: the namespace. The query cube sees data cubes with the same one. It may be changed until `open`.
        messenger: connects it with data cubes.
        store: the consensus store, which lists the required data cubes.
        applications: the applications that it lists, each with its distributing levels.
        data_overlap: whether several data cubes may hold the same member of a distributing level.
        replication: for an application that lacks a hierarchy, the members at which its values are repeated.
        measures: formulas over the measures of the applications, as a cube's YAML writes them.
        dimensions: dimensions with levels from measures, as a cube's YAML writes them.
        rules: the cube rules of this node.
        caption: the name that pages show; empty for `name`.
        limits: the bounds.
        inline: whether answers are merged in the thread of the event loop, which tests in virtual time need.
        required_nodes: by application, the nodes whose data cubes must have joined before the first answer.
        aggregations: the aggregations that measures of data cubes may use.
        features: has no effect. Earlier releases changed the meaning of queries in clusters with older nodes.

    Attributes:
        state: ``closed``, ``started`` or ``stopped``.
    """

    def __init__(
        self,
        name: str,
        *,
        node: str,
        cluster: str,
        messenger: Messenger,
        store: ConsensusStore,
        applications: Mapping[str, Sequence[str]],
        data_overlap: bool = False,
        replication: Replication = "on-slicer",
        measures: Mapping[str, object] | None = None,
        limits: DistributionLimits | None = None,
        inline: bool = False,
        required_nodes: Mapping[str, Sequence[str]] | None = None,
        aggregations: Aggregations = AGGREGATIONS,
        features: ClusterFeatures | None = None,
        dimensions: Mapping[str, object] | None = None,
        rules: CubeRules | None = None,
        caption: str = "",
        clock: Clock | None = None,
    ) -> None:
        self._clock = clock or SystemClock()
        self._rules = rules or CubeRules()
        self.name = name
        self.caption = caption or name
        self.node = node
        self.cluster = cluster
        self.messenger = messenger
        self.applications = applications
        self.data_overlap = data_overlap
        self.replication: Replication = replication
        self.measures = measures or {}
        self.dimensions = dimensions or {}
        self.required_nodes = required_nodes or {}
        self.limits = limits or DistributionLimits()
        self.state: QueryCubeState = "closed"
        self._store = store
        self._inline = inline
        self._aggregations = aggregations
        self._changing = asyncio.Lock()
        self._trees = TreeCheck()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._registry: DataCubeRegistry | None = None
        self._versions_cache: dict[CubeQuery, dict[str, int]] = {}
        self._versions_cached_for: tuple[object, ...] = ()

    def readable(self, part: ReadablePart) -> QueryCube:
        """Return the query cube that answers as if only a part of its rows and names existed."""
        return ReadableQueryCube(self, part)

    # -- taking part ---------------------------------------------------------------------------------------------------

    async def open(self) -> None:
        """Look for data cubes and answer queries, unless `stop_distribution` was called.

        Raises:
            ServiceUnavailableError: the required data cubes cannot be read now. Open it again later.
        """
        async with self._changing:
            if self.state != "closed":
                return
            stopped = await self._write(_unless_stopped)
            if stopped == "stopped":
                self.state = "stopped"
            else:
                await self._start()

    async def rejoin(self) -> None:
        """Take part again after the node was removed from the cluster and became a member again.

        Data cubes then wait for this query cube when their masks change.

        Raises:
            ServiceUnavailableError: the decision could not be stored.
        """
        async with self._changing:
            if self.state == "started":
                await self._write(_unless_stopped)

    async def close(self) -> None:
        """Stop. The required data cubes stay recorded."""
        async with self._changing:
            await self._end()
            self.state = "closed"

    async def start_distribution(self) -> None:
        """Answer queries again, also after restarts.

        Raises:
            ServiceUnavailableError: the decision could not be stored.
        """
        async with self._changing:
            if self.state != "started":
                await self._write(lambda _: "started")
                await self._start()

    async def stop_distribution(self) -> None:
        """Answer no queries until `start_distribution`, also after restarts.

        Raises:
            ServiceUnavailableError: the decision could not be stored.
        """
        async with self._changing:
            await self._write(lambda _: "stopped")
            if self.state != "closed":  # `open` reads the record
                await self._end()
                self.state = "stopped"

    @property
    def nodes(self) -> tuple[DataNode, ...]:
        """The state of each known data cube."""
        if self._registry is None:
            return ()
        view, now = self._registry.view, asyncio.get_running_loop().time() if self._is_in_loop() else None
        known = {*self._registry.peers, *view.published, *view.required}
        return tuple(self._node(id_, now) for id_ in sorted(known))

    @property
    def definition(self) -> CubeDefinition:
        """The merged definition, in which levels and aggregations read the columns of a table without rows."""
        definition = self._started.view.federated.model.definition
        assert definition is not None, "every model that was built has its definition"
        return definition

    @property
    def published(self) -> tuple[PublishedModel, ...]:
        """The published models of the data cubes."""
        return tuple(each.contribution.outline for each in self._started.view.published.values())

    @property
    def sources(self) -> frozenset[str]:
        """The document databases and keyed tables that the rows of its data cubes come from."""
        published = () if self._registry is None else self._registry.view.published.values()
        return frozenset(source for each in published for source in each.contribution.sources)

    @property
    def problems(self) -> tuple[str, ...]:
        """The mistakes in the query cube's own measures and cube rules, given the applications as they are now."""
        if self._registry is None:
            return ()
        return (*map(str, self._registry.view.federated.problems), *self._registry.uneven_rules)

    @property
    def differences(self) -> tuple[str, ...]:
        """The reasons why measures and levels cannot be queried while the data cubes of an application differ."""
        found = () if self._registry is None else self._registry.view.topology.differences.values()
        return tuple(dict.fromkeys(found))

    # -- of `Queryable` ------------------------------------------------------------------------------------------------

    @property
    def fingerprint(self) -> str:
        """A digest of the model and of the data cubes that answer.

        While it stays the same, the same data gives the same answers.
        """
        if self._registry is None:
            return self.state
        view = self._registry.view
        parts = [self._model, *(f"{name} {outline.digest}" for name, outline in view.topology.outlines.items())]
        parts += [f"{id_} {published.turn} {published.masks_version}" for id_, published in view.published.items()]
        return blake2b("\n".join(parts).encode(), digest_size=16).hexdigest()

    def listen(self) -> CommitListener:
        """Return a listener that receives every admitted version of a data cube."""
        return self._started.feed.listen()

    async def untouched(self, query: CubeQuery, since: int, changed: frozenset[str]) -> int | None:
        """Return None: only another query shows whether an answer has changed."""
        return None

    def query_sync(self, query: CubeQuery) -> CellSet:
        """Answer like `query`, and block this thread. It must not be the thread of the event loop."""
        return self._run_from_thread(self.query(query))

    def explain_sync(self, query: CubeQuery) -> dict[str, object]:
        """Explain like `explain`, and block this thread. It must not be the thread of the event loop."""
        return self._run_from_thread(self.explain(query))

    def drillthrough_sync(self, drillthrough: Drillthrough) -> RowSet:
        """Return the rows like `drillthrough`, and block this thread. It must not be the thread of the event loop."""
        return self._run_from_thread(self.drillthrough(drillthrough))

    def discovery(self) -> dict[str, object]:
        """Describe the model and the data cubes. The model is empty while the query cube is stopped."""
        known = self._nothing if self._registry is None else self._registry.view.federated.discovery()
        return {**known, "model": self.fingerprint, **self.describe()}

    @property
    def _nothing(self) -> dict[str, object]:
        """The description of the query cube without a model."""
        about = {"name": self.name, "caption": self.caption, "description": None, "schema": None, "base": None}
        return {**about, "dimensions": [], "measures": []}

    def describe(self) -> dict[str, object]:
        """Describe the applications with their distributing levels, and the state of the data cubes."""
        by_application = {
            name: [_described(node) for node in self.nodes if node.application == name] for name in self.applications
        }
        return {
            "kind": "query cube",
            "caption": self.caption,
            "state": self.state,
            "data_overlap": self.data_overlap,
            "replication": self.replication,
            "applications": [
                {
                    "name": name,
                    "distributing_levels": list(levels),
                    "required_nodes": list(self.required_nodes.get(name, ())),
                    "data_cubes": by_application[name],
                }
                for name, levels in self.applications.items()
            ],
            "problems": list(self.problems),
            **({"differences": list(self.differences)} if self.differences else {}),
        }

    def versions(self, query: CubeQuery | None = None) -> dict[str, int]:
        """Return the data version of each node from which a query would be answered now.

        Raises:
            DataNodeUnavailableError: one of these nodes does not answer.
        """
        view, usable = self._started.view, self._started.usable
        if query is None:
            return self._all_versions(view, usable)
        cached_for = (view.serial, usable)
        if self._versions_cached_for != cached_for or len(self._versions_cache) >= QUERIES_CACHED:
            self._versions_cache, self._versions_cached_for = {}, cached_for
        if query not in self._versions_cache:
            found = self._versions_of(view, query)
            # The next query may use another replica, and long ones would fill the memory.
            if view.topology.gate.data_overlap or is_long(query):
                return found
            self._versions_cache[query] = found
        return self._versions_cache[query]

    def _all_versions(self, view: View, usable: frozenset[str]) -> dict[str, int]:
        missing = [
            missing_of(published.contribution.id.node, {})
            for id_, published in view.published.items()
            if id_ not in usable
        ]
        missing += map(missing_record, view.undiscovered)
        if missing:
            raise DataNodeUnavailableError(missing, why_undiscovered(view.undiscovered) if view.undiscovered else "")
        return {each.contribution.id.node: each.contribution.version for each in view.published.values()}

    def _versions_of(self, view: View, query: CubeQuery) -> dict[str, int]:
        wanted, found_in = [self._plan(view, query)], set()
        for each in wanted:  # grows during the loop
            wanted += [members for _, members in each.measured]
            split_plan = split(resolve_defaults(each, lambda level: view.topology.first(level.full_name)))
            plans = self._gatherer.plans(view, split_plan, query, {})
            if query.unavailable == "fail":
                self._gatherer.check_complete(view, split_plan, plans)
            found_in |= {share.data_cube.id for plan in plans for share in plan.shares}
        queried = sorted(found_in)
        found = {view.published[id_].contribution.id.node: view.version_of(id_, query.branch) for id_ in queried}
        return {node: requested_versions(query).get(node, version) for node, version in found.items()}

    def check(self, query: CubeQuery, known: Sequence[QueryProblem] = ()) -> tuple[QueryProblem, ...]:
        """Return all mistakes in a query, including those that are already known."""
        try:
            self._plan(self._started.view, query, known)
        except QueryError as error:
            return error.problems
        return ()

    def check_drillthrough(
        self, drillthrough: Drillthrough, known: Sequence[QueryProblem] = ()
    ) -> tuple[QueryProblem, ...]:
        """Return all mistakes in a drillthrough, except unknown columns, which only data cubes can find."""
        try:
            self._plan_cell(self._started.view, drillthrough, known)
        except QueryError as error:
            return error.problems
        return ()

    def tables(self, query: CubeQuery) -> frozenset[str]:
        """Return a name that stands for all rows of all data cubes."""
        return self._plan(self._started.view, query).tables

    async def query(self, query: CubeQuery) -> CellSet:
        """Answer a query from all data cubes. Cancelling the task stops their work.

        Raises:
            QueryError: the query is invalid.
            DataNodeUnavailableError: a data cube that it needs does not answer.
            TooLargeError, QueryTimeoutError, OverloadedError: the answer is too large, the time is over, or a node has
                too many queries.
        """
        return (await self._answered(query))[0]

    async def query_arrow(self, query: CubeQuery) -> CellSet:
        """Answer like `query`. The rows stay in Arrow until they are read."""
        return (await self._answered(query, arrow=True))[0]

    async def query_stream(self, query: CubeQuery) -> CellStream:
        """Answer like `query`, in batches of Arrow. The caller closes the stream."""
        from app_framework.olap.execution.arrow import cell_stream

        return cell_stream(await self.query_arrow(query))

    async def explain(self, query: CubeQuery) -> dict[str, object]:
        """Answer a query and return its plan and SQL, and for each node members, rows, bytes, time and round trips."""
        started = time.perf_counter()
        cells, split_plan, gathered, view = await self._answered(query)
        statement = self._merger(view).statement(split_plan, gathered.parts)
        work = [gathered.work[id_] for id_ in sorted(gathered.work)]
        labels = labels_of(view)
        return {
            "cube": self.name,
            "plan": repr(split_plan.plan),
            "sql": statement.text,
            "parameters": list(statement.parameters),
            "nodes": [
                {
                    "node": each.node,
                    "cube": each.cube,
                    "application": each.application,
                    "version": each.version,
                    "members": {labels[level]: _clipped(members) for level, members in each.members.items()},
                    "frames": each.cuboids,
                    "rows": each.rows,
                    "bytes": each.bytes,
                    "elapsed_ms": round(each.elapsed_ms, 3),
                    "round_trips": each.round_trips,
                }
                for each in work
            ],
            "bytes": sum(each.bytes for each in work),
            "round_trips": max((each.round_trips for each in work), default=0),
            "partial": cells.partial,
            **({"missing": list(cells.missing)} if cells.partial else {}),
            "elapsed_ms": round((time.perf_counter() - started) * 1000, 3),
        }

    async def drillthrough(self, drillthrough: Drillthrough) -> RowSet:
        """Return the rows that a cell counts, one data cube after the other. The caller closes them.

        Raises:
            QueryError: the drillthrough is invalid.
            DataNodeUnavailableError: a data cube that it needs does not answer.
            TooLargeError: the cell counts more rows than an answer may have, and there is no limit.
        """
        drillthrough = drillthrough._with_filters(await self._dates.pin(drillthrough.query))

        async def gathered(view: View, deadline_s: float) -> RowSet:
            cell = await run_aside(lambda: self._plan_cell(view, drillthrough), if_long=is_long(drillthrough.query))
            plan = await self._planner.with_defaults(view, cell, drillthrough.query, deadline_s)
            plain = drillthrough._with_filters(self._dates.expand(drillthrough.query).query)
            routed = self._gatherer.plans(view, split(plan), plain.query, {})
            ids = {share.data_cube.id for each in routed for share in each.shares}
            await self._with_nodes(view, plan, plain.query, ids, deadline_s)
            return await self._rows.gather(view, plan, plain, self.name, deadline_s)

        with query_span(self.name, "drillthrough"):
            query = drillthrough.query
            return await self._renewed(gathered, query.timeout_s, requested_versions(query))

    async def members(
        self,
        level: str,
        *,
        prefix: str | None = None,
        limit: int = 100,
        branch: str = MASTER,
        version: int | None = None,
    ) -> tuple[object, ...]:
        """Return the members of a level over all data cubes, in order, null last.

        Raises:
            QueryError: the level or branch is unknown, a prefix is given for a level that is not text, or a version is
                given.
            DataNodeUnavailableError: the contribution of a required data cube is not known yet, or a data cube does not
                answer for a branch.
        """
        if version is not None:
            raise QueryError.of([no_number("version")])

        for measured in (each.measured for each in self._started.view.federated.model.find_levels(level)):
            if measured is not None:
                filters = {} if prefix is None else {level: {"prefix": prefix}}
                cells = await self.query(CubeQuery((measured.of,), levels=(level,), where=filters, branch=branch))
                return tuple(row[0] for row in cells.rows[:limit])

        async def found(view: View, deadline_s: float) -> tuple[object, ...]:
            problems = self._planner.branch_problems(view, branch)
            return await self._planner.members.find(view, level, prefix, limit, branch, problems, deadline_s)

        with query_span(self.name, "members"):
            return await self._renewed(found, self.limits.discovery_timeout_s)

    @cached_property
    def _dates(self) -> RelativeDates:
        """The resolver of relative periods in filters. Data cubes receive plain filters."""
        return RelativeDates(self, self._clock, lambda query: self._started.view.federated.defined.model_for(query)[0])

    def _plan(self, view: View, query: CubeQuery, known: Sequence[QueryProblem] = ()) -> QueryPlan:
        plain = self._dates.expand(query)
        return self._planner.plan(view, plain.query, (*known, *plain.problems))

    def _plan_cell(self, view: View, drillthrough: Drillthrough, known: Sequence[QueryProblem] = ()) -> QueryPlan:
        plain = self._dates.expand(drillthrough.query)
        return self._planner.plan_cell(view, drillthrough._with_filters(plain.query), (*known, *plain.problems))

    def _merger(self, view: View) -> CellMerger:
        federated, known = view.federated, self._gatherer.dictionaries
        return CellMerger(federated.model, federated.database, self.limits.rows_max, dictionaries=known)

    # -- one query -----------------------------------------------------------------------------------------------------

    async def _answered(self, query: CubeQuery, *, arrow: bool = False) -> tuple[CellSet, Split, GatheredAnswer, View]:
        started = time.perf_counter()
        query = await self._dates.pin(query)

        async def answered(view: View, deadline_s: float) -> tuple[CellSet, Split, GatheredAnswer, View]:
            plan = await run_aside(lambda: self._plan(view, query), if_long=is_long(query))
            plain = self._dates.expand(query)
            split_plan, gathered = await self._gathered(view, plan, plain.query, deadline_s)
            merger = self._merger(view)
            left = replace(query, timeout=left_s(deadline_s, query.timeout_s))
            merge = merger.cells_arrow if arrow else merger.cells
            cells = await merge(split_plan, gathered.parts, left)
            cells.cube, cells.periods = self.name, plain.periods
            cells.versions = dict(sorted(gathered.versions.items()))
            cells.partial = bool(gathered.missing)
            cells.missing = tuple(gathered.missing)
            cells.left_out = {table: sum(counts.values()) for table, counts in sorted(gathered.left_out.items())}
            cells.elapsed_ms = (time.perf_counter() - started) * 1000
            return cells, split_plan, gathered, view

        with query_span(self.name, "query"):
            return await self._renewed(answered, query.timeout_s, requested_versions(query))

    async def _gathered(
        self, view: View, plan: QueryPlan, query: CubeQuery, deadline_s: float
    ) -> tuple[Split, GatheredAnswer]:
        """Return a split plan with the answers of the nodes, also to the plans of levels from measures."""
        split_plan = split(await self._planner.with_defaults(view, plan, query, deadline_s))
        gathered = await self._gatherer.gather(view, split_plan, query, deadline_s)
        known = await self._with_nodes(view, split_plan.plan, query, gathered.work, deadline_s)
        measured = []
        for _, members in plan.measured:
            own, answer = await self._gathered(view, members, query, deadline_s)
            measured.append((own, answer.parts))
            gathered.add(answer)
        return replace(split_plan, plan=known, measured=tuple(measured)), gathered

    async def _with_nodes(
        self, view: View, plan: QueryPlan, query: CubeQuery, ids: Iterable[str], deadline_s: float
    ) -> QueryPlan:
        """Return a plan after checking its trees in the data cubes that answer it, and looking up their nodes."""
        if not any(outline.trees for outline in view.topology.outlines.values()):
            return plan
        return await self._trees.resolve(self._started, view, plan, query, ids, deadline_s)

    async def _list_nodes(self, tree: str, query: CubeQuery) -> Mapping[object, TreeNode]:
        """Return the nodes of a tree in the branch and the versions of a query."""

        async def found(view: View, deadline_s: float) -> Mapping[object, TreeNode]:
            return await self._trees.list_nodes(self._started, view, tree, query, deadline_s)

        return await self._renewed(found, query.timeout_s, requested_versions(query))

    def _list_nodes_sync(self, tree: str, query: CubeQuery) -> Mapping[object, TreeNode]:
        """Return the nodes like `_list_nodes`, and block this thread until then."""
        return self._run_from_thread(self._list_nodes(tree, query))

    async def _renewed(
        self,
        work: Callable[[View, float], Awaitable[T]],
        timeout_s: float,
        requested: Mapping[str, int] = NO_VERSIONS,
    ) -> T:
        """Do the work of a query with the current view, and again if a data cube no longer has the known version.

        Args:
            work: gets the view and the deadline.
            timeout_s: the time limit for everything.
            requested: the versions that the query requests, by node. If one is gone, the query is refused.
        """
        deadline_s = asyncio.get_running_loop().time() + timeout_s
        repetitions = 0
        while True:
            with self._started.reading() as view:
                try:
                    return await work(view, deadline_s)
                except (VersionMovedError, UnevenVersionsError) as error:
                    moved = error
                except QueryTimeoutError as error:
                    raise QueryTimeoutError(timeout_s) from error
                except DataCubeFailedError as failed:
                    raise DataNodeUnavailableError([missing_of(failed.node, {})], failed.reason) from failed
            wait_s = min(left_s(deadline_s, timeout_s), self.limits.announcement_s)
            if isinstance(moved, UnevenVersionsError):
                await self._wait_for_same_version(view, moved.node, wait_s)
                continue
            node = view.published[moved.data_cube].contribution.id.node
            if node in requested:
                text = f"node {node!r}: {moved.error.detail.removeprefix('version: ')}"
                raise QueryError.of([QueryProblem(UNKNOWN_VERSION, f"version.{node}", text)])
            if repetitions >= self.limits.failures_max:
                reason = "its data changes faster than it can be queried"
                raise DataNodeUnavailableError([missing_of(node, {})], reason) from moved
            await self._wait_for_newer_version(view, moved, wait_s)
            repetitions += 1

    async def _wait_for_same_version(self, view: View, node: str, wait_s: float) -> None:
        """Wait for a view in which all data cubes of a node may have the same version."""
        ids = [id_ for id_, published in view.published.items() if published.contribution.id.node == node]
        if not await self._started.has_changed(view, ids, wait_s):
            reason = "one of its cubes has not announced the changes of its last commit"
            raise DataNodeUnavailableError([missing_of(node, {})], reason)

    async def _wait_for_newer_version(self, view: View, moved: VersionMovedError, wait_s: float) -> None:
        """Wait for a view with another contribution of a data cube."""
        if not await self._started.has_changed(view, [moved.data_cube], wait_s):
            peer = self._started.peers.get(moved.data_cube)
            reason = (peer.refused if peer else None) or "the members of its newest version are not known here"
            node = view.published[moved.data_cube].contribution.id.node
            raise DataNodeUnavailableError([missing_of(node, {})], reason) from moved

    # -- internals -----------------------------------------------------------------------------------------------------

    async def _start(self) -> None:
        from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
        from app_framework.distribution.discovery.view import Topology
        from app_framework.distribution.protocol.data_cube_client import QueryCubeContext

        topology = Topology.of(self.name, self.applications, data_overlap=self.data_overlap)
        # The first federated model loads DuckDB. In a thread, the rest of the node does not wait for it.
        federated_model = (
            self._federated_model(topology)
            if self._inline
            else await asyncio.to_thread(self._federated_model, topology)
        )
        context = QueryCubeContext(
            self.name,
            self.node,
            SubjectNames(self.cluster),
            self.messenger,
            self._store,
            self.limits,
            self._aggregations,
            self.name in self._rules.by_cube,
            self._rules.restricts(self.name),
        )
        registry = DataCubeRegistry(
            context,
            topology,
            federated_model,
            make_model=self._federated_model,
            required=self.required_nodes,
        )
        try:
            await registry.open()
        except BaseException:
            await registry.close()
            raise
        self._loop = asyncio.get_running_loop()
        model = json.dumps(
            [self.measures, self.replication, self.data_overlap, self.dimensions],
            sort_keys=True,
            default=str,
        )
        self._model = blake2b(model.encode(), digest_size=8).hexdigest()
        self._registry = registry
        self._gatherer = ScatterGather(registry, self.replication)
        self._rows = RowGatherer(registry, self._gatherer)
        self._planner = QueryPlanner(registry)
        self._versions_cached_for = ()
        self.state = "started"

    async def _end(self) -> None:
        registry, self._registry = self._registry, None
        if registry is not None:
            await registry.close()

    def _federated_model(self, topology: Topology) -> FederatedModel:
        from app_framework.distribution.model.federated_model import FederatedModel

        return FederatedModel.of(
            self.name,
            topology.outlines,
            measures=self.measures,
            dimensions=self.dimensions,
            inline=self._inline,
            aggregations=self._aggregations,
            differences=topology.differences,
            # The rules may name levels and measures of the applications that are still missing.
            rules=self._rules.by_cube.get(self.name, ()) if topology.is_complete else (),
        )

    async def _write(self, change: Any) -> str:
        """Store whether this query cube takes part on this node, and return the stored state."""
        state = ""

        def written(stored: Entry | None) -> bytes:
            nonlocal state
            state = change(QueryCubeRecord.parse(stored.value).state if stored is not None else "")
            rules = self._rules.digest(self.name)
            return QueryCubeRecord(self.node, self.name, state, tuple(self.applications), rules).to_bytes()

        await change_record(self._store, SubjectNames(self.cluster).query_cube(self.node, self.name), written)
        return state

    def _node(self, id_: str, now: float | None) -> DataNode:
        assert self._registry is not None
        view, peer = self._registry.view, self._registry.peers.get(id_)
        heard_s = self._registry.beacon.heard_s.get(id_)
        published, record = view.published.get(id_), view.required.get(id_)
        known = published.contribution if published else None
        source = self._registry.announced.get(id_) or record
        data_cube = known.id if known else DataCubeId(source.node, source.cube) if source else DataCubeId(id_, "")
        members = None
        if published is not None:
            table = view.table(published.contribution.application)
            held = table.holders[id_].members or {}
            members = {level.label: len(held.get(level.name, ())) for level in table.levels}
        return DataNode(
            data_cube.node,
            data_cube.cube,
            known.application if known else source.application if source else "",
            peer.phase if peer else "required",
            id_ in view.required,
            published.contribution.version if published else None,
            members,
            None if heard_s is None or now is None else round(now - heard_s, 3),
            peer.refused if peer else None,
        )

    @property
    def _started(self) -> DataCubeRegistry:
        if self._registry is None:
            raise DistributionStoppedError(self.name, stopped=self.state == "stopped")
        return self._registry

    def _is_in_loop(self) -> bool:
        try:
            return asyncio.get_running_loop() is self._loop
        except RuntimeError:
            return False

    def _run_from_thread(self, work: Coroutine[Any, Any, T]) -> T:
        if self._loop is None or self._is_in_loop():
            work.close()
            if self._loop is None:
                raise DistributionStoppedError(self.name, stopped=self.state == "stopped")
            raise ServiceUnavailableError(
                "This is the event loop of the query cube. Await `query` or `drillthrough` instead."
            )
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def __repr__(self) -> str:
        return f"<QueryCube {self.name!r} of {', '.join(self.applications)}, {self.state}>"


class ReadableQueryCube(QueryCube):
    """A query cube that answers as if its data cubes had only the rows and names of a readable part.

    Args:
        whole: the whole query cube, which is opened and closed.
        part: the readable part.
    """

    is_part = True

    def __init__(self, whole: QueryCube, part: ReadablePart) -> None:
        self._whole = whole
        self._part = part
        self._made_for: DataCubeRegistry | None = None
        self._versions_cache = {}
        self._versions_cached_for = ()

    def __getattr__(self, name: str) -> Any:
        """Return what the whole query cube has: its name, its limits, its connections."""
        return getattr(self._whole, name)

    @property
    def _registry(self) -> DataCubeRegistry | None:  # type: ignore[override]
        """The registry with a client that reads only readable rows."""
        registry = self._whole._registry
        if registry is None:
            return None
        if registry is not self._made_for:
            from app_framework.distribution.discovery.readable_registry import ReadableRegistry

            self._made_for = registry
            self._readable = cast("DataCubeRegistry", ReadableRegistry(registry, self._part))
            self._gatherer = ScatterGather(self._readable, self._whole.replication)
            self._rows = RowGatherer(self._readable, self._gatherer)
            self._planner = QueryPlanner(self._readable)
        return self._readable

    @property
    def fingerprint(self) -> str:
        """A digest of the model, of the data cubes that answer, and of the readable part."""
        return f"{self._whole.fingerprint}-{self._part.digest}"

    def versions(self, query: CubeQuery | None = None) -> dict[str, int]:
        """Return the data version of each node that has readable rows."""
        with _without_missing_members():
            return super().versions(query)

    def check(self, query: CubeQuery, known: Sequence[QueryProblem] = ()) -> tuple[QueryProblem, ...]:
        """Return all mistakes in a query. Hidden names are as unknown as others."""
        with _without_missing_members():
            return super().check(query, known)

    def check_drillthrough(
        self, drillthrough: Drillthrough, known: Sequence[QueryProblem] = ()
    ) -> tuple[QueryProblem, ...]:
        """Return all mistakes in a drillthrough. Hidden names are as unknown as others."""
        with _without_missing_members():
            return super().check_drillthrough(drillthrough, known)

    def tables(self, query: CubeQuery) -> frozenset[str]:
        """Return a name that stands for all rows of all data cubes."""
        with _without_missing_members():
            return super().tables(query)

    def discovery(self) -> dict[str, object]:
        """Describe the readable part of the model. It is empty while nothing can be shown."""
        try:
            return without_definitions(super().discovery())
        except ServiceUnavailableError:
            return {**self._nothing, "model": self.fingerprint, **self.describe()}

    def describe(self) -> dict[str, object]:
        """Describe the data cubes without the number of their members, and without reasons, which may name them."""
        described = {**self._whole.describe(), "problems": []}
        described.pop("differences", None)
        return cast("dict[str, object]", _without_members(described))

    async def explain(self, query: CubeQuery) -> dict[str, object]:
        """Answer a query and return how, without the members of each node and the definitions of the model."""
        explained = without_statement(await super().explain(query), query)
        return cast("dict[str, object]", _without_members(explained))

    async def _answered(self, query: CubeQuery, *, arrow: bool = False) -> Any:
        answered = await super()._answered(query, arrow=arrow)
        cells: CellSet = answered[0]
        cells.left_out = {}  # most may belong to other users
        cells.missing = tuple({**each, "members": {}} for each in cells.missing)
        return answered

    async def _renewed(
        self,
        work: Callable[[View, float], Awaitable[T]],
        timeout_s: float,
        requested: Mapping[str, int] = NO_VERSIONS,
    ) -> T:
        with _without_missing_members():
            return await super()._renewed(work, timeout_s, requested)


@contextmanager
def _without_missing_members() -> Iterator[None]:
    """Remove the members of unavailable nodes from an error. Most may belong to other users."""
    try:
        yield
    except DataNodeUnavailableError as error:
        error.missing = tuple({**each, "members": {}} for each in error.missing)
        raise


def _unless_stopped(state: str) -> str:
    return state if state == "stopped" else "started"


def _described(node: DataNode) -> dict[str, object]:
    document: dict[str, object] = {"node": node.node, "cube": node.cube, "state": node.state, "required": node.required}
    for name in ("version", "members", "refused"):
        value = getattr(node, name)
        if value is not None:
            document[name] = value
    return document


def _clipped(several: Sequence[Members]) -> list[object]:
    listed = sorted(frozenset[object]().union(*several), key=lambda member: (member is None, str(member)))
    more = len(listed) - MEMBERS_SHOWN_MAX
    return listed if more <= 0 else [*listed[:MEMBERS_SHOWN_MAX], f"… {more:,} more"]


def _without_members(document: object) -> object:
    if isinstance(document, Mapping):
        return {key: _without_members(each) for key, each in document.items() if key not in ("members", "refused")}
    return [_without_members(each) for each in document] if isinstance(document, list) else document
