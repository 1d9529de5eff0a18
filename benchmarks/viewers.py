"""A thousand tenants: what a viewer's dashboard costs against that of a reader with the same rule, and their memory."""

from __future__ import annotations

import contextlib
import json
import secrets
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import duckdb
import httpx

from app_framework.security import ClusterSecret, ViewerTokens
from benchmarks.machine import read_processor_time_s, resident_memory_mb, wait_until_idle
from benchmarks.processes import Served, af, served
from benchmarks.start import READY
from benchmarks.trials import Bound, Figure, Tell

TENANTS = 1_000
ROWS = 1_000_000
PAIRS = 10
"""The number of viewers, and of readers, whose dashboards are one sample."""
WARM_UP_PAIRS = 3
ZONES = ("Europe/Vienna", "America/Los_Angeles", "Asia/Tokyo")
PERIOD = "last 30 days"
CARDS: Sequence[tuple[str, str]] = (
    ("revenue", "date"),
    ("orders", "date"),
    ("basket", "date"),
    ("buyers", "date"),
    ("orders", "product"),
    ("revenue", "city"),
)
ORDERS = f"""
    SELECT i AS id, 'shop ' || i % {TENANTS} AS shop, now() - to_minutes((hash(i, 1) % 525600)::bigint) AS created,
        'product ' || hash(i, 2) % 20 AS product, 'city ' || hash(i, 3) % 50 AS city,
        (hash(i, 4) % 100000)::integer AS buyer, (hash(i, 5) % 400)::integer AS total
    FROM range({ROWS}) AS numbers(i)
"""
MODEL = """
app.name: shops
database.tables.orders: {source: {parquet: orders.parquet}}
schemas:
  Shops:
    base: orders
    cubes:
      sales:
        dimensions: {Shop: [shop], Time: {date: created, levels: [year, month, date]}, Product: [product], City: [city]}
        measures: {revenue: {sum: total}, orders: {count: "*"}, basket: {avg: total}, buyers: {count_distinct: buyer}}
studio: {views-file: views.json, embed.dashboards: {Sales: customer}}
"""


def measure_viewers(trials: int, tell: Tell) -> Sequence[Figure]:
    """All tenants visit one node in rounds. Then viewers and readers of different tenants open their dashboards."""
    secret = secrets.token_urlsafe(24)
    tokens = ViewerTokens([ClusterSecret(secret)], "shops")
    readers = [secrets.token_urlsafe(24) for _ in range(WARM_UP_PAIRS + trials * PAIRS)]

    def issue_token(tenant: int, zone: str) -> str:
        shop = f"shop {tenant}"
        return tokens.issue("owner", tenant=shop, groups=["customer"], attributes={"shop": [shop]}, time_zone=zone)

    with _run_node(secret, readers) as node, httpx.Client(base_url=f"http://127.0.0.1:{node.port}") as client:
        client.timeout = httpx.Timeout(120)

        def measure_ms(token: str, scope: Mapping[str, str]) -> float:
            wait_until_idle(node.pid)
            before_s = read_processor_time_s(node.pid)
            _open_dashboard(client, token, scope)
            return (read_processor_time_s(node.pid) - before_s) * 1000

        memory = []
        for number, zone in enumerate(ZONES):  # another zone makes each viewer a new one to all caches
            tell(f"{TENANTS:,} tenants, round {number + 1} of {len(ZONES)}")
            for tenant in range(TENANTS):
                client.headers["Authorization"] = f"Bearer {issue_token(tenant, zone)}"
                _load_card(client, *CARDS[tenant % len(CARDS)], {})
            wait_until_idle(node.pid)
            memory.append(resident_memory_mb(node.pid))
        tell("dashboards of viewers and readers")
        pairs = [
            (measure_ms(issue_token(TENANTS - 1 - number, ZONES[0]), {}), measure_ms(token, {"time-zone": ZONES[0]}))
            for number, token in enumerate(readers)
        ]
    samples = [pairs[first : first + PAIRS] for first in range(WARM_UP_PAIRS, len(pairs), PAIRS)]
    own = [sum(viewer for viewer, _ in sample) / PAIRS for sample in samples]
    ratios = [sum(viewer for viewer, _ in sample) / sum(reader for _, reader in sample) for sample in samples]
    return [
        Figure(
            f"Processor time of a viewer's dashboard of six cards, {TENANTS:,} tenants and {ROWS:,} rows", own, "ms"
        ),
        Figure("… against a reader with the same rule", ratios, "x", Bound(1.2)),
        Figure("… memory after two rounds in which a new viewer of each tenant loads a card", [memory[-2]], "MB"),
        Figure("… its growth in a third round", [max(0, memory[-1] / memory[-2] - 1) * 100], "%", Bound(5)),
    ]


@contextlib.contextmanager
def _run_node(secret: str, readers: Sequence[str]) -> Iterator[Served]:
    reader = {"roles": ["reader"], "groups": ["customer"]}
    security = {
        "viewers": {"secret": secret, "timeout": "2m"},
        "tokens": {
            f"reader{number}": {**reader, "token": token, "attributes": {"shop": [f"shop {number}"]}}
            for number, token in enumerate(readers)
        },
        "cube-rules": [{"cube": "sales", "groups": ["customer"], "where": {"shop": {"user": "shop"}}}],
    }
    cards = [{"cube": "sales", "title": value, "layout": f"#rows={level}&values={value}"} for value, level in CARDS]
    with tempfile.TemporaryDirectory(prefix="benchmark-viewers-") as name:
        folder = Path(name)
        duckdb.execute(f"COPY ({ORDERS}) TO ?", [str(folder / "orders.parquet")])
        (folder / "application.yml").write_text(f"{MODEL}security: {json.dumps(security)}\n", encoding="utf-8")
        views = [{"cube": "*", "name": "Sales", "layout": {"cards": cards}}]
        (folder / "views.json").write_text(json.dumps(views), encoding="utf-8")
        with served(af("run", "--server.port={port}"), READY, folder, timeout_s=240) as node:
            yield node


def _open_dashboard(client: httpx.Client, token: str, scope: Mapping[str, str]) -> None:
    """Send the kinds of requests that the frame sends. `scope` gives a reader the time zone that a viewer has."""
    client.headers["Authorization"] = f"Bearer {token}"
    client.get("/embed/dashboard?name=Sales").raise_for_status()
    client.get("/embed/cubes/sales/overview").raise_for_status()
    for measure, level in CARDS:
        period = {"range": PERIOD, "compare": "previous", "scope": scope, "selection": {"measures": [measure]}}
        client.post("/embed/cubes/sales/period", json=period).raise_for_status()
        _load_card(client, measure, level, {**scope, "totals": "all"})


def _load_card(client: httpx.Client, measure: str, level: str, more: Mapping[str, str]) -> None:
    query = {"measures": [measure], "levels": [level], "where": {"date": {"relative": PERIOD}}, **more}
    if not client.post("/cubes/sales/query", json=query).raise_for_status().json()["rows"]:
        raise RuntimeError("a tenant has no rows")
