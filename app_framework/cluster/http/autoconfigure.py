"""Connects the state and the members of the cluster to the web server."""

from __future__ import annotations

import functools
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from app_framework._internal.lazy_exports import lazy_exports
from app_framework.boot import ApplicationContext, any_of, auto_configuration, bean, on_component
from app_framework.security import AccessRule, DataUse, Role
from app_framework.security.access_rule import ANYONE, READS
from app_framework.security.node_certificate import NodeCertificate
from app_framework.web.app import WebApp
from app_framework.web.properties import ServerProperties
from app_framework.web.route_sets import Routes, import_later
from app_framework.web.studio.section import StudioSection

if TYPE_CHECKING:
    from app_framework.cluster.http.forwarder import DatabaseForwarder
    from app_framework.cluster.service import ClusterService

lazy_exports(
    globals(),
    {
        "app_framework.cluster.http.forwarder": ["DatabaseForwarder"],
        "app_framework.cluster.service": ["ClusterService"],
    },
)

CLUSTER = "app_framework.cluster.service:ClusterService"
ACCESS_RULES = (
    AccessRule("/api/cluster/peer/**", ANYONE),  # nodes authenticate each other with a proof of the cluster's secret
    AccessRule("/api/cluster/**", Role.READER, READS),
    AccessRule("/api/cluster/**", Role.ADMIN),
)
DATA_USE = {
    DataUse.NOTHING: [
        "GET /api/cluster",
        "GET /api/cluster/decisions",
        "POST /api/cluster/deregister",
        "POST /api/cluster/peer/{operation}",
        "POST /api/cluster/register",
        "POST /api/cluster/stop",
        "GET /raft/rpc/status",
        "DELETE,GET,PATCH,POST,PUT /raft/rpc/{method}",
        "GET /tables/_system._clusternodes/entries",
        "GET /tables/_system._clusternodes/entries/{id:path}",
    ]
}
PAGE_DATA_USE = {DataUse.NOTHING: ["GET /studio/cluster"]}


@auto_configuration(on_component(WebApp), after=["cluster", "web"], order=1)
class ClusterHttpAutoConfiguration:
    """Serves the state and the members of the cluster over HTTP."""

    @bean
    def cluster_routes(self, context: ApplicationContext) -> Routes:
        """Routes of `/api/cluster`. They also exist without a cluster, and then say so."""
        about = "Members and leader of the cluster, and changes of the members."
        return Routes(
            import_later(
                "app_framework.cluster.http.routes:cluster_router",
                ("/api/cluster", "/tables", "/raft/rpc"),
                make_cluster_finder(context),
            ),
            ("cluster", about),
            access_rules=ACCESS_RULES,
            data_use=DATA_USE,
        )

    @bean
    def cluster_page(self, context: ApplicationContext) -> Routes:
        """The page `/studio/cluster`."""
        return Routes(
            import_later(
                "app_framework.cluster.http.pages:cluster_page_router",
                ("/studio/cluster",),
                context,
                make_cluster_finder(context),
            ),
            data_use=PAGE_DATA_USE,
            assets=Path(__file__).parent / "static",
        )

    @bean(any_of(on_component(CLUSTER), on_component("app_framework.documents.databases:DocumentDatabases")))
    async def database_forwarder(
        self, context: ApplicationContext, certificate: NodeCertificate | None
    ) -> AsyncIterator[DatabaseForwarder]:
        """Sends requests for databases that this node does not have to other nodes."""
        from app_framework.cluster.http.forwarder import DatabaseForwarder

        tls = context.environment.bind(ServerProperties).ssl.files()
        forwarder = DatabaseForwarder(make_cluster_finder(context), tls, certificate)
        yield forwarder
        await forwarder.close()

    @bean(on_component(CLUSTER))
    def cluster_section(self, context: ApplicationContext) -> StudioSection:
        """The cluster on the Studio's start page."""
        from app_framework.cluster.http.pages import ClusterSection

        return ClusterSection(make_cluster_finder(context))


def make_cluster_finder(context: ApplicationContext) -> Callable[[], ClusterService]:
    """Return a function that finds the membership service, which is created in the background during the start."""

    @functools.cache
    def find() -> ClusterService:
        from app_framework.cluster.service import ClusterService

        role: type[Any] = ClusterService
        found: list[ClusterService] = context.all(role)
        return found[0] if found else no_cluster(context)

    return find


@bean
def no_cluster(context: ApplicationContext) -> ClusterService:
    """The membership service of a node without a cluster."""
    from app_framework.cluster.http.verdict import NoCluster

    return NoCluster(context.node_name)
