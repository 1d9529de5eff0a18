"""The error for files that cannot be read, with the place, the reason and the advice."""

from __future__ import annotations

from collections.abc import Iterable

from app_framework._internal.text.yaml_text import flow
from app_framework.errors import UserError

NAMED_MAX = 5
"""The most files that one message names."""


class FileRefusedError(UserError):
    """Raised when a file cannot be read, or is ambiguous.

    Attributes:
        file: the name of the file, as messages show it.
        line: the number of the line, from 1; 0 if the problem does not concern one line.
        column: the name of the column; empty if the problem does not concern one column.
        reason: the problem.
        advice: the solution, as a sentence; empty if the file itself must be corrected. Settings in it are written as
            `setting` writes them, with "and" between those that belong together. Commands turn them into options.
    """

    def __init__(self, reason: str, *, file: str = "", line: int = 0, column: str = "", advice: str = "") -> None:
        super().__init__(reason)
        self.file = file
        self.line = line
        self.column = column
        self.reason = reason
        self.advice = advice

    def __str__(self) -> str:
        place = self.file
        if self.line:
            place += f"{', ' if place else ''}line {self.line:,}"
        if self.column:
            place += f"{', ' if place else ''}column {self.column!r}"
        text = f"{place}: {self.reason}" if place else self.reason
        return f"{text}. {self.advice}" if self.advice else f"{text}."


class FetchError(FileRefusedError):
    """Raised when the server with a file does not send all of it."""


def setting(name: str, value: object) -> str:
    """Return a setting as advice names it, so that it can be pasted into a configuration.

    >>> setting("null-values", ["n.a.", "-"])
    '`null-values: [n.a., "-"]`'
    """
    return f"`{name}: {flow(value)}`"


def join_names(names: Iterable[str]) -> str:
    """Return the first of some names, with the number of the others.

    >>> join_names("ab"), join_names("abcdefg")
    ('a, b', 'a, b, c, d, e and 2 more')
    """
    every = [*names]
    others = f" and {len(every) - NAMED_MAX:,} more" if len(every) > NAMED_MAX else ""
    return ", ".join(every[:NAMED_MAX]) + others
