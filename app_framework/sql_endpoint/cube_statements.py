"""Statements over cubes in SQL."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import pyarrow as pa

from app_framework.olap import Manager
from app_framework.recent import RecentValues
from app_framework.sql_endpoint.catalog import CatalogCursor, SqlCatalog
from app_framework.sql_endpoint.constants import with_values
from app_framework.sql_endpoint.cube_names import CubeNames
from app_framework.sql_endpoint.cube_reads import CubeRead
from app_framework.sql_endpoint.cube_results import CubeResults, ExecutedQuery, sql_errors
from app_framework.sql_endpoint.dialect import parse
from app_framework.sql_endpoint.errors import INVALID_VALUE, UNSUPPORTED, SqlError
from app_framework.sql_endpoint.functions import AGGREGATES
from app_framework.sql_endpoint.result_types import with_oids
from app_framework.sql_endpoint.select_translator import SelectTranslator
from app_framework.sql_endpoint.syntax_tree import Node, name_of, nodes, place_of
from app_framework.sql_endpoint.tables import CubeTable
from app_framework.web.access import AccessCheck

STATEMENTS_MAX = 100
"""The most statements that a connection keeps. Tools repeat theirs, and reading one takes as long as a small query."""

KEPT_BYTES_MAX = 64 * 1024
"""The largest answer that a statement keeps."""

UNSTEADY = ("now", "age", "random", "gen_random_uuid", "current_date", "current_timestamp", "localtimestamp")
"""Functions with another result each time."""

LENIENT = "lenient"
"""The value of the setting `measures` with which `sum`, `avg` and others return any measure as it is."""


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

    async def read(
        self, sql: str, parameters: Sequence[pa.DataType | None] = (), settings: Mapping[str, str] = {}
    ) -> CubeStatement:
        """Return a statement. See `StatementReader`."""
        cursor = self._followed()
        cursor.use({**settings})
        key = sql, tuple(parameters), frozenset(settings.items())
        known = self._statements.get(key)
        if known is None:
            results = CubeResults(self._manager, self._access, cursor, settings)
            with sql_errors():
                tree = parse(cursor.connection, sql)
                _leave_out_database(tree, self._database)
                known = self._statements.keep(key, CubeStatement(tree, parameters, self.cubes, results, settings))
        return known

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

    def _followed(self) -> CatalogCursor:
        """Return the connection to the catalogue, with the cubes as they are now."""
        tables = tuple(cube.table for cube in self.cubes.values())
        if self._cursor is None or self._tables != tables:
            self.close()
            self._tables = tables
            self._statements.clear()
            self._cursor = self._catalog.cursor(tables, self._user, self._database)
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
    columns: pa.Schema  # the columns of its answer


@dataclass(frozen=True, slots=True)
class _KeptAnswer:
    """The last answer to a statement."""

    arguments: tuple[object, ...]
    rows: pa.Table
    asked: Sequence[ExecutedQuery]  # the queries behind it


class CubeStatement:
    """A statement that returns rows, see `Statement`."""

    def __init__(
        self,
        tree: Node,
        given: Sequence[pa.DataType | None],
        cubes: Mapping[str, CubeNames],
        results: CubeResults,
        settings: Mapping[str, str],
    ) -> None:
        self._tree = tree
        self._cubes = cubes
        self._results = results
        self._is_lenient = settings.get("measures", "").lower() == LENIENT
        has_parameters = given or any(node.get("class") == "PARAMETER" for node in nodes(tree))
        self.parameters = results.parameter_types(tree, given, cubes) if has_parameters else []
        self._described = self._plan([None] * len(self.parameters))
        functions = {name_of(node)[-1] for node in nodes(tree) if node.get("class") == "FUNCTION"}
        self._is_steady = functions.isdisjoint(UNSTEADY)
        self._kept: _KeptAnswer | None = None

    @property
    def columns(self) -> pa.Schema:
        """The names and types of its columns."""
        return self._described.columns

    async def run(self, arguments: Sequence[object] = ()) -> pa.Table:
        """Return the rows. See `Statement`."""
        if len(arguments) != len(self.parameters):
            text = f"The statement has {len(self.parameters)} parameters, and {len(arguments)} values came."
            raise SqlError(text, INVALID_VALUE)
        kept = self._kept
        if kept is not None and kept.arguments == tuple(arguments) and self._results.are_current(kept.asked):
            return kept.rows
        plan = self._plan(arguments) if arguments else self._described
        self._results.asked = []
        try:
            for read in plan.reads:
                self._results.register(read.table, await self._results.result(read))
            rows = (await self._results.in_thread(lambda: self._results.rows(plan.sql))).cast(self.columns)
            self._keep(tuple(arguments), plan, rows)
            return rows
        finally:
            self._results.forget()

    def _keep(self, arguments: tuple[object, ...], plan: _Plan, rows: pa.Table) -> None:
        """Keep a small answer until the data changes, if it depends on nothing else."""
        self._kept = None
        is_of_groups = bool(plan.reads) and all(read.is_grouped for read in plan.reads)
        if self._is_steady and is_of_groups and rows.nbytes <= KEPT_BYTES_MAX:
            self._kept = _KeptAnswer(arguments, rows, self._results.asked)

    async def explain(self, arguments: Sequence[object] = ()) -> str:
        """Run the statement, and return how it was answered."""
        await self.run(arguments)
        plan = self._plan(arguments) if arguments else self._described
        return "\n".join(filter(None, [await self._results.explain(), f"Then {plan.sql}" if plan.reads else plan.sql]))

    def _plan(self, arguments: Sequence[object]) -> _Plan:
        """Return the plan of the statement for some values of its parameters."""
        typed = enumerate(zip(arguments, self.parameters, strict=True), 1)
        tree = with_values(self._tree, {str(number): each for number, each in typed})
        translator = SelectTranslator(self._cubes, AGGREGATES, is_lenient=self._is_lenient)
        translator.translate(tree)
        try:
            for read in translator.reads:
                self._results.register(read.table, self._results.empty(read))
            sql, oids = self._results.constants.bound(tree)
            return _Plan(translator.reads, sql, with_oids(self._results.columns(sql), oids))
        finally:
            self._results.forget()
