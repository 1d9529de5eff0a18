"""A node whose SQL endpoint needs a login."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql_endpoint.autoconfigure import SqlEndpointAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

AUTO = [
    WebAutoConfiguration,
    OlapAutoConfiguration,
    DatabaseAutoConfiguration,
    SecurityAutoConfiguration,
    SqlEndpointAutoConfiguration,
]
MODEL = """
database: {tables: {sales: {source: {csv: sales.csv}}}}
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        dimensions: {Region: [region]}
        measures: {revenue: {sum: revenue}, customers: {count_distinct: customer}}
      secrets:
        dimensions: {Region: [region]}
        measures: {orders: {count: "*"}}
"""
ROWS = "region,customer,revenue\nEU,ann,1\nEU,bob,2\nUS,ann,4\n"


def runner(folder: Path, model: str, **properties: Any) -> ContextRunner:
    (folder / "sales.csv").write_text(ROWS)
    (folder / "application.yml").write_text(model)
    return ContextRunner(AUTO).directory(folder).properties({"server.port": 0, **properties})
