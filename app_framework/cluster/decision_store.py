"""The store in which a node keeps cluster metadata, with or without a cluster."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from app_framework.cluster.node import ClusterNode
    from app_framework.cluster.store.interface import FollowedStore

DECISIONS = "decisions.db"
"""The file of a folder with databases or tables."""


def decision_store(node: ClusterNode | None, path: Path, *, is_exclusive: bool = False) -> FollowedStore:
    """Return the store of the cluster, or a local file if the node has no cluster.

    Args:
        node: the node of the cluster, if there is one. It has reserved its data folder already.
        path: the local file.
        is_exclusive: whether other processes are refused the folder of the file while it is open.
    """
    if node is not None:
        from app_framework.cluster.node_store import NodeConsensusStore

        return NodeConsensusStore(node)
    from app_framework.cluster.store.exclusive import ExclusiveStore
    from app_framework.cluster.store.sqlite import LocalConsensusStore

    path.parent.mkdir(parents=True, exist_ok=True)
    return ExclusiveStore(path) if is_exclusive else LocalConsensusStore(path)
