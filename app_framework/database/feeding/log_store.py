"""The storage of the logs of written tables. Keyed tables provide it, and `distribution` uses it."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from typing import Any


class LogStore(ABC):
    """Keeps values by key for each table, on several nodes. No user can reach them.

    Its coroutines raise `ServiceUnavailableError` if there is no response. A change may then have been made.
    """

    @property
    @abstractmethod
    def is_alone(self) -> bool:
        """Whether the node has no cluster, so that the store responds during the start."""

    @abstractmethod
    async def read(self, table: str, keys: Sequence[str]) -> list[Any]:
        """Return the values of some keys at one moment; None for a missing one."""

    @abstractmethod
    async def change(self, table: str, operations: Sequence[Mapping[str, Any]]) -> bool:
        """Run operations of keyed tables in one transaction. Return False if one was refused, so that none counts."""

    @abstractmethod
    async def list_keys(self, table: str, prefix: str, limit: int) -> list[str]:
        """Return the first keys with a prefix."""

    @abstractmethod
    def count_copies(self, table: str) -> tuple[int, int]:
        """Return the number of nodes that have all of a log, and of those that should. This sends no message."""

    @abstractmethod
    def describe_copy(self, table: str) -> str:
        """Return a text that changes with the copy on this node. This sends no message."""
