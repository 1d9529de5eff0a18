"""The rows of a cube, as a drillthrough returns them: of all nodes, and only those that the user may read."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from typing import TYPE_CHECKING

from app_framework.olap.cube import Cube
from app_framework.olap.execution.drillthrough import Drillthrough
from app_framework.olap.query import CubeQuery

if TYPE_CHECKING:
    from app_framework.database.model.rows import ArrowBatch
    from app_framework.olap.manager import Queryable
    from app_framework.verify.columns import NaiveColumn
    from app_framework.verify.naive_model import NaiveModel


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
            slices = [{**each, level: member} for each in slices for member in members]
    with ExitStack() as opened:
        for each in slices:
            drillthrough = Drillthrough(
                coordinates={**coordinates, **each},
                columns=[column.drilled for column in columns] or [*model.levels][:1],
                where=where,
                branch=query.branch,
                version=_readable(cube, versions),
                timeout=TIMEOUT_S,
                time_zone=query.time_zone,
            )
            yield from opened.enter_context(cube.drillthrough_sync(drillthrough)).record_batches()


def list_members(cube: Queryable, level: str, versions: Mapping[str, int], query: CubeQuery) -> list[object]:
    """Return the members of a level that have rows, in their order. `query` gives the branch and a measure."""
    version = _readable(cube, versions)
    every = CubeQuery(query.measures[:1], [level], define=query.define, branch=query.branch, version=version)
    return [row[0] for row in cube.query_sync(every).rows]


def _readable(cube: Queryable, versions: Mapping[str, int]) -> Mapping[str, int] | None:
    return None if isinstance(cube, Cube) and cube.outside is not None else versions  # engines keep no versions
