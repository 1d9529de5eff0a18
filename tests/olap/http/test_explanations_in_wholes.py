"""Explanations of a change in a cube with parts: levels from measures, and the hints of its queries."""

import pytest

from app_framework.distribution.autoconfigure import DistributionAutoConfiguration
from app_framework.mcp.autoconfigure import McpAutoConfiguration
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.olap.explanations import change_explanation
from app_framework.testing import Client, ContextRunner
from tests.olap.access.couriers import call_tool
from tests.studio.shop import AUTO

pytestmark = pytest.mark.promise

FILES = {
    "orders.csv": "shop,item,day,total\nann,tea,2025-01-10,10\nbob,cup,2025-01-20,5\nann,tea,2025-02-05,30\n"
    "ann,cup,2025-02-06,4\nbob,tea,2025-02-07,1\n",
    "budget.csv": "shop,page,month,target\nann,a,2025-01-01,10\nbob,b,2025-02-01,50\ncem,b,2025-02-01,50\n",
}
MODEL = """
server.enabled: false
database: {tables: {orders: {source: {csv: orders.csv}}, budget: {source: {csv: budget.csv}}}}
schemas:
  Shop:
    cubes:
      shop:
        dimensions:
          Shop: [shop]
          Time: {date: {selling: day}, levels: [year, month, date]}
          Frequency: {levels: {times_sold: {per: [item], of: orders}}}
        parts:
          selling: {base: orders, dimensions: {Item: [item]}, measures: {sold: {sum: total}, orders: {count: "*"}}}
          planning:
            base: budget
            dimensions: {Time: {date: month, levels: [year, month]}, Page: [page]}
            measures: {target: {sum: target}}
        measures:
          variance: {formula: "coalesce(sold, 0) - coalesce(target, 0)"}
"""
NO_REST = {"members": 0, "change": 0}
MONTHS = {"from": {"month": 1}, "to": {"month": 2}}
DAYS = {"from": {"date": {"to": "2025-02-05"}}, "to": {"date": {"from": "2025-02-06"}}}  # they cut a month


@pytest.fixture(scope="module")
def client(tmp_path_factory):
    folder = tmp_path_factory.mktemp("shop")
    for name, text in FILES.items():
        (folder / name).write_text(text)
    auto = [*AUTO, MessagingAutoConfiguration, DistributionAutoConfiguration, McpAutoConfiguration]
    with ContextRunner(auto).directory(folder).yaml(MODEL).run() as context, Client(context) as client:
        yield client


def explain(client, measure, request):
    return client.post("/cubes/shop/explain-change", json={"measure": measure, **request})


def list_effects(response):
    assert response.status_code == 200, response.text
    levels = response.json()["levels"]
    return {level["level"]: {one["member"]: one["effect"] for one in level["members"]} for level in levels}


@pytest.mark.parametrize("limit", [1, 5])
@pytest.mark.parametrize("wrapped", [False, True])
def test_a_member_without_a_ratio_has_its_effect(client, limit, wrapped):
    define = {
        "cups": {"filter": "orders", "where": {"item": "cup"}},
        "ratio": {"formula": "sold / cups"},
        "wrapped": {"filter": "ratio", "where": {"shop": ["ann", "bob"]}},
    }
    request = MONTHS | {"levels": ["item"], "define": define, "limit": limit}
    response = explain(client, "wrapped" if wrapped else "ratio", request)
    assert list_effects(response) == {"item": dict([("tea", 21), ("cup", -1)][:limit])}
    assert response.json()["levels"][0]["rest"] == ({"members": 1, "change": -1} if limit == 1 else NO_REST)


def test_a_hint_says_that_too_many_members_have_no_ratio(client, monkeypatch):
    monkeypatch.setattr(change_explanation, "COMPUTED_MAX", (0, 0))
    define = {"cups": {"filter": "orders", "where": {"item": "cup"}}, "ratio": {"formula": "sold / cups"}}
    response = explain(client, "ratio", MONTHS | {"levels": ["item"], "define": define})
    assert "Level 'item' has more than 0 members with rows and no value" in response.json()["hints"][0]


def test_a_member_without_a_ratio_of_two_parts_has_its_effect(client):
    request = MONTHS | {"levels": ["shop"], "define": {"ratio": {"formula": "target / orders"}}}
    assert list_effects(explain(client, "ratio", request))["shop"]["cem"] == pytest.approx(50 / 3)


def test_a_level_from_a_measure_explains_a_change_although_another_part_lacks_it(client):
    by_frequency = {"times_sold": {3: 21, 2: -1}}
    assert list_effects(explain(client, "sold", MONTHS | {"levels": ["times_sold"]})) == by_frequency
    others = {"shop": {"ann": 24, "bob": -4}, "item": {"tea": 21, "cup": -1}}
    assert list_effects(explain(client, "sold", MONTHS)) == others
    assert list_effects(explain(client, "sold", MONTHS | {"where": {"times_sold": 3}})) == {
        "shop": {"ann": 20, "bob": 1}
    }


@pytest.mark.parametrize("measure", ["target", "variance"])
def test_a_level_from_a_measure_of_another_part_is_left_out_or_refused_by_its_name(client, measure):
    assert "times_sold" not in explain(client, measure, MONTHS).raise_for_status().text
    refused = explain(client, measure, MONTHS | {"levels": ["times_sold"]})
    assert refused.status_code == 400
    assert "'times_sold'" in refused.json()["detail"]


def test_an_explanation_has_the_hints_of_a_query_also_for_assistants(client):
    query = {"measures": ["variance"], "where": {"item": "tea"}}
    hints = client.post("/cubes/shop/query", json=query).json()["hints"]
    request = MONTHS | {"levels": ["shop"], "where": {"item": "tea"}}
    assert explain(client, "variance", request).json()["hints"] == hints
    path, call = call_tool("explain_change", cube="shop", measure="variance", **request)
    assert client.post(path, json=call).json()["result"]["structuredContent"]["hints"] == hints
    assert "hints" not in explain(client, "sold", request).json()
    assert "hints" not in explain(client, "variance", MONTHS).json()


def test_periods_that_cut_a_budget_are_refused_with_the_hint_of_a_query(client):
    (hint,) = client.post("/cubes/shop/query", json={"measures": ["variance"], "where": DAYS["to"]}).json()["hints"]
    assert hint in explain(client, "variance", DAYS).json()["detail"]
