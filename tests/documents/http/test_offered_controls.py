"""The pages of a cluster, its documents and its keyed tables offer only what a user may do, and show what is away."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, expect

from tests.chromium import chromium as chromium, needs_chromium, window
from tests.documents.http.document_nodes import DocumentCluster, document_nodes, until

pytestmark = pytest.mark.slow
TOKENS = {role: role * 8 for role in ("reader", "writer", "admin")}
SETTINGS = {
    "security.tokens": {role: {"token": token, "roles": role} for role, token in TOKENS.items()},
    "security.access-rules": [
        {"path": "/databases/Shop/docs/prices/**", "methods": ["PUT", "POST", "DELETE"], "role": "admin"},
        {"path": "/studio/tables", "role": "writer"},
    ],
}
OF_WRITERS = {
    "databases/Shop": {"New document"},
    "databases/Shop/new": {"Save"},
    "databases/Shop/docs/users/1": {"Save", "Delete", "Copy into the editor"},
    "databases/Notes/conflicts/users/2": {"Save and resolve", "Use this one"},
}
OF_ADMINS = {
    "cluster": {"Stop", "Remove", "Add node"},
    "databases/Shop/docs/prices/1": {"Save", "Delete", "Copy into the editor"},
    "databases/Shop/tasks": {"Add task"},
}


def authorize(role: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {TOKENS[role]}"}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    folder = tmp_path_factory.mktemp("nodes")
    with document_nodes(folder, "a", "b", "c", properties=SETTINGS, client={"headers": authorize("admin")}) as nodes:
        nodes.create("Shop", "a", "b", settings={"revisions": {"default": 5}})
        nodes.create("Notes", "a", "b", settings={"conflicts": {"default": "manual"}})
        for id_ in ("users/1", "prices/1") * 2:
            nodes["a"].http.put(f"/databases/Shop/docs/{id_}", json={"Name": "Ada"}).raise_for_status()
        nodes.conflict("Notes", "users/2", {"Name": "Bo"}, {"Name": "Cy"})
        nodes["a"].http.put("/tables/entries/entries/nothing", json={"value": None}).raise_for_status()
        yield nodes


def list_controls(nodes: DocumentCluster, page: str, role: str) -> set[str]:
    response = nodes["a"].http.get(f"/studio/{page}", headers=authorize(role)).raise_for_status()
    main = response.text.partition("<main>")[2]
    return {*re.findall(r'<(?:button|a class="button)[^>]*>([^<]+)', main)} - {"Search"}


@pytest.mark.parametrize("page", [*OF_WRITERS, *OF_ADMINS])
def test_a_page_has_only_the_controls_of_its_user(nodes: DocumentCluster, page: str) -> None:
    assert list_controls(nodes, page, "reader") == set()
    assert list_controls(nodes, page, "writer") == OF_WRITERS.get(page, set())
    assert list_controls(nodes, page, "admin") == (OF_WRITERS | OF_ADMINS)[page]


def test_the_navigation_has_only_the_pages_that_its_user_may_open(nodes: DocumentCluster) -> None:
    for address in ("/studio/cluster", "/studio/status"):
        texts = [nodes["a"].http.get(address, headers=authorize(role)).text for role in ("reader", "writer")]
        assert ["Keyed tables" in text for text in texts] == [False, True]


@pytest.mark.browser
@needs_chromium
def test_a_missing_key_is_no_success_but_a_null_is(nodes: DocumentCluster, chromium: Browser) -> None:
    with window(chromium, extra_http_headers=authorize("writer")) as page:
        page.goto(f"{nodes['a'].url}/studio/tables")
        outcome = page.locator("[data-outcome]")
        for stream, name, text, kind in [
            ("ReadStream", "ibm", "Table entries has no entry “ibm”.", "notice"),
            ("ReadStream", "nothing", '"name":"nothing","value":null', "notice good"),
            ("DeleteStream", "sap", "Table entries has no entry “sap”.", "notice"),
        ]:
            page.get_by_label("Stream").select_option(stream)
            page.get_by_label("Name").fill(name)
            page.get_by_role("button", name="Send").click()
            expect(outcome).to_contain_text(text, timeout=20_000)
            expect(outcome).to_have_class(kind)


def test_keyed_tables_show_the_owners_that_are_away(nodes: DocumentCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    def read_page() -> str:
        return nodes["a"].http.get("/studio/tables").text

    until(lambda: "Stable" in read_page() and read_page().count('data-testid="load"') == 3, "the placement")
    assert "does not respond" not in read_page()
    for register in ("members", "running"):
        monkeypatch.setattr(nodes.members, register, dict(getattr(nodes.members, register)))
    nodes.members.kill("b")
    nodes.members.kill("c")
    monkeypatch.setattr("app_framework.tables.record.TableRecord.moving", 43)  # as if `c` had died during the copying
    page = read_page()
    assert re.findall(r"<strong>(\w)</strong> owns.*does not respond", page) == ["b", "c"]
    owned = sum(map(int, re.findall(r"<strong>[bc]</strong> owns (\d+)", page)))
    assert f"Owner of {owned} partitions is away" in page
    assert page.count('<li class="silent"') == owned
    assert "43 partitions waiting to move" in page
    assert "has no leader, so no partition can move" in page
