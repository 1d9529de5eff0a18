"""The rows of a cube in a DuckDB of their own, which no code of the cube touches."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, cast

from app_framework._internal.tabular.errors import EngineError
from app_framework._internal.tabular.quoting import literal, quote
from app_framework._internal.text.time_zones import write_duckdb_zone
from app_framework.database.engine.duckdb import MEMORY, Engine
from app_framework.database.expressions.parser import ExpressionParser
from app_framework.database.versions.branches import MASTER
from app_framework.olap.cube import Cube
from app_framework.olap.model.dimension import Level
from app_framework.verify.aggregations import NotVerifiedError
from app_framework.verify.arrays import NAIVE_TEMPLATES
from app_framework.verify.calendar import NaiveCalendars
from app_framework.verify.columns import LOCAL, Columns, NaiveColumn, NaiveColumns, local
from app_framework.verify.naive_model import NaiveLevel
from app_framework.verify.names import ROWS, named
from app_framework.verify.query_cubes import DrilledColumns, definition_of
from app_framework.verify.trees.naive_tree import NaiveTree
from app_framework.verify.trees.sources import find_trees, read_nodes
from app_framework.verify.trees.tree_model import NaiveTreeModel

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import ArrowBatch, ArrowStream, Row
    from app_framework.distribution import QueryCube
    from app_framework.olap.interfaces import Queryable
    from app_framework.olap.model.definition import CubeDefinition, PeriodTraits

THREADS = 2


class RawRows:
    """The table `rows` of a cube, and the statements over it. Close it after use.

    Args:
        definition: the definition of the cube.
        columns: the columns that levels and measures can read.
        is_part: whether cube rules show only a part of the cube.
        trees: the hierarchies that are trees.
        periods: what was decided about levels of time when the model was built, by their full names.

    Attributes:
        columns: the columns that levels and measures can read.
        model: the names of the cube as columns of `rows`.
        calendars: the calendars of its levels of time.
        folder: the only folder with files that statements can read and write.
    """

    def __init__(
        self,
        definition: CubeDefinition,
        columns: Columns,
        *,
        is_part: bool = False,
        trees: Iterable[NaiveTree] = (),
        periods: Mapping[str, PeriodTraits] | None = None,
    ) -> None:
        self._folder = TemporaryDirectory(prefix="af-verify-")
        self.folder = Path(self._folder.name)
        self._engine = Engine(MEMORY, threads=THREADS, copies=self.folder)
        self._engine.seal()
        self._cursor = self._engine.cursor()
        parser = ExpressionParser(self._cursor.parse, self._cursor.render, NAIVE_TEMPLATES)
        self.columns = columns
        try:
            self.model = NaiveTreeModel(definition, columns, parser, self._describe, is_part=is_part, trees=trees)
        except BaseException:  # a cube rule may keep the user from a column of the model
            self.close()
            raise
        self.calendars = NaiveCalendars(self.model, columns, periods or {}, run=self.run, create=self.create)

    @classmethod
    def of(cls, cube: Queryable) -> RawRows:
        """Return the rows of a cube, which are not loaded yet.

        Raises:
            NotVerifiedError: the rows of the cube are not one kind of facts.
        """
        is_part = cube.is_part
        periods = {level.full_name: level.period for level in list_levels(cube)}
        if not isinstance(cube, Cube):
            merged = definition_of(cast("QueryCube", cube))
            return cls(merged, DrilledColumns(cube), is_part=is_part, trees=find_trees(cube, merged), periods=periods)
        assert cube.model.definition is not None, "every model that was built has its definition"
        trees = find_trees(cube, cube.model.definition)
        if is_part:
            return cls(cube.model.definition, DrilledColumns(cube), is_part=True, trees=trees, periods=periods)
        tables = {name: table.columns for name, table in cube.database.tables.items()}
        definition = cube.model.definition
        return cls(
            definition, NaiveColumns(definition.base, tables, cube.database.references), trees=trees, periods=periods
        )

    def load_trees(self, cube: Queryable, versions: Mapping[str, int] | None = None, branch: str = MASTER) -> None:
        """Make the paths of all trees from their nodes in a version. Call it before `rows` is made."""
        for tree in self.model.trees.values():
            self.create(tree.table, tree.write_paths(read_nodes(cube, tree, versions, branch)))

    def load(self, tables: Mapping[str, ArrowStream]) -> None:
        """Make `rows` from the present rows of the tables."""
        for name, rows in tables.items():
            self.receive("##rows" if name.casefold() == ROWS else name, rows)
        self._rows_sql = self.model.rows_sql()
        if ROWS in map(str.casefold, tables):
            self._rows_sql = f'WITH {ROWS} AS (FROM "##rows") FROM ({self._rows_sql})'
        self.show()
        self.choose_defaults()

    def receive(self, name: str, rows: ArrowStream) -> None:
        """Make a table from rows of Arrow."""
        with self._cursor.registered("##arrived", rows):
            self._cursor.execute(f'CREATE OR REPLACE TEMP TABLE {quote(name)} AS FROM "##arrived"')

    def create(self, name: str, sql: str) -> None:
        """Make a table from a naive statement."""
        self.run(f"CREATE OR REPLACE TEMP TABLE {quote(name)} AS {sql}")

    def choose_defaults(self) -> None:
        """Give each slicing hierarchy the default that rows decide. All rows of the cube's tables must be loaded."""
        for level, order in self.model.undecided.items():
            sql = f"SELECT {level.column} FROM {ROWS} GROUP BY 1 ORDER BY {order} LIMIT 1"
            if marker := self.model.markers.get(level):
                sql = f"SELECT max({quote(marker.column)}) FROM {quote(marker.table)}"
            first = self.run(sql)
            self.model.slicing[level] = first[0][0] if first else None

    def show(self, time_zone: str = "", *, keep_calendars: bool = False) -> None:
        """Make `rows` again, with the local times of a time zone, by default that of the cube."""
        time_zone = time_zone or self.model.time_zone or "UTC"
        if not keep_calendars:
            self.calendars.forget()
        sql = self._rows_sql.replace(LOCAL.format("UTC"), LOCAL.format(write_duckdb_zone(time_zone)))
        self._cursor.execute(f"CREATE OR REPLACE TEMP TABLE {ROWS} AS {sql}")

    def fill(
        self,
        batches: Iterable[ArrowBatch],
        columns: Sequence[NaiveColumn],
        computed: Mapping[str, str],
        time_zone: str = "",
    ) -> None:
        """Make `rows` from rows that have some columns already, in this order.

        Args:
            batches: the rows.
            columns: their columns.
            computed: the levels that are computed from them.
            time_zone: the zone of their local times.
        """
        empty = ", ".join(f"CAST(NULL AS {column.type.sql if column.type else 'VARCHAR'})" for column in columns)
        self._cursor.execute(f"CREATE OR REPLACE TEMP TABLE came AS SELECT {empty or '1'} WHERE false")
        for position, batch in enumerate(batches):
            with self._cursor.registered("arrived", cast("ArrowStream", batch)):
                self._cursor.execute(
                    "INSERT INTO came FROM arrived" if position else "CREATE OR REPLACE TEMP TABLE came AS FROM arrived"
                )
        came = zip(columns, self._cursor.columns_of("came"), strict=False)
        read = [
            f"{local(quote(there.name), column.type or there.type)} AS {named(column.name)}" for column, there in came
        ]
        more = "".join(f", {sql} AS {name}" for name, sql in computed.items())
        self._rows_sql = f"SELECT *{more} FROM (SELECT {', '.join(read) or '1 AS one'} FROM came)"
        self.show(time_zone, keep_calendars=True)  # a proof builds them from other rows than its own

    def write(self, file: Path, read: Iterable[str], columns: Sequence[NaiveColumn]) -> int:
        """Write the rows that pass one of some conditions as Parquet, and return their number."""
        names = ", ".join(named(column.name) for column in columns) or "1 AS one"
        where = " OR ".join(f"({condition})" for condition in sorted(read))
        if not where or re.search(r"\bFROM\b|\bother\d*\.", where):  # a condition that depends on other steps or cells
            where = "true"
        return self.copy(f"SELECT {names} FROM {ROWS} WHERE {where}", file)

    def copy(self, rows: str, file: Path) -> int:
        """Write the rows of a statement as Parquet, and return their number."""
        return self._cursor.count(f"COPY ({rows}) TO {literal(str(file))} (FORMAT parquet, COMPRESSION zstd)")

    def members(self, level: NaiveLevel, members_max: int) -> list[object]:
        """Return the members of a level, the most frequent ones first."""
        sql = f"SELECT {level.column} FROM {ROWS} GROUP BY 1 ORDER BY count(*) DESC, 1 LIMIT {members_max}"
        return [row[0] for row in self.run(sql)]

    def limit_time(self, seconds: float) -> None:
        """Stop every later statement after some time."""
        self._cursor.limit_time(seconds)

    def run(self, sql: str) -> list[Row]:
        """Return the rows of a naive statement.

        Raises:
            NotVerifiedError: it fails, as DuckDB does not support all nested subqueries, or it takes too long.
        """
        try:
            return self._cursor.rows(sql)
        except EngineError as error:
            if error.kind == "interrupted":
                raise NotVerifiedError("its statement over the rows takes too long") from error
            nested = "DuckDB cannot run a statement that is nested like its own"
            reason = nested if error.kind == "binding" else f"its statement over the rows fails: {error.reason}"
            raise NotVerifiedError(reason) from error

    def _describe(self, sql: str) -> str:
        try:
            return self._cursor.describe(sql)[0].type.family
        except EngineError:
            return ""  # the type of a column is not known before its rows are read

    def close(self) -> None:
        """Close the DuckDB and remove its folder."""
        self._engine.close()
        self._folder.cleanup()


def list_levels(cube: Queryable) -> list[Level]:
    """Return the levels of a cube, or of a query cube, as they were built."""
    dates = cube.dates
    return [*dates.read_levels().model.levels] if dates else []
