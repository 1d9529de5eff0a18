"""The functions that decide which part of a cube a user may read, and who may reach the data behind it."""

import pytest

from app_framework.security import ForbiddenError, Principal, Role, UnauthenticatedError
from app_framework.security.access_rule import ANYONE, AccessRule
from app_framework.security.authorization import require
from app_framework.security.changes import Author, DataChange, check_change
from app_framework.security.cube_rules import WHOLE, CubeRule, CubeRules, ReadablePart, UserValues
from app_framework.security.data_use import DataDeclarations, DataUse
from app_framework.security.protected_data import ProtectedData

pytestmark = pytest.mark.promise
ANA = Principal.of("ana", ["writer"], ["sales"], {"regions": ["EU"]})
BEN = Principal.of("ben", ["writer"], ["finance"])
ADA = Principal.of("ada", ["admin"])
EUROPE = {"region": "EU"}
AMERICA = {"region": "US"}


def for_group(group, where=None, hide=()):
    return CubeRule("sales", frozenset({group}), where or {}, frozenset(hide))


@pytest.mark.parametrize(
    ("later_hides", "rows"),
    [
        ([], (EUROPE, AMERICA)),
        (["margin"], (EUROPE, AMERICA)),
        (["margin", "cost"], (EUROPE,)),
        (["cost"], (EUROPE,)),
    ],
)
def test_a_later_rule_adds_its_rows_only_if_it_hides_nothing_more(later_hides, rows):
    """Otherwise the user would see the cost of rows that were granted only without it."""
    rules = CubeRules([for_group("sales", EUROPE, ["margin"]), for_group("*", AMERICA, later_hides)])
    assert rules.part("sales", ANA) == ReadablePart(rows, frozenset({"margin"}))


def test_a_cube_with_rules_exists_only_for_their_groups():
    rules = CubeRules([for_group("sales")])
    assert [rules.part("sales", user) for user in (ANA, BEN, ADA, None)] == [WHOLE, None, None, None]
    assert rules.part("orders", None) == WHOLE
    assert CubeRules([for_group("*")]).part("sales", None) is None


def test_a_user_without_the_attribute_of_a_rule_has_no_rows_and_shares_no_results():
    rules = CubeRules([for_group("*", {"region": {"user": "regions"}})])
    assert rules.part("sales", ANA).rows == ({"region": UserValues(("EU",))},)
    assert rules.part("sales", BEN).rows == ({"region": UserValues(())},)
    assert rules.key(ANA) != rules.key(BEN) == rules.key(ADA)


@pytest.mark.parametrize("rule", [for_group("sales", EUROPE), for_group("sales", hide=["cost"]), for_group("audit")])
def test_a_restricted_user_reaches_the_data_only_through_the_cube(rule):
    protected = ProtectedData(CubeRules([rule, for_group("finance")]), lambda cube: ["orders"])
    users = (ANA, None, BEN, ADA)
    path = "/database/tables/orders/rows"
    assert [protected.allows_table(user, path, "orders") for user in users] == [False, False, True, True]
    assert [protected.allows_branches(user, "POST", "/database/branches") for user in users] == [
        False,
        False,
        True,
        True,
    ]
    assert protected.allows_table(ANA, "/database/tables/notes/rows", "notes")
    protected.check_endpoint(BEN, "GET", "/actuator/queries", "queries")
    with pytest.raises(ForbiddenError):
        protected.check_endpoint(ANA, "GET", "/actuator/queries", "queries")
    with pytest.raises(UnauthenticatedError):
        protected.check_endpoint(None, "GET", "/actuator/queries", "queries")


@pytest.mark.parametrize(
    ("path", "groups", "is_open"),
    [
        ("/database/tables/orders/**", {"sales"}, True),
        ("/database/tables/orders/**", {"finance"}, False),
        ("/database/tables/orders/**", set(), False),
        ("/database/tables/orders/delete", {"sales"}, False),
        ("/database/tables/**", {"sales"}, False),
    ],
)
def test_only_a_rule_that_names_the_table_and_a_group_lets_a_restricted_user_write(path, groups, is_open):
    opening = AccessRule(path, Role.WRITER, groups=frozenset(groups))
    protected = ProtectedData(CubeRules([for_group("sales", EUROPE)]), lambda cube: ["orders"], [opening])
    assert protected.allows_table(ANA, "/database/tables/orders/rows", "orders") is is_open


def test_an_endpoint_needs_its_role_and_one_of_its_groups():
    require(None, ANYONE, frozenset(), "GET /a")
    require(ANA, Role.WRITER, frozenset(), "GET /a")
    with pytest.raises(UnauthenticatedError):
        require(None, ANYONE, frozenset({"finance"}), "GET /a")
    with pytest.raises(ForbiddenError, match="admin"):
        require(ANA, Role.ADMIN, frozenset(), "GET /a")
    with pytest.raises(ForbiddenError, match="finance"):
        require(ANA, ANYONE, frozenset({"finance"}), "GET /a")


def test_an_unknown_role_is_refused():
    with pytest.raises(ValueError, match="Give your own roles as `groups`"):
        Principal.of("ana", ["reader", "owner"])


def test_the_declaration_of_a_route_decides_whether_a_restricted_user_may_call_it():
    routes = {
        DataUse.READS_EVERYTHING: ["GET /export", "GET /files/{name:path}"],
        DataUse.CHANGES_TABLE: ["POST /load/{table}"],
    }
    routes |= {DataUse.CHANGES_BRANCHES: ["DELETE /drafts"], DataUse.CHANGES_ENTRIES: ["PUT /notes"]}
    rules = CubeRules([for_group("sales", EUROPE), for_group("finance")])
    protected = ProtectedData(rules, lambda cube: ["orders"], declarations=DataDeclarations([routes]))
    protected.check(ANA, "PUT", "/notes")
    protected.check(ANA, "GET", "/undeclared")
    protected.check(ANA, "POST", "/load/notes")
    for method, path in [("GET", "/export\n"), ("HEAD", "/files/a/b"), ("DELETE", "/drafts"), ("POST", "/load/orders")]:
        protected.check(BEN, method, path)
        with pytest.raises(ForbiddenError):
            protected.check(ANA, method, path)


def test_an_administrator_is_restricted_only_inside_of_a_cube():
    protected = ProtectedData(CubeRules([for_group("*", EUROPE)]), lambda cube: ["orders"])
    handler = Author(ADA, is_direct=False)
    check_change(handler, DataChange("insert", "master", ["orders"]), None, protected)
    with pytest.raises(ForbiddenError, match="orders"):
        check_change(handler, DataChange("insert", "master", ["orders"], "sales"), None, protected)
