"""Cubes over one database. Each query is answered by one SQL statement.

Modules for plans, SQL and answers are imported with the first query, so that they do not slow down the start.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import TYPE_CHECKING, Generic, TypeVar

from app_framework._internal.deprecation import deprecated
from app_framework._internal.features import ClusterFeatures
from app_framework._internal.marks import BEHIND, Mark
from app_framework.database.errors import EngineError, ResultTooLargeError, VersionGoneError
from app_framework.database.feeding.refresh import refresh_tables, refresh_tables_sync
from app_framework.database.versions.branches import MASTER
from app_framework.errors import ServiceUnavailableError, near_matches
from app_framework.olap.errors import (
    INVALID_QUERY,
    UNKNOWN_BRANCH,
    UNKNOWN_VERSION,
    MeasureOverflowError,
    QueryError,
    QueryProblem,
    refuse_fresh,
)
from app_framework.olap.freshness import mark_members
from app_framework.olap.long_queries import is_long, run_aside
from app_framework.olap.planner.rewrites import DEFAULT_REWRITES, Rewrites

if TYPE_CHECKING:
    from app_framework.database import CommitListener, Database, RowStream
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.engine.query_pool import PendingResult
    from app_framework.database.model.rows import Row
    from app_framework.database.versions.history import DataView
    from app_framework.olap.aggregates import Advice, AggregateStore
    from app_framework.olap.aggregates.aggregate import Aggregate
    from app_framework.olap.aggregates.limits import AggregateLimits
    from app_framework.olap.builder.query_measures import DefinedMeasures
    from app_framework.olap.cellset import CellSet
    from app_framework.olap.execution.cellstream import CellStream
    from app_framework.olap.execution.drillthrough import Drillthrough, RowPlan, RowSet
    from app_framework.olap.execution.external_engine import OutsideRows
    from app_framework.olap.execution.kept_calendars import CalendarReader, KeptCalendars
    from app_framework.olap.execution.kept_keys import KeptKeys, KeyReader
    from app_framework.olap.execution.kept_trees import KeptTrees, TreeReader
    from app_framework.olap.execution.tree_nodes import NodeFinder
    from app_framework.olap.function_run import FunctionRun
    from app_framework.olap.model.aggregation import Aggregations
    from app_framework.olap.model.cube_model import CubeModel
    from app_framework.olap.model.definition import CubeDefinition
    from app_framework.olap.optimizer.optimizer import Optimizer
    from app_framework.olap.optimizer.statistics import Run
    from app_framework.olap.planner.bitmaps import DistinctBitmaps
    from app_framework.olap.planner.plan import QueryPlan
    from app_framework.olap.planner.stages import AggregateRows
    from app_framework.olap.planner.statement import Statement
    from app_framework.olap.query import CubeQuery
    from app_framework.olap.relative_dates import RelativeDates
    from app_framework.security.cube_rules import ReadablePart

T = TypeVar("T")
Cells = TypeVar("Cells", "CellSet", "CellStream")
Fetch = Callable[[str, Sequence[object], int | None], T]
Aggregating = Callable[["Cursor"], AbstractContextManager["AggregateRows | None"]]
ROWS_MAX = 1_000_000
MEMBERS_MAX = 10_000
MEMBERS_TIMEOUT_S = 30.0


@dataclass(frozen=True, slots=True)
class Reading(Generic[T]):
    """The result of a statement, and the data version that it read."""

    version: int
    plan: QueryPlan
    statement: Statement
    rows: T
    before: tuple[tuple[str, tuple[object, ...]], ...] = ()

    @property
    def statements(self) -> tuple[tuple[str, tuple[object, ...]], ...]:
        """The texts of the statements, each with its bound values. Python functions need several statements."""
        return (*self.before, (self.statement.text, self.statement.parameters))


@dataclass(frozen=True, slots=True)
class Tiles:
    """An empty collection, for programs that were written when cubes had tiles beside their aggregates."""

    renew: Callable[[], PendingResult[None]]  # updates the aggregates

    def __iter__(self) -> Iterator[object]:
        return iter(())

    def __len__(self) -> int:
        return 0

    def describe(self) -> list[dict[str, object]]:
        """Return an empty list."""
        return []


@dataclass(frozen=True, slots=True)
class FlatFacts:
    """Nothing, for programs that were written when cubes had flat facts. Aggregates have replaced them."""

    build: Callable[[], PendingResult[None]]  # updates the aggregates

    def keep(self) -> None:
        """Do nothing."""

    def describe(self) -> dict[str, object]:
        """Return that there are no flat facts."""
        return {"refused": "aggregates have replaced flat facts", "rows": 0, "bytes": 0, "version": 0, "hits": 0}


class Cube:
    """A cube with data.

    Args:
        model: its dimensions and measures.
        database: has its rows.
        node: the name of this node in the data versions of answers.
        rows_max: the largest answer, in rows.
        bitmaps_from: the number of rows of the base table from which distinct integers are counted in bitmaps.
        limits: the limits on the cost of its aggregates.
        aggregations: the aggregations that measures of queries may use.
        cluster: has no effect. Earlier releases changed the meaning of queries in clusters with older nodes.
        outside: has its rows, if they are not in the database.
        rewrites: which rewrites the planner applies.
    """

    def __init__(
        self,
        model: CubeModel,
        database: Database,
        *,
        node: str = "local",
        rows_max: int = ROWS_MAX,
        bitmaps_from: int | None = None,
        limits: AggregateLimits | None = None,
        aggregations: Aggregations | None = None,
        cluster: ClusterFeatures | None = None,
        outside: OutsideRows | None = None,
        rewrites: Rewrites | None = None,
    ) -> None:
        self.model = model
        self.rewrites = rewrites or DEFAULT_REWRITES
        self.outside = outside
        self._aggregations = aggregations
        self.node = node
        self.rows_max = rows_max
        self.database = database
        self._bitmaps_from = bitmaps_from
        self._limits = limits
        self._aggregates: AggregateStore | None = None
        self._opening = threading.Lock()  # the first queries run in several threads
        self._closed = False
        if model.keeping.levels:
            self.aggregates.keep_declared()

    @staticmethod
    def of(
        definition: CubeDefinition,
        database: Database,
        *,
        limits: AggregateLimits | None = None,
        rewrites: Rewrites | None = None,
    ) -> Cube:
        """Return one cube, for a script or a test.

        Raises:
            ModelError: the definition does not fit the database.
        """
        from app_framework.olap.modeler import build_cubes

        return build_cubes([definition], database, limits=limits, rewrites=rewrites)[0]

    @cached_property
    def _model_fingerprint(self) -> str:
        from app_framework.olap.model.cube_model import fingerprint

        return fingerprint(self.model)

    @property
    def fingerprint(self) -> str:
        """The fingerprint of the model. While it is the same, the same data gives the same answers."""
        return self._model_fingerprint

    @property
    def _condition(self) -> str:
        """The state that decides the marks of answers; see `freshness.read_state`."""
        return f"{self.database.behind or ''}{self.database.left_out or ''}"

    @property
    def name(self) -> str:
        """The name of the cube in queries and URLs."""
        return self.model.name

    @property
    def aggregates(self) -> AggregateStore:
        """The stored groups of rows that answer queries without reading the rows."""
        from app_framework.olap.aggregates import AggregateStore

        with self._opening:
            if self._aggregates is None:
                self._aggregates = AggregateStore(self.model, self.database, self._limits)
                if self._closed:
                    self._aggregates.close()
            return self._aggregates

    @property
    def _answering(self) -> AggregateStore | None:
        """The aggregates that may answer queries, None if the cube keeps none."""
        if self.outside is not None:
            return None
        return self.aggregates if self._aggregates is not None or self.model.keeping.automatic else None

    @cached_property
    def tiles(self) -> Tiles:
        """Always empty, and kept for older programs. Use `aggregates`."""
        return Tiles(self.aggregates.advance)

    @property
    @deprecated("Cube.aggregates")
    def flat(self) -> FlatFacts:
        """A placeholder for older programs. Use `aggregates`."""
        return FlatFacts(self.aggregates.advance)

    @cached_property
    def _defined(self) -> DefinedMeasures:
        """The measures that queries define."""
        from app_framework.olap.builder.query_measures import DefinedMeasures
        from app_framework.olap.model.aggregation import AGGREGATIONS

        return DefinedMeasures(self.model, self.database, self._aggregations or AGGREGATIONS)

    @cached_property
    def _dates(self) -> RelativeDates:
        """The resolver of relative periods in filters."""
        from app_framework.olap.relative_dates import RelativeDates

        return RelativeDates(self, self.database._clock, lambda query: self._model_for(query)[0])

    def _model_for(self, query: CubeQuery) -> tuple[CubeModel, tuple[QueryProblem, ...]]:
        """Return the model with the definitions of a query, and the mistakes in them."""
        return self._defined.model_for(query) if query.define else (self.model, ())

    @cached_property
    def _bitmaps(self) -> DistinctBitmaps:
        """The choice of distinct counts that are computed with bitmaps."""
        from app_framework.olap.planner.bitmaps import BITMAPS_FROM, DistinctBitmaps

        rows_min = BITMAPS_FROM if self._bitmaps_from is None else self._bitmaps_from
        return DistinctBitmaps(rows_min, self.database.limits)

    @cached_property
    def _optimizer(self) -> Optimizer:
        """The choice of rewrites, with the statistics that it needs."""
        from app_framework.olap.optimizer.optimizer import Optimizer

        return Optimizer(self.database, self.model.joins, self.rewrites)

    @cached_property
    def _calendars(self) -> KeptCalendars:
        """The calendars that queries have computed."""
        from app_framework.olap.execution.kept_calendars import KeptCalendars

        return KeptCalendars()

    @cached_property
    def _trees(self) -> KeptTrees:
        """The levels of the trees that recent queries have read."""
        from app_framework.olap.execution.kept_trees import KeptTrees

        return KeptTrees(self.database)

    @cached_property
    def _keys(self) -> KeptKeys:
        """The keys of joined tables that the rows use."""
        from app_framework.olap.execution.kept_keys import KeptKeys

        return KeptKeys(self.database)

    @cached_property
    def _nodes(self) -> NodeFinder | None:
        """The finder of the nodes that filters name; None if the cube has no tree."""
        if not any(join.flat for join in self.model.joins.joins.values()):
            return None
        from app_framework.olap.execution.tree_nodes import NodeFinder

        return NodeFinder(self.database)

    def _with_nodes(self, plan: QueryPlan, view: DataView, run: Run) -> QueryPlan:
        """Return a plan after looking up the nodes of trees that it names."""
        return plan if self._nodes is None else self._nodes.resolve(plan, view, run)

    def _find_nodes(self, plan: QueryPlan, view: DataView, cursor: Cursor, query: CubeQuery) -> QueryPlan:
        """Return the same as `_with_nodes`, also if the rows are in an engine."""
        if self._nodes is None:
            return plan
        with self._aggregating(query, cursor, query.timeout_s) as aggregate:
            return self._nodes.resolve(plan, view, cursor.rows, aggregate)

    def advise(self) -> Advice:
        """Return the aggregates that would be useful for the queries so far. This blocks the calling thread."""
        return self.aggregates.advise().result()

    def is_of(self, model: CubeModel) -> bool:
        """Return whether the cube has this model, including which aggregates it keeps."""
        from app_framework.olap.model.cube_model import fingerprint

        return self._model_fingerprint == fingerprint(model) and self.model.keeping == model.keeping

    def close(self) -> None:
        """Release aggregates. Running and later queries are answered from the rows."""
        with self._opening:
            self._closed = True
            if self._aggregates is not None:
                self._aggregates.close()

    def versions(self, query: CubeQuery | None = None) -> Mapping[str, int]:
        """Return the data version of each node that a query would read now."""
        if self.outside is not None:
            return {self.node: self.outside.version}
        if query is None or query.version is None:
            branch = self.database.branches.get(query.branch) if query else None
            return {self.node: branch.version if branch else self.database.version}
        return {self.node: query.version} if isinstance(query.version, int) else dict(query.version)

    def _has_same_rows(self, query: CubeQuery, old: Mapping[str, int], new: Mapping[str, int]) -> bool:
        """Return whether the tables of a query are the same in two versions; see `freshness.has_same_rows`."""
        changes, since = self.database.changes, old[self.node]
        if self.outside is not None or changes(self.model.joins.base.name).last > since:
            return False
        return all(changes(table).last <= since for table in self.tables(query))

    async def query(self, query: CubeQuery) -> CellSet:
        """Answer a query. Cancelling the task interrupts the database.

        Raises:
            QueryError: the query has mistakes.
            TooLargeError, QueryTimeoutError, OverloadedError: the answer is too large, takes too long, or the node is
                busy.
        """
        started = time.perf_counter()
        query = await self._prepare(query)
        plan = await self._plan_aside(query)
        return self._annotated(await self._submitted(plan, query, started).wait(), query)

    def query_sync(self, query: CubeQuery) -> CellSet:
        """Answer a query and block this thread until then. See `query`."""
        started = time.perf_counter()
        query = self._prepare_sync(query)
        plan = self.plan(query)
        return self._annotated(self._submitted(plan, query, started).result(), query)

    async def query_arrow(self, query: CubeQuery) -> CellSet:
        """Answer a query with rows that stay in Arrow until they are read. See `query`."""
        from app_framework.olap.execution.arrow import ArrowCellSet

        started = time.perf_counter()
        query = await self._prepare(query)
        plan = await self._plan_aside(query)

        def answer(cursor: Cursor) -> CellSet:
            reading = self._read(cursor, plan, query, cursor.arrow, bounded=True)
            return ArrowCellSet(
                self.name,
                plan.columns,
                reading.rows,
                grouped=reading.statement.grouped,
                versions={self.node: reading.version},
                elapsed_ms=milliseconds_since(started),
            )

        return self._annotated(await self.database.submit_job(answer, query.timeout_s).wait(), query)

    async def query_stream(self, query: CubeQuery) -> CellStream:
        """Answer a query in batches of Arrow, the first as soon as it is available. The caller closes the stream."""
        from app_framework.olap.aggregates.correction import is_uncorrectable
        from app_framework.olap.execution.cellstream import CellStream, read_batches
        from app_framework.olap.execution.drillthrough import delivered
        from app_framework.olap.planner.bitmaps import hindered_by

        started = time.perf_counter()
        query = await self._prepare(query)
        plan = await self._plan_aside(query)
        if plan.has_functions:
            from app_framework.olap.execution.arrow import cell_stream

            return cell_stream(await self.query_arrow(query))

        is_plain, is_tuned = self.outside is not None, False

        def opened(among: Sequence[Aggregate] | None, stream: RowStream, view: DataView) -> CellStream:
            stream.use_time_zone(plan.time_zone)
            known = self._with_nodes(plan, view, stream.query)
            with ExitStack() as reading:
                seen = reading.enter_context(self._seen(known, view, query.branch, stream.query, among))
                cells = start(seen, stream, view)
                stream.when_closed(reading.pop_all().close)
            return cells

        def start(seen: QueryPlan, stream: RowStream, view: DataView) -> CellStream:
            nonlocal is_tuned
            is_tuned = not is_plain  # its own statements may fail, too
            final = seen if is_plain else self._optimizer.rewrite_plan(seen, stream.query, view)
            is_tuned = final is not seen
            stream.use_group_arrays(final.array_bits)
            return CellStream(
                self.name,
                plan.columns,
                read_batches(final, stream, self.rows_max),
                stream.close,
                grouped=plan.totals != "none" and bool(plan.keys),
                versions={self.node: view.version},
                elapsed_ms=milliseconds_since(started),
            )

        async def open_stream(among: Sequence[Aggregate] | None = None) -> CellStream:
            version = self._version_of(query)
            opening = self.database.submit_stream(partial(opened, among), query.timeout_s, version, query.branch)
            try:
                return self._annotated(await delivered(opening), query)
            except EngineError as error:
                if among is not None or not is_uncorrectable(error):
                    raise
            return await open_stream(among=())

        try:
            try:
                return await open_stream()
            except (EngineError, ResultTooLargeError) as error:
                if not (is_tuned and hindered_by(error)):
                    raise
            is_plain = True
            return await open_stream()
        except EngineError as error:
            failed = error

        def cause(cursor: Cursor) -> Exception:
            seen = self.database.read(cursor, lambda view: plan.at(view.sources), self._version_of(query), query.branch)
            with cursor.in_time_zone(plan.time_zone):
                return diagnose(cursor, seen, failed)

        raise await self.database.submit_job(cause, query.timeout_s).wait()

    async def explain(self, query: CubeQuery) -> dict[str, object]:
        """Run a query and return how it was answered."""
        started = time.perf_counter()
        query = await self._prepare(query)
        plan = await self._plan_aside(query)
        reading = await self.database.submit_job(
            lambda cursor: self._read(cursor, plan, query, cursor.rows), query.timeout_s
        ).wait()
        return self._explain_reading(reading, query, milliseconds_since(started))

    def _explain_reading(self, reading: Reading[list[Row]], query: CubeQuery, elapsed_ms: float) -> dict[str, object]:
        return {
            "cube": self.name,
            "plan": repr(reading.plan),
            "rewrites": [*dict.fromkeys(applied.name for applied in reading.plan.rewritten)],
            "sql": ";\n\n".join(text for text, _ in reading.statements),
            "parameters": [value for _, parameters in reading.statements for value in parameters],
            "nodes": [{"node": self.node, "version": reading.version, "rows": len(reading.rows)}],
            "bytes": 0,
            "elapsed_ms": round(elapsed_ms, 3),
        }

    async def members(
        self,
        level: str,
        *,
        prefix: str | None = None,
        limit: int = 100,
        branch: str = MASTER,
        version: int | None = None,
    ) -> tuple[object, ...]:
        """Return the members of a level in order, null last. With `prefix`, return only the texts that begin with it.

        Raises:
            QueryError: the level, branch or version does not exist, or `prefix` is given for a level that is not text.
        """
        from app_framework.olap.cellset import with_utc
        from app_framework.olap.planner.plan import plan_members
        from app_framework.olap.planner.statement import write_sql
        from app_framework.olap.query import CubeQuery

        if not 0 <= limit <= MEMBERS_MAX:
            problem = QueryProblem(INVALID_QUERY, "limit", f"`limit` is a whole number from 0 to {MEMBERS_MAX:,}.")
            raise QueryError.of([problem])
        query = CubeQuery(measures=("-",), branch=branch, version=version)
        plan = plan_members(self.model, level, prefix, self._state_problems(query))

        def read(
            cursor: Cursor, among: Sequence[Aggregate] | None, view: DataView
        ) -> tuple[list[Row], KeyReader | None]:
            with (
                self._seen(plan, view, branch, cursor.rows, among) as seen,
                self._aggregating(query, cursor) as aggregate,
            ):
                keys = self._read_keys(cursor, seen, view, branch)
                with keys.prepare(seen) if keys else nullcontext(seen) as final:
                    statement = write_sql(replace(final, limit=limit), aggregate=aggregate)
                    return cursor.rows(statement.text, statement.parameters), keys

        rows, keys = await self.database.submit_job(
            lambda cursor: self._read_version(cursor, partial(read, cursor), query)
        ).wait()
        if keys is not None:  # those of a first attempt may have rows of two versions
            keys.keep()
        zoned = [0] if plan.keys[0].level.type.family == "zoned" else []
        return mark_members((row[0] for row in with_utc(rows, zoned)), self._mark_behind(plan.tables, branch))

    async def drillthrough(self, drillthrough: Drillthrough) -> RowSet:
        """Return exactly the rows that ``{count: "*"}`` counts in a cell. The caller closes them.

        Raises:
            QueryError: the drillthrough has mistakes.
            TooLargeError: the cell counts more rows than an answer may hold, and no limit is given.
            QueryTimeoutError, OverloadedError: it takes too long, or the node is busy.
        """
        from app_framework.olap.execution.drillthrough import delivered

        drillthrough = drillthrough._with_filters(await self._prepare(drillthrough.query))
        plan = await run_aside(partial(self._row_plan, drillthrough), if_long=is_long(drillthrough.query))
        return await delivered(self._opened(plan, drillthrough))

    def drillthrough_sync(self, drillthrough: Drillthrough) -> RowSet:
        """Return the rows of a cell and block this thread until then. See `drillthrough`."""
        drillthrough = drillthrough._with_filters(self._prepare_sync(drillthrough.query))
        return self._opened(self._row_plan(drillthrough), drillthrough).result()

    def check_drillthrough(
        self, drillthrough: Drillthrough, known: Sequence[QueryProblem] = ()
    ) -> tuple[QueryProblem, ...]:
        """Return every mistake in a drillthrough, including those in `known`."""
        try:
            self._row_plan(drillthrough, known)
        except QueryError as error:
            return error.problems
        return ()

    def check(self, query: CubeQuery, known: Sequence[QueryProblem] = ()) -> tuple[QueryProblem, ...]:
        """Return every mistake in a query, including those in `known`."""
        try:
            self.plan(query, known)
        except QueryError as error:
            return error.problems
        return ()

    def listen(self) -> CommitListener:
        """Return a listener that receives every commit to the data of this cube."""
        return self.database.listen()

    def tables(self, query: CubeQuery) -> frozenset[str]:
        """Return the tables whose rows may affect the answer to a query."""
        from app_framework.olap.planner.statement import tables_read

        return tables_read(self.plan(query))

    async def untouched(self, query: CubeQuery, since: int, changed: frozenset[str]) -> int | None:
        """Return a newer version for which a known answer is still right; None if the query has to be run again.

        Only the rows that were added or removed since then are read.

        Args:
            query: the query.
            since: the version of the known answer.
            changed: the tables that have changed since then.
        """
        from app_framework.olap.planner.statement import may_be_untouched, write_touched

        plan = await self._plan_aside(query)
        # The changed rows are compared in UTC.
        if self.outside is not None or query.branch != MASTER or plan.time_zone or not may_be_untouched(plan, changed):
            return None

        def look(cursor: Cursor) -> int | None:
            def seen(rows: DataView) -> int | None:
                statement = write_touched(plan, rows.sources)
                touched = cursor.rows(statement.text, statement.parameters)[0][0]
                return None if touched else rows.version

            return self.database.read_changes(cursor, seen, since)

        try:
            return await self.database.submit_job(look, query.timeout_s).wait()
        except (VersionGoneError, EngineError):
            return None

    def plan(self, query: CubeQuery, known: Sequence[QueryProblem] = ()) -> QueryPlan:
        """Return the plan of a query without answering it.

        Args:
            query: the query.
            known: the mistakes found when the query was read.

        Raises:
            QueryError: the query has mistakes.
        """
        from app_framework.olap.planner.plan import plan_query

        plain = self._dates.expand(query)
        model, mistakes = self._model_for(plain.query)
        problems = (*known, *plain.problems, *mistakes, *self._state_problems(query))
        return plan_query(model, plain.query, problems)

    async def _prepare(self, query: CubeQuery) -> CubeQuery:
        """Wait for the changes that a query must see, and return it with dates in its relative periods."""
        if self._needs_refresh(query):
            began_s = self.database._clock.monotonic_s()
            await refresh_tables(self.database, self._list_reachable(query), query.timeout_s)
            query = self._end_refresh(query, began_s)
        return await self._dates.pin(query)

    def _prepare_sync(self, query: CubeQuery) -> CubeQuery:
        if self._needs_refresh(query):
            began_s = self.database._clock.monotonic_s()
            refresh_tables_sync(self.database, self._list_reachable(query), query.timeout_s)
            query = self._end_refresh(query, began_s)
        return self._dates.pin_sync(query)

    def _needs_refresh(self, query: CubeQuery) -> bool:
        if query.fresh and self._is_frozen(query.branch):
            raise refuse_fresh(query.branch)
        return query.fresh

    def _is_frozen(self, branch: str) -> bool:
        found = self.database.branches.get(branch)
        return found is not None and not found.follows

    def _list_branches(self) -> Collection[str]:
        """Return the branches beside master."""
        return self.database.branches if self.outside is None else ()

    def _list_reachable(self, query: CubeQuery) -> set[str]:
        """Return the tables that a query may read. Its plan would tell more, but needs them to be complete."""
        from app_framework.olap.protected_tables import tables_behind

        return tables_behind(self._model_for(self._dates.expand(query).query)[0], {})

    def _end_refresh(self, query: CubeQuery, began_s: float) -> CubeQuery:
        """Return an ordinary query with the time that is left."""
        waited_s = self.database._clock.monotonic_s() - began_s
        return replace(query, fresh=False, timeout=max(0.001, round(query.timeout_s - waited_s, 3)))

    async def _plan_aside(self, query: CubeQuery) -> QueryPlan:
        """Return the plan of a query without blocking the event loop."""
        return await run_aside(partial(self.plan, query), if_long=is_long(query))

    def readable(self, part: ReadablePart) -> Cube:
        """Return the cube that answers as if only a part of its rows and names existed.

        Raises:
            ModelError: the part does not fit the model.
        """
        from app_framework.olap.restricted_cube import ReadableCube

        return ReadableCube(self, part)

    def discovery(self) -> dict[str, object]:
        """Describe dimensions, hierarchies, levels and measures."""
        from app_framework.olap.model.cube_model import describe_model

        return {**describe_model(self.model), "model": self.fingerprint, "kind": "cube"}

    def _submitted(self, plan: QueryPlan, query: CubeQuery, started: float) -> PendingResult[CellSet]:
        """Put a query into the queue of the database. The job includes converting its rows, which may be many."""
        return self.database.submit_job(
            lambda cursor: self._answer(plan, self._read(cursor, plan, query, cursor.rows), started), query.timeout_s
        )

    def _annotated(self, cells: Cells, query: CubeQuery) -> Cells:
        """Record in an answer the days of its relative periods, and what its tables lack."""
        cells.periods = self._dates.expand(query).periods
        if self.database.behind and (missing := self._mark_behind(self.tables(query), query.branch)):
            cells.partial, cells.missing = True, missing
        return self._with_left_out(cells)

    def _mark_behind(self, tables: Collection[str], branch: str) -> tuple[Mark, ...]:
        """Return a mark for each of some tables that cannot follow its source. Frozen branches follow none."""
        return tuple(
            {"node": self.node, "members": {}, "reason": BEHIND, "table": table, "since": since}
            for table, since in self.database.behind.items()
            if table in tables and not self._is_frozen(branch)
        )

    def _with_left_out(self, cells: Cells) -> Cells:
        """Record in an answer how many documents the tables of this cube lack now."""
        if lacking := self.database.left_out:
            tables = {join.table.name for join in self.model.joins.joins.values()}
            cells.left_out = {name: sum(lacking[name].values()) for name in sorted(tables & lacking.keys())}
        return cells

    def _opened(self, plan: RowPlan, drillthrough: Drillthrough) -> PendingResult[RowSet]:
        from app_framework.olap.execution.drillthrough import open_rows

        outside = self.outside

        def opened(stream: RowStream, view: DataView) -> RowSet:
            if outside is None:
                self._with_nodes(plan.cell, view, stream.query)
                rows = open_rows(plan, stream, view, self.node, self.rows_max)
                tables = plan.cell.tables | {join.table.name for join in plan.joins}
                rows.missing = self._mark_behind(tables, drillthrough.query.branch)
                return rows
            with stream._borrow_cursor() as cursor:
                self._find_nodes(plan.cell, view, cursor, drillthrough.query)
            model, _ = self._model_for(self._dates.expand(drillthrough.query).query)
            rows = open_rows(plan, outside.reading(stream, model), view, self.node, self.rows_max)
            rows.versions = {self.node: outside.version}
            return rows

        return self.database.submit_stream(
            opened,
            drillthrough.timeout_s,
            self._version_of(drillthrough.query),
            drillthrough.query.branch,
        )

    def _row_plan(self, drillthrough: Drillthrough, known: Sequence[QueryProblem] = ()) -> RowPlan:
        from app_framework.olap.execution.drillthrough import plan_rows

        plain = self._dates.expand(drillthrough.query)
        model, mistakes = self._model_for(plain.query)
        problems = (*known, *plain.problems, *mistakes, *self._state_problems(plain.query))
        return plan_rows(model, drillthrough._with_filters(plain.query), problems)

    def _read(
        self, cursor: Cursor, plan: QueryPlan, query: CubeQuery, fetch: Fetch[T], *, bounded: bool = False
    ) -> Reading[T]:
        """Answer a plan with one statement, from the requested version or the newest one.

        Args:
            cursor: runs the statement.
            plan: the plan of the query.
            query: the query.
            fetch: runs a statement with its values, and returns its rows up to a maximum.
            bounded: whether the statement itself stops one row after the largest answer.
        """
        from app_framework.olap.planner.bitmaps import hindered_by
        from app_framework.olap.planner.statement import write_sql

        of_rows, is_plain, is_tuned = plan, False, False
        calendars: CalendarReader | None = None
        keys: KeyReader | None = None
        trees: TreeReader | None = None

        def read(among: Sequence[Aggregate] | None, view: DataView) -> Reading[T]:
            nonlocal of_rows, is_tuned, calendars, keys, trees
            known = self._find_nodes(plan, view, cursor, query)
            of_rows = known.at(view.sources)
            calendars = self._read_calendars(cursor, plan, view, query.branch, among)
            with (
                calendars.prepare(of_rows)
                if calendars
                else self._seen(known, view, query.branch, cursor.rows, among) as seen,
                running_functions(cursor, seen, self.rows_max) as run,
                self._aggregating(query, cursor, query.timeout_s) as aggregate,
                ExitStack() as reading,
            ):
                is_tuned, trees = not is_plain, None  # its own statements may fail, too
                if keys := None if is_plain else self._read_keys(cursor, seen, view, query.branch):
                    final = reading.enter_context(keys.prepare(seen))
                elif trees := None if is_plain else self._read_trees(cursor, seen, view, query.branch):
                    final = self._tune(reading.enter_context(trees.prepare(seen)), cursor, view)
                else:
                    final = seen if is_plain else self._tune(seen, cursor, view)
                is_tuned = final is not seen
                rows_max = self.rows_max if bounded else None
                statement = write_sql(final, rows_max, run_functions=run, aggregate=aggregate)
                if self.outside is not None:
                    self.outside.check(cursor, statement.text)
                with cursor.grouping_in_arrays(final.array_bits):
                    rows = fetch(statement.text, statement.parameters, self.rows_max)
            version = view.version if self.outside is None else self.outside.version
            return Reading(version, final, statement, rows, tuple(run.statements) if run else ())

        def read_version() -> Reading[T]:
            reading = self._read_version(cursor, read, query)
            for reader in (calendars, keys, trees):  # those of a first attempt may have rows of two versions
                if reader is not None:
                    reader.keep()
            return reading

        with cursor.in_time_zone(plan.time_zone):
            try:
                try:
                    return read_version()
                except (EngineError, ResultTooLargeError) as error:
                    if not (is_tuned and hindered_by(error)):
                        raise
                # A rewrite may need more memory, or compute a value of a row that a filter leaves out.
                is_plain = True
                return read_version()
            except EngineError as error:
                raise diagnose(cursor, of_rows, error, partial(self._aggregating, query)) from error

    def _read_version(
        self, cursor: Cursor, read: Callable[[Sequence[Aggregate] | None, DataView], T], query: CubeQuery
    ) -> T:
        """Run statements in the version of a query, and again without aggregates if these cannot be corrected."""
        from app_framework.olap.aggregates.correction import read_with_fallback

        version = self._version_of(query)
        return read_with_fallback(lambda among: self.database.read(cursor, partial(read, among), version, query.branch))

    def _tune(self, plan: QueryPlan, cursor: Cursor, view: DataView) -> QueryPlan:
        """Return a faster plan for the same answer, or the plan itself."""
        if not view.sources and plan.of_rows and any(each.aggregation.counts_distinct for each in plan.aggregates):
            plan = self._bitmaps.chosen(plan, cursor, view.version)
        return plan if self.outside is not None else self._optimizer.rewrite_plan(plan, cursor.rows, view)

    def _read_calendars(
        self, cursor: Cursor, plan: QueryPlan, view: DataView, branch: str, among: Sequence[Aggregate] | None
    ) -> CalendarReader | None:
        """Return the reader of the calendars of a plan, None if it has none or its statement has to compute them."""
        if plan.calculations is None or not plan.calculations.calendars or self.outside is not None or plan.measured:
            return None
        from app_framework.olap.execution.kept_calendars import CalendarReader

        among = [*(self._answering or ())] if among is None else among
        choose = partial(self._seen, view=view, branch=branch, run=cursor.rows, among=among)
        return CalendarReader(self._calendars, cursor, (branch, view.version), choose)

    def _read_keys(self, cursor: Cursor, plan: QueryPlan, view: DataView, branch: str) -> KeyReader | None:
        """Return the reader of the keys that have the members of a plan, None if they are read in another way."""
        from app_framework.olap.execution.kept_keys import KeyReader, has_few_keys, list_key_columns

        if self.outside is not None or not list_key_columns(plan):
            return None
        pays = has_few_keys(plan) and self._optimizer.statistics.is_large(cursor.rows)
        return KeyReader(self._keys, cursor, view, branch) if self.rewrites.applies("kept-keys", pays=pays) else None

    def _read_trees(self, cursor: Cursor, plan: QueryPlan, view: DataView, branch: str) -> TreeReader | None:
        """Return the reader of the trees of a plan, None if it has none or its statement has to flatten them."""
        if self.outside is not None or branch != MASTER or not (plan.of_rows and any(e.flat for e in plan.joins)):
            return None
        from app_framework.olap.execution.kept_trees import TreeReader

        pays = self._optimizer.statistics.is_large(cursor.rows)
        return TreeReader(self._trees, cursor, view.version) if self.rewrites.applies("kept-trees", pays=pays) else None

    def _aggregating(
        self, query: CubeQuery, cursor: Cursor, timeout_s: float = MEMBERS_TIMEOUT_S
    ) -> AbstractContextManager[AggregateRows | None]:
        """Return what aggregates the rows that are not in the database."""
        if self.outside is None:
            return nullcontext()
        return self.outside.aggregating(cursor, timeout_s, self._model_for(self._dates.expand(query).query)[0])

    @contextmanager
    def _seen(
        self, plan: QueryPlan, view: DataView, branch: str, run: Run, among: Sequence[Aggregate] | None = None
    ) -> Iterator[QueryPlan]:
        """Yield the plan over the rows of a view, or over aggregates that cover it, during the read."""
        seen = plan.at(view.sources)
        # Aggregates group by the calendar of UTC.
        if branch == MASTER and not plan.time_zone and (aggregates := self._answering) is not None:
            with aggregates.routed(seen, view, run, among) as routed:
                yield routed
        else:
            yield seen

    def _answer(self, plan: QueryPlan, reading: Reading[list[Row]], started: float) -> CellSet:
        from app_framework.olap.cellset import CellSet, read_rows

        rows, grouping = read_rows(plan.columns, reading.rows, grouped=reading.statement.grouped)
        return CellSet(
            self.name,
            plan.columns,
            rows=rows,
            grouping=grouping,
            versions={self.node: reading.version},
            elapsed_ms=milliseconds_since(started),
        )

    def _version_of(self, query: CubeQuery) -> int | None:
        """Return the version that the query requests of this node."""
        return query.version.get(self.node) if isinstance(query.version, Mapping) else query.version

    def _state_problems(self, query: CubeQuery) -> list[QueryProblem]:
        """Return the mistakes in branch and version. If they disappear after this check, reading them fails."""
        if self.outside is not None and (query.version is not None or query.branch != MASTER):
            field = "branch" if query.version is None else "version"
            text = f"engine {self.outside.engine!r} keeps no versions. Leave out `{field}`."
            return [QueryProblem(INVALID_QUERY, field, text)]
        self.database.require_complete(join.table.name for join in self.model.joins.joins.values())
        problems: list[QueryProblem] = []
        kept, branches = self.database.versions, self.database.branches
        if (wanted := query.min_version.get(self.node, 0)) > max([kept[-1], *(e.version for e in branches.values())]):
            raise ServiceUnavailableError(f"Node {self.node!r} does not have version {wanted} (`min-version`).")
        if query.branch in branches:
            kept = tuple(branches[query.branch]._list_states(kept))
        elif query.branch != MASTER:
            near = near_matches(query.branch, [MASTER, *branches]) or (MASTER,)
            problems.append(QueryProblem(UNKNOWN_BRANCH, "branch", f"there is no branch {query.branch!r}.", near))
        if isinstance(query.version, Mapping):
            for node in query.version.keys() - {self.node}:
                text = f"this cube has no data of node {node!r}, only of {self.node!r}."
                problems.append(QueryProblem(UNKNOWN_VERSION, f"version.{node}", text, near_matches(node, [self.node])))
        version = self._version_of(query)
        if version is not None and version not in kept:
            several = f"{kept[0]} to {kept[-1]}" if len(kept) > 1 else f"{kept[-1]}"
            text = f"version {version} is not kept by node {self.node!r}; kept: {several} (`database.versions.keep`)."
            problems.append(QueryProblem(UNKNOWN_VERSION, "version", text))
        return problems

    def __repr__(self) -> str:
        hierarchies = len(list(self.model.hierarchies))
        return f"<Cube {self.name!r} {hierarchies} hierarchies, {len(self.model.measure_names)} measures>"


def diagnose(
    cursor: Cursor, plan: QueryPlan, error: EngineError, aggregating: Aggregating = lambda _: nullcontext()
) -> Exception:
    """Return the error that names the level or measure that cannot be computed.

    It is called only after an error, and runs the levels and then each measure alone.
    """
    if error.kind != "value":
        return error
    from app_framework.olap.planner.cells import TOO_MANY_MEMBERS

    if TOO_MANY_MEMBERS in error.reason:
        return QueryError.of([QueryProblem(INVALID_QUERY, "all-members", f"{TOO_MANY_MEMBERS}; filter them.")])
    if (failed := _failure(cursor, plan.only(), aggregating)) is not None:
        return QueryError.of([QueryProblem(INVALID_QUERY, "levels", f"a level cannot be computed: {failed.reason}")])
    for position, measure in enumerate(plan.computed):
        if (failed := _failure(cursor, plan.only(measure), aggregating)) is not None:
            field = f"measures[{position}]" if position < len(plan.measures) else f"having.{measure.name}"
            return MeasureOverflowError(measure.name, field, failed.reason)
    return _without_values(error, plan)


def _failure(cursor: Cursor, plan: QueryPlan, aggregating: Aggregating) -> EngineError | None:
    from app_framework.olap.planner.statement import write_sql

    try:
        with running_functions(cursor, plan, ROWS_MAX) as run, aggregating(cursor) as aggregate:
            statement = write_sql(plan, run_functions=run, aggregate=aggregate)
            # The hash makes the engine compute every column, but only one number is returned.
            cursor.rows(f"SELECT bit_xor(hash(answer)) FROM ({statement}) AS answer", statement.parameters)  # noqa: S608
    except EngineError as error:
        if error.kind == "interrupted":  # the time is over, which is no mistake of the query
            raise
        return _without_values(error, plan)
    return None


def _without_values(error: EngineError, plan: QueryPlan) -> EngineError:
    """Return the error without its reason if that may quote the value of a row that the user must not read."""
    return error if plan.tree.rule is None else EngineError(error.path, "a value does not fit its type", error.kind)


@contextmanager
def running_functions(cursor: Cursor, plan: QueryPlan, cells_max: int) -> Iterator[FunctionRun | None]:
    """Yield the runner of what Python computes, None if the plan has no calculations."""
    if plan.calculations is None:
        yield None
        return
    from app_framework.olap.function_run import FunctionRun

    run = FunctionRun(cursor, plan.calculations, cells_max)
    try:
        yield run
    finally:
        run.close()


def milliseconds_since(started: float) -> float:
    """Return the time since a value of `time.perf_counter`."""
    return (time.perf_counter() - started) * 1000
