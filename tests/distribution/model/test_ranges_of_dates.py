"""A range of dates that consists of whole periods filters a budget. Expected values are added up in plain Python."""

import csv
import random
from datetime import date, datetime, timedelta

import pytest

from app_framework.olap import CubeQuery, Manager
from app_framework.olap.periods.cube_periods import pin_periods
from app_framework.testing import DistributionTestHelper
from tests.distribution.model.generated_budgets import DAYS, WHOLES, prepare, read_cells
from tests.examples import sample, sample_combinations

pytestmark = pytest.mark.slow
VARIANCE = {"variance": {"formula": "coalesce(sold, 0) - coalesce(target, 0)"}}
TESTED = [whole for whole in WHOLES if whole.name in "acdg"]
DAY = timedelta(1)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("ranges")


@pytest.fixture(scope="module")
def node(folder):
    with prepare(folder, TESTED, write_own_measures).run() as context:
        yield context


def list_starts(whole):
    return [day for day in DAYS[550:1000] if whole.find_members(day) != whole.find_members(day - DAY)]


def list_own_ranges(whole):
    """Return the first and the last day of the ranges in the model, which begin and end with any period of a year."""
    starts = list_starts(whole)
    new_year = next(day for day in starts[1:] if whole.find_members(day)[0] != whole.find_members(day - DAY)[0])
    ends = [(None, day - DAY) for day in (starts[5], new_year)]
    return [(starts[2], starts[9] - DAY), (starts[4], None), (new_year, None), *ends]


def write_own_measures(whole):
    measures = {}
    for number, (first, last) in enumerate(list_own_ranges(whole)):
        where = {"date": {key: str(day) for key, day in (("from", first), ("to", last)) if day}}
        measures[f"gap {number}"] = {"formula": "sold - target"}
        measures[f"own {number}"] = {"filter": f"gap {number}", "where": where}
    return measures


def add_up(folder, table, first, last, group):
    with (folder / f"{table}.csv").open() as lines:
        rows = [row for row in csv.DictReader(lines) if group == "staff" or row["shop"] == "south"]
    amounts = [int(row["amount"]) for row in rows if first <= date.fromisoformat(row["booked"]) <= last]
    return sum(amounts) if amounts else None


@pytest.mark.parametrize("seed", sample(1, range(5)))
@pytest.mark.parametrize("whole", TESTED, ids=lambda whole: whole.calendar)
def test_whole_periods_have_a_budget_and_cut_ones_have_no_variance(node, folder, whole, seed):
    chance = random.Random(f"{whole.name} {seed}")
    starts = list_starts(whole)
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


@pytest.mark.parametrize("group", ["staff", "south"])
@pytest.mark.parametrize("whole", TESTED, ids=lambda whole: whole.calendar)
def test_open_and_fiscal_ranges_in_the_model_filter_the_budget(node, folder, whole, group):
    ranges = [(first or date.min, last or date.max) for first, last in list_own_ranges(whole)]
    sums = [[add_up(folder, whole.part(table), *days, group) for table in ("sales", "budget")] for days in ranges]
    expected = tuple(None if None in (sold, target) else sold - target for sold, target in sums)
    assert any(expected)
    assert read_cells(node, whole.name, [f"own {n}" for n in range(len(ranges))], group=group) == {(): expected}


LIFTING = {
    "year": {"at": "sold", "members": {"year": 2024}},
    "other year": {"at": "sold", "members": {"year": 2025}},
    "month": {"at": "sold", "members": {"year": 2024, "month": 2}},
    "day": {"at": "sold", "members": {"date": "2024-02-07"}},
    "without days": {"at": "sold", "members": {"year": 2025}, "ignore": ["date"]},
    "running": {"at": "run", "members": {"year": 2024, "month": 7}},
    "earlier running": {"at": "run", "members": {"year": 2024, "month": 3}},
    "later running": {"at": "run", "members": {"year": 2025, "month": 5}},
    "share": {"at": "part", "members": {"year": 2024, "month": 7}},
    "total without days": {"share": "sold", "hierarchy": "Shop", "ignore": ["date"]},
    "total without months": {"share": "sold", "hierarchy": "Shop", "ignore": ["month", "year"]},
    "rank without days": {"rank": "sold", "hierarchy": "Shop", "ignore": ["date"]},
}


@pytest.mark.parametrize(("cube", "name"), sample_combinations(["a", "g"], LIFTING))
def test_a_budget_has_its_value_beside_a_measure_that_lifts_filters_and_does_not_change_it(node, folder, cube, name):
    define = {"run": {"cumulative": "sold", "level": "month"}, "part": {"share": "sold", "hierarchy": "Time"}}
    define["lifting"] = LIFTING[name]
    for last, bounds in [("2024-08-31", {"to": "2024-08-31"}), ("9999-12-31", {})]:
        asked = {"define": define, "where": {"date": {"from": "2024-06-01", **bounds}}}
        for levels in ([], ["shop"], ["year", "month"]):
            alone = read_cells(node, cube, ["lifting", "sold"], levels, **asked)
            beside = read_cells(node, cube, ["lifting", "sold", "target"], levels, **asked)
            assert {members: beside[members][:2] for members in alone} == alone, (levels, bounds)
            target = add_up(folder, f"{cube}_budget", date(2024, 6, 1), date.fromisoformat(last), "staff")
            assert sum(values[2] or 0 for values in beside.values()) == target


def test_a_running_total_at_a_fiscal_month_before_all_rows_is_null(node):
    define = {"run": {"cumulative": "sold", "level": "month"}, "early": LIFTING["earlier running"]}
    assert read_cells(node, "g_sales", ["early"], define=define) == {(): (None,)}


def test_a_running_budget_at_a_later_month_does_not_pass_the_end_of_a_range(node):
    define = {"run": {"cumulative": "target", "level": "month"}}
    define["later"] = {"at": "run", "members": {"year": 2025, "month": 5}}
    where = {"date": {"from": "2024-06-01", "to": "2024-08-31"}}
    assert read_cells(node, "a", ["later"], define=define, where=where) == {(): (None,)}


def test_a_fixed_member_of_the_budget_obeys_a_range(node, folder):
    define = {f"in {year}": {"at": "target", "members": {"year": year}} for year in (2023, 2024, 2025)}
    found = read_cells(node, "a", [*define], define=define, where={"date": {"from": "2024-11-01", "to": "2025-02-28"}})
    days = [(date(2024, 11, 1), date(2024, 12, 31)), (date(2025, 1, 1), date(2025, 2, 28))]
    assert found == {(): (None, *(add_up(folder, "a_budget", *both, "staff") for both in days))}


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


def write_part(name, levels, amounts):
    rows = [{"ts": datetime.fromisoformat(time), "amount": amount} for time, amount in amounts.items()]
    levels = {"year": "year(ts)", "month": "month(ts)", **levels}
    model = {"dimensions": {"Time": {"levels": levels}}, "measures": {name: {"sum": "amount"}}, "derive": False}
    return {"rows": {name: rows}, **model}


@pytest.mark.promise
def test_a_range_of_times_with_a_zone_in_the_model_has_the_months_of_the_query():
    sold = write_part("sold", {"ts": "ts"}, {"2025-01-31T23:30Z": 1, "2025-02-10T08:00Z": 20, "2025-02-28T23:30Z": 300})
    target = write_part("target", {}, {"2025-01-15T00:00Z": 4, "2025-02-15T00:00Z": 50, "2026-03-15T00:00Z": 600})
    ranges = {
        "days": {"from": "2025-02-01", "to": "2025-02-28"},
        "later": {"from": "2025-02-01"},
        "instants": {"from": "2025-02-01T00:00:00+01:00", "below": "2025-03-01T00:00:00+01:00"},
    }
    measures = {name: {"filter": "both", "where": {"ts": bounds}} for name, bounds in ranges.items()}
    with DistributionTestHelper() as nodes:
        nodes.data_node("a", application="selling", **sold)
        nodes.data_node("b", application="planning", **target)
        measures["both"] = {"formula": "sold + target"}
        world = nodes.query_node("world", {"selling": [], "planning": []}, measures=measures)
        assert world.ask(CubeQuery([*ranges])).cells.rows == [(370, 970, None)]
        assert world.ask(CubeQuery([*ranges], time_zone="Europe/Vienna")).cells.rows == [(71, 971, 71)]


@pytest.mark.promise
@pytest.mark.parametrize("year", ["year(ts)", {"expression": "year(ts)", "order": [2026, 2025, 2024]}])
def test_an_open_range_keeps_a_year_that_is_committed_after_its_query_was_prepared(year):
    sold = write_part("sold", {"year": year, "ts": "ts"}, {"2024-12-10": 1, "2025-01-10": 20, "2025-02-10": 300})
    target = write_part("target", {"year": year}, {"2025-01-01": 4, "2025-02-01": 50})
    with DistributionTestHelper() as nodes:
        selling = nodes.data_node("a", application="selling", **sold)
        nodes.data_node("b", application="planning", **target)
        world = nodes.query_node("world", {"selling": [], "planning": []})
        query = CubeQuery(["sold", "target"], where={"ts": {"from": "2025-02-01"}})
        prepared = nodes.wait(world._node.living.begin(pin_periods(world.cube, query)))
        selling.insert("sold", [{"ts": datetime.fromisoformat("2027-01-01"), "amount": 6000}])
        assert world.ask(prepared).cells.rows == [(6300, 50)]
        assert world.ask(CubeQuery(["sold", "target"], where={"ts": {"to": "2025-01-31"}})).cells.rows == [(21, 4)]
        assert world.ask(CubeQuery(["sold", "target"], where={"ts": {"below": "2025-01-01"}})).cells.rows == [(1, None)]
