"""Two nodes that copy one table of orders from SQLite, as they stand behind a load balancer."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import quote

import httpx

from app_framework.boot import ApplicationContext
from app_framework.messaging.memory import MemoryNetwork
from app_framework.security import ViewerTokens
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner
from tests.olap.access.ruled_shop import AUTO

STAFF = "staff-0123456789abcdef"
SHOPS = ("alp", "bay", "cove")
CUBE = {
    "dimensions": {"Shop": ["shop"], "Time": {"date": "created", "levels": ["year", "date"]}},
    "measures": {"revenue": {"sum": "total"}},
}
CARDS = [{"cube": "sales", "as": "figure", "title": "Revenue", "layout": "#values=revenue"}]
PLACEMENTS = {
    "workers": None,
    "copies": {"nodes": ["a", "b"], "copies": "all"},
    "divided": {"nodes": ["a", "b"], "copies": 2},
}


@dataclass
class BalancedShops:
    """The nodes and their source."""

    nodes: list[ApplicationContext]
    source: sqlite3.Connection
    addresses: list[str] = field(default_factory=list)
    stacks: list[ExitStack] = field(default_factory=list)  # each stops one node

    def add_order(self, shop: str, total: int, day: str = "2025-01-01") -> None:
        self.source.execute("INSERT INTO orders VALUES (NULL, ?, ?, ?)", (shop, day, total))

    def read_revenue(self, shop: str) -> int:
        return int(self.source.execute("SELECT sum(total) FROM orders WHERE shop = ?", (shop,)).fetchone()[0])

    def poll(self, node: int) -> dict[str, Any]:
        """Let one node read the source, and return its result."""
        query = {"measures": ["revenue"], "fresh": True}
        headers = {"Authorization": f"Bearer {STAFF}"}
        response = httpx.post(f"{self.addresses[node]}/cubes/sales/query", json=query, headers=headers, timeout=60)
        return dict(response.raise_for_status().json())

    def authorize(self, shop: str, node: int) -> dict[str, str]:
        """Return the header with a token. It names the application, which is the name of a node here."""
        token = self.nodes[node][ViewerTokens].issue(
            "owner", tenant=shop, groups=["customer"], attributes={"shop": [shop]}
        )
        return {"Authorization": f"Bearer {token}"}


def write_accept(process: str, versions: dict[str, int], age_s: float = 0) -> str:
    """Return the header of a reload."""
    signal = quote(json.dumps({"process": process, "versions": versions, "age": age_s}))
    return f"application/json; state=true; signal={signal}"


@contextmanager
def run_shops(folder: Path, kind: str, every: str = "1h", **settings: object) -> Iterator[BalancedShops]:
    """Start the nodes of one of `PLACEMENTS`. Workers have the same name, and know nothing of each other."""
    placement = PLACEMENTS[kind]
    network = MemoryNetwork()
    with ExitStack() as stack:
        source = sqlite3.connect(folder / "shops.db", isolation_level=None, check_same_thread=False)
        shops = BalancedShops([], stack.enter_context(closing(source)))
        source.execute("PRAGMA journal_mode=WAL")
        source.execute("CREATE TABLE orders (id integer PRIMARY KEY, shop text, created date, total integer)")
        for shop in SHOPS:
            shops.add_order(shop, 700)
        rules = [{"groups": ["staff"]}, {"groups": ["customer"], "where": {"shop": {"user": "shop"}}}]
        for name in "ab":
            properties = {
                "app.name": name if placement else "shops",
                "server.port": 0,
                "sql.url": f"sqlite:///{(folder / 'shops.db').as_posix()}",
                "database.ready-after-first-copy": True,
                "database.tables.orders": {"source": {"sql": "select * from orders", "every": every}, "key": "id"},
                "olap.follow.pace": "1ms",
                "schemas.Shops": {"base": "orders", "cubes": {"sales": CUBE}},
                "studio": {"views-file": "views.json", "embed.dashboards": {"Sales": ["customer", "staff"]}},
                "security": {
                    "viewers.secret": "a-secret-of-0123456789",
                    "tokens.staff": {"token": STAFF, "roles": "admin", "groups": "staff"},
                    "cube-rules": [{"cube": "sales", **rule} for rule in rules],
                },
                **({"distribution.placement.orders": placement} if placement else {}),
            }
            (home := folder / name).mkdir()
            (home / "views.json").write_text(json.dumps([{"cube": "*", "name": "Sales", "layout": {"cards": CARDS}}]))
            (home / "application.yml").write_text(json.dumps(properties))
            runner = ContextRunner([*AUTO, SqlAutoConfiguration]).directory(home).properties(settings)
            runner = runner.override(MemoryNetwork, network) if placement else runner
            shops.stacks.append(stack.enter_context(ExitStack()))
            shops.nodes.append(shops.stacks[-1].enter_context(runner.run()))
            shops.addresses.append(shops.nodes[-1].addresses["http"])
        yield shops
