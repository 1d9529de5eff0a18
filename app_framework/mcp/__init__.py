"""Cubes for assistants: tools of the Model Context Protocol (MCP), with the rights of the user who connects one.

async def best_months(tools: CubeTools) -> object:
    return await tools.call("query_cube", {"cube": "sales", "measures": ["revenue"], "levels": ["month"]})
"""
