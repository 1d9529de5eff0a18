"""Files with rows that commits have rejected, so that people can correct them."""

from __future__ import annotations

import errno
import itertools
import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote

from app_framework._internal.system.durability import sync_descriptor
from app_framework._internal.tabular.errors import DatabaseError
from app_framework._internal.tabular.row_problems import RejectedRow
from app_framework.database.errors import DiskFullError, RejectsFullError


@dataclass(frozen=True, slots=True)
class Rejects:
    """The folder of rejected rows, with a limit on its size. Users remove the files after correcting the rows."""

    folder: Path  # the folder, created when it is first needed
    bytes_max: int  # the largest total size of the files
    rows_max: int  # the number of rows that one commit may reject

    def write(self, table: str, version: int, rejected: Sequence[RejectedRow]) -> Path:
        """Write rows to a new file ``<folder>/<table>-<version>.ndjson``, flush it to the disk, and return its path.

        If all rows are rejected there is no commit, so the next one has the same version. Its file gets another number.

        Raises:
            RejectsFullError: the files would become too large.
            DatabaseError: the file cannot be written, for example because the disk is full.
        """
        file = self.folder / f"{quote(table, safe=' ')}-{version}.ndjson"
        try:
            self.folder.mkdir(parents=True, exist_ok=True)
            room = self.bytes_max - sum(map(_size, os.scandir(self.folder)))
            for number in itertools.count(2):
                if not file.exists():
                    break
                file = file.with_name(f"{quote(table, safe=' ')}-{version}-{number}.ndjson")
            with file.open("xb") as lines:
                for row in rejected:
                    line = f"{row.line()}\n".encode("utf-8", "backslashreplace")
                    room -= len(line)
                    if room < 0:
                        raise RejectsFullError(str(self.folder), self.bytes_max)
                    lines.write(line)
                lines.flush()
                sync_descriptor(lines.fileno())
        except RejectsFullError:
            file.unlink(missing_ok=True)
            raise
        except OSError as error:
            if error.errno in {errno.ENOSPC, errno.EDQUOT, errno.EFBIG}:
                file.unlink(missing_ok=True)
                raise DiskFullError(str(file), str(self.folder), str(error.strerror)) from error
            raise DatabaseError(str(file), f"rejected rows cannot be kept: {error.strerror}") from error
        return file


def _size(entry: os.DirEntry[str]) -> int:
    """Return the size of a file, 0 if a user has just removed it."""
    try:
        return entry.stat().st_size if entry.is_file() else 0
    except FileNotFoundError:
        return 0
