"""Names of document databases and keyed tables."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import TypedDict

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,62}\Z")
"""The names that databases and tables can have."""


def check_names[Named: Mapping[str, object]](declared: Named, kind: str) -> Named:
    """Return what is declared by name. A wrong name would be refused later, again and again.

    Raises:
        ValueError: a database or table cannot have a name.
    """
    for name in declared:
        if not NAME.match(name):
            raise ValueError(explain_name(name, kind))
    return declared


def explain_name(name: str, kind: str) -> str:
    """Return why `NAME` refuses the name of a database or table, or of something that belongs to it."""
    return f"{name!r} is not a valid {kind} name: use 1 to 63 letters, digits, '-' and '_'"


class DeletedName(TypedDict):
    """The name of something that was deleted."""

    deleted: str
