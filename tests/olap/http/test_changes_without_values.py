"""`explain-change` takes a missing amount for zero, and no other missing value."""

import pytest

from app_framework.testing import Client, ContextRunner
from tests.studio.shop import AUTO

pytestmark = pytest.mark.promise

FILES = {
    "sales.csv": "month,shop,amount,cost\n1,a,10,4\n1,b,6,1\n2,a,20,\n3,c,8,0\n4,a,9,3\n5,a,7,2\n5,b,50,\n",
    "rates.csv": "month,rate\n1,0.5\n4,0.25\n",
}
MODEL = """
server.enabled: false
database: {tables: {sales: {source: {csv: sales.csv}}, rates: {source: {csv: rates.csv}}}}
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        dimensions: {Month: [month], Shop: [shop]}
        measures:
          amount: {sum: amount}
          cost: {sum: cost}
          shops: {count_distinct: shop}
          mean: {avg: amount}
          least: {min: amount}
          mean_of_a: {filter: mean, where: {shop: a}}
          mean_or_zero: {formula: "coalesce(mean, 0)"}
          profit: {formula: amount - cost}
          markup: {formula: amount / cost}
          with_fee: {formula: amount + 100}
          by_zero: {formula: amount / 0}
          by_difference: {formula: amount / (1 - 1)}
          quartered: {formula: amount / (2 * 2)}
          halved: {formula: "round(-amount / 2, 1)"}
          gain: {formula: case when amount > cost then amount - cost end}
          rate: {lookup: rates.rate, by: {month: month}}
          converted: {formula: amount * rate}
          monthly: {per: [month], aggregate: sum, of: converted}
          factor: {lookup: rates.rate, where: {month: 7}}
          scaled: {formula: amount * factor}
"""
WITHOUT_ROWS, WITHOUT_COST, FREE = 9, 2, 3


@pytest.fixture(scope="module")
def explain(tmp_path_factory):
    folder = tmp_path_factory.mktemp("shop")
    for name, text in FILES.items():
        (folder / name).write_text(text)
    with ContextRunner(AUTO).directory(folder).yaml(MODEL).run() as context, Client(context) as client:

        def explain(measure, before, after, **more):
            request = {"measure": measure, "from": {"month": before}, "to": {"month": after}, **more}
            return client.post("/cubes/sales/explain-change", json=request).json()

        yield explain


@pytest.mark.parametrize(
    ("measure", "month", "change"),
    [
        ("amount", WITHOUT_ROWS, -16),
        ("cost", WITHOUT_COST, -5),
        ("shops", WITHOUT_ROWS, -2),
        ("profit", WITHOUT_ROWS, -11),
        ("mean_or_zero", WITHOUT_ROWS, -8),
        ("halved", WITHOUT_ROWS, 8),
        ("quartered", WITHOUT_ROWS, -4),
        ("gain", WITHOUT_ROWS, -11),
    ],
)
def test_a_missing_amount_is_zero(explain, measure, month, change):
    assert explain(measure, 1, month)["change"] == change


@pytest.mark.parametrize(
    ("measure", "month"),
    [
        ("mean", WITHOUT_ROWS),
        ("least", WITHOUT_ROWS),
        ("mean_of_a", FREE),
        ("markup", WITHOUT_ROWS),
        ("markup", FREE),
        ("profit", WITHOUT_COST),
        ("with_fee", WITHOUT_ROWS),
    ],
)
def test_an_unknown_value_has_no_change(explain, measure, month):
    assert "has no value in the period `to`" in explain(measure, 1, month)["detail"]
    assert "has no value in the period `from`" in explain(measure, month, 1)["detail"]


@pytest.mark.parametrize("measure", ["converted", "scaled", "by_zero", "by_difference"])
def test_an_amount_without_a_factor_has_no_change(explain, measure):
    assert "has no value in the period `from`" in explain(measure, 1, 4)["detail"]


def test_a_refusal_of_the_cube_names_the_measure_of_the_request(explain):
    assert "measure 'monthly' cannot be computed: a lookup finds no value" in explain("monthly", 1, 2)["detail"]


def test_a_difference_has_effects_unless_a_member_lacks_an_operand(explain):
    (level,) = explain("profit", WITHOUT_ROWS, 1)["levels"]
    assert {member["member"]: member["effect"] for member in level["members"]} == {"a": 6, "b": 5}
    assert "keep their earlier rows" in explain("profit", WITHOUT_ROWS, 5, levels=["shop"])["detail"]


def test_a_level_is_left_out_if_an_effect_is_unknown(explain):
    """Shop c has all rows of the later month and none of the earlier one, so no mean remains without its change."""
    found = explain("mean", 4, FREE)
    assert (found["change"], found["levels"]) == (-1, [])
    assert "members of level 'shop' keep their earlier rows" in found["hints"][0]
    assert "keep their earlier rows" in explain("mean", 4, FREE, levels=["shop"])["detail"]
