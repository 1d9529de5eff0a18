"""The Studio page for keyed tables and their partitions."""

from __future__ import annotations

from pathlib import Path
from typing import get_args

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import Response

from app_framework.boot import ApplicationContext
from app_framework.cluster.http.autoconfigure import make_cluster_finder
from app_framework.tables.keyed_tables import DEFAULT, KeyedTables
from app_framework.tables.streams import Stream
from app_framework.tables.summary import summary_of
from app_framework.web.access import access_of
from app_framework.web.autowired import Autowired
from app_framework.web.pages import json_page, render_page
from app_framework.web.studio.frame import describe_node
from app_framework.web.studio.routes import Format

TEMPLATES = Path(__file__).parent / "templates"
COLOURS = 8
"""The number of colours for nodes. Further nodes share them, and the letters still tell them apart."""


def tables_page_router(context: ApplicationContext) -> APIRouter:
    """Return the route of the page."""
    router = APIRouter(include_in_schema=False)
    find_cluster = make_cluster_finder(context)

    @router.get("/studio/tables")
    async def show_tables(request: Request, tables: Autowired[KeyedTables], form: Format = "html") -> Response:
        """Return the page, or its content as JSON."""
        access = access_of(request)
        visible_names = [
            record.name for record in await tables.list_records() if access.allows("GET", f"/tables/{record.name}")
        ]
        summaries = [await summary_of(tables, name) for name in visible_names]
        view = find_cluster().view()
        silent = [node.id for node in view.nodes if node.status != "ACTIVE" and node.id != tables.node]
        if form == "json":
            return json_page({**describe_node(context), "tables": summaries, "silent": silent})
        node_names = sorted({node for table in summaries for node in table["nodes"]})
        colours = {name: index % COLOURS for index, name in enumerate(node_names)}
        return render_page(
            TEMPLATES / "tables.html",
            node=describe_node(context),
            here=tables.node,
            tables=summaries,
            colours=colours,
            silent=silent,
            can_decide=not view.enabled or view.has_quorum,
            names=[
                name
                for name in sorted({DEFAULT, *visible_names})
                if access.may("POST", f"/tables/{name}/streams/UpdateStream")
            ],
            streams=get_args(Stream),
            counted=_format_count,
            sized=_format_size,
        )

    return router


def _format_count(number: int, noun: str) -> str:
    """Return a number with its noun.

    >>> _format_count(1, "partition"), _format_count(2_000, "entry")
    ('1 partition', '2,000 entries')
    """
    plural = f"{noun[:-1]}ies" if noun.endswith("y") else f"{noun}s"
    return f"{number:,} {noun if number == 1 else plural}"


def _format_size(number: int) -> str:
    """Return a number of bytes in megabytes.

    >>> _format_size(1_260_000)
    '1.3 MB'
    """
    return f"{number / 1e6:,.1f} MB"
