"""Transfers rows from one engine to another without changing their types."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote

if TYPE_CHECKING:
    from app_framework._internal.tabular.sessions import Session
    from app_framework.database.engine.duckdb import Cursor

SENT_AS_TEXT = ("HUGEINT", "UHUGEINT", "UUID")
"""Types that Arrow does not have. They are sent as text and converted back, like ENUM types."""


@contextmanager
def transferred(query: str, source: Session, target: Cursor, name: str) -> Iterator[str]:
    """Let a cursor of another engine read the result of a query.

    Args:
        query: the query.
        source: the cursor that runs it.
        target: the cursor that reads the rows.
        name: the name of the rows for `target`.

    Yields:
        The query with which `target` reads them.
    """
    types = {quote(column.name): column.type for column in source.describe(query)}
    as_text = {key for key, kind in types.items() if kind.members or kind.sql.removesuffix("[]") in SENT_AS_TEXT}
    sent = ", ".join(f"CAST({key} AS VARCHAR) AS {key}" if key in as_text else key for key in types)
    read = ", ".join(f"CAST({key} AS {types[key].sql}) AS {key}" if key in as_text else key for key in types)
    with target.registered(name, source.lazy_rows(f"SELECT {sent} FROM ({query})")):
        yield f"SELECT {read} FROM {quote(name)}"
