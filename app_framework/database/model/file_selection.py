"""The extension point for a component that decides which of the files of a source belong to its table."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence

from app_framework.database.model.schema import Table
from app_framework.files.load_warning import LoadWarning


class FileSelection(ABC):
    """Narrows the sources of tables before they are loaded, for folders with the files of several tables."""

    @abstractmethod
    def select(self, tables: Sequence[Table]) -> Sequence[Table]:
        """Return the tables, each with the files that belong to it."""

    @abstractmethod
    def receive_warnings(self, table: str, warnings: Sequence[LoadWarning]) -> None:
        """Receive all doubts about the latest load of a table, which are then not logged."""
