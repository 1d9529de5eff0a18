"""A range of dates that consists of whole periods filters a budget. Expected values are added up in plain Python."""

import csv
import random
from datetime import date, datetime, timedelta

import pytest

from app_framework.olap import CubeQuery, Manager
from app_framework.testing import DistributionTestHelper
from tests.distribution.model.generated_budgets import DAYS, WHOLES, prepare, read_cells
from tests.examples import sample

pytestmark = pytest.mark.slow
VARIANCE = {"variance": {"formula": "coalesce(sold, 0) - coalesce(target, 0)"}}
TESTED = [whole for whole in WHOLES if whole.name in "acdg"]
DAY = timedelta(1)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("ranges")


@pytest.fixture(scope="module")
def node(folder):
    with prepare(folder, TESTED).run() as context:
        yield context


def add_up(folder, table, first, last, group):
    with (folder / f"{table}.csv").open() as lines:
        rows = [row for row in csv.DictReader(lines) if group == "staff" or row["shop"] == "south"]
    amounts = [int(row["amount"]) for row in rows if first <= date.fromisoformat(row["booked"]) <= last]
    return sum(amounts) if amounts else None


@pytest.mark.parametrize("seed", sample(1, range(5)))
@pytest.mark.parametrize("whole", TESTED, ids=lambda whole: whole.calendar)
def test_whole_periods_have_a_budget_and_cut_ones_have_no_variance(node, folder, whole, seed):
    chance = random.Random(f"{whole.name} {seed}")
    starts = [day for day in DAYS[550:1000] if whole.find_members(day) != whole.find_members(day - DAY)]
    for shape in ("closed", "from", "below", "cut"):
        first, after = sorted(chance.sample(starts, 2))
        days, bounds = {
            "closed": ((first, after - DAY), {"above": first - DAY, "to": after - DAY}),
            "from": ((first, date.max), {"from": first}),
            "below": ((date.min, after - DAY), {"below": after}),
            "cut": ((first, after), {"from": first, "to": after}),
        }[shape]
        where = {"date": {key: str(day) for key, day in bounds.items()}}
        group = chance.choice(["staff", "south"])
        sold, target = (add_up(folder, whole.part(table), *days, group) for table in ("sales", "budget"))
        expected = (sold, None, None) if shape == "cut" else (sold, target, (sold or 0) - (target or 0))
        names = ["sold", "target", "variance"]
        filtered = {f"in {name}": {"filter": name, "where": where} for name in names}
        found = [
            read_cells(node, whole.name, names, group=group, define=VARIANCE, where=where),
            read_cells(node, whole.name, names, group=group, define=VARIANCE, any=[where, {"year": 1999}]),
            read_cells(node, whole.name, [*filtered], group=group, define=VARIANCE | filtered),
        ]
        assert found == [{(): expected}] * 3, (where, group)


@pytest.mark.parametrize("members", [{"year": 2024}, {"date": "2024-01-15"}])
def test_a_budget_in_the_query_does_not_change_a_fixed_member(node, members):
    asked = {
        "define": {"fixed": {"at": "sold", "members": members}},
        "where": {"date": {"from": "2025-01-01", "to": "2025-12-31"}},
    }
    cube = node[Manager].cube("a")
    alone, beside = (cube.query_sync(CubeQuery(names, **asked)) for names in (["fixed"], ["fixed", "target"]))
    assert beside.rows[0][0] == alone.rows[0][0]


def test_a_range_is_not_reported_as_a_relative_period(node):
    query = CubeQuery(["target"], where={"date": {"from": "2025-01-01", "to": "2025-02-28"}})
    cells = node[Manager].cube("a").query_sync(query)
    assert cells.rows[0][0]
    assert not cells.periods
    assert not cells.hints


@pytest.mark.promise
def test_a_range_filters_the_budget_of_another_node():
    def write_model(name, levels, amounts):
        rows = [{"day": date.fromisoformat(day), "amount": amount} for day, amount in amounts.items()]
        dimensions = {"Time": {"date": "day", "levels": levels}}
        return {"rows": {name: rows}, "dimensions": dimensions, "measures": {name: {"sum": "amount"}}, "derive": False}

    sold = write_model("sold", ["year", "month", "date"], {"2025-01-10": 160, "2025-02-03": 540, "2025-03-04": 9})
    target = write_model("target", ["year", "month"], {"2025-01-01": 200, "2025-02-01": 500, "2026-03-01": 300})
    with DistributionTestHelper() as nodes:
        nodes.data_node("a", application="selling", **sold)
        nodes.data_node("b", application="planning", **target)
        world = nodes.query_node("world", {"selling": [], "planning": []})

        def ask(bounds):
            return world.ask(
                CubeQuery(["sold", "target", "variance"], where={"date": bounds}, define=VARIANCE)
            ).cells.rows

        assert ask({"from": "2025-01-01", "to": "2025-02-28"}) == [(700, 700, 0)]
        assert ask({"from": "2025-02-01"}) == [(549, 800, -251)]
        assert ask({"from": "2025-01-01", "to": "2025-02-27"}) == [(700, None, None)]


@pytest.mark.promise
def test_a_range_of_timestamps_filters_the_budget_also_beside_a_level_of_dates():
    months = {"year": "year(ts)", "month": "month(ts)"}

    def write_model(name, levels, amounts):
        rows = [{"ts": datetime.fromisoformat(time), "amount": amount} for time, amount in amounts.items()]
        dimensions = {"Time": {"levels": levels}}
        return {"rows": {name: rows}, "dimensions": dimensions, "measures": {name: {"sum": "amount"}}, "derive": False}

    times = {**months, "date": "cast(ts as date)", "ts": "ts"}
    sold = write_model("sold", times, {"2025-01-10T08:00": 160, "2025-02-28T16:40": 540, "2025-03-01T00:00": 9})
    target = write_model("target", months, {"2025-01-01": 200, "2025-02-01": 500, "2026-03-01": 300})
    with DistributionTestHelper() as nodes:
        nodes.data_node("a", application="selling", **sold)
        nodes.data_node("b", application="planning", **target)
        world = nodes.query_node("world", {"selling": [], "planning": []})

        def ask(bounds):
            return world.ask(CubeQuery(["sold", "target"], where={"ts": bounds})).cells.rows

        assert ask({"from": "2025-01-01", "to": "2025-02-28"}) == [(700, 700)]
        assert ask({"relative": "2025-01-01 to 2025-02-28"}) == [(700, 700)]
        assert ask({"from": "0001-01-01", "below": "2025-03-01T00:00:00"}) == [(700, 700)]
        assert ask({"above": "2025-01-31", "to": "9999-12-31"}) == [(549, 800)]
        assert ask({"from": "2025-01-01", "to": "2025-02-28T00:00:00"}) == [(160, None)]
        assert ask({"from": "2025-01-01", "to": "2025-02-27"}) == [(160, None)]


@pytest.mark.promise
@pytest.mark.parametrize("level", ["date", "ts"])
def test_a_range_in_a_measure_of_the_model_filters_the_budget_like_one_in_a_query(level):
    months = {"year": "year(ts)", "month": "month(ts)"}

    def write_model(name, levels, amounts):
        rows = [{"ts": datetime.fromisoformat(time), "amount": amount} for time, amount in amounts.items()]
        dimensions = {"Time": {"levels": levels}}
        return {"rows": {name: rows}, "dimensions": dimensions, "measures": {name: {"sum": "amount"}}, "derive": False}

    def write_measures(prefix):
        whole = {level: {"from": "2024-12-01", "to": "2025-02-28"}}
        cut = {level: {"from": "2024-12-01", "to": "2025-02-27"}}
        return {
            f"{prefix}_gap": VARIANCE["variance"],
            f"{prefix}_whole": {"filter": "target", "where": whole},
            f"{prefix}_variance": {"filter": f"{prefix}_gap", "where": whole},
            f"{prefix}_any": {"filter": "target", "any": [whole, {"year": 2026}]},
            f"{prefix}_cut": {"filter": f"{prefix}_gap", "where": cut},
        }

    times = {**months, "date": "cast(ts as date)", "ts": "ts"}
    sold = write_model("sold", times, {"2025-01-10T08:00": 160, "2025-02-28T16:40": 550, "2025-03-01T00:00": 9})
    target = write_model("target", months, {"2025-01-01": 200, "2025-02-01": 500, "2026-03-01": 300})
    with DistributionTestHelper() as nodes:
        nodes.data_node("a", application="selling", **sold)
        nodes.data_node("b", application="planning", **target)
        world = nodes.query_node("world", {"selling": [], "planning": []}, measures=write_measures("own"))
        define = write_measures("asked")
        own, asked = ([*write_measures(prefix)][1:] for prefix in ("own", "asked"))
        assert world.ask(CubeQuery(own)).cells.rows == [(700, 10, 1000, None)]
        by_month = world.ask(CubeQuery(own, ["year", "month"])).cells.rows
        assert by_month == world.ask(CubeQuery(asked, ["year", "month"], define=define)).cells.rows
        assert not world.ask(CubeQuery(own[:3])).cells.hints
