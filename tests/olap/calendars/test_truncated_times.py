"""A level that truncates a time behaves like a column whose times were truncated before they were stored."""

from datetime import UTC, datetime, timedelta

import pytest

from app_framework.olap import CubeQuery, QueryError
from app_framework.testing import CubeTester, DistributionTestHelper

pytestmark = pytest.mark.slow

HOUR, TEXT = "date_trunc('hour', ts)", "strftime(ts, '%Y-%m-%d %H')"
# Clocks in Europe change on 30 March. Some hours and one day have no rows.
TIMES = [
    datetime.fromisoformat("2025-03-28") + timedelta(day, hours=hour, minutes=minute)
    for day in (0, 1, 2, 4)
    for hour, minute in ((0, 5), (10, 16), (10, 25), (11, 15), (23, 59))
    if (day + hour) % 5 != 2
]
INTRADAY = {"cumulative": "amount", "level": "time", "partition": "date"}
WORDS = {
    "yesterday": {"date_shift": "amount", "level": "date", "by": "P1D"},
    "curve along dates": {"date_shift": "intraday", "level": "date", "by": "P1D"},
    "curve along times": {"date_shift": "intraday", "level": "time", "by": "P1D"},
    "by members": {"date_shift": "amount", "level": "date", "by": {"date": 1}},
    "hour before": {"date_shift": "amount", "level": "time", "by": "PT1H"},
    "two hours": {"cumulative": "amount", "level": "time", "window": "PT2H"},
    "two days": {"cumulative": "amount", "level": "date", "window": "P2D"},
    "closing": {"closing": "amount", "level": "date"},
    "opening": {"opening": "amount", "level": "time"},
    "previous": {"shift": "amount", "level": "time"},
}
SHIFTS = [*WORDS][:3]


def write_model(time, times=TIMES, zone=None, date="ts::date", **finer):
    return {
        "rows": {
            "sales": [{"ts": each.replace(tzinfo=zone), "shop": 1, "amount": 2**i} for i, each in enumerate(times)]
        },
        "dimensions": {"Time": {"levels": {"date": date, "time": time, **finer}}, "Shop": ["shop"]},
        "measures": {"amount": {"sum": "amount"}, "intraday": INTRADAY},
        "derive": False,
    }


def open_stored(minutes=60, **more):
    times = [each.replace(minute=each.minute // minutes * minutes) for each in TIMES]
    return CubeTester.of(**write_model("ts", times, **more))


def make_query(word, levels=("date", "time"), **more):
    return CubeQuery(["m"], levels, define={"m": WORDS[word]}, totals="all", **more)


WITH_ROWS = {"having": {"amount": {"from": 1}}}


def read(tester, word, **more):
    return [row[-1] for row in tester.cube.query_sync(make_query(word, **more)).rows]


def test_the_total_of_yesterday_starts_again_each_day():
    with CubeTester.of(**write_model(HOUR)) as tester:
        assert [read(tester, word, **WITH_ROWS)[4:9] for word in SHIFTS] == [
            [1, 6, 16, None, 256],
            *[[1, 7, 31, 224, 480]] * 2,
        ]


def test_every_word_behaves_as_over_stored_times():
    between = {"time": {"from": "2025-03-29T10:00:00", "to": "2025-03-30T10:00:00"}}
    with CubeTester.of(**write_model(HOUR)) as tester, open_stored() as stored:
        for word in WORDS:
            for more in ({}, {"where": between}):
                assert read(tester, word, **more) == read(stored, word, **more), (word, more)


@pytest.mark.parametrize(
    ("time", "minutes", "model", "finer"),
    [
        ("time_bucket(INTERVAL 15 MINUTE, ts)", 15, {}, {}),
        ("date_trunc('second', ts)", 1, {}, {}),
        (HOUR, 60, {"zone": UTC}, {}),
        (HOUR, 60, {"date": "date_trunc('day', ts)"}, {}),
        (TEXT, 60, {}, {"ts": "ts"}),
    ],
    ids=["buckets", "seconds", "zone", "truncated day", "text"],
)
def test_other_spellings_behave_like_stored_times(time, minutes, model, finer):
    more = {"time_zone": "Europe/Berlin"} if "zone" in model else {}
    with CubeTester.of(**write_model(time, **model, **finer)) as tester, open_stored(minutes, **model) as stored:
        for word in SHIFTS:
            assert read(tester, word, **more) == read(stored, word, **more), word


def test_the_finest_of_two_truncated_levels_is_moved():
    levels = ["date", "time", "minute"]
    with CubeTester.of(**write_model(HOUR, minute="date_trunc('minute', ts)")) as tester:
        assert read(tester, "yesterday", levels=levels, **WITH_ROWS)[5:9] == [1, 2, 4, 16]


def test_a_query_defines_the_level():
    define = {"m": WORDS["yesterday"], "hour": {"expression": "date_trunc('hour', \"time\")"}}
    with CubeTester.of(**write_model("ts")) as tester:
        assert [row[-1] for row in tester.query(["m"], ["date", "hour"], define=define).rows[4:8]] == [1, 6, 8, 16]


def test_aggregates_and_query_cubes_give_the_same_results():
    with CubeTester.of(**write_model(HOUR)) as tester, open_stored() as stored, DistributionTestHelper() as nodes:
        tester.cube.aggregates.build(tester.cube.aggregates.shape(["date", "time"])).result()
        nodes.data_node("a", **write_model(HOUR))
        world = nodes.query_node("world", {"app": ["shop"]})
        for word in SHIFTS:
            merged = [row[-1] for row in world.ask(make_query(word)).cells.rows]
            assert read(tester, word) == merged == read(stored, word), word


def test_hours_as_text_need_the_timestamp_to_be_moved():
    with CubeTester.of(**write_model(TEXT)) as tester, pytest.raises(QueryError, match="add the timestamp itself"):
        read(tester, "yesterday")
