"""The remarks on the rows and values of files that a load has read."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Literal

from app_framework.files.file_doubt import FileDoubt

_logger = logging.getLogger("app_framework.database.table_loader")

LoadWarningKind = Literal["doubtful-row", "skipped", "text-column", "float-column", "lake-files"]


@dataclass(frozen=True, slots=True)
class LoadWarning:
    """A remark on some files."""

    kind: LoadWarningKind
    text: str  # with its advice
    facts: tuple[str, ...]  # the files, lines, columns and values that it is about
    column: str = ""
    doubt: FileDoubt | None = None  # the question that the listener of the load must ask before it shows a number


LoadListener = Callable[[str, Sequence[LoadWarning]], None]
"""Receives the name of a table and all warnings about its latest load."""


def log_load_warnings(table: str, warnings: Iterable[LoadWarning]) -> None:
    """Log the warnings about the files of a table."""
    for warning in warnings:
        _logger.warning("table %s: %s", table, warning.text)
