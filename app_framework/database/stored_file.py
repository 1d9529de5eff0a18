"""The file of the analytic database in the inventory of its node."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from app_framework._internal.files.damage import describe_corruption, find_loss
from app_framework._internal.files.inventory import Inventory, create_file_id
from app_framework.backup.source import UPGRADED
from app_framework.database.database import Database
from app_framework.database.errors import DamagedDatabaseError, DiskFullError, EngineLostError
from app_framework.database.versions.version import META

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

ROLE = "database"


def open_listed(open_database: Callable[[], Database], path: Path, inventory: Inventory, node: str) -> Database:
    """Open the file that the inventory expects. A lost one is made again only if sources hold all of its rows.

    Raises:
        LostFileError: the file is lost, with rows that no source has.
    """
    restore = (
        f"move what is left of it away with its .wal file, and run 'af restore ADDRESS --node {node} --into {path}'."
    )
    known = inventory.find(ROLE, path)
    damage = find_loss(path) if known or path.is_file() else ""
    if not damage:
        try:
            database = _open_with_id(open_database)
        except DamagedDatabaseError as error:
            if known is None:  # the path may be that of any other file
                raise
            damage = describe_corruption(error.reason)
        else:
            is_other = known is not None and not known.is_derived and known.id != database._file_id
            if is_other and database._is_derived and not database._file_id.startswith(UPGRADED):
                database.close()
                damage = "was replaced by a new database without commits"
    if damage:
        inventory.settle_loss(ROLE, path, damage, restore)
        database = _open_with_id(open_database)
    elif known is not None and known.id == database._file_id:
        database._is_derived &= known.is_derived

    def record() -> None:
        if (
            inventory.record(ROLE, path, database._file_id, is_derived=database._is_derived)
            and not database._is_derived
        ):
            database._before_commit = None

    if database._file_id:
        database._before_commit = record
        record()
    return database


def _open_with_id(open_database: Callable[[], Database]) -> Database:
    database = open_database()
    new_id = (UPGRADED if database._found_version else "") + create_file_id()

    def identify(cursor: Cursor) -> str:
        cursor.execute(f"CREATE TABLE IF NOT EXISTS {META}.identity AS SELECT '{new_id}' AS id")
        return str(cursor.rows(f"SELECT id FROM {META}.identity")[0][0])  # noqa: S608 (a constant)

    try:
        with suppress(DiskFullError, EngineLostError):  # the next start gives it one
            database._file_id = database._commit_job(identify).result()
    except BaseException:
        database.close()
        raise
    return database
