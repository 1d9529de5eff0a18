"""Errors of backups.

UserError
├── BackupAddressError     the folder or bucket cannot be used
├── UnknownBackupError     there is no such backup
├── UnclearInstallationError  several installations have backups at an address
├── InvalidPositionError   a position is not that of a backup
├── RecoveryError          a restore at the start cannot go on
├── NothingToBackUpError   a node does not have what is to be backed up
├── ItemExistsError        a restore would overwrite data
├── RestoreTargetError     the table into which a backup is restored cannot have its entries
└── DamagedBackupError     a file of a backup is missing, or has other bytes than it had

ServiceUnavailableError
├── DamagedSourceError     the copy of a file is damaged
└── NoSpaceError           the disk of a node has no space for a backup on its way
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager

from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError, did_you_mean


class BackupAddressError(UserError):
    """Raised when a folder or a bucket cannot have backups."""

    def __init__(self, address: str, reason: str) -> None:
        self.address = address
        super().__init__(f"{address} cannot be used for backups: {reason}")


class UnknownBackupError(UserError):
    """Raised when there is no such backup."""

    code = "NOT_FOUND"

    def __init__(self, text: str, near: tuple[str, ...] = ()) -> None:
        self.near = near
        super().__init__(f"{text}. {did_you_mean(near)}".rstrip() if near else text)


class UnclearInstallationError(UserError):
    """Raised when a restore could take the backups of several installations."""

    def __init__(self, address: str, listed: str) -> None:
        self.description = f"{address} has backups of several installations:\n{listed}"
        self.action = "Choose one with --installation ID."
        super().__init__(f"{self.description}\n{self.action}")


class InvalidPositionError(UserError):
    """Raised when the position for an incremental backup is malformed."""

    def __init__(self, field: str) -> None:
        super().__init__(
            f"position.{field} is missing or malformed. Send the position of the previous backup unchanged, or omit it "
            "for a full backup"
        )


class RecoveryError(UserError):
    """Raised when a restore at the start of a node cannot go on."""

    def __init__(self, description: str, action: str) -> None:
        self.description = description
        self.action = action
        super().__init__(f"{description} {action}")


class NothingToBackUpError(UserError):
    """Raised when a node does not have what is to be backed up."""

    code = "NOT_FOUND"


class ItemExistsError(UserError):
    """Raised when a restore would overwrite data."""

    code = "ALREADY_EXISTS"

    def __init__(self, kind: str, name: str) -> None:
        self.name = name
        super().__init__(f"{kind}/{name} exists already")


class RestoreTargetError(UserError):
    """Raised when the present table of a name cannot have the entries of a backup. Nothing was written."""

    code = "CONFLICT"

    def __init__(self, table: str, reason: str) -> None:
        super().__init__(
            f"{reason}. Table {table!r} exists here with other settings than in the backup: delete it, or restore the "
            f"backup beside it with --as"
        )


class DamagedBackupError(UserError):
    """Raised when a file of a backup is missing, or has other bytes than it had."""

    def __init__(self, backup: str, reason: str) -> None:
        self.fact = f"the backup {backup} is damaged: {reason}"
        super().__init__(f"{self.fact}. Restore an earlier one with --at")


class DamagedSourceError(ServiceUnavailableError):
    """Raised when the copy of a file is damaged, so that it does not become a backup."""

    code = "UNAVAILABLE"

    def __init__(self, file: str, damage: str) -> None:
        super().__init__(f"the copy of {file} {damage}. Earlier backups are kept: check the disks, and restore one")


class NoSpaceError(ServiceUnavailableError):
    """Raised when the disk of a node has no space for a backup on its way."""

    code = "UNAVAILABLE"

    def __init__(self, folder: str, needed: int, free: int) -> None:
        super().__init__(f"{folder} needs {needed:,} bytes for the backup on its way, and {free:,} are free")


@contextmanager
def blame_backup(backup: str) -> Iterator[None]:
    """Turn the errors of reading the files of a backup into a `DamagedBackupError`."""
    try:
        yield
    except ServiceUnavailableError:
        raise
    except (sqlite3.DatabaseError, FrameworkError, ValueError) as error:
        raise DamagedBackupError(backup, str(error)) from None
    except (KeyError, TypeError) as error:
        raise DamagedBackupError(backup, f"its description is not complete: {error}") from None
