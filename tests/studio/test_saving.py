"""The cube of opened files becomes an application with a button."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Page, expect

from app_framework.inference.autoconfigure import InferenceConfiguration
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium
from tests.studio.pivot_page import Pivot
from tests.studio.shop import AUTO, ROWS


@pytest.fixture
def url(tmp_path: Path) -> Iterator[str]:
    """The address of a node that has opened `sales.csv` in the folder `here`."""
    folder = tmp_path / "here"
    folder.mkdir()
    (folder / "sales.csv").write_text(ROWS)
    runner = ContextRunner(AUTO, [InferenceConfiguration]).directory(folder)
    runner = runner.yaml("database: {tables: {sales: {source: {csv: sales.csv}}}}").properties({"server.port": 0})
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
