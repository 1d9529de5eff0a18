"""A reload has the change of which its signal has told, on whichever node or worker it lands."""

import asyncio
import json
import random
import time
from contextlib import AsyncExitStack

import httpx
import pytest
from websockets.asyncio.client import connect

from app_framework.database.feeding.refresh_queue import RefreshQueue
from app_framework.olap import CubeQuery, Manager
from app_framework.olap.access import crowd
from app_framework.olap.freshness import confirm_same_rows
from app_framework.olap.http import signals
from app_framework.security import Principal
from tests.olap.access.crowds import record_statements
from tests.olap.continuous.balanced_shops import SHOPS, run_shops, write_accept
from tests.olap.continuous.live_shops import TIMEOUT_S, hurry, receive, register

pytestmark = pytest.mark.slow

SEEDS = [1, *(pytest.param(seed, marks=pytest.mark.acceptance) for seed in range(2, 8))]
ROUNDS = 5
TOTAL = {"measures": ["revenue"]}
BY_DAY = {"measures": ["revenue"], "levels": ["date"]}


class Page:
    """A dashboard whose WebSocket is on one node, and each of whose requests goes to any.

    It follows its revenue, which only grows. So each signal says how much a response must have at least.
    """

    def __init__(self, shops, shop, http, chance):
        self.shop = shop
        self.home = SHOPS.index(shop) % 2
        self.socket = None
        self._shops = shops
        self._http = http
        self._chance = chance
        self._signal = {}
        self._received_s = 0.0

    async def follow(self):
        """Reload after each signal, until the page has all that the source has."""
        while self._signal.get("rows") != [[self._shops.read_revenue(self.shop)]]:
            message = await receive(self.socket)
            if message["type"] == "problem":
                assert message["retrying"], message
                continue
            self._signal |= message
            self._received_s = time.monotonic()
            await self.reload()

    async def reload(self):
        [[revenue]] = self._signal["rows"]
        [(last_day,)] = self._shops.source.execute(
            "SELECT max(created) FROM (SELECT created, sum(total) OVER (ORDER BY id) AS so_far FROM orders"
            " WHERE shop = ?) WHERE so_far <= ?",
            (self.shop, revenue),
        )
        single, batch, plans = await asyncio.gather(
            self._post("/cubes/sales/query", TOTAL),
            self._post("/cubes/query", [{"cube": "sales", **query} for query in (TOTAL, BY_DAY)]),
            self._post("/embed/cubes/sales/periods", {"periods": [{}]}),
        )
        assert min(sum(row[-1] for row in result["rows"]) for result in (single, *batch)) >= revenue
        assert plans[0]["data"]["to"] >= last_day

    async def _post(self, path, body):
        """Return the first response that claims to have the change. Only a worker may ask for another try."""
        while True:
            age_s = time.monotonic() - self._received_s
            node = self._chance.randrange(2)
            headers = self._shops.authorize(self.shop, node)
            headers["Accept"] = write_accept(self._signal["process"], self._signal["versions"], age_s)
            response = await self._http.post(self._shops.addresses[node] + path, json=body, headers=headers)
            assert response.status_code == 200, response.text
            if response.headers["X-Signal-Wait"] == "0":
                return response.json()
            assert "X-Process" in response.headers


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", ["workers", "copies", pytest.param("divided", marks=pytest.mark.acceptance)])
def test_no_reload_is_older_than_its_signal(tmp_path, monkeypatch, kind, seed):
    """Only the node with the WebSockets of the changed shops is made to poll. None does so by itself."""
    hurry(monkeypatch)
    monkeypatch.setattr(crowd.Crowd, "_has_company", lambda *_: True)
    monkeypatch.setattr(crowd, "QUIET_S", 0.1)
    monkeypatch.setattr(crowd, "GATHER_MAX_S", 0.2)
    # Each round stands for an interval, in which a worker may bring one poll forward.
    monkeypatch.setattr(RefreshQueue, "_next_early_s", property(lambda _: 0.0, lambda *_: None), raising=False)
    chance = random.Random(seed)

    async def play(shops):
        async with AsyncExitStack() as stack, asyncio.timeout(3 * TIMEOUT_S):
            http = await stack.enter_async_context(httpx.AsyncClient(timeout=TIMEOUT_S, trust_env=False))
            pages = [Page(shops, shop, http, chance) for shop in SHOPS]
            for page in pages:
                address = shops.addresses[page.home].replace("http", "ws", 1) + "/cubes/sales/stream"
                headers = shops.authorize(page.shop, page.home)
                connecting = connect(address, additional_headers=headers, proxy=None, open_timeout=TIMEOUT_S)
                page.socket = await stack.enter_async_context(connecting)
                await register(page.socket, "page", TOTAL, quiet=True)
            await asyncio.gather(*(page.follow() for page in pages))
            for day in range(2, 2 + ROUNDS):
                home = chance.randrange(2)
                changed = [page for page in pages if page.home == home]
                for page in changed:
                    shops.add_order(page.shop, chance.randrange(1, 99), f"2025-01-{day:02}")
                await asyncio.to_thread(shops.poll, home)
                # The others reload too, as after a click.
                await asyncio.gather(*(page.follow() if page in changed else page.reload() for page in pages))

    with run_shops(tmp_path, kind) as shops, record_statements() as statements:
        asyncio.run(play(shops))
    assert statements.served or kind == "divided", "no statement was shared"


def reload_total(shops, node, accept):
    headers = {**shops.authorize("alp", node), "Accept": accept}
    return httpx.post(f"{shops.addresses[node]}/cubes/sales/query", json=TOTAL, headers=headers, timeout=TIMEOUT_S)


def test_reloads_bring_only_one_poll_of_an_interval_forward(tmp_path):
    with run_shops(tmp_path, "workers") as shops:
        own = reload_total(shops, 0, "application/json; state=true").headers["X-Process"]
        shops.add_order("alp", 1)
        accepts = [write_accept(own, {}), write_accept("another", {}, 3_600), write_accept("another", {})]
        responses = [reload_total(shops, 0, accept) for accept in accepts]
        assert [response.json()["rows"] for response in responses] == [[[700]], [[700]], [[701]]]
        assert {response.headers["X-Signal-Wait"] for response in responses} == {"0"}
        shops.add_order("alp", 1)
        response = reload_total(shops, 0, write_accept("another", {}))
        assert response.json()["rows"] == [[701]]
        assert 3_500 < int(response.headers["X-Signal-Wait"]) < 3_700

        for signal in ("", "%7B", json.dumps([1]), '{"age":1}', "1" * 9_000):
            response = reload_total(shops, 0, f"application/json; signal={signal}")
            assert (response.status_code, "`signal`" in response.json()["detail"]) == (400, True)
        for versions, age_s in (({"a": "1"}, 0), ({}, -1), ({}, 10**400)):
            assert reload_total(shops, 0, write_accept("another", versions, age_s)).status_code == 400


def test_a_copy_serves_reloads_itself_once_it_has_the_change_or_the_other_node_is_gone(tmp_path, monkeypatch):
    monkeypatch.setattr(signals, "SETTLED_S", 0)
    with run_shops(tmp_path, "copies") as shops:
        shops.add_order("alp", 1)
        versions = shops.poll(0)["versions"]
        received_s = time.monotonic()
        assert reload_total(shops, 1, write_accept("another", versions)).json()["versions"] == versions
        shops.poll(1)
        result = reload_total(shops, 1, write_accept("another", versions, time.monotonic() - received_s)).json()
        assert (result["rows"], [*result["versions"]]) == ([[701]], ["b"])

        shops.add_order("alp", 1)
        versions = shops.poll(0)["versions"]
        shops.stacks[0].close()
        response = reload_total(shops, 1, write_accept("another", versions))
        assert (response.json()["rows"], response.headers["X-Signal-Wait"]) == ([[702]], "0")


def test_the_rows_of_this_copy_confirm_no_cached_result_of_another(tmp_path):
    """Each copy counts its own versions, so the same numbers may stand for other changes."""
    with run_shops(tmp_path, "copies") as shops:
        viewer = Principal.viewer("owner", tenant="alp", groups=["customer"], attributes={"shop": ["alp"]})
        cube = shops.nodes[0][Manager].seen_by(viewer).cube("sales")
        reload_total(shops, 0, "application/json")
        [old] = shops.poll(0)["versions"].values()
        shops.add_order("bay", 1)
        [new] = shops.poll(0)["versions"].values()

        def confirm(node):
            query = CubeQuery(["revenue"], min_version={node: old})
            return asyncio.run(confirm_same_rows(cube, query, {node: old}, {node: new}))

        assert (confirm("a"), confirm("b")) == (True, False)
