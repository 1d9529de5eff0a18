"""Cluster membership: members, leader election and the consensus store.

from app_framework.cluster import ClusterService

async def show(cluster: ClusterService) -> None:
    print(cluster.view().state, cluster.view().term)
"""

from app_framework._internal.lazy_exports import export_from_stub

export_from_stub(globals())
