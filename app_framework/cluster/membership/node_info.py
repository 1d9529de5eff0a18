"""Identity, configured type and local store of this node, and the founding of its own cluster."""

from __future__ import annotations

import secrets
from dataclasses import replace

from app_framework.cluster.identity import NodeFolder, NodeIdentity
from app_framework.cluster.membership.store_repair import open_store
from app_framework.cluster.state.registry import COMMANDS, KEY, Member, Registry
from app_framework.cluster.state.view import NodeType
from app_framework.cluster.store.deletions import PREFIX as DELETIONS
from app_framework.cluster.store.sqlite import LocalConsensusStore

CUBES = "distribution"
"""Prefix of the records of distributed cubes. The cubes of a single node write them again in the next cluster."""
FOLDERS = "folders"
"""Prefix of the ages of folders with databases and tables. Every node has them, also without a database or table."""


class NodeInfo:
    """Identity, configured type and local store of this node.

    Args:
        folder: the folder of the identity.
        identity: the stored identity.
        wants: the configured type: voter, watcher or witness.

    Attributes:
        url: the URL of this node; empty until its web server listens.
        nonce: the id of this process.
        local: its own SQLite store.
    """

    def __init__(self, folder: NodeFolder, identity: NodeIdentity, wants: NodeType, local: LocalConsensusStore) -> None:
        self.folder = folder
        self.identity = identity
        self.wants: NodeType = wants
        self.local = local
        self.url = ""
        self.nonce = secrets.token_hex(8)

    @classmethod
    def opened(cls, folder: NodeFolder, name: str | None, default_name: str, wants: NodeType) -> NodeInfo:
        """Return the node of a folder, with its store. If that fails, the folder is released.

        Raises:
            ClusterDataError: the folder belongs to another node or is damaged.
        """
        try:
            identity = folder.identity(name, default_name)
            return cls(folder, identity, wants, open_store(folder, identity))
        except BaseException:
            folder.close()
            raise

    def remember(self, identity: NodeIdentity) -> None:
        """Store a changed identity durably."""
        if identity != self.identity:
            self.identity = self.folder.remember(identity)


def founded(me: NodeInfo, cluster_id: str, cluster_uid: str, key: str) -> tuple[NodeIdentity, Registry]:
    """Return the identity of a node that founds a cluster, and the registry of that cluster."""
    alone = me.identity.alone()
    registry = Registry.founded(cluster_id, cluster_uid, Member(alone.name, alone.uid, me.url, "", me.wants))
    identity = replace(
        alone, cluster_id=cluster_id, cluster_uid=cluster_uid, key=key, founder=alone.name, founder_uid=alone.uid
    )
    return identity, registry


async def is_fresh(store: LocalConsensusStore) -> bool:
    """Return whether the founder is alone and the store has no user content.

    Such a store may be dropped to join another cluster.
    """
    entries = await store.entries()
    registry = next((Registry.from_bytes(entry.value) for entry in entries if entry.key == KEY), None)
    return registry is not None and registry.is_fresh and all(_is_own(entry.key) for entry in entries)


def _is_own(key: str) -> bool:
    """Return whether an entry has no user content: the membership service owns it, or it will be written again."""
    return key == KEY or key.startswith((f"{COMMANDS}.", f"{CUBES}.", f"{FOLDERS}.", f"{DELETIONS}."))
