"""Recognizes the refusals of another node that have a class of their own, but share their code with others."""

from __future__ import annotations

from app_framework.database.errors import MemoryLimitError
from app_framework.database.incoming.row_formats import UnreadableBodyError
from app_framework.messaging.errors import RemoteError


def is_refusal(error: RemoteError, kind: type[MemoryLimitError | UnreadableBodyError]) -> bool:
    """Return whether another node has raised an error of a class."""
    return error.facts.get("_refusal") == kind._refusal  # noqa: SLF001
