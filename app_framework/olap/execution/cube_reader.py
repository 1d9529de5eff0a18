"""The one way from a plan to its statement, for rows, Arrow, streams and members.

`CubeReader.prepare` yields the statement, and its callers only choose how to fetch the rows. `LocalReader` reads the
database of this node, and `EngineReader` lets an engine aggregate.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Protocol

from app_framework._internal.tabular.errors import EngineError
from app_framework.database.engine.result_size import find_response_limit
from app_framework.database.engine.stand_ins import StandInError
from app_framework.database.errors import ResultTooLargeError
from app_framework.errors import ServiceUnavailableError
from app_framework.olap.errors import (
    INVALID_QUERY,
    QueryError,
    QueryProblem,
)
from app_framework.olap.execution.attempt import Attempt
from app_framework.olap.execution.cellstream import CellStream, read_batches
from app_framework.olap.execution.diagnosis import diagnose
from app_framework.olap.execution.drillthrough import RowPlan, RowSet, delivered
from app_framework.olap.execution.slice_defaults import resolve_markers
from app_framework.olap.execution.tree_nodes import NodeFinder
from app_framework.olap.function_run import running_functions
from app_framework.olap.planner.statement import Statement, write_sql

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.engine.stream import RowStream
    from app_framework.database.versions.history import DataView
    from app_framework.olap.calendars.versions import ModelVersions
    from app_framework.olap.model.cube_model import CubeModel
    from app_framework.olap.model.tree import NodeNames
    from app_framework.olap.planner.plan import QueryPlan
    from app_framework.olap.planner.stages.inputs import AggregateRows
    from app_framework.olap.query import CubeQuery


class Fetch[Rows](Protocol):
    """`Cursor.rows` or `Cursor.arrow`."""

    def __call__(
        self, sql: str, parameters: Sequence[object], rows_max: int | None, /, *, bytes_max: int | None
    ) -> Rows:
        """Run a statement with its values, and return its rows unless they are too many or too large."""


class CubeAttributes(Protocol):
    """The attributes of a cube that its reader needs."""

    model: CubeModel
    database: Database
    node: str
    rows_max: int

    @property
    def name(self) -> str:
        """The name of the cube."""

    @property
    def is_part(self) -> bool:
        """Whether rules keep some rows or names from its user."""


class CubeReader(ABC):
    """Reads the rows of one cube, wherever they are."""

    def __init__(self, cube: CubeAttributes, models: ModelVersions) -> None:
        self._cube = cube
        self._models = models
        self._database = cube.database
        has_tree = any(join.flat for join in cube.model.joins.joins.values())
        self._nodes = NodeFinder(cube.database) if has_tree else None

    @contextmanager
    def prepare(
        self,
        cursor: Cursor,
        view: DataView,
        plan: QueryPlan,
        query: CubeQuery,
        attempt: Attempt,
        *,
        bounded: bool = False,
        counted: bool = False,
    ) -> Iterator[PreparedStatement]:
        """Yield the statement of a plan. The tables that it reads exist during the block.

        A `bounded` statement stops one row after the largest result. `counted` is explained at `write_sql`.
        """
        rows_max = self._cube.rows_max
        if plan.roles is not None:
            self._models.check(cursor, view, query.branch, plan.roles)
        with ExitStack() as inputs:
            plan = self.find_nodes(cursor, view, plan, query)
            plan, caches = self._optimize(inputs, cursor, view, plan, query.branch, attempt)
            run = inputs.enter_context(running_functions(cursor, plan, rows_max))
            aggregate = inputs.enter_context(self._aggregating(query, cursor, plan.tree.node_names))
            limit = rows_max if bounded else None
            statement = write_sql(plan, limit, counted=counted, run_functions=run, aggregate=aggregate)
            try:
                cursor.check_tables(statement.text)
            except StandInError as error:
                raise QueryError.of([QueryProblem(INVALID_QUERY, "measures", str(error))]) from None
            version = self._find_read_version(view)
            yield PreparedStatement(version, plan, statement, tuple(run.statements) if run else (), caches)

    def read[T](
        self, cursor: Cursor, plan: QueryPlan, query: CubeQuery, fetch: Fetch[T], *, bounded: bool = False
    ) -> Reading[T]:
        """Run a plan in a job, and fetch its rows."""
        attempt = Attempt()

        def read(view: DataView) -> tuple[PreparedStatement, T]:
            with (
                self.prepare(cursor, view, plan, query, attempt, bounded=bounded) as prepared,
                cursor.grouping_in_arrays(prepared.plan.array_bits),
            ):
                statement = prepared.statement
                rows = fetch(statement.text, statement.parameters, self._cube.rows_max, bytes_max=find_response_limit())
                return prepared, rows

        with cursor.in_time_zone(plan.time_zone):
            try:
                prepared, rows = attempt.run(partial(self._read_version, cursor, read, query))
            except EngineError as error:
                if error.kind != "value":
                    raise
                raise self._find_cause(plan, query, error, cursor) from error
        prepared.fill_caches()
        return Reading(prepared.version, prepared.plan, prepared.statement, rows, prepared.before)

    async def open_cells(self, plan: QueryPlan, query: CubeQuery) -> CellStream:
        """Run a plan in batches of Arrow. The caller closes the stream."""
        attempt = Attempt()
        start = partial(self._start_stream, plan, query, attempt)
        while True:
            try:
                return await delivered(
                    self._database.submit_stream(start, query.timeout_s, self.find_requested(query), query.branch)
                )
            except (EngineError, ResultTooLargeError) as error:
                if attempt.fall_back(error):
                    continue
                if not isinstance(error, EngineError) or error.kind != "value":
                    raise
                search = self._database.submit_job(partial(self._find_cause, plan, query, error), query.timeout_s)
                raise await search.wait() from error

    def open_rows(self, stream: RowStream, view: DataView, plan: RowPlan, query: CubeQuery) -> RowSet:
        """Return the rows of a cell."""
        with stream.borrow_cursor() as cursor:
            # Unknown nodes are refused, and the columns may have nodes too.
            found = self.find_nodes(cursor, view, replace(plan.cell, joins=plan.joins), query)
        cell = replace(plan.cell, tree=found.tree)
        if cell.marker_tables:
            cell = replace(found, joins=cell.joins)
        return self._open_rows(stream, view, replace(plan, cell=cell), query)

    def find_nodes(self, cursor: Cursor, view: DataView, plan: QueryPlan, query: CubeQuery) -> QueryPlan:
        """Return a plan after looking up its default members with `max`, and the nodes of trees that it names."""
        plan = resolve_markers(plan, view, cursor.rows, self._cube.node)
        if self._nodes is None:
            return plan
        if plan.tree.rule is not None:
            with self._aggregating(query, cursor, {}) as aggregate:
                plan = self._nodes.name(self._cube.model, plan, view, cursor.rows, aggregate)
        with self._aggregating(query, cursor, plan.tree.node_names) as aggregate:
            return self._nodes.resolve(plan, view, cursor.rows, aggregate)

    def find_requested(self, query: CubeQuery) -> int | None:
        """Return the version that a query requests of this node, None for the newest one."""
        return query.version.get(self._cube.node) if isinstance(query.version, Mapping) else query.version

    @abstractmethod
    def share_memory(self, whole: CubeReader) -> None:
        """Use the statistics and caches of the whole cube's reader, so that all users share one limit of memory."""

    @abstractmethod
    def check_state(self, query: CubeQuery) -> list[QueryProblem]:
        """Return the errors in branch and version. If these disappear after the check, reading them fails."""

    @abstractmethod
    def list_branches(self) -> Collection[str]:
        """Return the branches beside master."""

    @abstractmethod
    def find_versions(self, query: CubeQuery | None) -> Mapping[str, int]:
        """Return the data version that a query would read now, by the name of this node."""

    @abstractmethod
    def is_unchanged(self, table: str, since: int) -> bool:
        """Return whether it is certain that a table of master has not changed since a version."""

    @abstractmethod
    async def find_untouched(
        self, plan: QueryPlan, query: CubeQuery, since: int, changed: frozenset[str]
    ) -> int | None:
        """Return a newer version for which a known result is still right; see `Cube.untouched`."""

    @abstractmethod
    def _optimize(
        self, inputs: ExitStack, cursor: Cursor, view: DataView, plan: QueryPlan, branch: str, attempt: Attempt
    ) -> tuple[QueryPlan, Sequence[PlanCache]]:
        """Return the fastest plan that an attempt allows, and the caches that it uses."""

    @abstractmethod
    def _aggregating(
        self, query: CubeQuery, cursor: Cursor, node_names: Mapping[str, NodeNames]
    ) -> AbstractContextManager[AggregateRows | None]:
        """Return the function that aggregates rows which are not in the database."""

    @abstractmethod
    def _find_read_version(self, view: DataView) -> int:
        """Return the version that a statement will read."""

    @abstractmethod
    def _open_rows(self, stream: RowStream, view: DataView, plan: RowPlan, query: CubeQuery) -> RowSet:
        """Return the rows of a cell whose filters are known to be valid."""

    def _require_version(self, query: CubeQuery, newest: int) -> None:
        node = self._cube.node
        if (wanted := query.min_version.get(node, 0)) > newest:
            raise ServiceUnavailableError(f"Node {node!r} does not have version {wanted} (`min-version`).")

    def _read_version[T](self, cursor: Cursor, read: Callable[[DataView], T], query: CubeQuery) -> T:
        return self._database.read(cursor, read, self.find_requested(query), query.branch)

    def _start_stream(
        self, plan: QueryPlan, query: CubeQuery, attempt: Attempt, stream: RowStream, view: DataView
    ) -> CellStream:
        stream.use_time_zone(plan.time_zone)
        with ExitStack() as inputs:
            with stream.borrow_cursor() as cursor:
                prepared = inputs.enter_context(
                    self.prepare(cursor, view, plan, query, attempt, bounded=True, counted=True)
                )
            stream.use_group_arrays(prepared.plan.array_bits)
            cells = CellStream(
                self._cube.name,
                plan.columns,
                read_batches(prepared.plan, prepared.statement, stream, self._cube.rows_max),
                stream.close,
                grouped=prepared.statement.grouped,
                versions={self._cube.node: prepared.version},
            )
            stream.when_closed(inputs.pop_all().close)
        prepared.fill_caches()
        return cells

    def _find_cause(self, plan: QueryPlan, query: CubeQuery, error: EngineError, cursor: Cursor) -> Exception:
        """Return the error that names the level or measure that cannot be computed."""

        def resolve(view: DataView) -> QueryPlan:
            return self.find_nodes(cursor, view, plan, query).at(view.sources)

        with cursor.in_time_zone(plan.time_zone):
            with suppress(EngineError):  # only `diagnose` removes values that the user must not read from errors
                plan = self._read_version(cursor, resolve, query)
            return diagnose(cursor, plan, error, partial(self._aggregating, query, node_names=plan.tree.node_names))


class PlanCache(Protocol):
    """Gives a plan calendars, keys or trees that earlier queries have computed."""

    def prepare(self, plan: QueryPlan) -> AbstractContextManager[QueryPlan]:
        """Return the plan over the cached rows, after computing those that are missing."""

    def keep(self) -> None:
        """Store the computed rows for later queries."""


@dataclass(frozen=True, slots=True)
class PreparedStatement:
    """A statement whose inputs are ready."""

    version: int
    plan: QueryPlan
    statement: Statement
    before: tuple[tuple[str, tuple[object, ...]], ...]  # the statements that have run for it
    caches: Sequence[PlanCache]

    def fill_caches(self) -> None:
        """Keep what was computed on the way. Call it once all statements are known to have read one version."""
        for cache in self.caches:
            cache.keep()


@dataclass(frozen=True, slots=True)
class Reading[T]:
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
