"""Calendar tables under cube rules: only `calendars` leaves one whole, and no measure along time is wrong."""

import logging
from datetime import date, timedelta
from itertools import product
from random import Random

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, QueryError
from app_framework.olap.model.reader import read_model
from app_framework.olap.modeler import Modeler
from app_framework.security.cube_rules import CubeRule, CubeRules, ReadablePart

FIRST = date(2023, 1, 1)
DAYS = [FIRST + timedelta(n) for n in range(3 * 365 + 1)]
DAY_COLUMNS = {"day": "date", "year": "int", "month": "int", "name": "text", "fy": "int", "period": "int"}
TABLES = [
    Table("sales", columns={"tenant": "text", "shop": "text", "day": "date", "units": "int"}),
    Table("days", columns=DAY_COLUMNS, key=["day"]),
]
DIMENSIONS = {
    "Tenant": ["tenant"],
    "Shop": ["shop"],
    "Civil": {"levels": {"year": "days.year", "month": "days.month", "day": "days.day"}},
    "Named": {"levels": {"in_year": "days.year", "name": {"column": "days.name", "order": {"by": "days.month"}}}},
    "Retail": {"levels": {"fy": "days.fy", "period": "days.period", "retail_day": "days.day"}},
}
CIVIL = {
    "year_ago": {"date_shift": "sold", "level": "day", "by": "P1Y"},
    "last_year": {"date_shift": "sold", "level": "day", "by": {"year": 1}},
    "so_far": {"cumulative": "sold", "level": "day"},
    "year_to_date": {"cumulative": "sold", "level": "day", "partition": "year"},
    "sixty_days": {"cumulative": "sold", "level": "day", "window": "P60D"},
    "two_months": {"cumulative": "sold", "level": "month", "window": [-1, 0]},
    "month_before": {"shift": "sold", "level": "month"},
    "closing": {"closing": "sold", "level": "day"},
    "opening": {"opening": "sold", "level": "day", "per": ["shop"]},
}
RETAIL = {
    "fy_ago": {"date_shift": "sold", "level": "retail_day", "by": {"fy": 1}},
    "period_ago": {"date_shift": "sold", "level": "period", "by": {"period": 1}},
    "fy_to_date": {"cumulative": "sold", "level": "retail_day", "partition": "fy"},
    "periods_so_far": {"cumulative": "sold", "level": "period"},
    "two_periods": {"cumulative": "sold", "level": "period", "window": [-1, 0]},
    "period_before": {"shift": "sold", "level": "period"},
    "strictly_before": {"shift": "sold", "level": "period", "strict": True},
    "last_period": {"closing": "sold", "level": "period"},
}
CUBE = {"dimensions": DIMENSIONS, "measures": {"sold": {"sum": "units"}, **CIVIL, **RETAIL}, "aggregates": "none"}
CIVIL_LEVELS = [[], ["year"], ["year", "month"], ["month"], ["in_year", "name"], ["day"]]
RETAIL_LEVELS = [["fy"], ["fy", "period"], ["period"], ["year", "period"]]
CIVIL_FILTERS = [{}, {"year": 2024}, {"month": [2, 7]}, {"day": {"from": "2024-02-10", "to": "2024-11-03"}}]
RETAIL_FILTERS = [{"fy": 2024}, {"fy": 2024, "period": 2}, {"period": [2, 5, 11]}, {"fy": [2023, 2025]}]
TENANT = {"tenant": "a"}
COUNT = 45


def describe_day(day):
    """A retail year has 13 periods of 28 days."""
    fy, rest = divmod((day - FIRST).days, 364)
    values = day, day.year, day.month, f"{day:%B}", 2023 + fy, 1 + rest // 28
    return dict(zip(DAY_COLUMNS, values, strict=True))


@pytest.fixture(scope="module")
def database():
    own = [date(2024, 1, 15), date(2024, 3, 9), date(2025, 3, 31), *Random(1).sample(DAYS[100:1000], 6)]
    sales = [{**TENANT, "shop": "xy"[i % 2], "day": day, "units": 2**i} for i, day in enumerate(own)]
    sales += [{"tenant": "b", "shop": "x", "day": day, "units": 1000} for day in DAYS[::5]]
    with Database.open(tables=TABLES, references=["sales.day -> days.day"]) as database:
        database.commit([Insert("sales", sales), Insert("days", [*map(describe_day, DAYS)])])
        yield database


@pytest.fixture(scope="module")
def declared(database):
    return Cube.of(CubeDefinition.of("sales", base="sales", calendars=["days"], **CUBE), database)


@pytest.fixture(scope="module")
def guessed(database):
    return Cube.of(CubeDefinition.of("sales", base="sales", **CUBE), database)


def restrict(cube, **where):
    return cube.readable(ReadablePart(({**TENANT, **where},)))


def ask(cube, measure, levels=(), **more):
    try:
        return cube.query_sync(CubeQuery([measure], levels, **more)).rows
    except QueryError as error:
        return str(error)


def draw_queries(measures, levels, filters, count):
    every = [*product(measures, levels, ([], ["shop"]), filters, ("none", "all"), (False, False, True))]
    for measure, times, others, where, totals, lists_all in Random(count).sample(every, count):
        yield measure, [*times, *others], {"where": where, "totals": totals, "all_members": times * lists_all}


@pytest.mark.promise
def test_only_a_declared_calendar_keeps_the_periods_of_others(declared, guessed):
    periods = {"levels": ["fy", "period"], "all_members": ["fy", "period"]}
    assert len(ask(restrict(declared), "sold", **periods)) == 40
    assert ask(restrict(guessed), "sold", **periods) == ask(restrict(guessed), "sold", periods["levels"])
    assert ask(guessed, "sold", **periods) == ask(declared, "sold", **periods)


@pytest.mark.promise
def test_a_rule_on_time_restricts_the_listed_periods_but_not_the_way_back(declared):
    ruled = restrict(declared, year=[2024, 2025])
    assert (2025, 3, 2) in ask(ruled, "year_ago", ["year", "month"])
    assert [year for year, _ in ask(ruled, "sold", ["year"], all_members=["year"])] == [2024, 2025]


def test_a_window_at_the_end_of_a_rule_on_time_needs_the_declared_calendar(declared, guessed):
    rule = {"day": {"from": "2024-01-01", "to": "2024-03-12"}}
    months = {"levels": ["year", "month"], "all_members": ["year", "month"]}
    assert ask(restrict(declared, **rule), "sixty_days", **months)[-1][:2] == (2024, 3)
    assert "`calendars`" in ask(restrict(guessed, **rule), "sixty_days", **months)
    assert not isinstance(ask(restrict(guessed), "sixty_days", **months), str)


@pytest.mark.promise
def test_a_shift_along_an_undeclared_calendar_is_computed_or_names_the_remedy(declared, guessed):
    for levels in (["year", "month"], ["in_year", "name"]):
        assert ask(restrict(guessed), "year_ago", levels) == ask(restrict(declared), "year_ago", levels)
    assert "`calendars`" in ask(restrict(guessed), "year_ago", ["fy", "period"])
    for measure in ("fy_to_date", "period_before", "closing"):
        kept = ask(restrict(guessed), measure, ["fy", "period"], totals="all")
        assert kept == ask(restrict(declared), measure, ["fy", "period"], totals="all")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("measures", "levels", "filters", "is_civil"),
    [
        ([*CIVIL], CIVIL_LEVELS, CIVIL_FILTERS, True),
        ([*CIVIL, *RETAIL], RETAIL_LEVELS, [{}, *RETAIL_FILTERS], False),
        ([*CIVIL, *RETAIL], CIVIL_LEVELS + RETAIL_LEVELS, CIVIL_FILTERS + RETAIL_FILTERS, False),
    ],
)
def test_an_undeclared_calendar_gives_the_same_numbers_or_a_refusal(
    declared, guessed, measures, levels, filters, is_civil
):
    whole, sparse = restrict(declared), restrict(guessed)
    faults = []
    for measure, shown, more in draw_queries(measures, levels, filters, COUNT):
        found = ask(sparse, measure, shown, **more)
        if isinstance(found, str) and "`calendars`" in found and (more["all_members"] or not is_civil):
            continue
        expected = ask(whole, measure, shown, **more)
        if more["all_members"] and not isinstance(found, str):
            # It lacks the periods outside the user's rows, and so do its totals.
            found = [row for row in found if None not in row[:-1]]
            expected = [row for row in expected if row[:-1] in {own[:-1] for own in found}]
        if found != expected:
            faults.append(f"{measure} {shown} {more}\n  {found}\n  {expected}")
    assert not faults, "\n".join(faults)


@pytest.mark.slow
def test_a_filter_of_a_rule_that_removes_no_fact_changes_no_measure(declared):
    plain = restrict(declared)
    months = sorted({month for month, _ in ask(plain, "sold", ["month"])})
    ruled = [restrict(declared, fy=[2023, 2024, 2025]), restrict(declared, month=months)]
    for i, (measure, shown, more) in enumerate(
        draw_queries([*CIVIL, *RETAIL], CIVIL_LEVELS + RETAIL_LEVELS, CIVIL_FILTERS + RETAIL_FILTERS, COUNT)
    ):
        more["all_members"] = []
        assert ask(ruled[i % 2], measure, shown, **more) == ask(plain, measure, shown, **more), (measure, shown, more)


@pytest.mark.promise
@pytest.mark.parametrize(
    ("settings", "where", "line"),
    [({}, TENANT, "`calendars: [days]`"), ({"calendars": []}, TENANT, "`calendars: [days]`"), ({}, {}, "")],
)
def test_the_start_gives_the_line_that_declares_a_calendar(database, caplog, settings, where, line):
    cube = {"dimensions": {"Tenant": ["tenant"], "Civil": DIMENSIONS["Civil"]}, **settings}
    cube["measures"] = {"sold": {"sum": "units"}, "so_far": CIVIL["so_far"]}
    modeler = Modeler(database, rules=CubeRules([CubeRule("sales", frozenset({"*"}), where)]))
    with caplog.at_level(logging.WARNING):
        modeler.apply(read_model({"Shop": {"base": "sales", "cubes": {"sales": cube}}}, {}))
    assert [line in message for message in caplog.messages] == [True] * bool(line)
