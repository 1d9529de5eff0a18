"""The doubts about the rows and values of files that a load has read all the same."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Literal

from app_framework.database.model.file_doubt import FileDoubt

_logger = logging.getLogger("app_framework.database.table_loader")

LoadWarningKind = Literal["doubtful-row", "doubtful-notation", "text-column", "float-column", "rounded", "lake-files"]


@dataclass(frozen=True, slots=True)
class LoadWarning:
    """A doubt about some files."""

    kind: LoadWarningKind
    text: str  # with its advice
    facts: tuple[str, ...]  # the files, lines, columns and values that it is about
    column: str = ""
    doubt: FileDoubt | None = None  # the question that the listener of the load must ask before it shows a number


LoadListener = Callable[[str, Sequence[LoadWarning]], None]
"""Receives the name of a table and all doubts about its latest load."""


def log_load_warnings(table: str, warnings: Iterable[LoadWarning]) -> None:
    """Log the doubts about the files of a table."""
    for warning in warnings:
        _logger.warning("table %s: %s", table, warning.text)
