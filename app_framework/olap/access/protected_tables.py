"""The cubes without rules that would show the rows of a cube with rules."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from app_framework.database.errors import ModelProblem
from app_framework.files.file_names import is_remote
from app_framework.olap.model.cube_model import AggregateMeasure, CubeModel
from app_framework.olap.model.reached_tables import Origins, add_copies, list_looked_up, tables_behind

if TYPE_CHECKING:
    from app_framework.database.model.schema import Table
    from app_framework.database.properties import DatabaseProperties


def table_origins(properties: DatabaseProperties, tables: Iterable[Table]) -> Origins:
    """Return the origins of the tables of the configuration and of beans."""
    found = {}
    for table in tables:
        if (files := table.source) is not None:
            part = [files.settings.path, files.settings.range, files.settings.sheet]
            places = (file if is_remote(file) else Path(file).resolve() for file in files.files)
            found[table.name] = {f"{files.format} {part} {place}" for place in places}
        elif table.name in properties.tables and (source := properties.tables[table.name].source):
            found[table.name] = {str([source.documents, source.engine, source.table, source.database, source.sql])}
    return found


def unruled_cubes(
    model: CubeModel, hidden: Collection[str], others: Sequence[CubeModel], origins: Origins
) -> Iterator[tuple[str, ModelProblem]]:
    """Yield the name of each cube without rules that shows data of a cube with rules, and its problem.

    Both may refer to a table that only describes their rows, such as a calendar, unless something in it is hidden.

    Args:
        model: the cube with rules.
        hidden: the full names of its levels, and the names of its measures, that some rule hides.
        others: the cubes without rules.
        origins: the origins of the tables.
    """
    aggregates = [measure for measure in model.measures.values() if isinstance(measure, AggregateMeasure)]
    paths = {(), *(path for measure in aggregates for path, _ in measure.columns)}
    paths |= {path for level in model.levels if level.full_name in hidden for path in level.joins}
    facts = {model.joins.joins[path].table.name for path in paths}
    facts |= list_looked_up(measure for name, measure in model.measures.items() if name in hidden)
    described = {model.joins.joins[path].table.name for level in model.levels for path in level.joins}
    described |= list_looked_up(model.measures.values())
    for other in others:
        shared = tables_behind(other, origins) & facts or add_copies({other.joins.base.name}, origins) & described
        if shared:
            table = min(shared)
            copy = "" if table in tables_behind(other, {}) else "a table with the same source as "
            text = (
                f"cube {other.name!r} has no rules, but it reaches {copy}the table {table!r}, which the rules of cube"
                f" {model.name!r} protect. Write rules for {other.name!r}. To show it to everybody with a login:"
                f" {{cube: {other.name}, groups: '*'}}."
            )
            yield other.name, ModelProblem(("security", "cube-rules"), "UNRESTRICTED_CUBE", text)
