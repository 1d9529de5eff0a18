"""The page of the Studio about the cluster: its state, members and decisions."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import Response

from app_framework.boot import ApplicationContext
from app_framework.cluster.http.verdict import describe_cluster, list_lost_copies, list_warnings, verdict
from app_framework.cluster.service import ClusterService
from app_framework.web.access import AccessCheck, access_of
from app_framework.web.pages import json_page, render_page
from app_framework.web.studio.frame import describe_node
from app_framework.web.studio.routes import Format
from app_framework.web.studio.section import StudioItem, StudioPage, StudioSection

TEMPLATES = Path(__file__).parent / "templates"
PAGE = "/studio/cluster"
DECISIONS_SHOWN = 30
"""The number of decisions on the page. `/api/cluster/decisions` returns all that are retained."""

_CHANGES = ("register", "deregister", "stop")
_PLACES = {
    "sqlite": "SQLite on the first node",
    "jetstream": "JetStream, replicated among the voters",
    "memory": "memory of this process",
    "none": "nowhere",
}


def cluster_page_router(context: ApplicationContext, find: Callable[[], ClusterService]) -> APIRouter:
    """Return the route of the page and its JSON form."""
    router = APIRouter(include_in_schema=False)

    @router.get(PAGE)
    async def show_cluster(request: Request, form: Format = "html") -> Response:
        """Return the page, or its content as JSON."""
        service = find()
        view = service.view()
        decisions = service.decisions()
        lost = list_lost_copies(service)
        if form == "json":
            entries = [decision.as_json() for decision in decisions]
            return json_page({**describe_node(context), **describe_cluster(view, service), "decisions": entries})
        access = access_of(request)
        return render_page(
            TEMPLATES / "cluster.html",
            node=describe_node(context),
            view=view,
            verdict=verdict(view, lost),
            warnings=list_warnings(service),
            place=_PLACES.get(view.place, view.place),
            decisions=decisions[:DECISIONS_SHOWN],
            changes=[change for change in _CHANGES if access.may("POST", f"/api/cluster/{change}")],
            base_url=str(request.base_url).rstrip("/"),
        )

    return router


class ClusterSection(StudioSection):
    """The section about the cluster on the start page."""

    title = "Cluster"
    order = 105
    pages = (StudioPage("Cluster", PAGE),)

    def __init__(self, find: Callable[[], ClusterService]) -> None:
        self._find = find

    async def items(self, base_url: str) -> Sequence[StudioItem]:
        """Return the link to the page with a summary of the cluster's state."""
        view = self._find().view()
        return [StudioItem(view.cluster_id or "Cluster", PAGE, verdict(view, list_lost_copies(self._find())).summary)]

    def list_other_nodes(self, access: AccessCheck) -> Mapping[str, str]:
        """Return the URLs of the other nodes by name, if the user may see the cluster."""
        if not access.may("GET", "/api/cluster"):
            return {}
        view = self._find().view()
        return {node.id: node.url for node in view.nodes if node.id != view.node_id}
