"""Scenarios in a cluster: in a browser over real processes, and beside sharded facts on simulated nodes."""

import pytest
from playwright.sync_api import expect, sync_playwright

from tests.chromium import FLAGS, PATH, needs_chromium, window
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
from tests.studio.scenarios.bakery import APPLICATION, Plan, configure, fill_tables, read_rows


@pytest.mark.slow
def test_logged_tables_can_be_planned_and_others_say_why_not(distribution, tmp_path):
    (tmp_path / "sales.csv").write_text("id,city,item,day,units,price\n1,Graz,tea,,10,2\n2,Linz,tea,,30,2\n")
    settings = configure("ab")
    settings["database"]["tables"]["sales"]["source"] = {"csv": str(tmp_path / "sales.csv")}
    settings["distribution"]["placement"]["sales"] = {"nodes": ["a", "b", "c"], "copies": 1}
    del settings["distribution"]["placement"]["market"]
    a, b, c = (node.client for node in distribution.cluster(APPLICATION, properties=settings))
    pages = [(a, "sales"), (a, "visits"), (c, "visits")]
    offered = [http.get(f"/studio/cubes/{cube}?format=json").json()["may_plan"] for http, cube in pages]
    assert offered == [False, True, False]
    sharded = Plan(a, "sales")
    for table in ("sales", "market"):
        assert "has no log" in sharded.send("rows", table=table, limit=9).json()["detail"]

    plan = Plan(a, "visits", "wels")
    plan.edit((None, ["Wels", None, "5", None])).raise_for_status()
    assert "lacks a replicated table" in c.get(f"{plan.path}/review").json()["obstacle"]
    plan.http = b
    assert plan.review()["obstacle"] == ""
    assert read_rows(c, "visits") == []
    plan.approve().raise_for_status()
    assert read_rows(c, "visits") == [["Wels", None, 5, None]]

    a.post("/database/tables/visits/rows", json=[{"guests": n, "tips": n} for n in range(1, 1001)]).raise_for_status()
    visits = Plan(a, "visits", "busy")
    percentage = {"column": "tips", "percent": "1"}
    preview = visits.send("preview", {}, percentage=percentage).json()
    assert "999 different rows" in visits.send("changes", {}, percentage=percentage, **preview).json()["detail"]
    assert visits.list_changes() == []


@needs_chromium
@pytest.mark.browser
@pytest.mark.processes
@pytest.mark.distribution("nats")
def test_a_scenario_is_planned_on_one_node_and_approved_on_another(distribution):
    nodes = distribution.cluster(APPLICATION, nodes=2, properties=configure("ab"))
    a, b = (node.client for node in nodes)
    fill_tables(a)
    master = read_rows(a, "sales")
    expect.set_options(timeout=60_000)
    # The fixture `distribution` cannot end while Playwright's event loop is in this thread.
    with (
        sync_playwright() as playwright,
        playwright.chromium.launch(executable_path=PATH, args=FLAGS, timeout=120_000) as browser,
        window(browser) as page,
    ):
        pivot = open_pivot(page, a, user=None, **BY_CITY)
        editor = edit_cell(pivot, "500.00")
        name_scenario(page, "dearer")
        scale(editor, "10", "500.00 → 550.00")
        press(editor, "Delete row 1")
        save(editor, "Saved 1 row.")
        pivot = open_pivot(page, b, user=None, branch="dearer", **BY_CITY)
        review = open_review(page)
        expect(review).to_contain_text("249 changed1 deleted")
        assert [read_rows(http, "sales") for http in (a, b)] == [master] * 2
        press(review, "Approve 250 changes")
        expect(page.get_by_test_id("told")).to_contain_text("Approved")
        pivot.shows(["Total", "638.78"], ["Graz", "90.98"], ["Linz", "547.80"])
    assert read_rows(a, "sales") == read_rows(a, "sales", "dearer") != master
