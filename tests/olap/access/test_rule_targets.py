"""No access rule is lost in silence, by a rename or by a wrong name."""

import logging

import pytest

from app_framework.database import ModelError, Table
from app_framework.olap.access.rule_targets import check_renamed_tables, warn_of_unknown_targets
from app_framework.security.properties import AccessRuleProperties

pytestmark = pytest.mark.promise
EMPLOYEES = [Table("employees", renamed_from="Staff")]
CLOSED = {"path": "/database/tables/staff/**", "role": "admin"}


def read_rules(*rules):
    return [AccessRuleProperties.model_validate(rule).rule() for rule in rules]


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
        ("/database/tables/Plans/**", False, "the table 'Plans', which this node does not declare"),
        ("/cubes/salaries/**", False, "the cube 'salaries'"),
        ("/studio/cubes/salaries/**", False, "the cube 'salaries'"),
        ("/cubes/sales/tables/notes/rows", False, "the table 'notes'"),
        ("/cubes/sale/**", True, "Did you mean: sales"),
        ("/cubes/world/**", True, ""),
        ("/cubes/query", False, ""),
        ("/cubes/*/tables/plans/**", False, ""),
        ("/database/tables/**", False, ""),
    ],
)
def test_a_rule_for_an_unknown_name_causes_a_warning(caplog, path, is_distributed, expected):
    rules = read_rules({"path": path, "role": "admin"})
    warn_of_unknown_targets(rules, ["plans"], ["sales"], is_distributed=is_distributed)
    warnings = [record.getMessage() for record in caplog.records if record.levelno == logging.WARNING]
    assert [expected in warning for warning in warnings] == ([True] if expected else [])
