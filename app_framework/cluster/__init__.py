"""Cluster membership: members, leader election and the consensus store.

from app_framework.cluster import ClusterService

async def show(cluster: ClusterService) -> None:
    print(cluster.view().state, cluster.view().term)
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.cluster.errors import (
        ClusterDataError as ClusterDataError,
        ConflictError as ConflictError,
        EntryExistsError as EntryExistsError,
        NodeRefusedError as NodeRefusedError,
        NoQuorumError as NoQuorumError,
        NotLeaderError as NotLeaderError,
        UnknownNodeError as UnknownNodeError,
        UnreachableNodeError as UnreachableNodeError,
    )
    from app_framework.cluster.service import ClusterService as ClusterService
    from app_framework.cluster.state.view import (
        ClusterView as ClusterView,
        Decision as Decision,
        NodeDocument as NodeDocument,
    )

lazy_exports(
    globals(),
    {
        "app_framework.cluster.errors": [
            "ClusterDataError",
            "ConflictError",
            "EntryExistsError",
            "NodeRefusedError",
            "NoQuorumError",
            "NotLeaderError",
            "UnknownNodeError",
            "UnreachableNodeError",
        ],
        "app_framework.cluster.service": ["ClusterService"],
        "app_framework.cluster.state.view": ["ClusterView", "Decision", "NodeDocument"],
    },
)
