"""A cube for tests, made of rows, without files, servers and threads.

>>> with CubeTester.of(rows={"sales": [{"city": "Graz", "sold": 3}, {"city": "Wien", "sold": 4}]}) as sales:
...     sales.query(["sold.sum"], ["city"]).table
{'Graz': 3, 'Wien': 4}
"""

from __future__ import annotations

from collections.abc import Coroutine, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from app_framework._internal.clock import Clock
from app_framework._internal.engine_reuse import reusing_engines
from app_framework._internal.tabular.errors import EngineError
from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.values import ValueRefusedError, column_reader
from app_framework.database.database import Database
from app_framework.database.limits import DatabaseLimits
from app_framework.database.model.changes import Change, Commit, Insert
from app_framework.database.model.schema import Reference, Table, TableSchema
from app_framework.database.versions.branches import MASTER
from app_framework.database.versions.version import Branch
from app_framework.errors import near_matches
from app_framework.olap.cube import Cube
from app_framework.olap.errors import UnknownCubeError
from app_framework.olap.model.definition import CubeDefinition
from app_framework.olap.modeler import build_cubes
from app_framework.testing.cubes.results import Asking
from app_framework.testing.cubes.rows import Rows, column_types, row_list
from app_framework.testing.virtual_time import run_virtually

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor


class CubeTester(Asking):
    """A cube of one node together with its database. Use it as a context manager, or call `close`.

    Create it with `of`, `from_yaml` or `from_database`.

    Args:
        definition: the definition of the cube.
        database: the database with its rows.
        node: the name of the node in results.
        owned: whether to close the database with the tester.

    Attributes:
        definition: the definition of the cube.
        database: the database with its rows.
        closed: whether the tester is closed.
    """

    def __init__(
        self, definition: CubeDefinition, database: Database, *, node: str = "local", owned: bool = True
    ) -> None:
        self.definition = definition
        self.database = database
        self._node = node
        self.closed = False
        self._owned = owned
        self._cube = build_cubes([definition], database, node=node)[0]

    @classmethod
    def of(
        cls,
        rows: Mapping[str, Rows],
        cube: str = "",
        *,
        base: str = "",
        dimensions: Mapping[str, object] | None = None,
        measures: Mapping[str, object] | None = None,
        derive: bool = True,
        columns: Mapping[str, Mapping[str, str]] | None = None,
        keys: Mapping[str, Sequence[str]] | None = None,
        references: Sequence[str | Reference] = (),
        node: str = "local",
    ) -> Self:
        """Return a cube over tables that are created from rows.

        Args:
            rows: the rows by table. The type of a column is derived from all its values.
            cube: the name of the cube, by default that of its base table.
            base: the table whose rows the cube counts. The default is the table with the name of the cube, or else the
                first one.
            dimensions: further dimensions, written as in a model.
            measures: further measures, written as in a model.
            derive: whether to create levels and measures from the columns of the base table.
            columns: types by table and column, if they cannot be derived from the values.
            keys: the key columns by table.
            references: the references, written as in a model.
            node: the name of the node in results.

        Raises:
            ModelError: if the model has errors; the exception lists all of them.
        """
        database = database_of(rows, columns=columns, keys=keys, references=references)
        try:
            base = base or (cube if cube in rows else next(iter(rows)))
            definition = definition_of(cube or base, base, dimensions, measures, derive=derive)
            return cls(definition, database, node=node)
        except BaseException:
            database.close()
            raise

    @classmethod
    def from_yaml(cls, source: str | Path, cube: str = "", *, node: str = "local") -> Self:
        """Return a cube of an `application.yml`, from its sections `database` and `schemas`.

        Args:
            source: the file, its folder, or its text.
            cube: the name of the cube; optional if there is only one.
            node: the name of the node in results.

        Raises:
            ConfigurationError, ModelError: if the file has errors; the exception lists all of them.
            UnknownCubeError: if there is no cube with this name.
        """
        from app_framework.testing.cubes.yaml_models import read_yaml

        model = read_yaml(source)
        database = open_inline(model.tables, model.references, None)
        try:
            return cls(chosen(model.cubes, cube), database, node=node)
        except BaseException:
            database.close()
            raise

    @classmethod
    def from_database(cls, database: Database, definition: CubeDefinition, *, node: str = "local") -> Self:
        """Return a cube over a database that stays open when the tester is closed."""
        return cls(definition, database, node=node, owned=False)

    def with_measures(self, measures: Mapping[str, object]) -> CubeTester:
        """Return a cube over the same rows with additional or replaced measures.

        Args:
            measures: the measures, written as in a model.

        Raises:
            ModelError: if the measures have errors; the exception lists all of them.
        """
        name = self.definition.name
        base = self.definition.base
        more = CubeDefinition.derive(name, base, measures=measures)
        unchanged = tuple(measure for measure in self.definition.measures if measure.name not in measures)
        definition = replace(self.definition, measures=(*unchanged, *more.measures))
        return CubeTester(definition, self.database, node=self._node, owned=False)

    @property
    def cube(self) -> Cube:
        """The cube itself."""
        return self._cube

    @property
    def version(self) -> int:
        """The newest version of the data."""
        return self.database.version

    @property
    def versions(self) -> tuple[int, ...]:
        """The versions of the data that can be queried, the newest last."""
        return self.database.versions

    def insert(self, table: str, rows: Rows, *, branch: str = MASTER) -> Commit:
        """Insert rows into a table in one commit. If the table has a key, a row replaces the one with the same key."""
        return self.commit([Insert(table, row_list(rows))], branch=branch)

    add = insert

    def delete(self, table: str, where: Mapping[str, object] | None = None, *, branch: str = MASTER) -> Commit:
        """Delete the rows of a table that match all filters in one commit. Without filters, all rows are deleted."""
        from app_framework.olap.execution.deletion import delete_where

        return self.commit([delete_where(self.database.tables[table], where or {})], branch=branch)

    def commit(self, changes: Iterable[Change], *, branch: str = MASTER) -> Commit:
        """Apply several changes in one commit."""
        return self.database.commit(tuple(changes), branch=branch)

    def create_branch(self, name: str, base: int | None = None, *, follow: bool = False) -> Branch:
        """Create a branch of a version, by default of the newest one, or a branch that follows master."""
        return self.database.create_branch(name, base, follow=follow).result()

    def delete_branch(self, name: str) -> Branch:
        """Delete a branch."""
        return self.database.delete_branch(name).result()

    def fast_forward(self, name: str, expected: int | str | None = None) -> Branch:
        """Apply the changes of a branch to master, unless it was written to since an `expected` token or version."""
        return self.database.fast_forward(name, expected).result()

    def close(self) -> None:
        """Close the cube, and the database if the tester created it."""
        if self.closed:
            return
        self.closed = True
        self._cube.close()
        if self._owned:
            self.database.close()

    def wait[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine to its end, and return its result."""

        async def run() -> T:
            return await work

        return run_virtually(run)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<CubeTester of {self._cube!r}>"


def database_of(
    rows: Mapping[str, Rows],
    *,
    columns: Mapping[str, Mapping[str, str]] | None = None,
    keys: Mapping[str, Sequence[str]] | None = None,
    references: Sequence[str | Reference] = (),
    known: Mapping[str, Mapping[str, str]] | None = None,
    clock: Clock | None = None,
) -> Database:
    """Return a database in memory with these rows. It uses only one thread."""
    listed = {name: row_list(table) for name, table in rows.items()}
    tables = [
        Table(
            name,
            columns=column_types(table, (columns or {}).get(name), (known or {}).get(name)),
            key=(keys or {}).get(name, ()),
        )
        for name, table in listed.items()
    ]
    database = open_inline(tables, references, clock)
    try:
        fill(database, listed)
    except BaseException:
        database.close()
        raise
    return database


def fill(database: Database, rows: Mapping[str, Sequence[Mapping[str, object]]]) -> None:
    """Insert rows into a database that has not been queried yet.

    The rows belong to the first version, like the rows of a file. Invalid rows are inserted by a commit, which reports
    them.
    """
    wanted = {name: table for name, table in rows.items() if table}

    def load(cursor: Cursor) -> None:
        with cursor.transaction():
            for name, table in wanted.items():
                schema = database.tables[name]
                columns = [
                    column_reader(column.type)([row.get(column.name) for row in table])
                    for column in schema.columns.values()
                ]
                cursor.append(quote(name), list(schema.columns), list(zip(*columns, strict=True)))

    if all(_is_plain(database.tables[name], table) for name, table in wanted.items()):
        with suppress(ValueRefusedError, EngineError):
            database.submit_job(load).result()
            return
    database.commit([Insert(name, table) for name, table in wanted.items()])


def insert_rows(database: Database, rows: Mapping[str, Rows]) -> None:
    """Add rows to those of the sources, in one commit."""
    if rows:
        database.commit([Insert(name, row_list(table)) for name, table in rows.items()])


def _is_plain(table: TableSchema, rows: Sequence[Mapping[str, object]]) -> bool:
    """Return whether the rows need no checks: the table has no key, and the rows have no unknown columns."""
    return not table.key and {name for row in rows for name in row} <= table.columns.keys()


def open_inline(tables: Sequence[Table], references: Sequence[str | Reference], clock: Clock | None) -> Database:
    """Return a database that runs its work in the thread of the test."""
    limits = DatabaseLimits(threads=1, pool_size=1)
    with reusing_engines():
        return Database.open(tables=tables, references=references, limits=limits, clock=clock, inline=True)


def definition_of(
    cube: str,
    base: str,
    dimensions: Mapping[str, object] | None,
    measures: Mapping[str, object] | None,
    *,
    derive: bool,
) -> CubeDefinition:
    """Return the definition of a cube. Dimensions and measures are written as in a model."""
    if derive:
        return CubeDefinition.derive(cube, base, dimensions=dimensions, measures=measures)
    return CubeDefinition.of(cube, base=base, dimensions=dimensions or {}, measures=measures or {})


def chosen(cubes: Sequence[CubeDefinition], name: str) -> CubeDefinition:
    """Return the cube with this name, or the only cube if the name is empty.

    Raises:
        UnknownCubeError: if there is no such cube.
    """
    known = [cube.name for cube in cubes]
    if not name and len(cubes) == 1:
        return cubes[0]
    if name not in known:
        raise UnknownCubeError(name, near_matches(name, known) or tuple(known))
    return cubes[known.index(name)]
