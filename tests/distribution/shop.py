"""A shop with sales by region and exchange rates, for tests in which the data changes."""

from app_framework.olap import CubeQuery
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing.cubes.results import CubeResult

REGIONS = {"app": ["region"]}
RATES = [{"currency": "USD", "since": 0, "rate": 2}, {"currency": "CHF", "since": 0, "rate": 5}]
MODEL = {
    "base": "sales",
    "derive": False,
    "keys": {"sales": ["id"], "rates": ["currency", "since"]},
    "references": ["sales.(currency, day) -> rates.(currency, latest(since))"],
    "dimensions": {"Region": ["region"], "Currency": ["currency"], "Day": ["day"]},
    "measures": {"amount": {"sum": "amount"}, "euros": {"sum": "amount * rates.rate"}, "sold": {"count": "*"}},
}


def sale(id_, region, amount=1, currency="USD", day=3):
    return {"id": id_, "region": region, "currency": currency, "day": day, "amount": amount}


def rate(value, currency="USD", since=0):
    return [{"currency": currency, "since": since, "rate": value}]


def open_shop(helper, name, *sales, rates=RATES, **more):
    return helper.data_node(name, {"sales": sales, "rates": rates}, **(MODEL | more))


def query_as(world, rule, measures, levels=(), **more):
    """Return the result for a user whose cube rule has a filter."""
    return CubeResult(world.wait(world.cube.readable(ReadablePart((rule,))).query(CubeQuery(measures, levels, **more))))
