"""The operations on keyed tables that a remote client and a node each implement."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Mapping
from typing import Any

from app_framework.client.access.modes import Access


class TableAccess(Access):
    """Reads and writes keyed tables. Results are the documents of the HTTP API, and refusals are a `ProblemError`."""

    @property
    def timeout_s(self) -> float:
        """The time in which a change with an unclear outcome is sent again."""
        return 30.0

    @abstractmethod
    async def list_tables(self, /) -> list[dict[str, Any]]:
        """Return every table with its settings."""

    @abstractmethod
    async def create(self, settings: Mapping[str, Any], /) -> None:
        """Create a table."""

    @abstractmethod
    async def delete(self, table: str, /) -> None:
        """Delete a table."""

    @abstractmethod
    async def read(self, table: str, key: str, exact: bool, /) -> dict[str, Any] | None:
        """Return an entry, or None."""

    @abstractmethod
    async def execute(self, table: str, body: bytes, request_id: str, key: str, /) -> list[dict[str, Any]]:
        """Run the operations in a JSON body. The owner of `key`, if one is given, is asked first."""

    @abstractmethod
    async def list_keys(self, table: str, wanted: Mapping[str, Any], /) -> dict[str, Any]:
        """Return the ``entries`` for a prefix, tag, limit and scope, and the ``missing`` nodes."""

    @abstractmethod
    async def describe_partitions(self, table: str, /) -> dict[str, Any]:
        """Return which node has which partition."""

    @abstractmethod
    async def list_conflicts(self, table: str, /) -> list[dict[str, Any]]:
        """Return the entries that are in conflict."""

    @abstractmethod
    async def restore(self, table: str, choice: Mapping[str, Any], /) -> dict[str, Any]:
        """Resolve conflicts."""

    @abstractmethod
    async def purge(self, table: str, timeout_s: float, /) -> int:
        """Remove all entries, and return their number."""

    @abstractmethod
    async def send(self, table: str, stream: str, body: bytes, /) -> dict[str, Any]:
        """Send the tuple in a JSON body to a stream."""
