"""The pages in a real browser: they work without any other network, and say nothing on its console."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

import pytest
from fastapi import APIRouter
from playwright.sync_api import Browser, Page

from app_framework.boot import Health, HealthIndicator
from app_framework.testing import ContextRunner
from tests.chromium import chromium as chromium, needs_chromium

pytestmark = [pytest.mark.browser, needs_chromium]

router = APIRouter(tags=["orders"])


@router.get("/orders/{number}", operation_id="readOrder")
async def read_order(number: int) -> dict[str, int]:
    """One order."""
    return {"number": number}


class AwayHealth(HealthIndicator):
    """Something that the node needs, and that is away at first."""

    is_there = False

    def health(self) -> Health:
        return Health.up() if self.is_there else Health.down("it is away")


@dataclass
class Visit:
    """A page, and what it did behind the reader's back."""

    page: Page
    url: str
    requests: list[str] = field(default_factory=list)
    complaints: list[str] = field(default_factory=list)

    def open(self, path: str) -> Page:
        """Go there and wait until nothing is loaded any more."""
        self.page.on("request", lambda request: self.requests.append(request.url))
        self.page.on("pageerror", lambda error: self.complaints.append(str(error)))
        self.page.on(
            "console", lambda message: self.complaints.append(message.text) if message.type == "error" else None
        )
        self.page.goto(self.url + path)
        self.page.wait_for_load_state("networkidle")
        return self.page

    def stayed_home(self) -> bool:
        """Whether every request went to the node, and the browser had nothing to complain about."""
        return not self.complaints and all(url.startswith((self.url, "data:")) for url in self.requests)


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    """A node that listens."""
    from app_framework.web.autoconfigure import WebAutoConfiguration

    runner = ContextRunner(auto=[WebAutoConfiguration]).sources(router)
    with runner.properties({"server.port": 0, "app.name": "shop"}).run() as context:
        yield context.addresses["http"]


@pytest.fixture(params=["light", pytest.param("dark", marks=pytest.mark.acceptance)])
def visit(chromium: Browser, url: str, request: pytest.FixtureRequest) -> Iterator[Visit]:
    with chromium.new_context(color_scheme=request.param) as context:
        yield Visit(context.new_page(), url)


def test_the_studio_is_readable_offline(visit: Visit) -> None:
    """Name, readiness and links, with the style of the page."""
    page = visit.open("/")
    assert page.url.endswith("/studio")
    assert page.get_by_test_id("application").inner_text() == "shop"
    assert page.get_by_test_id("readiness").inner_text().strip() == "Ready"
    assert page.get_by_role("link", name="API documentation").is_visible()
    assert page.locator("header").evaluate("each => getComputedStyle(each).display") == "flex"
    assert visit.stayed_home(), (visit.requests, visit.complaints)


def test_the_head_of_a_page_is_not_green_while_the_health_is_down(chromium: Browser) -> None:
    """A node that lost its majority is still ready, because it serves what it can alone."""
    from app_framework.web.autoconfigure import WebAutoConfiguration

    runner = ContextRunner(auto=[WebAutoConfiguration]).sources(AwayHealth).properties({"server.port": 0})
    with runner.run() as context, chromium.new_context() as visitor:
        page = visitor.new_page()
        page.goto(f"{context.addresses['http']}/studio")
        page.get_by_test_id("readiness").get_by_text("Health is DOWN: away").wait_for()
        assert page.get_by_test_id("readiness").get_attribute("class") == "state refusing"
        context[AwayHealth].is_there = True
        page.get_by_test_id("readiness").get_by_text("Ready", exact=True).wait_for()
        assert page.get_by_test_id("readiness").get_attribute("class") == "state ready"


def test_a_long_reason_leaves_the_head_of_a_page_as_it_is(chromium: Browser) -> None:
    from app_framework.web.autoconfigure import WebAutoConfiguration

    reason = "partition 7 is on a node that is cut off from the majority; " * 4 + "start it"
    runner = ContextRunner(auto=[WebAutoConfiguration]).properties({"server.port": 0})
    with runner.run() as context, chromium.new_context() as visitor:
        page = visitor.new_page()

        def list_heights() -> list[float]:
            heights = []
            for width in (1400, 375):
                page.set_viewport_size({"width": width, "height": 700})
                heights.append(page.locator("header").evaluate("(head) => head.offsetHeight"))
            return heights

        page.goto(f"{context.addresses['http']}/studio")
        usual = list_heights()
        context.availability.readiness.refuse(reason, owner="test")
        page.reload()
        page.get_by_role("button", name="Details").click(timeout=10_000)
        assert page.locator(":popover-open").inner_text() == f"Not ready: {reason}"
        assert list_heights() == usual


def test_the_api_documentation_works_offline(visit: Visit) -> None:
    """Every route is listed, and can be tried out under the page's own policy."""
    page = visit.open("/docs")
    page.locator("#operations-orders-readOrder .opblock-summary-control").click()
    page.get_by_placeholder("number").fill("42")
    page.get_by_role("button", name="Execute").click()
    page.get_by_text('"number": 42').first.wait_for()
    assert visit.stayed_home(), (visit.requests, visit.complaints)


def test_the_page_follows_the_readers_colours(chromium: Browser, url: str) -> None:
    """Dark where the reader's system is dark."""
    grounds = set()
    with chromium.new_context() as context:
        page = context.new_page()
        page.goto(url + "/studio")
        for scheme in ("light", "dark"):
            page.emulate_media(color_scheme=scheme)
            grounds.add(page.locator("body").evaluate("each => getComputedStyle(each).backgroundColor"))
    assert len(grounds) == 2
