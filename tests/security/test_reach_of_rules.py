"""An access rule opens what it names, and protects its data on every way."""

import pytest

from app_framework.security import AccessRule, Role
from app_framework.security.access_rule import ANYONE
from app_framework.security.access_rules import AccessRules
from app_framework.security.cube_rules import CubeRule, CubeRules
from app_framework.security.data_use import DataDeclarations, DataUse
from app_framework.security.lineage import CubeSources, Lineage
from app_framework.security.properties import AccessRuleProperties
from app_framework.security.rule_owners import ApplicationRules, ExplicitRules, NodeRules

pytestmark = pytest.mark.promise
READER, WRITER, ADMIN = Role


def read_rules(*lines):
    """Read rules such as `/orders/** reader methods=GET`. A dash stands for no role."""
    rules = []
    for line in lines:
        path, role, *more = line.split()
        settings = {"path": path, "role": None if role == "-" else role, **dict(item.split("=") for item in more)}
        rules.append(AccessRuleProperties.model_validate(settings).rule())
    return rules


def decide(*lines):
    """Return the rules of a node whose paths begin with any step but `api` and `orders`."""

    def is_for_node(rule):
        return rule.first_step not in (None, "api", "orders") or rule.path.startswith("/api/cluster")

    return NodeRules(AccessRules(read_rules(*lines)), is_for_node, admin_paths=["/actuator/heapdump"])


@pytest.mark.parametrize(
    ("rule", "request_line", "needs"),
    [
        ("/** anyone", "GET /cubes", READER),
        ("/** anyone", "POST /cubes/sales/query", READER),
        ("/api/** writer", "POST /api/cluster/stop", ADMIN),
        ("/** admin", "GET /cubes", ADMIN),
        ("/** admin for=application", "GET /cubes", READER),
        ("/cubes/** anyone", "POST /cubes/sales/query", ANYONE),
        ("/** anyone for=node", "POST /cubes/sales/query", ANYONE),
        ("/** anyone for=node", "POST /database/tables/orders/rows", WRITER),
        ("/** anyone for=node methods=POST", "POST /database/tables/orders/rows", ANYONE),
        ("/databases/Shop/** reader", "DELETE /databases/Shop/docs/1", WRITER),
        ("/databases/Shop/** reader methods=DELETE", "DELETE /databases/Shop/docs/1", READER),
        ("/database/tables/orders/rows reader", "POST /database/tables/orders/rows", WRITER),
        ("/** anyone for=node", "GET /backups", ANYONE),
        ("/** anyone for=node methods=POST", "POST /backups", ADMIN),
        ("/backups/** reader", "POST /backups", ADMIN),
        ("/backups/** reader methods=POST", "POST /backups", READER),
        ("/api/cluster/** reader methods=POST", "POST /api/cluster/stop", ADMIN),
        ("/api/cluster/** writer", "POST /api/cluster/stop", WRITER),
        ("/api/cluster/stop/** reader methods=POST", "POST /api/cluster/stop", READER),
        ("/api/cluster/stop reader methods=POST", "POST /api/cluster/stop", READER),
        ("/actuator/** reader methods=POST", "POST /actuator/loggers/root", ADMIN),
        ("/databases/** reader methods=DELETE", "DELETE /databases/Shop", ADMIN),
        ("/databases/Shop reader methods=DELETE", "DELETE /databases/Shop", ADMIN),
        ("/databases/Shop/** reader methods=PUT", "PUT /databases/Shop/settings/a", ADMIN),
        ("/databases/*/settings/** reader methods=PUT", "PUT /databases/Shop/settings/a", READER),
        ("/** anyone for=node", "GET /actuator/heapdump", ADMIN),
        ("/actuator/heapdump reader", "GET /actuator/heapdump", READER),
    ],
)
def test_a_rule_opens_only_the_routes_of_the_node_that_it_is_clearly_meant_for(rule, request_line, needs):
    rules = decide(rule)
    method, path = request_line.split()
    assert rules.needs(method, path) is rules.needs(method, f"{path}\n") is needs


@pytest.mark.parametrize(
    ("rule", "request_line", "needs"),
    [
        ("/cubes/pay admin", "POST /cubes/pay/query", ADMIN),
        ("/cubes/pay admin", "GET /studio/cubes/pay/overview", ADMIN),
        ("/cubes/pay admin", "POST /cubes/payments/query", READER),
        ("/cubes/* admin", "GET /cubes/pay/members", ADMIN),
        ("/cubes/pay anyone", "POST /cubes/pay/query", ANYONE),
        ("/databases/hr admin", "POST /databases/hr/query", ADMIN),
        ("/databases/hr admin methods=GET", "GET /databases/hr/docs/1", ADMIN),
        ("/databases/hr/docs/pay admin methods=GET", "GET /databases/hr/docs/pay/1", ADMIN),
        ("/tables/stock admin", "PUT /tables/stock/entries/tea", ADMIN),
        ("/database/tables/pay admin", "POST /database/tables/pay/delete", ADMIN),
        ("/database/branches/plan admin", "POST /database/branches/plan/fast-forward", ADMIN),
        ("/cubes admin", "POST /cubes/pay/query", ADMIN),
        ("/cubes anyone", "POST /cubes/pay/query", READER),
        ("/databases writer", "DELETE /databases/hr", ADMIN),
        ("/database/branches admin methods=POST", "POST /database/branches/plan/fast-forward", WRITER),
        ("/actuator admin", "GET /actuator/health", ANYONE),
    ],
)
def test_a_rule_for_data_covers_what_is_below_it(rule, request_line, needs):
    assert decide(rule).needs(*request_line.split()) is needs


def test_a_rule_without_a_wildcard_does_not_open_what_a_later_one_closes_below_it():
    rules = decide("/cubes/pay anyone", "/cubes/pay/** admin")
    assert [rules.needs("GET", path) for path in ("/cubes/pay", "/cubes/pay/query")] == [ANYONE, ADMIN]


@pytest.mark.parametrize("first", ["/** anyone", "/** reader", "/*/pay/** - groups=all", "/cubes/pay/** reader"])
@pytest.mark.parametrize("later", ["/cubes/pay/**", "/*/pay/**"])
def test_a_rule_that_cannot_open_a_route_does_not_hide_the_later_ones(first, later):
    rules = decide(first, f"{later} admin groups=staff")
    asked = "POST", "/cubes/pay/branches"
    assert rules.needs(*asked) is rules.restriction(*asked) is ADMIN
    assert [rules.missing_groups(groups, *asked) for groups in (["all"], ["all", "staff"])] == [{"staff"}, set()]


@pytest.mark.parametrize("path", ["/cubes/pay/drillthrough", "/studio/cubes/pay/overview"])
def test_the_groups_of_a_rule_for_one_route_of_a_cube_count(path):
    assert decide(f"{path} - groups=hr").missing_groups([], "GET", path) == {"hr"}


def test_a_rule_for_the_node_opens_no_route_of_the_application():
    rules = AccessRules(read_rules("/** anyone for=node", "/orders writer"))
    assert [ApplicationRules(rules).needs("GET", path) for path in ("/orders", "/notes")] == [WRITER, READER]
    assert [ExplicitRules(rules).needs("GET", path) for path in ("/orders\n", "/notes")] == [WRITER, ANYONE]


@pytest.mark.parametrize("route", ["FETCH /a", "GET a", "GET /{kind}/a"])
def test_a_declaration_that_would_match_no_request_is_refused(route):
    with pytest.raises(ValueError, match=route.split()[1]):
        DataDeclarations([{DataUse.READS_EVERYTHING: [route]}])


def test_a_rule_with_a_wildcard_at_its_beginning_holds_for_all_paths():
    rules = AccessRules(read_rules("/orders/open anyone", "/*/secret admin"))
    assert {rules.needs("GET", f"/{first}/secret") for first in ("orders", "tables", "notes")} == {ADMIN}
    assert AccessRules(read_rules("/orders/secret admin", "/*/open anyone")).needs("GET", "/orders/open") is ANYONE


def test_a_rule_without_a_role_adds_its_groups_and_opens_nothing():
    rules = AccessRules(read_rules("/backups/** - groups=operators", "/orders anyone"))
    assert rules.needs("POST", "/backups") is ADMIN
    assert [rules.missing_groups([], "POST", path) for path in ("/backups", "/orders")] == [{"operators"}, set()]


@pytest.mark.parametrize(
    ("first", "needs"),
    [
        ("/databases/Shop/docs/news/** reader", ADMIN),
        ("/databases/Shop/docs/* reader", ADMIN),
        ("/databases/Shop/docs/** reader methods=PUT", ADMIN),
        ("/databases/Shop/docs/** reader methods=GET", READER),
        ("/databases/Shop/docs/** reader", READER),
    ],
)
def test_a_query_needs_the_role_of_all_documents_unless_an_earlier_rule_covers_them(first, needs):
    rules = AccessRules(read_rules(first, "/databases/Shop/docs/pay/** admin"))
    assert rules.needs("POST", "/databases/Shop/query") is needs


@pytest.mark.parametrize(
    ("given", "path", "needs"),
    [
        ([], "/databases/Shop/docs/1", ADMIN),
        ([], "/databases/Studio/docs/1", ADMIN),
        ([], "/tables/stock/entries/1", ADMIN),
        ([], "/databases/stock/docs/1", READER),
        (["/** reader"], "/databases/Shop/docs/1", ADMIN),
        (["/databases/Shop/** reader"], "/databases/Shop/docs/1", READER),
    ],
)
def test_the_sources_of_a_restricted_cube_need_an_administrator_unless_a_rule_names_them(given, path, needs):
    rules = AccessRules(read_rules(*given)).with_databases(lambda cube: ["Shop"]).with_tables(lambda cube: ["stock"])
    for where, hide, wanted in [({"region": "EU"}, [], needs), ({}, ["cost"], needs), ({}, [], READER)]:
        rule = CubeRule("sales", frozenset({"*"}), where, frozenset(hide))
        assert rules.with_cube_rules(CubeRules([rule]), lambda cube: ()).needs("GET", path) is wanted


def test_remembered_requirements_follow_a_change_of_the_sources():
    behind = {"orders": []}
    sources = CubeSources(
        [
            Lineage("cube", "table", lambda cube: ["orders"], tuple),
            Lineage("table", "document database", behind.get, lambda: behind["orders"]),
        ]
    )
    given = AccessRules([AccessRule("/databases/Pay/**", ADMIN)])
    given = given.with_databases(lambda cube: sources.find("document database", cube))
    rules = NodeRules(given, lambda _: True, read_version=sources.read_version)
    assert rules.needs("POST", "/cubes/sales/query") is READER
    behind["orders"] = ["Pay"]
    assert rules.needs("POST", "/cubes/sales/query") is ADMIN
    assert sources.find("document database", "sales") == {"Pay"}


@pytest.mark.parametrize("wildcard", ["/cubes/** anyone", "/cubes/*/** anyone", "/** anyone for=node"])
@pytest.mark.parametrize("route", ["POST /cubes/world/query", "GET /cubes/world", "WEBSOCKET /cubes/world/stream"])
def test_a_wildcard_for_anyone_opens_no_query_cube_over_a_protected_data_cube(wildcard, route):
    given = AccessRules(read_rules("/cubes/pay/** admin groups=hr", wildcard))
    for parts, needs, groups in [(["sales", "pay"], ADMIN, {"hr"}), (["sales"], ANYONE, set())]:
        rules = NodeRules(given.with_parts({"world": parts}.get), lambda _: True)
        assert rules.needs(*route.split()) is needs
        assert rules.missing_groups([], *route.split()) == groups
