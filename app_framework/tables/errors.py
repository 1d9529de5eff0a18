"""Errors of keyed tables."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from app_framework.errors import NoSuchNameError, ServiceUnavailableError, UserError


class UnknownTableError(NoSuchNameError):
    """Raised when the cluster has no such keyed table."""

    code = "UNKNOWN_TABLE"
    kind = "table"


@dataclass(eq=False)
class TableSettingsError(UserError):
    """Raised when a setting of a table is invalid, or contradicts another one."""

    setting: str  # the name of the setting
    advice: str  # what is wrong, and what to write instead

    def __str__(self) -> str:
        return f"{self.setting}: {self.advice}"


class EntryTooLargeError(UserError):
    """Raised when an entry is larger than the limit."""

    code = "TOO_LARGE"

    def __init__(self, key: str, size: int, limit: int) -> None:
        self.key = key
        super().__init__(f"entry {key[:100]!r} has {size:,} bytes, and the limit is {limit:,}")


class EntryValueError(UserError):
    """Raised when a value does not fit into the columns of the table."""

    def __init__(self, table: str, key: str, problem: str) -> None:
        self.key = key
        super().__init__(f"entry {key[:100]!r} does not fit into table {table!r}: {problem}")


@dataclass(eq=False)
class InvalidOperationError(UserError):
    """Raised when an operation on an entry is invalid. Nothing was done."""

    reason: str
    field: str = ""  # the place in the request
    near: Sequence[str] = ()  # the names that were probably meant
    problems: Sequence[InvalidOperationError] = ()  # every error, if there are several

    @classmethod
    def of(cls, errors: Sequence[InvalidOperationError]) -> InvalidOperationError:
        """Combine several errors into one."""
        return cls("; ".join(map(str, errors)), problems=errors) if len(errors) > 1 else errors[0]

    def __str__(self) -> str:
        return self.reason


class OperationRefusedError(UserError):
    """Raised for a component when a request is refused, with the code that a remote client receives."""

    def __init__(self, code: str, detail: str, field: str = "") -> None:
        super().__init__(detail)
        self.code = code
        self.field = field


class TableFullError(UserError):
    """Raised when a partition of a table in the consensus store has no space for a change."""

    code = "TOO_LARGE"

    def __init__(self, table: str, limit: int) -> None:
        super().__init__(
            f"the partition has no space: table {table!r} is in the consensus store, where a partition has at most "
            f"{limit:,} bytes; a table without policy: consensus has no such limit"
        )


class InvalidTupleError(UserError):
    """Raised when a tuple does not have the fields of its stream."""

    def __init__(self, stream: str, advice: str) -> None:
        self.stream = stream
        super().__init__(advice)


class NoConflictsError(UserError):
    """Raised when conflicts are requested of a table that cannot have any."""

    code = "CONFLICT"

    def __init__(self, table: str) -> None:
        super().__init__(f"table {table!r} has no conflicts, because it was not created with on-split: available")


class DeclaredTableError(UserError):
    """Raised when a table cannot be deleted, because the configuration of a node declares it."""

    code = "CONFLICT"

    def __init__(self, table: str, place: str) -> None:
        super().__init__(
            f"table {table!r} cannot be deleted, because {place} declares it, and each start would create it again; "
            f"remove `tables.{table}` there, start the node again, and then delete the table with its entries"
        )


class PurgeNotAllowedError(UserError):
    """Raised when the configuration of a node does not allow to remove all entries of a table."""

    code = "CONFLICT"

    def __init__(self, table: str, node: str) -> None:
        super().__init__(
            f"table {table!r} cannot be purged: write `purge: true` below `tables.{table}` in the configuration of "
            f"node {node!r}, and start it again"
        )


class SeveralPartitionsError(UserError):
    """Raised when the keys of one transaction belong to several partitions.

    Attributes:
        table: the name of the table.
        keys: the keys.
    """

    def __init__(self, table: str, keys: Sequence[str]) -> None:
        self.table = table
        self.keys = tuple(keys)
        super().__init__(table, self.keys)

    def __str__(self) -> str:
        shown = ", ".join(repr(key) for key in self.keys[:5])
        return (
            f"the keys {shown} of table {self.table!r} belong to several partitions, and a transaction covers one; "
            "send them one by one, or keep them in one entry"
        )


@dataclass(eq=False)
class PartitionUnavailableError(ServiceUnavailableError):
    """Raised when the node that has a key cannot be reached. Nothing was done."""

    code = "UNAVAILABLE"
    table: str  # the name of the table
    partition: int  # the number of the partition
    node: str  # the node that owns it
    reason: str = "does not respond"  # what the node does instead

    def __str__(self) -> str:
        return f"partition {self.partition} of table {self.table!r} is on node {self.node!r}, which {self.reason}"


@dataclass(eq=False)
class UnstableTableError(ServiceUnavailableError):
    """Raised when a table cannot be purged, because not all of its copies are there. Nothing was removed."""

    code = "UNSTABLE"
    table: str  # the name of the table

    def __str__(self) -> str:
        return (
            f"table {self.table!r} is not stable, because a node is down or partitions are moving; nothing "
            "was removed. "
            "Purge it when the state of its partitions is stable"
        )


@dataclass(eq=False)
class UnfinishedPurgeError(ServiceUnavailableError):
    """Raised when a node stopped responding while a table was purged."""

    code = "TIMEOUT"
    table: str  # the name of the table

    def __str__(self) -> str:
        return f"a node has stopped responding, so table {self.table!r} may still have entries; purge it again"


@dataclass(eq=False)
class UnclearOutcomeError(ServiceUnavailableError):
    """Raised when there was no response in time. The change may have been made."""

    code = "TIMEOUT"
    retryable = False
    table: str  # the name of the table
    partition: int  # the number of the partition

    def __str__(self) -> str:
        return (
            f"partition {self.partition} of table {self.table!r} did not respond in time; the change may have been "
            "made, so read the entry before you send it again"
        )


@dataclass(eq=False)
class ListTimeoutError(ServiceUnavailableError):
    """Raised when a node is alive, but takes too long to find the keys of a list."""

    code = "TIMEOUT"
    retryable = False
    table: str
    node: str
    timeout_s: float

    def __str__(self) -> str:
        return (
            f"node {self.node!r} has not listed its keys of table {self.table!r} within {self.timeout_s:g} s; "
            "narrow the list with `prefix`"
        )
