"""Errors that document databases and keyed tables share."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from app_framework._internal.files.disk import advise_on_disk
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError


@dataclass(eq=False)
class DatabaseFileError(FrameworkError):
    """Raised when the file of a database cannot be used."""

    path: str  # the file
    reason: str  # why

    def __str__(self) -> str:
        return ". ".join(
            filter(
                None, (f"the database file {self.path} cannot be used: {self.reason}", advise_on_disk(Path(self.path)))
            )
        )


@dataclass(eq=False)
class DatabaseWriteError(ServiceUnavailableError):
    """Raised when the disk does not accept a change. Nothing was written."""

    code = "UNAVAILABLE"
    path: str  # the file
    reason: str  # the error of the disk

    def __str__(self) -> str:
        advice = advise_on_disk(Path(self.path)) or "Free up disk space"
        return f"the database file {self.path} cannot be written: {self.reason}. {advice}; nothing was stored"


@dataclass(eq=False)
class TooManyWritesError(ServiceUnavailableError):
    """Raised when too many changes wait to be written."""

    code = "OVERLOADED"
    limit: int

    def __str__(self) -> str:
        return f"{self.limit:,} changes wait to be written already (documents.limits.waiting-writes); try again"


@dataclass(eq=False)
class DatabaseExistsError(UserError):
    """Raised when a database to be created exists already."""

    code = "ALREADY_EXISTS"
    name: str

    def __str__(self) -> str:
        return f"database {self.name!r} exists already"


class DatabaseChangeError(UserError):
    """Raised when a database cannot be changed as requested."""

    code = "CONFLICT"
