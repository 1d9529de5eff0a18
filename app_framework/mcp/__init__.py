"""Cubes for assistants: tools of the Model Context Protocol (MCP), with the rights of the user who connects one.

async def best_months(tools: CubeTools) -> object:
    return await tools.call("query_cube", {"cube": "sales", "measures": ["revenue"], "levels": ["month"]})
"""

from __future__ import annotations

from app_framework._internal.lazy_exports import lazy_exports

with lazy_exports(globals()):
    from app_framework.mcp.tools import CubeTools as CubeTools
