"""The nodes of a cluster or of a document database as clients know them, and a cache of them on disk.

The folders `clusters` and `databases` are in `$XDG_CACHE_HOME/app-framework`. Each file has the nodes of one cluster or
database, and no secrets. Unreadable files are ignored and written again.
"""

from __future__ import annotations

import json
import os
import re
import tempfile
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from app_framework._internal.system.files import is_own_file
from app_framework._internal.system.user_folders import find_user_folder
from app_framework.client.address import Address, is_same_node
from app_framework.errors import UserError

NODES_MAX = 1_000
ALIASES_MAX = 16
FILES_MAX = 100
FILE_BYTES_MAX = 256 * 1024


@dataclass(frozen=True, slots=True)
class NodeTopology:
    """The nodes of a cluster or of a database, in the order in which clients use them."""

    name: str  # the name of the cluster or database; empty for a node without a cluster
    revision: int  # a number that grows with every change; the epoch of a cluster
    members: tuple[str, ...]  # the URLs of the nodes that serve clients, the leader or the preferred node first
    others: tuple[str, ...] = ()  # the URLs of nodes that are inactive or catch up; used if no member responds
    aliases: tuple[str, ...] = ()  # further URLs with which clients found these nodes, for example with a host name
    id: str = ""  # the id of a database. One that is created again under the same name has another id.

    @classmethod
    def of_cluster(cls, view: Mapping[str, Any]) -> NodeTopology:
        """Return the topology from the body of `GET /api/cluster`.

        Raises:
            ValueError: the document has another form.
        """
        nodes = sorted(_nodes(view), key=lambda node: node.get("role") != "LEADER")
        active = _normalize_urls(node.get("url") for node in nodes if node.get("status") == "ACTIVE")
        inactive = _normalize_urls(node.get("url") for node in nodes if node.get("status") != "ACTIVE")
        return cls(str(view.get("clusterId") or ""), int(view.get("epoch") or 0), active, inactive)

    @classmethod
    def of_database(cls, document: Mapping[str, Any]) -> NodeTopology:
        """Return the topology from the body of `GET /databases/{db}/topology`.

        Raises:
            ValueError: the document has another form.
        """
        members, others = (
            _normalize_urls(node.get("url") for node in _nodes(document) if node.get("state") == state)
            for state in ("member", "rehab")
        )
        try:
            return cls(str(document["name"]), int(document["etag"]), members, others, id=str(document["id"]))
        except (KeyError, TypeError) as error:
            raise ValueError(f"this is not the topology of a database: {error!r}") from None

    @property
    def urls(self) -> tuple[str, ...]:
        """The URLs of all nodes that may serve clients."""
        return (*self.members, *self.others)

    def has(self, url: str) -> bool:
        """Return whether a URL is that of one of the nodes."""
        return url in self.aliases or any(is_same_node(url, known) for known in self.urls)

    def also_at(self, *urls: str) -> NodeTopology:
        """Return the topology with these URLs as further aliases, unless it already has them."""
        new = [url for url in dict.fromkeys(urls) if not self.has(url)]
        return replace(self, aliases=(*new, *self.aliases)[:ALIASES_MAX])


class TopologyCache:
    """A folder with the topologies of known clusters or databases, which several programs use at the same time.

    Damaged files and those of other users are ignored, because other users could forge them.

    Args:
        folder: the folder, which is created with the first topology.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    @classmethod
    def of_user(cls, folder: str = "clusters") -> TopologyCache:
        """Return the cache of the current user."""
        return cls(find_user_folder("cache") / folder)

    def find(self, *urls: str, database: str = "") -> NodeTopology | None:
        """Return the newest topology with a node at one of these URLs, or None.

        Args:
            urls: the URLs.
            database: the name of the database; empty for any cluster.
        """
        try:
            found = sorted(((path.stat().st_mtime, path) for path in self._folder.glob("*.json")), reverse=True)
        except OSError:
            return None
        for _, path in found[:FILES_MAX]:
            topology = _read_topology(path)
            if topology is not None and database in ("", topology.name) and any(map(topology.has, urls)):
                return topology
        return None

    def remember(self, topology: NodeTopology) -> None:
        """Store a topology atomically. Nothing is stored if the folder cannot be written."""
        if not topology.name or not topology.urls:
            return
        path = self._folder / _name_file(f"{topology.name}-{topology.id}" if topology.id else topology.name)
        if (before := _read_topology(path)) is not None:
            topology = topology.also_at(*before.aliases)
        with suppress(OSError):
            write_private(path, asdict(topology))


def write_private(path: Path, document: Mapping[str, Any]) -> None:
    """Replace a JSON file that only this user may read. Several programs may do so at once."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    handle, temporary = tempfile.mkstemp(dir=path.parent, suffix=".part")
    try:
        with os.fdopen(handle, "w", encoding="utf-8") as file:
            json.dump(document, file)
        Path(temporary).replace(path)
    except OSError:
        Path(temporary).unlink(missing_ok=True)
        raise


def _nodes(document: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    nodes = document.get("nodes") if isinstance(document, Mapping) else None
    if not isinstance(nodes, list):
        raise ValueError("this is not a response from a node")
    return [node for node in nodes[:NODES_MAX] if isinstance(node, Mapping)]


def _normalize_urls(urls: Iterable[object]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(url.rstrip("/") for url in urls if isinstance(url, str)))


def _name_file(name: str) -> str:
    """Return a file name for any name.

    >>> _name_file("My Cluster")
    'My%20Cluster.json'
    """
    return re.sub(r"[^A-Za-z0-9_-]", lambda match: f"%{ord(match[0]):x}", name)[:200] + ".json"


def _read_topology(path: Path) -> NodeTopology | None:
    """Return the topology in a file, or None if it is damaged, missing, too large or of another user."""
    try:
        stat = path.stat()
        if stat.st_size > FILE_BYTES_MAX or not is_own_file(stat):
            return None
        document = json.loads(path.read_text(encoding="utf-8"))
        if "cluster_id" in document:  # a file of an earlier release
            names = {"name": "cluster_id", "revision": "epoch", "members": "urls"}
            document |= {"others": (), **{name: document[former] for name, former in names.items()}}
        members, others, aliases = (
            tuple(Address.of(f"{url}/").url for url in document[name][:NODES_MAX])
            for name in ("members", "others", "aliases")
        )
        revision = int(document["revision"])
        id_ = str(document.get("id") or "")
        return NodeTopology(str(document["name"]), revision, members, others, aliases, id_)
    except OSError, ValueError, TypeError, KeyError, AttributeError, RecursionError, UserError:
        return None
