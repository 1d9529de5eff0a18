"""The interface to other databases that have the rows of tables, or those that are copied into tables."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection, Mapping, Sequence

from app_framework.database.model.schema import Table


class MigrationDue:
    """Published before a start migrates a database that tables may copy. A listener can refuse the start."""


class TableQueries(ABC):
    """The tables with rows of one kind of database. It reports the columns before the tables are created.

    Attributes:
        tables: the names of the tables.
    """

    tables: Collection[str]

    @abstractmethod
    async def columns(self, tables: Sequence[Table]) -> Mapping[str, Mapping[str, str]]:
        """Return the types of columns by name, for each table whose database can be asked now.

        Args:
            tables: the tables, with the types that the configuration declares.

        Raises:
            ModelError: a query has errors, or a type has to be declared.
        """

    def get_unsupported_columns(self, table: str) -> Mapping[str, str]:
        """Return the columns that `columns` has left out, with their types in the other database."""
        return {}
