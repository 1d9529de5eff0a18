"""Quoting of names and texts in SQL. All other values are bound as parameters."""

from __future__ import annotations

from collections.abc import Iterable


def quote(name: str) -> str:
    """Return a name as an SQL identifier.

    >>> print(quote('the "best"  one'))
    "the ""best""  one"
    """
    return '"' + name.replace('"', '""') + '"'


def literal(text: str) -> str:
    """Return a text as an SQL string.

    >>> literal("it's")
    "'it''s'"
    """
    return "'" + text.replace("'", "''") + "'"


def literal_or_null(text: str | None) -> str:
    """Return a text that may be missing as an SQL string."""
    return "CAST(NULL AS VARCHAR)" if text is None else literal(text)


def names(columns: Iterable[str]) -> str:
    """Return names as an SQL list of identifiers."""
    return ", ".join(quote(column) for column in columns)
