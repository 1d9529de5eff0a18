"""The processor time that one dashboard costs a node, against release 0.10.0."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from functools import partial
from typing import TYPE_CHECKING

from benchmarks.baseline import open_release
from benchmarks.facts import Ground
from benchmarks.machine import read_processor_time_s, wait_until_idle
from benchmarks.trials import Bound, Figure, Tell
from benchmarks.viewers.browser import Dashboard, open_browser
from benchmarks.viewers.shops import LARGE_TENANT, TENANTS, ShopNode, run_node

if TYPE_CHECKING:
    from playwright.sync_api import BrowserContext

RELEASE = "0.10.0"
COMMIT = "4b2e92fd"
LARGE_ROWS = 3_000_000
OTHER_TENANT = TENANTS - 1


def compare_dashboard(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Both nodes run at the same time, and take turns."""
    with open_release(RELEASE, COMMIT, ground.cache) as release, open_browser() as browser:
        with run_node() as ours, run_node(release.folder) as former:
            tell("dashboards of small tenants")
            nodes = (ours, former)
            for node in nodes:
                _warm_up(browser, node)
            opened = [[_measure_opening(browser, node, 2 + trial) for node in nodes] for trial in range(trials)]
            reloaded = _measure_orders(browser, nodes, 1, trials)
            with closing(Dashboard(browser, ours, 1)) as dashboard:
                caused = [len(dashboard.add_order(OTHER_TENANT)) for _ in range(trials)]
        with run_node(large_rows=LARGE_ROWS) as ours, run_node(release.folder, LARGE_ROWS) as former:
            tell("the dashboard of a large tenant")
            large = _measure_orders(browser, (ours, former), LARGE_TENANT, trials)
    return [
        *_describe(f"Processor time to open a dashboard of six cards, {TENANTS:,} tenants", opened, 0.4),
        *_describe("Processor time of a tenant's order with the reload of its dashboard", reloaded, 0.4),
        *_describe(f"The same for a tenant with {LARGE_ROWS:,} rows", large, 0.15),
        Figure("Requests of a dashboard after another tenant's order", caused, "", Bound(0)),
    ]


def _warm_up(browser: BrowserContext, node: ShopNode) -> None:
    """Let the browser get the files, and the node import its modules and create the history of its table."""
    with closing(Dashboard(browser, node, OTHER_TENANT)) as dashboard:
        dashboard.add_order(OTHER_TENANT)


def _measure_opening(browser: BrowserContext, node: ShopNode, tenant: int) -> float:
    return _measure_ms(node, lambda: Dashboard(browser, node, tenant).close())


def _measure_orders(browser: BrowserContext, nodes: Sequence[ShopNode], tenant: int, trials: int) -> list[list[float]]:
    with ExitStack() as stack:
        dashboards = {node: stack.enter_context(closing(Dashboard(browser, node, tenant))) for node in nodes}
        rounds = [
            [_measure_ms(node, partial(dashboard.add_order, tenant)) for node, dashboard in dashboards.items()]
            for _ in range(1 + trials)
        ]
    return rounds[1:]


def _measure_ms(node: ShopNode, work: Callable[[], object]) -> float:
    wait_until_idle(node.pid)
    before_s = read_processor_time_s(node.pid)
    work()
    return (read_processor_time_s(node.pid) - before_s) * 1000


def _describe(title: str, pairs: Sequence[Sequence[float]], target: float) -> list[Figure]:
    return [
        Figure(title, [ours for ours, _ in pairs], "ms"),
        Figure(f"… against {RELEASE}", [ours / former for ours, former in pairs], "x", Bound(target, noisy=True)),
    ]
