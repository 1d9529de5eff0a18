"""The files in a folder and in all folders below it."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from pathlib import Path

from app_framework.database.files.formats import format_of
from app_framework.database.files.source_file import is_job_file
from app_framework.database.lakes.folder import Folder
from app_framework.inference.files.locations import list_entries

FOLDERS_MAX = 2_000
"""The most folders that are searched below one that a user names."""
FILE = "application.yml"
VIEWS_FILE = "views.json"
"""The files of a saved application."""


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
        return [file for file in self.files if format_of(file.name)]


def list_files(folder: Path) -> list[Path]:
    """Return the files directly in a folder, without the views of an application."""
    files = [entry for entry in list_entries(folder) if entry.is_file()]
    is_application = any(file.name == FILE for file in files)
    return sorted((file for file in files if not (is_application and file.name == VIEWS_FILE)), key=str)
