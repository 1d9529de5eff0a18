"""The routes of embedded dashboards give a viewer only its dashboard, and the start refuses one that cannot work."""

import json

import pytest

from app_framework.testing import Client
from tests.studio.embed.shops import CARDS, STAFF, VIEWS, issue_token, prepare

SHOP = "https://*.shop.example"
HIDING = {
    "security.cube-rules": [
        {"cube": cube, "groups": "customer", "where": {"shop": {"user": "shop"}}, "hide": ["revenue", "product"]}
        for cube in ("whole", "sales")
    ]
}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("shops")


@pytest.fixture(scope="module")
def node(folder):
    with prepare(folder, **{"studio.embed.parents": SHOP, "server.enabled": False}).run() as context:
        yield context


@pytest.fixture
def viewer(node):
    return Client(node, token=issue_token("bay"))


@pytest.mark.promise
def test_only_the_frame_may_be_embedded_and_only_files_are_public(node):
    anyone = Client(node)
    assert anyone.get("/embed/frame").headers["content-security-policy"].endswith(f"frame-ancestors 'self' {SHOP}")
    assert Client(node, token=STAFF).get("/studio/dashboards").headers["content-security-policy"].endswith("'none'")
    for path in ("client.js", "client.d.ts", "assets/embed/frame.js"):
        assert anyone.get(f"/embed/{path}").status_code == 200
        assert anyone.get(f"/embed/{path}", auth=("ana", "of the page's own login")).status_code == 200
    for path in ("dashboard?name=Sales", "cubes/sales/overview"):
        assert anyone.get(f"/embed/{path}").status_code == 401
    assert anyone.post("/embed/cubes/sales/period", json={}).status_code == 401
    assert anyone.get("/embed/assets/%2e%2e/pages.py").status_code == 404


@pytest.mark.promise
def test_a_viewer_gets_only_its_dashboard_and_the_views_of_its_cards(node, viewer):
    assert [view["name"] for view in viewer.get("/embed/dashboard?name=Sales").json()["views"]] == ["Products"]
    assert viewer.get("/embed/dashboard?name=Internal").status_code == 404
    assert Client(node, token=issue_token("bay", group="trial")).get("/embed/dashboard?name=Sales").status_code == 404
    assert viewer.get("/embed/cubes/people/overview").status_code == 404


def test_a_changed_file_reveals_neither_another_cube_nor_its_own_path(folder, viewer):
    file = folder / "views.json"
    try:
        file.write_text(json.dumps([{**VIEWS[1], "name": "Sales"}]))
        assert viewer.get("/embed/dashboard?name=Sales").status_code == 404
        file.write_text("[")
        response = viewer.get("/embed/dashboard?name=Sales")
        assert (response.status_code, "views.json" in response.text) == (503, False)
    finally:
        file.write_text(json.dumps(VIEWS))


@pytest.mark.promise
@pytest.mark.parametrize("scope", [{"define": {"x": {"sum": "total"}}}, {"branch": "plan"}, {"fresh": True}])
def test_the_scope_of_a_period_is_checked_like_a_query(viewer, scope):
    assert viewer.post("/embed/cubes/sales/period", json={"scope": {}}).status_code == 200
    assert viewer.post("/embed/cubes/sales/period", json={"scope": scope}).status_code == 403
    selection = {"measures": ["revenue"], **scope}
    assert viewer.post("/embed/cubes/sales/period", json={"selection": selection}).status_code == 403


def test_a_wrong_scope_has_only_its_own_error(viewer):
    response = viewer.post("/embed/cubes/sales/period", json={"scope": {"time-zone": "Mars/Olympus"}})
    assert [error["field"] for error in response.json()["errors"]] == ["time-zone"]


def change_cards(*cards):
    return [{"cube": "*", "name": "Sales", "layout": {"cards": [*cards]}}]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("views", "settings", "error"),
    [
        (VIEWS, {"studio.embed.parents": "*"}, "must name your site"),
        (VIEWS, {"studio.embed.parents": "https://*"}, "must name your site"),
        (VIEWS, {"studio.embed.parents": "https://a.example; script-src *"}, "must name your site"),
        (VIEWS, {"studio.embed.dashboards.Sales": "*"}, "no group of viewers"),
        (VIEWS, {"studio.embed.dashboards.Sales": "customer,trial"}, "no rule names the group 'trial'"),
        ([{**VIEWS[0], "name": "Sale"}], {}, "Did you mean: Sale"),
        (change_cards(*CARDS), {}, "lacks the view 'Products'"),
        (change_cards({"cube": "people", "title": "Heads", "layout": "#values=heads"}), {}, "cube 'people'"),
        (change_cards(), {}, "no `cards`"),
        (
            change_cards({"cube": "sales", "title": "Orders", "layout": "#values=revenue~total"}),
            HIDING,
            "shows 'revenue'",
        ),
        ([*change_cards(CARDS[3]), VIEWS[2]], HIDING, "shows 'product'"),
    ],
)
def test_the_start_refuses_a_dashboard_that_cannot_work(tmp_path, views, settings, error):
    assert error in prepare(tmp_path, views, **settings).fails().description
