"""Distinguishes the transient failures of a copy from those that need a correction.

Clients get the reason for the latter. It never quotes the database, whose messages can have rows that the client must
not read, and the names of hosts and accounts.
"""

from __future__ import annotations

import re
import sqlite3

from app_framework.database.errors import InvalidKeysError, InvalidRowsError
from app_framework.database.model.schema import TableSchema
from app_framework.sql.copying.table_query import (
    POLICY_HINT,
    MissingColumnError,
    SourceUnavailableError,
    is_refused_by_policy,
)
from app_framework.sql.dialects.mysql import read_error_number

_NO_TABLE = "a table of the query does not exist"
_NO_COLUMN = "a column of the query does not exist"
_DENIED = "the account lacks a privilege for the query"
_INVALID = "the database refuses the query"
_BAD_VALUE = "the query fails on a value that is invalid or out of range"
_BY_SQLSTATE = {
    "42P01": _NO_TABLE, "42703": _NO_COLUMN, "42501": _DENIED, "22012": "the query divides by zero",
    "21": "a subquery returns more than one row", "22": _BAD_VALUE, "0A": _INVALID, "3F": _INVALID, "42": _INVALID,
    **dict.fromkeys(("2F", "38", "45", "P0"), "a function of the query raises an error"),
}  # fmt: skip
"""The reasons for states, and for their classes."""
_BY_MYSQL_NUMBER: dict[object, str] = {
    1054: _NO_COLUMN, 1142: _DENIED, 1143: _DENIED, 1146: _NO_TABLE, 1267: _INVALID, 1356: _INVALID, 1449: _INVALID,
    1226: "",  # a quota of the account, although its class is 42
}  # fmt: skip
_BY_SQLITE_MESSAGE = {
    "no such table": _NO_TABLE, "no such column": _NO_COLUMN,
    "integer overflow": _BAD_VALUE, "malformed JSON": _BAD_VALUE,
}  # fmt: skip


def describe_obstacle(error: Exception, table: TableSchema) -> str:
    """Return why the next copy will fail in the same way, or an empty text if it may succeed."""
    if isinstance(error, MissingColumnError):
        return str(error)
    if isinstance(error, InvalidKeysError):
        return f"the key ({', '.join(table.key)}) is null or not unique. Correct the rows or `key`"
    if isinstance(error, InvalidRowsError):
        if column := table.columns.get(error.problems[0].column):
            return (
                f"column {column.name!r} has a value that it cannot store as {column.type.name}. Correct the value, "
                "convert it in the query, or set another type in `columns`"
            )
        return "a row does not fit the table"
    if isinstance(error, SourceUnavailableError) and error.__cause__ is not None:
        return _describe_refusal(getattr(error.__cause__, "orig", error.__cause__))
    return ""


def _describe_refusal(error: BaseException) -> str:
    if isinstance(error, sqlite3.Error):
        if found := re.match(r"Could not decode to UTF-8 (column '.*?') with text", str(error)):
            return f"{found[1]} has a text that is not UTF-8"
        is_lasting = getattr(error, "sqlite_errorcode", None) == sqlite3.SQLITE_ERROR
        return _BY_SQLITE_MESSAGE.get(str(error).partition(":")[0], _INVALID) if is_lasting else ""
    if is_refused_by_policy(error):
        return f"row-level security restricts the account. {POLICY_HINT}"
    state = getattr(error, "sqlstate", None) or ""
    return _BY_MYSQL_NUMBER.get(read_error_number(error), _BY_SQLSTATE.get(state) or _BY_SQLSTATE.get(state[:2], ""))
