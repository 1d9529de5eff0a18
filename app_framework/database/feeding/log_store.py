"""The storage of the log of written tables. Keyed tables provide it, and `distribution` uses it."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

ALL_TABLES = "#all"
"""The name of the log of all tables. Release 0.7 had a log for each table, with the name of that table."""


class LogReader(ABC):
    """Reads logs, which are values by key."""

    @abstractmethod
    async def has_log(self, table: str, *, is_certain: bool = True) -> bool:
        """Return whether a log was created. Unless that `is_certain`, no message is sent."""

    @abstractmethod
    async def read(self, table: str, keys: Sequence[str]) -> list[Any]:
        """Return the values of some keys at one moment; None for a missing one."""

    @abstractmethod
    async def list_keys(self, table: str, prefix: str, limit: int) -> list[str]:
        """Return the first keys with a prefix."""


class LogStore(LogReader):
    """Keeps logs on several nodes. No user can reach them. The first reading creates one.

    Its coroutines raise `ServiceUnavailableError` if there is no response. A change may then have been made.
    """

    restore_rows: Callable[[LogReader, str], Awaitable[Sequence[str]]] | None = None
    """Replaces the rows of a table, or of `ALL_TABLES`, with those in the backup of a log. It returns notes."""

    @property
    @abstractmethod
    def is_alone(self) -> bool:
        """Whether the node has no cluster, so that the store responds during the start."""

    @abstractmethod
    async def change(self, table: str, operations: Sequence[Mapping[str, Any]]) -> bool:
        """Run operations of keyed tables in one transaction. Return False if one was refused, so that none counts."""

    @abstractmethod
    def count_copies(self, table: str) -> tuple[int, int]:
        """Return the number of nodes that have all of a log, and of those that should. This sends no message."""

    @abstractmethod
    def describe_copy(self, table: str) -> str:
        """Return a text that changes with the copy on this node. This sends no message."""
