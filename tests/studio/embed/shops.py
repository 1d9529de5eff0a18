"""A platform of two shops: a node with the cubes, and a site of another origin that has the page and issues tokens."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import httpx
from playwright.sync_api import Page

from app_framework.security import ViewerTokens
from app_framework.security.secret import ClusterSecret
from app_framework.testing import ContextRunner
from tests.olap.access.ruled_shop import AUTO

SECRET = "the-secret-of-the-shops"
STAFF = "the-token-of-the-staff"
HTML = "<img src=x onerror=alert(1)><b>Tea</b>"
ZONES = {"alp": "Europe/Vienna", "bay": "America/Los_Angeles"}
PRODUCTS = {"alp": [HTML, "Skis", "Wax", "=1+1"], "bay": ["Fins", "Leash", "Towel", "Board"]}
NOW = datetime.now(UTC).replace(microsecond=0)
ORDERS = [
    {
        "id": 2**60 + number,
        "shop": shop,
        "created": NOW - timedelta(hours=number * 3),
        "product": PRODUCTS[shop][number // 2 % 4],
        "total": 1 + number * 37 % 90,
    }
    for number in range(600)
    for shop in [("alp", "bay")[number % 2]]
]
MODEL = f"""
app.name: shops
database:
  tables:
    orders: {{source: {{csv: orders.csv}}, key: id, columns: {{id: bigint, created: timestamptz}}}}
    visits: {{source: {{csv: visits.csv}}}}
    staff: {{columns: {{person: text}}}}
schemas:
  Shop:
    cubes:
      whole:
        parts:
          sales:
            base: orders
            dimensions:
              Shop: [shop]
              Time: {{date: created, levels: [year, month, date]}}
              Product: [product]
              Id: [id]
            measures: {{revenue: {{sum: total, format: "#,##0"}}, orders: {{count: "*"}}}}
          seen: {{base: visits, dimensions: {{Shop: [shop]}}, measures: {{visitors: {{sum: visitors}}}}}}
  Staff: {{base: staff, cubes: {{people: {{dimensions: {{Person: [person]}}, measures: {{heads: {{count: "*"}}}}}}}}}}
studio: {{views-file: views.json, embed.dashboards: {{Sales: customer}}}}
security:
  viewers: {{secret: {SECRET}, timeout: 2m}}
  tokens: {{staff: {{token: {STAFF}, roles: admin, groups: staff}}}}
  cube-rules:
    - {{cube: whole, groups: customer, where: {{shop: {{user: shop}}}}}}
    - {{cube: sales, groups: customer, where: {{shop: {{user: shop}}}}, columns: [id, created, product, total]}}
"""
CARDS = [
    {"cube": "sales", "as": "figure", "title": "Revenue", "layout": "#values=revenue"},
    {"cube": "whole", "as": "figure", "title": "Orders", "layout": "#values=orders"},
    {
        "cube": "sales",
        "as": "chart",
        "title": "By day",
        "layout": "#rows=date&columns=product&values=revenue&chart=stacked",
    },
    {"cube": "whole", "as": "table", "view": "Products"},
]
VIEWS = [
    {
        "cube": "*",
        "name": "Sales",
        "layout": {"period": {"range": "last 30 days", "compare": "previous"}, "cards": CARDS},
    },
    {
        "cube": "*",
        "name": "Internal",
        "layout": {"cards": [{"cube": "people", "title": "Heads", "layout": "#values=heads"}]},
    },
    {"cube": "whole", "name": "Products", "layout": '#rows=product&values=revenue&styles={"revenue":"bars"}'},
    {"cube": "whole", "name": "Shops at risk", "layout": "#rows=shop&values=revenue"},
]
PAGE = """<!doctype html><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<link rel="icon" href="data:,"><div id="board"></div><p>The page goes on.</p>
<script type="module">
  import * as client from "NODE/embed/client.js";
  const token = async () => (await fetch(`/token${location.search}`)).json();
  Object.assign(window, client, { cubes: client.connect({ token }) });
</script>"""


class Site(ThreadingHTTPServer):
    """The shops' own server, which shares only the secret with the node."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.node = ""
        self.issued: list[str] = []

    def open(self, page: Page, shop: str = "alp", seconds: float = 600) -> Page:
        page.goto(f"{self.url}/?shop={shop}&seconds={seconds}")
        page.wait_for_function("window.cubes")
        return page


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = PAGE.replace("NODE", self.server.node)
        if self.path.startswith("/token"):
            asked = dict(parse_qsl(urlsplit(self.path).query))
            self.server.issued.append(issue_token(asked["shop"], float(asked["seconds"])))
            body = json.dumps(self.server.issued[-1])
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.send_header("Set-Cookie", "session=of-the-shop")  # cookies know no ports, so the node gets it too
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_: object) -> None:
        pass


def issue_token(shop: str, seconds: float = 600, group: str = "customer") -> str:
    viewer = {"groups": [group], "attributes": {"shop": [shop]}, "time_zone": ZONES[shop]}
    return ViewerTokens([ClusterSecret(SECRET)], "shops").issue("owner", tenant=shop, lifetime_s=seconds, **viewer)


@contextmanager
def run_site() -> Iterator[Site]:
    with Site() as site:
        thread = threading.Thread(target=site.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield site
        finally:
            site.shutdown()
            thread.join()


def prepare(folder: Path, views: object = VIEWS, **settings: object) -> ContextRunner:
    lines = [",".join(ORDERS[0]), *(",".join(map(str, order.values())) for order in ORDERS)]
    (folder / "orders.csv").write_text("\n".join(lines))
    (folder / "visits.csv").write_text("shop,visitors\nalp,5\nbay,70\n")
    (folder / "views.json").write_text(json.dumps(views))
    (folder / "application.yml").write_text(MODEL)
    return ContextRunner(AUTO).directory(folder).properties({"server.port": 0, **settings})


def add_order(node: object, shop: str, total: int) -> None:
    """Add an order of now, in the place of the one that was added before."""
    order = {"id": 1, "shop": shop, "created": datetime.now(UTC).isoformat(), "product": "New", "total": total}
    address = f"{node.addresses['http']}/database/tables/orders/rows"
    httpx.post(address, json=[order], headers={"Authorization": f"Bearer {STAFF}"}, timeout=120).raise_for_status()
