"""Creates and deletes branches of this node's database, for the cube API."""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework.database.database import core_of
from app_framework.olap.cube import Cube
from app_framework.olap.errors import WriteRefusedError

if TYPE_CHECKING:
    from app_framework.client.cube_writes import BranchChange
    from app_framework.database import Database
    from app_framework.olap.manager import Manager


async def change_local_branch(manager: Manager, cube: str, change: BranchChange) -> dict[str, int]:
    """Change a branch through a cube that is not a query cube, and return its version by node."""
    found = manager.cube(cube)
    if not isinstance(found, Cube) or found.outside is not None:
        raise WriteRefusedError(f"Cube {cube!r} has no branches, because its rows are not in the database.", "CONFLICT")
    if manager._is_distributed(cube):
        text = f"Cube {cube!r} is a data cube. Change branches through its query cube, which reaches all nodes."
        raise WriteRefusedError(text, "CONFLICT")
    return {found.node: await apply_change(found.database, change)}


def describe_logging(database: Database, branch: str) -> dict[str, bool]:
    """Return the field of a response that says whether a branch is in the log; nothing for a database without one."""
    log = core_of(database).log
    return {} if log is None else {"logged": log.may_be_logged(branch)}


async def apply_change(database: Database, change: BranchChange) -> int:
    """Create or delete a branch, and return its version."""
    if change.action == "delete":
        return (await database.delete_branch(change.name).wait()).version
    return (await database.create_branch(change.name, follow=change.follow).wait()).version
