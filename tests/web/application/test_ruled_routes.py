"""A rule that is meant to protect something matches a route, or the start fails."""

import pytest
from fastapi import APIRouter, FastAPI
from starlette.middleware import Middleware
from starlette.middleware.gzip import GZipMiddleware
from starlette.responses import PlainTextResponse
from starlette.routing import Mount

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
        ([for_admins("/v1/admin/**")], [Middleware(Rewrite)]),
        ([for_admins("/inner/notes")], [Mount("/inner", FastAPI(routes=router.routes))]),
    ],
)
def test_other_rules_are_accepted(rules, more):
    with runner_of([router, *more], *rules).run() as context:
        assert Client(context).get("/notes").status_code == 401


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
