"""The files in a folder and in all folders below it."""

from __future__ import annotations

import csv
from collections import Counter, deque
from dataclasses import dataclass
from pathlib import Path

from app_framework.database.lakes.folder import Folder
from app_framework.files.file_names import is_job_file
from app_framework.files.formats import FORMATS, format_of
from app_framework.inference.files.locations import list_entries

FOLDERS_MAX = 2_000
"""The most folders that are searched below one that a user names."""
FILE = "application.yml"
VIEWS_FILE = "views.json"
"""The files of a saved application."""
SAMPLE_BYTES = 65_536
"""The beginning of a `.txt` file, which shows whether it is a table."""


@dataclass(frozen=True, slots=True)
class FolderTree:
    """The files below a folder, without hidden ones, lake tables and the views of applications."""

    files: list[Path]
    unsearched: list[Path]  # the folders beyond `FOLDERS_MAX`

    @classmethod
    def of(cls, root: Path) -> FolderTree:
        """Search the upper folders first, and each only once, however many links lead to it."""
        files: list[Path] = []
        waiting = deque([root])
        visited: set[Path] = set()
        while waiting and len(visited) < FOLDERS_MAX:
            folder = waiting.popleft()
            if folder.resolve() in visited or Folder(folder).find_format():
                continue
            visited.add(folder.resolve())
            files += list_files(folder)
            waiting += sorted(
                entry for entry in list_entries(folder) if entry.is_dir() and not is_job_file([entry.name])
            )
        return cls(files, [*waiting])

    @property
    def readable(self) -> list[Path]:
        """The files whose formats can be read."""
        return [*filter(is_data_file, self.files)]


def is_data_file(file: Path) -> bool:
    """Return whether a file in a folder is read. A `.txt` file may also be notes, or the original of another."""
    if file.suffix.lower() != ".txt":
        return format_of(file.name) is not None
    is_converted = any(file.with_suffix(suffix).exists() for traits in FORMATS.values() for suffix in traits.suffixes)
    return not is_converted and _has_columns(file)


def _has_columns(file: Path) -> bool:
    """Return whether most of the first lines of a text have the same number of cells."""
    try:
        with file.open("rb") as opened:
            start = opened.read(SAMPLE_BYTES)
    except OSError:
        return False
    # Only delimiters matter, which every encoding writes as in ASCII, in UTF-16 beside a zero.
    lines = [line.decode("latin-1").strip(" ") for line in start.replace(b"\0", b"").splitlines() if line.strip()]
    for delimiter in "\t;|,":
        rows = csv.reader((line.lstrip("\t") for line in lines), delimiter=delimiter)
        # In sentences, a space follows each comma.
        widths = Counter(len(row) for row in rows if not all(cell.startswith(" ") for cell in row[1:]))
        if any(count > 1 and 2 * count > len(lines) for count in widths.values()):
            return True
    return False


def list_files(folder: Path) -> list[Path]:
    """Return the files directly in a folder, without the views of an application."""
    files = [entry for entry in list_entries(folder) if entry.is_file()]
    is_application = any(file.name == FILE for file in files)
    return sorted((file for file in files if not (is_application and file.name == VIEWS_FILE)), key=str)
