"""The pages of opened files offer to change their model only to those who may."""

import httpx
import pytest
from playwright.sync_api import expect

from app_framework.inference.autoconfigure import InferenceConfiguration
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium, window
from tests.studio.pivot_page import Pivot
from tests.studio.shop import AUTO, ROWS

pytestmark = [pytest.mark.browser, needs_chromium]
HEADERS = {role: {"Authorization": f"Bearer {role * 8}"} for role in ("reader", "admin")}


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    folder = tmp_path_factory.mktemp("opened")
    (folder / "sales.csv").write_text(ROWS)
    tokens = {role: {"token": role * 8, "roles": role} for role in HEADERS}
    settings = {"server.port": 0, "security.tokens": tokens, "database.tables.sales.source.csv": "sales.csv"}
    with ContextRunner(AUTO, [InferenceConfiguration]).directory(folder).properties(settings).run() as context:
        address = f"{context.addresses['http']}/studio/cubes/sales/application"
        own = {"own": {"Twice": {"formula": "2"}}}
        httpx.patch(address, json=own, headers=HEADERS["admin"], timeout=60).raise_for_status()
        yield context.addresses["http"]


@pytest.mark.parametrize(("role", "count"), [("reader", 0), ("admin", 1)])
def test_only_an_editor_is_offered_to_edit_and_save_the_model(chromium, url, role, count):
    overview = httpx.get(f"{url}/studio/cubes/sales/overview", headers=HEADERS[role], timeout=60).raise_for_status()
    assert [overview.text.count(f">{label}<") for label in ("Edit model", "Save as application")] == [count] * 2
    with window(chromium, extra_http_headers=HEADERS[role]) as page:
        Pivot(page, url).open(values=["Twice"])
        page.get_by_role("button", name="Where to put Twice").click()
        expect(page.get_by_role("menuitem").first).to_be_visible()
        assert [page.get_by_role("menuitem", name=name).count() for name in ("Edit…", "Delete")] == [count] * 2
        for name in ("Edit model", "Save as application"):
            assert page.get_by_role("button", name=name).count() == count
