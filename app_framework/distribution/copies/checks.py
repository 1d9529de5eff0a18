"""The models that cannot be used with whole copies."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from app_framework.distribution.copies.cube_copies import list_common_nodes
from app_framework.distribution.model.published_model import list_lookup_tables, own_measures
from app_framework.distribution.placement.tables import refuse_table
from app_framework.olap.protected_tables import tables_behind

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.errors import ModelProblem
    from app_framework.distribution.definition import QueryCubeDefinition
    from app_framework.olap.model.cube_model import CubeModel


def check_copied_tables(
    models: Sequence[CubeModel],
    data_cubes: Collection[str],
    query_cubes: Iterable[QueryCubeDefinition],
    database: Database,
) -> Iterator[ModelProblem]:
    """Yield a problem for each cube over whole copies that no single node could answer."""
    tables = {model.name: tables_behind(model, {}) for model in models}
    merged = {*data_cubes, *(model.name for model in models if model.joins.base.parts)}
    for each in query_cubes:
        looked_up = list_lookup_tables(own_measures(each.measures, (), []))
        tables[each.name] = {*looked_up, *(name for cube in each.cubes for name in tables.get(cube, ()))}
        merged |= set() if each.cubes else {each.name}
    for cube, own in tables.items():
        copied = {name: table._copy for name, table in database.tables.items() if table._copy and name in own}
        if copied and cube in merged:
            reason = f"several nodes compute cube {cube!r} together, and each needs its own rows. Remove this placement"
            yield refuse_table(min(copied), reason)
        elif copied and not list_common_nodes(each.nodes for each in copied.values()):
            reason = f"no node has all tables of cube {cube!r} ({', '.join(copied)}). Give them the same `nodes`"
            yield refuse_table(min(copied), reason, "nodes")
