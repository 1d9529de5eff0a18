"""The errors of the engine. `app_framework.database.errors` derives more specific ones from them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from app_framework.errors import FrameworkError


@dataclass(eq=False)
class DatabaseError(FrameworkError):
    """Raised when the database file cannot be opened, read or written. The text comes from the engine."""

    path: str  # the database file, or ``:memory:``
    reason: str

    def __str__(self) -> str:
        return f"Database {self.path}: {self.reason}"


EngineErrorKind = Literal["binding", "value", "interrupted", "other"]


class EngineError(DatabaseError):
    """Raised when a statement failed inside the engine.

    Attributes:
        kind: ``binding`` if a name or type does not fit, ``value`` if a value does not fit its type or overflows,
            ``interrupted`` if the statement was stopped, else ``other``.
    """

    def __init__(self, path: str, reason: str, kind: EngineErrorKind) -> None:
        super().__init__(path, reason)
        self.kind = kind
