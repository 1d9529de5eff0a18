"""The Studio's pages of document databases in a real browser."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.chromium import chromium as chromium, needs_chromium, window
from tests.documents.http.document_nodes import DocumentCluster, document_nodes, until
from tests.examples import sample

pytestmark = [pytest.mark.browser, needs_chromium]
PAGES = (
    "databases/Shop/conflicts",
    "databases/Shop/docs/users/1",
    "databases",
    "databases/Shop",
    "databases/Shop/tasks",
    "conflicts",
    "replication",
)


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    with document_nodes(tmp_path_factory.mktemp("nodes"), "a", "b") as nodes:
        nodes.create("Shop", "a", "b", settings={"revisions": {"default": 5}})
        nodes["a"].http.put("/databases/Shop/docs/users/1", json={"Name": "Ada"}, headers={"X-Wait-Replicas": "1"})
        yield nodes


@pytest.fixture
def complaints() -> list[str]:
    """What the browser's console said."""
    return []


@pytest.fixture
def page(chromium: Browser, nodes: DocumentCluster, complaints: list[str]) -> Iterator[Page]:
    """A page of the second node."""
    with window(chromium, errors=complaints, answer="Spade", base_url=nodes["b"].url) as page:
        yield page


def test_a_database_is_created_and_gets_a_second_node(
    page: Page, nodes: DocumentCluster, complaints: list[str]
) -> None:
    """As in RavenDB's walk-through: Offline on the other node, then Online."""
    page.goto(f"{nodes['a'].url}/studio/databases")
    page.get_by_label("Name").fill("Spade")
    page.get_by_label("Copies").fill("1")
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_text("Spade was created.")).to_be_visible()
    page.goto("/studio/databases")
    spade = page.get_by_test_id("database").filter(has_text="Spade")
    expect(spade.get_by_test_id("status")).to_have_text("Offline")
    spade.get_by_text("Manage group").click()
    spade.get_by_role("button", name="Add node to group").click()
    expect(spade.get_by_test_id("status")).to_have_text("Online")
    expect(spade.get_by_test_id("member")).to_have_count(2)
    spade.get_by_role("button", name="Remove b").click()
    expect(spade.get_by_test_id("member")).to_have_count(1)
    spade.get_by_role("button", name="Delete database").click()
    expect(page.get_by_test_id("database")).to_have_count(1)
    assert complaints == []


def test_a_database_without_a_number_is_on_both_nodes(page: Page, nodes: DocumentCluster) -> None:
    page.goto("/studio/databases")
    page.get_by_label("Name").fill("Both")
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_test_id("database").filter(has_text="Both").get_by_test_id("member")).to_have_count(2)
    nodes["a"].http.delete("/databases/Both?confirm=Both").raise_for_status()


def test_a_document_is_found_edited_and_deleted(page: Page, nodes: DocumentCluster, complaints: list[str]) -> None:
    """The editor keeps every digit."""
    page.goto("/studio/databases/Shop")
    page.get_by_role("link", name="New document").click()
    page.get_by_label("Id").fill("items/<b>1</b>")
    page.get_by_label("JSON").fill('{"Price": 1.10, "Text": "</textarea><script>alert(1)</script>"}')
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_test_id("id")).to_have_text("items/<b>1</b>")
    assert "1.10" in page.get_by_label("JSON").input_value()
    assert "</textarea><script>" in page.get_by_label("JSON").input_value()
    page.goto("/studio/databases/Shop")
    page.get_by_label("ID prefix").fill("items/")
    page.get_by_role("button", name="Search").click()
    expect(page.get_by_test_id("document")).to_have_count(1)
    page.get_by_role("link", name="items/<b>1</b>").click()
    page.get_by_role("button", name="Delete").click()
    expect(page).to_have_url(f"{nodes['b'].url}/studio/databases/Shop")  # it leaves the document when that is deleted
    expect(page.get_by_test_id("name")).to_have_text("Shop")
    assert nodes["b"].http.get("/databases/Shop/docs/items/<b>1</b>").status_code == 404
    assert complaints == []


def test_the_editor_refuses_what_is_not_json(page: Page) -> None:
    """Before anything is sent, with the line."""
    page.goto("/studio/databases/Shop/docs/users/1")
    page.get_by_label("JSON").fill('{\n  "Name": Ada\n}')
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_text("Invalid JSON at line 2, column 11.")).to_be_visible()
    page.get_by_label("JSON").fill("[1]")
    expect(page.get_by_text("A document is a JSON object")).to_be_visible()


def test_the_editor_does_not_replace_what_somebody_else_wrote(page: Page, nodes: DocumentCluster) -> None:
    page.goto("/studio/databases/Shop/docs/users/1")
    nodes["b"].http.put("/databases/Shop/docs/users/1", json={"Name": "Grace"})
    page.get_by_label("JSON").fill('{"Name": "Ada Lovelace"}')
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_text("Someone else has changed this document in the meantime.")).to_be_visible()
    assert page.get_by_label("JSON").input_value() == '{"Name": "Ada Lovelace"}'
    assert nodes["b"].http.get("/databases/Shop/docs/users/1").json()["Name"] == "Grace"


def test_a_conflict_is_resolved_from_a_merged_draft(page: Page, nodes: DocumentCluster, complaints: list[str]) -> None:
    """The versions stand side by side with their differences marked."""
    nodes["a"].http.put("/databases/Shop/docs/users/2", json={"Name": "Oren"}, headers={"X-Wait-Replicas": "1"})
    nodes.conflict("Shop", "users/2", {"Name": "John"}, {"Name": "Doe", "City": "Rome"})
    page.goto("/studio/conflicts")
    page.get_by_test_id("database").filter(has_text="Shop").click()
    page.get_by_test_id("conflict").click()
    expect(page.get_by_test_id("version")).to_have_count(3)
    expect(page.locator("mark").first).to_have_text('"Name": "John"')
    draft = page.get_by_label("JSON")
    assert '"City": "Rome"' in draft.input_value()
    draft.fill(draft.input_value().replace("Doe", "John Doe"))
    page.get_by_role("button", name="Save and resolve").click()
    expect(page.get_by_test_id("vector")).to_be_visible()
    expect(page.get_by_test_id("revision")).to_have_count(4)
    until(lambda: nodes["a"].http.get("/databases/Shop/docs/users/2").is_success, "the resolved document")
    assert nodes["a"].http.get("/databases/Shop/docs/users/2").json()["Name"] == "John Doe"
    page.goto("/studio/databases/Shop/conflicts")
    expect(page.get_by_text("No conflicts")).to_be_visible()
    assert complaints == []


def test_links_between_nodes_are_shown(page: Page) -> None:
    page.goto("/studio/replication")
    expect(page.get_by_role("region", name="Shop").get_by_test_id("link")).to_contain_text("In sync")


def test_a_task_is_added_says_why_it_waits_and_is_deleted(
    page: Page, nodes: DocumentCluster, complaints: list[str]
) -> None:
    nodes.create("Copy", "a")
    page.goto("/studio/databases/Shop")
    page.get_by_role("link", name="Tasks").click()
    expect(page.get_by_text("No tasks")).to_be_visible()
    page.get_by_label("Task name").fill("offsite")
    page.get_by_label("Address").fill(nodes["a"].url)
    page.get_by_label("Target database").fill("Coppy")
    page.get_by_role("button", name="Add task").click()
    offsite = page.get_by_test_id("task").filter(has_text="offsite")
    expect(offsite).to_contain_text("Waiting")
    expect(page.get_by_text("Did you mean: Copy?")).to_be_visible()
    page.get_by_label("Task name").fill("offsite")
    page.get_by_label("Address").fill(nodes["a"].url)
    page.get_by_label("Target database").fill("Copy")
    page.get_by_role("button", name="Add task").click()
    expect(offsite).to_contain_text("Nothing to do")
    offsite.get_by_role("button", name="Delete").click()
    expect(page.get_by_text("No tasks")).to_be_visible()
    page.get_by_label("Task name").fill("sales")
    page.get_by_label("Destination").select_option("A table")
    expect(page.get_by_label("Address")).to_be_hidden()
    page.get_by_label("Table in application.yml").fill("orders")
    page.get_by_label("Collection").fill("Orders")
    page.get_by_role("button", name="Add task").click()
    expect(page.get_by_text("this node has no analytic database")).to_be_visible()
    assert [each for each in complaints if "400" not in each] == []


@pytest.mark.parametrize("path", sample(2, PAGES))  # test_accessibility.py opens all of them on a phone
def test_a_page_fits_a_phone_and_has_a_twin(
    page: Page, nodes: DocumentCluster, complaints: list[str], path: str
) -> None:
    page.set_viewport_size({"width": 390, "height": 800})
    page.goto(f"/studio/{path}")
    assert page.evaluate("document.documentElement.scrollWidth <= window.innerWidth")
    link = page.get_by_role("link", name="This page as JSON").get_attribute("href")
    assert link is not None
    twin = nodes["b"].http.get(link)
    assert twin.headers["content-type"] == "application/json"
    assert re.search(r'"(databases|database)":', twin.text)
    assert complaints == []


def test_a_page_of_another_node_says_so(page: Page, nodes: DocumentCluster) -> None:
    nodes.create("Remote", "a")
    page.goto("/studio/databases/Remote")
    expect(page.get_by_test_id("shown-by")).to_have_text(
        "Showing the copy on a, to which b forwards requests for this database."
    )
    page.goto("/studio/databases/Remot")
    expect(page.get_by_text("Did you mean: Remote?")).to_be_visible()
