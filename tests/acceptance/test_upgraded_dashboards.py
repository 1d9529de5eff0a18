"""Embedded dashboards stay open, live and private while their cluster is upgraded node by node under writes."""

from __future__ import annotations

import itertools
import json
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from datetime import UTC, datetime

import httpx
import pytest
from playwright.sync_api import expect

from app_framework import __version__
from tests.acceptance.cluster import cluster, until
from tests.acceptance.former_releases import former_af as former_af
from tests.chromium import chromium as chromium, needs_chromium
from tests.nginx import needs_nginx, run_nginx
from tests.studio.embed.shops import SECRET, STAFF, run_site

pytestmark = [pytest.mark.acceptance, needs_chromium, needs_nginx]

START_S = 180.0
AS_STAFF = {"Authorization": f"Bearer {STAFF}"}
PRODUCTS = {"alp": "Skis", "bay": "Fins"}
MODEL = """
app.name: shops
cluster: {{id: shops, secret: the-secret-of-the-three-nodes-of-the-shops, ssl.enabled: true}}
database:
  path: orders.duckdb
  tables:
    orders: {{key: id, columns: {{id: bigint, shop: text, created: timestamptz, product: text, total: bigint}}}}
distribution: {{placement: {{orders: {{nodes: [node1, node2, node3], copies: all}}}}}}
schemas:
  Shop:
    base: orders
    cubes:
      sales:
        dimensions: {{Shop: [shop], Time: {{date: created, levels: [year, month, date]}}, Product: [product]}}
        measures: {{revenue: {{sum: total, format: "#,##0"}}}}
server: {{cors.allowed-origins: ["{site}"], forwarded-headers.trusted: [127.0.0.1]}}
studio: {{views-file: views.json, embed: {{parents: ["{site}"], dashboards: {{Sales: [customer]}}}}}}
security:
  viewers: {{secret: {secret}}}
  tokens: {{staff: {{token: {staff}, roles: [admin], groups: [staff]}}}}
  cube-rules:
    - {{cube: sales, groups: [customer], where: {{shop: {{user: shop}}}}}}
"""
CARDS = [
    {"cube": "sales", "as": "figure", "title": "Revenue", "layout": "#values=revenue"},
    {"cube": "sales", "as": "table", "title": "Products", "layout": "#rows=product&values=revenue"},
]
VIEWS = [{"cube": "*", "name": "Sales", "layout": {"period": {"range": "last 30 days"}, "cards": CARDS}}]


class Orders:
    """Writes orders of both shops, and retries each at the next node until it is acknowledged."""

    def __init__(self, nodes):
        self.totals = dict.fromkeys(PRODUCTS, 0)
        self._nodes = itertools.cycle(nodes.alive)
        self._numbers = itertools.count()

    def write_one_for_each_shop(self):
        for shop, product in PRODUCTS.items():
            number = next(self._numbers)
            created = datetime.now(UTC).isoformat()
            order = {"id": number, "shop": shop, "created": created, "product": product, "total": 1_000 + number}
            until(lambda order=order: self._send(order), f"order {number} is written", deadline_s=START_S)
            self.totals[shop] += order["total"]

    def _send(self, order):
        headers = AS_STAFF | {"Idempotency-Key": f"order-{order['id']}"}
        with suppress(httpx.HTTPError):
            return next(self._nodes).post("/database/tables/orders/rows", [order], headers=headers).is_success
        return False

    def write_until(self, is_over):
        while not is_over.wait(0.1):
            self.write_one_for_each_shop()


class Dashboard:
    """The page of a shop. It is never reloaded."""

    def __init__(self, browser, site, node_url, shop, **options):
        self._shop = shop
        self._errors = []
        self._page = browser.new_page()
        self._page.on("pageerror", lambda error: self._errors.append(str(error)))
        site.node = node_url
        site.open(self._page, shop)
        self._page.evaluate("(options) => cubes.embed(board, options).then(() => {})", {"dashboard": "Sales"} | options)
        self.frame = self._page.frames[1]

    def expect_total(self, totals):
        for card in CARDS:
            expect(self.frame.get_by_role("article", name=card["title"])).to_contain_text(f"{totals[self._shop]:,}")
        shown = self.frame.get_by_role("article", name="Products").inner_text()
        assert [shop for shop, product in PRODUCTS.items() if product in shown] == [self._shop]
        assert self._errors == []


def read_view(node):
    with suppress(httpx.HTTPError):
        return node.get("/api/cluster", headers=AS_STAFF).json()
    return {}


def until_one_may_stop(nodes):
    until(lambda: all(node.ready_file.exists() for node in nodes.alive), "all are ready", nodes.describe, START_S)
    until(
        lambda: [read_view(node.ready()).get("tolerates") for node in nodes.alive] == [1, 1, 1],
        "one node may stop",
        nodes.describe,
        START_S,
    )


def start_former_trio(nodes, program, site):
    for name in ("node1", "node2", "node3"):
        (nodes.folder / name).mkdir()
        (nodes.folder / name / "application.yml").write_text(MODEL.format(site=site.url, secret=SECRET, staff=STAFF))
        (nodes.folder / name / "views.json").write_text(json.dumps(VIEWS))
        peers = () if name == "node1" else ("--peer", nodes["node1"].ready().url)
        nodes.start(name, *peers, program=program, environ={"PYTHONPATH": ""})
    until_one_may_stop(nodes)


def make_files_old(program):
    """A browser that is not told how long to keep a file keeps it for a tenth of its age."""
    scripts = [*program.parents[1].glob("**/app_framework/**/static/**/*.*")]
    assert scripts
    for script in scripts:
        os.utime(script, (time.time() - 30 * 86_400,) * 2)


def test_open_dashboards_show_every_order_after_each_step(tmp_path, former_af, chromium):
    """There is a page for each node, and one behind a load balancer, whose requests go to both releases.

    Pages that are opened later have the scripts of the previous release in their cache, which ignore `texts`.
    """
    make_files_old(former_af)
    with ExitStack() as running:
        site = running.enter_context(run_site())
        nodes = running.enter_context(cluster(tmp_path))
        start_former_trio(nodes, former_af, site)
        urls = [node.url for node in nodes.alive]
        balancer = running.enter_context(run_nginx(tmp_path, "/analytics", *urls))
        browser = running.enter_context(closing(chromium.new_context()))
        orders = Orders(nodes)
        orders.write_one_for_each_shop()
        shops = itertools.cycle(PRODUCTS)
        dashboards = [Dashboard(browser, site, url, next(shops)) for url in (*urls, balancer)]

        for node in sorted(nodes.alive, key=lambda node: read_view(node)["state"] == "LEADER"):
            is_over = threading.Event()
            with ThreadPoolExecutor(1) as threads:
                writing = threads.submit(orders.write_until, is_over)
                try:
                    node.stop()
                    node.upgrade()
                    node.start()
                    until_one_may_stop(nodes)
                finally:
                    is_over.set()
                writing.result()
            dashboards.append(Dashboard(browser, site, node.url, next(shops), texts={"revenue": "Umsatz"}))
            expect(dashboards[-1].frame.get_by_role("article", name="Products")).to_contain_text("Umsatz")
            for _ in range(2):  # what was written during the restart, and what comes later
                for dashboard in dashboards:
                    dashboard.expect_total(orders.totals)
                orders.write_one_for_each_shop()

        Dashboard(browser, site, balancer, "alp").expect_total(orders.totals)
        assert {member["version"] for member in read_view(nodes["node1"])["nodes"]} == {__version__}
