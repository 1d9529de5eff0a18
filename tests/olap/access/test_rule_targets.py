"""No access rule is lost in silence, by a rename or by a wrong name."""

import pytest

from app_framework.database import ModelError, Table
from app_framework.olap.access.rule_targets import check_renamed_tables, list_confused_tables, list_unknown_targets
from app_framework.security.properties import AccessRuleProperties
from app_framework.security.rule_owners import list_node_rules

pytestmark = pytest.mark.promise
EMPLOYEES = [Table("employees", renamed_from="Staff")]
CLOSED = {"path": "/database/tables/staff/**", "role": "admin"}


def read_rules(*rules):
    return [*list_node_rules(AccessRuleProperties.model_validate(rule).rule() for rule in rules)]


@pytest.mark.parametrize(
    "rules",
    [
        [CLOSED],
        [{"path": "/database/tables/staff/delete", "groups": ["hr"]}],
        [{"path": "/database/tables/staff/**", "methods": ["GET"], "role": "writer"}],
        [{"path": "/cubes/*/tables/staff/**", "role": "admin"}],
        [CLOSED, {"path": "/database/tables/employees/**", "methods": ["POST"], "role": "admin"}],
        [CLOSED, {"path": "/database/tables/**", "role": "writer"}],
    ],
)
def test_a_rename_that_loses_a_rule_is_refused_with_its_path(rules):
    with pytest.raises(ModelError) as refusal:
        check_renamed_tables(read_rules(*rules), EMPLOYEES)
    (problem,) = refusal.value.problems
    assert rules[0]["path"] in problem.message
    assert rules[0]["path"].replace("staff", "employees") in problem.message


@pytest.mark.parametrize(
    "rules",
    [
        [CLOSED, {"path": "/database/tables/employees/**", "groups": ["hr"]}],
        [CLOSED, {"path": "/database/**", "role": "admin"}],
        [{"path": "/database/tables/staff/**", "groups": ["hr", "audit"]}, {"path": "/database/**", "groups": ["hr"]}],
        [{"path": "/database/tables/staff/**", "role": "anyone"}],
        [{**CLOSED, "for": "application"}],
        [{"path": "/tables/staff/**", "role": "admin"}],
    ],
)
def test_a_rename_that_keeps_the_protection_is_accepted(rules):
    check_renamed_tables(read_rules(*rules), EMPLOYEES)


@pytest.mark.parametrize(
    ("path", "is_distributed", "expected"),
    [
        ("/database/tables/Plans/**", False, "the table 'Plans', which is not declared"),
        ("/cubes/salaries/**", False, "the cube 'salaries'"),
        ("/studio/cubes/salaries/**", False, "the cube 'salaries'"),
        ("/cubes/sales/tables/notes/rows", False, "the table 'notes'"),
        ("/cubes/sale/**", True, "Did you mean: /cubes/sales/**"),
        ("/database/branches/Master", False, "Did you mean: /database/branches/master/**"),
        ("/database/branches/quarter/**", False, ""),
        ("/cubes/world/**", True, ""),
        ("/cubes/query", False, ""),
        ("/cubes/*/tables/plans/**", False, ""),
        ("/database/tables/**", False, ""),
    ],
)
def test_a_rule_that_restricts_an_unknown_name_is_refused(path, is_distributed, expected):
    def check(role):
        rules = read_rules({"path": path, "role": role})
        return list_unknown_targets(rules, ["plans"], ["sales"], is_distributed=is_distributed)

    assert [expected in problem.message for problem in check("admin")] == ([True] if expected else [])
    assert check("anyone") == check("reader") == []


def test_a_similar_name_of_another_node_is_accepted_beside_a_rule_for_the_own_one():
    rules = read_rules(*({"path": f"/cubes/sales_{region}", "role": "admin"} for region in ("eu", "us")))
    assert list_unknown_targets(rules[1:], [], ["sales_eu"], is_distributed=True) != []
    assert list_unknown_targets(rules, [], ["sales_eu"], is_distributed=True) == []


def test_a_rule_for_readers_restricts_beside_viewers_and_before_one_for_anyone():
    rules = read_rules({"path": "/cubes/sale/**", "role": "reader"}, {"path": "/cubes/**", "role": "anyone"})
    assert list_unknown_targets(rules, [], ["sales"], is_distributed=False) != []
    assert list_unknown_targets(rules[:1], [], ["sales"], is_distributed=False, has_viewers=True) != []


def test_an_analytic_table_at_the_path_of_a_keyed_one_is_refused():
    rules = read_rules({"path": "/tables/plans/**", "role": "admin"})
    (problem,) = list_confused_tables(rules, ["plans"])
    assert "/database/tables/plans" in problem.message
    assert list_confused_tables(rules, ["sales"]) == []
