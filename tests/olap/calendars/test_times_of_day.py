"""Calendars of hierarchies that go down to single times."""

from datetime import UTC, date, datetime, timedelta

import pytest

from app_framework.olap import CubeQuery
from app_framework.testing import CubeTester, verify
from app_framework.verify import prove
from tests.examples import sample

TIMES = [
    *("2023-12-01T05:00", "2023-12-01T09:00", "2023-12-04T07:30", "2023-12-31T23:30"),
    *("2024-01-01T00:00", "2024-01-03T07:00", "2024-01-03T08:00", "2024-01-06T02:00", "2024-02-03T06:00"),
]
LEVELS = [{"year": "year(moment)"}, {"month": "month(moment)"}, {"day": "CAST(moment AS DATE)"}, "moment"]
ALONG_DAYS = {
    "so_far": {"cumulative": "amount"},
    "balance": {"closing": "amount"},
    "at_start": {"opening": "amount"},
    "mean_balance": {"cumulative": "balance", "window": "P7D", "aggregate": "avg"},
    "month_ago": {"date_shift": "amount", "by": "P1M"},
    "member_ago": {"date_shift": "amount", "by": {"month": 1}},
    "balance_ago": {"date_shift": "balance", "by": "P1M"},
}


def open_cube(levels, measures, zone=None):
    rows = [
        {"moment": datetime.fromisoformat(time).replace(tzinfo=zone), "shop": "ab"[i % 2], "amount": 10**i}
        for i, time in enumerate(TIMES)
    ]
    measures = {"amount": {"sum": "amount"}, "lines": {"count": "*"}, **measures}
    return CubeTester.of(
        {"sales": rows}, derive=False, dimensions={"Time": levels, "Shop": ["shop"]}, measures=measures
    )


@pytest.fixture(scope="module", params=[None, UTC])
def sales(request):
    measures = {name: {**words, "level": "day"} for name, words in ALONG_DAYS.items()}
    with open_cube(LEVELS, measures, request.param) as tester:
        yield tester


@pytest.mark.slow
@pytest.mark.parametrize("measure", ALONG_DAYS)
@pytest.mark.parametrize(
    ("first", "days"), sample(1, [(date(2024, 1, 1), 3), (date(2024, 1, 4), 1), (date(2024, 2, 6), 1)])
)
def test_whole_days_are_the_same_when_their_times_select_them(sales, measure, first, days):
    end = first + timedelta(days)
    by_day = {"day": {"from": first, "below": end}}
    by_time = {"moment": {"from": f"{first}T00:00:00", "below": f"{end}T00:00:00"}}
    for levels in ([], ["day"]):
        expected = sales.query([measure], levels, where=by_day, all_members=levels).rows
        assert sales.query([measure], levels, where=by_time, all_members=levels).rows == expected


@pytest.mark.slow
@pytest.mark.parametrize("measure", ALONG_DAYS)
def test_a_total_does_not_depend_on_the_times_above_it(sales, measure):
    rows = sales.query(["lines", measure], ["year", "month", "day", "moment"], totals="grand").rows
    assert sum(bool(row[-2]) for row in rows) == len(TIMES) + 1
    assert rows[-1][-1] == sales.query([measure]).rows[0][0]


@pytest.mark.slow
def test_a_shift_keeps_the_time_of_day(sales):
    morning = {"moment": {"from": "2024-01-01T00:00:00", "below": "2024-01-01T08:00:00"}}
    assert sales.query(["month_ago", "member_ago"], where=morning).rows == [(1, 1)]


@pytest.mark.slow
def test_a_window_over_a_shift_along_times_has_all_members():
    measures = {
        "before": {"date_shift": "lines", "by": "P1M", "level": "moment"},
        "week": {"cumulative": "before", "window": "P7D", "level": "moment"},
    }
    with open_cube(LEVELS, measures) as tester:
        asked = ["week", "amount"], ["year", "shop"]
        assert tester.query(*asked, all_members=["year"]).rows == tester.query(*asked).rows


@pytest.mark.slow
@pytest.mark.parametrize("words", [{"cumulative": "amount", "window": [-1, -1]}, {"shift": "amount"}], ids=str)
def test_a_month_without_its_year_is_proved_past_the_start_of_a_range(words):
    with open_cube(LEVELS, {"before": {**words, "level": "month"}}) as tester:
        query = CubeQuery(measures=["before"], levels=["month"], where={"day": {"from": "2024-01-03"}})
        assert prove(tester.cube, query, {"month": 2}).value == 11_110_000


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "value"), [({"cumulative": "amount"}, 1111), ({"date_shift": "amount", "by": "P1D"}, 1000)], ids=str
)
def test_an_opening_is_proved_on_a_day_whose_only_time_is_filtered_out(words, value):
    measures = {"inner": {**words, "level": "day"}, "before": {"opening": "inner", "level": "day"}}
    with open_cube(LEVELS, measures) as tester:
        query = CubeQuery(measures=["before"], levels=["month"], where={"moment": {"not": "2024-01-01T00:00:00"}})
        assert prove(tester.cube, query, {"month": 1}).value == value


@pytest.mark.slow
@pytest.mark.parametrize(
    "days", [{"from": "2023-12-04", "to": "2024-02-03"}, {"above": "2023-12-01"}, ["2023-12-04", "2024-02-03"]], ids=str
)
def test_a_shift_to_the_next_month_keeps_the_start_of_a_range(days):
    with open_cube(LEVELS, {"next": {"shift": "amount", "level": "month", "offset": -1}}) as tester:
        assert dict(tester.query(["next"], ["month"], where={"day": days}).rows)[2] == 1100, "without 1 December"


@pytest.mark.slow
def test_the_next_month_of_a_month_ago_is_the_whole_month_in_any_range():
    measures = {
        "next": {"shift": "amount", "level": "month", "offset": -1},
        "same": {"date_shift": "next", "level": "day", "by": "P1M"},
    }
    with open_cube(LEVELS, measures) as tester:
        rows = tester.query(["same"], ["year", "month"], where={"day": {"from": "2024-01-03"}}).rows
        assert rows == [(2024, 1, 11_110_000), (2024, 2, 100_000_000)]


def test_a_balance_along_times_is_carried_to_days_without_rows_by_one_along_days():
    measures = {"latest": {"closing": "amount", "level": "moment"}, "daily": {"closing": "latest", "level": "day"}}
    with open_cube(LEVELS, measures) as tester:
        assert tester.query(["latest", "daily"], where={"day": "2023-12-02"}).rows == [(None, 10)]


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 5))])
@pytest.mark.parametrize(
    "levels",
    sample(
        1,
        [
            LEVELS,
            ["moment"],
            {"date": "moment", "levels": ["date", "hour"]},
            [*LEVELS[:3], {"hour": "date_trunc('hour', moment)"}],
        ],
    ),
    ids=["days", "times", "hours", "truncated"],
)
def test_results_are_equal_to_the_rows(levels, seed):
    with open_cube(levels, {}, UTC if seed % 2 else None) as tester:
        assert verify(tester, seed=seed, seconds=3600, questions_max=60).answers > 40
