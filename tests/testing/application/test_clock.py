"""A clock that stands still."""

from datetime import datetime, timedelta, timezone

import pytest

from app_framework import Application, Clock
from app_framework.testing import Client, ContextRunner, FrozenClock

SHOP = """
server.enabled: false
database: {tables: {sales: {columns: {day: date}}}}
schemas: {Shop: {base: sales, cubes: {sales: auto}}}
"""


@pytest.mark.slow
def test_the_application_has_the_date_of_the_clock() -> None:
    clock = FrozenClock(datetime(2020, 3, 1, 0, 30, tzinfo=timezone(timedelta(hours=1))))
    today = {"measures": ["count"], "where": {"day": {"relative": "today"}}}
    with ContextRunner.of(Application("shop")).yaml(SHOP).override(Clock, clock).run() as context:
        client = Client(context)
        client.post("/database/tables/sales/rows", json=[{"day": "2020-02-29"}, *[{"day": "2020-03-01"}] * 2])
        assert client.post("/cubes/sales/query", json=today).json()["rows"] == [[1]]
        clock.advance("30m")
        assert client.post("/cubes/sales/query", json=today).json()["rows"] == [[2]]
    assert clock.monotonic_s() == 1_800


def test_a_time_without_a_zone_and_a_step_back_are_refused() -> None:
    with pytest.raises(ValueError, match="time zone"):
        FrozenClock(datetime.fromisoformat("2020-03-01"))
    with pytest.raises(ValueError, match="does not go back"):
        FrozenClock().advance(-1)
