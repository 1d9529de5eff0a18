"""A shop whose sales are followed over a WebSocket."""

from __future__ import annotations

from typing import Any

import httpx

from app_framework.boot import ApplicationContext
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.web.autoconfigure import WebAutoConfiguration

WATCHED_AFTER_S = 30.0
AUTO = [WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration, SecurityAutoConfiguration]
MODEL = """
database:
  tables:
    sales: {columns: {item: text, price: "decimal(8,2)"}}
schemas:
  Till:
    base: sales
    cubes:
      till:
        dimensions: {Item: [item]}
        measures: {sold: {count: "*"}, revenue: {sum: price}}
"""


def post(context: ApplicationContext, path: str, body: object) -> dict[str, Any]:
    answer = httpx.post(context.addresses["http"] + path, json=body, timeout=WATCHED_AFTER_S)
    assert answer.status_code == 200, answer.text
    return dict(answer.json())


def sell(context: ApplicationContext, *items: str, price: float = 1.5) -> int:
    rows = [{"item": item, "price": price} for item in items]
    return int(post(context, "/database/tables/sales/rows", rows)["version"])
