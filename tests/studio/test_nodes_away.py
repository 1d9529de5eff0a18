"""The page of a query cube while one of its nodes is away, in a real Chromium."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pytest
from playwright.async_api import Route, async_playwright, expect

from app_framework._internal.result_warnings import LeftOut
from app_framework.boot import ApplicationContext
from app_framework.database import Database
from app_framework.database.feeding.source_status import SourceStatus
from app_framework.messaging.memory import MemoryNetwork
from app_framework.studio.autoconfigure import StudioAutoConfiguration
from app_framework.testing import ContextRunner
from tests.chromium import FLAGS, PATH, needs_chromium
from tests.distribution.http.nodes import AUTO, DATA_NODE, QUERY_NODE

pytestmark = [pytest.mark.browser, needs_chromium]


@asynccontextmanager
async def node(
    network: MemoryNetwork, folder: Path, name: str, text: str, rows: str = "", columns: str = "region,revenue"
) -> AsyncIterator[ApplicationContext]:
    place = folder / name
    place.mkdir(exist_ok=True)
    (place / "sales.csv").write_text(f"{columns}\n{rows}")
    (place / "application.yml").write_text(f"app: {{name: {name}, data-dir: data}}\n{text}")
    runner = ContextRunner([*AUTO, StudioAutoConfiguration]).directory(place)
    async with runner.override(MemoryNetwork, network).start() as context:
        yield context


def test_a_page_follows_the_death_and_the_return_of_a_node(tmp_path: Path) -> None:
    """The numbers stay, and say when they were read. A part says what it lacks, also in a file."""

    async def scenario() -> None:
        expect.set_options(timeout=60_000)
        network = MemoryNetwork()
        async with (
            node(network, tmp_path, "a", DATA_NODE, "north,1\n") as a,
            node(network, tmp_path, "query", QUERY_NODE) as query,
            async_playwright() as playwright,
            await playwright.chromium.launch(executable_path=PATH, args=FLAGS, timeout=120_000) as browser,
        ):
            page = await browser.new_page()
            lines = page.get_by_test_id("sheet").locator("tr[data-line]")
            async with node(network, tmp_path, "b", DATA_NODE, "south,2\n"):
                address = f"{query.addresses['http']}/studio/cubes/world"
                await page.goto(f"{address}#rows=region&values=revenue")
                await expect(lines).to_have_text(["\u25beTotal3", "north1", "south2"])
                await page.goto(f"{address}#rows=region&values=revenue~total,revenue~rank&having=%7B%22revenue%22:2%7D")
                await expect(lines).to_have_text(["\u25beTotal100.0%1", "south66.7%1"])
                await page.goto(f"{address}#rows=region&values=revenue")
            await expect(page.get_by_test_id("problem")).to_contain_text("Node b (region south) is away")
            await expect(page.get_by_test_id("problem")).to_contain_text("Numbers from")
            await expect(lines).to_have_text(["\u25beTotal3", "north1", "south2"])
            await page.get_by_role("button", name="Show partial results").click()
            await expect(lines).to_have_text(["\u25beTotal1", "north1"])
            await expect(page.get_by_test_id("partial")).to_contain_text(
                "They are missing the data on b (region south)"
            )
            await page.get_by_role("button", name="Export").click()
            async with page.expect_download() as download:
                await page.get_by_role("menuitem", name="Table as CSV").click()
            file = await (await download.value).path()
            assert (
                file.read_text("utf-8-sig").splitlines()[-1]
                == "Partial. They are missing the data on b (region south)."
            )
            async with node(network, tmp_path, "b", DATA_NODE, "south,2\n"):
                await expect(lines).to_have_text(["\u25beTotal3", "north1", "south2"])
                await expect(page.get_by_test_id("partial")).to_be_hidden()
                a[Database].sources.put("sales", SourceStatus(left_out=[(0, LeftOut("sales", "Shop/Orders", 2, 2))]))
                await page.goto(f"{address}#rows=region&values=revenue&where=%7B%22region%22:%22north%22%7D")
                await expect(lines).to_have_text(["\u25beTotal1", "north1"])
                await expect(page.get_by_test_id("partial")).to_have_text(
                    "These numbers are partial. Table sales has left out 2 of Shop/Orders (2 in conflict)."
                )
                await page.goto("about:blank")

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("", "Jan 1\\s.\\sFeb 1, 2024"),
        ("/cubes/world/overview", "Jan 1\\s.\\sFeb 1, 2024"),
        ('/cubes/world#values=revenue&period={"range":{"from":"2024-01-01","to":"2024-12-31"}}', "ends on 2024-02-01"),
    ],
    ids=["start", "overview", "pivot"],
)
def test_dates_that_were_read_without_a_node_are_read_again(tmp_path: Path, path: str, expected: str) -> None:
    """The node returns after the page has its period, and before it gets its numbers."""
    model = DATA_NODE.replace("Region: [region]", "Region: [region], Time: [day]")

    async def scenario() -> None:
        expect.set_options(timeout=60_000)
        network = MemoryNetwork()
        north, south = (
            partial(node, network, tmp_path, name, model, rows, "region,revenue,day")
            for name, rows in (("a", "north,1,2024-01-01\n"), ("b", "south,2,2024-02-01\n"))
        )
        async with (
            north(),
            node(network, tmp_path, "query", QUERY_NODE) as query,
            async_playwright() as playwright,
            await playwright.chromium.launch(executable_path=PATH, args=FLAGS, timeout=120_000) as browser,
        ):
            url = query.addresses["http"]
            page = await browser.new_page()
            is_back = asyncio.Event()

            async def hold(route: Route) -> None:
                await is_back.wait()
                await route.continue_()

            async with south():
                await page.goto(f"{url}/studio/cubes/world#rows=region&values=revenue")
                await expect(page.get_by_test_id("sheet")).to_contain_text("south2")
            await expect(page.get_by_test_id("problem")).to_contain_text("is away")
            held = await browser.new_page()
            await held.route(re.compile(r"/query(\?|$)"), hold)
            async with held.expect_response("**/period"):
                await held.goto(f"{url}/studio{path}")
            async with south():
                await expect(page.get_by_test_id("problem")).to_be_hidden()
                is_back.set()
                await expect(held.get_by_role("main")).to_contain_text(re.compile(expected))
                await browser.close()

    asyncio.run(scenario())
