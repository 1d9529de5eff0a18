"""A shop with cube rules, and its users."""

from __future__ import annotations

from pathlib import Path

import httpx

from app_framework.boot import ApplicationContext
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.distribution.autoconfigure import DistributionAutoConfiguration
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.studio.autoconfigure import StudioAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

AUTO = [
    DistributionAutoConfiguration,
    MessagingAutoConfiguration,
    WebAutoConfiguration,
    StudioAutoConfiguration,
    OlapAutoConfiguration,
    DatabaseAutoConfiguration,
    SecurityAutoConfiguration,
]
EU = "EU,Wien,Albers,tea,10,4,2024-01-03\nEU,Wien,Becker,tea,20,5,2024-01-09\nEU,Oslo,Albers,ink,7,3,2024-03-02\n"

MODEL = """
database: {tables: {sales: {source: {csv: sales.csv}}}}
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        dimensions:
          Region: [region, city]
          Customer: [customer]
          Buyer: {levels: {buyer: customer}}
          Article: [article]
          Day: {date: day}
        measures:
          revenue: {sum: revenue}
          margin: {sum: revenue - cost}
          profit: {sum: revenue - cost}
          latest: {max: customer}
          customers: {count_distinct: customer}
          rows: {count: "*"}
distribution:
  data-cubes: {sales: {application: shop}}
  query-cubes: {world: {applications: {shop: {distributing-levels: [city]}}}}
security:
  roles: {reader: [sales, controlling], writer: [controlling]}
  users:
    ana: {password: ana-pass-1234, groups: [sales], attributes: {regions: EU}}
    ben: {password: ben-pass-1234, groups: [controlling]}
    eve: {password: eve-pass-1234, roles: admin}
    zoe: {password: zoe-pass-1234, groups: sales}
"""
RULES = """
  cube-rules:
    - {cube: sales, groups: [controlling]}
    - {cube: sales, groups: [sales], where: {region: {user: regions}}, hide: [margin, Customer]}
    - {cube: world, groups: [controlling]}
    - {cube: world, groups: [sales], where: {region: {user: regions}}, hide: [margin, Customer]}
"""


def opened(folder: Path, rows: str, model: str, **properties: object) -> ContextRunner:
    folder.mkdir(exist_ok=True)
    (folder / "sales.csv").write_text(f"region,city,customer,article,revenue,cost,day\n{rows}")
    (folder / "application.yml").write_text(model)
    shown = {"server.port": 0, "management.endpoints.web.exposure.include": "*", **properties}
    return ContextRunner(AUTO).directory(folder).properties(shown)


def as_user(node: ApplicationContext, name: str) -> httpx.Client:
    return httpx.Client(base_url=node.addresses["http"], auth=(name, f"{name}-pass-1234"))
