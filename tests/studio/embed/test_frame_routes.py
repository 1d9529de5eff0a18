"""The routes of embedded dashboards give a viewer only its dashboard, and the start refuses one that cannot work."""

import json
import random
import re
from datetime import timedelta
from urllib.parse import urlencode

import pytest

from app_framework.database import Database
from app_framework.studio.pages import STATIC
from app_framework.studio.periods.reader import CalendarReader
from app_framework.testing import Client
from app_framework.web.studio.asset_files import digest_assets
from tests.studio.embed.shops import CARDS, NOW, STAFF, VIEWS, issue_token, prepare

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


def test_a_browser_keeps_only_files_whose_path_changes_with_their_content(node):
    anyone, staff = Client(node), Client(node, token=STAFF)
    paths = re.findall(r'(?:src|href)="([^"]+)"', anyone.get("/embed/frame").text)
    assert {path.split("/")[3] for path in paths} == {digest_assets((STATIC,))}
    for path in (paths[0], paths[-1]):
        kept, plain = anyone.get(path), anyone.get(path.replace(f"/{digest_assets((STATIC,))}", ""))
        assert kept.headers["cache-control"] == "max-age=31536000, immutable"
        assert (kept.content, kept.headers["content-type"]) == (plain.content, plain.headers["content-type"])
    assert anyone.get(f"/embed/assets/{digest_assets((STATIC,))}/%2e%2e/pages.py").status_code == 404
    assert anyone.get("/embed/assets/0123456789ab/embed/frame.js").status_code == 404
    for path in ("/embed/assets/embed/frame.js", "/assets/studio.js"):
        response = staff.get(path)
        unchanged = staff.get(path, headers={"If-None-Match": response.headers["etag"]})
        assert (response.headers["cache-control"], unchanged.status_code) == ("no-cache", 304)


def test_the_digest_depends_only_on_the_names_and_contents_of_files(tmp_path):
    files = [("a.js", "1"), ("a.js", "1"), ("a.js", "2"), ("b.js", "1")]
    for number, (name, content) in enumerate(files):
        (tmp_path / str(number)).mkdir()
        (tmp_path / str(number) / name).write_text(content)
    first, *others = (digest_assets((tmp_path / str(number),)) for number in range(len(files)))
    assert [digest == first for digest in others] == [True, False, False]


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
    for closed in ({"scope": scope}, {"selection": selection}):
        assert viewer.post("/embed/cubes/sales/periods", json={"periods": [{}, closed]}).status_code == 403


def test_a_list_of_periods_has_the_plan_of_each_and_a_limit(viewer):
    periods = [{"range": "last 7 days", "compare": "previous"}, {"trend": "month"}]
    alone = [viewer.post("/embed/cubes/sales/period", json=period).json() for period in periods]
    assert viewer.post("/embed/cubes/sales/periods", json={"periods": periods}).json() == alone
    assert viewer.post("/embed/cubes/sales/periods", json={"periods": [{}] * 11}).is_client_error


@pytest.mark.promise
@pytest.mark.parametrize("cube", ["sales", "whole"])
def test_the_days_with_data_stay_cached_until_the_viewers_own_rows_change(node, viewer, cube, monkeypatch):
    def read_first_day():
        plan = viewer.post(f"/embed/cubes/{cube}/period", json={}).json()
        assert [*plan["versions"].values()] == [node[Database].version]
        return plan["data"]["from"]

    def add_order(shop):
        order = {"id": 2, "shop": shop, "created": "2001-02-03T20:00:00Z", "product": "Old", "total": 1}
        Client(node, token=STAFF).post("/database/tables/orders/rows", json=[order]).raise_for_status()

    add_order("alp")
    first = read_first_day()
    add_order("alp")
    with monkeypatch.context() as patch:
        patch.setattr("app_framework.studio.periods.reader.is_cacheable", lambda _: pytest.fail("it was read again"))
        assert read_first_day() == first
    add_order("bay")
    assert read_first_day() == "2001-02-03" != first


@pytest.mark.slow
@pytest.mark.parametrize("zone", ["Pacific/Kiritimati", "Pacific/Pago_Pago"])
def test_the_days_with_data_are_right_after_reading_only_the_changed_ones(tmp_path, monkeypatch, zone):
    chance = random.Random(zone)
    read = []
    update_days = CalendarReader._update_days
    read_coverage = CalendarReader.read_coverage
    updates = []

    async def note_update(*arguments):
        updates.append(await update_days(*arguments))
        return updates[-1]

    async def note_days(reader, **options):
        read.append([*await reader._count_rows(["day of the period"], {})])
        return await read_coverage(reader, **options)

    monkeypatch.setattr(CalendarReader, "_update_days", note_update)
    monkeypatch.setattr(CalendarReader, "read_coverage", note_days)
    with prepare(tmp_path, **{"server.enabled": False}).run() as node:
        viewer, staff = Client(node, token=issue_token("bay")), Client(node, token=STAFF)
        for _ in range(12):
            for _ in range(chance.choice([1, 2, 5])):
                created = NOW - timedelta(hours=chance.randrange(24 * chance.choice([2, 9])))
                order = {"id": chance.randrange(4), "shop": chance.choice(["bay", "bay", "alp"]), "total": 1}
                if chance.random() < 0.2:
                    staff.post("/database/tables/orders/delete", json={"where": {"id": order["id"]}})
                else:  # it may move an order to another day or shop
                    staff.post("/database/tables/orders/rows", json=[order | {"created": created.isoformat()}])
                if chance.random() < 0.5:  # another zone has other days, but the same record of changes
                    viewer.post("/embed/cubes/sales/period", json={}).raise_for_status()
            viewer.post("/embed/cubes/sales/period", json={"scope": {"time-zone": zone}}).raise_for_status()
            query = {"measures": ["orders"], "levels": ["date"], "time-zone": zone}
            assert [[str(day), rows] for day, rows in read[-1]] == viewer.post("/cubes/sales/query", json=query).json()[
                "rows"
            ]
    assert sum(update is not None for update in updates) >= 8


def test_only_a_response_that_is_asked_for_its_state_has_it(viewer):
    query = {"measures": ["orders"]}
    asking = {"Accept": "application/json; state=true"}
    responses = [
        viewer.post("/cubes/sales/query", json=query, headers=asking),
        viewer.post("/cubes/sales/query", json=query, headers=asking),
        viewer.post("/cubes/query", json=[{"cube": "sales", **query}], headers=asking),
        viewer.post("/embed/cubes/sales/periods", json={"periods": [{}]}, headers=asking),
    ]
    assert len({response.headers["x-state"] for response in responses}) == 1
    assert len({response.headers["x-process"] for response in responses}) == 1
    assert "x-state" not in viewer.post("/cubes/sales/query", json=query).headers  # the same one, from the cache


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


def change_view(node, cube, name, layout):
    change = {"cube": cube, "name": name, "layout": layout, "overwrite": True}
    return Client(node, token=STAFF).post("/studio/views/file", json=change)


@pytest.mark.promise
@pytest.mark.parametrize(
    ("cube", "name", "layout"),
    [
        (next(view["cube"] for view in VIEWS if view["name"] == "Products"), "Products", None),
        ("*", "Sales", None),
        ("*", "Sales", '#cards=[{"cube":"people"}]'),
    ],
    ids=["its view", "itself", "a cube without a rule"],
)
def test_the_studio_refuses_a_change_that_would_stop_the_next_start(node, folder, cube, name, layout):
    before = (folder / "views.json").read_bytes()
    response = change_view(node, cube, name, layout)
    assert (response.status_code, "the dashboard 'Sales'" in response.text) == (400, True)
    assert (folder / "views.json").read_bytes() == before


def test_a_new_dashboard_is_written_as_an_object(node, folder):
    cards = [{"cube": "sales", "as": "figure", "layout": "#values=revenue"}]
    layout = "#" + urlencode({"cards": json.dumps(cards, separators=(",", ":"))})
    assert change_view(node, "*", "New", layout).is_success
    assert {"cube": "*", "name": "New", "layout": {"cards": cards}} in json.loads((folder / "views.json").read_text())
    assert change_view(node, "*", "New", None).is_success


def test_a_viewer_gets_a_workbook_only_of_a_card_of_limited_size(node, viewer):
    column = {"role": "measure", "type": "int64"}
    card = {"name": "Notes", "columns": [column], "heads": [["n"]], "about": {}, "aboutName": "notes"}
    path = "/embed/cubes/sales/workbook"
    assert viewer.post(path, json=card | {"rows": [{"values": [1]}]}).content.startswith(b"PK")
    assert Client(node).post(path, json=card | {"rows": []}).status_code == 401
    assert "more than 250,000" in viewer.post(path, json=card | {"rows": [{"values": [1] * 300_000}]}).text
