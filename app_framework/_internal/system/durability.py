"""Writes that outlive a power failure. On macOS, `fsync` alone leaves them in the cache of the drive."""

from __future__ import annotations

import errno
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import sqlite3

SQLITE_FULL_SYNC = "PRAGMA fullfsync=ON"
_UNSUPPORTED = (errno.EINVAL, errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY)


def sync(path: Path) -> None:
    """Wait until a file, or the names in a folder, are on the disk. Windows cannot do that for folders."""
    if sys.platform == "win32" and path.is_dir():
        return
    opened = os.open(path, os.O_RDWR if sys.platform == "win32" else os.O_RDONLY)
    try:
        sync_descriptor(opened)
    finally:
        os.close(opened)


def sync_descriptor(file: int) -> None:
    """Wait until what was written to an open file is on the disk."""
    if not try_full_sync(file):
        os.fsync(file)


def try_full_sync(file: int) -> bool:
    """Write a file through the cache of its drive. Return False where there is no separate call for that."""
    try:
        import fcntl
    except ImportError:
        return False
    if sys.platform != "win32" and (command := getattr(fcntl, "F_FULLFSYNC", None)) is not None:
        try:
            fcntl.fcntl(file, command)
        except OSError as error:
            if error.errno not in _UNSUPPORTED:  # as on network drives
                raise
        else:
            return True
    return False


def set_synchronous(connection: sqlite3.Connection, level: str) -> None:
    """Set when SQLite waits for the disk: ``FULL``, ``NORMAL`` or ``OFF``."""
    connection.execute(SQLITE_FULL_SYNC)
    connection.execute(f"PRAGMA synchronous={level}")
