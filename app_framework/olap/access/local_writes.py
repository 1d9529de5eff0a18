"""The check of writes through a cube that is not distributed, for HTTP and for components."""

from __future__ import annotations

from app_framework.database.errors import UnknownTableError, WriteRefusedError
from app_framework.errors import near_matches
from app_framework.olap.cube import Cube
from app_framework.olap.manager import Manager
from app_framework.olap.model.reached_tables import tables_behind


def check_local_write(manager: Manager, cube: str, table: str, node: str | None) -> Cube:
    """Return a cube that is not a query cube, if a write to one of its tables can be committed on this node."""
    found = manager.cube(cube)
    if not isinstance(found, Cube):
        raise WriteRefusedError(f"Cube {cube!r} has no tables that can be changed.", "CONFLICT")
    if manager.is_distributed(cube):
        text = f"Cube {cube!r} is a data cube. Write through its query cube, which sends each row to its node."
        raise WriteRefusedError(text, "CONFLICT")
    if table not in (tables := tables_behind(found.model, {})):
        raise UnknownTableError(table, near_matches(table, sorted(tables)))
    if node not in (None, found.node):
        raise WriteRefusedError(f"Table {table!r} is not on a node {node!r}, but on {found.node}.")
    return found
