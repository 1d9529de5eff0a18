"""The tables that a user can change in a scenario of a cube, and why others cannot be changed."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from app_framework.database import Database, TableSchema
from app_framework.olap import Manager
from app_framework.olap.cube import Cube
from app_framework.olap.model.reached_tables import list_looked_up, tables_behind
from app_framework.web.access import AccessCheck


@dataclass(frozen=True, slots=True)
class PlanningTable:
    """A table behind a cube, whose rows the user may read."""

    database: Database
    schema: TableSchema
    facts_of: tuple[str, ...]  # the cube or the parts whose cells count its rows
    is_looked_up: bool  # whether measures read parameters from it
    obstacle: str  # why the user cannot change it here; empty if they can


def list_tables(manager: Manager, cube: str, access: AccessCheck) -> dict[str, PlanningTable]:
    """Return the tables of a cube by name. There are none for a user whom a cube rule restricts."""
    if access.is_restricted or manager.restricts(cube) or not access.may("POST", f"/cubes/{cube}/drillthrough"):
        return {}
    parts = [*_find_parts(manager, cube)]
    tables = {}
    for part in parts:
        has_other_nodes = manager.find_forwarder(part.name) is not None
        for name in sorted(tables_behind(part.model, {})):
            if access.may("GET", f"/database/tables/{name}/rows"):
                schema = part.database.tables[name]
                tables[name] = PlanningTable(
                    part.database,
                    schema,
                    facts_of=tuple(other.name for other in parts if other.model.joins.base.name == name),
                    is_looked_up=name in list_looked_up(part.model.measures.values()),
                    obstacle=_find_obstacle(schema, access, has_other_nodes=has_other_nodes),
                )
    return tables


def list_readable(manager: Manager, access: AccessCheck) -> set[str]:
    """Return the tables that a review may show. A scenario can have changes behind any cube."""
    cubes = filter(access.sees_cube, manager.cubes)
    return {name for cube in cubes for name in list_tables(manager, cube, access)}


def may_plan(manager: Manager, cube: str, access: AccessCheck) -> bool:
    """Return whether the page of a cube offers scenarios to a user."""
    if not access.may("POST", f"/studio/cubes/{cube}/scenarios"):
        return False
    return any(not table.obstacle for table in list_tables(manager, cube, access).values())


def _find_parts(manager: Manager, cube: str) -> Iterator[Cube]:
    """Yield the cubes over this node's database that have the rows of a cube. A declared query cube has none."""
    if manager.is_distributed(cube):  # its branches belong to all nodes of its query cube
        return
    parts = None if manager.find_local(cube) else manager.describe(cube).get("parts")
    for name in parts if isinstance(parts, list | tuple) else [cube]:
        found = manager.find_local(name)
        if found is not None and found.outside is None:
            yield found


def _find_obstacle(table: TableSchema, access: AccessCheck, *, has_other_nodes: bool) -> str:
    if not access.may("POST", f"/database/tables/{table.name}/rows"):
        return f"You have no right to change table {table.name!r}."
    if not table.is_logged and (has_other_nodes or table.placement):
        return f"Table {table.name!r} has no log, so no approval could change it on all nodes."
    if table.is_elsewhere:
        return f"This node has no copy of table {table.name!r}. Open the Studio on a node that has one."
    for column in table.columns.values():
        if column.type.family == "other":
            return f"Column {column.name!r} of table {table.name!r} has a type that only files can load."
    return ""
