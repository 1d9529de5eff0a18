"""Cubes for assistants: tools of the Model Context Protocol (MCP), with the rights of the user who connects one.

async def best_months(tools: CubeTools) -> object:
    return await tools.call("query_cube", {"cube": "sales", "measures": ["revenue"], "levels": ["month"]})
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.mcp.tools import CubeTools as CubeTools

lazy_exports(globals(), {"app_framework.mcp.tools": ["CubeTools"]})
