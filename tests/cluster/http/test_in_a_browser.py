"""The cluster page in a real browser: it refreshes itself, and changes the cluster."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, expect

from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.chromium import chromium as chromium, needs_chromium, window
from tests.cluster.fake_cluster import FakeCluster, serving

SECOND = "http://127.0.0.1:9"
"""Where a fake node says that it is."""

pytestmark = [pytest.mark.browser, needs_chromium]


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster()


@pytest.fixture
def complaints() -> list[str]:
    """What the browser's console said."""
    return []


@pytest.fixture
def page(chromium: Browser, cluster: FakeCluster, complaints: list[str]) -> Iterator[Page]:
    """The page of the node that founded the cluster; a second node runs."""
    node = cluster.node("node1", "http://127.0.0.1:8")
    cluster.node("node2", SECOND)
    runner = ContextRunner(auto=[serving(node), WebAutoConfiguration]).properties({"server.port": 0})
    with runner.run() as context, window(chromium, errors=complaints) as page:
        page.goto(context.addresses["http"] + "/studio/cluster")
        yield page


def test_the_page_follows_the_cluster_by_itself(page: Page, cluster: FakeCluster, complaints: list[str]) -> None:
    """Members, term and words change without a click, and what a person types stays."""
    page.get_by_label("URL of the running node").fill("http://half")
    second = cluster.running["node2"]
    cluster.change(cluster.document(second, "FOLLOWER"), "cluster_register", "node2 was registered")
    expect(page.get_by_test_id("verdict")).to_contain_text("Both nodes are active")
    expect(page.get_by_test_id("peer")).to_have_count(2)
    cluster.kill("node2")
    expect(page.get_by_test_id("verdict")).to_have_class(re.compile("no-quorum"))
    expect(page.get_by_test_id("state")).to_have_text("Candidate")
    assert page.get_by_label("URL of the running node").input_value() == "http://half"
    assert complaints == []


def test_a_node_is_added_and_removed(page: Page, cluster: FakeCluster, complaints: list[str]) -> None:
    """As RavenDB's walk-through does it; the removal asks before it is done."""
    page.get_by_label("URL of the running node").fill(SECOND)
    page.get_by_role("button", name="Add node").click()
    expect(page.get_by_text("node2 has joined the cluster.")).to_be_visible()
    expect(page.get_by_test_id("peer")).to_have_count(2)
    page.get_by_role("button", name="Remove").nth(1).click()
    expect(page.get_by_text("node2 has left the cluster.")).to_be_visible()
    assert list(cluster.members) == ["node1"]
    assert complaints == []


def test_a_refusal_is_shown_where_it_was_asked(page: Page) -> None:
    """With what to do."""
    page.get_by_label("URL of the running node").fill("http://127.0.0.1:7")
    page.get_by_role("button", name="Add node").click()
    expect(page.get_by_text("no node responds at http://127.0.0.1:7")).to_be_visible()


def test_a_silent_node_is_said_to_be_silent(page: Page) -> None:
    """What is shown then is old, and the page says from when."""
    page.route("**/studio/cluster", lambda route: route.abort())
    expect(page.get_by_text("This node is not available (it does not respond). What you see is from")).to_be_visible()
    page.unroute("**/studio/cluster")
    expect(page.get_by_text("This node is not available")).to_be_hidden()


def test_the_page_fits_a_phone(page: Page) -> None:
    page.set_viewport_size({"width": 400, "height": 800})
    assert page.evaluate("document.documentElement.scrollWidth <= window.innerWidth")
