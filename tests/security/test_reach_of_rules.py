"""An access rule opens what it names, and protects its data on every way."""

import pytest

from app_framework.security import ANYONE, AccessRule, AccessRules, Role
from app_framework.security.cube_rules import CubeRule, CubeRules
from app_framework.security.data_use import DataDeclarations, DataUse
from app_framework.security.lineage import CubeSources, Lineage
from app_framework.security.properties import AccessRuleProperties
from app_framework.security.rule_owners import ApplicationRules, ExplicitRules, NodeRules, Reach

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


@pytest.mark.parametrize(
    ("rule", "reach", "request_line", "needs"),
    [
        ("/** anyone", Reach.NOTHING, "GET /cubes", READER),
        ("/** anyone", Reach.READS, "GET /cubes", ANYONE),
        ("/** anyone", Reach.READS, "POST /cubes/sales/query", ANYONE),
        ("/** anyone", Reach.READS, "POST /database/tables/orders/rows", WRITER),
        ("/** anyone", Reach.READS, "GET /backups", ADMIN),
        ("/** admin", Reach.NOTHING, "GET /cubes", ADMIN),
        ("/** admin for=application", Reach.EVERYTHING, "GET /cubes", READER),
        ("/** anyone", Reach.EVERYTHING, "POST /database/tables/orders/rows", ANYONE),
        ("/** anyone", Reach.EVERYTHING, "GET /backups", ANYONE),
        ("/** anyone", Reach.EVERYTHING, "POST /backups", ADMIN),
        ("/backups/** reader", Reach.EVERYTHING, "POST /backups", READER),
        ("/api/cluster/** reader", Reach.EVERYTHING, "POST /api/cluster/stop", ADMIN),
        ("/api/cluster/** writer", Reach.EVERYTHING, "POST /api/cluster/stop", WRITER),
        ("/api/cluster/stop/** reader", Reach.EVERYTHING, "POST /api/cluster/stop", READER),
        ("/api/cluster/stop reader", Reach.EVERYTHING, "POST /api/cluster/stop", READER),
        ("/actuator/** reader", Reach.EVERYTHING, "POST /actuator/loggers/root", ADMIN),
        ("/databases/* reader", Reach.EVERYTHING, "DELETE /databases/Shop", ADMIN),
        ("/databases/* reader methods=DELETE", Reach.EVERYTHING, "DELETE /databases/Shop", READER),
        ("/databases/** reader methods=DELETE", Reach.EVERYTHING, "DELETE /databases/Shop", ADMIN),
        ("/databases/Shop/** reader", Reach.EVERYTHING, "PUT /databases/Shop/settings/a", ADMIN),
        ("/databases/*/settings/** reader", Reach.EVERYTHING, "PUT /databases/Shop/settings/a", READER),
        ("/** anyone", Reach.EVERYTHING, "GET /actuator/heapdump", ADMIN),
        ("/actuator/heapdump reader", Reach.EVERYTHING, "GET /actuator/heapdump", READER),
    ],
)
def test_a_wide_rule_opens_no_administrative_route_of_the_node(rule, reach, request_line, needs):
    rules = NodeRules(AccessRules(read_rules(rule)), lambda _: reach, admin_paths=["/actuator/heapdump"])
    method, path = request_line.split()
    assert rules.needs(method, path) is rules.needs(method, f"{path}\n") is needs


def test_a_rule_that_cannot_open_a_route_does_not_hide_the_later_ones():
    given = AccessRules(read_rules("/** anyone", "/cubes/pay/** admin groups=staff"))
    rules = NodeRules(given, lambda rule: Reach.NOTHING if rule.path == "/**" else Reach.EVERYTHING)
    assert rules.needs("GET", "/cubes/pay") is rules.restriction("GET", "/cubes/pay") is ADMIN
    assert [rules.missing_groups(groups, "GET", "/cubes/pay") for groups in ([], ["staff"])] == [{"staff"}, set()]


def test_a_rule_for_the_node_opens_no_route_of_the_application():
    rules = AccessRules(read_rules("/** anyone for=node", "/orders writer"))
    assert [ApplicationRules(rules).needs("GET", path) for path in ("/orders", "/notes")] == [WRITER, READER]
    assert [ExplicitRules(rules).needs("GET", path) for path in ("/orders\n", "/notes")] == [WRITER, ANYONE]


def test_the_writes_that_a_wildcard_opens_are_listed_with_its_names():
    routes = ["GET,PUT /databases/{database}/docs/{id:path}", "POST /databases/{database}/query"]
    declarations = DataDeclarations([{DataUse.CHANGES_ENTRIES: routes}])
    opening, writing = read_rules("/databases/Shop/docs/news/today/** anyone", "/databases/Shop/** writer")
    rules = NodeRules(AccessRules([opening, writing]), lambda _: Reach.EVERYTHING, declarations=declarations)
    assert list(rules.list_opened_writes(opening)) == [("PUT", "/databases/Shop/docs/news/today")]
    assert list(rules.list_opened_writes(writing)) == []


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
    rules = NodeRules(given, lambda _: Reach.EVERYTHING, read_version=sources.read_version)
    assert rules.needs("POST", "/cubes/sales/query") is READER
    behind["orders"] = ["Pay"]
    assert rules.needs("POST", "/cubes/sales/query") is ADMIN
    assert sources.find("document database", "sales") == {"Pay"}
