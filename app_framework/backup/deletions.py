"""Sentinel files beside the last backup of a deleted database or table, so that a restore of everything skips it.

databases/Spade/deleted-INSTALLATION-2026-12-22T22-43-00.000Z-full/manifest.json

A sentinel names its installation, because a trial restore must not hide anything of the original.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Collection
from datetime import datetime

from app_framework._internal.system.terminal import quote_argument
from app_framework.backup.choice import list_installations
from app_framework.backup.errors import BackupAddressError, DamagedBackupError
from app_framework.backup.repository import REPLICATED, BackupItem, BackupRepository
from app_framework.backup.storage import MANIFEST
from app_framework.errors import plain_words


def mark_deleted(
    repository: BackupRepository, present: Collection[BackupItem], deleted: Collection[str], now: datetime
) -> None:
    """Mark the items that users have deleted.

    Args:
        repository: the backups, opened for an installation.
        present: the items that it has now.
        deleted: the ids of its deleted databases and tables.
        now: the time.
    """
    if (writer := repository.writer) is None or not deleted:
        return
    stored = {(kind, name) for kind in REPLICATED for name in repository.storage.folders(kind)}
    for item in sorted(stored - {*present}):
        newest = repository.newest(*item)
        if newest is not None and newest.position.get("id") not in deleted:
            continue  # it may be lost
        if newest is None and writer.restored_from:  # restored under a new id, and deleted before its first backup
            newest = _select_predecessors(repository, writer.restored_from).newest(*item)
        if newest is not None:
            _write_sentinel(repository, _locate_sentinel(item, writer.id, newest.id), now)


def explain_deletion(repository: BackupRepository, item: BackupItem, until: datetime | None = None) -> str:
    """Return why a restore of everything, as of some time, leaves an item out; empty if it does not."""
    for backup_id in repository.ids(*item, until=until)[-1:]:
        for installation in repository.lineage or ():
            sentinel = _locate_sentinel(item, installation, backup_id)
            if (data := repository.storage.read(f"{sentinel}/{MANIFEST}")) is None:
                continue
            try:
                is_deleted = until is None or datetime.fromisoformat(json.loads(data)["time"]) <= until
            except ValueError, TypeError, KeyError:
                raise DamagedBackupError(sentinel, f"{MANIFEST} cannot be read") from None
            if is_deleted:
                command = (
                    f"af restore {quote_argument(repository.storage.address)} --database {quote_argument(item[1])}"
                )
                return f"{'/'.join(item)} is not restored, because it was deleted. To get it back, run: {command}"
    return ""


def _select_predecessors(repository: BackupRepository, fingerprint: str) -> BackupRepository:
    found = list_installations(BackupRepository(repository.storage))
    return repository.select(
        next((installation.lineage for installation in found if installation.fingerprint == fingerprint), ())
    )


def _locate_sentinel(item: BackupItem, installation: str, backup_id: str) -> str:
    return f"{'/'.join(item)}/deleted-{installation}-{backup_id}"


def _write_sentinel(repository: BackupRepository, sentinel: str, now: datetime) -> None:
    storage = repository.storage
    if storage.read(f"{sentinel}/{MANIFEST}") is not None:
        return
    folder = storage.working_folder(sentinel.rpartition("/")[0])
    try:
        (folder / MANIFEST).write_bytes(json.dumps({"time": now.isoformat()}).encode())
        storage.commit(folder, sentinel)
    except OSError as error:
        if storage.read(f"{sentinel}/{MANIFEST}") is None:  # else another node was quicker
            raise BackupAddressError(storage.address, plain_words(error)) from None
    finally:
        shutil.rmtree(folder, ignore_errors=True)
