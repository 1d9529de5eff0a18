"""A shop with cube rules, and calls of its tools."""

from __future__ import annotations

from typing import Any

import httpx

from app_framework.boot import ApplicationContext
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.mcp.autoconfigure import McpAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.studio.autoconfigure import StudioAutoConfiguration
from app_framework.web.autoconfigure import WebAutoConfiguration

AUTO = [
    WebAutoConfiguration,
    StudioAutoConfiguration,
    OlapAutoConfiguration,
    DatabaseAutoConfiguration,
    SecurityAutoConfiguration,
    McpAutoConfiguration,
]
MODEL = """
database: {tables: {sales: {source: {csv: sales.csv}, columns: {revenue: "decimal(9,2)"}}}}
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        description: What customers bought.
        dimensions: {Region: [region, city], Day: {date: day}}
        measures: {revenue: {sum: revenue}, customers: {count_distinct: customer}}
"""
RULES = """
security:
  tokens:
    bot: {token: a-token-of-an-assistant-0123456789, roles: reader, groups: [sales]}
    all: {token: another-token-of-somebody-0123456789, roles: reader, groups: [board]}
  cube-rules:
    - {cube: sales, groups: [board]}
    - {cube: sales, groups: [sales], where: {region: EU}, hide: [customers]}
"""
ROWS = """region,city,customer,revenue,day
EU,Wien,ann,1.10,2024-01-03
EU,Wien,bob,2.20,2024-01-04
EU,Oslo,ann,4.00,2024-02-01
US,New York,ann,8.00,2024-02-02
"""


def ask(node: ApplicationContext, name: str, token: str = "", **arguments: object) -> Any:
    """Call a tool with a request of its own, and return the result."""
    message = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": name, "arguments": arguments}}
    headers = {"authorization": f"Bearer {token}"} if token else {}
    answer = httpx.post(f"{node.addresses['http']}/mcp", json=message, headers=headers)
    assert answer.status_code == 200, answer.text
    return answer.json()["result"]
