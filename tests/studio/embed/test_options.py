"""The page around an embedded dashboard chooses its language, its filters and its look, and learns of clicks."""

import csv
import json
import re
import zipfile
from pathlib import Path

import pytest
from playwright.sync_api import expect

from app_framework.studio.pages import STATIC
from tests.chromium import needs_chromium, window
from tests.studio.embed.shops import CARDS, HTML, ORDERS, PRODUCTS, VIEWS, prepare, run_site

pytestmark = [pytest.mark.browser, needs_chromium]
ENGLISH = json.loads((STATIC / "embed/texts/en.json").read_text("utf-8"))
LAYOUTS = {
    "Best": ("both", '#rows=product&values=revenue,revenue~total&top=2&chart=bar&period={"compare":"previous"}'),
    "Weeks": ("both", "#rows=year_by_week&values=revenue,revenue~running:date&chart=line"),
    "Quarters": ("table", '#rows=year_by_quarter&columns=product&values=orders&where={"product":{"prefix":"S"}}'),
    "Spread": ("chart", "#rows=date&values=revenue&chart=histogram"),
    "Points": ("chart", "#rows=product&values=revenue&chart=scatter"),
    "Gone": (
        "table",
        '#rows=product&columns=year&values=revenue&top=1&sort={"by":"revenue","at":[1999],"descending":true}',
    ),
    "Closed": ("table", "#rows=product&values=revenue&branch=plan"),
}
MORE = [
    *({"cube": "sales", "as": kind, "title": title, "layout": layout} for title, (kind, layout) in LAYOUTS.items()),
    {"cube": "whole", "as": "table", "title": "Visitors", "layout": "#rows=product&values=visitors,revenue"},
]
EVERYTHING = {"cube": "*", "name": "Everything", "layout": {**VIEWS[0]["layout"], "cards": [*CARDS, *MORE]}}
TABLE = '[data-as="table"] .sheet'
EMBED = """(options) => {
  window.selected = [];
  const onSelect = options.onSelect === true ? (...given) => selected.push(given) : options.onSelect;
  return cubes.embed(board, { dashboard: "Sales", ...options, onSelect }).then((found) => void (window.shown = found));
}"""
UPDATE = "(options) => shown.update(options).then(() => null, (error) => [error.name, error.option, error.message])"
READ_TEXTS = """() => [...document.querySelectorAll("title, body *:not(#js-plotly-tester *)")].flatMap((element) => [
  ...[...element.childNodes].filter((node) => node.nodeType === Node.TEXT_NODE).map(({ data }) => data),
  ...(element.checkVisibility() ? ["aria-label", "title", "placeholder"].map((name) => element.getAttribute(name)) : []),
  ...["::before", "::after"].map((part) => /^"(.*)"/.exec(getComputedStyle(element, part).content)?.[1]),
].filter((text) => text && (element.checkVisibility() || element.matches("title") || element.closest("select")?.checkVisibility())))"""  # noqa: E501


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with run_site() as running:
        settings = {"studio.embed.parents": running.url, "studio.embed.dashboards.Everything": "customer"}
        with prepare(tmp_path_factory.mktemp("shops"), [*VIEWS, EVERYTHING], **settings).run() as context:
            running.node = context.addresses["http"]
            yield running


@pytest.fixture
def page(chromium, site):
    with window(chromium) as opened:
        yield site.open(opened)


def show(page, **options):
    page.evaluate(EMBED, options)
    return settle(page.frames[1])


def settle(frame):
    expect(frame.locator('.tile.loading, [aria-busy="true"]')).to_have_count(0)
    return frame


def find_total(*products):
    return sum(order["total"] for order in ORDERS if order["product"] in products)


def read_number(frame):
    return frame.get_by_test_id("number").first


def test_a_made_up_language_leaves_no_word_but_members(page):
    titles = [card.get("title", card.get("view")) for card in EVERYTHING["layout"]["cards"]]
    captions = ["shop", "year", "month", "date", "product", "id", "revenue", "orders", "visitors"]
    texts = {key: f"«{text}»" for key, text in [*ENGLISH.items(), *((name, name) for name in [*titles, *captions])]}
    found = set()

    def read():
        found.update(settle(frame).evaluate(READ_TEXTS))

    def click(role, key, **values):
        frame.get_by_role(role, name=texts[key].format(**values), exact=True).click()

    def choose_period(value):
        frame.get_by_label("«Period»", exact=True).select_option(value)

    # The months of this locale have no Latin letters, so a date that ignores it is found too.
    frame = show(page, dashboard="Everything", locale="el", texts=texts, downloads=True)
    frame.locator(".trend > div").first.hover()
    read()
    click("button", "Options of {title}", title="«Revenue»")
    expect(frame.get_by_role("menuitem")).to_have_count(2)
    read()
    page.keyboard.press("Escape")
    for level, kinds in [("product", []), ("date", ["Range", "Relative dates"])]:
        click("button", "Add a filter")
        read()
        frame.get_by_role("menuitem", name=f"«{level}»").click()
        expect(frame.locator(".members li").first).to_be_visible()
        click("button", "Apply")
        expect(frame.get_by_role("dialog").get_by_role("alert")).to_be_visible()
        read()
        for kind in kinds:
            click("radio", kind)
            if kind == "Relative dates":
                expect(frame.get_by_role("dialog")).to_contain_text("«Now:")  # the node finds the days
            read()
        click("button", "Cancel")
    choose_period("custom")
    click("radio", "Fixed dates")
    click("button", "Apply")
    read()
    click("button", "Cancel")
    nothing = {"product": {"not": PRODUCTS["alp"]}, "id": {"above": 1}}
    for options in [{"period": {"range": None}}, {"period": "last 45 days as of latest data"}, {"where": nothing}]:
        assert page.evaluate(UPDATE, options) is None
        read()
    for status, problem in [(400, {"code": "NEW", "detail": "Words."}), (502, {})]:
        page.route("**/cubes/**", lambda route, _, s=status, p=problem: route.fulfill(status=s, json=p))
        choose_period("last year" if problem else "this year")
        read()

    for key in ["This cannot be shown.", "FORBIDDEN", "No data for this selection.", "Others", "Clear all", "Now:"]:
        assert any(f"«{ENGLISH.get(key, key)}" in text for text in found), key
    assert any("not recorded by «product»" in text for text in found)
    assert any(texts["SERVICE_UNAVAILABLE"] in text for text in found)
    unmarked = set()
    for text in found:
        rest = text
        while (shorter := re.sub("«[^«»]*»", "", rest)) != rest:
            rest = shorter
        unmarked.update(word for word in re.findall("[A-Za-z]+", rest) if word not in " ".join(PRODUCTS["alp"]))
    assert unmarked == set()


def test_german_has_its_numbers_dates_and_words_and_the_language_can_change(page):
    period = {"from": "2020-03-01", "to": "2090-10-31"}
    frame = show(page, locale="de-DE", formats={"revenue": "#,##0.00 €"}, texts={"revenue": "Umsatz"}, period=period)
    total = f"{find_total(*PRODUCTS['alp']):,}"
    expect(read_number(frame)).to_have_text(f"{total.replace(',', '.')},00 €")
    expect(frame.get_by_test_id("dates")).to_contain_text(re.compile(r"01\.03\.2020\s.\s31\.10\.2090"))
    expect(frame.locator(f"{TABLE} thead")).to_have_text("productUmsatz")
    expect(frame.locator(f"{TABLE} tr.total th")).to_contain_text("Gesamt")
    expect(frame.locator(".xtick text").first).to_have_text(re.compile(r"^\d+\. [A-Z]"))
    expect(frame.locator(".ytick").last).to_contain_text("€")
    assert page.evaluate(UPDATE, {"locale": None, "formats": None, "texts": None}) is None
    expect(read_number(frame)).to_have_text(total)
    expect(frame.get_by_role("button", name="Add a filter")).to_have_count(1)


def test_html_in_texts_formats_and_filters_stays_text(page):
    texts = dict.fromkeys([*ENGLISH, "Revenue", "By day", "revenue", "product"], f'";{HTML}')
    frame = show(page, texts=texts, formats={"revenue": f'0 "{HTML}"'}, where={"product": HTML}, period={"range": None})
    expect(read_number(frame)).to_have_text(f"{find_total(HTML)} {HTML}")
    for place in (".chip .name", ".add-filter", ".tile h2", ".ytick", f"{TABLE} thead"):
        expect(frame.locator(place).first).to_contain_text(HTML)
    assert frame.locator("img, b:not(.latest-value b), tspan[style*=bold]").count() == 0


def test_the_page_sets_filters_and_looks_and_an_invalid_option_changes_nothing(page):
    warnings = []
    with page.expect_console_message(lambda message: message.type == "warning" and not warnings.append(message.text)):
        frame = show(page, where={"product": "Skis"}, period={"range": None}, controls=False, font="serif", colour=1)
    assert "`colour`" in warnings[0]
    expect(read_number(frame)).to_have_text(f"{find_total('Skis'):,}")
    expect(frame.locator(".filter-bar :is(select, button):visible")).to_have_count(0)
    expect(frame.locator(".xtick text").first).to_have_css("font-family", re.compile("^serif"))
    invalid = {
        "where": [[], {"prodcut": "Wax"}, {"product": {"like": "W"}}, {"date": "soon"}],
        "period": [5, "lats month", {"from": "2026-02-01", "to": "2026-01-01"}, {"compare": "week"}, {"date": "x"}],
        "formats": [{"revenue": "euros"}, {"revenu": "0"}],
        "locale": ["de_DE"],
        "texts": [{"Total": 1}],
        "controls": ["no"],
        "downloads": [1],
        "onSelect": ["select"],
        "font": ["a; color: red"],
        "accent": ["loud"],
        "dashboard": [None],
    }
    for option, values in invalid.items():
        for value in values:
            name, named, message = page.evaluate(UPDATE, {"controls": True, option: value})
            assert (name, named, f"`{option}`" in message) == ("TypeError", option, True), value
    expect(frame.locator(".filter-bar :is(select, button):visible")).to_have_count(0)

    assert page.evaluate(UPDATE, {"where": {"product": ["Skis", "Wax"]}, "controls": True}) is None
    expect(read_number(frame)).to_have_text(f"{find_total('Skis', 'Wax'):,}")
    frame.get_by_role("button", name="Remove the filter by product").click()
    for scheme, color in [("dark", "rgb(24, 33, 43)"), ("light", "rgb(255, 255, 255)")]:
        page.evaluate("(scheme) => ((document.documentElement.style.colorScheme = scheme), shown.update())", scheme)
        expect(frame.locator(".tile").first).to_have_css("background-color", color)
    expect(read_number(settle(frame))).to_have_text(f"{find_total(*PRODUCTS['alp']):,}")  # the viewer's choice stays


def test_a_rejected_call_leaves_the_element_as_it_was(page):
    page.evaluate("board.innerHTML = '<p>Soon</p>'")
    with pytest.raises(Exception, match="`where`"):
        page.evaluate(EMBED, {"where": {"prodcut": "Wax"}})
    assert page.evaluate("board.innerHTML") == "<p>Soon</p>"

    show(page, period={"range": None})
    with pytest.raises(Exception, match="`formats`"):
        page.evaluate(EMBED, {"formats": {"revenu": "0"}})
    expect(read_number(page.frame_locator("iframe"))).to_have_text(f"{find_total(*PRODUCTS['alp']):,}")
    page.evaluate("Promise.allSettled([cubes.embed(board, { dashboard: 'Sales', where: { x: 1 } }), shown.close()])")
    assert page.evaluate("board.innerHTML") == ""


def test_a_format_is_followed_or_refused(page):
    frame = show(page, formats={"revenue": '"Fr. "#,##0.00 "p.a."'}, period={"range": None})
    expect(read_number(frame)).to_have_text(f"Fr. {find_total(*PRODUCTS['alp']):,}.00 p.a.")
    expect(frame.locator(".ytick").last).to_have_text(re.compile(r"^Fr\. \d+ p\.a\.$"))
    for pattern in ["0,00 €", "0%%", '0 "EUR', "#,##0_)", "[Red]0", "0 kr."]:
        assert (page.evaluate(UPDATE, {"formats": {"revenue": pattern}}) or [])[:2] == ["TypeError", "formats"], pattern


def test_a_web_font_of_the_page_reaches_the_frame(page):
    file = next(Path("/usr/share/fonts").rglob("*.ttf"), None)
    if file is None:
        pytest.skip("needs a font: apt-get install fonts-dejavu-core")
    page.route("**/own.ttf", lambda route: route.fulfill(path=file))
    page.add_style_tag(content='@font-face { font-family: "Own"; src: url(/own.ttf) } body { font-family: Own }')
    frame = show(page, font="inherit")
    frame.wait_for_function("() => [...document.fonts].some(({ status }) => status === 'loaded')")
    expect(read_number(frame)).to_have_css("font-family", re.compile("^Own"))


def test_a_click_on_a_bar_or_a_row_tells_its_members(page):
    frame = show(page, onSelect=True)
    row = frame.get_by_role("row", name="Wax")
    expect(row.locator("td")).to_have_css("cursor", "pointer")
    frame.locator(f"{TABLE} tr.total td").dispatch_event("click")
    row.locator("td").click()
    bars = frame.locator(".trace.bars").first.locator(".point path")
    box = bars.nth(5).bounding_box()
    page.mouse.move(box["x"] + box["width"] / 2, box["y"] + box["height"] / 2)
    expect(frame.locator(".nsewdrag")).to_have_css("cursor", "pointer")
    page.mouse.down()
    page.mouse.up()
    page.wait_for_function("selected.length === 2")
    of_row, (members, source) = page.evaluate("selected")
    assert of_row == [{"product": "Wax"}, {"card": "Products", "cube": "whole"}]
    assert (members.keys(), members["product"], source["card"]) == ({"date", "product"}, HTML, "By day")
    hovered = frame.locator(".hovertext").text_content()
    assert page.evaluate(UPDATE, {"where": members}) is None
    expect(read_number(frame)).to_have_text(hovered.rpartition(": ")[2])


def test_cards_are_saved_with_their_captions(page):
    texts = {"revenue": "Umsatz", "product": "Produkt", "Products": "Produkte"}
    frame = show(page, downloads=True, locale="de", texts=texts, period={"range": None})

    def save(title, choice):
        frame.get_by_role("button", name=f"Optionen für {title}").click()
        with page.expect_download() as download:
            frame.get_by_role("menuitem", name=choice).click()
        return download.value

    def read_csv(title):
        return list(csv.reader(save(title, "CSV").path().read_text("utf-8-sig").splitlines()))

    total = ["Gesamt", str(find_total(*PRODUCTS["alp"]))]
    lines = read_csv("Produkte")
    assert lines[:2] == [["Produkt", "Umsatz"], total]
    assert ["'=1+1", str(find_total("=1+1"))] in lines
    assert read_csv("Revenue")[:2] == [["Zeitraum", "Umsatz"], total]
    latest = frame.get_by_test_id("latest").first.text_content().replace(".", "")
    assert [name.replace(".", "") in latest and number in latest for name, number in read_csv("Revenue")[2:]] == [
        True
    ] * 2
    for title in ("Produkte", "Revenue"):
        download = save(title, "Excel")
        with zipfile.ZipFile(download.path()) as workbook:
            content = b"".join(map(workbook.read, workbook.namelist())).decode()
        assert download.suggested_filename == f"{title}.xlsx"
        assert all(text in content for text in ("Umsatz", f"<v>{total[1]}</v>", 'name="Hinweise"'))

    assert page.evaluate(UPDATE, {"period": "last 7 days"}) is None
    days = settle(frame).get_by_test_id("dates").text_content().split(" ggü. ")
    texts = [frame.get_by_test_id(name).first.text_content() for name in ("number", "change")]
    numbers = [text.split()[-1].replace(".", "") for text in texts]
    assert read_csv("Revenue")[1:] == [[days[0], numbers[0]], [days[1], numbers[1]]]


def test_a_loading_card_says_so_and_a_short_table_is_short(page):
    waiting = []
    page.route("**/cubes/query", lambda route: waiting.append(route))
    page.evaluate(EMBED, {})
    card = page.frames[1].get_by_role("article", name="Products")
    assert card.evaluate("(card) => getComputedStyle(card, '::after').content") == '"Loading…"'
    page.unroute("**/cubes/query")
    expect(card.get_by_role("row")).to_have_count(6)
    assert card.evaluate("(card) => getComputedStyle(card, '::after').content") == "none"
    outer, table = card.bounding_box(), card.locator("table").bounding_box()
    assert outer["y"] + outer["height"] - table["y"] - table["height"] < 4


def test_a_dashboard_that_is_opened_during_a_restart_appears(chromium, site):
    errors = []
    with window(chromium, errors) as page:
        site.open(page)
        paths = ["frame", "client.js", "assets/*/embed/frame.css", "dashboard?*", "cubes/*/overview*", "assets/plotly*"]
        for path in [*(f"embed/{path}" for path in paths), "cubes/*/period*", "token?*"]:
            page.route(f"**/{path}", lambda route: route.fulfill(status=502, body="<h1>Bad Gateway</h1>"), times=1)
        frame = show(page, period={"range": None})
        expect(read_number(frame)).to_have_text(f"{find_total(*PRODUCTS['alp']):,}")
        expect(frame.locator(".bars .point").first).to_be_attached()
        expect(frame.locator(".tile .problem")).to_have_text([""] * len(CARDS))
        errors[:] = [error for error in errors if "MIME type" not in error]


def test_a_top_list_without_its_column_is_ranked_by_the_total(page):
    card = show(page, dashboard="Everything", locale="de", period={"range": None}).get_by_role("article", name="Gone")
    expect(card.locator(".sheet tbody th").nth(1)).to_have_text(max(PRODUCTS["alp"], key=find_total))
    expect(card).to_contain_text("Rangfolge nach revenue")
