"""Defaults of slicing hierarchies with `max`, and what a model's defaults mean for the retention of its tables."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import date
from typing import TYPE_CHECKING

from app_framework.database.model.retention_period import RetentionAnchor
from app_framework.errors import near_matches
from app_framework.olap.model.dimension import MaxDefault
from app_framework.olap.model.reached_tables import tables_behind

if TYPE_CHECKING:
    from app_framework.database.model.schema import TableSchema
    from app_framework.olap.model.cube_model import CubeModel
    from app_framework.olap.model.definition import ConfigurationPath
    from app_framework.olap.model.dimension import Level
    from app_framework.olap.model.expressions import ExpressionReader


def build_max_default(
    document: Mapping[str, object], level: Level, base: TableSchema, reader: ExpressionReader, path: ConfigurationPath
) -> MaxDefault | None:
    """Return the default of a level that is written as a mapping, or report its problem."""
    default = MaxDefault.read(document)
    if default is None:
        reader.add(path, "INVALID_SHAPE", "`default` is a member, or `{max: table.column}`.")
        return None
    path = (*path, "max")
    tables = reader.database.tables
    table = tables.get(default.table)
    if table is None:
        near = near_matches(default.table, tables)
        reader.add(path, "UNKNOWN_TABLE", f"there is no table {default.table!r}.", near, word=default.table)
    elif default.column not in table.columns:
        text = f"table {table.name!r} has no column {default.column!r}."
        reader.add(path, "UNKNOWN_COLUMN", text, near_matches(default.column, table.columns), word=default.column)
    elif (kind := table.columns[default.column].type).family != level.type.family:
        reader.add(path, "TYPE_MISMATCH", f"{default} is {kind.name}, and level {level.name!r} is {level.type.name}.")
    elif table.engine or base.engine:
        text = "`max` needs the rows of the cube and of its table on the node, because an engine has no versions."
        reader.add(path, "NO_ROWS", text)
    elif table.parts and table.name != base.name:
        reader.add(path, "INVALID_PLACEMENT", f"table {table.name!r} is placed, but every node needs all its rows.")
    else:
        return default
    return None


def list_anchors(model: CubeModel) -> Iterator[RetentionAnchor]:
    """Yield the defaults of a cube from which `keep` counts back in its tables."""
    for hierarchy in model.hierarchies:
        default = hierarchy.default
        if isinstance(default, MaxDefault):
            sql = default.write_sql({})
        elif isinstance(default, date):
            sql = f"SELECT CAST('{default.isoformat()}' AS {hierarchy.levels[0].type.sql})"
        else:
            continue
        yield RetentionAnchor(frozenset(tables_behind(model, {})), hierarchy.levels[0].type.family, sql)
