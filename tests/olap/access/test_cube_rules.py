"""Users of a cube with rules see a cube whose database never had the other rows, on every route."""

from __future__ import annotations

import asyncio
import json
import os
import re
from base64 import b64encode
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from io import BytesIO
from pathlib import Path
from typing import Any
from zipfile import ZipFile

import duckdb
import httpx
import pyarrow.ipc
import pytest
from websockets.sync.client import connect

from app_framework.boot import ApplicationContext
from app_framework.messaging.memory import MemoryNetwork
from app_framework.security import AccessRule, Role
from app_framework.security.access_rule import WEBSOCKET
from app_framework.security.access_rules import AccessRules
from app_framework.testing.virtual_time import until
from app_framework.web import WebApp
from tests.olap.access.ruled_shop import EU, MODEL, RULES, as_user, opened

pytestmark = pytest.mark.slow

OTHERS = "US,Boston,Zwetschge,gold,98765,900,2024-02-11\nAS,Tokio,Zwetschge,gold,43210,30,2024-05-05\n"
SECRETS = ("Boston", "Tokio", "Zwetschge", "gold", "98765", "43210", "141975", "margin", "profit", "latest", "Albers")
"""Members and numbers of rows that Ana must not read, and what is hidden from her."""
QUERY: dict[str, Any] = {"measures": ["revenue", "rows"], "levels": ["region", "city"], "totals": "all"}


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    with opened(tmp_path_factory.mktemp("all"), EU + OTHERS, MODEL + RULES).run() as context:
        yield context


@pytest.fixture(scope="module")
def truth(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    """A node that never had the rows that Ana must not read."""
    with opened(tmp_path_factory.mktemp("eu"), EU, MODEL).run() as context:
        yield context


BODIES: tuple[object, ...] = (
    QUERY,
    {"cube": "sales", **QUERY},
    [{"cube": each, **QUERY} for each in ("sales", "world")],
    {"measures": ["revenue"], "levels": ["customer"]},
    {"measures": ["margn", "all"], "levels": ["custmer"]},
    {"measures": ["x"], "define": {"x": {"max": "customer"}}},
    {"measures": ["x"], "define": {"x": {"sum": "revenue - cost"}}},
    {"measures": ["x"], "define": {"x": {"total": "revenue"}}, "where": {"region": "US"}},
    {"measures": ["revenue"], "levels": ["region"], "all-members": ["region"]},
    {"measures": ["revenue"], "where": {"city": "Boston"}},
    {"coordinates": {}},
    {"coordinates": {"region": "US"}, "columns": ["customer"]},
    {"coordinates": {"region": "EU"}, "columns": ["custmer"]},
    {"measures": ["revenue"], "levels": ["buyer"]},
    {"layout": {"columns": ["revenue"], "group_by": ["region", "city"]}},
    {"columns": ["revenue"], "group_by": ["region", "city"]},
    {"cube": "world", **QUERY},
    {"measure": "revenue", "from": {"month": 1}, "to": {"month": 3}},
    {"measure": "customers", "from": {"month": 1}, "to": {"month": 2}, "levels": ["city", "article"]},
    {"measure": "margin", "from": {"region": "EU"}, "to": {"region": "US"}},
)
ADDRESSES = ("", "?format=json", "?level=city", "?level=customer", "?measures=revenue&levels=city")


def answers(node: ApplicationContext, client: httpx.Client, *cubes: str) -> Iterator[tuple[str, httpx.Response]]:
    """Yield the responses of all routes to everything that asks for the cubes."""
    mappings = {(method, route.pattern) for route in node[WebApp].mappings for method in route.methods or ("GET",)}
    documented = node[WebApp].api.openapi()["paths"]
    mappings |= {(method.upper(), path) for path, operations in documented.items() for method in operations}
    paths = {(method, re.sub(r"{\w+(:path)?}", cube, pattern)) for method, pattern in mappings for cube in cubes}
    for method, path in sorted(paths):
        if method == WEBSOCKET or "/delete" in path:
            continue
        reads = method in {"GET", "HEAD", "OPTIONS"}
        for asked in ADDRESSES if reads else BODIES:
            answer = client.request(method, f"{path}{asked}") if reads else client.request(method, path, json=asked)
            yield f"{method} {path}{asked}" if reads else f"{method} {path} {asked}", answer
            if f"{method} {path} needs the role" in answer.text:
                break  # whatever is asked


@pytest.mark.parametrize("cube", ["sales", "world"])
def test_a_period_ends_with_the_rows_that_a_user_may_read(node: ApplicationContext, cube: str) -> None:
    for user, last in (("ben", "2024-05-05"), ("ana", "2024-03-02"), ("ben", "2024-05-05")):
        with as_user(node, user) as client:
            assert client.post(f"/studio/cubes/{cube}/period", json={}, timeout=60).json()["data"]["to"] == last


def test_no_route_shows_what_a_user_must_not_read(node: ApplicationContext) -> None:
    """Neither of a cube of this node, nor of one over the nodes of a cluster."""
    with as_user(node, "ana") as client:
        shown = set()
        for request, response in answers(node, client, "sales", "world"):
            asked = request + "\n"  # an error may repeat a name that the request contains
            leaks = [secret for secret in SECRETS if secret in response.text and secret not in asked]
            assert not leaks, (request, response.text)
            if response.is_success and "Wien" in response.text:
                shown.add(request.partition(" {")[0].partition(" [")[0].partition("?")[0])
    for cube in ("sales", "world"):
        assert {f"GET /cubes/{cube}/members", f"POST /cubes/{cube}/drillthrough"} <= shown
        assert {f"GET /cubes/{cube}/query", f"POST /cubes/{cube}/query"} <= shown
        assert f"POST /cubes/{cube}/explain-change" in shown


@pytest.mark.parametrize("accept", ["application/json", "text/csv", "application/vnd.apache.arrow.stream"])
@pytest.mark.parametrize("body", BODIES[:1] + BODIES[7:10])
@pytest.mark.parametrize("cube", ["sales", "world"])
def test_results_are_those_of_a_database_without_the_other_rows(
    node: ApplicationContext, truth: ApplicationContext, accept: str, body: Any, cube: str
) -> None:
    found = []
    for each in (node, truth):
        with as_user(each, "ana") as client:
            response = client.post(f"/cubes/{cube}/query", json=body, headers={"accept": accept})
            found.append(response.text if accept == "text/csv" else cells(response))
    assert found[0] == found[1]


def cells(response: httpx.Response) -> object:
    if response.headers["content-type"] == "application/json":
        return {key: response.json()[key] for key in ("columns", "rows", "grouping")}
    return pyarrow.ipc.open_stream(response.content).read_all().to_pylist()


def test_users_without_a_rule_meet_no_cube(node: ApplicationContext) -> None:
    """Also administrators, and everybody with a rule but without the attribute sees no rows."""
    with as_user(node, "eve") as eve, as_user(node, "zoe") as zoe:
        assert eve.get("/cubes").json()["catalogs"][0]["cubes"] == []
        refused = eve.post("/cubes/sales/query", json=QUERY)
        assert (refused.status_code, refused.json()["code"]) == (404, "UNKNOWN_CUBE")
        assert zoe.post("/cubes/sales/query", json=QUERY).json()["rows"] == [[None, None, None, 0]]


def test_users_share_no_responses(node: ApplicationContext) -> None:
    """Neither from the cache, nor by an entity tag, nor of a continuous query."""
    with as_user(node, "ben") as ben, as_user(node, "ana") as ana:
        for _ in range(2):
            everything, some = (client.post("/cubes/sales/query", json=QUERY) for client in (ben, ana))
            assert (everything.json()["rows"][-1][2], some.json()["rows"][-1][2]) == (142012, 37)
        tag = {"if-none-match": everything.headers["etag"]}
        assert ana.post("/cubes/sales/query", json=QUERY, headers=tag).status_code == 200
    assert [followed(node, name) for name in ("ben", "ana", "ben")] == [142012, 37, 142012]


def followed(node: ApplicationContext, name: str) -> int:
    url = node.addresses["http"].replace("http", "ws") + "/cubes/sales/stream"
    with connect(url, additional_headers={"authorization": basic(name)}) as socket:
        socket.send(json.dumps({"type": "register", "id": "all", "query": {"measures": ["revenue"]}}))
        message = json.loads(socket.recv(timeout=30))
    return int(message["rows"][0][0])


def basic(name: str) -> str:
    return "Basic " + b64encode(f"{name}:{name}-pass-1234".encode()).decode()


@pytest.mark.parametrize(
    ("rules", "sentence"),
    [
        ("{cube: sale, groups: [a]}", "there is no cube 'sale'. Did you mean: sales"),
        ("{cube: sales, groups: [a], hide: [margn]}", "has no measure, level or hierarchy 'margn'."),
        ("{cube: sales, groups: [a], hide: [revenue]}", "'revenue' can be computed from the column 'revenue'"),
        ("{cube: sales, groups: [a], where: {regio: EU}}", "has no level 'regio'. Did you mean: region"),
        ("{cube: sales, groups: [a], where: {region: {form: E}}}", "a filter has no key 'form'"),
        ("{cube: world, groups: [a], hide: [margin]}", "'sales' has no rules, but it has rows of query cube 'world'"),
        ("{cube: other, groups: [a], where: {region: EU}}", "cube 'sales' has no rules, but it reaches"),
    ],
)  # fmt: skip
def test_errors_in_rules_are_refused_at_the_start(tmp_path: Path, rules: str, sentence: str) -> None:
    other = "      other: {dimensions: {Region: [region]}, measures: {rows: {count: '*'}}}\n"
    model = MODEL.replace("distribution:", f"{other if 'other' in rules else ''}distribution:")
    runner = opened(tmp_path, EU, f"{model}  cube-rules: [{rules}]\n")
    assert sentence in runner.fails().description


@pytest.mark.parametrize("cube", ["sales", "world"])
def test_a_proof_has_only_rows_that_the_user_may_read(
    node: ApplicationContext, cube: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """DuckDB alone computes the share of Wien in the revenue that Ana sees."""
    query = {"measures": ["part"], "define": {"part": {"share": "revenue"}}, "levels": ["city"]}
    with as_user(node, "ana") as ana:
        found = ana.post(f"/cubes/{cube}/prove", json={**query, "coordinates": {"city": "Wien"}}).raise_for_status()
        hidden = ana.post(f"/cubes/{cube}/prove", json={"measures": ["margin"]})
    ZipFile(BytesIO(found.content)).extractall(tmp_path)
    monkeypatch.chdir(tmp_path)
    assert duckdb.sql(Path("number.sql").read_text()).fetchall() == [(30 / 37,)]
    assert sorted(duckdb.sql("SELECT revenue FROM 'rows.parquet'").fetchall()) == [(7,), (10,), (20,)]
    assert (hidden.status_code, hidden.json()["code"]) == (400, "UNKNOWN_MEASURE")


def test_rules_that_do_not_fit_or_differ_between_nodes_are_reported(tmp_path: Path) -> None:
    """In the health of the node. Each node applies its own rules, so they would be mixed silently."""
    network, store = MemoryNetwork(), {"app.data-dir": str(tmp_path / "store")}
    store["management.endpoint.health.show-details"] = "always"
    store["database.path"] = ":memory:"  # the nodes share their data folder
    wrong = MODEL + RULES.replace("{cube: world, groups: [controlling]}", "{cube: world, groups: [x], hide: [margn]}")
    first = opened(tmp_path / "a", EU, MODEL + RULES, **store).override(MemoryNetwork, network)
    second = opened(tmp_path / "b", OTHERS, wrong, **store, **{"app.name": "b"}).override(MemoryNetwork, network)

    def problems(node: ApplicationContext) -> list[str]:
        with as_user(node, "eve") as eve:
            details = eve.get("/actuator/health").json()["components"]["distribution"]["details"]
        return list(details["queryCubes"]["world"].get("problems", ()))

    with first.run(), second.run() as b:
        asyncio.run(until(lambda: len(problems(b)) == 2))
        unfit, uneven = problems(b)
        assert unfit.endswith("cube 'world' has no measure, level or hierarchy 'margn'. Did you mean: margin?")
        assert uneven.startswith("the rules of cube 'world' in security.cube-rules differ between the nodes 'b' and")


def test_documents_behind_a_restricted_cube_need_an_administrator() -> None:
    """Unless a rule of the application names them. Other databases stay readable."""
    by_cube = {"sales": ["Orders"]}
    access = [AccessRule("/databases/Orders/docs/public/**", Role.READER)]
    rules = AccessRules(access, databases=lambda cube: by_cube.get(cube, ()), restricted=["sales"])
    needs = {
        path: str(rules.needs("GET", f"/databases/{path}"))
        for path in ("Orders/docs/7", "Orders/changes", "Studio/docs/views/sales/EU", "Hr/docs/1")
    }
    assert list(needs.values()) == ["admin", "admin", "admin", "reader"], needs
    assert rules.needs("GET", "/databases/Orders/docs/public/1") is Role.READER
    assert rules.needs("POST", "/databases/Orders/query") is Role.ADMIN


def test_the_audit_log_has_who_reads_what_and_how_much(
    node: ApplicationContext, caplog: pytest.LogCaptureFixture
) -> None:
    """One line for each read, in every form, also from the cache. Members, which may be secret, are left out."""
    query = {"measures": ["revenue"], "levels": ["city"], "where": {"region": "EU"}}
    cell = {"coordinates": {"city": "Wien"}, "where": {"article": "tea"}, "columns": ["revenue"]}
    forms = ("application/json", "application/json", "text/csv", "application/vnd.apache.arrow.stream")
    with caplog.at_level("INFO", "app_framework.audit"), as_user(node, "ana") as ana:
        for accept in forms:
            ana.post("/cubes/sales/query", json=query, headers={"accept": accept}).raise_for_status()
        ana.post("/cubes/query", json=[{"cube": cube, **query} for cube in ("world", "none")]).raise_for_status()
        ana.get("/cubes/sales/members?level=region").raise_for_status()
        ana.post("/cubes/sales/explain", json=query).raise_for_status()
        for limit in (None, 1):
            ana.post("/cubes/world/drillthrough", json={**cell, "limit": limit}).raise_for_status()
        ana.post("/cubes/sales/drillthrough", json={}).raise_for_status()
        assert followed(node, "ana") == 37
        asyncio.run(until(lambda: len(caplog.messages) == 11))  # a line is written when its response has been sent
    start, facts = "read user=ana from=127.0.0.1 method=", "levels=city measures=revenue filters=region rows=2"
    assert sorted(line.removeprefix(start) for line in caplog.messages) == sorted(
        [
            *[f"POST path=/cubes/sales/query cube=sales {facts}"] * len(forms),
            f"POST path=/cubes/query cube=world {facts}",
            "POST path=/cubes/sales/explain cube=sales levels=city measures=revenue filters=region rows=0",
            "GET path=/cubes/sales/members cube=sales levels=region measures=- filters=- rows=1",
            "POST path=/cubes/world/drillthrough cube=world columns=revenue filters=city,article rows=2",
            "POST path=/cubes/world/drillthrough cube=world columns=revenue filters=city,article rows=1",
            "POST path=/cubes/sales/drillthrough cube=sales columns=* filters=- rows=3",
            "WEBSOCKET path=/cubes/sales/stream cube=sales levels=- measures=revenue filters=- rows=1",
        ]
    )


def test_the_audit_log_is_stored_in_a_file_for_each_day(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """Each read has one line, however long it is. Files are deleted when they are too old, also after a pause."""
    folder, day = tmp_path / "data" / "audit", timedelta(days=1)
    now = datetime.now(UTC)
    names = {age: f"audit.log.{(now - age * day).date()}" for age in range(1, 5)}
    folder.mkdir(parents=True)
    for age in (2, 3, 4):
        (folder / names[age]).write_text("old\n")
    (folder / "audit.log").write_text("of yesterday\n")
    os.utime(folder / "audit.log", ((now - day).timestamp(), (now - day).timestamp()))
    kept = {"management.audit.keep": "3d", "app.data-dir": str(tmp_path / "data")}
    levels = ["region", "city", "article", "year"]
    with (
        caplog.at_level("INFO", "app_framework.audit"),
        opened(tmp_path / "node", EU, MODEL + RULES, **kept).run() as node,
        as_user(node, "ana") as ana,
    ):
        ana.post("/cubes/sales/query", json={"measures": ["revenue", "rows", "customers"], "levels": levels})
        ana.post("/cubes/sales/query", json={"measures": ["rows"]}, headers={"x-request-id": "r" * 128})
    assert {each.name for each in folder.iterdir()} == {"audit.log", names[1], names[2], names[3]}
    assert (folder / names[1]).read_text() == "of yesterday\n"
    first, second = (folder / "audit.log").read_text().splitlines()
    assert "levels=region,city,article,year measures=revenue,rows,customers filters=- rows=2" in first
    assert second.endswith(f"measures=rows filters=- rows=1 [request_id={'r' * 128}]")
    failure = opened(tmp_path / "node", EU, MODEL, **{"management.audit.keep": "36h"}).fails()
    assert "must be a number of days" in failure.description
