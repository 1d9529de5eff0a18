"""The interfaces between backups, the cluster and the analytic database, each of which a node may lack."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path


class PendingRestore(ABC):
    """The restore that a start with ``backup.restore-from`` has to make."""

    @property
    @abstractmethod
    def founding_record(self) -> bytes:
        """The first record of `ClusterInstallation`, if this node founds a cluster."""

    @abstractmethod
    async def restore_database(self, path: str | Path, make_way: Callable[[], None]) -> str | Path:
        """Restore the analytic database, and return the path to open.

        Args:
            path: its file, or ``:memory:``.
            make_way: removes the file of an earlier start if that loses nothing.
        """

    @abstractmethod
    async def restore_file(self, kind: str, path: Path) -> str:
        """Restore a file of this node unless it exists, and return the id that it had; empty if it was not restored."""

    @abstractmethod
    def note_gap(self, gap: str) -> None:
        """Record something that the restore lacks, in a sentence."""


class ClusterInstallation(ABC):
    """The record by which the nodes of a cluster agree on their installation."""

    @property
    @abstractmethod
    def uid(self) -> str:
        """The unique id of the cluster; empty while the node has none."""

    @property
    @abstractmethod
    def is_joined(self) -> bool:
        """True if the node is active in its cluster, and has read the metadata."""

    @abstractmethod
    def read(self) -> bytes | None:
        """Return the record as this node last knew it; None if there is none."""

    @abstractmethod
    async def propose(self, record: bytes) -> bytes:
        """Write the record unless there is one, and return the one that counts."""

    @abstractmethod
    async def write(self, record: bytes) -> None:
        """Replace the record."""
