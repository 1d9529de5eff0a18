"""Databases that generated tests fill again and again, because opening one takes longer than a query."""

from __future__ import annotations

import atexit
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from app_framework.database import Condition, Database, Delete, Insert, Table


class SharedDatabases:
    """Databases with the same tables. Each is used by one block at a time.

    Args:
        columns: the columns of each table with their types.
        references: the references between the tables.
    """

    def __init__(self, columns: Mapping[str, Mapping[str, str]], references: Sequence[str] = ()) -> None:
        self._columns, self._references = columns, references
        self._idle: list[Database] = []

    @contextmanager
    def filled(self, rows: Mapping[str, Sequence[Mapping[str, Any]]]) -> Iterator[Database]:
        """Return a database with exactly these rows."""
        database = self._idle.pop() if self._idle else self._opened()
        everything = [Delete(name, Condition("true")) for name in self._columns]
        database.commit([*everything, *(Insert(name, found) for name, found in rows.items() if found)])
        try:
            yield database
        except BaseException:  # shrinking an example repeats its failure thousands of times
            atexit.unregister(database.close)
            database.close()
            raise
        self._idle.append(database)

    def _opened(self) -> Database:
        tables = [Table(name, columns=columns) for name, columns in self._columns.items()]
        database = Database.open(tables=tables, references=self._references, inline=True)
        atexit.register(database.close)
        return database
