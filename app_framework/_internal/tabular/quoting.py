"""Quoting of names and texts in SQL. All other values are bound as parameters.

Our names stay apart from those of users by these rules:

- Aliases and common table expressions beside a user's table begin with `#`, as no table, level or measure does.
- Temporary and registered tables begin with `##`. They would hide `#T`, which has the rows of a table T.
- A column may have almost any name. Do not add one to `SELECT *` over a user's table, except for `ROW_NUMBER`.
"""

from __future__ import annotations

from collections.abc import Iterable

ROW_NUMBER = "#from"
"""The column with the numbers of incoming rows. No table has this column, because the history reserves its name."""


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
