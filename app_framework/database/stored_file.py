"""The file of the analytic database in the inventory of its node."""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from app_framework._internal.files.damage import describe_corruption, find_loss, quarantine
from app_framework._internal.files.inventory import Inventory, create_file_id
from app_framework._internal.system.terminal import quote_argument
from app_framework.backup.source import UPGRADED
from app_framework.database.database import Database
from app_framework.database.errors import DamagedDatabaseError, DiskFullError, EngineLostError
from app_framework.database.location import ROLE

_logger = logging.getLogger("app_framework.database.database")


def open_listed(
    open_database: Callable[[], Database], path: Path, inventory: Inventory, node: str, *, is_disposable: bool
) -> Database:
    """Open the file that the inventory expects. A lost one is made again only if nothing precious was in it.

    Raises:
        LostFileError: the file is lost, with rows that no source has.
    """
    restore = (
        "move what is left of it away with its .wal file, and run "
        f"'af restore ADDRESS --node {node} --into {quote_argument(path)}'."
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
            is_other = known is not None and not known.is_derived and known.id != database.file_id
            if is_other and database.is_derived and not database.file_id.startswith(UPGRADED):
                database.close()
                damage = "was replaced by a new database without commits"
    if damage:
        inventory.settle_loss(ROLE, path, damage, restore, section="database", is_disposable=is_disposable)
        database = _open_with_id(open_database)
    elif known is not None and known.id == database.file_id and not known.is_derived:
        database.assume_written_rows()
    try:
        _record_origin(database, path, inventory)
    except BaseException:
        database.close()
        raise
    return database


def quarantine_derived(path: Path, inventory: Inventory) -> None:
    """Move a database file away if the inventory says that sources have all its rows.

    Raises:
        DatabaseLockedError: a node has the file open.
    """
    from app_framework.database.engine.duckdb import keep_writers_out

    known = inventory.find(ROLE, path)
    if known is None or not known.is_derived or not path.exists():
        return
    with keep_writers_out(path):  # Windows cannot move the file inside this block
        pass
    inventory.forget(ROLE)  # first, so that the entry never describes the file that takes this place
    _logger.info("%s has no written values, and is moved to %s", path, quarantine(path, path.parent))


def _record_origin(database: Database, path: Path, inventory: Inventory) -> None:
    """List the file in the inventory, and again whenever it becomes precious or stops being so."""
    recorded: bool | None = None

    def record() -> None:
        nonlocal recorded
        if recorded != database.is_derived and inventory.record(
            ROLE, path, database.file_id, is_derived=database.is_derived
        ):
            recorded = database.is_derived

    if database.file_id:
        database.track_origin(record)
        with suppress(DiskFullError, EngineLostError):
            database.submit_commit_job(database.review_origin).result()
        record()


def _open_with_id(open_database: Callable[[], Database]) -> Database:
    database = open_database()
    new_id = (UPGRADED if database.found_version else "") + create_file_id()
    try:
        with suppress(DiskFullError, EngineLostError):  # the next start gives it one
            database.identify_file(new_id)
    except BaseException:
        database.close()
        raise
    return database
