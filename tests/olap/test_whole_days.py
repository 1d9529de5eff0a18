"""A day means the whole day in filters of timestamps. Expected values are added up in plain Python."""

from __future__ import annotations

import random
from datetime import UTC, date, datetime, timedelta

import pytest

from app_framework.client.query_document import json_value
from app_framework.database import Database, ModelError, Source, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough, QueryError, delete_where
from app_framework.security.cube_rules import ReadablePart
from app_framework.verify import verify
from tests.olap.whole_days import DAYS, MEASURES, TIMES, add_up, draw_filter, write_rows

DIMENSIONS = {
    "Local": ["shop", "local"],
    "Zoned": ["zoned"],
    "Day": {"levels": {"day": "cast(local as date)"}},
    "Start": {"levels": {"start": "date_trunc('day', local)"}},
}
COLUMNS = {"shop": "varchar", "local": "timestamp", "zoned": "timestamptz", "amount": "bigint"}
DAY = "2025-03-30"
OF_DAY = add_up("local", DAY)


@pytest.fixture(scope="module")
def database(tmp_path_factory):
    path = tmp_path_factory.mktemp("orders") / "orders.csv"
    path.write_text(write_rows())
    with Database.open(tables=[Table("orders", Source.of(csv=path), columns=COLUMNS)]) as opened:
        yield opened


def build(database, dimensions=DIMENSIONS, **measures):
    definition = CubeDefinition.of("c", base="orders", dimensions=dimensions, measures={**MEASURES, **measures})
    return Cube.of(definition, database)


@pytest.fixture(scope="module")
def cube(database):
    return build(database, last={"max": "local"})


def total(cube, measure="total", **query):
    return next(iter(cube.query_sync(CubeQuery([measure], **query)).rows), [None])[0]


@pytest.mark.promise
def test_a_range_up_to_a_day_includes_that_day(cube):
    bounds = {"from": "2025-03-29", "to": DAY}
    assert total(cube, where={"local": bounds}) == add_up("local", bounds)
    assert total(cube, where={"local": date(2025, 3, 30)}) == OF_DAY
    assert total(cube, where={"local": f"{DAY}T00:00:00"}) == 2 ** TIMES.index(datetime(2025, 3, 30, tzinfo=UTC))


@pytest.mark.slow
@pytest.mark.parametrize("zone", ["UTC", "Europe/Vienna"])
def test_every_filter_keeps_the_whole_days_of_the_zone(cube, zone):
    chance = random.Random(zone)
    for level in ("local", "zoned") * 15:
        wanted = draw_filter(chance)
        where = {level: wanted}
        define = {"part": {"filter": "total", "where": where}}
        found = [
            total(cube, where=where, time_zone=zone),
            total(cube, any=[where, {"shop": "none"}], time_zone=zone),
            total(cube, "part", define=define, time_zone=zone),
        ]
        assert found == [add_up(level, wanted, zone)] * 3, where
    assert total(cube, "of_day", time_zone=zone) == add_up("zoned", DAY, zone)
    assert total(cube, "other_days", time_zone=zone) == add_up("zoned", {"not": [DAY]}, zone)


def test_paths_coordinates_and_having_take_whole_days(cube):
    paths = [["north", DAY], ["north", "2025-03-28T12:00:00"]]
    assert total(cube, where={"Local": {"path": paths}}) == add_up("local", [DAY, "2025-03-28T12:00:00"])
    for cell in (Drillthrough({"local": DAY}, ["amount"]), Drillthrough({}, ["amount"], where={"local": DAY})):
        with cube.drillthrough_sync(cell) as rows:
            assert sum(amount for (amount,) in rows) == OF_DAY
    for wanted, days in [({"to": DAYS[1]}, DAYS[:2]), (DAYS[::2], DAYS[::2]), ({"not": [*DAYS[1:], None]}, DAYS[:1])]:
        rows = cube.query_sync(CubeQuery(["total"], ["day"], having={"last": wanted})).rows
        assert [str(day) for day, _ in rows] == days


def test_the_ends_of_the_calendar_are_days_too(cube):
    for level in ("local", "zoned"):
        assert total(cube, where={level: {"from": "0001-01-01", "to": "9999-12-31"}}) == 2 ** len(TIMES) - 1
        assert total(cube, where={level: {"above": "9999-12-31"}}) is None


@pytest.mark.slow
def test_a_shift_reads_the_days_before_the_listed_ones(database):
    dimensions = {"Time": {"levels": {"day": "cast(local as date)", "local": "local"}}, "Zoned": ["zoned"]}
    cube = build(database, dimensions, before={"date_shift": "total", "level": "day", "by": "P1D"})
    for days in ([DAYS[1]], [DAYS[1], DAYS[3]]):
        rows = cube.query_sync(CubeQuery(["before"], ["day"], {"local": days})).rows
        assert [value for _, value in rows] == [add_up("local", DAYS[DAYS.index(day) - 1]) for day in days]


def test_a_bad_member_beside_a_day_is_reported_once_and_too_many_days_are_refused(cube):
    with pytest.raises(QueryError) as caught:
        total(cube, where={"local": {"not": [DAY, "soon"]}})
    assert [problem.field for problem in caught.value.problems] == ["where.local.not[1]"]
    days = [date(2025, 3, 30) + timedelta(step) for step in range(600)]
    assert total(cube, where={"local": days}) == add_up("local", {"from": DAY})
    with pytest.raises(QueryError, match="at most 250 separate days"):
        total(cube, where={"local": days[::2]})


@pytest.mark.promise
@pytest.mark.parametrize(
    ("wanted", "spellings"),
    [
        (DAY, ('{"from": "2025-03-30", "below": "2025-03-31"}', '"2025-03-30T00:00:00"')),
        ({"not": [DAY]}, ('{"from": "2025-03-31"}', '"2025-03-30T00:00:00"')),
        ({"to": date(2025, 3, 30)}, ('"below": "2025-03-31"', '"to": "2025-03-30T00:00:00"')),
        ({"above": DAY}, ('"from": "2025-03-31"', '"above": "2025-03-30T00:00:00"')),
    ],
)
def test_deletions_and_rules_refuse_a_day_with_two_meanings(database, cube, wanted, spellings):
    with pytest.raises(QueryError) as deleting:
        delete_where(database.tables["orders"], {"local": wanted})
    with pytest.raises(ModelError) as ruling:
        cube.readable(ReadablePart(({"zoned": wanted},)))
    for refusal in (deleting, ruling):
        assert all(spelling in str(refusal.value) for spelling in spellings)


def test_deletions_and_rules_take_a_day_with_one_meaning(database, cube):
    bounds = {"from": DAY, "below": "2025-03-31"}
    delete_where(database.tables["orders"], {"local": bounds})
    for where in ({"local": bounds}, {"day": DAY}, {"start": DAY}, {"zoned": bounds}):
        assert total(cube.readable(ReadablePart((where,))), time_zone="+02:00") == OF_DAY


def test_a_day_is_not_taken_for_one_member(database):
    with pytest.raises(ModelError, match="2025-03-30T00:00:00"):
        build(database, then={"at": "total", "members": {"local": DAY}})
    cube = build(database, {"Local": {"levels": ["local"], "slicing": True}, "Zoned": ["zoned"]})
    with pytest.raises(QueryError, match="A day means the whole day"):
        total(cube, where={"local": DAY})


def test_a_midnight_of_a_client_stays_a_point_in_time_and_still_finds_a_date(cube):
    midnight = json_value(datetime.fromisoformat(DAY))
    assert total(cube, where={"local": midnight}) == add_up("local", f"{DAY}T00:00:00")
    assert total(cube, where={"day": midnight}) == OF_DAY
    with pytest.raises(QueryError, match="is not a member"):
        total(cube, where={"day": f"{DAY}T00:00:01"})


@pytest.mark.slow
def test_a_verification_reads_days_like_the_cube(cube):
    report = verify(cube, questions_max=25)
    assert (report.difference, report.not_checked) == (None, {})
