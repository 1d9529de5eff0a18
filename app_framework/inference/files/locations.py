"""The folders and patterns that a user names, written as in the source of a table."""

from __future__ import annotations

import glob
import re
from pathlib import Path

from app_framework.database.files.source_file import LOCK, is_remote
from app_framework.database.model.source import unescape


def is_pattern(location: str) -> bool:
    """Return whether a location stands for any number of local files."""
    return not is_remote(location) and glob.has_magic(re.sub(r"\[[*?[]\]", "", location))


def is_folder(location: str) -> bool:
    """Return whether a location is one local folder."""
    return not is_remote(location) and not is_pattern(location) and Path(unescape(location)).is_dir()


def list_entries(folder: Path) -> list[Path]:
    """Return the entries of a folder without hidden ones and the lock files of office programs."""
    try:
        return [entry for entry in folder.iterdir() if not entry.name.startswith((LOCK, "."))]
    except PermissionError:
        return []
