"""The wait of small commits while a fresh node has yet to compress the rows that it has loaded.

The commits of the first minute go to the wide table, and begin without waiting for an idle node. They have no target,
because only a database in memory makes them wait.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Sequence

import pyarrow as pa

from benchmarks.facts import Ground
from benchmarks.trials import Figure, Tell, merge_trials
from benchmarks.visits.nodes import start_node
from benchmarks.visits.shop import Shop
from benchmarks.wire import post_arrow

FEED_S = range(0, 60, 5)
UNANNOUNCED_S = (1.5,)
"""The moments of commits, after the first response. Without earlier commits, compression begins after a second."""


def measure_first_commits(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Commit single orders to the wide table of fresh nodes."""
    shop = Shop.generate(ground, "wide")
    order = shop.generate_orders(1)
    moments = {
        "Slowest one-row commit in the first minute, with one every 5 s": FEED_S,
        "… if the first one comes just after the compression has begun": UNANNOUNCED_S,
    }
    tried = []
    for _ in range(trials):
        figures = []
        for title, moments_s in moments.items():
            waits_s = _time_commits(shop, order, moments_s)
            tell(f"{title}: {', '.join(f'{wait_s:.2f} s' for wait_s in waits_s)}")
            figures.append(Figure(title, [max(waits_s)], "s"))
        tried.append(figures)
    return merge_trials(tried)


def _time_commits(shop: Shop, order: pa.Table, moments_s: Iterable[float]) -> list[float]:
    """Return the processor time of the node during each commit."""
    request = post_arrow("/database/tables/orders/rows", order)
    waits_s = []
    with start_node(shop, awaits_idle=False) as node:
        started_s = time.monotonic()
        for moment_s in moments_s:
            time.sleep(max(0, started_s + moment_s - time.monotonic()))
            before_ms = node.read_processor_ms()
            node.send(request)
            waits_s.append((node.read_processor_ms() - before_ms) / 1000)
    return waits_s
