"""A cell without the date has the rate of its last day with rows, also in a cube with parts, which is a query cube."""

import pytest

from app_framework.distribution.autoconfigure import DistributionAutoConfiguration
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.testing import Client, ContextRunner
from tests.studio.shop import AUTO

pytestmark = pytest.mark.promise

FILES = {
    "sales.csv": "day,shop,currency,amount\n2025-01-10,a,USD,100\n2025-02-10,b,USD,100\n",
    "budget.csv": "day,page,currency,target\n2025-01-01,x,USD,10\n2025-02-01,y,USD,20\n",
    "rates.csv": "currency,since,rate\nUSD,2025-01-01,1\nUSD,2025-01-20,7\nUSD,2025-02-01,2\n",
}
MODEL = """
server.enabled: false
database:
  tables: {sales: {source: {csv: sales.csv}}, budget: {source: {csv: budget.csv}}, rates: {source: {csv: rates.csv}}}
schemas:
  Shop:
    cubes:
      shop:
        dimensions: {Currency: [currency]}
        parts:
          selling:
            base: sales
            dimensions: {Time: {date: day, levels: [year, month, date]}, Shop: [shop]}
            measures: {amount: {sum: amount}}
          planning:
            base: budget
            dimensions: {Time: {date: day, levels: [year, month]}, Page: [page]}
            measures: {target: {sum: target}}
        measures:
          rate: {lookup: rates.rate, by: {currency: currency, date: latest(since)}}
          converted: {formula: amount * rate}
          euros: {per: [currency], aggregate: sum, of: converted}
          converted_target: {formula: target * rate}
          planned: {per: [currency], aggregate: sum, of: converted_target}
          gap: {formula: "coalesce(amount, 0) - coalesce(target, 0)"}
"""
JANUARY = {"year": 2025, "month": 1}


@pytest.fixture(scope="module")
def post(tmp_path_factory):
    folder = tmp_path_factory.mktemp("shop")
    for name, text in FILES.items():
        (folder / name).write_text(text)
    auto = [*AUTO, MessagingAutoConfiguration, DistributionAutoConfiguration]
    with ContextRunner(auto).directory(folder).yaml(MODEL).run() as context, Client(context) as client:
        yield lambda route, **request: client.post(f"/cubes/shop/{route}", json=request).json()


def test_a_month_has_the_rate_of_its_last_day_with_rows(post):
    assert post("query", measures=["euros"], levels=["month"])["rows"] == [[1, 100], [2, 200]]


@pytest.mark.parametrize("january", [{"filter": "euros", "where": JANUARY}, {"at": "euros", "members": JANUARY}])
def test_a_measure_of_one_month_has_the_rate_of_that_month(post, january):
    assert post("query", measures=["january"], define={"january": january})["rows"] == [[100]]


def test_a_budget_by_month_has_the_same_rate(post):
    assert post("query", measures=["planned"], levels=["month"])["rows"] == [[1, 10], [2, 40]]
    assert post("query", measures=["planned"], levels=["page"], where=JANUARY)["rows"] == [["x", 10]]


def test_the_effects_of_members_have_the_rates_of_their_periods(post):
    found = post("explain-change", measure="euros", levels=["shop"], to={"month": 2}, **{"from": {"month": 1}})
    assert {member["member"]: member["effect"] for member in found["levels"][0]["members"]} == {"a": -100, "b": 200}


@pytest.mark.parametrize("measure", ["target", "gap"])
def test_a_whole_month_of_a_budget_is_not_compared_with_a_cut_one(post, measure):
    cut = {"date": {"from": "2025-02-01", "to": "2025-02-15"}}
    found = post("explain-change", measure=measure, to=cut, **{"from": JANUARY})
    assert "days that cut the month of a budget" in found["detail"]


@pytest.mark.parametrize("measure", ["target", "gap"])
def test_a_budget_has_no_change_between_days(post, measure):
    found = post("explain-change", measure=measure, to={"date": "2025-02-10"}, **{"from": {"date": "2025-01-10"}})
    assert "has no value in the period `from`" in found["detail"]
