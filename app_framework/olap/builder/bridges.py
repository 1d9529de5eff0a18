"""Bridge tables: the join by the key that the bridge and the facts both refer to, and the levels in it or behind it."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework.database.errors import ModelProblem
from app_framework.database.expressions.parser import Name
from app_framework.database.model.schema import Reference
from app_framework.errors import near_matches
from app_framework.olap.model.definition import HierarchyDefinition, LevelDefinition
from app_framework.olap.model.dimension import Join, JoinTree
from app_framework.olap.model.expressions import ExpressionReader, RowReader, RowValue

if TYPE_CHECKING:
    from app_framework.database import Database

NO_COMMON_KEY = "NO_COMMON_KEY"


def join_bridge(
    dimension: str, hierarchy: HierarchyDefinition, tree: JoinTree, database: Database
) -> Join | ModelProblem:
    """Return the join with the bridge table of a hierarchy, or the reason why there is none."""
    name = hierarchy.through or ""
    place = (*hierarchy.path, "through")
    table = database.tables.get(name)
    if table is None:
        near = near_matches(name, database.tables)
        return ModelProblem(place, "UNKNOWN_TABLE", f"there is no table {name!r}.", near, word=name)
    ways = _list_ways(name, tree, database)
    if not ways:
        text = f"{name!r} refers to no table that {tree.base.name!r} reaches. Add that key to `database.references`."
        return ModelProblem(place, NO_COMMON_KEY, text)
    if len(ways) > 1:
        keys = " and ".join(f"{way} (as {'.'.join(join.path) or tree.base.name})" for way, join in ways)
        text = f"the key between {tree.base.name!r} and {name!r} is ambiguous: it may be {keys}. A bridge needs one."
        return ModelProblem(place, "INVALID_BRIDGE", text, is_ambiguous=True)
    [(reference, shared)] = ways
    parent = shared
    columns = reference.target_columns
    if (last := shared.reference) and not last.latest and last.target_columns == columns:
        parent = tree.joins[shared.path[:-1]]  # it has the key itself, so the table between them is not read
        columns = last.source_columns
    step = name_bridge(dimension, hierarchy.name)
    link = Reference(parent.table.name, columns, name, reference.source_columns, step)
    return Join((*parent.path, step), table, step, link, is_bridge=True)


def name_bridge(dimension: str, hierarchy: str) -> str:
    """Return the alias of a hierarchy's bridge table. Two hierarchies of one table choose their rows independently."""
    return f"#bridge {dimension}.{hierarchy}"


def _list_ways(bridge: str, tree: JoinTree, database: Database) -> list[tuple[Reference, Join]]:
    """Return the references of a bridge table that lead to a table of the facts, each with its nearest joins."""
    ways = []
    for reference in database.references:
        if reference.source == bridge and not reference.latest:
            joins = [join for join in tree.joins.values() if join.table.name == reference.target and join.has_columns]
            ways += [(reference, join) for join in joins if len(join.path) == min(len(one.path) for one in joins)]
    return ways


def list_referenced(bridge: Join, hierarchy: HierarchyDefinition, database: Database) -> list[Join]:
    """Return the joins of the tables that the levels of a hierarchy read through the references of its bridge."""
    own = JoinTree(bridge.table, database.tables, database.references)
    silent = RowReader(ExpressionReader(database, checks_rows=False), own)  # errors are reported with the level
    values = filter(None, (silent.read(level.text, level.path) for level in hierarchy.levels))
    return [_place_behind(bridge, join) for join in own.needed(path for value in values for path in value.joins)]


def _place_behind(bridge: Join, join: Join) -> Join:
    """Return a join among those that begin at a bridge table as one of the cube."""
    if not join.path:
        return bridge
    alias = ".".join((bridge.alias, *join.path))
    return replace(join, path=(*bridge.path, *join.path), alias=alias, is_behind_bridge=True)


def read_bridged_level(
    level: LevelDefinition, bridge: Join, database: Database, reader: ExpressionReader
) -> RowValue | None:
    """Return the members of a level in a bridge table or behind it, None if there is no such column."""
    own = JoinTree(bridge.table, database.tables, database.references)
    names: list[Name] = []
    paths = set()

    def resolve(parts: tuple[str, ...]) -> Name:
        found, column = own.column(parts)
        join = _place_behind(bridge, found)
        paths.add(join.path)
        names.append(Name((join.path, column.name), (join.alias, column.name), column.type))
        return names[-1]

    expression = reader.read(level.text, resolve, level.path)
    if expression is None:
        return None
    if not names or names[0].type is None:
        reader.add(level.path, "COLUMN_REQUIRED", f"level {level.name!r} reads no column.")
        return None
    return RowValue(expression, expression.sql, names[0].type, frozenset(paths))
