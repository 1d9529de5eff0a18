"""Creates and deletes branches of this node's database, for the cube API."""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework.database.commits.commit_log import Sender
from app_framework.database.errors import WriteRefusedError
from app_framework.olap.cube import Cube
from app_framework.security.changes import Author, DataChange

if TYPE_CHECKING:
    from app_framework.client.cube_writes import BranchChange
    from app_framework.database import Database
    from app_framework.olap.manager import Manager


async def change_local_branch(
    manager: Manager, cube: str, change: BranchChange, author: Author | None
) -> dict[str, int]:
    """Change a branch through a cube that is not a query cube, and return its version by node."""
    found = manager.cube(cube)
    if not isinstance(found, Cube) or found.outside is not None:
        raise WriteRefusedError(f"Cube {cube!r} has no branches, because its rows are not in the database.", "CONFLICT")
    if manager.is_distributed(cube):
        text = f"Cube {cube!r} is a data cube. Change branches through its query cube, which reaches all nodes."
        raise WriteRefusedError(text, "CONFLICT")
    sender = Sender(author.principal, author.is_direct) if author else None
    if change.action == "delete":
        pending = found.database.delete_branch(change.name, sender)
    else:
        pending = found.database.create_branch(change.name, None, follow=change.follow, sender=sender)
    return {found.node: (await pending.wait()).version}


def describe_change(change: BranchChange, cube: str = "") -> DataChange:
    """Return the change of a branch as rules see it."""
    return DataChange("create-branch" if change.action == "create" else "delete-branch", change.name, cube=cube)


def describe_logging(database: Database, branch: str) -> dict[str, bool]:
    """Return the field of a response that says whether a branch is in the log; nothing for a database without one."""
    log = database.log
    return {} if log is None else {"logged": log.may_be_logged(branch)}
