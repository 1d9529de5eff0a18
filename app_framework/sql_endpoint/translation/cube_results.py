"""Reads what a statement needs of a cube, and returns it as a table of the statement."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from itertools import count

import duckdb
import pyarrow as pa

from app_framework._internal.result_warnings import ResultWarning, needs_consent
from app_framework.errors import ServiceUnavailableError, UserError
from app_framework.olap import CubeQuery, Drillthrough, Manager, QueryError
from app_framework.olap.errors import IncompleteAnswerError
from app_framework.olap.execution.arrow import arrow_type, to_table
from app_framework.olap.execution.drillthrough import COLUMNS_MAX, SHARED_KINDS, name_share
from app_framework.olap.freshness import read_state
from app_framework.olap.planner.cells import indented
from app_framework.olap.query import NotIn, Unavailable
from app_framework.sql_endpoint.catalogue.catalog import CatalogCursor
from app_framework.sql_endpoint.errors import (
    DIVISION_BY_ZERO,
    INTERRUPTED,
    INVALID_ARGUMENT,
    INVALID_TEXT,
    INVALID_VALUE,
    OUT_OF_RANGE,
    SYNTAX_ERROR,
    TOO_LARGE,
    UNSUPPORTED,
    SqlError,
)
from app_framework.sql_endpoint.limits.values import REFUSAL, read_rows
from app_framework.sql_endpoint.settings import name_zone
from app_framework.sql_endpoint.syntax.syntax_tree import Node, all_of, column, limited_nesting
from app_framework.sql_endpoint.translation.constants import Constants, list_columns, select_of
from app_framework.sql_endpoint.translation.cube_names import CubeNames
from app_framework.sql_endpoint.translation.cube_query_builder import ROW_COUNT, CubeQueryBuilder
from app_framework.sql_endpoint.translation.cube_reads import GROUPING_SET, CubeRead, FirstRows, LevelRead
from app_framework.sql_endpoint.translation.filters import parts_of
from app_framework.sql_endpoint.translation.level_aggregates import ARGUMENT, ROWS, write_aggregates
from app_framework.sql_endpoint.translation.row_errors import find_row_errors
from app_framework.sql_endpoint.typing.casts import TOO_FEW_DIGITS
from app_framework.web.access import AccessCheck

SEVERAL_ROWS = "21000"
COLUMNS = "columns of the cube"
"""A table without rows that has the columns of a cube, to find the types of expressions."""

_READ_ANYWAY = 'To read it anyway, run SET partial_answers = on, or send "partial": true to /sql.'


@contextmanager
def sql_errors() -> Iterator[None]:
    """Raise errors of DuckDB as those of a statement."""
    try:
        yield
    except duckdb.Error as error:
        text = str(error).partition("\n")[0].partition("Error: ")[2]
        if text.startswith("Division by zero"):
            raise SqlError("Division by zero.", DIVISION_BY_ZERO) from error
        if text.startswith(REFUSAL):
            raise SqlError(text, TOO_LARGE) from error
        if text.startswith("More than one row returned"):
            raise SqlError("A subquery that is used as a value returns more than one row.", SEVERAL_ROWS) from error
        if (invalid := _translate_cast_error(text)) is not None:
            raise invalid from error
        state = next((state for kind, state in _STATES if isinstance(error, kind)), SYNTAX_ERROR)
        raise SqlError(text, state) from error


def _translate_cast_error(text: str) -> SqlError | None:
    """Return the error for a failed cast of a text, from DuckDB's message. None for other messages."""
    if refused := re.search(f"Could not convert string '({INVALID_ARGUMENT}[^']*)'", text):
        return SqlError(f"{refused[1]}.", INVALID_VALUE)
    if TOO_FEW_DIGITS.search(text):
        reason = "A quotient or an average has 15 significant digits, too few to round a value of this size exactly."
        return SqlError(reason, UNSUPPORTED, "Round to fewer places, or cast it to float8.")
    return SqlError(text, INVALID_TEXT) if "Could not convert string" in text else None


_STATES = (
    (duckdb.InterruptException, INTERRUPTED),
    (duckdb.OutOfMemoryException, TOO_LARGE),
    (duckdb.ConversionException, INVALID_VALUE),
    (duckdb.OutOfRangeException, OUT_OF_RANGE),
)


@dataclass(frozen=True, slots=True)
class ExecutedQuery:
    """A query to a cube, with the state of the cube that it read."""

    cube: str
    query: CubeQuery
    model: str
    versions: Mapping[str, int]
    rows: int


class CubeResults:
    """Reads the cubes for one run of a statement.

    Args:
        manager: the cubes, as the user sees them.
        access: checks and logs what is read.
        cursor: the connection on which the statement runs.
        settings: the settings of the connection.
    """

    def __init__(
        self, manager: Manager, access: AccessCheck, cursor: CatalogCursor, settings: Mapping[str, str]
    ) -> None:
        self._manager = manager
        self._access = access
        self._cursor = cursor
        self._zone = name_zone(settings.get("timezone", "UTC"))
        self._known: list[str] = []
        self.asked: list[ExecutedQuery] = []  # the queries of the last result
        self._numbers = count(1)
        self.missing: list[ResultWarning] = []  # its warnings
        self.hints: dict[str, None] = {}  # those of its queries
        self.null_measures: set[str] = set()  # the measures that its single rows show as null
        self._unavailable: Unavailable = "partial" if settings.get("partial_answers") == "on" else "fail"

    @property
    def constants(self) -> Constants:
        """Computes expressions over the results so far."""
        return Constants(self._cursor, self._known)

    def register(self, name: str, table: pa.Table) -> None:
        """Make a result known to the statement under a name."""
        self._cursor.connection.register(name, table)
        self._known.append(name)

    def forget(self) -> None:
        """Remove all results."""
        while self._known:
            self._cursor.connection.unregister(self._known.pop())

    async def in_thread[T](self, work: Callable[[], T]) -> T:
        """Return the result of work with the connection, which runs in a thread. Cancelling the task interrupts it."""
        with sql_errors(), limited_nesting():
            return await self._cursor.threads.run(work, self._cursor.connection.interrupt)

    def columns(self, sql: str) -> pa.Schema:
        """Return the columns of a statement over the results, without running it."""
        return self._cursor.columns(sql)

    def rows(self, sql: str) -> pa.Table:
        """Return the rows of a statement over the results."""
        return read_rows(self._cursor.connection, sql, self._cursor.limits.result_bytes_max)

    async def are_current(self, asked: Sequence[ExecutedQuery]) -> bool:
        """Return whether queries would have the same results again. If so, they are logged as reads."""
        try:
            for executed in asked:
                cube = self._manager.cube(executed.cube)
                await cube.catch_up(executed.query)
                if (read_state(cube), dict(cube.versions(executed.query))) != (executed.model, executed.versions):
                    return False
        except ServiceUnavailableError, UserError:  # nodes are missing, or the cube is gone: ask again
            return False
        for executed in asked:
            self._access.check_query(executed.cube, executed.query).note(executed.rows)
        return True

    async def explain(self) -> str:
        """Return how the last queries were answered."""
        parts = []
        for executed in self.asked:
            found = await self._manager.explain(executed.cube, executed.query)
            written = json.dumps(executed.query.to_dict(), ensure_ascii=False, default=str)
            parts.append(f"Query of cube {executed.cube}: {written}\n{indented(str(found['plan']))}")
        return "\n".join(parts)

    # Without rows

    def empty(self, read: CubeRead) -> pa.Table:
        """Return the columns of a result without rows."""
        cube = read.cube
        if not read.is_grouped:
            return cube.schema.empty_table().select(read.columns)
        plain = {
            name: group["column_names"][-1] for name, group in read.groups.items() if group["class"] == "COLUMN_REF"
        }
        values = [pa.field(measure.column, self._type(cube, measure.measure)) for measure in read.measures]
        if len(plain) < len(read.groups) or read.levels:
            self.register(COLUMNS, cube.schema.empty_table())
        found = pa.schema(
            [
                pa.field(name, cube.schema.field(plain[name]).type if name in plain else self._type_of(expression))
                for name, expression in read.groups.items()
            ]
        )
        main = pa.schema([*found, *values] or [pa.field(ROWS, pa.int64())]).empty_table()
        parts = []
        for level in read.levels:
            own = pa.field(ARGUMENT, self._type_of(level.argument))
            parts.append(pa.schema([*found, own, pa.field(ROWS, self._type(cube, level.weight))]).empty_table())
        empty = self._combined(read, main, parts)
        return empty.append_column(GROUPING_SET, pa.array([], pa.int32())) if read.sets else empty

    def _type_of(self, expression: Node) -> pa.DataType:
        """Return the type of an expression over the registered columns of a cube."""
        return self.constants.table(select_of([{**expression, "alias": "value"}], COLUMNS)).schema.types[0]

    def _type(self, cube: CubeNames, measure: str) -> pa.DataType:
        column = cube.column(measure)
        return arrow_type(column.type) if column is not None and measure else pa.int64()

    # With rows

    async def result(self, read: CubeRead) -> pa.Table:
        """Return a result."""
        name = read.cube.table.name
        self._access.check("POST", f"/cubes/{name}/{'query' if read.is_grouped else 'drillthrough'}")
        if not read.is_grouped:
            return await self._rows(read)
        self.null_measures.update(read.null_measures)
        for row_error in await self.in_thread(lambda: find_row_errors(read)):
            rows = await self._groups(CubeRead(read.table, read.cube, row_error.conditions))
            if any(rows.column(ROWS).to_pylist()):
                raise row_error.error()
        return await (self._grouping_sets(read) if read.sets else self._aggregated(read))

    async def _aggregated(self, read: CubeRead) -> pa.Table:
        """Return the groups with their measures and the aggregates of levels."""
        for level in read.added_levels:
            why = f"A row may have several members of {level!r}, so a sum over its groups may count the row again"
            self.hints[f"{why}. For the total, use ROLLUP or a query without this level."] = None
        main = await self._groups(read)
        parts = [await self._members(read, level) for level in read.levels]
        return await self.in_thread(lambda: self._combined(read, main, parts)) if parts else main

    async def _grouping_sets(self, read: CubeRead) -> pa.Table:
        """Return the groups of all sets, in which the columns that a set does not have are null."""
        parts = []
        for number, names in enumerate(read.sets):
            part = await self._aggregated(replace(read, groups={name: read.groups[name] for name in names}, sets=[]))
            parts.append(part.append_column(GROUPING_SET, pa.repeat(pa.scalar(number, pa.int32()), part.num_rows)))
        return pa.concat_tables(parts, promote_options="permissive")

    async def _groups(self, read: CubeRead) -> pa.Table:
        """Return the measures of each group."""

        def write() -> tuple[CubeQueryBuilder, list[str]]:
            builder = self._begin_query(read, read.conditions)
            return builder, builder.measures_of(read) or [builder.defined(ROW_COUNT)]

        builder, measures = await self.in_thread(write)
        columns = [*read.groups, *(measure.column for measure in read.measures)] or [ROWS]
        return await self._run_query(builder, measures, columns, read.first, builder.list_skipped(read, measures))

    async def _members(self, read: CubeRead, level: LevelRead) -> pa.Table:
        """Return the members of an aggregated level in each group, with the number of their rows."""

        def write() -> tuple[CubeQueryBuilder, str]:
            builder = self._begin_query(read, (*read.conditions, *parts_of(level.where)))
            return builder, builder.level(level.argument)

        builder, own = await self.in_thread(write)
        columns = [*read.groups]
        same = columns[builder.levels.index(own)] if own in builder.levels else ""
        if not same:
            builder.levels.append(own)
            columns.append(ARGUMENT)
        table = await self._run_query(builder, [level.weight or builder.defined(ROW_COUNT)], [*columns, ROWS])
        return table.add_column(len(columns), ARGUMENT, table.column(same)) if same else table

    async def _run_query(
        self,
        builder: CubeQueryBuilder,
        measures: Sequence[str],
        columns: Sequence[str],
        first: FirstRows | None = None,
        skipped: Sequence[str] = (),
    ) -> pa.Table:
        await self._choose_members(builder)
        order, places = builder.order(measures, columns, first) if first is not None else ([], [])
        limit = None if first is None or not builder.levels else first.count
        levels = list(dict.fromkeys(builder.levels))  # different expressions can be the same after folding
        # All cells pass this condition, but the cube refuses those whose result lacks a rate, as for a top list.
        sorting = [term["by"] for term in order]
        having = {measure: NotIn(()) for measure in skipped if measure not in sorting}
        query = CubeQuery(
            measures=list(dict.fromkeys([*measures, *places, *skipped])), levels=levels, where=builder.where,
            define=builder.define, limit=limit, order=order, time_zone=self._choose_zone(builder),
            having=having, unavailable=self._unavailable,
        )  # fmt: skip
        name = builder.cube.table.name
        audited = self._access.check_query(name, query)
        model = read_state(self._manager.cube(name))
        try:
            cells = await self._manager.query_arrow(name, query)
        except QueryError as error:
            raise _translate_cast_error(str(error)) or error from None
        except IncompleteAnswerError as error:
            raise IncompleteAnswerError(error.missing, _READ_ANYWAY) from None
        self._accept_warnings(cells.missing)
        self.hints |= dict.fromkeys(cells.hints)
        table = to_table(cells)
        audited.note(table.num_rows)
        self.asked.append(ExecutedQuery(name, query, model, dict(cells.versions), table.num_rows))
        found = [*map(levels.index, builder.levels), *(table.column_names.index(measure) for measure in measures)]
        return pa.table([table.column(place) for place in found[: len(columns)]], names=list(columns))

    async def _choose_members(self, builder: CubeQueryBuilder) -> None:
        """Turn the conditions on each level with `through` into the list of the members that meet them."""
        for name, conditions in builder.on_bridges.items():
            level = builder.cube.levels[name]
            listing = CubeQueryBuilder(builder.cube, self.constants, self._cursor.connection, self._zone)
            listing.levels = [level]
            if level in builder.where:
                listing.where[level] = builder.where[level]
            members = await self._run_query(listing, [listing.defined(ROW_COUNT)], [name])
            passing = await self.in_thread(partial(self._passing, members, conditions))
            builder.where[level] = passing.column(name).to_pylist()

    def _choose_zone(self, builder: CubeQueryBuilder) -> str | None:
        """Return the zone of the connection, which decides in SQL; None if the cube has the same."""
        return None if self._zone == builder.cube.time_zone else self._zone

    async def _rows(self, read: CubeRead) -> pa.Table:
        """Return rows of the cube. Of its measures, only sums and counts have values."""
        cube = read.cube
        builder = await self.in_thread(lambda: self._begin_query(read, read.conditions, defines=False))
        await self._choose_members(builder)
        needed = {name for condition in builder.left for name in list_columns(condition)}
        columns = [name for name in read.columns if name not in read.null_levels]
        levels = [name for name in dict.fromkeys([*columns, *sorted(needed)]) if name in cube.levels]
        levels = levels or [cube.first_level]
        shared = [name for name in read.columns if cube.kinds.get(name) in SHARED_KINDS]
        del shared[max(0, COLUMNS_MAX - len(levels)) :]
        while True:
            drillthrough = Drillthrough(
                columns=[*(cube.levels[name] for name in levels), *map(name_share, shared)], where=builder.where,
                limit=None if builder.left or not read.first else read.first.count,
                time_zone=self._choose_zone(builder), unavailable=self._unavailable,
            )  # fmt: skip
            audited = self._access.check_drillthrough(cube.table.name, drillthrough)
            try:
                rows = await self._manager.drillthrough(cube.table.name, drillthrough)
                break
            except IncompleteAnswerError as error:
                raise IncompleteAnswerError(error.missing, _READ_ANYWAY) from None
            except QueryError as error:  # a measure may read a hidden column, or a data cube may lack it
                if not shared:
                    raise
                refused = {problem.field for problem in error.problems}
                left = [name for place, name in enumerate(shared, len(levels)) if f"columns[{place}]" not in refused]
                shared = left if left != shared else []
        valued = [*levels, *shared]
        self.null_measures.update(name for name in columns if name not in valued)
        if read.null_levels:
            names = ", ".join(read.null_levels)
            why = "A row has several members of them, or is of a fact table that lacks them"
            self.hints[f"These levels are null in single rows: {names}. {why}. Use GROUP BY."] = None
        schema = cube.schema
        with rows:
            self._accept_warnings(rows.missing)
            batches = await asyncio.to_thread(lambda: list(rows.record_batches()))
        found = pa.Table.from_batches(batches) if batches else schema.empty_table().select(valued)
        audited.note(found.num_rows)
        values = {name: found.column(place).cast(schema.field(name).type) for place, name in enumerate(valued)}
        values |= {
            name: pa.nulls(found.num_rows, schema.field(name).type) for name in read.columns if name not in values
        }
        table = pa.table(values)
        return await self.in_thread(lambda: self._passing(table, builder.left)) if builder.left else table

    def _accept_warnings(self, missing: Sequence[ResultWarning]) -> None:
        """Keep the warnings of a result. Tools hide warnings, so serious ones need the client's consent."""
        if self._unavailable == "fail" and any(map(needs_consent, missing)):
            raise IncompleteAnswerError(missing, _READ_ANYWAY)
        self.missing += [warning for warning in missing if warning not in self.missing]

    def _passing(self, table: pa.Table, conditions: Sequence[Node]) -> pa.Table:
        """Return the rows that pass conditions which a drillthrough cannot have."""
        name = f"rows {next(self._numbers)}"
        self.register(name, table)
        tree = select_of([column(column_name) for column_name in table.column_names], name)
        tree["statements"][0]["node"]["where_clause"] = all_of(conditions)
        return self.constants.table(tree)

    def _begin_query(self, read: CubeRead, conditions: Sequence[Node], *, defines: bool = True) -> CubeQueryBuilder:
        builder = CubeQueryBuilder(read.cube, self.constants, self._cursor.connection, self._zone, defines)
        builder.filter(conditions)
        builder.levels = [builder.level(group) for group in read.groups.values()]
        return builder

    def _combined(self, read: CubeRead, main: pa.Table, parts: Sequence[pa.Table]) -> pa.Table:
        """Return the groups with their measures and the aggregates of levels."""
        if not parts:
            return main
        names = [f"members {next(self._numbers)}" for _ in parts]
        groups = f"groups {next(self._numbers)}"
        for name, part in zip([groups, *names], [main, *parts], strict=True):
            self.register(name, part)
        return self.rows(write_aggregates(read, groups, names))
