"""Temporary tables of the framework, in memory beside the database. They can be computed again when they are lost."""

from __future__ import annotations

import threading
from dataclasses import dataclass
from itertools import count
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

CATALOG = "#scratch"
ATTACH_SCRATCH = f"ATTACH ':memory:' AS {quote(CATALOG)}"


@dataclass(frozen=True, slots=True)
class ScratchTable:
    """The name of a new temporary table, and the version from which it can be made."""

    name: str  # the name of the table, as SQL
    version: int  # the newest version, in which the tables of the model are read


class Scratch:
    """A catalog in memory that all cursors of an engine share. It is created with the first table.

    A transaction can read the tables of the model and write here, so the new table has the data of one version.
    """

    def __init__(self) -> None:
        self._numbers = count(1)
        self._lock = threading.Lock()
        self._attached = False

    def forget(self) -> None:
        """Start with a new catalog after the engine was opened again. Names are not reused."""
        self._attached = False

    def new_table(self, cursor: Cursor) -> str:
        """Return the name, as SQL, for a new table. Do not call this inside a transaction."""
        with self._lock:
            if not self._attached:
                cursor.execute(ATTACH_SCRATCH)
                self._attached = True
            return f"{quote(CATALOG)}.main.{quote(f'#{next(self._numbers)}')}"
