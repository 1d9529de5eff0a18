"""A wildcard for readers or for anyone opens no administrative change. Each rule of the manual meets each route."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from app_framework import Application
from app_framework.boot import ApplicationContext
from app_framework.security import Role
from app_framework.security.access_rule import ANYONE, READS
from app_framework.security.access_rules import AccessRules
from app_framework.security.properties import SecurityProperties
from app_framework.security.rule_owners import NodeRules
from app_framework.testing import Client, ContextRunner
from app_framework.web import WebApp

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
MODEL = """
server.enabled: false
management.endpoints.web.exposure.include: "*"
database.tables.sales.columns: {city: text, amount: int}
schemas.Shop: {base: sales, cubes: {sales: {dimensions: {City: [city]}, measures: {amount: {sum: amount}}}}}
security:
  tokens:
    ana: {token: ana-0123456789abcdef, roles: reader}
  access-rules:
    - {path: /cubes/**, role: anyone, for: node}
    - {path: /database/tables/sales/**, role: reader}
    - {path: /databases/**, methods: [GET], role: anyone}
    - {path: /actuator/**, role: reader}
"""
NAMED_IN_MANUAL = {"/cubes/sales/distribution/**"}
"""The rules with which the manual shows how to hand over an administrative change."""


@pytest.fixture(scope="module")
def runner(tmp_path_factory: pytest.TempPathFactory) -> ContextRunner:
    folder = tmp_path_factory.mktemp("shop")
    (folder / "application.yml").write_text(MODEL)
    return ContextRunner.of(Application("shop")).directory(folder)


@pytest.fixture(scope="module")
def node(runner: ContextRunner) -> Iterator[ApplicationContext]:
    with runner.run() as context:
        yield context


def apply_rules(node: ApplicationContext, *texts: str) -> NodeRules:
    """Return the rules that the node would have with other `security.access-rules`."""
    settings = SecurityProperties.model_validate({"access-rules": [*map(yaml.safe_load, texts)]})
    own = AccessRules([each.rule() for each in settings.access_rules], node[WebApp].settings.access_rules.actuator)
    return NodeRules(own, lambda rule: rule.path not in ("/**", "/api/**"))


def test_no_rule_of_the_manual_opens_an_administrative_change(node: ApplicationContext) -> None:
    pages = [ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("config/**/*.yml")]
    texts = {text for page in pages for text in re.findall(r"\{path: /.*?\}", page.read_text(encoding="utf-8"))}
    texts = {text for text in texts if "role" in text or "groups" in text}
    assert len(texts) >= 14
    areas = ("", "/*", "/api", "/api/cluster", "/actuator", "/studio", "/databases", "/databases/x", "/tables/x")
    texts |= {
        f"{{path: {area}/**, role: {role}, for: node, methods: [POST, PUT, PATCH, DELETE]}}"
        for area in areas
        for role in ("anyone", "reader")
    }
    routes = {(method, each.pattern) for each in node[WebApp].mappings for method in {*each.methods} - READS}
    usual, tried = apply_rules(node), set()
    for text in texts:
        rules, path = apply_rules(node, text), yaml.safe_load(text)["path"]
        for name in {"x", *re.findall(r"\w+", path)} if path not in NAMED_IN_MANUAL else ():
            for method, template in routes:
                asked = re.sub(r"\{.*?\}", name, template)
                if usual.needs(method, asked) is Role.ADMIN:
                    tried.add((method, template))
                    assert rules.needs(method, asked) is Role.ADMIN, (text, method, asked)
    assert len(tried) > 20


@pytest.mark.parametrize(
    ("rule", "asked", "is_open"),
    [
        ("/cubes/sales/distribution/mask", "POST /cubes/sales/distribution/mask", True),
        ("/cubes/*/distribution/mask", "POST /cubes/sales/distribution/mask", True),
        ("/cubes/sales/distribution/**", "POST /cubes/sales/distribution/stop", True),
        ("/cubes/*/*/*", "POST /cubes/sales/distribution/stop", False),
        ("/cubes/distribution/**", "POST /cubes/distribution/distribution/stop", False),
        ("/cubes/**", "POST /cubes/sales/verify\n", False),
        ("/actuator/loggers/**", "POST /actuator/loggers/root", True),
        ("/api/cluster/*", "POST /api/cluster/stop", False),
        ("/backups/**", "POST /backups", True),
        ("/databases/*", "DELETE /databases/Shop", False),
        ("/databases/Shop/**", "PUT /databases/Shop/docs/users/1", True),
        ("/databases/Shop/**", "PUT /databases/Shop/tasks/copy", False),
        ("/databases/*/tasks/**", "PUT /databases/Shop/tasks/copy", True),
    ],
)
def test_a_path_opens_the_changes_that_it_names(node: ApplicationContext, rule: str, asked: str, is_open: bool) -> None:
    rules = apply_rules(node, f"{{path: {rule}, role: anyone, methods: [POST, PUT, DELETE]}}")
    assert rules.needs(*asked.split(" ")) is (ANYONE if is_open else Role.ADMIN)


def test_a_later_rule_decides_with_its_groups(node: ApplicationContext) -> None:
    wide = "{path: /cubes/**, role: anyone}"
    named = "{path: /cubes/*/distribution/**, methods: [POST], role: reader, groups: [ops]}"
    rules, asked = apply_rules(node, wide, named), ("POST", "/cubes/sales/distribution/stop")
    assert (rules.needs(*asked), rules.missing_groups((), *asked)) == (Role.READER, {"ops"})


def test_rules_without_methods_open_no_write(node: ApplicationContext) -> None:
    nobody, ana = Client(node), Client(node, token="ana-0123456789abcdef")
    assert nobody.post("/cubes/sales/query", json={"measures": ["amount"]}).status_code == 200
    assert nobody.post("/cubes/sales/distribution/stop").status_code == 401
    assert nobody.post("/cubes/sales/tables/sales/rows", json=[]).status_code == 401
    assert nobody.post("/cubes/sales/branches", json={"name": "plan"}).status_code == 401
    assert ana.post("/actuator/cubes").status_code == 403
    assert ana.post("/database/tables/sales/rows", json=[{"amount": 1}]).status_code == 403
