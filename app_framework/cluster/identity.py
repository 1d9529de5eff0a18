"""Identity and local storage of a node.

The identity belongs to the folder and does not depend on URL and ports. `<data-dir>/cluster/node.json` is written
completely, synced and renamed into place. The process locks the file `LOCK` beside it, so that two processes never have
the same identity.
"""

from __future__ import annotations

import json
import logging
import os
import secrets
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import IO, Any, Literal

from app_framework._internal.files.disk import replace_file
from app_framework._internal.system.locks import try_lock
from app_framework.cluster.errors import ClusterDataError

StoreKind = Literal["sqlite", "jetstream", "memory"]

_logger = logging.getLogger(__name__)

FORMAT = 1
COPY = "node.json.copy"
"""The second file with the identity of a node that has peers. Without its identity, a node is no longer a member."""


@dataclass(frozen=True, slots=True)
class KnownPeer:
    """A member as it was last known. A node uses it to find the cluster after a start."""

    id: str  # the name of the member
    url: str
    route: str  # the address ``host:port`` of its messenger server


@dataclass(frozen=True, slots=True)
class OwnServer:
    """A voting server that this node has to run."""

    name: str  # the name of the server
    kind: Literal["voter", "witness"]  # voter or witness
    routes: tuple[str, ...] = ()  # the routes of other servers that it received at its first start


@dataclass(frozen=True, slots=True, repr=False)
class NodeIdentity:
    """Everything that a node stores to keep its identity after a restart."""

    name: str  # the name of the node
    uid: str  # an id that is created with the folder
    cluster_id: str = ""  # the name of the cluster; empty while it has none
    cluster_uid: str = ""  # an id that is created at the founding of the cluster; empty while it has none
    key: str = ""  # the hexadecimal key from which the credentials of the messenger are derived
    place: StoreKind = "sqlite"  # the place of the metadata
    founder: str = ""  # the name of the node whose SQLite file has them
    founder_uid: str = ""  # the uid of that node
    removed: bool = False  # whether the cluster has deregistered the node, which then waits to be registered again
    ports: Mapping[str, int] = field(default_factory=dict)  # the port of each of its servers
    servers: tuple[OwnServer, ...] = ()  # the voting servers that it has to run
    peers: tuple[KnownPeer, ...] = ()  # the members as they were last known
    attempts: int = 0  # how often the migration to voters was begun here

    @property
    def has_metadata(self) -> bool:
        """True if the cluster metadata is in this node's SQLite."""
        return self.place == "sqlite" and self.founder_uid == self.uid

    @property
    def subject(self) -> str:
        """The first tokens of every subject of this cluster."""
        return f"af.{self.cluster_uid[:12]}"

    def subject_of(self, uid: str) -> str:
        """Return the first tokens of the subjects of one member."""
        return f"{self.subject}.node.{uid}"

    def alone(self) -> NodeIdentity:
        """Return the identity without any cluster."""
        return NodeIdentity(self.name, self.uid, ports=self.ports, attempts=self.attempts)

    def __repr__(self) -> str:
        cluster = f"in {self.cluster_id!r} ({self.place})" if self.cluster_uid else "without a cluster"
        return f"<NodeIdentity {self.name!r} {cluster}>"


class NodeFolder:
    """The locked folder of one node.

    Args:
        path: ``<data-dir>/cluster``.

    Raises:
        ClusterDataError: another process uses the folder, or it cannot be written.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        try:
            path.mkdir(parents=True, exist_ok=True, mode=0o700)
            self._lock = lock_folder(path)
        except OSError as error:
            raise ClusterDataError(
                str(path), f"{error.strerror or error}", "Choose another app.data-dir, or make this one writable"
            ) from error

    @property
    def store_path(self) -> Path:
        """The SQLite file with the metadata."""
        return self.path / "store.db"

    @property
    def snapshot_path(self) -> Path:
        """The copy of the registry, from which a lost cluster can be recovered."""
        return self.path / "snapshot.json"

    @property
    def diverged_path(self) -> Path:
        """The metadata of a node that has stopped, because the majority has another history."""
        return self.path / "diverged.json"

    @property
    def replaced_path(self) -> Path:
        """The same metadata after `af cluster replace`, until the node has reached the majority."""
        return self.path / "replaced.json"

    def identity(self, name: str | None, default_name: str) -> NodeIdentity:
        """Return the identity of this node. A new folder gets a new one.

        Args:
            name: the configured name; None to keep the stored one.
            default_name: the name for a new folder without a configured name.

        Raises:
            ClusterDataError: the folder belongs to another node or is damaged.
        """
        known = self._read()
        if known is None:
            known = NodeIdentity(name or default_name, secrets.token_hex(8))
            self.remember(known)
        if name and known.name != name:
            raise ClusterDataError(
                str(self.path),
                f"it belongs to node {known.name!r}, not to {name!r}",
                "Give each node a folder of its own (app.data-dir, --data-dir), or keep the node's name",
            )
        return known

    def remember(self, identity: NodeIdentity) -> NodeIdentity:
        """Store the identity durably, and return it."""
        data = json.dumps({"format": FORMAT, **asdict(identity)}, indent=1).encode()
        with suppress(OSError):
            (self.path / COPY).unlink(missing_ok=True)  # no copy is better than an outdated one
        replace_file(self.path / "node.json", data)
        self._keep_copy(identity, data)
        return identity

    def close(self) -> None:
        """Release the folder."""
        self._lock.close()

    def _read(self) -> NodeIdentity | None:
        """Return the stored identity, from its copy if the file is damaged; None in a new folder."""
        file = self.path / "node.json"
        try:
            data = file.read_bytes()
            identity = _parse(data, file)
        except (FileNotFoundError, *_MALFORMED) as error:
            damage = "it is missing" if isinstance(error, FileNotFoundError) else f"it is damaged ({error})"
            with suppress(FileNotFoundError, *_MALFORMED):
                identity = _parse((self.path / COPY).read_bytes(), file)
                _logger.warning("%s is restored from its copy, because %s", file, damage)
                return self.remember(identity)
            if isinstance(error, FileNotFoundError) and not self.snapshot_path.exists():
                return None
            raise ClusterDataError(
                str(file),
                damage,
                "If its cluster has other nodes, run 'af cluster deregister NAME' on one of them. Move the folder away "
                "and let the node join again as a new one",
            ) from error
        self._keep_copy(identity, data)  # earlier versions wrote none
        return identity

    def _keep_copy(self, identity: NodeIdentity, data: bytes) -> None:
        if len(identity.peers) > 1:
            with suppress(OSError):  # the disk is full; the next start writes it
                replace_file(self.path / COPY, data, is_durable=False)


_MALFORMED = (ValueError, TypeError, KeyError, AttributeError)


def _parse(data: bytes, file: Path) -> NodeIdentity:
    fields: dict[str, Any] = json.loads(data)
    if fields.pop("format") != FORMAT:
        raise ClusterDataError(str(file), "a newer version wrote it", "Upgrade this node")
    servers = tuple(OwnServer(**{**stored, "routes": tuple(stored["routes"])}) for stored in fields.pop("servers"))
    peers = tuple(KnownPeer(**stored) for stored in fields.pop("peers"))
    return replace(NodeIdentity(**fields), servers=servers, peers=peers)


def cluster_folder(data_dir: Path) -> Path:
    """Return the folder below a data folder that has the node's cluster files."""
    return data_dir / "cluster"


def lock_folder(folder: Path) -> IO[str]:
    """Reserve a folder for this process, until the returned file is closed.

    Raises:
        ClusterDataError: another process has reserved it.
    """
    lock = (folder / "LOCK").open("a+", encoding="utf-8", newline="\n")
    try:
        is_ours = try_lock(lock.fileno())
    except OSError:
        lock.close()
        raise
    if not is_ours:
        lock.seek(0)
        pid = lock.read().strip()
        lock.close()
        raise ClusterDataError(
            str(folder),
            f"it is in use by another node (process {pid})" if pid else "it is in use by another node",
            "Stop that node, or give this one a folder of its own (app.data-dir, --data-dir)",
        )
    with suppress(OSError):  # the number only improves the message, and a node must start on a full disk
        lock.truncate(0)
        os.write(lock.fileno(), b"%d" % os.getpid())
    return lock
