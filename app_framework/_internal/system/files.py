"""Owners, addresses and renames of files, and pipes with a path."""

from __future__ import annotations

import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

_RENAME_BACKOFF_S = (0.01, 0.05, 0.2, 1.0) if sys.platform == "win32" else ()


def find_user_id() -> int | None:
    """Return the user that owns the files of this process, or None on Windows."""
    if sys.platform == "win32":
        return None
    else:
        return os.geteuid()


def is_own_file(found: os.stat_result) -> bool:
    """Return whether a file belongs to this user. On Windows, every file counts as such."""
    return find_user_id() in (None, found.st_uid)


def read_url_path(path: str) -> Path:
    """Return the file that the decoded path of a ``file:`` address means. It has a slash before a drive of Windows."""
    return Path(path[1:] if path.startswith("/") and Path(path[1:]).drive else path)


def rename_over(source: Path, target: Path) -> None:
    """Put a file in the place of another one. Windows refuses that while a reader or a virus scanner has one open."""
    for delay_s in _RENAME_BACKOFF_S:
        with suppress(PermissionError):
            source.replace(target)
            return
        time.sleep(delay_s)
    source.replace(target)


@contextmanager
def pipe_into(read: Callable[[Path], object]) -> Iterator[IO[bytes]]:
    """Yield a file that a function reads by its path. Except on Windows, it needs no place on the disk."""
    if sys.platform == "win32":
        with tempfile.TemporaryDirectory() as folder:
            with (path := Path(folder, "pipe")).open("wb") as file:
                yield file
            read(path)
    else:
        from concurrent.futures import ThreadPoolExecutor

        reading_end, writing_end = os.pipe()
        with ThreadPoolExecutor(1, thread_name_prefix="read rows") as reader:
            reading = reader.submit(read, Path(f"/dev/fd/{reading_end}"))
            reading.add_done_callback(lambda _: os.close(reading_end))
            with suppress(BrokenPipeError), os.fdopen(writing_end, "wb") as pipe:  # then the reader has failed
                yield pipe
            reading.result()
