"""Adds the metadata of distributed cubes to backups. Any node of a cluster can read it, also one without cubes."""

from __future__ import annotations

from typing import Any

from app_framework.backup.autoconfigure import UNSCHEDULED
from app_framework.backup.source import BackupSource
from app_framework.boot import ApplicationContext, any_of, auto_configuration, bean, on_component

# Named, because a node may lack the libraries that their modules import.
DISTRIBUTION: Any = "app_framework.distribution:Distribution"
NODE: Any = "app_framework.cluster.node:ClusterNode"


@auto_configuration(any_of(on_component(DISTRIBUTION), on_component(NODE)), after=["cluster", "distribution"], order=1)
class CubeBackupAutoConfiguration:
    """Backs up the masks and states of data cubes."""

    @bean(late=UNSCHEDULED, order=1)
    def cube_backups(self, context: ApplicationContext) -> BackupSource:
        """The source of these backups."""
        from app_framework.distribution.backup.content import CubeRegistry
        from app_framework.distribution.backup.source import CubeBackups

        def find_registry() -> CubeRegistry:
            for distribution in context.all(DISTRIBUTION):
                # A restore at the start comes before the cubes are open.
                cluster = distribution.cluster or next(
                    (local_node.view().cluster_id for local_node in context.all(NODE)), ""
                )
                return CubeRegistry(distribution.store, cluster, has_cubes=True)
            from app_framework.cluster.node_store import NodeConsensusStore

            (node,) = context.all(NODE)
            return CubeRegistry(NodeConsensusStore(node), node.view().cluster_id, has_cubes=False)

        return CubeBackups(find_registry)
