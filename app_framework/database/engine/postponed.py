"""Statements that run when their effect is first needed. Many databases in memory never need their ledger."""

from __future__ import annotations

import threading
from collections.abc import Sequence
from contextlib import closing
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Engine


class PostponedStatements:
    """Collects statements, and runs them once in one transaction."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._statements: list[tuple[str, Sequence[object]]] = []
        self._lock = threading.Lock()

    def add(self, sql: str, parameters: Sequence[object] = ()) -> None:
        """Add a statement without a result, before any thread calls `run`."""
        self._statements.append((sql, parameters))

    def run(self) -> None:
        """Run the statements unless that is done. Only transactions that begin afterwards see their effect."""
        with self._lock:
            if self._statements:
                # On the cursor of a job, an interrupt could report a failure although the commit was made.
                with closing(self._engine.cursor()) as cursor, cursor.transaction():
                    for sql, parameters in self._statements:
                        cursor.execute(sql, parameters)
                self._statements = []
