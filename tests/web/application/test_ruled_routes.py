"""A rule that is meant to protect something matches a route, or the start fails."""

import pytest
from fastapi import APIRouter, FastAPI
from starlette.middleware import Middleware
from starlette.middleware.gzip import GZipMiddleware
from starlette.responses import PlainTextResponse
from starlette.routing import Mount, Route

from app_framework import Application, auto_configuration
from app_framework.security.properties import SecurityProperties
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.web.application.own_users import Users, runner_of, show_token

pytestmark = pytest.mark.promise
router = APIRouter()
router.get("/admin/users/{name}")(show_token)
router.put("/admin/prices")(show_token)
router.get("/notes")(show_token)


class Rewrite:
    def __init__(self, app):
        self.app = app

    async def __call__(self, scope, receive, send):
        await self.app({**scope, "path": scope["path"].removeprefix("/v1")}, receive, send)


ANYTHING = Mount("/", PlainTextResponse("a page"))


def for_admins(path, **more):
    return {"path": path, "role": "admin", **more}


@pytest.mark.parametrize(
    ("rules", "more", "advice"),
    [
        ([for_admins("/admni/**")], [], "Did you mean: /admin/**"),
        ([for_admins("/admni/**")], [ANYTHING], "Did you mean: /admin/**"),
        ([for_admins("/admin")], [], "write /admin/**"),
        ([for_admins("/admin/prices", methods=["POST"])], [], "have the methods PUT"),
        ([for_admins("/notes", **{"for": "node"})], [], "no route of the node"),
        ([for_admins("/private/**")], [Middleware(GZipMiddleware)], "protects nothing"),
        ([{"path": "/actuator/inof", "groups": ["ops"]}], [], "Did you mean: /actuator/info"),
        ([{"path": "/note", "role": "reader"}, {"path": "/**", "role": "anyone"}], [], "Did you mean: /notes"),
    ],
)
def test_a_rule_that_restricts_no_route_fails_the_start(rules, more, advice):
    assert advice in runner_of([router, *more], *rules).fails().description


@pytest.mark.parametrize(
    ("rules", "more"),
    [
        ([for_admins("/admin/*/ana"), for_admins("/notes", methods=["HEAD"]), for_admins("/actuator/env")], []),
        ([{"path": "/absent", "role": "anyone"}, {"path": "/absent/too", "role": "reader"}], []),
        ([for_admins("/databases/hr")], []),  # another node may have that starter
        ([for_admins("/private/**")], [ANYTHING]),
        ([for_admins("/docs")], [FastAPI()]),
        ([for_admins("/v1/admin/**")], [Middleware(Rewrite)]),
        ([for_admins("/inner/notes")], [Mount("/inner", FastAPI(routes=[Route("/notes", show_token)]))]),
    ],
)
def test_other_rules_are_accepted(rules, more):
    with runner_of([router, *more], *rules).run() as context:
        assert Client(context).get("/notes").status_code == 401


PUBLIC = {"path": "/**", "role": "anyone"}
BELOW_ADMIN = for_admins("/admin/**")


@pytest.mark.parametrize(
    ("rules", "advice"),
    [
        ([PUBLIC, BELOW_ADMIN], "Move it before that rule"),
        ([PUBLIC, {"path": "/notes", "role": "reader"}], "Move it before that rule"),
        ([{**PUBLIC, "methods": ["GET"]}, BELOW_ADMIN], "does not protect GET"),
        ([{"path": "/admin/**", "role": "writer"}, {"path": "/admin/prices", "groups": ["buyers"]}], "protect PUT"),
        ([{"path": "/**", "groups": ["staff"]}, {"path": "/notes", "groups": ["board"]}], "decides alone"),
        ([{"path": "/notes", "role": "reader"}, for_admins("/notes")], "Write one rule"),
        ([{"path": "/actuator/**", "role": "reader"}, for_admins("/actuator/info")], "/actuator/** comes first"),
        ([{**PUBLIC, "for": "node"}, for_admins("/databases/hr")], "Move it before that rule"),
    ],
)
def test_a_rule_behind_a_wider_one_that_demands_less_fails_the_start(rules, advice):
    assert advice in runner_of([router], *rules).fails().description


@pytest.mark.parametrize(
    "rules",
    [
        [BELOW_ADMIN, PUBLIC],
        [{"path": "/admin/prices", "role": "writer"}, BELOW_ADMIN],
        [{"path": "/admin/**", "methods": ["PUT"], "role": "writer"}, BELOW_ADMIN],
        [{**PUBLIC, "methods": ["DELETE"]}, BELOW_ADMIN],  # no such route
        [{"path": "/**", "groups": ["staff"]}, BELOW_ADMIN],
        [BELOW_ADMIN, PUBLIC, for_admins("/actuator/info"), for_admins("/**")],  # these still restrict the node
        [{**PUBLIC, "for": "node"}, BELOW_ADMIN],
        [BELOW_ADMIN, {"path": "/database/**", "role": "writer"}, for_admins("/database/branches/master")],
    ],
)
def test_rules_that_take_effect_in_their_order_are_accepted(rules):
    with runner_of([router], *rules).run() as context:
        assert Client(context, token="reader").get("/admin/users/ana").status_code == 403


@pytest.mark.parametrize(
    ("path", "advice"),
    [
        ("/admin/users/{name}", "/admin/users/*"),
        ("/admin/users/:name", "/admin/users/*"),
        ("/admin/users/<int:id>", "/admin/users/*"),
        ("/admin/{rest:path}", "/admin/**"),
        ("/databases/{database}/docs", "/databases/*/docs"),
    ],
)
def test_a_rule_with_the_parameter_of_a_route_fails_the_start(path, advice):
    assert f"write {advice}" in runner_of([router], for_admins(path)).fails().description


@pytest.mark.parametrize(
    "sources", [[router, Route("/admin", PlainTextResponse("a page"))], [Mount("/admin", PlainTextResponse("a page"))]]
)
def test_a_rule_that_leaves_the_routes_below_it_open_fails_the_start(sources):
    assert "Write /admin/**" in runner_of(sources, for_admins("/admin")).fails().description
    below = {"path": "/admin/**", "methods": ["GET", "PUT"], "role": "anyone"}
    with runner_of(sources, for_admins("/admin"), below).run() as context:
        assert [Client(context).get(path).status_code for path in ("/admin", "/admin/users/ana")] == [401, 200]
    with runner_of(sources, for_admins("/admin"), for_admins("/**")).run():
        pass  # the routes below need as much


@pytest.mark.parametrize("path", ["/cubes/pay", "/cubes/**", "/cubes/*/query"])
def test_a_rule_for_reading_a_cube_must_cover_its_queries_by_post(path):
    assert "Add POST to its `methods`" in runner_of([], for_admins(path, methods=["GET"])).fails().description
    with runner_of([], for_admins(path, methods=["GET", "POST"])).run():
        pass


def test_a_misspelt_document_database_fails_the_start():
    runner = ContextRunner.of(Application("shop", [Users])).properties({"documents.databases.Payroll": {}})
    misspelt = runner.properties({"security.access-rules": [for_admins("/databases/Payrol")], "server.enabled": False})
    assert "Did you mean: /databases/Payroll" in misspelt.fails().description


def test_a_rule_that_restricts_needs_a_login():
    runner = ContextRunner(sources=[router]).only("web", "security").properties({"server.enabled": False})
    failure = runner.properties({"security.access-rules": [for_admins("/**")]}).fails()
    assert "security.access-rules needs users or tokens" in failure.description


COMPANY_RULES = {
    "access-rules": [for_admins("/admin/**"), for_admins("/reports/**"), for_admins("/notes")],
    "cube-rules": [{"cube": cube, "groups": ["board"]} for cube in ("pay", "sales")],
}


@auto_configuration(defaults={"security": COMPANY_RULES})
class Company:
    """The starter of a company."""


def test_the_rules_of_a_starter_stay_behind_those_of_the_application():
    own = {
        "access-rules": [{"path": "/notes", "role": "anyone"}],
        "cube-rules": [{"cube": "sales", "groups": ["staff"]}],
    }
    runner = ContextRunner([WebAutoConfiguration, Company], sources=[router, Users])
    with runner.properties({"security": own, "server.enabled": False}).run() as context:
        client = Client(context)
        assert client.get("/notes").status_code == 200
        assert client.get("/admin/users/ana", headers={"Authorization": "Bearer reader"}).status_code == 403
        security = context[SecurityProperties]
    assert [rule.path for rule in security.access_rules] == ["/notes", "/admin/**", "/reports/**", "/notes"]
    assert [(rule.cube, *rule.groups) for rule in security.cube_rules] == [("sales", "staff"), ("pay", "board")]


def test_a_wildcard_of_the_application_lifts_no_rule_of_a_starter():
    runner = ContextRunner([WebAutoConfiguration, Company], sources=[router, Users])
    failure = runner.properties({"security.access-rules": [PUBLIC], "server.enabled": False}).fails()
    assert "repeat it before yours" in failure.description
    assert "/reports" not in failure.description  # the application has no such route
