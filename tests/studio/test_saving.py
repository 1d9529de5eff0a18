"""The cube of opened files becomes an application with a button."""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Page, expect

from app_framework.inference.autoconfigure import InferenceConfiguration
from app_framework.olap import CubeQuery, Manager
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium
from tests.studio.actions.dashboards import choose, open_dashboard
from tests.studio.pivot_page import Pivot
from tests.studio.shop import AUTO, ROWS


@pytest.fixture
def url(tmp_path: Path) -> Iterator[str]:
    """The address of a node that has opened `sales.csv` in the folder `here`."""
    folder = tmp_path / "here"
    folder.mkdir()
    (folder / "sales.csv").write_text(ROWS)
    runner = ContextRunner(AUTO, [InferenceConfiguration]).directory(folder)
    runner = runner.yaml("database: {tables: {sales: {source: {csv: sales.csv}}}}")
    runner = runner.properties({"server.port": 0, "studio.views-file": tmp_path / "state" / "views.json"})
    with runner.run() as context:
        yield context.addresses["http"]


def test_a_folder_is_below_the_one_of_the_start(url: str, tmp_path: Path) -> None:
    address = f"{url}/studio/cubes/sales/application"
    for folder in ("../there", str(tmp_path / "there"), "a/../../there", " ", "a\0b"):
        answer = httpx.post(address, json={"folder": folder})
        assert answer.status_code == 400
        assert "is not a folder below" in answer.json()["detail"]
    assert httpx.post(f"{url}/studio/cubes/other/application", json={"folder": "there"}).status_code == 404
    assert [each.name for each in tmp_path.iterdir()] == ["here"]
    assert (
        httpx.post(address, json={"folder": "apps/there"}).json()["file"].endswith("/here/apps/there/application.yml")
    )


@pytest.mark.slow
def test_a_view_in_the_file_is_replaced_only_by_somebody_who_has_seen_it(url: str) -> None:
    address, view = f"{url}/studio/views/file", {"cube": "sales", "name": "Mine", "layout": "#values=sales"}
    changes = [view, view | {"layout": "#a"}, view | {"layout": "#b", "before": view["layout"]}]
    assert [httpx.post(address, json=change).status_code for change in changes] == [200, 409, 200]
    assert httpx.get(address).json() == [view | {"layout": "#b"}]
    httpx.post(address, json={**view, "layout": None, "overwrite": True}).raise_for_status()
    assert httpx.get(address).json() == []


@pytest.mark.slow
def test_a_saved_application_has_the_formulas_ranges_and_views(url: str, tmp_path: Path) -> None:
    view = {"cube": "*", "name": "Board", "layout": "#show=sales/Mine"}
    httpx.post(f"{url}/studio/views/file", json=view).raise_for_status()
    address = f"{url}/studio/cubes/sales/application"
    assert httpx.post(address, json={"folder": "app", "define": {"x": {"formula": "nothing"}}}).status_code == 400
    define = {
        "Per sale": {"formula": "amount / sales", "format": "0.0%"},
        "Amount ranges": {"ranges": "amount", "width": 2},
        "size": {"ranges": "amount", "bounds": [2, 4.5]},
    }
    httpx.post(address, json={"folder": "app", "define": define}, timeout=60).raise_for_status()
    with ContextRunner(AUTO).directory(tmp_path / "here" / "app").properties({"server.port": 0}).run() as context:
        ask = partial(context[Manager].query_sync, "sales")
        equal, custom = (ask(CubeQuery(["Per sale"], [level])).rows for level in ("amount_ranges", "size_"))
        assert httpx.get(f"{context.addresses['http']}/studio/views/file").json() == [view]
    assert dict(equal) == {"0 \u2013 1": 1, "2 \u2013 3": 2.5, "4 \u2013 5": 4.5, "6 \u2013 7": 7}
    assert [*custom] == [("< 2", 1), ("2 \u2013 4.5", 3), ("\u2265 4.5", 6)]


@pytest.mark.acceptance
def test_a_workbook_has_a_table_of_50_000_rows(url: str) -> None:
    columns = [{"role": "level", "type": "string"}, {"role": "measure", "type": "int64"}]
    rows = [{"isTotal": False, "values": [f"C{number}", number]} for number in range(50_001)]
    table = {"name": "sales", "columns": columns, "heads": [["customer", "amount"]], "rows": rows, "about": {}}
    assert httpx.post(f"{url}/studio/cubes/sales/workbook", json=table, timeout=120).status_code == 200


@pytest.mark.browser
@needs_chromium
def test_the_button_saves_and_replaces_only_on_request(url: str, page: Page, tmp_path: Path) -> None:
    Pivot(page, url).open()
    page.get_by_role("button", name="Save as application").click()
    dialog = page.get_by_role("dialog", name="Save as application")
    expect(dialog.get_by_label("Folder")).to_have_value("sales")
    dialog.get_by_role("button", name="Save").click()
    file = tmp_path / "here" / "sales" / "application.yml"
    expect(page.get_by_test_id("told")).to_contain_text(f"Saved as {file}")
    file.write_text("mine")
    page.get_by_role("button", name="Save as application").click()
    dialog.get_by_role("button", name="Save").click()
    expect(dialog.get_by_role("alert")).to_contain_text("exists already")
    assert file.read_text() == "mine"
    dialog.get_by_role("button", name="Replace it").click()
    expect(dialog).to_have_count(0)
    assert "csv: ../sales.csv" in file.read_text()
    page.goto("about:blank")  # the shared page outlives this node, and would try to reconnect


@pytest.mark.slow
def test_a_dashboard_that_is_written_by_hand_keeps_its_form_and_can_be_replaced(url: str, tmp_path: Path) -> None:
    address = f"{url}/studio/views/file"
    file = tmp_path / "state" / "views.json"
    file.parent.mkdir()
    board = {"cube": "*", "name": "Board", "layout": {"cards": [{"cube": "sales", "view": "Mine"}]}}
    for wrong in ({"cube": "sales"}, {"layout": {}}, {"layout": {"cards": [], "filter": {}}}):
        file.write_text(json.dumps([board | wrong]))
        assert "'Board'" in httpx.get(address).json()["detail"]
    file.write_text(json.dumps([board]))
    httpx.post(address, json={"cube": "sales", "name": "Mine", "layout": "#values=sales"}).raise_for_status()
    assert json.loads(file.read_text())[0] == board
    seen = httpx.get(address).json()[0]["layout"]
    assert httpx.post(address, json=board | {"layout": "#cards=[]", "before": seen}).status_code == 200


@pytest.mark.slow
def test_a_file_with_a_wrong_entry_is_refused_and_never_rewritten(url: str, tmp_path: Path) -> None:
    file = tmp_path / "state" / "views.json"
    file.parent.mkdir()
    view = {"cube": "sales", "name": "Mine", "layout": "#values=sales"}
    faults = {
        "2 entries have the cube 'sales' and the name 'Mine'": view,
        "entry 2, `where`: an entry has exactly": view | {"name": "North", "where": {"region": "north"}},
        "entry 2, `name`: an entry has exactly": {"cube": "sales", "layout": "#values=sales"},
    }
    for message, entry in faults.items():
        file.write_text(json.dumps([view, entry]))
        assert message in httpx.post(f"{url}/studio/views/file", json=view | {"name": "New"}).text
        assert json.loads(file.read_text()) == [view, entry]


@pytest.mark.browser
@needs_chromium
def test_a_dashboard_stays_an_object_when_the_page_saves_it(url: str, tmp_path: Path, page: Page) -> None:
    file = tmp_path / "state" / "views.json"
    file.parent.mkdir()
    card = {"cube": "sales", "title": "Größe ~ * + 'a' & (b)! 😀", "layout": "#values=sales"}
    file.write_text(json.dumps([{"cube": "*", "name": "Board", "layout": {"cards": [card]}}]))
    open_dashboard(page, url, name="Board")
    for choice, saved in (("Make wider", card | {"wide": True}), ("Make narrower", card)):
        choose(page, "Options of", choice)
        with page.expect_response(
            lambda response: response.url.endswith("/file") and response.request.method == "POST"
        ):
            page.get_by_test_id("view").get_by_role("button").first.click()
        expect(page.get_by_test_id("view").get_by_role("button").first).to_be_disabled()
        assert json.loads(file.read_bytes())[0]["layout"] == {"cards": [saved]}
