"""Backups in a folder or an S3 bucket. Each starter that stores data takes part with a `BackupSource`."""

from app_framework._internal.lazy_exports import export_from_stub

export_from_stub(globals())
