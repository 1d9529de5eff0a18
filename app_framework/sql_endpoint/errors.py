"""Errors of SQL statements, with the codes that clients of PostgreSQL know."""

from __future__ import annotations

from app_framework.errors import UserError

SYNTAX_ERROR = "42601"
UNKNOWN_COLUMN = "42703"
UNKNOWN_TABLE = "42P01"
UNKNOWN_FUNCTION = "42883"
UNSUPPORTED = "0A000"
READ_ONLY = "25006"
INVALID_VALUE = "22023"
INVALID_TEXT = "22P02"
OUT_OF_RANGE = "22003"
DIVISION_BY_ZERO = "22012"
TOO_LARGE = "54000"
INTERRUPTED = "57014"
UNKNOWN_SETTING = "42704"
WRONG_STATE = "55000"
NO_TRANSACTION = "25P01"
FAILED_TRANSACTION = "25P02"
UNKNOWN_STATEMENT = "26000"
UNKNOWN_CURSOR = "34000"
NO_MEMORY = "53200"
TOO_MANY_CONNECTIONS = "53300"
WRONG_PASSWORD = "28P01"  # noqa: S105
FORBIDDEN = "42501"
STOPPING = "57P01"
PROTOCOL_VIOLATION = "08P01"
INTERNAL = "XX000"

INVALID_ARGUMENT = "Invalid argument: "
"""The beginning of the texts with which an expression fails on purpose, see `Templates`."""


class SqlError(UserError):
    """Raised when a statement cannot be answered.

    Attributes:
        reason: what is wrong, as a sentence.
        state: the SQLSTATE.
        hint: how to correct it, "" if the reason says so.
        position: the place of the error in the statement, from 1; 0 if it is not known.
    """

    code = "INVALID_QUERY"
    routine = ""
    """The function of PostgreSQL that would have raised it, if drivers distinguish errors by it."""

    def __init__(self, reason: str, state: str = SYNTAX_ERROR, hint: str = "", position: int = 0) -> None:
        super().__init__(reason)
        self.reason = reason
        self.state = state
        self.hint = hint
        self.position = position

    def __str__(self) -> str:
        return f"{self.reason} {self.hint}".rstrip()


class OutdatedStatementError(SqlError):
    """Raised when a prepared statement has other columns than before. Drivers then prepare it again."""

    routine = "RevalidateCachedQuery"

    def __init__(self) -> None:
        super().__init__("The columns of the prepared statement have changed.", UNSUPPORTED, "Prepare it again.")
