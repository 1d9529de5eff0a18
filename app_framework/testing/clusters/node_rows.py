"""The rows of the nodes of a cluster, from which its oracle is made."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from app_framework.boot import ApplicationContext
from app_framework.database.model.parts import PART
from app_framework.database.model.schema import TableSchema
from app_framework.olap.model.definition import AggregatesDefinition
from app_framework.testing.clusters.status import find_component
from app_framework.testing.nodes.distribution_oracle import (
    CubeRows,
    choose_application,
    read_cube_rows,
    unite_rows,
)

_WHOLE = 0
"""The number of the only part of a table that is not divided."""


@dataclass(frozen=True, slots=True)
class NodeCube:
    """A cube of one node, with its rows there. Real nodes send it to the test as a pickle."""

    rows: CubeRows
    application: str  # empty if it is no data cube
    parts: tuple[int, ...] | None  # the parts of its base table that the node stores; None if the table is not placed

    @property
    def name(self) -> str:
        """The name by which a test selects it."""
        return self.application or self.rows.definition.name


@dataclass(frozen=True, slots=True)
class NodeRows:
    """The cubes of one node that have their rows in its database."""

    cubes: Sequence[NodeCube]
    overlapping: Mapping[str, Sequence[str]]  # by application, the levels whose members its query cubes allow twice


def read_node_rows(context: ApplicationContext, branch: str) -> NodeRows:
    """Return the rows of a running application. This blocks, so it needs a thread."""
    manager = find_component(context, "manager")
    distribution = find_component(context, "distribution")
    data_cubes = distribution.data_cubes if distribution else {}
    cubes: list[NodeCube] = []
    if manager:
        for name in manager.unrestricted().cubes:
            cube = manager.unrestricted().find_local(name)
            data = data_cubes.get(name)
            if cube is None or cube.outside is not None or (data is not None and data.state != "joined"):
                continue
            declared = cube.model.definition
            dimensions = tuple(dimension for dimension in declared.dimensions if dimension.name != PART)
            definition = replace(declared, dimensions=dimensions, aggregates=AggregatesDefinition())
            masks = data.masks if data else {}
            if cubes:  # all cubes of a node have the same database
                rows = replace(cubes[0].rows, definition=definition, masks=masks)
            else:
                rows = read_cube_rows(definition, cube.database, masks, branch)
            parts = _list_stored_parts(cube.database.tables[definition.base])
            cubes.append(NodeCube(rows, data.application if data else "", parts))
    query_cubes = (
        [query_cube for query_cube in distribution.query_cubes.values() if query_cube.data_overlap]
        if distribution
        else []
    )
    return NodeRows(
        cubes, {name: tuple(levels) for query_cube in query_cubes for name, levels in query_cube.applications.items()}
    )


def unite_node_rows(nodes: Sequence[NodeRows], name: str) -> CubeRows:
    """Return all rows of an application or a cube, each once.

    Args:
        nodes: the rows of the running nodes.
        name: the application of data cubes, or any other cube. It may be empty if only one of them is distributed.

    Raises:
        ValueError: if the name selects none, or a cube that is not distributed and has other rows on each node.
    """
    cubes = [cube for node in nodes for cube in node.cubes]
    distributed = {cube.name for cube in cubes if cube.application or cube.parts is not None}
    name = choose_application(name, distributed if distributed and not name else {cube.name for cube in cubes})
    if data_cubes := [cube.rows for cube in cubes if cube.application == name]:
        return unite_rows(data_cubes, {level for node in nodes for level in node.overlapping.get(name, ())})
    cubes = [cube for cube in cubes if cube.name == name]
    first = cubes[0].rows
    base = cubes[0].rows.definition.base
    if name not in distributed:
        if len({tuple(sorted(map(repr, cube.rows.rows[base]))) for cube in cubes}) > 1:
            raise ValueError(
                f"cube {name!r} has other rows on each node. Name it in `distribution.data-cubes`, or its table in "
                "`distribution.placement`"
            )
        return unite_rows([first])
    shares = []
    counted = set[int]()
    for cube in cubes:
        parts = {*(cube.parts or ())} - counted
        counted |= parts
        own = [row for row in cube.rows.rows[base] if row.get(PART, _WHOLE) in parts]
        shares.append(replace(cube.rows, rows={**cube.rows.rows, base: own}))
    return unite_rows(shares)


def _list_stored_parts(table: TableSchema) -> tuple[int, ...] | None:
    if table.parts:
        return table.parts.own
    if (copy := table.whole_copy) is None:
        return None
    return (_WHOLE,) if copy.is_stored else ()
