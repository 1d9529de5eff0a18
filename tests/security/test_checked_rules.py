"""`af config check` refuses the rules that the start refuses, as far as it can know without components."""

import pytest
from fastapi import APIRouter

from app_framework import Application, bean
from app_framework.database import ModelError, Table
from app_framework.olap.model.definition import CubeDefinition
from app_framework.security.errors import RulesWithoutUsersError
from app_framework.testing import ContextRunner

pytestmark = pytest.mark.promise

MODEL = {
    "database.tables.orders.columns": {"shop": "varchar", "amount": "int"},
    "schemas.Shop.cubes.all": {
        "dimensions": {"Shop": ["shop"]},
        "parts": {"sales": {"base": "orders", "measures": {"revenue": {"sum": "amount"}}}},
    },
}
LOGIN = {"security.tokens.ci": {"token": "the-token-of-a-test", "roles": ["reader"]}}


def check(*settings, sources=()):
    runner = ContextRunner.of(Application("shop", sources)).properties(MODEL)
    for more in settings:
        runner = runner.properties(more)
    runner.prepare().check()


def protect(*paths):
    return {"security.access-rules": [{"path": path, "role": "admin"} for path in paths]}


def restrict(*cubes):
    return {"security.cube-rules": [{"cube": cube, "groups": ["staff"]} for cube in cubes]}


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        ([LOGIN, protect("/cubes/sale")], "Did you mean: sales"),
        ([LOGIN, protect("/database/tables/order")], "Did you mean: orders"),
        ([LOGIN, protect("/database/branches/mastr")], "Did you mean: /database/branches/master"),
        ([LOGIN, restrict("all", "sale")], "no cube 'sale'"),
        ([protect("/cubes/sales")], "access-rules needs users or tokens"),
        ([restrict("all")], "cube-rules needs users or tokens"),
    ],
)
def test_the_check_refuses_a_rule_that_protects_nothing(settings, text):
    with pytest.raises((ModelError, RulesWithoutUsersError), match=text):
        check(*settings)


def test_the_check_accepts_declared_names():
    check(LOGIN, protect("/cubes/all", "/cubes/sales", "/database/tables/orders"), restrict("all", "sales"))


def test_the_check_leaves_to_the_start_what_beans_may_add():
    @bean
    def cubes() -> list[CubeDefinition]:
        raise AssertionError("a check creates no component")

    @bean
    def table() -> Table:
        raise AssertionError("a check creates no component")

    check(LOGIN, protect("/cubes/later", "/database/tables/later"), restrict("later"), sources=[cubes, table])


def test_the_check_accepts_a_rule_for_a_route_of_the_application_below_the_paths_of_the_node():
    inner = APIRouter()
    inner.get("/mine")(lambda: "mine")
    router = APIRouter()
    router.include_router(inner, prefix="/cubes")
    check(LOGIN, protect("/cubes/mine"), sources=[router])
