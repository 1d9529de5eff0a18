"""Connects assistants to the cubes of a node."""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework.boot import auto_configuration, bean, on_component, on_module
from app_framework.security import AccessRule, DataUse, Role
from app_framework.web.route_sets import Later, Routes

if TYPE_CHECKING:
    from fastapi import APIRouter


@auto_configuration(on_module("fastapi"), on_component("app_framework.olap:Manager"), after=["olap"], before=["web"])
class McpAutoConfiguration:
    """Serves the tools of the Model Context Protocol at `/mcp`."""

    @bean
    def mcp_routes(self) -> Routes:
        """The route `/mcp`."""

        def make() -> APIRouter:
            from app_framework.mcp.routes import router

            return router

        return Routes(
            Later(make, ("/mcp",)),
            access_rules=[AccessRule("/mcp", Role.READER, frozenset({"POST"}))],
            data_use={DataUse.READS_CUBES: ["POST /mcp"]},
        )
