"""The first page of data with mistyped dates, huge changes, and numbers that may be sums or averages."""

from datetime import date, timedelta

import httpx
import pytest
from playwright.sync_api import expect

from app_framework.inference.autoconfigure import InferenceConfiguration
from app_framework.studio.periods.coverage import find_bulk
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium
from tests.studio.shop import AUTO

DAYS = [date(2015, 1, 1) + timedelta(days) for days in range(1096)]
STRAYS = [date(1917, 3, 4), date(2020, 5, 6)]


@pytest.fixture
def runner(tmp_path):
    rows = (f"{day},{500 if day >= date(2017, 12, 1) else 20},{day.day}.5" for day in [*DAYS, *STRAYS])
    (tmp_path / "sales.csv").write_text("\n".join(["day,amount,value", *rows]))
    tables = "database.tables: {sales: {source: {csv: sales.csv}}}"
    return ContextRunner(AUTO, [InferenceConfiguration]).directory(tmp_path).yaml(tables).properties({"server.port": 0})


@pytest.mark.parametrize(
    ("further", "rows", "bulk"),
    [
        (STRAYS, 1, (DAYS[0], DAYS[-1])),
        ([date(2018, 1, 20)], 1, (DAYS[0], date(2018, 1, 20))),
        ([date(2020, 5, 6)], 50, (DAYS[0], date(2020, 5, 6))),
    ],
)
def test_only_a_few_rows_far_from_the_others_are_strays(further, rows, bulk):
    assert find_bulk(dict.fromkeys(DAYS, 1) | dict.fromkeys(further, rows)) == bulk


@pytest.mark.slow
def test_only_an_editor_is_offered_to_switch_a_measure_in_doubt(runner):
    password = "a long password"
    users = {role: {"password": password, "roles": [role]} for role in ("admin", "reader")}
    with runner.properties({"security.users": users}).run() as context:
        url = f"{context.addresses['http']}/studio/cubes/sales/overview?format=json"
        for user in users:
            doubt = {"aggregation": "avg", "is_chosen": False, "may_switch": user == "admin"}
            assert httpx.get(url, auth=(user, password), timeout=60).json()["doubts"] == {"avg_value": doubt}


@pytest.mark.browser
@needs_chromium
def test_the_first_page_covers_the_bulk_of_the_rows_and_switches_a_measure_in_doubt(runner, page):
    with runner.run() as context:
        page.goto(f"{context.addresses['http']}/studio/cubes/sales/overview")
        expect(page.get_by_test_id("dates")).to_contain_text("2017 \u00b7 2 rows are dated far from the others")
        amount = page.get_by_role("region", name="Amount")
        expect(amount.get_by_test_id("latest")).to_contain_text("Dec 2017: 15,500 \u00d725.8 vs. 600")
        expect(page.get_by_role("region", name="Rows").get_by_test_id("number")).to_have_text("1,098")
        expect(page.get_by_test_id("doubt")).to_have_count(1)
        page.get_by_role("region", name="Average value").get_by_role("button", name="Show the sum").click()
        value = page.get_by_role("region", name="Value", exact=True)
        total = sum(day.day + 0.5 for day in [*DAYS, *STRAYS])
        expect(value.get_by_test_id("number")).to_have_text(f"{total:,.2f}")
        value.get_by_role("button", name="Show the average").click()
        expect(page.get_by_role("region", name="Average value")).to_contain_text("The average was chosen")
        page.goto("about:blank")  # the shared page outlives this node, and would try to reconnect
