"""Statements over cubes in SQL."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from itertools import zip_longest
from textwrap import shorten

import pyarrow as pa

from app_framework._internal.recent import RecentValues
from app_framework.olap import Manager
from app_framework.sql_endpoint.catalogue.catalog import CatalogCursor, SqlCatalog
from app_framework.sql_endpoint.errors import INTERRUPTED, INVALID_VALUE, UNSUPPORTED, SqlError
from app_framework.sql_endpoint.limits.statements import TOKEN_BYTES, check_parameter_numbers, memory_of
from app_framework.sql_endpoint.limits.threads import LONG_CHARS
from app_framework.sql_endpoint.limits.values import check_sizes
from app_framework.sql_endpoint.syntax.syntax_tree import Node, name_of, nodes, place_of
from app_framework.sql_endpoint.tables import CubeTable
from app_framework.sql_endpoint.translation.cube_names import CubeNames
from app_framework.sql_endpoint.translation.cube_reads import CubeRead
from app_framework.sql_endpoint.translation.cube_results import CubeResults, ExecutedQuery
from app_framework.sql_endpoint.translation.select_translator import translate
from app_framework.sql_endpoint.typing.dialect import parse
from app_framework.sql_endpoint.typing.expressions import RANDOM, StatementParameters
from app_framework.sql_endpoint.typing.queries import TypedStatement
from app_framework.sql_endpoint.typing.result_types import as_numerics, with_numerics, with_oids
from app_framework.sql_endpoint.typing.sql_types import SqlType, type_of_arrow
from app_framework.web.access import AccessCheck

STATEMENTS_MAX = 100
"""The most statements that a connection caches. Tools repeat theirs, and reading one takes as long as a small query."""

CACHED_CHARS_MAX = 2 * LONG_CHARS
"""The most characters of these statements together."""

CACHED_BYTES_MAX = 64 * 1024
"""The largest result that a statement caches."""

UNSTEADY = ("now", *RANDOM)
"""Functions with another result each time."""

PADDING = ("lpad", "rpad", "replace", "regexp_replace")
"""Functions with which a short expression makes long members."""

LENIENT = "lenient"
"""The value of the setting `measures` with which `sum` returns any measure as it is."""
NAMES_CHARS_MAX = 400
"""The length of the names in a notice, which has to fit into a header of HTTP."""


class CubeStatements:
    """Reads the statements of one connection with the rights of its user. Close it after use.

    Args:
        manager: the cubes, as the user sees them.
        access: checks and logs what the user reads.
        user: the name of the user.
        catalog: answers what is not about cubes, and runs what is around them.
        database: the name of the database to which the client connected.
    """

    def __init__(
        self, manager: Manager, access: AccessCheck, user: str = "", *, catalog: SqlCatalog, database: str = "cubes"
    ) -> None:
        self._manager = manager
        self._access = access
        self._catalog = catalog
        self._user = user
        self._database = database
        self._cubes: dict[str, tuple[str, CubeNames]] = {}
        self._cursor: CatalogCursor | None = None
        self._tables: tuple[CubeTable, ...] = ()
        self._statements = RecentValues[tuple[object, ...], CubeStatement](STATEMENTS_MAX)
        self._cached_chars = 0

    async def read(
        self, sql: str, parameters: Sequence[pa.DataType | None] = (), settings: Mapping[str, str] = {}
    ) -> CubeStatement:
        """Return a statement. See `StatementReader`."""
        cursor = await self._followed()
        cursor.use({**settings})
        key = sql, tuple(parameters), frozenset(settings.items())
        known = self._statements.get(key)
        if known is None:
            results = CubeResults(self._manager, self._access, cursor, settings)
            known = CubeStatement(partial(self._parse, cursor, sql), len(sql), cursor, self.cubes, results, settings)
            await known.describe(parameters)
            self._cached_chars += len(sql)
            if self._cached_chars > CACHED_CHARS_MAX:
                self._statements.clear()
                self._cached_chars = len(sql)
            self._statements.keep(key, known)
        return known

    def _parse(self, cursor: CatalogCursor, sql: str) -> Node:
        cursor.limits.check_text(sql)
        tree = parse(cursor.connection, sql)
        if "$" in sql or "?" in sql:
            check_parameter_numbers(tree)
        _leave_out_database(tree, self._database)
        return tree

    def close(self) -> None:
        """Release the connection to the catalogue."""
        if self._cursor is not None:
            self._cursor.close()

    @property
    def cubes(self) -> Mapping[str, CubeNames]:
        """The cubes that the user may query, by the names of their tables in lower case."""
        found = {}
        for name, cube in self._manager.cubes.items():
            if not self._access.allows("POST", f"/cubes/{name}/query"):
                continue
            known = self._cubes.get(name)
            if known is None or known[0] != cube.fingerprint:
                known = self._cubes[name] = cube.fingerprint, CubeNames.of(self._manager.describe(name))
            found[name.casefold()] = known[1]
        return found

    async def _followed(self) -> CatalogCursor:
        """Return the connection to the catalogue, with the cubes as they are now."""
        tables = tuple(cube.table for cube in self.cubes.values())

        def connect() -> CatalogCursor:  # the first one creates the catalogue
            before, self._cursor = self._cursor, self._catalog.cursor(tables, self._user, self._database)
            self._tables = tables
            self._statements.clear()
            if before is not None:
                before.close()
            return self._cursor

        if self._cursor is None or self._tables != tables:
            return await self._catalog.threads.run(connect)
        return self._cursor


def _leave_out_database(tree: Node, database: str) -> None:
    """Remove the name of the database before those of schemas. Excel writes it."""
    for node in nodes(tree):
        if node.get("type") != "BASE_TABLE" or len(path := node["qualified_name"]["path"]) < 3:
            continue
        if path[0].lower() != database.lower():
            text = f"This connection reads the database {database!r}, not {path[0]!r}."
            raise SqlError(text, UNSUPPORTED, position=(place_of(node) or 0) + 1)
        del path[0]


@dataclass(frozen=True, slots=True)
class _Plan:
    """A statement whose cubes are replaced by results."""

    reads: Sequence[CubeRead]
    sql: str  # the statement over the results
    columns: pa.Schema  # the columns of its result
    is_steady: bool  # whether the same rows give the same result each time


@dataclass(frozen=True, slots=True)
class _CachedResult:
    """The last result of a statement."""

    arguments: tuple[object, ...]
    rows: pa.Table
    asked: Sequence[ExecutedQuery]  # the queries behind it


class CubeStatement:
    """A statement that returns rows, see `Statement`. Call `describe` first.

    Args:
        read_tree: parses the statement. A long one is parsed for each run, because its tree is too large to keep.
        chars: the length of its text.
        cursor: the connection on which it runs.
        cubes: the cubes that the user may query.
        results: reads the cubes.
        settings: the settings of the connection.

    Attributes:
        parameters: the types of its parameters.
        columns: the names and types of its columns.
    """

    def __init__(
        self,
        read_tree: Callable[[], Node],
        chars: int,
        cursor: CatalogCursor,
        cubes: Mapping[str, CubeNames],
        results: CubeResults,
        settings: Mapping[str, str],
    ) -> None:
        self.parameters: Sequence[pa.DataType] = ()
        self.columns = pa.schema([])
        self._read_tree = read_tree
        self._chars = chars
        self._cursor = cursor
        self._cubes = cubes
        self._results = results
        self._is_lenient = settings.get("measures", "").lower() == LENIENT
        self._described: _Plan | None = None
        self._types: Sequence[SqlType | None] = ()
        self._cached: _CachedResult | None = None

    @property
    def missing(self) -> Sequence[Mapping[str, object]]:
        """The warnings of the partial results behind the last rows."""
        return self._results.missing

    @property
    def notices(self) -> Sequence[str]:
        """Sentences that keep a reader from misreading the last rows."""
        hints = [*self._results.hints]
        if not self._results.null_measures:
            return hints
        names = shorten(", ".join(sorted(self._results.null_measures)), NAMES_CHARS_MAX, placeholder=" …")
        return [f"These measures are null in single rows: {names}. Use MEASURE(…) with GROUP BY.", *hints]

    async def describe(self, given: Sequence[pa.DataType | None]) -> None:
        """Find the types of the parameters and columns, from the types that the client gives to parameters."""

        def work() -> None:
            tree = self._read_tree()
            self._types = [None if arrow is None else type_of_arrow(arrow) for arrow in given]
            if given or any(node.get("class") == "PARAMETER" for node in nodes(tree)):
                self._types = found = self._typed(tree, None).parameters
                self.parameters = [kind or own.arrow() for kind, own in zip_longest(given, found)]
            plan = self._plan(tree, None)
            self.columns = plan.columns
            if self._chars <= LONG_CHARS:
                self._read_tree = lambda: tree
                self._described = plan

        async with self._limited():
            await self._results.in_thread(work)

    async def run(self, arguments: Sequence[object] = ()) -> pa.Table:
        """Return the rows. See `Statement`."""
        if len(arguments) != len(self.parameters):
            text = f"The statement has {len(self.parameters)} parameters, and {len(arguments)} values came."
            raise SqlError(text, INVALID_VALUE)
        cached = self._cached
        self._results.missing = []
        if (
            cached is not None
            and cached.arguments == tuple(arguments)
            and await self._results.are_current(cached.asked)
        ):
            return cached.rows
        async with self._limited(arguments):
            plan = await self._plan_for(arguments)
            self._results.asked = []
            self._results.null_measures = set()
            self._results.hints = {}
            try:
                for read in plan.reads:
                    self._results.register(read.table, await self._results.result(read))
                rows = await self._results.in_thread(lambda: with_numerics(self._results.rows(plan.sql), self.columns))
                self._keep(tuple(arguments), plan, rows)
                return rows
            finally:
                self._results.forget()

    @asynccontextmanager
    async def _limited(self, arguments: Sequence[object] = ()) -> AsyncIterator[None]:
        """Limit the time of a block, and let it wait for other long statements if this one is long."""
        timeout_s = self._cursor.limits.timeout_s
        try:
            async with (
                asyncio.timeout(timeout_s) as limit,
                self._cursor.threads.turn(self._chars + _estimate_chars(arguments)),
            ):
                yield
        except TimeoutError:
            if not limit.expired():
                raise
            text = f"The statement took longer than {timeout_s:g} s (sql-endpoint.statement-timeout)."
            raise SqlError(text, INTERRUPTED) from None

    async def _plan_for(self, arguments: Sequence[object]) -> _Plan:
        if self._described is not None and not arguments:
            return self._described
        return await self._results.in_thread(lambda: self._plan(self._read_tree(), arguments))

    def _keep(self, arguments: tuple[object, ...], plan: _Plan, rows: pa.Table) -> None:
        """Cache a small result until the data changes, if it depends on nothing else."""
        self._cached = None
        if self.missing:
            return
        is_of_groups = bool(plan.reads) and all(read.is_grouped for read in plan.reads)
        if plan.is_steady and is_of_groups and rows.nbytes + memory_of(arguments) <= CACHED_BYTES_MAX:
            self._cached = _CachedResult(arguments, rows, self._results.asked)

    async def explain(self, arguments: Sequence[object] = ()) -> str:
        """Run the statement, and return how it was answered."""
        await self.run(arguments)
        async with self._limited(arguments):
            plan = await self._plan_for(arguments)
        return "\n".join(filter(None, [await self._results.explain(), f"Then {plan.sql}" if plan.reads else plan.sql]))

    def _typed(self, tree: Node, arguments: Sequence[object] | None) -> TypedStatement:
        tables = {name: cube.stored for name, cube in self._cubes.items()}
        return self._cursor.typed(tree, tables, StatementParameters(self._types, arguments, are_kept=False))

    def _plan(self, tree: Node, arguments: Sequence[object] | None) -> _Plan:
        """Return the plan of the statement for some values of its parameters, or before they are known."""
        if arguments:
            self._cursor.limits.check_arguments(tree, arguments)
        typed = self._typed(tree, arguments)
        called = {name_of(node)[-1] for node in nodes(typed.tree) if node.get("class") == "FUNCTION"}
        if not called.isdisjoint(PADDING):  # afterwards, the groups of a cube count as short stored values
            check_sizes(typed.tree)
        reads = translate(typed, self._cubes, is_lenient=self._is_lenient)
        try:
            for read in reads:
                self._results.register(read.table, self._results.empty(read))
            sql = self._results.constants.sql(typed.tree)
            columns = with_oids(self._results.columns(sql), self._cursor.oids(typed.columns))
            return _Plan(reads, sql, as_numerics(columns, typed.columns), called.isdisjoint(UNSTEADY))
        finally:
            self._results.forget()


def _estimate_chars(arguments: Sequence[object]) -> int:
    """Return about how long the values of parameters are when they are written into a statement."""
    return 2 * memory_of(arguments) // TOKEN_BYTES
