"""Errors of all kinds as clients of PostgreSQL receive them."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from types import MappingProxyType

from app_framework.sql_endpoint.errors import (
    FORBIDDEN,
    INTERNAL,
    INTERRUPTED,
    NO_MEMORY,
    SYNTAX_ERROR,
    TOO_LARGE,
    TOO_MANY_CONNECTIONS,
    UNKNOWN_COLUMN,
    UNKNOWN_TABLE,
    WRONG_PASSWORD,
    SqlError,
)
from app_framework.web.problems import problem_of

_logger = logging.getLogger("app_framework.sql_endpoint.failures")

_STATES: Mapping[str, str] = MappingProxyType(
    {
        "FORBIDDEN": FORBIDDEN,
        "INTERNAL": INTERNAL,
        "NOT_FOUND": UNKNOWN_TABLE,
        "OVERLOADED": TOO_MANY_CONNECTIONS,
        "TIMEOUT": INTERRUPTED,
        "TOO_LARGE": TOO_LARGE,
        "UNAUTHENTICATED": WRONG_PASSWORD,
        "UNKNOWN_CUBE": UNKNOWN_TABLE,
        "UNKNOWN_LEVEL": UNKNOWN_COLUMN,
        "UNKNOWN_MEASURE": UNKNOWN_COLUMN,
        "UNKNOWN_TABLE": UNKNOWN_TABLE,
    }
)
"""The SQLSTATE for each code of a problem. Others with a status of 500 or more are temporary."""
_CANNOT_CONNECT_NOW = "57P03"


def sql_error_of(error: Exception) -> SqlError:
    """Return an error with those details that a client may see. The log has the others."""
    if isinstance(error, SqlError):
        return error
    if isinstance(error, MemoryError):
        return SqlError("The node has too little memory for this statement.", NO_MEMORY, "Read fewer rows.")
    problem = problem_of(error)
    if problem.code == "INTERNAL":
        _logger.error("a statement failed", exc_info=error)
        return SqlError("The node failed to answer. Its log has the reason.", INTERNAL)
    state = _STATES.get(problem.code, SYNTAX_ERROR if problem.status < 500 else _CANNOT_CONNECT_NOW)
    return SqlError("\n".join(problem.sentences), state)


def error_fields(error: SqlError, severity: str = "ERROR") -> Mapping[str, str]:
    """Return the fields of an error message by their letters."""
    position = str(error.position) if error.position else ""
    what = {"S": severity, "V": severity, "C": error.state, "M": error.reason, "H": error.hint}
    return {letter: text for letter, text in {**what, "P": position, "R": error.routine}.items() if text}
