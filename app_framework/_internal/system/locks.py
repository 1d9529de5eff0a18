"""Locks on files, which the operating system releases when their process ends."""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager

CAN_LOCK_FOLDERS = sys.platform != "win32"
_LOCKED_BYTE = 1 << 20
"""The byte that is locked on Windows. Others cannot read a locked byte there, so it lies beyond the content."""


def try_lock(file: int) -> bool:
    """Lock an open file until it is closed. Return False if somebody else holds the lock.

    Raises:
        OSError: the file system or the platform has no locks.
    """
    try:
        if sys.platform == "win32":
            import msvcrt

            os.lseek(file, _LOCKED_BYTE, os.SEEK_SET)
            msvcrt.locking(file, msvcrt.LK_NBLCK, 1)
        else:
            _flock(file, "LOCK_EX", "LOCK_NB")
    except BlockingIOError, PermissionError:
        return False
    return True


def lock_shared(file: int) -> None:
    """Make `try_lock` fail for others until an open file or folder is closed.

    Raises:
        OSError: there are no such locks, as on Windows.
    """
    _flock(file, "LOCK_SH")


@contextmanager
def lock_for_renaming(file: int) -> Iterator[None]:
    """Keep other processes that have a file open from renaming it at the same time. The block may close the file."""
    if sys.platform == "win32":  # an open file cannot be renamed anyway
        yield
    else:
        with os.fdopen(os.dup(file), "ab") as held:
            _flock(held.fileno(), "LOCK_EX")
            try:
                yield
            finally:
                _flock(held.fileno(), "LOCK_UN")


def _flock(file: int, *flags: str) -> None:
    try:
        import fcntl
    except ImportError:
        raise OSError(errno.ENOLCK, "this Python cannot lock files") from None
    if sys.platform != "win32":
        fcntl.flock(file, sum(getattr(fcntl, flag) for flag in flags))
