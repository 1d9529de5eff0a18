"""Errors of engines."""

from __future__ import annotations

from app_framework.errors import ServiceUnavailableError, UserError


class UntranslatableError(Exception):
    """Raised when an engine does not compute a part of a query like DuckDB.

    Attributes:
        part: the function or operator, such as ``strip_accents``.
    """

    def __init__(self, part: str) -> None:
        super().__init__(f"`{part}`, which is not computed like in DuckDB")
        self.part = part


class InexactError(UntranslatableError):
    """Raised when an engine would convert some values in another way. A model with such a measure still starts."""


class EngineUnavailableError(ServiceUnavailableError):
    """Raised when an engine refuses a query, or does not respond."""


class EngineFailedError(EngineUnavailableError):
    """Raised with a reason from an engine or its driver, which may name hosts, ports, roles and databases.

    Attributes:
        summary: the message without this reason.
    """

    def __init__(self, engine: str, reason: str, what: str = "") -> None:
        super().__init__(f"engine {engine!r}{what and ' '}{what}: {reason}")
        self.summary = f"engine {engine!r} {what or 'has refused the query'}"


class EngineAwayError(EngineFailedError):
    """Raised when an engine does not respond."""

    def __init__(self, engine: str, reason: str) -> None:
        super().__init__(engine, reason, "does not respond")


class ChangedColumnError(EngineUnavailableError):
    """Raised when a query reads a column that is no longer what the node has found at its start."""

    def __init__(self, engine: str, table: str, column: str, change: str) -> None:
        advice = "Queries that read it are refused until it is as before, or the node is restarted"
        super().__init__(f"engine {engine!r}: column {column!r} of table {table!r} {change}. {advice}")


class StaleColumnsError(EngineUnavailableError):
    """Raised when a statement has read columns with other types than those for which it was translated.

    Attributes:
        columns: their tables on this node, and their names.
    """

    def __init__(self, engine: str, columns: set[tuple[str, str]]) -> None:
        table, column = min(columns)
        super().__init__(f"engine {engine!r}: column {column!r} of table {table!r} has just been changed. Try again")
        self.columns = columns


class UnprovenKeysError(EngineUnavailableError):
    """Raised when no unique index covers a key in the snapshot of a statement, although one did before.

    Attributes:
        tables: the names on this node of the tables with such keys.
    """

    def __init__(self, engine: str, tables: set[str]) -> None:
        super().__init__(f"engine {engine!r}: table {min(tables)!r} has just lost its unique index. Try again")
        self.tables = tables


class RowsReadError(UserError):
    """Raised when a query would read more rows of an engine than allowed."""

    code = "TOO_LARGE"

    def __init__(self, engine: str, limit: int) -> None:
        bound = f"{limit:,} rows in engine {engine!r} (`max-rows-read`)"
        super().__init__(f"The query would read more than {bound}. Filter by columns of its primary key.")
