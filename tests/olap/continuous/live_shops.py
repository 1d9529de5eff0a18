"""A node with several tenants, and pages that load their cards again when a quiet query tells them to."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import httpx
import pytest
from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosed

from app_framework.boot import ApplicationContext
from app_framework.olap.continuous import service
from app_framework.security import Principal, ViewerTokens
from app_framework.testing import ContextRunner
from app_framework.web.serving import signal_pace
from tests.olap.access.ruled_shop import AUTO

TIMEOUT_S = 60.0
STAFF = "staff-0123456789abcdef"
MODEL = """
app.name: shops
server.port: 0
olap.follow.pace: 1ms
database:
  path: shops.duckdb
  versions.keep: 2
  tables:
    orders:
      columns: {id: int, shop: int, customer: int, category: int, currency: text, day: date, total: int}
      key: id
    payments: {columns: {id: int, customer: int, day: date, amount: int}, key: id}
    customers: {columns: {id: int, account: int, name: text}, key: id}
    accounts: {source: {csv: accounts.csv}, key: id}
    products: {columns: {id: int, kind: text}, key: id}
    categories: {columns: {id: int, parent: int}, key: id}
    tags: {columns: {customer: int, tag: text}, key: [customer, tag]}
    rates: {columns: {currency: text, rate: int}, key: currency}
    days: {source: {csv: days.csv}, key: day}
    notes: {columns: {id: int}}
  references:
    - orders.customer -> customers.id
    - orders.category -> categories.id
    - orders.day -> days.day
    - payments.customer -> customers.id
    - customers.account -> accounts.id
    - tags.customer -> customers.id
schemas:
  Shops:
    base: orders
    cubes:
      sales:
        calendars: [days]
        dimensions:
          Shop: [shop]
          Tenant: [accounts.tenant]
          Customer: [customers.name]
          Currency: [currency]
          Category: {tree: categories, parent: parent, levels: [category_1, category_2, category_3]}
          Tag: {through: tags, levels: [tag]}
          Time: {levels: {date: days.day}}
        measures:
          revenue: {sum: total}
          rate: {lookup: rates.rate, by: {currency: currency}}
  Books:
    cubes:
      books:
        dimensions:
          Tenant: [accounts.tenant]
          Customer: [customers.name]
          Time: {date: {billing: orders.day, paying: payments.day}, levels: [year, month, date]}
        parts:
          billing:
            base: orders
            calendars: []
            dimensions: {Tag: {through: tags, levels: [tag]}}
            measures: {revenue: {sum: total}}
          paying: {base: payments, measures: {paid: {sum: amount}}}
          catalogue: {base: products, dimensions: {Kind: [kind]}, measures: {products: {count: "*"}}}
security:
  viewers: {secret: a-secret-of-0123456789}
  tokens:
    staff: {token: staff-0123456789abcdef, roles: admin, groups: staff}
  cube-rules:
    - {cube: sales, groups: staff}
    - {cube: sales, groups: customer, where: {tenant: {user: tenant}}}
    - {cube: sales, groups: seller, where: {shop: {user: shop}}}
    - {cube: books, groups: staff}
    - {cube: books, groups: customer, where: {tenant: {user: tenant}}}
    - {cube: catalogue, groups: [customer, staff], where: all}
"""
CARDS: dict[str, list[dict[str, Any]]] = {
    "sales": [
        {"measures": ["revenue"], "levels": ["shop", "tenant", "name"]},
        {"measures": ["revenue", "rate"], "levels": ["currency", "tag", "category_1"]},
        {"measures": ["revenue"], "levels": ["date"], "all-members": ["date"]},
        {"measures": ["revenue"], "levels": ["shop"], "totals": "grand"},  # tenants can share its statement
    ],
    "books": [
        {"measures": ["revenue", "paid"], "levels": ["tenant", "name"]},
        {"measures": ["revenue"], "levels": ["tag", "date"]},
        {"measures": ["products"], "levels": ["kind"]},
    ],
}
SIGNAL = {"measures": ["revenue"], "levels": ["date"], "limit": 0, "where": {"date": {"relative": "today"}}}
"""The quiet query of a page."""


def prepare(folder: Path) -> ContextRunner:
    (folder / "accounts.csv").write_text("id,tenant\n0,a\n1,b\n2,c\n")
    (folder / "days.csv").write_text("day\n" + "".join(f"2025-01-0{day}\n" for day in range(1, 5)))
    (folder / "application.yml").write_text(MODEL)
    return ContextRunner(AUTO).directory(folder)


def hurry(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the pauses between signals. Several commits still fit into each of them."""
    monkeypatch.setattr(service, "GATHER_S", 0.05)
    monkeypatch.setattr(signal_pace, "PAUSE_MIN_S", 0.05)
    monkeypatch.setattr(signal_pace, "PAUSE_PER_BUSY", 0)
    monkeypatch.setattr(signal_pace, "GAPS_S", (0.002,))


class Shops:
    """The client of a node, which may be replaced by its successor."""

    def __init__(self, node: ApplicationContext, http: httpx.AsyncClient) -> None:
        self.node = node
        self._http = http

    async def post(self, path: str, body: object, token: str = STAFF) -> dict[str, Any]:
        headers = {"Authorization": f"Bearer {token}"}
        address = self.node.addresses["http"] + path
        async with asyncio.timeout(TIMEOUT_S):
            # A cube with `parts` is away for a moment when its model changes.
            while (response := await self._http.post(address, json=body, headers=headers)).status_code == 503:
                pass
        assert response.status_code == 200, response.text
        return dict(response.json())

    async def put(self, table: str, *rows: dict[str, object]) -> int:
        return int((await self.post(f"/database/tables/{table}/rows", rows))["version"])

    async def delete(self, table: str, **where: object) -> int:
        return int((await self.post(f"/database/tables/{table}/delete", {"where": where}))["version"])

    def issue_token(self, viewer: Principal | None) -> str:
        if viewer is None:
            return STAFF
        tokens = self.node[ViewerTokens]
        return tokens.issue(viewer.name, tenant=viewer.tenant, groups=viewer.groups, attributes=viewer.attributes)

    def connect(self, cube: str, viewer: Principal | None) -> connect:
        address = self.node.addresses["http"].replace("http", "ws", 1)
        headers = {"Authorization": f"Bearer {self.issue_token(viewer)}"}
        return connect(f"{address}/cubes/{cube}/stream", additional_headers=headers, proxy=None)


@asynccontextmanager
async def open_shops(node: ApplicationContext) -> AsyncIterator[Shops]:
    async with httpx.AsyncClient(timeout=TIMEOUT_S, trust_env=False) as http:
        yield Shops(node, http)


def make_viewer(tenant: str, shop: int | None = None) -> Principal:
    groups = ["customer"] if shop is None else ["customer", "seller"]
    attributes = {"tenant": [tenant]} if shop is None else {"tenant": [tenant], "shop": [shop]}
    return Principal.viewer("owner", tenant=tenant, groups=groups, attributes=attributes)


async def register(socket: ClientConnection, id_: str, query: dict[str, Any], **more: object) -> None:
    await socket.send(json.dumps({"type": "register", "id": id_, "query": query, **more}))


async def receive(socket: ClientConnection) -> dict[str, Any]:
    async with asyncio.timeout(TIMEOUT_S):
        return dict(json.loads(await socket.recv()))


def read_version(message: dict[str, Any]) -> int:
    [version] = message["versions"].values()
    return int(version)


class Page:
    """A dashboard, and on the same connection an ordinary and a quiet follower of its first card.

    Attributes:
        cards: the rows of each card, and whether they are partial.
        followed: the rows of the two followers.
        seen: the version that the ordinary follower knows.
    """

    def __init__(self, shops: Shops, cube: str, viewer: Principal | None) -> None:
        self.cube = cube
        self.viewer = viewer
        self.cards: list[tuple[list[Any], bool]] = []
        self.followed: dict[str, list[Any]] = {"ordinary": [], "quiet": []}
        self.seen = 0
        self._shops = shops
        self._loaded = 0
        self._state = ""
        self._task: asyncio.Task[None] | None = None

    async def query_cards(self) -> list[dict[str, Any]]:
        token = self._shops.issue_token(self.viewer)
        return [await self._shops.post(f"/cubes/{self.cube}/query", card, token) for card in CARDS[self.cube]]

    def connect(self, on_change: Callable[[], None]) -> None:
        self._task = asyncio.create_task(self._follow(on_change))
        self._task.add_done_callback(lambda _: on_change())

    def check_connection(self) -> None:
        if self._task is not None and self._task.done():
            self._task.result()

    async def disconnect(self) -> None:
        if self._task is not None:
            self._task.cancel()
            with suppress(asyncio.CancelledError, ConnectionClosed):
                await self._task
            self._task = None

    async def _follow(self, on_change: Callable[[], None]) -> None:
        async with self._shops.connect(self.cube, self.viewer) as socket:
            await register(socket, "page", SIGNAL, quiet=True)
            await register(socket, "ordinary", CARDS[self.cube][0])
            await register(socket, "quiet", CARDS[self.cube][0], quiet=True)
            while True:
                message = json.loads(await socket.recv())
                if message["type"] == "problem":
                    assert message["retrying"], message
                elif message["id"] == "page":
                    await self._take_signal(message)
                else:
                    self._apply(message)
                on_change()

    async def _take_signal(self, message: dict[str, Any]) -> None:
        state = message.get("state", self._state)
        if state != self._state or read_version(message) > self._loaded:
            responses = await self.query_cards()
            self.cards = [(response["rows"], response["partial"]) for response in responses]
            self._loaded = min(map(read_version, responses))
            self._state = state

    def _apply(self, message: dict[str, Any]) -> None:
        rows = self.followed[message["id"]]
        if message["type"] == "view":
            rows[:] = message["rows"]
        elif message["type"] == "changes":
            rows[:] = [row for place, row in enumerate(rows) if place not in message["removed"]]
            for place, row in zip(message["at"], message["rows"], strict=True):
                rows.insert(place, row)
        if message["id"] == "ordinary":
            self.seen = read_version(message)

    def __repr__(self) -> str:
        return f"<Page of {self.cube} for {self.viewer and dict(self.viewer.attributes)}>"
