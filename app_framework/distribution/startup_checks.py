"""The errors of a query cube that its own node can find before any data cube joins."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing
from typing import TYPE_CHECKING

from app_framework.database.errors import ModelProblem
from app_framework.distribution.definition import list_private_cubes
from app_framework.distribution.discovery.view import Topology
from app_framework.distribution.model.published_model import list_lookup_tables, own_measures
from app_framework.distribution.placement.tables import refuse_table
from app_framework.distribution.protocol.contribution import Contribution, Refusal
from app_framework.errors import near_matches

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.distribution.data_cube import DataCube
    from app_framework.distribution.definition import QueryCubeDefinition
    from app_framework.distribution.query_cube import QueryCube


def check_query_cube(
    declared: QueryCubeDefinition, cube: QueryCube, own: Sequence[DataCube], database: Database | None
) -> list[ModelProblem]:
    """Return the lookups of tables that the node lacks, and all that keeps its `own` cubes from being one."""
    problems = [*_check_lookups(declared, [*database.tables] if database else [])]
    if database is not None:
        placed = [name for name in sorted(cube.looked_up & database.tables.keys()) if database.tables[name].parts]
        problems += [refuse_table(name, f"query cube {cube.name!r} looks it up") for name in placed]
    if problems or not own:
        return problems
    topology = Topology.of(cube.name, cube.applications)
    for data_cube, part in zip(own, list_private_cubes(declared), strict=True):
        joined = topology.joined(Contribution(data_cube.id, data_cube.application, data_cube.published_model, "", 0))
        if isinstance(joined, Refusal):
            return [ModelProblem(part.path, joined.code, str(joined), of_key=declared._whole is not None)]
        topology = joined
    with closing(cube.federated_model(topology)) as federated:
        return [*federated.problems]


def _check_lookups(declared: QueryCubeDefinition, tables: Sequence[str]) -> Iterator[ModelProblem]:
    for measure in own_measures(declared.measures, (*declared.path, "measures"), []):
        for name in list_lookup_tables([measure]).difference(tables):
            text = f"the node of a query cube needs the tables of its lookups, and has no table {name!r}."
            yield ModelProblem(measure.path, "UNKNOWN_TABLE", text, near_matches(name, tables), word=name)
