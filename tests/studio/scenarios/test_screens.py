"""An analyst plans, compares and approves scenarios in a real Chromium."""

import re

import pytest
from playwright.sync_api import expect

from tests.chromium import needs_chromium, window
from tests.examples import sample
from tests.studio.actions.accessibility import complaints
from tests.studio.actions.dashboards import card, open_dashboard
from tests.studio.actions.views import save as save_view
from tests.studio.scenarios.actions import (
    BY_CITY,
    edit_cell,
    name_scenario,
    open_pivot,
    open_review,
    press,
    save,
    scale,
)
from tests.studio.scenarios.bakery import PASSWORD, SALES, Plan, configure, fill_tables, read_rows, run_node

pytestmark = [pytest.mark.browser, needs_chromium]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    settings = configure(users=["reader", "writer"])
    with run_node(tmp_path_factory.mktemp("bakery"), settings, ("writer", PASSWORD)) as http:
        yield http


@pytest.fixture
def http(node):
    fill_tables(node)
    return node


@pytest.fixture
def page(chromium):
    with window(chromium) as page:
        yield page


def test_a_writer_plans_compares_and_approves_and_master_changes_only_then(page, http):
    master = read_rows(http, "sales")
    pivot = open_pivot(page, http, rows=["city"], values=["revenue", "tax"])
    press(page, "Scenarios")
    pivot.choose("New scenario")
    name_scenario(page, "dearer bread")

    editor = edit_cell(pivot, "500.00")
    expect(editor).to_contain_text("The first 100 of 250 rows")
    scale(editor, "10", "500.00 → 550.00")
    press(editor, "Close")
    pivot.shows(["Total", "640.98", "64.10"], ["Graz", "90.98", "9.10"], ["Linz", "550.00", "55.00"])

    editor = edit_cell(pivot, "90.98")
    editor.get_by_label("price, row 1").fill("3.505")
    editor.get_by_label("units, row 2").fill("3")
    press(editor, "Delete row 3")
    press(editor, "Save")
    expect(editor.get_by_text("price: '3.505' has more than 2 decimal places.")).to_be_visible()
    expect(editor.get_by_label("price, row 1")).to_have_value("3.505")
    editor.get_by_label("price, row 1").fill("-3")
    page.keyboard.press("Enter")
    expect(editor.get_by_text("fails check 'priced'")).to_be_visible()
    expect(editor.get_by_label("units, row 2")).to_have_value("3")
    assert complaints(page) == {}
    editor.get_by_label("price, row 1").fill("3.50")
    page.keyboard.press("Escape")
    expect(editor.get_by_role("alert")).to_contain_text("3 rows not saved")
    save(editor, "Saved 3 rows.")
    press(editor, "Add a row")
    for column, text in {"id": "4", "item": "pie", "units": "1,000", "price": "0.01"}.items():
        editor.get_by_label(f"{column}, row 1").fill(text)
    save(editor, "Saved 1 row.")
    press(editor, "Close")

    press(page, "Parameters")
    pivot.choose("market")
    editor.get_by_label("tax, row 1").fill("0.2")
    save(editor, "Saved 1 row.")
    press(editor, "Close")

    press(page, "Compare with master")
    graz = pivot.table.locator("tr[data-line]").filter(has_text="Graz")
    expect(graz).to_contain_text("90.98")
    expect(graz).to_contain_text("104.9713.9920.99")

    review = open_review(page)
    expect(review.get_by_role("region", name="Table market")).to_contain_text("0.100 → 0.200")
    sales = review.get_by_role("region", name="Table sales")
    expect(sales).to_contain_text("252 changed1 added1 deleted")
    expect(sales.locator("tbody tr").first).to_contain_text("3.10 → 3.50")
    assert complaints(page) == {}
    assert read_rows(http, "sales") == master
    planned = read_rows(http, "sales", "dearer-bread")
    press(review, "Approve 255 changes")
    pivot.shows(["Total", "654.97", "130.99"], ["Graz", "104.97", "20.99"], ["Linz", "550.00", "110.00"])
    expect(page.get_by_test_id("scenario")).to_be_hidden()
    assert read_rows(http, "sales") == planned != master


def test_a_reader_sees_no_control(page, http):
    Plan(http, "sales")
    pivot = open_pivot(page, http, "reader", branch="plan", **BY_CITY)
    pivot.table.get_by_text("90.98", exact=True).click()
    expect(page.get_by_role("menuitem", name="Show rows")).to_be_visible()
    expect(page.get_by_role("menuitem", name="scenario")).to_have_count(0)
    expect(page.get_by_role("button", name="Scenarios")).to_have_count(0)
    assert not page.evaluate("performance.getEntriesByType('resource').some(({name}) => name.includes('scenarios'))")


def test_only_what_was_reviewed_is_approved_and_a_dropped_scenario_leaves_master(page, http):
    master = read_rows(http, "sales")
    plan = Plan(http, "sales")
    plan.scale({"city": "Graz"}, "units", "100")
    pivot = open_pivot(page, http, branch="plan", **BY_CITY)
    review = open_review(page)
    review.get_by_role("button", name="Undo").first.click()
    expect(review.locator("tbody tr")).to_have_count(2)
    plan.edit((None, ["9", "Wels", "tea", None, "1", "1"])).raise_for_status()
    press(review, "Approve 2 changes")
    expect(review.get_by_role("alert")).to_contain_text("Nothing was approved")
    expect(review).to_contain_text("Wels")
    press(review, "Drop the scenario…")
    press(page, "Drop")
    pivot.shows(["Total", "590.98"], ["Graz", "90.98"], ["Linz", "500.00"])
    expect(page.get_by_test_id("branch")).to_be_hidden()
    assert read_rows(http, "sales") == master


def test_what_was_typed_survives_the_change_of_another_user(page, http):
    plan = Plan(http, "sales")
    editor = edit_cell(open_pivot(page, http, branch="plan", **BY_CITY), "90.98")
    editor.get_by_label("price, row 1").fill("4")
    plan.scale({"city": "Graz"}, "units", "100")
    press(editor, "Save")
    expect(editor.get_by_role("alert")).to_contain_text("nothing was saved")
    expect(editor.get_by_label("units, row 1")).to_have_value("20")
    save(editor, "Saved 1 row.")
    assert plan.read()["rows"][0][-2:] == ["20", "4.00"]


@pytest.mark.parametrize("side", ["Keep the scenario\u2019s", "Take master\u2019s"])
def test_each_kind_of_conflict_is_shown_and_settled(page, http, side):
    plan = Plan(http, "sales")
    bread, cake, roll, first, second = plan.read()["rows"][:5]
    edits = [(row, [*row[:5], "7"]) for row in (bread, cake)]
    edits += [(None, ["9", "Wels", "tea", None, "1", "7"]), (first, None), (second, None)]
    plan.edit(*edits, (roll, [*roll[:5], "7"])).raise_for_status()
    guests = ["Graz", None, "25", None]
    body = {"table": "visits", "token": plan.read()["token"], "rows": [{"before": guests, "after": [*guests[:3], "7"]}]}
    http.post("/studio/cubes/visits/scenarios/plan/changes", json=body).raise_for_status()
    planned = {cube: read_rows(http, cube, "plan") for cube in ("sales", "visits")}
    changed = [SALES[0] | {"units": 11}, SALES[3] | {"units": 2}, {"id": 9, "price": 1}]
    http.post("/database/tables/sales/rows", json=changed).raise_for_status()
    http.post("/database/tables/sales/delete", json={"where": {"id": [2, 101]}}).raise_for_status()
    http.post("/database/tables/visits/delete", json={"where": {"guests": 25}}).raise_for_status()
    master = {cube: read_rows(http, cube) for cube in planned}
    master["sales"] = [[*row[:5], 7] if row[0] == 3 else row for row in master["sales"]]

    open_pivot(page, http, branch="plan", **BY_CITY)
    review = open_review(page)
    expect(review).to_contain_text("Master has changed units from 10 to 11.")
    expect(review.get_by_role("button", name="Approve")).to_be_disabled()
    for left in range(6, 0, -1):
        expect(review.locator("[data-kind=conflict]")).to_have_count(left)
        if left == 1:
            expect(review).to_contain_text("in a cube that has it")
            open_pivot(page, http, None, "visits", branch="plan", values=["guests"])
            open_review(page)
        review.get_by_role("button", name=side).first.click()
    review.get_by_role("button", name="Approve").click()
    expect(page.get_by_test_id("told")).to_contain_text("Approved")
    assert {cube: read_rows(http, cube) for cube in planned} == (planned if side.startswith("Keep") else master)


def lose_next_response(page, address):
    """Let the node carry out a request whose response never reaches the page."""

    def lose(route):
        route.fetch()
        route.abort()

    page.route(address, lose, times=1)


def test_a_percentage_changes_only_the_rows_that_a_filtered_measure_counts(page, http):
    plan = Plan(http, "sales")
    editor = edit_cell(open_pivot(page, http, branch="plan", rows=["city"], values=["bread"]), "31.00")
    scale(editor, "10", "3.10 → 3.41")
    assert len(plan.list_changes()) == 1


@pytest.mark.parametrize("action", sample(1, ["Save", "Apply", "Approve 1 change"]))
def test_a_write_whose_response_was_lost_is_not_reported_as_undone(page, http, action):
    plan = Plan(http, "sales")
    plan.edit((None, ["9", "Wels", "tea", None, "1", "1"])).raise_for_status()
    pivot = open_pivot(page, http, branch="plan", **BY_CITY)
    if action == "Save":
        edit_cell(pivot, "90.98").get_by_label("price, row 1").fill("4")
    elif action == "Apply":
        press(edit_cell(pivot, "90.98"), "Change by a percentage…")
        page.get_by_label("Change in %").fill("10")
    else:
        open_review(page)
    dialog = page.get_by_role("dialog").last
    lose_next_response(page, re.compile("/(changes|fast-forward)$"))
    press(dialog, action)
    expect(dialog.get_by_role("alert")).to_contain_text("may have been")
    press(dialog, action)
    expect(dialog.get_by_role("alert")).to_contain_text("Your earlier attempt has probably succeeded")


def test_a_connection_that_breaks_while_a_conflict_is_settled_leaves_the_planned_row(page, http):
    plan = Plan(http, "sales")
    bread = plan.read()["rows"][0]
    plan.edit((bread, [*bread[:5], "7"])).raise_for_status()
    http.post("/database/tables/sales/rows", json=[SALES[0] | {"units": 11}]).raise_for_status()
    open_pivot(page, http, branch="plan", **BY_CITY)
    review = open_review(page)
    lose_next_response(page, "**/changes")
    press(review, "Keep the scenario\u2019s")
    expect(review.get_by_role("alert")).to_be_visible()
    assert plan.read()["rows"][0] == [*bread[:5], "7.00"]


@pytest.mark.parametrize("value", ["bread", "dearer"])
def test_the_shown_and_the_edited_rows_are_those_that_the_measure_counts(page, http, value):
    Plan(http, "sales")
    define = {"dearer": {"formula": "same * 1", "format": "0.00"}, "same": {"formula": "bread"}}
    pivot = open_pivot(page, http, branch="plan", rows=["city"], values=[value], define=define)
    pivot.table.get_by_text("31.00", exact=True).click()
    pivot.choose("Show rows")
    expect(page.get_by_test_id("rows").get_by_role("status")).to_have_text("1 row")
    page.keyboard.press("Escape")
    expect(edit_cell(pivot, "31.00")).to_contain_text("1 row of table sales")


def test_the_editor_and_its_percentage_name_the_period_and_the_filters(page, http):
    Plan(http, "sales")
    period = {"range": "2025-03-01 to 2025-03-01"}
    pivot = open_pivot(page, http, branch="plan", where={"item": {"not": ["cake"]}}, period=period, **BY_CITY)
    editor = edit_cell(pivot, "31.00")
    expect(editor).to_have_accessible_name(re.compile(r"revenue: Total.*item: not cake.*2025"))
    press(editor, "Change by a percentage…")
    expect(page.get_by_role("dialog", name="Change the row")).to_contain_text(re.compile(r"Total.*not cake.*2025"))


def test_totals_of_doubles_have_few_decimal_places(page, http):
    plan = Plan(http, "visits")
    plan.edit((None, ["Wels", None, "1", "0.00012345678901234567"])).raise_for_status()
    plan.scale(None, "tips", "33.333333333333")
    pivot = open_pivot(page, http, cube="visits", branch="plan", rows=["city"], values=["guests"])
    review = open_review(page)
    expect(review.get_by_test_id("total")).to_have_text("Total of tips in these rows: 3.3000 → 4.4002 (+1.1002)")
    press(review, "Close")
    press(edit_cell(pivot, "55"), "Change by a percentage…")
    page.get_by_label("Change in %").fill("50")
    expect(page.get_by_test_id("preview")).to_contain_text("tips: 0.4 → 0.6")


def test_dropping_a_scenario_names_the_views_and_dashboards_that_show_it(page, http):
    Plan(http, "sales")
    Plan(http, "sales", "other")
    save_view(open_pivot(page, http, cube="visits", branch="plan", values=["guests"]), "Planned guests")
    compared = {"columns": ["@branch"], "where": {"@branch": ["master", "plan"]}}
    save_view(open_pivot(page, http, None, **compared, **BY_CITY), "Compared")
    save_view(open_pivot(page, http, None, branch="other", **BY_CITY), "Elsewhere")
    dashboards = {
        "Chosen": '#cards=[{"cube":"sales","view":"Elsewhere"}]&branch=plan',
        "With a view": '#cards=[{"cube":"visits","view":"Planned guests"}]',
        "With a layout": '#cards=[{"cube":"sales","title":"A","layout":"%23values=revenue%26branch=plan"}]',
        "Without": '#cards=[{"cube":"sales","view":"Elsewhere"}]',
    }
    for name, layout in dashboards.items():
        document = {"Name": name, "Cube": "*", "Layout": layout, "@metadata": {"@collection": "Views"}}
        http.put(f"/databases/Studio/docs/views/*/{name}", json=document).raise_for_status()
    open_pivot(page, http, None, branch="plan", **BY_CITY)
    press(open_review(page), "Drop the scenario…")
    expect(page.get_by_role("dialog", name="Drop plan?").get_by_role("listitem")).to_have_text(
        [re.compile(name) for name in ("Compared", "Planned guests", "Chosen", "With a layout", "With a view")]
    )


def test_a_dashboard_claims_master_only_if_all_its_cards_show_it(page, http):
    Plan(http, "sales")
    url = open_pivot(page, http, **BY_CITY).url.split("/studio")[0]
    cards = [{"cube": "sales", "title": "Now", "layout": "#values=revenue"}]
    chosen = page.get_by_label("Branch", exact=True).locator("option:checked")
    open_dashboard(page, url, cards=cards)
    expect(chosen).to_have_text("Branch: master")
    open_dashboard(page, url, cards=[*cards, {"cube": "sales", "title": "Then", "layout": "#values=tax&branch=plan"}])
    expect(card(page, "Then")).to_contain_text("Branch: plan")
    expect(chosen).to_have_text("Branch: as in each card")
