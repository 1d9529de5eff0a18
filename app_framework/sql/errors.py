"""Errors of relational databases.

FrameworkError
├── TransactionError               code uses a session or a transaction in a way that would lose or mix work
│   ├── DeadlinePassedError        the request has run out of time
│   ├── FailedWorkError            a task goes on after the work that started it has been rolled back
│   └── AbortedTransactionError    a failed statement whose error was caught has undone the transaction
│       ├── EndedTransactionError  the database has rolled back all of it, with its savepoints
│       └── DiscardedChangesError  `close()` has discarded changes that were neither committed nor rolled back
├── MigrationError                 migrations cannot be written, compared or taken over
├── MissingMigrationsError         the start is refused, because a database lacks migrations
└── ServiceUnavailableError
    ├── BusyDatabaseError          another transaction writes to an SQLite file; also an `OperationalError`
    ├── NoFreeConnectionError      all connections are in use; names the property
    ├── ReadOnlyDatabaseError      the server accepts no writes, as during a switchover; also an `OperationalError`
    └── UnreachableDatabaseError   a database accepts no connection, or has ended one; also an `OperationalError`
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from sqlalchemy.exc import InternalError, OperationalError

from app_framework.errors import (
    FrameworkError,
    RolledBackError,
    ServiceUnavailableError,
    TransactionError as TransactionError,
)

SAVEPOINT_ADVICE = (
    "To continue after an error, put the statement in a savepoint, and catch the error outside of it: "
    "`async with transaction():` or `async with session.begin_nested():`"
)
MIXED_SESSIONS_ADVICE = (
    "Use one kind in a request: `Session` with a handler and dependencies that are all `def`, or `AsyncSession` with "
    "`async def`"
)


def describe_own_lock(section: str) -> str:
    """Return the message for a session that waits for the other kind of session in its own transaction."""
    return (
        f"this work waits for its own lock in `{section}`, because it writes with both Session and AsyncSession, "
        f"which are two connections. {MIXED_SESSIONS_ADVICE}"
    )


class FailedWorkError(TransactionError):
    """Raised when a task uses a database after the work that started it has failed."""

    def __str__(self) -> str:
        return (
            "this task is outside of a transaction, because the request, job or block that started it has failed. "
            "For changes that must be stored anyway, write @transactional(new=True)"
        )


@dataclass(eq=False)
class AbortedTransactionError(TransactionError, RolledBackError):
    """Raised instead of a commit when the transaction was rolled back, and the code has gone on."""

    section: str  # the section of the database

    def __str__(self) -> str:
        return (
            f"the transaction in `{self.section}` cannot be committed, because a failed statement or a rollback has "
            f"aborted it. {SAVEPOINT_ADVICE}"
        )


class EndedTransactionError(AbortedTransactionError):
    """Raised when code goes on after the database has ended its transaction. No savepoint survives that."""

    def __str__(self) -> str:
        return (
            f"the transaction in `{self.section}` cannot be committed, because the database has aborted it with all "
            "its savepoints, as after a deadlock. Repeat the whole transaction: @transactional(retries=3)"
        )


class DiscardedChangesError(AbortedTransactionError):
    """Raised instead of a commit when `session.close()` has discarded changes."""

    def __str__(self) -> str:
        return f"`close()` has discarded changes in `{self.section}`. Call `commit()` or `rollback()` before it"


class MigrationError(FrameworkError):
    """Raised when migrations cannot be written, compared or taken over. The message has a hint."""


@dataclass(eq=False)
class MissingMigrationsError(FrameworkError):
    """Raised when the application must not start, because a database lacks migrations."""

    section: str  # the section of the database
    missing: Sequence[str]  # the migrations

    def __str__(self) -> str:
        number = len(self.missing)
        return f"the database is missing {number} migration{'s' if number > 1 else ''}: {', '.join(self.missing)}"


@dataclass(eq=False)
class NoFreeConnectionError(ServiceUnavailableError):
    """Raised when no connection of a pool became free in time."""

    section: str  # the section of the database, such as ``sql`` or ``sql.databases.crm``
    size: int  # the number of connections
    _blocked: int = field(default=0, kw_only=True, repr=False)  # how many of their holders waited for another one

    def __str__(self) -> str:
        text = f"all {self.size} connections of `{self.section}` are in use (`{self.section}.pool-size`)"
        if not self._blocked:
            return text
        return (
            f"{text}, and the work that holds {self._blocked} of them was waiting for further connections, itself or "
            "in its tasks. Nest fewer transactions (`new=True`, `retries` or sessions of their own), or raise that "
            f"setting or `{self.section}.pool-reserve`"
        )


class BusyDatabaseError(OperationalError, ServiceUnavailableError):
    """Raised when a transaction cannot get the write lock of an SQLite file.

    Args:
        section: the section of the database.
        reason: the error of the driver.
    """

    code = ServiceUnavailableError.code

    def __init__(self, section: str, reason: BaseException) -> None:
        super().__init__(None, None, reason)
        self.section = section

    def __str__(self) -> str:
        return (
            f"the SQLite database is locked: another transaction in `{self.section}` has written since this one began "
            f"to read, or has kept the lock for longer than `{self.section}.pool-timeout`. Try again"
        )


class ReadOnlyDatabaseError(OperationalError, InternalError, ServiceUnavailableError):
    """Raised when a write reaches a read-only server. Its bases are the errors that the drivers have for that.

    Args:
        section: the section of the database.
        reason: the error of the driver.
    """

    code = ServiceUnavailableError.code

    def __init__(self, section: str, reason: BaseException) -> None:
        super().__init__(None, None, reason)
        self.section = section

    def __str__(self) -> str:
        return f"the database of `{self.section}` is read-only now. Try again when its address leads to the primary"


class UnreachableDatabaseError(OperationalError, ServiceUnavailableError):
    """Raised when a database accepts no connection, or has ended one before the commit.

    Args:
        section: the section of the database.
        reason: the error of the driver. It can name hosts and users, so it is not in the text that clients see.
    """

    code = ServiceUnavailableError.code

    def __init__(self, section: str, reason: BaseException) -> None:
        super().__init__(None, None, reason, connection_invalidated=True)
        self.section = section

    def __str__(self) -> str:
        return f"the database of `{self.section}` cannot be reached now"
