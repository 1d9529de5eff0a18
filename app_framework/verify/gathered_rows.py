"""The rows of a cube, as a drillthrough returns them: of all nodes, and only those that the user may read."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import product
from typing import TYPE_CHECKING, cast

from app_framework._internal.tabular.quoting import quote
from app_framework.database.model.amounts import write_tables
from app_framework.olap.cube import Cube
from app_framework.olap.execution.drillthrough import Drillthrough
from app_framework.olap.query import CubeQuery
from app_framework.verify.columns import NaiveColumns

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import ArrowBatch, ArrowStream
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.versions.history import DataView
    from app_framework.distribution import QueryCube
    from app_framework.olap.interfaces import Queryable
    from app_framework.verify.columns import NaiveColumn
    from app_framework.verify.laws.counterparts import Variant
    from app_framework.verify.naive_model import NaiveModel
    from app_framework.verify.raw_rows import RawRows


TIMEOUT_S = 300.0
"""The longest time for reading the rows."""


def gather(
    cube: Queryable,
    model: NaiveModel,
    columns: Sequence[NaiveColumn],
    versions: Mapping[str, int],
    query: CubeQuery,
    *,
    where: Mapping[str, object],
    coordinates: Mapping[str, object],
) -> Iterator[ArrowBatch]:
    """Yield rows in batches of Arrow.

    A drillthrough reads one member of a slicing hierarchy, so there is one for each member that nothing selects.

    Args:
        cube: the cube.
        model: its names.
        columns: the columns to read.
        versions: the data version of each node.
        query: any query, with the branch of the rows.
        where: the filters that the rows have to pass, as in a query.
        coordinates: the member that the rows have of some levels.
    """
    slices: list[dict[str, object]] = [{}]
    for first in model.slicing:
        level = first.full_name
        if not {level, first.name} & {*where, *coordinates}:
            members = list_members(cube, level, versions, query)
            slices = [{**slice_members, level: member} for slice_members in slices for member in members]
    named = {name.rpartition(".")[2] for name in (*where, *coordinates)}
    define = {name: body for name, body in query.definitions.items() if name in named and "expression" in body}
    with ExitStack() as opened:
        for slice_members in slices:
            drillthrough = Drillthrough(
                coordinates={**coordinates, **slice_members},
                columns=[column.drilled for column in columns] or [*model.levels][:1],
                where=where,
                branch=query.branch,
                version=_readable(cube, versions),
                timeout=TIMEOUT_S,
                time_zone=query.time_zone,
                define=define,
            )
            yield from opened.enter_context(cube.drillthrough_sync(drillthrough)).record_batches()


def read_calendars_from(cube: Queryable, raw: RawRows, versions: Mapping[str, int], query: CubeQuery) -> None:
    """Let calendars read the days of the whole cube, in the version of a result, when a statement needs them."""
    model = raw.model
    zone = query.time_zone or "UTC"
    known = raw.columns if isinstance(raw.columns, NaiveColumns) else None
    local = cube if isinstance(cube, Cube) and cube.outside is None and known and cube.node in versions else None

    def read(sql: str) -> ArrowStream:
        assert local is not None
        database = local.database

        def run(cursor: Cursor, view: DataView) -> ArrowStream:
            tables = write_tables(database.tables.values(), view.sources)
            return cast("ArrowStream", cursor.arrow(f"WITH {', '.join(tables)} {sql}" if tables else sql))

        version = versions[local.node]
        return database.submit_job(
            lambda cursor: database.read(cursor, partial(run, cursor), version, query.branch)
        ).result()

    def fetch_days(names: Collection[str]) -> None:
        fetched.update(names)
        columns = [column for name, column in model.columns.items() if name in fetched]
        levels = [level for level in model.levels.values() if level.column in model.computed and level.reads <= fetched]
        batches: Iterable[ArrowBatch]
        if local is None:
            batches = gather(cube, model, columns, versions, query, where={}, coordinates={})
        else:
            looked_up = ", ".join(f"{column.sql} AS {quote(column.name)}" for column in columns)
            batches = [cast("ArrowBatch", read(f"SELECT DISTINCT {looked_up} FROM {quote(raw.columns.base)}"))]  # noqa: S608
        raw.fill(batches, columns, {level.column: level.sql for level in levels}, zone)

    fetched: set[str] = set()
    raw.calendars.fetch_days = fetch_days
    raw.calendars.fetch_table = None if local is None else lambda name, sql: raw.receive(name, read(sql))


def list_members(cube: Queryable, level: str, versions: Mapping[str, int], query: CubeQuery) -> list[object]:
    """Return the members of a level that have rows, in their order. `query` gives the branch and a measure."""
    version = _readable(cube, versions)
    every = CubeQuery(query.measures[:1], [level], define=query.define, branch=query.branch, version=version)
    return [row[0] for row in cube.query_sync(every).rows]


def read_defaults(cube: Queryable, model: NaiveModel, versions: Mapping[str, int], query: CubeQuery) -> None:
    """Give a model the defaults that rows decide, as the cube chooses them. They depend on where the rows are."""
    for level in model.undecided:
        others = [other.full_name for other in model.slicing if other != level]
        members = (list_members(cube, other, versions, query) for other in others)
        model.slicing[level] = None
        for coordinates in product(*members):
            drillthrough = Drillthrough(
                coordinates=dict(zip(others, coordinates, strict=True)),
                columns=[level.full_name],
                limit=1,
                branch=query.branch,
                version=_readable(cube, versions),
                timeout=TIMEOUT_S,
            )
            with cube.drillthrough_sync(drillthrough) as rows:
                if (row := next(iter(rows), None)) is not None:
                    model.slicing[level] = row[0]
                    break


def _readable(cube: Queryable, versions: Mapping[str, int]) -> Mapping[str, int] | None:
    return versions if cube.keeps_versions else None


class GatheredCube:
    """A query cube with the rows of all its data cubes, in one version. Nothing is changed.

    Args:
        cube: the query cube.

    Attributes:
        cube: the query cube.
        changes: nothing.
        versions: the data version of each node, once the rows are loaded.
    """

    def __init__(self, cube: QueryCube) -> None:
        self.cube = cube
        self.changes: list[Callable[[], None]] = []
        self.versions: Mapping[str, int] | None = None

    def load(self, raw: RawRows) -> None:
        """Read the rows of all data cubes."""
        columns = [*raw.model.columns.values()]
        self.versions = self.cube.versions()
        query = CubeQuery(measures=[*raw.model.measures][:1])
        rows = gather(self.cube, raw.model, columns, self.versions, query, where={}, coordinates={})
        raw.load_trees(self.cube, self.versions)
        raw.fill(rows, columns, raw.model.computed)
        read_defaults(self.cube, raw.model, self.versions, query)

    def prepare(self, levels: Sequence[str]) -> None:
        """Do nothing: the nodes choose their aggregates."""

    def find_variant(self, variant: Variant, raw: RawRows) -> QueryCube | None:
        """Return the query cube itself. It has no variants, because its model is that of its nodes."""
        return self.cube if variant == "same" else None

    def explain(self, query: CubeQuery) -> str:
        """Return the statement that merges the results of the nodes."""
        return str(self.cube.explain_sync(query)["sql"])

    def close(self) -> None:
        """Do nothing."""
