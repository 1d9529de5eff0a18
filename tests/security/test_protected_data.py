"""A cube, table or branch with an access rule is protected on every route, also on those that are added later."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import httpx
import pytest
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect

from app_framework.boot import ApplicationContext
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.security import Role
from app_framework.security.access_rule import WEBSOCKET
from app_framework.security.access_rules import AccessRules
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.studio.autoconfigure import StudioAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web import WebApp
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.examples import sample

pytestmark = pytest.mark.slow

USERS = {"ana": "reader", "wim": "writer", "adm": "admin"}
PAY = 987654321
SECRETS = (str(PAY), "pay_total", "Zwetschge")
"""A number, a measure and a member that only the protected cube has."""

MODEL = """
database:
  tables:
    payroll: {source: {csv: payroll.csv}}
    shops: {source: {csv: shops.csv}}
schemas:
  Firm:
    base: payroll
    cubes:
      salaries: {dimensions: {Person: [person]}, measures: {pay_total: {sum: pay}}}
  Trade:
    base: shops
    cubes:
      shops: {dimensions: {Shop: [shop]}, measures: {sold: {sum: sold}}}
security:
  access-rules:
    - {path: "/cubes/salaries/**", role: admin}
    - {path: "/database/tables/payroll/**", role: admin}
    - {path: "/database/branches/plan/**", role: admin}
    - {path: "/actuator/aggregates/**", role: reader}
    - {path: "/actuator/cubes", methods: [GET], role: reader}
"""

QUERY = {"measures": ["pay_total"], "levels": ["person"]}
BODIES: tuple[object, ...] = (
    QUERY,
    {"cube": "salaries", **QUERY},
    [{"cube": "salaries", **QUERY}],
    {"coordinates": {}},
    {"columns": ["pay_total"], "group_by": ["person"]},
    {"where": {}},
    [{"person": "Zacharias", "pay": 1}],
)
"""Whatever a route may take that asks for the cube, or changes its table."""

ADDRESSES = ("", "?format=json", "?level=person", "?measures=pay_total&levels=person&cube=salaries")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    """A node that listens, with a cube and a table for admins only, and others for everybody."""
    folder: Path = tmp_path_factory.mktemp("firm")
    (folder / "payroll.csv").write_text(f"person,pay\nZwetschge,{PAY}\n")
    (folder / "shops.csv").write_text("shop,sold\nNorth,1\nSouth,2\n")
    (folder / "application.yml").write_text(MODEL)
    users = {f"security.users.{name}": {"password": f"{name}-pass-1234", "roles": [USERS[name]]} for name in USERS}
    auto = [
        WebAutoConfiguration,
        StudioAutoConfiguration,
        OlapAutoConfiguration,
        DatabaseAutoConfiguration,
        SecurityAutoConfiguration,
    ]
    properties = {"server.port": 0, "management.endpoints.web.exposure.include": "*", **users}
    with ContextRunner(auto).directory(folder).properties(properties).run() as context:
        yield context


def as_user(node: ApplicationContext, name: str | None) -> httpx.Client:
    """Return a client of a user, or of nobody."""
    return httpx.Client(base_url=node.addresses["http"], auth=(name, f"{name}-pass-1234") if name else None)


def routes(node: ApplicationContext) -> Iterator[tuple[str, str]]:
    """Yield each method and path of the route table and of the API documentation, with protected names in the paths."""
    found = {(method, route.pattern) for route in node[WebApp].mappings for method in route.methods or ("GET",)}
    documented = node[WebApp].api.openapi()["paths"]
    found |= {(method.upper(), path) for path, operations in documented.items() for method in operations}
    for method, pattern in sorted(found):
        path = re.sub(r"{table(:path)?}", "payroll", pattern)
        yield method, re.sub(r"{\w+(:path)?}", "salaries", path)


def answers(client: httpx.Client, method: str, path: str) -> Iterator[httpx.Response]:
    """Yield what a route returns for everything that asks for the protected cube."""
    reads = method in {"GET", "HEAD", "OPTIONS"}
    for asked in ADDRESSES if reads else BODIES:
        answer = client.request(method, f"{path}{asked}") if reads else client.request(method, path, json=asked)
        yield answer
        if f"{method} {path} needs the role" in answer.text:
            return  # whatever is asked


@pytest.mark.parametrize("name", [None, "ana", "wim"])
def test_no_route_shows_a_protected_cube(node: ApplicationContext, name: str | None) -> None:
    """Neither to an anonymous user nor to a user without the role, however it is asked for."""
    with as_user(node, name) as client:
        for method, path in routes(node):
            if method == WEBSOCKET:
                assert opened(node, path, name) in {401, 403}, path
                continue
            for answer in answers(client, method, path):
                leaks = [secret for secret in SECRETS if secret in answer.text]
                assert not leaks, f"{method} {path} shows {leaks} to {name}"
    with as_user(node, "adm") as client:
        assert client.post("/cubes/salaries/query", json=QUERY).json()["rows"] == [["Zwetschge", PAY]]


def test_the_walk_would_find_the_cube(node: ApplicationContext) -> None:
    """An admin is shown it on each route that returns data about cubes: what is asked there asks for it."""
    shown = set()
    with as_user(node, "adm") as client:
        for method, path in routes(node):
            if method == WEBSOCKET:
                assert opened(node, path, "adm") == 101, path
                continue
            told = answers(client, method, path) if AccessRules().needs(method, path) is Role.READER else ()
            if any(secret in answer.text for answer in told for secret in SECRETS):
                shown.add(f"{method} {path}")
    assert shown >= {
        "GET /cubes",
        "GET /cubes/salaries",
        "GET /cubes/salaries/members",
        "GET /studio",
        "GET /studio/cubes/salaries",
        "POST /cubes/explain",
        "POST /cubes/query",
        "POST /cubes/salaries/drillthrough",
        "POST /cubes/salaries/explain",
        "POST /cubes/salaries/query",
    }


def opened(node: ApplicationContext, path: str, name: str | None) -> int:
    """Return the response status of the request for a WebSocket."""
    request = httpx.Request("GET", "http://x")
    if name:
        request = next(httpx.BasicAuth(name, f"{name}-pass-1234").auth_flow(request))
    headers = {"Authorization": request.headers["authorization"]} if name else {}
    try:
        with connect(node.addresses["http"].replace("http", "ws") + path, additional_headers=headers, proxy=None):
            return 101
    except InvalidStatus as refused:
        return refused.response.status_code


def test_a_batch_handles_each_query_by_itself(node: ApplicationContext) -> None:
    """The problem of the refused one stands in its place, and says what the cube's own address says."""
    with as_user(node, "ana") as client:
        shops = {"cube": "shops", "measures": ["sold"]}
        first, refused, last = client.post("/cubes/query", json=[shops, {"cube": "salaries", **QUERY}, shops]).json()
        alone = client.post("/cubes/salaries/query", json=QUERY)
    assert first["rows"] == last["rows"] == [[3]]
    assert (alone.status_code, refused) == (403, alone.json())
    assert refused["detail"] == "POST /cubes/salaries/query needs the role 'admin', and 'ana' has reader"


def test_lists_have_the_cubes_that_a_user_may_look_at(node: ApplicationContext) -> None:
    """Discovery, the Studio's pages and the actuator."""

    def listed(name: str) -> list[list[str]]:
        with as_user(node, name) as client:
            catalogs = client.get("/cubes").json()["catalogs"]
            studio = client.get("/studio?format=json").json()["sections"]
            pivots = client.get("/studio/cubes?format=json").json()["cubes"]
            return [
                [cube["name"] for catalog in catalogs for cube in catalog["cubes"]],
                [item["name"] for section in studio if section["title"] == "Cubes" for item in section["items"]],
                [cube["name"] for cube in pivots],
                [*client.get("/actuator/cubes").json()["cubes"]],
                [*client.get("/actuator/aggregates").json()["cubes"]],
            ]

    assert listed("ana") == [["shops"]] * 5
    assert listed("adm") == [["salaries", "shops"]] * 5


@pytest.mark.parametrize(
    "path",
    [
        "/cubes/%73alaries/query",
        "/cubes/salaries/query/",
        "/cubes//salaries/query",
        "//cubes/salaries/query",
        "/cubes/SALARIES/query",
        "/cubes/shops/../salaries/query",
        "/cubes/shops/%2e%2e/salaries/query",
        "/cubes/salaries%2Fquery",
        "/cubes/salaries/query%0A",
        "/cubes/salaries;x=1/query",
    ],
)
def test_no_spelling_of_its_address_opens_a_cube(node: ApplicationContext, path: str) -> None:
    """Each leads to the same endpoint, or nowhere."""
    with as_user(node, "ana") as client:
        url = httpx.URL(node.addresses["http"]).copy_with(raw_path=path.encode())
        answer = client.post(url, json=QUERY, follow_redirects=True)
    assert answer.status_code in {403, 404, 405}, answer.text


SPELLINGS: Mapping[str, Callable[[str], str]] = {
    "encoded": lambda path: re.sub(r"/(\w)", lambda step: f"/%{ord(step[1]):02x}", path),
    "with doubled slashes": lambda path: path.replace("/", "//"),
    "after a slash": lambda path: f"/{path}",
    "in capitals": str.upper,
    "with a slash at the end": lambda path: f"{path}/",
}


@pytest.mark.parametrize("name", sample(1, [None, "ana", "wim"]))
def test_a_refused_route_is_refused_in_every_spelling(node: ApplicationContext, name: str | None) -> None:
    """A router that takes a path for another one than the rules of access do would respond here."""
    refused = 0
    with as_user(node, name) as client:
        for method, path in routes(node):
            if method == WEBSOCKET or client.request(method, path, json={}).status_code not in {401, 403}:
                continue
            refused += 1
            for spelling, spelled in SPELLINGS.items():
                url = httpx.URL(node.addresses["http"]).copy_with(raw_path=spelled(path).encode())
                answer = client.request(method, url, json={}, follow_redirects=True)
                assert answer.status_code in {401, 403, 404, 405}, f"{method} {path} {spelling}: {answer.text}"
    assert refused > 20


def test_a_protected_branch_is_one_wherever_it_is_named(node: ApplicationContext) -> None:
    """In queries, in lists of members and where rows are put in."""
    with as_user(node, "adm") as client:
        client.post("/database/branches", json={"name": "plan"}).raise_for_status()
        assert client.post("/cubes/shops/query", json={"measures": ["sold"], "branch": "plan"}).status_code == 200
    query: dict[str, Any] = {"measures": ["sold"], "branch": "plan"}
    with as_user(node, "wim") as client:
        refused = [
            client.post("/cubes/shops/query", json=query),
            client.post("/cubes/shops/explain", json=query),
            client.post("/cubes/shops/drillthrough", json={"coordinates": {}, "branch": "plan"}),
            client.get("/cubes/shops/members?level=shop&branch=plan"),
            client.post("/database/tables/shops/rows?branch=plan", json=[{"shop": "East", "sold": 1}]),
            client.post("/database/tables/shops/delete?branch=plan", json={"where": {}}),
            client.delete("/database/branches/plan"),
        ]
        (told,) = client.post("/cubes/query", json=[{"cube": "shops", **query}]).json()
    assert [answer.status_code for answer in refused] == [403] * len(refused)
    assert told["needs"] == "admin"


def test_the_response_to_an_anonymous_user_names_the_role_that_a_route_needs(node: ApplicationContext) -> None:
    """401 says what to log in for."""
    with as_user(node, None) as client:
        told = client.post("/cubes/query", content=json.dumps([])).json()
    assert told["needs"] == "reader"
    assert told["detail"].startswith("no credentials: POST /cubes/query needs the role 'reader'")
