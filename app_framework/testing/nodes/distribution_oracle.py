"""One cube over the rows of several nodes. Distributed cubes must give the same results."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote
from app_framework.database.model.parts import PART
from app_framework.database.model.schema import Reference, Table, TableSchema
from app_framework.database.versions.branches import MASTER

if TYPE_CHECKING:
    from app_framework.database.database import Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.engine.engine_pool import EnginePool
    from app_framework.database.versions.history import DataView
    from app_framework.olap.model.definition import CubeDefinition
    from app_framework.testing.cubes.cube_tester import CubeTester

Row = dict[str, object]
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


@dataclass(frozen=True, slots=True)
class CubeRows:
    """A cube with the rows of one node, or of all nodes."""

    definition: CubeDefinition  # with all derived parts written out, because they depend on keys
    tables: Sequence[Table]  # without keys, because different nodes may have rows with the same key
    references: Sequence[Reference]
    rows: Mapping[str, Sequence[Row]]  # by table
    masks: Mapping[str, Sequence[object]] = field(default_factory=dict)  # the masked members by level


class Oracles:
    """The oracles of a test, which stay open until its end."""

    def __init__(self, engines: EnginePool) -> None:
        self._engines = engines
        self._opened: list[tuple[CubeRows, CubeTester, int]] = []  # each with its first version

    def open(self, content: CubeRows) -> CubeTester:
        """Return a cube over rows: an earlier one if it still has exactly these."""
        from app_framework.testing.cubes.cube_tester import CubeTester, fill, open_inline

        for before, oracle, version in reversed(self._opened):
            if not oracle.closed and oracle.version == version and before == content:
                return oracle
        with self._engines.used():
            database = open_inline(content.tables, content.references, None)
        try:
            fill(database, content.rows)
            oracle = CubeTester(content.definition, database, node="oracle")
        except BaseException:
            database.close()
            raise
        self._opened.append((content, oracle, oracle.version))
        return oracle

    def close(self) -> None:
        """Close all oracles."""
        while self._opened:
            self._opened.pop()[1].close()


def choose_application(name: str, running: Collection[str]) -> str:
    """Return the name of a running application. It may be empty if there is only one.

    Raises:
        ValueError: if there is none of this name, or the name is missing and there are several.
    """
    if not name and len(running) == 1:
        return next(iter(running))
    if name not in running:
        raise ValueError(f"name one of the applications that run: {', '.join(sorted(running)) or 'there is none'}")
    return name


def read_cube_rows(
    definition: CubeDefinition, database: Database, masks: Mapping[str, Sequence[object]], branch: str
) -> CubeRows:
    """Return the cube of one node with its rows on a branch, or on master if the node does not have the branch."""
    if definition.auto:
        from app_framework.olap.builder.cube_builder import derive_cube

        definition = derive_cube(definition, database.tables[definition.base], database.references)
    tables = [_declare_table(table) for table in database.tables.values()]
    rows = {name: list(rows_of(database, name, branch)) for name in database.tables}
    return CubeRows(definition, tables, tuple(database.references), rows, dict(masks))


def unite_rows(shares: Sequence[CubeRows], overlapping: Collection[str] = ()) -> CubeRows:
    """Return the rows of several nodes with the same model as one cube.

    Args:
        shares: the rows of each node.
        overlapping: levels whose members may be on several nodes. The rows of each member are taken from one node.
    """
    first = shares[0]
    base = shares[0].definition.base
    united: dict[str, list[Row]] = {table.name: [] for table in first.tables}
    counted: set[object] = set()
    for share in shares:
        united[base] += map(_remove_part, _select_facts(share, overlapping, counted))
        for name in (united.keys() & share.rows.keys()) - {base}:
            # Equal rows are inserted only once, so that those which facts refer to stay unique.
            known = {_identify(row) for row in united[name]}
            united[name] += (row for row in map(_remove_part, share.rows[name]) if _identify(row) not in known)
    return replace(first, rows=united, masks={})


def _declare_table(table: TableSchema) -> Table:
    return Table(table.name, columns={name: column.type.sql for name, column in table.columns.items() if name != PART})


def _remove_part(row: Row) -> Row:
    return {name: value for name, value in row.items() if name != PART}


def _identify(row: Row) -> frozenset[tuple[str, object]]:
    return frozenset((name, repr(value) if isinstance(value, list | dict) else value) for name, value in row.items())


def _select_facts(share: CubeRows, overlapping: Collection[str], counted: set[object]) -> Sequence[Row]:
    """Return the counted rows of a node, without masked rows and those that an earlier node has."""
    rows = share.rows[share.definition.base]
    for level in overlapping:
        column = _find_column(share.definition, level)
        masks = (members for name, members in share.masks.items() if _find_column(share.definition, name) == column)
        own = {row[column] for row in rows} - counted - {member for members in masks for member in members}
        counted |= own
        rows = [row for row in rows if row[column] in own]
    return rows


def _find_column(cube: CubeDefinition, level: str) -> str:
    """Return the column of the base table that a distributing level reads."""
    wanted = level.rsplit(".", 1)[-1]
    for candidate in cube.levels:
        if candidate.name == wanted:
            return candidate.text.strip('"')
    raise KeyError(level)


def rows_of(database: Database, table: str, branch: str) -> Iterator[Row]:
    """Yield the rows of a table on a branch, or on master if the database does not have the branch."""
    if database.tables[table].engine:
        return
    columns = database.tables[table].columns.values()
    zoned = {column.name for column in columns if column.type.family == "zoned"}
    # DuckDB needs another package to return times with time zone. Microseconds since 1970 need none.
    read_as = [f"epoch_us({quote(column.name)})" if column.name in zoned else quote(column.name) for column in columns]
    where = branch if branch in database.branches else MASTER

    def read(cursor: Cursor) -> list[tuple[object, ...]]:
        def select(view: DataView) -> list[tuple[object, ...]]:
            source = view.sources.get(table, quote(table))
            return cursor.rows(f"SELECT {', '.join(read_as)} FROM {source}")  # noqa: S608 - names are quoted

        return database.read(cursor, select, branch=where)

    for row in database.submit_job(read).result():
        named = zip((column.name for column in columns), row, strict=True)
        yield {name: _convert_to_datetime(value) if name in zoned else value for name, value in named}


def _convert_to_datetime(since_1970_us: object) -> datetime | None:
    return EPOCH + timedelta(microseconds=since_1970_us) if isinstance(since_1970_us, int) else None
