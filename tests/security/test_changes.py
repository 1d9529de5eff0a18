"""The function that decides whether a user may change rows or branches."""

import pytest

from app_framework.security import AccessRule, ForbiddenError, Principal, Role, UnauthenticatedError
from app_framework.security.access_rule import ANYONE
from app_framework.security.access_rules import AccessRules
from app_framework.security.changes import Author, DataChange, check_change, list_unmet_branch_rules
from app_framework.security.cube_rules import CubeRule, CubeRules

pytestmark = pytest.mark.promise
POST = frozenset({"POST"})
READER = Principal.of("rita", ["reader"])
WRITER = Principal.of("walt", ["writer"])
PLANNER = Principal.of("pia", ["writer"], ["planning"])
ADMIN = Principal.of("ada", ["admin"])
INSERT = DataChange("insert", "master", ["plans"])
DRAFT = DataChange("insert", "draft", ["plans"])
APPROVAL = DataChange("fast-forward", "draft", ["plans"])


def for_group(path):
    return AccessRule(path, ANYONE, groups=frozenset({"planning"}), has_role=False)


def find_refusal(rules, user, change, *, is_direct=True, cube_rules=()):
    known = AccessRules(rules).with_cube_rules(CubeRules(cube_rules), lambda cube: ["plans"] if cube == "local" else [])
    try:
        check_change(Author(user, is_direct), change, known, known.protected)
    except (ForbiddenError, UnauthenticatedError) as error:
        return str(error)
    return ""


def test_a_request_needs_a_writer_but_a_handler_needs_no_role_and_no_rule_of_a_table():
    rules = [AccessRule("/database/tables/plans/**", Role.ADMIN)]
    for change in (INSERT, DataChange("create-branch", "draft"), DataChange("delete-branch", "draft")):
        assert "needs the role 'writer'" in find_refusal([], READER, change)
        assert "no credentials" in find_refusal([], None, change)
        assert find_refusal(rules, None, change, is_direct=False) == ""
    assert "/database/tables/plans/rows needs the role 'admin'" in find_refusal(rules, WRITER, DRAFT)


@pytest.mark.parametrize("step", ["**", "rows", "delete"])
def test_a_fast_forward_needs_the_rules_of_the_tables_that_its_branch_has_changed(step):
    rules = [AccessRule(f"/database/tables/plans/{step}", Role.ADMIN, POST)]
    assert "has changed table 'plans'" in find_refusal(rules, WRITER, APPROVAL)
    assert find_refusal(rules, WRITER, DataChange("fast-forward", "draft", ["notes"])) == ""
    assert find_refusal(rules, ADMIN, APPROVAL) == ""


def test_a_reader_to_whom_a_rule_gives_the_fast_forward_needs_no_other_role():
    assert find_refusal([AccessRule("/database/branches/*/fast-forward", Role.READER)], READER, APPROVAL) == ""


@pytest.mark.parametrize("is_direct", [True, False])
@pytest.mark.parametrize(
    "rules",
    [
        [AccessRule("/database/branches/master/**", Role.ADMIN, POST)],
        [AccessRule("/database/branches/master", Role.ADMIN)],
        [AccessRule("/database/branches/master/*", Role.ADMIN, POST)],
        [AccessRule("/database/branches/master/fast-forward", Role.ADMIN)],
        [AccessRule("/database/**", Role.WRITER), AccessRule("/database/branches/master/**", Role.ADMIN)],
        [for_group("/database/branches/master/**")],
    ],
)
def test_a_rule_that_names_master_protects_its_rows(rules, is_direct):
    for change in (INSERT, DataChange("delete", "master", ["plans"]), APPROVAL):
        assert find_refusal(rules, WRITER, change, is_direct=is_direct).startswith("changing master")
        assert find_refusal(rules, Principal.of("root", ["admin"], ["planning"]), change, is_direct=is_direct) == ""
    for change in (DRAFT, DataChange("create-branch", "draft"), DataChange("delete-branch", "draft")):
        assert find_refusal(rules, WRITER, change, is_direct=is_direct) == ""


@pytest.mark.parametrize(
    "rule",
    [
        AccessRule("/database/branches/**", Role.ADMIN),
        AccessRule("/database/branches/*/**", Role.ADMIN),
        AccessRule("/database/branches/master/**", Role.ADMIN, frozenset({"DELETE", "GET"})),
        AccessRule("/database/tables/master/**", Role.ADMIN),
    ],
)
def test_other_rules_do_not_protect_master(rule):
    assert find_refusal([rule], WRITER, INSERT) == ""


def test_a_rule_for_master_opens_nothing():
    assert "'writer'" in find_refusal([AccessRule("/database/branches/master/**", ANYONE)], READER, INSERT)


@pytest.mark.parametrize("is_direct", [True, False])
@pytest.mark.parametrize(
    ("method", "refused"), [("POST", "insert create-branch"), ("DELETE", "delete-branch"), ("GET", "")]
)
def test_a_rule_for_a_branch_applies_with_its_methods(method, refused, is_direct):
    rules = [AccessRule("/database/branches/draft/**", Role.ADMIN, frozenset({method}))]
    changes = (DRAFT, DataChange("create-branch", "draft"), DataChange("delete-branch", "draft"))
    found = [change.action for change in changes if find_refusal(rules, WRITER, change, is_direct=is_direct)]
    assert found == refused.split()


def test_a_cube_rule_keeps_its_users_from_tables_and_branches_unless_a_rule_opens_them_to_their_group():
    restricting = {"cube_rules": [CubeRule(cube, frozenset({"*"}), {"region": "EU"}) for cube in ("local", "world")]}
    elsewhere = DataChange("insert", "master", ["remote"], "world")
    for change in (INSERT, elsewhere, DataChange("create-branch", "draft")):
        assert "cube-rules restrict" in find_refusal([], PLANNER, change, **restricting)
        assert find_refusal([], ADMIN, change, **restricting) == ""
    assert find_refusal([], PLANNER, DataChange("insert", "master", ["notes"]), **restricting) == ""
    tables, branches = for_group("/database/tables/plans/**"), for_group("/database/branches/**")
    assert find_refusal([tables], PLANNER, INSERT, **restricting) == ""
    assert "/database/tables/plans/rows reaches data" in find_refusal([branches], PLANNER, APPROVAL, **restricting)
    assert find_refusal([branches, tables], PLANNER, APPROVAL, **restricting) == ""


@pytest.mark.parametrize(
    ("change", "subject"),
    [
        (DataChange("insert", "master", ["plans"], "other"), "table 'plans'"),
        (DataChange("delete", "master", ["remote"], "local"), "table 'remote'"),
        (DataChange("create-branch", "draft", cube="other"), "its branches"),
    ],
)
def test_in_the_cubes_of_a_handler_a_cube_rule_also_restricts_administrators(change, subject):
    restricting = [CubeRule("local", frozenset({"*"}), {"region": "EU"})]
    assert f"cannot change {subject}" in find_refusal([], ADMIN, change, is_direct=False, cube_rules=restricting)


def test_users_who_meet_other_rules_for_branches_do_not_share_their_cubes():
    rules = AccessRules(
        [for_group("/database/branches/draft"), AccessRule("/database/**", Role.WRITER), AccessRule("/x", Role.ADMIN)]
    )
    unmet = [list_unmet_branch_rules(user, rules) for user in (PLANNER, WRITER, READER, None)]
    assert (unmet[0], len(set(unmet[:3])), unmet[2]) == ((), 3, unmet[3])
