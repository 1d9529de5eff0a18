"""The pivot over all facts in a real Chromium: from a change of its layout to the new rows in the table."""

from __future__ import annotations

import contextlib
import json
import random
import shutil
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from itertools import cycle
from statistics import median
from typing import TYPE_CHECKING
from urllib.parse import quote

from benchmarks.aggregates import until_covered
from benchmarks.comparison import Case, Target
from benchmarks.facts import Ground
from benchmarks.wire import KeepAlive

if TYPE_CHECKING:
    from playwright.sync_api import Page

CHANGES = 10
READY_MS = 30_000
FLAGS = ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"]

LAYOUTS: Sequence[Mapping[str, Sequence[str]]] = (
    {"rows": ["region"], "values": ["lines", "revenue"]},
    {"rows": ["channel"], "values": ["lines", "revenue", "cost"]},
    {"rows": ["region", "channel"], "values": ["quantity", "revenue"]},
    {"rows": ["carrier"], "values": ["lines", "weight"]},
    {"rows": ["segment"], "values": ["lines", "mean_discount"]},
)
"""What a reader looks at by turns, each time for other years."""

CHANGE = """async (address) => {
  const sheet = document.querySelector('[data-testid="sheet"]');
  const before = sheet.querySelector("table");
  const started = performance.now();
  location.hash = address;
  while (sheet.querySelector("table") === before || sheet.getAttribute("aria-busy") === "true") {
    if (performance.now() - started > 20000) throw new Error("the table did not change");
    await new Promise((painted) => requestAnimationFrame(painted));
  }
  return performance.now() - started;
}"""


@contextlib.contextmanager
def pivot_changes(ground: Ground) -> Iterator[Sequence[Case]]:
    """Open the pivot of the cube `covered`, which has aggregates for it. Without Chromium there is nothing to measure.

    Raises:
        RuntimeError: there is no Chromium.
    """
    chromium = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("chromium-headless-shell")
    if chromium is None:
        raise RuntimeError("needs Chromium: apt-get install chromium")
    from playwright.sync_api import sync_playwright

    with KeepAlive(ground.node.port) as connection:
        for layout in LAYOUTS:
            until_covered(connection, partial(_question, layout))
    with (
        sync_playwright() as playwright,
        playwright.chromium.launch(executable_path=chromium, args=FLAGS) as browser,
        browser.new_context(viewport={"width": 1400, "height": 800}) as context,
    ):
        page = context.new_page()
        page.goto(f"http://127.0.0.1:{ground.node.port}/studio/cubes/covered")
        page.wait_for_selector("[data-pivot][data-ready]", timeout=READY_MS)
        layouts = cycle(LAYOUTS)

        def changes() -> list[float]:
            return [_change(page, next(layouts)) for _ in range(CHANGES)]

        changes()
        yield [
            Case(
                "pivot",
                "Pivot table in Chromium that aggregates cover, from a change until the new rows are shown",
                lambda: median(changes()),
                target=Target(200, of="ms"),
            ),
        ]


def _question(layout: Mapping[str, Sequence[str]]) -> Mapping[str, object]:
    """Return what the page will ask for, and some months, so that no cached result is used."""
    where = {"year": _some_years(), "month": sorted(random.sample(range(1, 13), 6))}
    return {"measures": layout["values"], "levels": layout["rows"], "where": where, "totals": "all"}


def _some_years() -> list[int]:
    return sorted(random.sample(range(2021, 2025), 3))


def _change(page: Page, layout: Mapping[str, Sequence[str]]) -> float:
    """Change the pivot; return the milliseconds until the table showed it."""
    where = quote(json.dumps({"year": _some_years()}), safe="")
    address = "&".join([*(f"{place}={','.join(names)}" for place, names in layout.items()), f"where={where}"])
    return float(page.evaluate(CHANGE, address))
