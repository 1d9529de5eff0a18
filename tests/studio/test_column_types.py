"""The user corrects the type of a column, and the pages show the warnings of opened files."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest
from playwright.sync_api import Browser, expect

from app_framework.inference.autoconfigure import InferenceConfiguration
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium, window
from tests.studio.shop import AUTO

pytestmark = pytest.mark.slow

SALES = """shop_id;amount;quantity;seconds;millis;season;booked;unclear;plot;visitors
1;1.234,50;2;1704067200;1704067200000;FY2023;2024-01-31;01/02/2024;7;1950
2;7,25 €;3;1706745600;1706745600000;FY2024;29.02.2024;02/03/2024;7;2010
1;open;4;1735689600;1735689600000;FY2024;soon;later;12;2000
"""
SHOPS = "shop_id,opened,rent\n1,946684800,10\n2,1262304000,on request\n"
TABLES = {f"database.tables.{name}.source.csv": f"{name}.csv" for name in ("sales", "shops")}
MODEL = "/studio/cubes/sales/application"


@contextmanager
def serve(runner: ContextRunner) -> Iterator[httpx.Client]:
    with (
        runner.properties({"server.port": 0}).run() as context,
        httpx.Client(base_url=context.addresses["http"], timeout=60) as client,
    ):
        yield client


@pytest.fixture
def client(tmp_path: Path) -> Iterator[httpx.Client]:
    (tmp_path / "sales.csv").write_text(SALES, encoding="utf-8")
    (tmp_path / "shops.csv").write_text(SHOPS)
    with serve(ContextRunner(AUTO, [InferenceConfiguration]).directory(tmp_path).properties(TABLES)) as opened:
        yield opened


def retype(client: httpx.Client, table: str = "sales", **types: str | None) -> httpx.Response:
    return client.patch(
        MODEL, json={"types": [{"table": table, "column": name, "type": types[name]} for name in types]}
    )


def query(client: httpx.Client, measure: str, *levels: str) -> Any:
    response = client.post("/cubes/sales/query", json={"measures": [measure], "levels": levels})
    assert response.is_success, response.text
    return response.json()["rows"]


def test_corrected_types_give_the_same_fields_now_and_in_the_saved_application(
    client: httpx.Client, tmp_path: Path
) -> None:
    def check(node: httpx.Client) -> None:
        assert query(node, "amount") == [[1241.75]]
        assert query(node, "Value") == [[1234.5 * 2 + 7.25 * 3 + 20]]
        assert query(node, "avg_visitors") == [[pytest.approx(5960 / 3)]]
        assert query(node, "sales", "plot") == [["12", 1], ["7", 2]]
        assert query(node, "sales", "season") == [[2023, 1], [2024, 2]]
        assert query(node, "sales", "booked_month", "booked_day") == [[1, 31, 1], [2, 29, 1], [None, None, 1]]
        for name in ("seconds", "millis"):
            assert query(node, "sales", f"{name}_year") == [[2024, 2], [2025, 1]]
        assert query(node, "sales", "shop_opened_year") == [[2000, 2], [2010, 1]]
        page = node.get("/studio/cubes/sales?format=json").json()
        assert {"season", "booked_day"} <= {name for date in page["dates"] for name in date["names"]}
        assert "The value 'open' of sales.amount does not fit" in node.get("/studio/cubes/sales/warnings").text

    types = {"amount": "number", "seconds": "unix_time", "millis": "unix_time", "season": "year", "booked": "date"}
    assert (response := retype(client, **types, plot="text", visitors="number")).is_success, response.text
    assert (response := retype(client, "shops", opened="unix_time", rent="number")).is_success, response.text
    own = {"Value": {"formula": "sum(amount * quantity) + sum(shops.rent each sales)"}}
    assert (response := client.patch(MODEL, json={"own": own})).is_success, response.text
    check(client)
    client.post(MODEL, json={"folder": "app"}).raise_for_status()
    with serve(ContextRunner(AUTO).directory(tmp_path / "app")) as saved:
        check(saved)

    # Without the word, the source would read numbers, whose point the conversion would take for a separator.
    (tmp_path / "sales.csv").write_text(SALES.replace("open", "1,125").replace(" €", ""), encoding="utf-8")
    with serve(ContextRunner(AUTO).directory(tmp_path / "app")) as saved:
        assert query(saved, "amount") == [[1242.875]]
        assert "sales.amount" not in saved.get("/studio/cubes/sales/warnings").text


def test_a_type_that_does_not_fit_is_refused_and_a_correction_can_be_undone(client: httpx.Client) -> None:
    before = client.get(MODEL).json()
    refusals = {
        ("season", "number"): "No value of the column 'season', such as 'FY202",
        ("unclear", "date"): "Open the files with the setting `date-format`",
        ("amuont", "number"): "Did you mean 'amount'?",
    }
    for (column, kind), expected in refusals.items():
        response = retype(client, **{column: kind}, plot="text")
        assert response.status_code == 400
        assert expected in response.json()["detail"]
    assert client.get(MODEL).json() == before
    retype(client, amount="number").raise_for_status()
    client.patch(MODEL, json={"own": {"Twice": {"formula": "sum(amount * 2)"}}}).raise_for_status()
    assert "Edit or delete 'Twice' first" in retype(client, amount=None).json()["detail"]
    client.patch(MODEL, json={"own": {"Twice": None}}).raise_for_status()
    assert retype(client, amount=None).json() == before


@pytest.mark.browser
@needs_chromium
def test_the_dialog_corrects_a_type_and_each_page_shows_the_warning(client: httpx.Client, chromium: Browser) -> None:
    warning = "The value 'open' of sales.amount does not fit"
    with window(chromium) as page:
        dialog = page.get_by_role("dialog")
        page.goto(f"{client.base_url}/studio/cubes/sales/overview")
        page.get_by_role("button", name="Edit model").click()
        dialog.get_by_text("Column types").click()
        dialog.get_by_label("Type of sales.amount").select_option("Number")
        dialog.get_by_role("button", name="Apply").click()
        expect(page.get_by_test_id("warnings")).to_contain_text(warning)
        page.get_by_role("button", name="New measure").click()
        dialog.get_by_label("Formula").fill("sum(amount * quantity)")
        expect(dialog.get_by_role("status")).to_have_text("Total: 2,490.75")
        dialog.get_by_role("button", name="Cancel").click()
        page.get_by_test_id("to-pivot").click()
        page.get_by_test_id("sheet").locator("tbody tr").first.wait_for()
        expect(page.get_by_test_id("warnings")).to_contain_text(warning)
        page.get_by_text("2 files read").click()
        expect(page.get_by_test_id("warnings").get_by_text("shops.csv")).to_be_visible()
        page.get_by_role("button", name="Edit model").click()
        expect(dialog.get_by_role("group", name="Warnings")).to_contain_text(warning)
