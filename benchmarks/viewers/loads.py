"""The processor time of dashboards that load alone and together, against release 0.11.0 and SQL by hand."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from datetime import UTC, datetime, timedelta

import duckdb
import httpx

from benchmarks.baseline import open_release
from benchmarks.facts import Ground
from benchmarks.machine import read_processor_time_s
from benchmarks.trials import Bound, Figure, Tell
from benchmarks.viewers.crowd import TIMEOUT_S, Frame, Recording, record_dashboard
from benchmarks.viewers.shops import ORDERS_PATH, WRITER_HEADERS, ZONE, ShopNode, make_order, run_node, select_orders

RELEASE = "0.11.0"
COMMIT = "40bb1237"
TOGETHER = 10
LOADS = 20
"""The number of dashboards in each trial of each figure."""
TARGETS = {
    "Processor time to open a dashboard, alone": 0.8,
    "Processor time to reload a dashboard, alone": 0.8,
    f"Processor time to open a dashboard, {TOGETHER} at once": 0.35,
    f"Processor time to reload a dashboard, {TOGETHER} at once": 0.3,
    "Processor time of the files of a new browser": 0.45,
}
CALM_S = 2.5
"""The time after a crowd in which a lone tenant would still wait for others."""


def compare_loads(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Both nodes run at the same time, and take turns. Each trial opens the dashboards of further tenants."""
    with open_release(RELEASE, COMMIT, ground.cache) as release, run_node() as ours, run_node(release.folder) as former:
        recordings = {node: record_dashboard(node) for node in (ours, former)}
        rounds = asyncio.run(_run_trials(recordings, trials, tell))
    figures = []
    for at, (title, target) in enumerate(TARGETS.items()):
        ratios = [own[at] / other[at] for own, other in rounds]
        figures.append(Figure(title, [own[at] for own, _ in rounds], "ms"))
        figures.append(Figure(f"… against {RELEASE}", ratios, "x", Bound(target, noisy=True)))
    tell("SQL by hand")
    return [*figures, Figure("Processor time of one dashboard's SQL by hand", _measure_by_hand(trials), "ms")]


async def _run_trials(recordings: dict[ShopNode, Recording], trials: int, tell: Tell) -> list[list[list[float]]]:
    async with AsyncExitStack() as stack:
        visitors = []
        for node, recording in recordings.items():
            client = await stack.enter_async_context(httpx.AsyncClient(base_url=node.url, timeout=TIMEOUT_S))
            visitors.append(_Visitors(node, client, recording))
        rounds = []
        for trial in range(1 + trials):
            tell(f"trial {trial} of {trials}")
            rounds.append([await of_node.measure_all() for of_node in visitors])
    return rounds[1:]


class _Visitors:
    """The tenants of one node."""

    def __init__(self, node: ShopNode, client: httpx.AsyncClient, recording: Recording) -> None:
        self._node = node
        self._client = client
        self._recording = recording
        self._tenants = itertools.count(1)

    async def measure_all(self) -> list[float]:
        """Return the milliseconds for each of `TARGETS`."""
        await asyncio.sleep(CALM_S)
        alone = await self._measure_loads(1)
        together = await self._measure_loads(TOGETHER)
        return [*alone, *together, await self._measure_ms(self._fetch_files)]

    async def _measure_loads(self, at_once: int) -> tuple[float, float]:
        """Return the time of opening, and that of a reload after an order, without the commit."""
        opening_ms = reload_ms = 0.0
        for _ in range(LOADS // at_once):
            tenants = [*itertools.islice(self._tenants, at_once)]
            frames = [Frame(self._client, self._recording, tenant, lambda _: None) for tenant in tenants]
            opening_ms += await self._load(frames, is_opening=True)
            orders = [*map(make_order, tenants)]
            (await self._client.post(ORDERS_PATH, json=orders, headers=WRITER_HEADERS)).raise_for_status()
            for frame, order in zip(frames, orders, strict=True):
                frame.unseen[str(order["product"])] = time.monotonic()
            reload_ms += await self._load(frames, is_opening=False)
            if any(frame.unseen for frame in frames):
                raise RuntimeError("a dashboard lacks its order")
        return opening_ms / LOADS, reload_ms / LOADS

    async def _load(self, frames: Sequence[Frame], *, is_opening: bool) -> float:
        requests = self._recording.opening if is_opening else self._recording.reload
        return await self._measure_ms(lambda: asyncio.gather(*(frame.load(requests) for frame in frames)))

    async def _fetch_files(self) -> None:
        for path in self._recording.files:
            (await self._client.get(path)).raise_for_status()

    async def _measure_ms(self, work: Callable[[], Awaitable[object]]) -> float:
        before_s = read_processor_time_s(self._node.pid)
        await work()
        return (read_processor_time_s(self._node.pid) - before_s) * 1000


def _measure_by_hand(trials: int) -> list[float]:
    """Return the time of the days with data, and of the cards for the last 30 days and those before."""
    first, before = (f"TIMESTAMPTZ '{datetime.now(UTC) - timedelta(days)}'" for days in (30, 60))
    measures = f"created >= {first} AS is_current, sum(total), count(*), avg(total)"
    rows = f"FROM orders WHERE shop = $1 AND created >= {before} GROUP BY ALL ORDER BY ALL"
    statements = [
        "SELECT created::date, count(*) FROM orders WHERE shop = $1 GROUP BY ALL ORDER BY ALL",
        *(f"SELECT {keys}{measures} {rows}" for keys in ("", "created::date, ", "product, ")),
    ]
    times_ms = []
    with duckdb.connect() as connection:
        connection.execute(f"CREATE TABLE orders AS {select_orders()}; SET TimeZone = '{ZONE}'")
        for _ in range(1 + trials):
            before_s = time.process_time()
            for tenant, statement in itertools.product(range(LOADS), statements):
                connection.execute(statement, [f"shop {tenant}"]).fetchall()
            times_ms.append((time.process_time() - before_s) * 1000 / LOADS)
    return times_ms[1:]
