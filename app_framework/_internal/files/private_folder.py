"""Folders for data that other users of the machine cannot read."""

from __future__ import annotations

from pathlib import Path

DATA_ROOT = ".app"
"""The folder in a project that has the default data folders."""


def create_private_folder(folder: Path) -> list[Path]:
    """Create a folder for data that only its owner can enter. One that exists keeps its mode.

    Returns:
        the folders that were missing, the innermost first.
    """
    missing = [path for path in (folder, *folder.parents) if not path.exists()]
    for path in reversed(missing):
        is_private = path == folder or path.name == DATA_ROOT  # other parents may be shared with other users
        path.mkdir(mode=0o700 if is_private else 0o777, exist_ok=True)
    return missing
