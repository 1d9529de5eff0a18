"""The data on the node of a query cube: its commits, and the measures and tables for the steps after the merge."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Mapping, Set
from contextlib import AsyncExitStack, asynccontextmanager
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.recent import RecentValues
from app_framework._internal.tabular.quoting import names, quote
from app_framework.database.engine.stand_ins import StandInError
from app_framework.database.errors import VersionGoneError
from app_framework.database.model.schema import Table as TableDefinition
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.checks.digests import LOOKED_UP, NodeDigests, weigh
from app_framework.distribution.checks.joined_tables import TableCopy
from app_framework.distribution.errors import PartTooLargeError
from app_framework.distribution.protocol.table_write import WRITE
from app_framework.distribution.querying.scatter_gather import requested_versions
from app_framework.distribution.serving.branch_service import BRANCH, BranchService
from app_framework.distribution.serving.table_service import TableService
from app_framework.olap.errors import UNKNOWN_VERSION, QueryError, QueryProblem
from app_framework.olap.partial.query import PartialCuboid, PartialQuery, Table

if TYPE_CHECKING:
    from app_framework.database import CommitListener, Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.feeding.source_status import CopyWarnings
    from app_framework.database.versions.history import DataView
    from app_framework.distribution.checks.digest_reader import State
    from app_framework.distribution.data_cube import DataCube
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.distribution.discovery.view import View
    from app_framework.distribution.limits import DistributionLimits
    from app_framework.distribution.model.published_model import PublishedModel
    from app_framework.distribution.protocol.contribution import JoinedTable
    from app_framework.distribution.serving.write_guard import WriteGuard
    from app_framework.olap.model.definition import MeasureDefinition
    from app_framework.olap.query import CubeQuery

_logger = logging.getLogger(__name__)

CACHED_BYTES = 256 << 20


class OwnNode:
    """The node of a query cube, if it has a database.

    Args:
        name: the name of the node.
        database: its database.
        list_cubes: returns its data cubes that the query cube sees.
        limits: the bounds.
    """

    def __init__(
        self, name: str, database: Database, list_cubes: Callable[[], Iterable[DataCube]], limits: DistributionLimits
    ) -> None:
        self.name = name
        self.database = database
        self.list_cubes = list_cubes
        self.copies: CopyWarnings | None = None  # set if other nodes have copies of the tables of the query cube
        self._rows_max = limits.rows_max
        self._digests = NodeDigests(database, None, limits.compared_rows_max)
        self._copies = RecentValues[object, Table](CACHED_BYTES, weigh)

    @asynccontextmanager
    async def serve_lookups(
        self, registry: DataCubeRegistry, tables: Set[str], guard: WriteGuard, *, is_private: bool
    ) -> AsyncIterator[None]:
        """Accept writes to the tables of a query cube's own lookups, and notify its continuous queries of changes.

        A query cube that `is_private` has only the cubes of this node, so its writes reach no other copy of a table.
        """
        tables = tables & self.database.tables.keys()
        for table in sorted(tables):
            if engine := self.database.tables[table].engine:
                _logger.warning(
                    "cube %r: a `lookup` reads table %r in engine %r, and the cube is not over that engine. Queries"
                    " with it are refused. Copy the table instead.",
                    *(registry.context.name, table, engine),
                )
        await self.describe({*tables, *(name for cube in self.list_cubes() for name in cube.looked_up)})

        async def follow(listener: CommitListener) -> None:
            while news := await listener.wait():
                if any(commit.tables is None or commit.tables & tables for commit in news):
                    registry.report_change()

        async with AsyncExitStack() as stack:
            if tables:
                context = registry.context
                service = TableService(
                    self.database, tables, context.messenger, guard, context.limits, reaches_all_copies=not is_private
                )
                branches = BranchService(self.database, context.messenger, guard)
                for endpoint, handler in ((WRITE, service.handle), (BRANCH, branches.handle)):
                    subject = context.subjects.of_data(self.name, context.name, endpoint)
                    stack.push_async_callback((await context.messenger.serve(subject, handler)).unsubscribe)
            if tables or self.copies:
                tasks = BackgroundTasks(f"lookups of {registry.context.name!r}")
                stack.push_async_callback(tasks.stop)
                tasks.start(follow(stack.enter_context(self.database.listen())), "commits")
            yield

    def list_measures(self, published_models: Mapping[str, PublishedModel]) -> list[MeasureDefinition]:
        """Return the measures of its data cubes that follow the merge, if all nodes define them in the same way."""
        return [
            measure
            for cube in self.list_cubes()
            if (shared := published_models.get(cube.application))
            for measure in cube.merged_measures
            if shared.merged_measures.get(measure.name) == cube.published_model.merged_measures[measure.name]
        ]

    def define_tables(self, tables: Collection[str]) -> list[TableDefinition]:
        """Return the definitions of those tables that exist, for a database without rows."""
        schemas = [table for name, table in self.database.tables.items() if name in tables]
        return [
            TableDefinition(schema.name, columns={c.name: c.type.sql for c in schema.columns.values()})
            for schema in schemas
        ]

    async def describe(self, tables: Iterable[str]) -> Mapping[str, JoinedTable]:
        """Describe tables that lookups read, by path. The first call for a table records the rows of its start."""
        self._digests.add_lookups(tables)
        return await self._digests.describe(self.database.version)

    def find_state(self, view: View, query: CubeQuery) -> State:
        """Return the branch and the version in which lookups read. They are those of the facts on this node."""
        branch = self.database.branches.get(query.branch)
        state = (MASTER, self.database.version) if branch is None else (branch.name, branch.version)
        for id_ in (str(cube.id) for cube in self.list_cubes() if str(cube.id) in view.published):
            state = view.branch_of(id_, query.branch), view.version_of(id_, query.branch)
        return state[0], requested_versions(query).get(self.name, state[1])

    async def copy_table(self, table: str, state: State) -> tuple[Table, TableCopy]:
        """Return the rows of a table that lookups read, and the means to compare them with those on other nodes.

        Raises:
            QueryError: the version is gone.
            PartTooLargeError: the table has too many rows.
        """
        self.database.require_complete([table])
        if self.database.tables[table].engine:
            raise StandInError(self.database.tables[table])
        last = self.database.changes(table).last
        described = (await self.describe([table]))[LOOKED_UP + table]

        async def read_digest(request: PartialCuboid, _: object) -> Table:
            return (await self._digests.answer(PartialQuery((request,), *state))).tables[0]

        is_newest = state[0] == MASTER and self.database.changes(table).last == last <= state[1]
        copy = TableCopy(self.name, "", described, state, is_newest, True, read_digest)
        rows = self._copies.get((table, copy.age))
        return self._copies.keep((table, copy.age), await self._read_rows(table, state)) if rows is None else rows, copy

    async def _read_rows(self, table: str, state: State) -> Table:
        def read(cursor: Cursor, view: DataView) -> Table:
            columns = names(self.database.tables[table].columns)
            source = view.sources.get(table) or quote(table)
            return cursor.arrow(f"SELECT {columns} FROM {source} LIMIT {self._rows_max + 1}")  # noqa: S608 - quoted

        try:
            rows = await self.database.submit_job(
                lambda cursor: self.database.read(cursor, lambda view: read(cursor, view), state[1], state[0])
            ).wait()
        except VersionGoneError as error:
            raise QueryError.of([QueryProblem(UNKNOWN_VERSION, f"version.{self.name}", str(error))]) from error
        if len(rows) > self._rows_max:
            text = f"A lookup reads a table with more than {self._rows_max:,} rows (`distribution.limits.rows`)."
            raise PartTooLargeError(self._rows_max, self.name, message=text)
        return rows
