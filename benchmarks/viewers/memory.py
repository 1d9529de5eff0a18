"""The memory of a node that ever new viewers visit. It must stop growing when its caches are full."""

from __future__ import annotations

from collections.abc import Sequence

import httpx

from benchmarks.machine import resident_memory_mb, wait_until_idle
from benchmarks.trials import Bound, Figure, Tell
from benchmarks.viewers.shops import TENANTS, issue_token, run_node

ZONES = tuple(f"+{hours:02}:00" for hours in range(1, 8))
"""Another zone makes each viewer a new one to all caches. Five rounds fill the largest one."""
QUERY = {"measures": ["revenue"], "levels": ["date"], "where": {"date": {"relative": "last 30 days"}}}


def measure_viewers_memory(_trials: int, tell: Tell) -> Sequence[Figure]:
    """All tenants visit one node in rounds."""
    memory = []
    with run_node() as node, httpx.Client(base_url=node.url, timeout=120) as client:
        for number, zone in enumerate(ZONES, start=1):
            tell(f"{TENANTS:,} tenants, round {number} of {len(ZONES)}")
            for tenant in range(TENANTS):
                client.headers["Authorization"] = f"Bearer {issue_token(tenant, zone)}"
                if not client.post("/cubes/sales/query", json=QUERY).raise_for_status().json()["rows"]:
                    raise RuntimeError("a tenant has no rows")
            wait_until_idle(node.pid)
            memory.append(resident_memory_mb(node.pid))
    viewers = (len(ZONES) - 1) * TENANTS
    growth = max(0, memory[-1] / memory[-2] - 1) * 100
    return [
        Figure(f"Memory of a node after {viewers:,} viewers have loaded a card", [memory[-2]], "MB"),
        Figure(f"… its growth with {TENANTS:,} more", [growth], "%", Bound(5)),
    ]
