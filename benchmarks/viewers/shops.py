"""A platform of shops: their orders, the dashboard of the guide, and a node that serves it."""

from __future__ import annotations

import contextlib
import itertools
import json
import secrets
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import duckdb

from app_framework.security import ViewerTokens
from app_framework.security.secret import ClusterSecret
from benchmarks.machine import CALM_AFTER_START_S, wait_until_idle
from benchmarks.processes import ROOT, af, served
from benchmarks.start import READY

TENANTS = 1_000
ROWS_EACH = 1_000
LARGE_TENANT = 0
ZONE = "Europe/Vienna"
ORDERS_PATH = "/database/tables/orders/rows"
CARDS = (
    ("figure", "Revenue", "#values=revenue"),
    ("figure", "Orders", "#values=orders"),
    ("figure", "Average order", "#values=basket"),
    ("chart", "Revenue by day", "#rows=date&values=revenue&chart=line"),
    ("chart", "Orders by product", "#rows=product&values=orders&chart=bar"),
    ("table", "Products", "#rows=product&values=revenue,orders,basket"),
)
_SECRET = secrets.token_urlsafe(24)
_WRITER = secrets.token_urlsafe(24)
WRITER_HEADERS = {"Authorization": f"Bearer {_WRITER}"}
_MODEL = f"""
app.name: shops
database.tables.orders: {{source: {{parquet: orders.parquet}}, key: id}}
schemas:
  Shops:
    base: orders
    cubes:
      sales:
        dimensions: {{Shop: [shop], Time: {{date: created, levels: [year, month, date]}}, Product: [product]}}
        measures: {{revenue: {{sum: total}}, orders: {{count: "*"}}, basket: {{avg: total}}}}
studio: {{views-file: views.json, embed.dashboards: {{Sales: customer}}}}
security:
  viewers: {{secret: "{_SECRET}", timeout: 2m}}
  tokens: {{writer: {{token: "{_WRITER}", roles: admin, groups: staff}}}}
  cube-rules:
    - {{cube: sales, groups: customer, where: {{shop: {{user: shop}}}}}}
    - {{cube: sales, groups: staff}}
"""
_order_ids = itertools.count(10**9)


@dataclass(frozen=True, slots=True)
class ShopNode:
    """A running node."""

    url: str
    pid: int


@contextlib.contextmanager
def run_node(checkout: Path = ROOT, large_rows: int = 0, tenants: int = TENANTS) -> Iterator[ShopNode]:
    """Start a node with the orders of `select_orders`."""
    orders = select_orders(large_rows, tenants)
    cards = [{"cube": "sales", "as": display, "title": title, "layout": layout} for display, title, layout in CARDS]
    dashboard = {"period": {"range": "last 30 days", "compare": "previous"}, "cards": cards}
    views = [{"cube": "*", "name": "Sales", "layout": dashboard}]
    with tempfile.TemporaryDirectory(prefix="benchmark-viewers-") as name:
        folder = Path(name)
        duckdb.execute(f"COPY ({orders}) TO ?", [str(folder / "orders.parquet")])
        (folder / "application.yml").write_text(_MODEL, encoding="utf-8")
        (folder / "views.json").write_text(json.dumps(views), encoding="utf-8")
        with served(af("run", "--server.port={port}"), READY, folder, checkout=checkout, timeout_s=240) as node:
            wait_until_idle(node.pid, calm_s=CALM_AFTER_START_S)
            yield ShopNode(f"http://127.0.0.1:{node.port}", node.pid)


def select_orders(large_rows: int = 0, tenants: int = TENANTS) -> str:
    """Return the SQL of all orders. Each shop has those of a year, and `LARGE_TENANT` has `large_rows` more."""
    rows = tenants * ROWS_EACH + large_rows
    return f"""
        SELECT i AS id,
            'shop ' || if(hash(i, 1) % {rows} < {large_rows}, {LARGE_TENANT}, hash(i, 0) % {tenants}) AS shop,
            now() - to_seconds((({rows} - i) * 365 * 86400 // {rows})::bigint) AS created,
            'product ' || hash(i, 2) % 20 AS product, (hash(i, 3) % 400)::integer AS total
        FROM range({rows}) AS numbers(i) ORDER BY id
    """


def issue_token(tenant: int, zone: str = ZONE) -> str:
    """Return the token of a shop's owner."""
    shop = f"shop {tenant}"
    tokens = ViewerTokens([ClusterSecret(_SECRET)], "shops")
    return tokens.issue(
        "owner", tenant=shop, groups=["customer"], attributes={"shop": [shop]}, time_zone=zone, lifetime_s=3600
    )


def make_order(tenant: int) -> dict[str, object]:
    """Return an order of now. It has a product of its own, by which a dashboard shows that it has the order."""
    number = next(_order_ids)
    created = datetime.now(UTC).isoformat()
    return {"id": number, "shop": f"shop {tenant}", "created": created, "product": f"order {number}", "total": 100}
