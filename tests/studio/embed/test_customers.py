"""The frame as customers use it: on a phone, in their language, and without the texts of operators."""

import re
import zipfile

import pytest
from playwright.sync_api import expect

from tests.chromium import needs_chromium, window
from tests.studio.embed.shops import CARDS, prepare, run_site

pytestmark = [pytest.mark.browser, needs_chromium]
LAYOUTS = {
    "Bars": ("chart", "#rows=product&values=revenue&chart=bar"),
    "Line": ("chart", "#rows=date&values=revenue&chart=line"),
    "Days": ("table", "#rows=date&values=revenue"),
    "Months": ("table", "#rows=year,month&values=revenue"),
}
MORE = [{"cube": "sales", "as": kind, "title": title, "layout": layout} for title, (kind, layout) in LAYOUTS.items()]
VIEWS = [{"cube": "*", "name": "Sales", "layout": {"period": {"range": "last 30 days"}, "cards": [*MORE, CARDS[0]]}}]
EMBED = """async (options) => {
  window.selected = [];
  await cubes.embed(board, { dashboard: "Sales", onSelect: (members) => selected.push(members), ...options });
}"""
LIST_PLACES = r"""(element) => {
  const [places, texts] = [[], document.createTreeWalker(element, NodeFilter.SHOW_TEXT)];
  while (texts.nextNode()) {
    for (const { 0: digits, index } of texts.currentNode.data.matchAll(/\d+|\p{L}+/gu)) {
      const range = new Range();
      range.setStart(texts.currentNode, index);
      range.setEnd(texts.currentNode, index + digits.length);
      places.push(range.getBoundingClientRect().left);
    }
  }
  return places;
}"""
"""Where each number and word of an element is drawn, in the order of its text."""


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with run_site() as running:
        settings = {"studio.embed.parents": running.url}
        with prepare(tmp_path_factory.mktemp("shops"), VIEWS, **settings).run() as context:
            running.node = context.addresses["http"]
            yield running


@pytest.fixture
def page(chromium, site):
    with window(chromium) as opened:
        yield site.open(opened)


@pytest.fixture
def phone(chromium, site):
    with window(chromium, viewport={"width": 375, "height": 900}, has_touch=True, is_mobile=True) as opened:
        yield site.open(opened)


def show(page, **options):
    page.evaluate(EMBED, options)
    expect(page.frames[1].locator('.tile.loading, [aria-busy="true"]')).to_have_count(0)
    return page.frames[1]


def find_card(frame, title):
    return frame.get_by_role("article", name=title)


def find_middle(element):
    box = element.bounding_box()
    return box["x"] + box["width"] / 2, box["y"] + box["height"] / 2


def swipe(page, element, right, down):
    x, y = find_middle(element)
    session = page.context.new_cdp_session(page)
    for step in range(11):
        point = {"x": x + right * step / 10, "y": y + down * step / 10}
        session.send(
            "Input.dispatchTouchEvent", {"type": "touchMove" if step else "touchStart", "touchPoints": [point]}
        )
    session.send("Input.dispatchTouchEvent", {"type": "touchEnd", "touchPoints": []})


def test_a_tap_selects_once(phone):
    frame = show(phone)
    phone.touchscreen.tap(*find_middle(find_card(frame, "Bars").locator(".point path").last))
    phone.wait_for_function("selected.length")
    find_card(frame, "Days").locator("td").last.tap()  # its selection arrives after all of the first tap
    phone.wait_for_function("selected.at(-1).date")
    assert phone.evaluate("selected.slice(0, -1)") == [{"product": "Wax"}]


def test_a_swipe_over_a_chart_scrolls_the_page_and_neither_selects_nor_zooms(phone):
    line = find_card(show(phone), "Line").locator(".js-plotly-plot")
    days = line.evaluate("(plot) => plot.layout.xaxis.range")
    swipe(phone, line, 100, 0)
    assert line.evaluate("(plot) => plot.layout.xaxis.range") == days
    swipe(phone, line, 0, -200)
    phone.wait_for_function("scrollY > 100", timeout=10_000)
    assert phone.evaluate("selected") == []


def test_dates_read_from_right_to_left_in_such_a_language(page):
    frame = show(page, locale="ar-EG")
    dates = {
        "period": frame.get_by_test_id("dates"),
        "member": find_card(frame, "Days").locator("tbody tr[data-line]:not(.total) th").first,
        "tick": find_card(frame, "Line").locator(".xtick tspan").first,
        "trend": frame.locator(".trend .x").first,
    }
    for name, element in dates.items():
        places = element.evaluate(LIST_PLACES)
        assert len(places) > 1, name
        assert places == sorted(places, reverse=True), name


def test_the_levels_of_a_date_and_the_dates_of_a_workbook_follow_the_locale(page):
    frame = show(page, locale="de-AT", texts={"month": "Kalendermonat"}, downloads=True)
    expect(find_card(frame, "Days").locator("thead")).to_contain_text("Datum")
    expect(find_card(frame, "Months").locator("thead")).to_contain_text(re.compile("Jahr.*Kalendermonat"))
    frame.get_by_role("button", name="Optionen für Days").click()
    with page.expect_download() as download:
        frame.get_by_role("menuitem", name="Excel").click()
    with zipfile.ZipFile(download.value.path()) as workbook:
        assert r'formatCode="dd\.mm\.yyyy"' in workbook.read("xl/styles.xml").decode()


def test_without_a_locale_no_card_names_a_node_or_a_table(page):
    behind = {"partial": True, "missing": [{"node": "shops", "reason": "behind"}]}
    page.route("**/cubes/query", lambda route: route.fulfill(json=[each | behind for each in route.fetch().json()]))
    frame = show(page)
    note = find_card(frame, "Days").locator(".problem")
    expect(note).to_have_text("These numbers are partial. Some data is missing or behind.", timeout=10_000)
    problem = {"code": "UNAVAILABLE", "detail": "table 'orders' is not complete yet", "retryable": True}
    page.route("**/cubes/query", lambda route: route.fulfill(status=503, json=problem))
    frame.get_by_label("Period", exact=True).select_option("last 7 days")
    expect(note).to_contain_text("Some data is not available at the moment.")


def test_without_a_locale_the_error_of_a_token_route_is_for_the_developer(page):
    page.evaluate("() => { cubes = connect({token: () => Promise.reject(new Error('pool exhausted'))}); }")
    with pytest.raises(Exception, match="pool exhausted"):
        page.evaluate(EMBED, {})
    expect(page.frames[1].get_by_test_id("told")).to_have_text("The dashboard cannot be loaded.", timeout=10_000)
