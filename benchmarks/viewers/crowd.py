"""Thousands of open dashboards, idle and under orders. Each one replays what a real browser has sent."""

from __future__ import annotations

import asyncio
import base64
import json
import random
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import closing
from dataclasses import dataclass

import httpx
from websockets.asyncio.client import connect
from websockets.typing import Subprotocol

from app_framework._internal.system.machine import raise_file_limit
from benchmarks.machine import read_processor_time_s, resident_memory_mb, wait_until_idle
from benchmarks.trials import Bound, Figure, Tell
from benchmarks.viewers.browser import Dashboard, SentRequest, open_browser
from benchmarks.viewers.shops import ORDERS_PATH, TENANTS, WRITER_HEADERS, ShopNode, issue_token, make_order, run_node

OPENED_AT_ONCE = 25
IDLE_S = 30
"""As long as the time between two checks of a token."""
ORDERS_S = 10
TIMEOUT_S = 300


@dataclass(frozen=True, slots=True)
class Recording:
    """The requests and messages of one dashboard."""

    opening: Sequence[SentRequest]
    reload: Sequence[SentRequest]
    registration: str
    files: Sequence[str]


@dataclass(frozen=True, slots=True)
class Crowd:
    """A number of dashboards, their orders, and the targets for them."""

    tenants: int
    orders_per_s: int
    idle_cores: Bound | None
    added_mb: Bound | None
    total_mb: Bound | None
    busy_cores: Bound


THOUSAND = Crowd(TENANTS, 10, Bound(0.05), Bound(300), None, Bound(1.3, noisy=True))
TEN_THOUSAND = Crowd(10_000, 25, None, None, Bound(2_000), Bound(1.5, noisy=True))


def measure_crowd(crowd: Crowd, trials: int, tell: Tell) -> Sequence[Figure]:
    """All tenants open their dashboards, which then stay open for all trials."""
    raise_file_limit(4 * crowd.tenants)
    with run_node(tenants=crowd.tenants) as node:
        return asyncio.run(_run_crowd(crowd, node, record_dashboard(node), trials, tell))


def record_dashboard(node: ShopNode) -> Recording:
    """Open the dashboard of the first tenant in a new browser, and give it an order."""
    with open_browser() as browser, closing(Dashboard(browser, node, 0)) as dashboard:
        (registration,) = dashboard.registrations
        return Recording([*dashboard.requests], dashboard.add_order(0), registration, dashboard.files)


async def _run_crowd(crowd: Crowd, node: ShopNode, recording: Recording, trials: int, tell: Tell) -> Sequence[Figure]:
    empty_mb = resident_memory_mb(node.pid)
    delays_s: list[float] = []
    async with httpx.AsyncClient(base_url=node.url, timeout=TIMEOUT_S) as client, asyncio.TaskGroup() as tasks:
        tell(f"open {crowd.tenants:,} dashboards")
        frames = [Frame(client, recording, tenant, delays_s.append) for tenant in range(crowd.tenants)]
        following = []
        for first in range(0, crowd.tenants, OPENED_AT_ONCE):
            some = frames[first : first + OPENED_AT_ONCE]
            await asyncio.gather(*(frame.load(recording.opening) for frame in some))
            following += [tasks.create_task(frame.follow()) for frame in some]
        await _wait_until(lambda: all(frame.is_live for frame in frames))
        await asyncio.to_thread(wait_until_idle, node.pid, work_s_max=5)
        tell("idle")
        idle_cores = await _measure_cores(node, asyncio.sleep(IDLE_S))
        added_mb = resident_memory_mb(node.pid) - empty_mb
        tell(f"{crowd.orders_per_s} orders a second")
        busy_cores = []
        longest_s = []
        for trial in range(trials):
            delays_s.clear()
            began_s = read_processor_time_s(node.pid)
            await _send_orders(client, frames, crowd.orders_per_s, random.Random(trial))
            # A node that falls behind does the same work in more time, which must not make it look cheaper.
            busy_cores.append((read_processor_time_s(node.pid) - began_s) / ORDERS_S)
            longest_s.append(max(delays_s))
        total_mb = resident_memory_mb(node.pid)
        for task in following:
            task.cancel()
    return [
        Figure(f"Processor time of {crowd.tenants:,} idle dashboards", [idle_cores], "cores", crowd.idle_cores),
        Figure("… their additional memory", [added_mb], "MB", crowd.added_mb),
        Figure(f"… with {crowd.orders_per_s} orders a second", busy_cores, "cores", crowd.busy_cores),
        Figure("… all memory of the node after them", [total_mb], "MB", crowd.total_mb),
        Figure("… the longest time until a dashboard has its order", longest_s, "s", Bound(5, noisy=True)),
    ]


async def _measure_cores(node: ShopNode, work: Awaitable[None]) -> float:
    began_s = time.monotonic()
    before_s = read_processor_time_s(node.pid)
    await work
    return (read_processor_time_s(node.pid) - before_s) / (time.monotonic() - began_s)


async def _send_orders(client: httpx.AsyncClient, frames: Sequence[Frame], rate: int, chance: random.Random) -> None:
    """Commit orders at a fixed rate, whether or not the node keeps up, and wait until all are visible."""

    async def commit(tenant: int) -> None:
        order = make_order(tenant)
        frames[tenant].unseen[str(order["product"])] = time.monotonic()
        (await client.post(ORDERS_PATH, json=order, headers=WRITER_HEADERS)).raise_for_status()

    began_s = time.monotonic()
    async with asyncio.TaskGroup() as commits:
        for number in range(rate * ORDERS_S):
            await asyncio.sleep(began_s + number / rate - time.monotonic())
            commits.create_task(commit(chance.randrange(len(frames))))
    await _wait_until(lambda: not any(frame.unseen for frame in frames))


async def _wait_until(is_done: Callable[[], bool]) -> None:
    async with asyncio.timeout(TIMEOUT_S):
        while not is_done():  # noqa: ASYNC110 - the condition is over all frames
            await asyncio.sleep(0.1)


class Frame:
    """A dashboard without a browser. Like the real one, it reloads if a message names a version that it lacks.

    Attributes:
        is_live: whether it has had its first message.
        unseen: the products of its orders that it does not show yet, with the times of these orders.
    """

    def __init__(
        self, client: httpx.AsyncClient, recording: Recording, tenant: int, note_delay: Callable[[float], None]
    ) -> None:
        self.is_live = False
        self.unseen: dict[str, float] = {}
        self._client = client
        self._recording = recording
        self._token = issue_token(tenant)
        self._note_delay = note_delay
        self._version = 0

    async def load(self, requests: Sequence[SentRequest]) -> None:
        """Send some requests, each of which needs the response before it."""
        versions = []
        for request in requests:
            headers = {"Authorization": f"Bearer {self._token}", "Accept": request.accept}
            headers["Content-Type"] = "application/json"
            response = await self._client.request(request.method, request.path, content=request.body, headers=headers)
            found = response.raise_for_status().json()
            if isinstance(found, list):  # plans or results; a problem has no versions
                versions += [version for result in found for version in result["versions"].values()]
        self._version = min(versions)
        for product in [product for product in self.unseen if product in response.text]:
            self._note_delay(time.monotonic() - self.unseen.pop(product))

    async def follow(self) -> None:
        """Keep the WebSocket open until cancelled."""
        bearer = base64.urlsafe_b64encode(self._token.encode()).decode().rstrip("=")
        protocols = [Subprotocol("af.v1"), Subprotocol(f"af.bearer.{bearer}")]
        address = str(self._client.base_url.copy_with(scheme="ws", path="/cubes/sales/stream"))
        async with connect(address, subprotocols=protocols, ping_interval=None, open_timeout=60, proxy=None) as socket:
            await socket.send(self._recording.registration)
            while True:
                message = json.loads(await socket.recv())
                if max(message["versions"].values()) > self._version:
                    await self.load(self._recording.reload)
                self.is_live = True
