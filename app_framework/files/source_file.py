"""A file before it is read. Most starts load Parquet files and need nothing else of this package."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from app_framework.files.file_names import (
    FolderValues,
)

if TYPE_CHECKING:
    from app_framework.files.remote import RemoteFile


@dataclass(frozen=True, slots=True)
class SourceFile:
    """A file to be read."""

    path: Path  # the file
    name: str  # the name for messages
    folder: FolderValues = field(default_factory=dict)
    # The remote file that has to be fetched first; None for a local file.
    remote: RemoteFile | None = None
    label: str = ""  # its value in the file column of its table; empty if there is no such column
