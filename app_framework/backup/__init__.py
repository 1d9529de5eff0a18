"""Backups in a folder or an S3 bucket. Each starter that stores data takes part with a `BackupSource`.

repository = BackupRepository(open_storage("/backups/shop"))
print(repository.newest("databases", "Spade"))
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.backup.repository import Backup as Backup, BackupRepository as BackupRepository
    from app_framework.backup.source import BackupContent as BackupContent, BackupSource as BackupSource
    from app_framework.backup.storage import open_storage as open_storage

lazy_exports(
    globals(),
    {
        "app_framework.backup.repository": ["Backup", "BackupRepository"],
        "app_framework.backup.source": ["BackupContent", "BackupSource"],
        "app_framework.backup.storage": ["open_storage"],
    },
)
