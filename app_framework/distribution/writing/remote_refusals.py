"""Recognizes the refusals of another node that have a class of their own, but share their code with others."""

from __future__ import annotations

from app_framework.database.errors import MemoryLimitError
from app_framework.messaging.errors import RemoteError
from app_framework.olap.execution.row_formats import UnreadableBodyError

_OF_RELEASE_0_9 = {
    MemoryLimitError: ("TOO_LARGE", "The commit needs more memory than "),
    UnreadableBodyError: ("INVALID_REQUEST", "the body "),
}
"""Release 0.9 does not name its refusals. These are their codes, and the beginnings of their texts in that release."""


def is_refusal(error: RemoteError, kind: type[MemoryLimitError | UnreadableBodyError]) -> bool:
    """Return whether another node has raised an error of a class."""
    if name := error.facts.get("_refusal"):
        return name == kind._refusal
    code, beginning = _OF_RELEASE_0_9[kind]
    return error.code == code and error.detail.startswith(beginning)
