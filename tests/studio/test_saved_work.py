"""Views and dashboards while they are renamed, deleted and saved at bad moments, in a real Chromium."""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator
from urllib.parse import urlencode

import httpx
import pytest
from playwright.sync_api import Browser, Locator, Page, Route, expect

from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from tests.chromium import needs_chromium, window
from tests.documents.http.users import ROLES, USERS
from tests.studio.actions.dashboards import card, open_dashboard
from tests.studio.actions.views import choose, save, shop
from tests.studio.pivot_page import Pivot

pytestmark = [pytest.mark.browser, needs_chromium]
ITEMS = "#rows=item&values=lines"
CITIES = "#rows=city&values=amount"
CARD = {"cube": "sales", "view": "Items"}
everywhere = pytest.mark.parametrize("store", ["file", "documents"], indirect=True)


class Store:
    """The shared views of a node, as a colleague reads and changes them."""

    def __init__(self, url: str, place: str) -> None:
        self.url = url
        self._is_file = place == "file"
        self.http = httpx.Client(base_url=url, auth=ROLES["writer"], timeout=60)

    def put(self, cube: str, name: str, layout: str | None) -> None:
        address = f"/databases/Studio/docs/views/{cube}/{name.replace('/', '%252F')}"
        if self._is_file:
            change = {"cube": cube, "name": name, "layout": layout, "overwrite": True}
            response = self.http.post("/studio/views/file", json=change)
        elif layout is None:
            response = self.http.delete(address)
        else:
            self.http.post("/studio/views").raise_for_status()
            response = self.http.put(address, json={"Name": name, "Cube": cube, "Layout": layout})
        response.raise_for_status()

    def put_dashboard(self, name: str, *cards: object, **shared: object) -> None:
        parts = {key: json.dumps(part, separators=(",", ":")) for key, part in {"cards": cards, **shared}.items()}
        self.put("*", name, "#" + urlencode(parts))

    def read(self) -> dict[tuple[str, str], str]:
        if self._is_file:
            return {(view["cube"], view["name"]): view["layout"] for view in self.http.get("/studio/views/file").json()}
        found = self.http.post("/databases/Studio/query", json={"collection": "Views"}).json().get("results", [])
        return {(view["Cube"], view["Name"]): view["Layout"] for view in found}


def log_in(role: str) -> dict[str, str]:
    return {"Authorization": "Basic " + base64.b64encode(":".join(ROLES[role]).encode()).decode()}


@pytest.fixture(scope="module")
def stores(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Store]]:
    folder = tmp_path_factory.mktemp("file")
    with (
        shop(folder).properties({**USERS, "studio.views-file": folder / "views.json"}).run() as first,
        shop(tmp_path_factory.mktemp("documents"), DocumentsAutoConfiguration).properties(USERS).run() as second,
    ):
        stores = {
            place: Store(node.addresses["http"], place) for place, node in {"file": first, "documents": second}.items()
        }
        yield stores
        for store in stores.values():
            store.http.close()


@pytest.fixture
def store(stores: dict[str, Store], request: pytest.FixtureRequest) -> Store:
    """A node with the view Items, and the dashboard Monday that shows it."""
    store = stores[getattr(request, "param", "file")]
    for cube, name in store.read():
        store.put(cube, name, None)
    store.put("sales", "Items", ITEMS)
    store.put_dashboard("Monday", CARD)
    return store


@pytest.fixture
def page(chromium: Browser, store: Store) -> Iterator[Page]:
    with window(chromium, extra_http_headers=log_in("writer")) as page:
        yield page


def find_button(place: Page | Locator, name: str) -> Locator:
    return place.get_by_role("button", name=name, exact=True)


def expect_total(place: Locator, total: int) -> None:
    expect(place.locator("tbody tr").first).to_have_text(f"\u25beTotal{total}")


def expect_failure(page: Page, text: str) -> None:
    expect(page.locator("[data-testid=told][role=alert]:not(.good)")).to_contain_text(text)


def open_items(page: Page, store: Store) -> Pivot:
    pivot = Pivot(page, store.url).open()
    choose(page, "Views", "Items")
    expect(page.get_by_test_id("view")).to_contain_text("Items")
    return pivot


def enter_name(page: Page, name: str) -> None:
    page.get_by_role("dialog").get_by_role("textbox").fill(name)
    page.keyboard.press("Enter")


def come_back(page: Page) -> None:
    page.evaluate("dispatchEvent(new Event('focus'))")


@everywhere
def test_cards_follow_a_renamed_view(page: Page, store: Store) -> None:
    store.put("sales", "Cities", CITIES)
    store.put_dashboard("Friday", CARD | {"wide": True}, {"cube": "sales", "view": "Cities"}, where={"month": [2]})
    store.put_dashboard("Unrelated", CARD | {"cube": "other"})
    pivot = open_items(page, store)
    pivot.field("version").click()
    choose(page, "Views", "Rename a view")
    pivot.choose("Rename Items")
    expect(page.get_by_role("dialog").get_by_role("listitem")).to_have_text(["Friday", "Monday"])
    enter_name(page, "Cities")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("There is a view “Cities” already")
    enter_name(page, "Goods/<b>")
    expect(page.get_by_test_id("view")).to_contain_text("Goods/<b>")
    stored = store.read()
    assert (stored["sales", "Goods/<b>"], ("sales", "Items") in stored) == (ITEMS, False)
    assert "Items" in stored["*", "Unrelated"]
    page.go_back()
    pivot.shows(("Total", "6"), ("cup", "3"), ("pot", "1"), ("tea", "2"))
    expect(page.get_by_test_id("view")).to_contain_text("Goods/<b>")
    open_dashboard(page, store.url, name="Friday")
    expect_total(card(page, "Goods/<b>"), 4)
    expect(card(page, "Goods/<b>")).to_have_attribute("data-wide", "true")
    expect_total(card(page, "Cities"), 14)


@everywhere
def test_nothing_is_renamed_if_a_dashboard_changes_meanwhile(page: Page, store: Store) -> None:
    def change_first(route: Route) -> None:
        if route.request.method == "POST":
            store.put_dashboard("Monday", CARD, CARD)
        route.continue_()

    pivot = open_items(page, store)
    page.route(lambda url: url.endswith(("/file", "/docs")), change_first)
    choose(page, "Views", "Rename a view")
    pivot.choose("Rename Items")
    enter_name(page, "Goods")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("nothing was renamed")
    assert store.read().keys() == {("sales", "Items"), ("*", "Monday")}
    page.unroute_all()
    find_button(page, "Rename").click()
    expect(page.get_by_test_id("told")).to_contain_text("also on 1 dashboard")
    assert store.read()["*", "Monday"].count("Goods") == 2


def test_a_renamed_dashboard_keeps_unsaved_changes(page: Page, store: Store) -> None:
    open_dashboard(page, store.url, name="Monday")
    choose(page, "Options of Items", "Make wider")
    choose(page, "More", "Rename this dashboard")
    enter_name(page, "Tuesday")
    expect(page.get_by_role("heading", level=1)).to_have_text("Tuesday")
    find_button(page, "Save").click()
    expect(page.get_by_test_id("told")).to_contain_text("Saved “Tuesday”")
    assert {name: "wide" in layout for (_, name), layout in store.read().items()} == {"Tuesday": True, "Items": False}
    page.go_back()
    expect(page.get_by_role("heading", level=1)).to_have_text("Tuesday")


def test_a_deletion_names_dashboards_and_their_cards_take_another_view(page: Page, store: Store) -> None:
    store.put("sales", "Cities", CITIES)
    store.put_dashboard("Friday", CARD | {"wide": True})
    pivot = open_items(page, store)
    choose(page, "Views", "Delete a view")
    pivot.choose("Delete Items")
    expect(page.get_by_role("dialog").get_by_role("listitem")).to_have_text(["Friday", "Monday"])
    assert ("sales", "Items") in store.read()
    find_button(page, "Delete").click()
    expect(page.get_by_test_id("told")).to_contain_text("is deleted")
    open_dashboard(page, store.url, name="Friday")
    expect(card(page, "Items")).to_contain_text("has been deleted")
    choose(page, "Choose another view", "Cities")
    expect_total(card(page, "Cities"), 22)
    expect(card(page, "Cities")).to_have_attribute("data-wide", "true")


def test_the_view_of_a_card_is_saved_without_the_filters_of_its_dashboard(page: Page, store: Store) -> None:
    own = ITEMS + "&where=%7B%22month%22:%5B1%2C10%5D%7D"
    store.put("sales", "Items", own)
    period = {"range": {"from": "2025-02-01", "to": "2025-02-28"}}
    store.put_dashboard("Monday", CARD, where={"month": [2], "version": ["fact"]}, period=period)
    open_dashboard(page, store.url, name="Monday")
    expect_total(card(page, "Items"), 2)
    card(page, "Items").get_by_role("link").click()
    pivot = Pivot(page, store.url)
    pivot.shows(("Total", "2"), ("cup", "1"), ("pot", "1"))
    expect(find_button(page, "Save")).to_be_disabled()
    page.get_by_test_id("top").select_option("5")
    page.reload()
    find_button(page, "Save").click()
    expect(page.get_by_test_id("told")).to_contain_text("without the dashboard\u2019s filters")
    saved = store.read()["sales", "Items"]
    assert saved.startswith(f"{own}&sort=")
    assert saved.endswith("&top=5")
    pivot.shows(("Total", "2"), ("cup", "1"), ("pot", "1"))


@everywhere
def test_a_reader_tells_a_private_copy_from_the_shared_one(chromium: Browser, store: Store) -> None:
    shared = store.read()
    with window(chromium, extra_http_headers=log_in("reader")) as page:
        open_dashboard(page, store.url, name="Monday")
        choose(page, "Options of Items", "Make wider")
        find_button(page, "Save").click()
        expect(page.get_by_test_id("told")).to_contain_text("Only you can see this dashboard")
        for path, at, wide in (
            ("/studio", 1, "true"),
            ("/studio/dashboards", 1, "true"),
            ("/studio/dashboards", 0, "false"),
        ):
            page.goto(store.url + path)
            links = page.get_by_role("link", name="Monday")
            expect(links).to_have_text(["MondayItems", "MondayIn this browser \u00b7 Items"])
            links.nth(at).click()
            expect(card(page, "Items")).to_have_attribute("data-wide", wide)
            expect(page.get_by_test_id("view")).to_have_text("Monday" + "In this browser" * at + "SaveSave as\u2026")
        find_button(page, "More").click()
        expect(page.get_by_role("menuitem")).to_have_text(["Copy link", "Print"])
        choose(page, "Options of Items", "Show as key figure")
        find_button(page, "Save").click()
        expect_failure(page, "This browser has a dashboard “Monday” already")
        find_button(page, "Replace it").click()
        expect(page.get_by_test_id("view")).to_contain_text("In this browser")

        open_items(page, store).field("amount").click()
        find_button(page, "Save").click()
        expect(page.get_by_test_id("view")).to_contain_text("In this browser")
        open_dashboard(page, store.url, name="Monday")
        choose(page, "Add a view", "Items (sales, a copy from this browser)")
        expect(page.get_by_role("article").locator("tbody tr:first-child")).to_have_text(
            ["\u25beTotal6", "\u25beTotal622"]
        )
    assert store.read() == shared


@everywhere
def test_an_edit_outlives_the_deletion_of_its_dashboard(page: Page, store: Store) -> None:
    open_dashboard(page, store.url, name="Monday")
    choose(page, "Options of Items", "Make wider")
    store.put("*", "Monday", None)
    find_button(page, "Save").click()
    expect_failure(page, "Not saved. The dashboard “Monday” has been deleted")
    find_button(page, "Save it again").click()
    expect(page.get_by_test_id("told")).to_contain_text("Saved")
    assert "wide" in store.read()["*", "Monday"]

    choose(page, "Options of Items", "Show as key figure")
    store.put_dashboard("Monday", CARD)
    find_button(page, "Save").click()
    expect_failure(page, "Someone else has changed")
    store.put("*", "Monday", None)
    find_button(page, "Open the latest version").click()
    expect_failure(page, "What you see is not saved")
    expect(card(page, "Items")).to_have_attribute("data-as", "figure")
    expect(page.get_by_role("heading", level=1)).to_have_text("New dashboard")
    expect(find_button(page, "Save")).to_be_enabled()


def test_a_second_enter_replaces_nothing(page: Page, store: Store) -> None:
    Pivot(page, store.url).open(rows=["city"], values=["amount"])
    choose(page, "Views", "Save this view")
    enter_name(page, "Items")
    expect(find_button(page, "Replace it")).to_be_visible()
    with page.expect_response("**/file") as second:
        page.keyboard.press("Enter")
    assert second.value.status == 409
    find_button(page, "Replace it").click()
    expect(page.get_by_test_id("told")).to_contain_text("Saved")
    assert store.read()["sales", "Items"] == CITIES


def test_a_failed_save_is_an_error_and_can_be_tried_again(page: Page, store: Store) -> None:
    def lose_response(route: Route) -> None:
        route.fetch()
        route.abort()

    failures = [
        ("Not saved. The node cannot be reached.", lambda route: route.abort()),
        ("(status 200)", lambda route: route.fulfill(body="<h1>Log in to the proxy</h1>")),
        ("(status 403)", lambda route: route.fulfill(status=403, body="<h1>Forbidden</h1>")),
        ("Too many", lambda route: route.fulfill(status=413, json={"detail": "Too many views."})),
        ("Not saved. The node cannot be reached.", lose_response),
    ]
    open_dashboard(page, store.url, name="Monday")
    choose(page, "Options of Items", "Make wider")
    for text, fail in failures:
        page.route("**/file", fail)
        find_button(page, "Save").click()
        expect_failure(page, text)
        page.unroute("**/file")
    find_button(page, "Try again").click()
    expect(page.locator("[data-testid=told].good")).to_contain_text("Saved “Monday”. Others can open it too.")


def test_a_dialog_that_was_closed_comes_back_if_its_save_fails(page: Page, store: Store) -> None:
    held: list[Route] = []
    open_items(page, store)
    page.route("**/file", lambda route: held.append(route))
    find_button(page, "Save as\u2026").click()
    with page.expect_request("**/file"):
        enter_name(page, "Other")
    page.keyboard.press("Escape")
    expect(page.locator("dialog.small")).to_have_count(0)
    held[0].abort()
    expect(page.get_by_role("dialog").get_by_role("alert")).to_have_text("The node cannot be reached.")


@pytest.mark.parametrize("store", ["documents"], indirect=True)
def test_open_pages_list_what_was_saved_elsewhere(page: Page, store: Store) -> None:
    store.http.delete("/databases/Studio?confirm=Studio", auth=ROLES["admin"]).raise_for_status()
    page.goto(f"{store.url}/studio/dashboards")
    expect(page.locator("[data-ready]")).to_have_count(1)
    store.put_dashboard("Monday", CARD)
    come_back(page)
    page.get_by_role("link", name="Monday").click()
    expect(card(page, "Items")).to_contain_text("has been deleted")
    store.put("sales", "Items", ITEMS)
    come_back(page)
    expect_total(card(page, "Items"), 6)
    store.put("sales", "Cities", CITIES)
    choose(page, "Add a view", "Cities")
    choose(page, "More", "Delete this dashboard")
    expect(page.get_by_test_id("told")).to_contain_text("is deleted")
    expect(page.get_by_role("link", name="Monday")).to_have_count(0)
    find_button(page, "Undo").click()
    expect(page.get_by_role("link", name="Monday")).to_be_visible()
    page.goto(f"{store.url}/studio")
    expect(page.get_by_role("link", name="Cities")).to_be_visible()
    store.put("sales", "Later", ITEMS)
    come_back(page)
    expect(page.get_by_role("region", name="Saved views").locator("strong")).to_have_text(["Cities", "Items", "Later"])


def test_an_open_pivot_lists_a_new_branch(page: Page, store: Store) -> None:
    pivot = Pivot(page, store.url).open()
    store.http.post("/database/branches", json={"name": "plan"}).raise_for_status()
    come_back(page)
    expect(page.get_by_test_id("branch").get_by_role("option")).to_have_text(["Branch: master", "Branch: plan"])
    expect(pivot.field("Branch")).to_be_visible()
    store.http.delete("/database/branches/plan").raise_for_status()
    come_back(page)
    expect(page.get_by_test_id("branch")).to_be_hidden()


def test_back_after_a_save_blames_nobody_else(page: Page, store: Store) -> None:
    pivot = open_items(page, store)
    pivot.field("version").click()
    save(pivot, "Copy")
    choose(page, "Views", "Items")
    pivot.field("city").click()
    find_button(page, "Save").click()
    expect(page.get_by_test_id("told")).to_contain_text("Saved “Items”")
    page.go_back()
    page.go_back()
    expect(page.get_by_test_id("view")).to_contain_text("Copy")
    page.go_back()
    expect(page.locator("[data-testid=told].good")).to_contain_text(
        "You have saved a later version of the view “Items”"
    )
