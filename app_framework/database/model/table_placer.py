"""The extension point for a component that places tables on the nodes of a cluster."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence

from app_framework.database.model.schema import Table


class TablePlacer(ABC):
    """A component that decides which parts of tables this node stores."""

    @abstractmethod
    def place(self, tables: Sequence[Table]) -> Sequence[Table]:
        """Return the tables, the placed ones with their parts.

        Raises:
            ModelError: a table cannot be placed.
        """
