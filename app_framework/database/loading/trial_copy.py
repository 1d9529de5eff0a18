"""A temporary copy of a database file, on which a dry run makes the real start."""

from __future__ import annotations

import shutil
from pathlib import Path

from app_framework._internal.files.disk import size_of
from app_framework.database.engine.duckdb import keep_writers_out
from app_framework.database.errors import DiskFullError


def copy_database(path: Path, copy: Path) -> None:
    """Copy a database file and its log, as far as they exist. The originals are only read.

    Raises:
        DatabaseLockedError: a node has the file open.
        DiskFullError: the copy would not fit.
    """
    log = Path(f"{path}.wal")
    needed = size_of(path) + size_of(log)
    free = shutil.disk_usage(copy.parent).free
    with keep_writers_out(path):
        if needed > free:
            reason = f"its copy needs {needed / 1e6:,.0f} MB, and {free / 1e6:,.0f} MB are free"
            raise DiskFullError(str(path), str(copy.parent), reason)
        # The file goes last, because closing it releases the lock of this process on POSIX systems.
        if log.exists():
            shutil.copyfile(log, f"{copy}.wal")
        if path.exists():
            shutil.copyfile(path, copy)
