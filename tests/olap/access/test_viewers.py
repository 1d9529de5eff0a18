"""Everything is closed to a viewer until a list opens it: routes, cubes, fields of queries, and columns."""

import json
import re
from dataclasses import fields

import psycopg
import pytest
from websockets.sync.client import connect

from app_framework.olap import CubeQuery, Drillthrough
from app_framework.security import Principal
from app_framework.security.access_rule import WEBSOCKET
from app_framework.security.viewer_routes import VIEWER_ROUTES
from app_framework.testing import Client
from app_framework.web import WebApp
from tests.olap.access.viewer_shop import ALP, MODEL, connect_as, prepare

WITH_ROWS = ("sales", "lean", "world", "sold")
KINDS = (*WITH_ROWS, "whole")
CARELESS = "  access-rules: [{path: /**, role: anyone, for: node}]\n"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    runner = prepare(tmp_path_factory.mktemp("shops"), MODEL + CARELESS)
    with runner.properties({"sql-endpoint.port": 0, "management.endpoints.web.exposure.include": "*"}).run() as context:
        yield context


@pytest.fixture(scope="module")
def send(node):
    with connect_as(node, "alp") as client:

        def request(path, body=None, user="alp", method=None):
            headers = {"Authorization": f"Bearer {user}"}
            return client.request(method or ("GET" if body is None else "POST"), path, json=body, headers=headers)

        yield request


@pytest.mark.promise
def test_a_viewer_reaches_only_the_listed_routes_whatever_access_rules_open(node, send):
    declared = node[WebApp].settings.access_rules.protected.declarations.routes
    routes = [*declared, ("GET", "/actuator/health"), ("GET", "/actuator/env"), ("GET", "/cubes/{cube}/new")]
    reached = set()
    for method, template in (route for route in routes if route[0] != WEBSOCKET):
        path = re.sub(r"{[^}]*}", "1", template.replace("{cube}", "sales"))
        response = send(path, None if method == "GET" else {}, method=method)
        if response.status_code != 403 or "closed to viewers" not in response.text:
            reached.add((method, template))
    assert len(routes) > 100
    assert {route for route in reached if not route[1].startswith("/embed/")} == {
        *(("GET", "/cubes"), ("POST", "/cubes/query"), ("GET", "/cubes/{cube}"), ("GET", "/cubes/{cube}/members")),
        *(("GET", "/cubes/{cube}/query"), ("POST", "/cubes/{cube}/query"), ("POST", "/cubes/{cube}/drillthrough")),
    }
    assert reached <= VIEWER_ROUTES


@pytest.mark.promise
def test_a_viewer_gets_neither_a_session_nor_sql(node, send):
    with connect_as(node, "alp") as client:
        del client.headers["Authorization"]
        response = client.post("/login", data={"name": "ana", "password": "right"})
    assert "why=wrong" in response.headers["location"]
    assert not response.cookies
    with pytest.raises(psycopg.OperationalError, match="closed to viewers"):
        psycopg.connect(node.addresses["postgresql"], user="ana", password="alp")


@pytest.mark.promise
def test_only_cubes_exist_whose_rule_names_a_group_of_the_viewer(send):
    def list_cubes(user):
        return {cube["name"] for catalog in send("/cubes", user=user).json()["catalogs"] for cube in catalog["cubes"]}

    assert list_cubes("reader") - list_cubes("alp") == {"people", "towns"}
    for cube in ("people", "towns", "unfiltered", "peopel"):
        response = send(f"/cubes/{cube}/query", {"measures": ["heads"]})
        assert response.status_code == 404
        assert "people" not in response.text.replace(cube, "")


VALUES = {
    "measures": ["revenue"], "levels": ["product"], "where": {"product": "Tea"}, "any": [{"product": "Tea"}],
    "having": {"revenue": {"above": 1}}, "define": {"x": {"expression": "upper(product)"}}, "totals": "grand",
    "all_members": ["product"], "order": [{"by": "revenue"}], "top": {"count": 1, "per": ["product"]}, "limit": 1,
    "offset": 1, "version": 1, "min_version": {}, "timeout": "24h", "time_zone": "Asia/Tokyo",
    "unavailable": "partial", "branch": "plan", "fresh": True, "coordinates": {"product": "Tea"}, "columns": ["id"],
}  # fmt: skip


@pytest.mark.promise
@pytest.mark.parametrize(("route", "kind"), [("query", CubeQuery), ("drillthrough", Drillthrough)])
def test_every_field_of_a_request_is_open_or_refused(send, route, kind):
    """A new field needs a value here, and is refused until `OPEN_FIELDS` has it."""
    send("/database/branches", {"name": "plan"}, "root")
    base = {"measures": ["revenue"], "levels": ["product", "year"]} if kind is CubeQuery else {}
    values = VALUES | ({} if base else {"order": [{"by": "total"}]})
    values["version"] = max(send("/cubes/sales/query", {"measures": ["revenue"]}).json()["versions"].values())
    refused = set()
    for name in (part.name for part in fields(kind) if part.init):
        body = base | {name.replace("_", "-"): values[name]}
        assert send(f"/cubes/sales/{route}", body, "reader").status_code == 200, name
        response = send(f"/cubes/sales/{route}", body)
        assert response.status_code in (200, 403), response.text
        assert "Gold" not in response.text
        refused |= {name} if response.status_code == 403 else set()
    assert refused == {"branch", "fresh"}


CLOSED = (
    *({kind: "cost"} for kind in ("sum", "max", "mean", "count", "count_distinct", "unknown")),
    *({"formula": text} for text in ("sum(cost)", "1 + MAX (cost)", "avg(max(cost) per product)", "count(note)")),
    *({"expression": text} for text in ("row.revenue", '"row.revenue"', '"row" . revenue', "row/*a*/.revenue")),
    {"count": "*", "each": "product"},
    {"sum": "cots", "formula": "revenue"},
    {"lookup": "staff.person", "by": {"person": "shop"}},
)
OPEN = ({"count": "*"}, {"formula": "revenue / count(*)"}, {"share": "revenue"}, {"formula": "2 * revenue"})


@pytest.mark.promise
@pytest.mark.parametrize("cube", KINDS)
def test_definitions_use_only_declared_names(send, cube):
    for body in CLOSED:
        query = {"measures": ["revenue"], "define": {"x": body}}
        assert send(f"/cubes/{cube}/query", query).status_code == 403, body
        assert send(f"/cubes/{cube}/query", query | {"limit": "wrong"}).status_code == 403, body
        assert send("/cubes/query", [{"cube": cube, **query}]).json()[0]["code"] == "FORBIDDEN"
        if cube in WITH_ROWS:
            assert send(f"/cubes/{cube}/drillthrough", {"define": {"x": body}}).status_code == 403, body
    for body in OPEN:
        response = send(f"/cubes/{cube}/query", {"measures": ["x"], "levels": ["shop"], "define": {"x": body}})
        assert [row[0] for row in response.json()["rows"]] == ["alp"], body


@pytest.mark.parametrize("cube", KINDS)
@pytest.mark.parametrize("body", [{"formula": "{}"}, {"expression": "{}"}, {"share": "{}"}])
def test_a_column_is_as_unknown_as_a_name_that_does_not_exist(send, cube, body):
    def describe(name):
        define = {"x": {key: text.format(name) for key, text in body.items()}}
        return send(f"/cubes/{cube}/query", {"measures": ["revenue"], "define": define}).text.replace(name, "NAME")

    assert describe("cost") == describe("qqqq") == describe("note")
    assert '"status":400' in describe("cost")


@pytest.mark.promise
@pytest.mark.parametrize("cube", WITH_ROWS)
def test_rows_have_only_the_listed_columns(send, cube):
    path = f"/cubes/{cube}/drillthrough"
    result = send(path, {"order": [{"by": "id", "descending": True}]}).json()
    assert [column["name"] for column in result["columns"]] == ["id", "created", "total"]
    assert [(row[0], row[2]) for row in result["rows"]] == [(2, 20), (1, 10)]
    for name in ("cost", "note", "Product.Product.product", "#share of revenue", '"cost"'):
        assert send(path, {"columns": [name]}).status_code == 403
        assert send(path, {"order": [{"by": name}]}).status_code == 403
    assert send(path, {"where": {"cost": 4}}).status_code == 400


def test_rows_need_columns_in_every_rule_that_adds_some(send):
    assert "no `columns`" in send("/cubes/totals/drillthrough", {}).text
    assert "no `columns`" in send("/cubes/whole/drillthrough", {}).text
    assert sorted(send("/cubes/sales/drillthrough", {}, "both").json()["rows"]) == [[1], [2]]
    assert "private" in send("/cubes/sales/drillthrough", {}, "root").text


def test_a_result_that_a_reader_has_cached_is_still_refused(send):
    query = {"measures": ["x"], "define": {"x": {"sum": "cost"}}}
    assert send("/cubes/sales/query", query, "root").json()["rows"] == [[16]]
    assert send("/cubes/sales/query", query).status_code == 403


@pytest.mark.promise
@pytest.mark.parametrize("cube", WITH_ROWS)
def test_the_listed_columns_bind_a_reader_too(send, cube):
    path = f"/cubes/{cube}/drillthrough"
    assert [column["name"] for column in send(path, {}, "reader").json()["columns"]] == ["id", "created", "total"]
    for name in ("cost", "note", "Product.Product.product", "#share of margin"):
        assert send(path, {"columns": [name]}, "reader").status_code == 403
        assert send(path, {"order": [{"by": name}]}, "reader").status_code == 403
    assert send(path, {"columns": ["note"], "coordinates": {"@branch": "master"}}, "reader").status_code == 403
    for body in ({"max": "note"}, {"formula": "1 + max(cost)"}, {"sum": "total - cost"}, {"expression": "row.margin"}):
        query = {"measures": ["revenue"], "define": {"x": body}}
        assert send(f"/cubes/{cube}/query", query, "reader").status_code == 403, body
        assert send(f"/cubes/{cube}/query", query | {"levels": ["@branch"]}, "reader").status_code == 403, body
        batch = send("/cubes/query", [{"cube": cube, **query}] * 2, "reader").json()
        assert [result["code"] for result in batch] == ["FORBIDDEN"] * 2
    listed = {"measures": ["x"], "define": {"x": {"max": "total"}}}
    if cube != "world":  # a query cube with `hide` has no columns for definitions
        assert send(f"/cubes/{cube}/query", listed, "reader").json()["rows"] == [[20]]


def test_proofs_and_single_rows_in_sql_have_only_listed_columns(node, send):
    assert send("/cubes/sales/prove", {"measures": ["margin"]}, "root").status_code == 200
    assert "Your cube rules list id" in send("/cubes/sales/prove", {"measures": ["margin"]}, "reader").json()["detail"]
    with psycopg.connect(node.addresses["postgresql"], user="rea", password="reader", autocommit=True) as connection:
        rows = connection.execute("SELECT year, revenue, margin FROM sales").fetchall()
        assert sorted(rows) == [(2025, 10, None), (2025, 20, None)]
        with pytest.raises(psycopg.Error, match="Your cube rules list id, created, total"):
            connection.execute("SELECT product, revenue FROM sales")


def test_the_rules_of_a_viewer_are_explained(send):
    path = "/cubes/sales/rules?viewer=true&groups="
    both = send(f"{path}customer&groups=partner&attributes=shop=alp", user="root").json()
    assert (both["rows"], both["columns"]) == ([{"shop": ["alp"]}, {"shop": {"all of": ["bay", ["alp"]]}}], ["id"])
    refused = send(f"{path}staff", user="root").json()
    assert (refused["rows"], "where: all" in refused["reason"]) == (None, True)
    assert "no `where`" in refused["rules"][0]["meaning"]
    assert send(f"{path}*", user="root").status_code == 400


def test_only_master_exists(send):
    send("/database/branches", {"name": "plan"}, "root")
    assert send("/cubes/sales/members?level=@branch", user="reader").json()["members"] == ["master", "plan"]
    for path in ("members?level=@branch", "members?level=shop&branch=plan", "query?measures=revenue&levels=@branch"):
        assert send(f"/cubes/sales/{path}").status_code == 403
    assert send("/cubes/sales/members?level=date&branch=plan", user="west").status_code == 403


@pytest.mark.slow
@pytest.mark.parametrize("cube", KINDS)
def test_the_time_zone_of_a_viewer_is_the_default(send, cube):
    query = {"measures": ["revenue"], "levels": ["date"], "having": {"revenue": {"above": 0}}}
    assert send(f"/cubes/{cube}/query", query).json()["rows"] == [["2025-03-01", 30]]
    in_west = [["2025-02-28", 10], ["2025-03-01", 20]]
    assert send(f"/cubes/{cube}/query", query, "west").json()["rows"] == in_west
    assert [result["rows"] for result in send("/cubes/query", [{"cube": cube, **query}] * 2, "west").json()] == [
        in_west
    ] * 2
    assert send(f"/cubes/{cube}/query", query | {"time-zone": "UTC"}, "west").json()["rows"] == [["2025-03-01", 30]]
    assert send(f"/cubes/{cube}/members?level=month", user="west").json()["members"] == [2, 3]
    assert send(f"/cubes/{cube}", user="west").json()["time_zone"] == "America/Los_Angeles"
    if cube in WITH_ROWS:
        rows = send(f"/cubes/{cube}/drillthrough", {"coordinates": {"month": 2}}, "west").json()["rows"]
        assert rows == [[1, "2025-02-28T18:00:00-08:00", 10]]


def test_a_followed_query_has_the_same_rights(node):
    url = node.addresses["http"].replace("http", "ws") + "/cubes/sales/stream"
    with connect(url, additional_headers={"Authorization": "Bearer west"}) as socket:

        def register(**query):
            socket.send(json.dumps({"type": "register", "id": "a", "query": {"measures": ["revenue"], **query}}))
            return json.loads(socket.recv(timeout=60))

        assert register(define={"x": {"sum": "cost"}})["problem"]["code"] == "FORBIDDEN"
        assert register(levels=["month"])["rows"] == [[2, 10], [3, 20]]


@pytest.mark.promise
@pytest.mark.parametrize("work", ["query", "cube", "batch", "rows", "explain", "delete"])
def test_the_cubes_of_a_handler_are_closed_in_the_same_way(send, work):
    assert send("/own/revenue").json() == [[30]]
    assert send(f"/own/{work}", user="both").status_code == 403


def test_a_batch_has_at_most_ten_queries(send):
    query = {"cube": "sales", "measures": ["revenue"]}
    assert send("/cubes/query", [query] * 10).status_code == 200
    assert send("/cubes/query", [query] * 11).status_code == 413


@pytest.mark.slow
def test_an_access_rule_can_demand_more(tmp_path):
    rules = "  access-rules: [{path: /cubes/lean/**, role: reader}, {path: /cubes/totals/**, groups: partner}]\n"
    with prepare(tmp_path, MODEL + rules).run() as context, Client(context, token="alp") as client:
        batch = [{"cube": cube, "measures": ["revenue"]} for cube in ("sales", "lean", "totals")]
        assert [result.get("code") for result in client.post("/cubes/query", json=batch).json()] == [
            None,
            *["FORBIDDEN"] * 2,
        ]
        assert "requires the role 'reader'" in client.get("/cubes/lean").text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "error"),
    [
        ("{cube: sales, groups: a, columns: [totl]}", "total"),
        ("{cube: sales, groups: a, columns: [cost], hide: margin}", "only hidden names read"),
        ("{cube: sales, groups: a, columns: [product], hide: product}", "only hidden names read"),
        ("{cube: whole, groups: a, columns: [id]}", "write rules for 'seen'"),
        ("{cube: whole, groups: a, where: {nothing: 1}}", "write {cube: seen, groups: [a], where: all}"),
        ("{cube: sales, groups: a, where: everything}", "or `all` if the rule gives all rows"),
        (
            "{cube: whole, groups: a, where: *own, hide: margin}\n    - {cube: sold, groups: a, columns: [cost]}",
            "hidden",
        ),
    ],
)
def test_the_start_checks_the_columns(tmp_path, rule, error):
    assert error in prepare(tmp_path, f"{MODEL}    - {rule}\n").fails().description


@pytest.mark.promise
@pytest.mark.parametrize(
    "wrong",
    [
        *({"tenant": tenant} for tenant in ("", None)),
        *({"groups": groups} for groups in ([], ["*"], "customer", [None])),
        *({"attributes": {"shop": values}} for values in ("alp", 7, None, [None], [{"not": []}])),
        {"time_zone": "Mars/Olympus"},
    ],
)
def test_a_viewer_is_not_made_from_values_that_could_mean_other_rows(wrong):
    with pytest.raises(ValueError, match=r"viewer|time zone"):
        Principal.viewer("ana", **{**ALP, **wrong})
