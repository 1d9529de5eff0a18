"""The state of one connection: its settings, transaction, prepared statements and cursors."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, field
from typing import Literal, TypeAlias

import pyarrow as pa

from app_framework.errors import FrameworkError
from app_framework.sql_endpoint import defaults
from app_framework.sql_endpoint.errors import (
    FAILED_TRANSACTION,
    NO_TRANSACTION,
    TOO_LARGE,
    UNKNOWN_CURSOR,
    UNKNOWN_STATEMENT,
    SqlError,
)
from app_framework.sql_endpoint.limits.statements import SHORT_CHARS, StatementLimits
from app_framework.sql_endpoint.protocol.copy_format import CopyFormat
from app_framework.sql_endpoint.protocol.cursors import ResultCursor, ResultMemory
from app_framework.sql_endpoint.settings import ConnectionSettings
from app_framework.sql_endpoint.statement import StatementReader
from app_framework.sql_endpoint.types import oid_of

Status: TypeAlias = Literal["I", "T", "E"]
"""No transaction, an open one, or one that has failed."""

SAVEPOINTS_MAX = 1000


@dataclass(frozen=True, slots=True)
class CommandResult:
    """The result of a command."""

    tag: str  # the name of the command for the client, without the number of rows
    rows: pa.Table | None = None  # None for a command without rows


@dataclass(frozen=True, slots=True)
class ParsedCommand:
    """A statement that was read, but did not run."""

    run: Callable[[Sequence[object]], Awaitable[CommandResult]]  # runs it with the values of its parameters
    columns: pa.Schema | None = None  # the columns of its rows; None for a command without rows
    parameters: Sequence[int] = ()  # the types of its parameters
    copy: CopyFormat | None = None  # the format of `COPY … TO STDOUT`
    ends_transaction: bool = False  # whether it runs in a failed transaction, too


@dataclass(slots=True)
class Portal:
    """A command with the values of its parameters, whose rows a client reads at once or in parts."""

    command: ParsedCommand
    arguments: Sequence[object] = ()
    formats: Sequence[int] = ()  # the formats of its columns
    tag: str = ""  # that of its result, once it has run
    cursor: ResultCursor | None = None  # its rows, once it has run
    is_held: bool = False  # whether it outlives the transaction
    reservation: object = None  # counts the memory of its arguments


@dataclass(slots=True)
class TransactionState:
    """An open transaction. Nothing is written, so only settings can return to earlier values."""

    settings: dict[str, str]  # the settings at its beginning
    savepoints: list[tuple[str, dict[str, str]]] = field(default_factory=list)  # name and settings


@dataclass(frozen=True, slots=True)
class SessionLimits:
    """The limits of each connection."""

    statements_max: int = defaults.STATEMENTS_MAX  # the most prepared statements
    cursors_max: int = defaults.CURSORS_MAX  # the most cursors and portals
    statement: StatementLimits = field(default_factory=StatementLimits)


class SqlSession:
    """The state of one connection.

    Args:
        reader: reads queries with the rights of the user.
        settings: the settings with which the connection begins.
        memory: counts the results of all connections.
        limits: the limits of this connection.

    Attributes:
        statements: the prepared statements by name.
        portals: the cursors and portals by name.
        transaction: the open transaction.
        warnings: sentences for the client, which come with the next response.
    """

    def __init__(
        self,
        reader: StatementReader,
        settings: ConnectionSettings,
        memory: ResultMemory,
        limits: SessionLimits = SessionLimits(),
    ) -> None:
        self.reader = reader
        self.settings = settings
        self.statements: dict[str, ParsedCommand] = {}
        self.portals: dict[str, Portal] = {}
        self.transaction: TransactionState | None = None
        self.warnings: list[str] = []
        self._memory = memory
        self._limits = limits
        self._has_failed = False

    @property
    def status(self) -> Status:
        """The state of the transaction."""
        if self.transaction is None:
            return "I"
        if self._has_failed:
            return "E"
        return "T"

    async def run(self, portal: Portal, *, can_go_back: bool = True) -> None:
        """Run the command of a portal, unless it has run.

        Raises:
            SqlError: the command has failed, or the transaction before.
        """
        if portal.tag:
            return
        if not portal.command.ends_transaction:
            self.check_transaction()
        result = await portal.command.run(portal.arguments)
        if result.rows is not None:
            rows = _cast_as_described(result.rows, portal.command.columns)
            portal.cursor = self._memory.keep(ResultCursor(rows, can_go_back=can_go_back))
        portal.tag = result.tag

    def check_transaction(self) -> None:
        """Refuse statements after an error in a transaction."""
        if self.status == "E":
            raise SqlError("The transaction has failed.", FAILED_TRANSACTION, "End it with ROLLBACK.")

    def fail(self) -> None:
        """Mark the transaction as failed, if there is one."""
        self._has_failed = self.transaction is not None

    # Transactions

    def begin(self) -> None:
        """Begin a transaction."""
        if self.transaction is not None:
            self.warnings.append("There is already a transaction in progress.")
        else:
            self.transaction = TransactionState(self.settings.snapshot())

    def end(self, *, commits: bool) -> bool:
        """End the transaction, and return whether it was committed."""
        transaction = self.transaction
        has_failed = self._has_failed
        self.transaction = None
        self._has_failed = False
        if transaction is None:
            self.warnings.append("There is no transaction in progress.")
        elif commits and not has_failed:
            self.settings.end_transaction()
        else:
            self.settings.restore(transaction.settings)
        self.close_portals()
        return commits and not has_failed

    def save(self, name: str) -> None:
        """Set a savepoint."""
        savepoints = self._open_transaction("SAVEPOINT").savepoints
        if len(savepoints) >= SAVEPOINTS_MAX:
            raise SqlError(f"A transaction has at most {SAVEPOINTS_MAX} savepoints.", TOO_LARGE)
        savepoints.append((name, self.settings.snapshot()))

    def release(self, name: str) -> None:
        """Remove a savepoint and those after it."""
        savepoints = self._open_transaction("RELEASE SAVEPOINT").savepoints
        del savepoints[self._savepoint(name) :]

    def return_to(self, name: str) -> None:
        """Return to a savepoint. The transaction goes on, also after an error."""
        savepoints = self._open_transaction("ROLLBACK TO SAVEPOINT").savepoints
        place = self._savepoint(name)
        self.settings.restore(savepoints[place][1])
        del savepoints[place + 1 :]
        self._has_failed = False

    def _open_transaction(self, command: str) -> TransactionState:
        if self.transaction is None:
            raise SqlError(f"{command} needs a transaction.", NO_TRANSACTION, "Send BEGIN first.")
        return self.transaction

    def _savepoint(self, name: str) -> int:
        names = [savepoint for savepoint, _ in self.transaction.savepoints] if self.transaction else []
        if name not in names:
            raise SqlError(f"There is no savepoint {name!r}.", "3B001")
        return len(names) - 1 - names[::-1].index(name)

    # Prepared statements and portals

    def add_statement(self, name: str, command: ParsedCommand) -> None:
        """Keep a prepared statement. That without a name replaces the one before.

        Raises:
            SqlError: the name is in use, or there are too many.
        """
        if name and name in self.statements:
            raise SqlError(f"There is already a prepared statement {name!r}.", "42P05")
        _check_limit(self.statements, name, self._limits.statements_max, "prepared statements", "max-statements")
        self.statements[name] = command

    def statement(self, name: str) -> ParsedCommand:
        """Return a prepared statement.

        Raises:
            SqlError: there is none of this name.
        """
        if name not in self.statements:
            raise SqlError(f"There is no prepared statement {name!r}.", UNKNOWN_STATEMENT)
        return self.statements[name]

    def add_portal(self, name: str, portal: Portal) -> None:
        """Keep a cursor or portal. That without a name replaces the one before.

        Raises:
            SqlError: the name is in use, or there are too many.
        """
        if name and name in self.portals:
            raise SqlError(f"There is already a cursor {name!r}.", "42P03")
        _check_limit(self.portals, name, self._limits.cursors_max, "cursors", "max-cursors")
        self.portals[name] = portal

    def portal(self, name: str) -> Portal:
        """Return a cursor or portal.

        Raises:
            SqlError: there is none of this name.
        """
        if name not in self.portals:
            raise SqlError(f"There is no cursor {name!r}.", UNKNOWN_CURSOR, "Cursors end with their transaction.")
        return self.portals[name]

    def close_portals(self) -> None:
        """Close the cursors that end with a transaction. Without BEGIN, each statement is a transaction."""
        if self.transaction is None and self.portals:
            self.portals = {name: portal for name, portal in self.portals.items() if portal.is_held}


def _cast_as_described(rows: pa.Table, columns: pa.Schema | None) -> pa.Table:
    """Return rows with the types that were described to the client before the statement ran.

    Raises:
        ArrowInvalid: a value would change.
        FrameworkError: the types have nothing in common.
    """
    if columns is None or rows.schema.types == columns.types:
        return rows
    pairs = zip(rows.columns, columns.types, strict=True)
    return pa.Table.from_arrays([_cast_column(column, kind) for column, kind in pairs], columns.names)


def _cast_column(column: pa.ChunkedArray, kind: pa.DataType) -> pa.ChunkedArray:
    if oid_of(column.type) == oid_of(kind):
        return column
    if not (_is_number(column.type) and _is_number(kind)):
        raise FrameworkError(f"a column of the type {column.type} was described as {kind}")
    return column.cast(kind)


def _is_number(kind: pa.DataType) -> bool:
    return bool(pa.types.is_integer(kind) or pa.types.is_floating(kind) or pa.types.is_decimal(kind))


def _check_limit(kept: Collection[str], name: str, limit: int, what: str, key: str) -> None:
    if len(name) > SHORT_CHARS:
        raise SqlError(f"The names of {what} have at most {SHORT_CHARS:,} characters.", TOO_LARGE)
    if name not in kept and len(kept) >= limit:
        raise SqlError(f"A connection has at most {limit} {what} (sql-endpoint.{key}).", TOO_LARGE, "Close some.")
