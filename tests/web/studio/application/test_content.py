"""The Application pages show what the actuator would show to the same user."""

import ast
import importlib
import logging
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from fastapi import APIRouter, FastAPI

from app_framework import Lazy, component, scheduled
from app_framework.boot import on_property
from app_framework.testing import Client, ContextRunner
from app_framework.web import Autowired, requires
from app_framework.web.serving.guard import PREFIX_HEADER
from app_framework.web.studio.application.section import BASE, PAGES

OPEN = {"management.endpoints.web.exposure.include": "*", "management.endpoint.env.show-values": "always"}
USERS = {
    "security.tokens.admin": {"token": "a" * 40, "roles": ["admin"]},
    "security.tokens.reader": {"token": "r" * 40, "roles": ["reader"], "groups": ["all"]},
    "security.tokens.some": {"token": "s" * 40, "roles": ["reader"], "groups": ["some"]},
}
CUBE = """
database.tables.sales.columns: {region: varchar}
schemas.Shop: {base: sales, cubes: {sales: {auto: true}}}
security.cube-rules: [{cube: sales, groups: [all]}, {cube: sales, groups: [some], where: {region: [EU]}}]
"""
ENDPOINTS = "beans conditions env health info loggers logs mappings metrics scheduledtasks startup tasks"


@contextmanager
def connect(runner: ContextRunner) -> Iterator[Client]:
    with runner.run() as context, Client(context) as client:
        client.headers["Authorization"] = f"Bearer {'a' * 40}"
        yield client


def read(client: Client, page: str, /, **query: object) -> Any:
    """Return the content of a page, after checking that it can be rendered."""
    path = f"{BASE}/{page}".rstrip("/")
    client.get(path, params=query).raise_for_status()
    return client.get(path, params={**query, "format": "json"}).json()


def list_refusals(client: Client) -> dict[str, str]:
    pages = [read(client, page.url[len(BASE) + 1 :]) for page in PAGES]
    return {endpoint: text for page in pages for endpoint, text in page["refusals"].items()}


def test_by_default_only_the_status_is_shown(web: ContextRunner) -> None:
    with connect(web) as client:
        assert list_refusals(client).keys() == {*ENDPOINTS.split()} - {"health"}
        assert "management.endpoints.web.exposure.include" in client.get(f"{BASE}/components").text
        assert "health.show-details" in client.get(BASE).text
        assert "diskSpace" not in client.get(BASE).text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("key", "value", "page"),
    [
        ("endpoints.web.exposure.exclude", "beans", "components"),
        ("endpoint.logs.access", "none", "logs"),
        ("endpoints.access.default", "none", "tasks"),
        ("endpoints.access.max-permitted", "read-only", "logs"),
        ("endpoint.env.show-values", "never", "configuration"),
    ],
)
def test_a_page_names_the_setting_that_closes_it(web: ContextRunner, key: str, value: str, page: str) -> None:
    with connect(web.properties({**OPEN, f"management.{key}": value, "info.motto": "canary"})) as client:
        text = client.get(f"{BASE}/{page}").text
        assert f"<code>management.{key}</code>" in text
        assert "canary" not in text


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/**", "/studio/**", "/actuator/*", "/actuator/logs", "/actuator/env"])
def test_a_page_refuses_whom_its_endpoint_refuses(web: ContextRunner, path: str) -> None:
    rules = [{"path": "/actuator/info", "groups": ["all"]}, {"path": path, "role": "reader", "for": "node"}]
    with connect(web.installed().yaml(CUBE).properties({**OPEN, **USERS, "security.access-rules": rules})) as client:
        for letter, has_logs in (("a", True), ("r", path == "/actuator/logs"), ("s", False)):
            client.headers["Authorization"] = f"Bearer {letter * 40}"
            paths = [*ENDPOINTS.split(), "metrics/process.uptime"]
            refused = {each.partition("/")[0] for each in paths if client.get(f"/actuator/{each}").status_code == 403}
            assert list_refusals(client).keys() == refused
            assert ("logs" not in refused) == has_logs


@pytest.mark.slow
def test_configuration_has_the_value_that_applies_and_no_secret(web: ContextRunner, tmp_path: Path) -> None:
    (tmp_path / "application.yml").write_text("info:\n  hosts: [a, b, c]\n  password: first-canary\n  old: {a: 1}")
    (tmp_path / "application-dev.yml").write_text("info:\n  hosts: ['${HOST}']\n  password: ${PW}\n  old: 2")
    runner = web.directory(tmp_path).profiles("dev").environ({"HOST": "z", "PW": "second-canary"})
    with connect(runner.properties(OPEN)) as client:
        hosts, old, password = read(client, "configuration", search="application.yml")["rows"]
        assert (hosts["value"], hosts["written"], hosts["origin"]) == (["z"], ["${HOST}"], "application-dev.yml:2:10")
        assert [each["value"] for each in hosts["overrides"]] == [["a", "b", "c"]]
        assert (old["value"], password["value"]) == (2, "******")
        assert "canary" not in client.get(f"{BASE}/configuration").text
        assert read(client, "configuration", search="canary")["total"] == 0
        assert read(client, "configuration", search="server.port")["rows"][-1]["value"] == 8080


@pytest.mark.slow
def test_a_decision_names_the_change_that_reverses_it(web: ContextRunner) -> None:
    with connect(web.properties(OPEN).exclude("backup")) as client:
        for name, remedy in {
            "backup": "Remove `backup` from `app.autoconfigure.exclude`",
            "company-login": "Configure security.oidc",
            "login": "security.users",
            "nats": "pip install",
            "web.api_section": "Set `server.docs` to `false`",
        }.items():
            assert remedy in " ".join(read(client, "auto-configuration", search=name)["rows"][0]["remedies"])


def test_the_overview_counts_the_requests_of_the_application(web: ContextRunner) -> None:
    router = APIRouter()
    router.get("/assets")(lambda: 1 / 0)
    with connect(web.sources(router).properties(OPEN)) as client:
        for path in ("/assets", "/assets", "/nothing", "/studio/status", "/assets/studio.css"):
            client.get(path)
        requests = read(client, "")["requests"]
        assert (requests["count"], requests["clientErrors"], requests["serverErrors"]) == (3, 1, 2)


@component
class Prices: ...


@component
class Basket:
    def __init__(self, prices: Lazy[Prices]) -> None: ...


@component
class Audit:
    @scheduled(every="1h")
    def check(self, prices: Prices) -> None: ...


@pytest.mark.slow
def test_the_users_of_a_component_and_the_callers_of_a_route(web: ContextRunner) -> None:
    api, inner = FastAPI(openapi_url=None), FastAPI(openapi_url=None)
    api.mount("/v2", inner)

    async def handle(prices: Autowired[Prices]) -> None: ...

    api.get("/open")(handle)
    api.post("/prices")(handle)
    inner.put("/prices/{name:path}", dependencies=[requires("sales", "board")])(handle)
    rules = [{"path": "/open", "role": "anyone"}, {"path": "/prices", "groups": ["staff"]}]
    runner = web.sources(Prices, Basket, Audit, api).properties({**OPEN, **USERS, "security.access-rules": rules})
    with connect(runner) as client:
        assert [each["name"] for each in read(client, "components", show="own", search="content")["rows"]] == [
            "audit",
            "basket",
            "prices",
        ]
        prices = read(client, "components", name="prices")
        assert [each["name"] for each in prices["usedBy"]] == ["audit", "basket"]
        assert [each.rpartition(".")[2] for each in prices["component"]["handlers"]] == ["handle"]
        assert client.get(f"{BASE}/components?name=price").status_code == 404
        callers = {each["path"]: each["callers"] for each in read(client, "routes")["rows"]}
        assert [callers[each] for each in ("/open", "/prices", "/v2/prices/{name}", "/actuator/logs")] == [
            "anyone",
            "role writer, and group staff",
            "group board or sales",
            "role admin",
        ]


@pytest.mark.slow
def test_two_thousand_components_in_one_file(
    web: ContextRunner, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    parts = (f"class Part{n:04}:\n    def __init__(self, hub: Hub): ...\n" for n in range(2000))
    (tmp_path / "many_parts.py").write_text("class Hub: ...\n" + "".join(parts))
    monkeypatch.syspath_prepend(tmp_path)
    classes = [each for each in vars(importlib.import_module("many_parts")).values() if isinstance(each, type)]
    monkeypatch.setitem(sys.modules, "many_parts", sys.modules.pop(classes[0].__module__))  # it is removed afterwards
    with connect(web.sources(*classes).properties(OPEN)) as client:
        monkeypatch.setattr(ast, "parse", parse := Mock(wraps=ast.parse))
        assert all(each["own"] for each in read(client, "components")["rows"])
        assert parse.call_count < 100
        last = read(client, "components", show="own", page=99)
        assert (last["total"], last["page"], last["rows"][0]["resource"]) == (2001, 21, "many_parts.py:4000")
        for page in ("components", "components?name=hub", "auto-configuration"):
            assert len(client.get(f"{BASE}/{page}").content) < 100_000


@component(on_property("mail.host"))
class NightlyMailer:
    """A component that is off."""


def test_a_search_for_a_component_that_is_off_leads_to_its_condition(web: ContextRunner) -> None:
    with connect(web.sources(NightlyMailer).properties(OPEN)) as client:
        assert read(client, "components", search="unheard")["off"] == []
        for search in ("NightlyMailer", "nightly_mail"):
            text = client.get(f"{BASE}/components", params={"search": search}).text
            (link,) = re.findall(r'Off because of a condition: nightly_mailer\.\s*<a href="([^"]+)"', text)
            assert "mail.host" in client.get(link.replace("&amp;", "&")).text


def test_links_keep_the_prefix_of_a_proxy(web: ContextRunner) -> None:
    with connect(web.properties({**OPEN, "management.endpoints.web.base-path": "/ops"})) as client:
        text = "".join(client.get(page.url, headers={PREFIX_HEADER: "/shop"}).text for page in PAGES)
        assert set(re.findall(r'(?:href|src)="(/\w+)', text)) == {"/shop"}
        assert 'data-loggers="/ops/loggers"' in text


def test_the_latest_lines_are_bounded_masked_and_filtered(web: ContextRunner, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logging.root, "handlers", [])  # pytest-xdist cannot send a captured surrogate
    with connect(web.properties({**OPEN, "info.password": "secret-canary"}).with_logging()) as client:
        logger = logging.getLogger("shop")
        logger.error("\ud800%s", "secret-canary " * 999, exc_info=ValueError("secret-canary"))
        for number in range(1100):
            logger.info("line %d", number)
        latest = client.get("/actuator/logs?search=SHOP&limit=2").json()
        assert (latest["total"], [each["message"] for each in latest["lines"]]) == (1001, ["line 1099", "line 1098"])
        (error,) = read(client, "logs", level="error")["log"]["lines"]
        assert re.fullmatch(r"\\ud800[* ]{1000}\[4,994 characters omitted\][* ]{1001}", error["message"])
        assert error["stackTrace"] == "ValueError: ******"
        assert read(client, "logs", search=BASE)["log"]["total"] == 0
        for query in ("level=loud", "limit=0", "limit=2001", "limit=x", "request=1"):
            assert client.get(f"/actuator/logs?{query}").status_code == 400
