"""Sentinel file beside a database file, by which an older copy of the file is recognised.

Log ids and numbers of changes must never be used twice. So a file that was restored from a backup, or copied by hand,
must not go on numbering its changes where the copy was made. The file and its sentinel have the same random text, which
changes while the database is in use. An older copy has an older text.
"""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterable
from pathlib import Path

from app_framework._internal.system.durability import sync_descriptor

SENTINEL_BYTES = 33
"""The length of two texts with a space."""


class FileSentinel:
    """The sentinel of one file.

    Args:
        file: the database file.
        is_durable: whether a change waits for the disk.
    """

    def __init__(self, file: Path, *, is_durable: bool) -> None:
        self.path = file.with_suffix(".mark")
        self._is_durable = is_durable

    def accepts(self, text: str) -> bool:
        """Return whether a file with this text is the newest one."""
        try:
            return bool(text) and text.encode() in self.path.read_bytes()[:SENTINEL_BYTES].split()
        except FileNotFoundError:
            return False

    def write(self, texts: Iterable[str]) -> None:
        """Accept files with these texts only. There are two while the text of the file changes.

        The sentinel is overwritten in place. On a full disk, an emptied one could not be written again, and the file
        would count as an older copy.
        """
        with os.fdopen(os.open(self.path, os.O_WRONLY | os.O_CREAT, 0o644), "wb") as file:
            file.write(" ".join(texts).ljust(SENTINEL_BYTES).encode())
            file.flush()
            if self._is_durable:
                sync_descriptor(file.fileno())

    def remove(self) -> None:
        """Accept no file."""
        self.path.unlink(missing_ok=True)


def new_text() -> str:
    """Return a new random text."""
    return secrets.token_hex(8)
