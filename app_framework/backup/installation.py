"""The identity of an installation: a cluster, or the data folder of a node without one. It labels backups."""

from __future__ import annotations

import asyncio
import json
import secrets
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from app_framework._internal.files.disk import replace_file
from app_framework._internal.files.recovery import ClusterInstallation
from app_framework.backup.source import INSTALLATION_FILE
from app_framework.errors import ServiceUnavailableError


@dataclass(frozen=True, slots=True)
class Installation:
    """An installation, as its nodes and its backups know it."""

    id: str
    restored_from: str = ""  # the fingerprint of the backups with which it began, see `InstallationBackups`
    is_upgraded: bool = False  # whether it made backups with a release that did not label them
    is_restoring: bool = False  # whether the founder of its cluster still restores the shared data

    def to_bytes(self) -> bytes:
        """Return the installation as it is stored."""
        return json.dumps(asdict(self)).encode()

    @classmethod
    def parse(cls, data: bytes) -> Installation:
        """Return a stored installation, without the fields of later releases."""
        return cls(**{name: value for name, value in dict(json.loads(data)).items() if name in cls.__slots__})


class NodeInstallation:
    """Finds the installation of this node.

    The cluster decides, and the data folder has a copy. So the id survives when a single node founds a cluster, and
    when a cluster is recovered from one node.

    Args:
        outgoing: the folder for backups on their way, which is in the data folder.
        cluster: the record of the cluster; None on a node without one.
    """

    def __init__(self, outgoing: Path, cluster: ClusterInstallation | None = None) -> None:
        self._outgoing = outgoing
        self._file = outgoing.with_name(INSTALLATION_FILE)
        self._cluster = cluster
        self._new_id = create_id()
        self._finding = asyncio.Lock()

    async def find(self) -> Installation:
        """Return the installation. A node that has been in its cluster needs no majority for that.

        Raises:
            ServiceUnavailableError: the node has not joined its cluster yet.
        """
        async with self._finding:
            stored = self._read()
            own = found = stored or self._create()
            if self._cluster is not None:
                with suppress(ServiceUnavailableError):
                    found = Installation.parse(self._cluster.read() or await self._cluster.propose(own.to_bytes()))
                found = replace(found, is_upgraded=found.is_upgraded or own.is_upgraded)
            if found != stored and not found.is_restoring:
                with suppress(OSError):  # a node with a full disk still makes backups, and tries again
                    self.remember(found)
            return found

    def remember(self, installation: Installation) -> None:
        """Store the installation in the data folder."""
        self._file.parent.mkdir(parents=True, exist_ok=True)
        replace_file(self._file, installation.to_bytes())

    def prepare_outgoing(self) -> None:
        """Store the installation before the folder for backups is created, which would else look like an upgrade."""
        if not self._file.exists():
            self.remember(self._create())

    def _read(self) -> Installation | None:
        try:
            return Installation.parse(self._file.read_bytes())
        except FileNotFoundError, ValueError, TypeError:  # a new id is safe, because it expires no backup
            return None

    def _create(self) -> Installation:
        # All nodes of a cluster propose the same id, so they also agree while they cannot decide.
        id_ = self._cluster.uid[:8] if self._cluster is not None else self._new_id
        if not id_:
            raise ServiceUnavailableError("this node has not joined its cluster yet")
        # Since backups have labels, the file is written before the first backup creates that folder.
        return Installation(id_, is_upgraded=self._outgoing.exists() and not self._file.exists())


def create_id() -> str:
    """Return the id of a new installation."""
    return secrets.token_hex(4)
