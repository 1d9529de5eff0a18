"""The folders and patterns that a user names, written as in the source of a table."""

from __future__ import annotations

import glob
import re
from contextlib import suppress
from pathlib import Path

from app_framework.database.model.source import MissingFileError, Source, unescape
from app_framework.files.file_names import LOCK, is_remote
from app_framework.inference.files.file_groups import locate_file


def is_pattern(location: str) -> bool:
    """Return whether a location stands for any number of local files."""
    return not is_remote(location) and glob.has_magic(re.sub(r"\[[*?[]\]", "", location))


def is_folder(location: str) -> bool:
    """Return whether a location is one local folder."""
    return not is_remote(location) and not is_pattern(location) and Path(unescape(location)).is_dir()


def find_root(pattern: str) -> Path:
    """Return the folder below which all files of a pattern are."""
    return next(Path(unescape(str(folder))) for folder in Path(pattern).parents if not is_pattern(str(folder)))


def expand_location(name: str) -> list[str]:
    """Return an address, or the paths of the files that exist for a name."""
    if is_remote(name):
        return [name]
    with suppress(MissingFileError):
        return [locate_file(str(path)) for path in Source("csv", (name,)).resolve()]
    return []


def list_entries(folder: Path) -> list[Path]:
    """Return the entries of a folder without hidden ones and the lock files of office programs."""
    try:
        return [entry for entry in folder.iterdir() if not entry.name.startswith((LOCK, "."))]
    except PermissionError, FileNotFoundError, NotADirectoryError:
        return []
