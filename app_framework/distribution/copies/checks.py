"""The models that cannot be used with whole copies, or with local tables."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from app_framework.database.errors import ModelProblem
from app_framework.distribution.copies.cube_copies import list_common_nodes
from app_framework.distribution.model.published_model import list_lookup_tables, own_measures
from app_framework.distribution.placement.tables import refuse_table
from app_framework.errors import near_matches
from app_framework.olap.model.reached_tables import tables_behind

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.distribution.definition import QueryCubeDefinition
    from app_framework.olap.model.cube_model import CubeModel


def check_copied_tables(
    models: Sequence[CubeModel],
    data_cubes: Collection[str],
    query_cubes: Collection[QueryCubeDefinition],
    database: Database,
) -> Iterator[ModelProblem]:
    """Yield a problem for each cube over whole copies that no single node could answer."""
    merged = {*data_cubes, *(model.name for model in models if model.joins.base.parts)}
    merged |= {cube.name for cube in query_cubes if not cube.cubes}
    for cube, own in _list_tables(models, query_cubes).items():
        copied = {name: copy for name, table in database.tables.items() if name in own and (copy := table.whole_copy)}
        if copied and cube in merged:
            reason = f"several nodes compute cube {cube!r} together, and each needs its own rows. Remove this placement"
            yield refuse_table(min(copied), reason)
        elif copied and not list_common_nodes(table_copy.nodes for table_copy in copied.values()):
            reason = f"no node has all tables of cube {cube!r} ({', '.join(copied)}). Give them the same `nodes`"
            yield refuse_table(min(copied), reason, "nodes")


def check_local_tables(
    local: Sequence[str], models: Sequence[CubeModel], query_cubes: Collection[QueryCubeDefinition], database: Database
) -> Iterator[ModelProblem]:
    """Yield a problem for each name in `distribution.local-tables` that cannot be the table of a single node."""
    placed = {name for name, table in database.tables.items() if table.placement}
    for position, name in enumerate(local):
        path = ("distribution", "local-tables", position)
        cubes = [cube for cube, own in _list_tables(models, query_cubes).items() if name in own and placed & {*own}]
        if name not in database.tables:
            yield ModelProblem(
                path, "UNKNOWN_TABLE", f"there is no table {name!r}.", near_matches(name, database.tables)
            )
        elif name in placed:
            yield ModelProblem(path, "CONFLICTING_KEYS", f"table {name!r} cannot be local, because it has a placement.")
        elif cubes:
            text = f"table {name!r} cannot be local, because other nodes may answer for cube {cubes[0]!r}."
            yield ModelProblem(path, "CONFLICTING_KEYS", text)


def _list_tables(
    models: Sequence[CubeModel], query_cubes: Collection[QueryCubeDefinition]
) -> Mapping[str, Collection[str]]:
    """Return the tables of this node that each cube reads."""
    tables: dict[str, Collection[str]] = {model.name: tables_behind(model, {}) for model in models}
    for query_cube in query_cubes:
        looked_up = list_lookup_tables(own_measures(query_cube.measures, (), []))
        tables[query_cube.name] = {*looked_up, *(name for cube in query_cube.cubes for name in tables.get(cube, ()))}
    return tables
