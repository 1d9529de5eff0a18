"""Those who may edit the model of opened data can accept its warnings, and take that back."""

import re
from textwrap import dedent

import httpx
import pytest
from playwright.sync_api import expect

from app_framework import open_cube
from app_framework.errors import UserError
from app_framework.inference.autoconfigure import InferenceConfiguration
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium
from tests.studio.actions.dashboards import choose, open_dashboard
from tests.studio.shop import AUTO, ROWS

WARNINGS = "/studio/cubes/sales/warnings"
MODEL = "/studio/cubes/sales/application"
PASSWORD = "a long password"


@pytest.fixture
def runner(tmp_path):
    (tmp_path / "sales.csv").write_text(ROWS)
    (tmp_path / "staff.csv").write_text("who\nAda\nBo\n")
    tables = "database.tables: {sales: {source: {csv: sales.csv}}, staff: {source: {csv: staff.csv}}}"
    return ContextRunner(AUTO, [InferenceConfiguration]).directory(tmp_path).yaml(tables).properties({"server.port": 0})


@pytest.mark.slow
def test_only_an_editor_accepts_and_only_a_present_warning(runner):
    users = {role: {"password": PASSWORD, "roles": [role]} for role in ("admin", "writer")}
    writer = "writer", PASSWORD
    with (
        runner.properties({"security.users": users}).run() as context,
        httpx.Client(base_url=context.addresses["http"], auth=("admin", PASSWORD), timeout=60) as client,
    ):
        (warning,) = client.get(WARNINGS).json()["warnings"]
        accept = {"acceptWarnings": [warning["id"]]}
        restore = {"restoreWarnings": [warning["id"]]}
        assert "id" not in client.get(WARNINGS, auth=writer).json()["warnings"][0]
        assert client.patch(MODEL, json=accept, auth=writer).status_code == 403
        for wrong in ({"acceptWarnings": [warning["id"], "gone"]}, accept | restore, accept | {"mainTable": "none"}):
            assert client.patch(MODEL, json=wrong).status_code == 400
        assert client.get(WARNINGS).json()["warnings"] == [warning]
        client.patch(MODEL, json=accept).raise_for_status()
        assert client.patch(MODEL, json=restore, auth=writer).status_code == 403
        assert client.get(WARNINGS, auth=writer).json()["warnings"] == []
        assert client.get(WARNINGS).json()["accepted"] == [warning]


@pytest.mark.browser
@needs_chromium
def test_an_accepted_warning_moves_from_the_banner_to_the_model_and_back(runner, page):
    with runner.run() as context:
        page.goto(f"{context.addresses['http']}/studio/cubes/sales/overview")
        banner = page.locator("[data-warnings]").get_by_role("group", name="Warnings")
        banner.get_by_role("button", name="Accept").click()
        expect(page.locator("[data-warnings] .warnings > details > summary")).to_have_text(
            "1 of 2 files counted \u00b7 1 accepted warning"
        )
        expect(banner).to_have_count(0)
        page.get_by_role("button", name="Edit model").click()
        accepted = page.get_by_role("list", name="Accepted warnings")
        expect(accepted).to_contain_text("The table staff (staff.csv) is not in the cube")
        accepted.get_by_role("button", name="Show again").click()
        expect(page.get_by_role("dialog").get_by_role("button", name="Accept")).to_be_visible()
        page.keyboard.press("Escape")
        expect(banner).to_contain_text("The table staff")
        page.goto("about:blank")  # the shared page outlives this node, and would try to reconnect


@pytest.mark.browser
@needs_chromium
def test_one_button_accepts_the_listed_warnings_of_a_kind(runner, tmp_path, page):
    (tmp_path / "rooms.csv").write_text("room\nA\nB\n")
    with (
        runner.properties({"database.tables.rooms.source.csv": "rooms.csv"}).run() as context,
        httpx.Client(base_url=context.addresses["http"], timeout=60) as client,
    ):
        page.goto(f"{context.addresses['http']}/studio/cubes/sales/overview")
        banner = page.get_by_role("group", name="Warnings")
        expect(banner.locator("summary.warning")).to_have_text(["2 tables are not in the cube"])
        banner.get_by_role("button", name="Accept").click()
        expect(banner).to_have_count(0)
        first, _ = client.get(WARNINGS).json()["accepted"]
        client.patch(MODEL, json={"restoreWarnings": [first["id"]]}).raise_for_status()
        assert client.get(WARNINGS).json()["headlines"] == {"outside": "1 table is not in the cube"}
        page.goto("about:blank")


@pytest.mark.browser
@needs_chromium
def test_the_start_page_and_dashboards_show_a_warning_until_it_is_accepted(runner, page):
    with runner.run() as context:
        url = context.addresses["http"]
        cards = [{"cube": "sales", "title": title, "layout": "#values=amount", "as": "figure"} for title in "AB"]
        banner = page.get_by_role("group", name="Warnings")
        page.goto(f"{url}/studio")
        expect(banner).to_contain_text("The table staff")
        open_dashboard(page, url, cards=cards)
        expect(banner).to_contain_text("The table staff")
        for title in "AB":
            choose(page, f"Options of {title}", "Remove")
        expect(banner).to_have_count(0)

        (warning,) = httpx.get(url + WARNINGS, timeout=60).json()["warnings"]
        httpx.patch(url + MODEL, json={"acceptWarnings": [warning["id"]]}, timeout=60).raise_for_status()
        page.goto(f"{url}/studio")
        expect(page.get_by_test_id("warnings")).to_have_attribute("aria-busy", "false")
        expect(banner).to_have_count(0)
        page.goto("about:blank")


@pytest.mark.browser
@needs_chromium
def test_the_banner_says_first_how_many_files_count_and_folds_only_doubts(tmp_path, page):
    names = ["day", "supplier", "amount", "area", "code", "kind"]
    for month, lacking in {1: "", 2: "area", 3: "code", 4: "kind", 5: "amount", 7: "", 8: ""}.items():
        own = [name for name in names if name != lacking]
        values = ({"day": f"2024-{month:02}-{day:02}", "amount": str(day)} for day in range(1, 29))
        lines = [",".join(row.get(name, "x") for name in own) for row in values]
        (tmp_path / f"spend-{month}.csv").write_text("\n".join([",".join(own), *lines]))
    (tmp_path / "staff.csv").write_text("who,age\nAda,30\n")
    model = """
    database: {tables: {sales: {source: {csv: "*.csv", file-column: file, allow-missing-columns: true}}}}
    opened: {files: ["*.csv"], columns: {sales: [day, supplier, amount, area, code, kind]}}
    schemas: {Data: {base: sales, cubes: {sales: {dimensions: {Day: [day]}, measures: {amount: {sum: amount}}}}}}
    """
    with ContextRunner(AUTO).directory(tmp_path).yaml(dedent(model)).properties({"server.port": 0}).run() as context:
        page.goto(f"{context.addresses['http']}/studio/cubes/sales/overview")
        banner = page.get_by_role("group", name="Warnings")
        shown = ["7 of 8 files counted", "1 file is not read", "no value for amount, area, code, kind", "June 2024"]
        expect(banner.locator(":is(p, summary.warning):visible")).to_contain_text(shown)
        expect(banner.get_by_text("staff.csv fits no table")).to_be_hidden()
        banner.get_by_text("1 file is not read").click()
        expect(banner.get_by_text("staff.csv fits no table")).to_be_visible()
        page.goto("about:blank")


@pytest.mark.browser
@needs_chromium
def test_a_question_comes_before_the_figures_and_currencies_stay_apart(tmp_path, page):
    (tmp_path / "sales").mkdir()
    for name in ("sales-1.csv", "sales-1 (1).csv"):
        (tmp_path / "sales" / name).write_text("day,currency,amount\n2024-01-01,EUR,10\n2024-01-02,JPY,300\n")
    with pytest.raises(UserError) as refused:
        open_cube(tmp_path / "sales")
    (answer,) = re.findall(r"accept=\['(.*)'\]", str(refused.value))
    with open_cube(tmp_path / "sales", accept=answer) as cube:
        url = cube.url
        httpx.patch(url + MODEL, json={"restoreWarnings": [answer]}, timeout=60).raise_for_status()
        page.goto(f"{url}/studio/cubes")
        question = page.get_by_role("region", name="Should these rows count more than once?")
        expect(question.locator("code")).to_have_text(["--skip 'sales-1 (1).csv'", "--skip sales-1.csv"])
        expect(page.get_by_test_id("figures")).to_have_count(0)
        question.get_by_role("button", name="Accept").click()
        amount = page.get_by_role("region", name="Amount", exact=True)
        expect(amount.get_by_role("button")).to_have_text(["EUR 20", "JPY 600"])
        amount.get_by_role("button", name="EUR").click()
        expect(amount.get_by_test_id("number")).to_have_text("20")
        page.goto(f"{url}/studio/cubes/sales/overview")
        page.get_by_role("button", name="Add up anyway").click()
        expect(amount.get_by_test_id("number")).to_have_text("620")
        page.goto("about:blank")
