"""The errors of distributed cubes that their own node can find before any data cube joins."""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing
from typing import TYPE_CHECKING

from app_framework._internal.installation import MESSAGING, install_command
from app_framework.database.errors import ModelError, ModelProblem
from app_framework.distribution.definition import (
    inherit_rules,
    list_closed_parts,
    list_private_cubes,
    messenger_problems,
    problems_of,
    unruled_data_cubes,
)
from app_framework.distribution.discovery.contribution_validator import Refusal
from app_framework.distribution.discovery.view import Topology
from app_framework.distribution.model.published_model import list_lookup_tables, own_measures
from app_framework.distribution.part_words import reword_problems
from app_framework.distribution.placement.tables import refuse_table
from app_framework.distribution.protocol.contribution import Contribution
from app_framework.errors import near_matches
from app_framework.olap.cube import Cube

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.distribution.data_cube import DataCube
    from app_framework.distribution.definition import DataCubeDefinition, QueryCubeDefinition
    from app_framework.distribution.query_cube import QueryCube
    from app_framework.messaging.messengers import Messengers
    from app_framework.olap.interfaces import Queryable
    from app_framework.security.cube_rules import CubeRules

_logger = logging.getLogger(__name__)


def check_declarations(
    data_cubes: Sequence[DataCubeDefinition],
    query_cubes: Sequence[QueryCubeDefinition],
    placed: Collection[str],
    messengers: Messengers | None,
    rules: CubeRules,
) -> None:
    """Check the declared cubes and the `placed` tables. The cubes with `parts` get the rules of their parts.

    Raises:
        ModelError: they have errors.
    """
    problems = [*problems_of(data_cubes, query_cubes), *messenger_problems([*data_cubes, *query_cubes], messengers)]
    if messengers is None:
        reason = f"the node has no messenger. {MESSAGING} brings one: {install_command(MESSAGING)}"
        problems += [refuse_table(name, reason) for name in placed]
    problems += inherit_rules(query_cubes, rules)
    problems += unruled_data_cubes(data_cubes, query_cubes, rules)
    if problems:
        raise ModelError(reword_problems(problems, query_cubes))
    for sentence in list_closed_parts(query_cubes, rules):
        _logger.warning("%s", sentence)


def check_placed(
    placed: Collection[str], cubes: Mapping[str, Queryable], database: Database | None, *, has_copies: bool
) -> None:
    """Check that the application's own `Database` or `Manager` knows the placement of some tables.

    Raises:
        ModelError: it does not, so a cube would respond with a part of the rows.
    """
    tables = database.tables if database else {}
    bases_of_plain_cubes = {cube.model.joins.base.name for cube in cubes.values() if isinstance(cube, Cube)}
    known = {name for name, table in tables.items() if table.parts} - bases_of_plain_cubes
    if has_copies or not cubes:
        known |= {name for name, table in tables.items() if table.whole_copy}
    if unknown := sorted({*placed} - known):
        reason = "this needs the `Database` and the `Manager` that the framework creates from the configuration"
        raise ModelError([refuse_table(name, reason) for name in unknown])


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
            return [ModelProblem(part.path, joined.code, str(joined), of_key=declared.whole is not None)]
        topology = joined
    with closing(cube.federated_model(topology)) as federated:
        return [*federated.problems]


def _check_lookups(declared: QueryCubeDefinition, tables: Sequence[str]) -> Iterator[ModelProblem]:
    for measure in own_measures(declared.measures, (*declared.path, "measures"), []):
        for name in list_lookup_tables([measure]).difference(tables):
            text = f"the node of a query cube needs the tables of its lookups, and has no table {name!r}."
            yield ModelProblem(measure.path, "UNKNOWN_TABLE", text, near_matches(name, tables), word=name)
