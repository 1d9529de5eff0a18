"""Cube rules only narrow: a part's rule, a second group or a detail that is left out gives no further rows."""

import pytest

from app_framework.distribution.copies.messages import Request
from app_framework.security import Principal
from app_framework.security.cube_rules import ALL_ROWS, AllOf, CubeRules, UserValues
from app_framework.security.properties import CubeRuleProperties

pytestmark = pytest.mark.promise
OWN, OPEN = {"shop": {"user": "shop"}}, {"status": "open"}
ALP = {"shop": UserValues(("alp",))}


def build(*rules, levels=("shop", "status", "buyer")):
    """Return the rules of the cube `whole` and of its `part`, which has some levels."""
    given = [CubeRuleProperties(cube=cube, groups=[group], **more) for cube, group, more in rules]
    built = CubeRules(rule.rule(position) for position, rule in enumerate(given))
    built.add_whole("whole", ["part"])
    built.add_part("part", "whole")
    built.fit_to_part("part", lambda where: {name: body for name, body in where.items() if name in levels})
    return built


def view(*groups, attributes=("shop",)):
    return Principal.viewer("ana", tenant="alp", groups=groups, attributes={name: ["alp"] for name in attributes})


def read(*groups, attributes=("shop",)):
    return Principal.of("ana", ["reader"], groups, {name: ["alp"] for name in attributes})


def find_rows(rules, cube, user):
    part = rules.part(cube, user)
    return None if part is None else list(part.rows)


@pytest.mark.parametrize(
    ("second", "with_both", "alone"),
    [
        ({}, [ALP], None),
        ({"where": OPEN}, [ALP, OPEN | ALP], [OPEN | ALP]),
        ({"where": "all"}, [{}], [{}]),
    ],
)
def test_the_rows_of_a_viewer_stay_inside_a_filter_by_an_attribute(second, with_both, alone):
    rules = build(("whole", "customer", {"where": OWN}), ("whole", "premium", second))
    assert find_rows(rules, "whole", view("customer", "premium")) == with_both
    assert find_rows(rules, "whole", view("premium")) == alone


def test_a_viewer_is_refused_without_a_filter_or_its_attribute_and_the_log_says_why(caplog):
    assert build(("whole", "customer", {})).part("whole", view("customer")) is None
    assert "a viewer needs a rule with `where`" in caplog.text
    rules = build(("whole", "customer", {"where": OWN}), ("whole", "premium", {"where": OPEN}))
    assert rules.part("whole", view("premium", attributes=())) is None
    assert "the attribute 'shop', which this user lacks" in caplog.text
    assert find_rows(rules, "whole", read("premium", attributes=())) == [OPEN]


@pytest.mark.parametrize("log_in", [view, read])
@pytest.mark.parametrize("group", ["customer", "custmer"])
def test_a_part_keeps_the_filter_of_its_whole_even_if_the_group_is_misspelt_there(log_in, group):
    rules = build(("whole", group, {"where": OWN}), ("part", "customer", {"where": OPEN}))
    assert find_rows(rules, "part", log_in("customer")) == [ALP | OPEN]


@pytest.mark.parametrize("log_in", [view, read])
@pytest.mark.parametrize(
    ("of_whole", "own", "rows"),
    [
        (OWN, {}, None),
        (OWN, OPEN, None),
        (OWN | {"buyer": {"user": "shop"}}, {}, None),
        ({"shop": "alp"} | OPEN, {}, None),
        ({"shop": "alp"}, OPEN, None),
        ({"shop": "alp", "buyer": {"user": "shop"}}, {}, [{"buyer": ALP["shop"]}]),
        ({"shop": "alp"}, {"buyer": {"user": "shop"}}, [{"buyer": ALP["shop"]}]),
        (OWN, {"buyer": {"user": "shop"}}, [{"buyer": ALP["shop"]}]),
        (OWN, "all", [{}]),
    ],
)
def test_a_part_that_lacks_the_level_of_the_tenant_is_closed(log_in, of_whole, own, rows):
    given = ("whole", "customer", {"where": of_whole}), ("part", "customer", {"where": own})
    rules = build(*given, levels=("status", "buyer"))
    assert find_rows(rules, "part", log_in("customer")) == rows
    ((_, in_whole),) = rules.part("whole", log_in("customer")).of_parts
    assert (in_whole is None) == (rows is None)


@pytest.mark.parametrize(("own", "rows"), [(OPEN, None), (OWN, [ALP]), ("all", [{}])])
def test_a_fixed_filter_of_a_part_does_not_stand_in_for_the_missing_one_of_its_whole(own, rows):
    rules = build(("whole", "customer", {}), ("part", "customer", {"where": own}))
    assert find_rows(rules, "part", view("customer")) == rows


def test_a_part_keeps_the_hidden_names_and_the_columns_of_its_whole():
    rules = build(("whole", "a", {"hide": ["cost"], "columns": ["id"]}), ("part", "a", {"columns": ["card", "id"]}))
    part = rules.part("part", read("a"))
    assert (part.rows, part.hide, part.columns) == (ALL_ROWS, {"cost"}, ("id",))


@pytest.mark.parametrize("columns", [[], ["id"]])
def test_columns_alone_restrict_a_reader(columns):
    rules = build(("whole", "*", {"columns": columns}), ("whole", "staff", {}))
    assert rules.part("whole", read("staff")).columns == tuple(columns)
    assert (rules.restricts("whole"), rules.restricting(read("staff"))) == (True, ("whole",))


def test_two_filters_of_one_level_reach_another_copy():
    rules = build(("whole", "a", {"where": OWN}), ("part", "a", {"where": {"shop": ["alp", "bay"]}}))
    request = Request("part", "query", {}, rules.part("part", read("a")), "", "")
    assert Request.parse(request.to_bytes()).part.rows == ({"shop": AllOf((ALP["shop"], ["alp", "bay"]))},)
