"""What the reading of files needs of an SQL engine. `app_framework.database.engine.duckdb` provides it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Protocol

from app_framework._internal.tabular.columns import Column
from app_framework._internal.tabular.rows import ArrowStream, Row


class Session(Protocol):
    """Runs one statement at a time, and raises `DatabaseError` if it fails."""

    def execute(self, sql: str, parameters: Sequence[object] = ()) -> None:
        """Run a statement without a result."""

    def rows(self, sql: str, parameters: Sequence[object] = (), rows_max: int | None = None) -> list[Row]:
        """Return all rows of a query."""

    def count(self, sql: str, parameters: Sequence[object] = ()) -> int:
        """Run a statement that changes rows and return their number, or run a query for a single number."""

    def describe(self, sql: str) -> tuple[Column, ...]:
        """Return the columns that a query would have, without running it."""

    def parse(self, sql: str) -> dict[str, object]:
        """Return the syntax tree of a SELECT."""

    def render(self, tree: dict[str, object]) -> str:
        """Return the text of a syntax tree."""

    def lazy_rows(self, sql: str) -> ArrowStream:
        """Return the rows of a query as a stream for another engine."""

    def follow_progress(self) -> Callable[[], float]:
        """Return a function with which any thread can read the share of the running statement that is done."""

    def close(self) -> None:
        """End the session."""


class SessionSource(Protocol):
    """An engine whose SQL can read files."""

    def cursor(self) -> Session:
        """Return a new session."""

    def temporary_folder(self) -> AbstractContextManager[Path]:
        """Provide an empty folder for files that SQL reads."""
