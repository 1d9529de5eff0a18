"""The backups of one node: its sources, and the folder for files on their way."""

from __future__ import annotations

import asyncio
import re
import secrets
import shutil
import sqlite3
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from app_framework._internal.files.recovery import ClusterInstallation
from app_framework.backup.errors import (
    BackupAddressError,
    NoSpaceError,
    NothingToBackUpError,
    blame_backup,
)
from app_framework.backup.installation import NodeInstallation
from app_framework.backup.local_key import provide_key
from app_framework.backup.source import KIND, BackupContent, BackupSource
from app_framework.backup.storage import UNFINISHED
from app_framework.errors import FrameworkError, UserError

FREE_BYTES = 64 << 20
"""The space that a backup on its way leaves on the disk of the node."""

_NAME = re.compile(r"[^./\\\x00-\x1f][^/\\\x00-\x1f]{0,199}")


class NodeBackups:
    """Writes backups of what this node has, and restores them.

    Args:
        node: the name of this node.
        folder: the folder for backups on their way. Remains of an earlier process are removed.
        sources: one source for each kind of item.
        address: the folder or bucket of the scheduled backups; empty without any.
        cluster: the installation of the cluster; None on a node without one.

    Raises:
        UserError: if a source has no valid kind, or that of another one.
    """

    def __init__(
        self,
        node: str,
        folder: Path,
        sources: Iterable[BackupSource],
        address: str = "",
        cluster: ClusterInstallation | None = None,
    ) -> None:
        self.installation = NodeInstallation(folder, cluster)
        self.node = node
        self.address = address
        self.sources: dict[str, BackupSource] = {}
        self._folder = folder
        for source in (source for source in sources if not source.is_unused):
            kind = getattr(source, "kind", "")
            name = type(source).__name__
            if not KIND.fullmatch(kind):
                raise UserError(f"{name}.kind is {kind!r}. Set it to a word in lower case, such as 'notes'")
            if (other := self.sources.setdefault(kind, source)) is not source:
                raise UserError(f"{type(other).__name__} and {name} both back up the kind {kind!r}. Rename one kind")
        for interrupted in folder.glob(f"*{UNFINISHED}"):
            shutil.rmtree(interrupted, ignore_errors=True)

    @property
    def own_items(self) -> list[tuple[str, str]]:
        """The kind and the name of everything that only this node has."""
        return [(kind, self.node) for kind, source in self.sources.items() if source.is_per_node]

    async def contents(self) -> list[tuple[str, str]]:
        """Return the kind and the name of everything that the nodes of the cluster share, as this node knows it.

        Raises:
            ServiceUnavailableError: this node does not know its cluster yet.
        """
        shared = [source for source in self.sources.values() if not source.is_per_node]
        found = [(source.kind, name) for source in shared for name in await source.list_names()]
        for kind, name in found:
            _check_name(kind, name)
        return found

    async def list_deleted_ids(self) -> list[str]:
        """Return the ids of the deleted databases and tables."""
        return sorted({id_ for source in self.sources.values() for id_ in await source.list_deleted_ids()})

    async def check_majority(self) -> None:
        """Check that the cluster can decide, without which nobody knows whether a backup has everything.

        Raises:
            NoQuorumError: it cannot.
        """
        for source in self.sources.values():
            await source.check_majority()

    def provide_key(self) -> Path:
        """Return the file by which a client shows that it can read the data folder."""
        return provide_key(self._folder.parent)

    def find_source(self, kind: str, name: str) -> BackupSource:
        """Return the source of an item.

        Raises:
            NothingToBackUpError: this node has none for it.
        """
        source = self.sources.get(kind)
        if source is None:
            raise NothingToBackUpError(f"no starter of node {self.node!r} stores {kind}/{name}")
        if source.is_per_node and name != self.node:
            raise NothingToBackUpError(f"{kind}/{name} belongs to node {name!r}, and this is node {self.node!r}")
        if not source.is_per_node:
            _check_name(kind, name)
        return source

    @contextmanager
    def spool(self, size: int) -> Iterator[Path]:
        """Return a temporary folder on the disk of this node.

        Raises:
            NoSpaceError: the disk does not have `size` bytes.
        """
        self.installation.prepare_outgoing()
        folder = self._folder / f"{secrets.token_hex(8)}{UNFINISHED}"
        folder.mkdir(parents=True)
        try:
            free = shutil.disk_usage(folder).free
            if size + FREE_BYTES > free:
                raise NoSpaceError(str(self._folder), size, free)
            yield folder
        finally:
            shutil.rmtree(folder, ignore_errors=True)

    async def write(self, kind: str, name: str, position: Mapping[str, Any] | None, path: Path) -> BackupContent:
        """Write a backup into a file, and return its description. See `BackupSource.write`."""
        try:
            content = await self.find_source(kind, name).write(name, position, path)
        except sqlite3.OperationalError as error:  # the disk is full, for example
            raise BackupAddressError(str(path.parent), str(error)) from None
        is_whole = not content.is_incremental and not content.is_empty
        if not is_whole and (position is None or not content.is_incremental):
            raise FrameworkError(f"the source of {kind}/{name} left out data that no earlier backup has")
        if not content.is_empty and not await asyncio.to_thread(path.is_file):
            raise FrameworkError(f"the source of {kind}/{name} did not write the file {path}")
        return content

    async def is_free(self, kind: str, name: str) -> bool:
        """Return whether something can be restored under a name, because nothing would be overwritten."""
        return await self.find_source(kind, name).can_restore(name)

    async def restore(self, kind: str, name: str, files: Sequence[Path], facts: Mapping[str, Any]) -> list[str]:
        """Restore an item, and return notes on what differs from the backup. See `BackupSource.restore`.

        Raises:
            DamagedBackupError: a file is not a backup.
        """
        with blame_backup(f"{kind}/{name}"):
            return list(await self.find_source(kind, name).restore(name, files, facts) or ())

    async def replace_rows(self, kind: str, name: str, files: Sequence[Path], table: str) -> list[str]:
        """Give a table the rows that it has in the files of a backup, and return the notes for the operator."""
        with blame_backup(f"{kind}/{name}"):
            return list(await self.find_source(kind, name).replace_rows(name, files, table))


def _check_name(kind: str, name: str) -> None:
    """Refuse a name that cannot be that of a folder."""
    if not _NAME.fullmatch(name) or name.endswith(UNFINISHED):
        raise NothingToBackUpError(
            f"{name!r} is not a name for a backup of {kind}: use 1 to 200 characters without a slash or a leading dot"
        )
