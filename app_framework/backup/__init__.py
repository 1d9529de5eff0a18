"""Backups in a folder or an S3 bucket. Each starter that stores data takes part with a `BackupSource`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.backup.source import BackupContent as BackupContent, BackupSource as BackupSource

lazy_exports(
    globals(),
    {
        "app_framework.backup.source": ["BackupContent", "BackupSource"],
    },
)
