"""`keep` deletes old rows and committed files, unless the clock may be wrong."""

import asyncio
import os
from datetime import UTC, datetime, timedelta

import pytest

from app_framework._internal.clock import Clock, SystemClock
from app_framework.database import Database, Insert
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.database.health import DatabaseHealth
from app_framework.feeds.autoconfigure import FeedsAutoConfiguration
from app_framework.feeds.health import FeedsHealth
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import until

KEEP = {"day": "last 3 days"}


class SetClock(SystemClock):
    time = datetime(2025, 3, 10, 12, tzinfo=UTC)

    def now(self):
        return self.time


@pytest.fixture
def clock():
    return SetClock()


@pytest.fixture
def node(tmp_path, clock):
    def node(kind="date", **table):
        sales = {"columns": {"id": "int", "day": kind}, **table}
        runner = ContextRunner(auto=[DatabaseAutoConfiguration, FeedsAutoConfiguration]).directory(tmp_path)
        database = {"path": str(tmp_path / "shop.duckdb"), "tables": {"sales": sales}}
        return runner.override(Clock, clock).properties({"database": database})

    return node


def add(context, *days):
    context[Database].commit([Insert("sales", [{"id": i, "day": day} for i, day in enumerate(days)])])


def ids(context):
    return [each for (each,) in context[Database].query("SELECT id FROM sales ORDER BY id")]


def read_problem(context):
    return context[DatabaseHealth].health().details.get("reason", "")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "days"),
    [
        ("date", ["2025-03-07", "2025-03-08", "2205-01-01"]),
        ("timestamp_ns", ["2025-03-07T23:59:59.999999", "2025-03-08T00:00:00", "2205-01-01T00:00:00"]),
        ("timestamptz", ["2025-03-08T00:59:59+01:00", "2025-03-07T19:00:00-05:00", "2205-01-01T00:00:00Z"]),
    ],
)
def test_a_start_deletes_the_rows_before_the_period_in_utc(node, kind, days):
    with node(kind).run() as context:
        add(context, *days, None)
    with node(kind, keep=KEEP).run() as context:
        assert (ids(context), read_problem(context)) == ([1, 2, 3], "")


def test_a_running_node_deletes_on_the_hour_and_waits_out_a_jump_of_the_clock(node, clock):
    clock.time = datetime(2025, 3, 10, 23, 59, 59, 950_000, UTC)  # the next run is always close

    async def run():
        async with node(keep=KEEP).start() as context:
            add(context, "2025-03-08", "2025-03-09", "2025-03-10")
            clock.time += timedelta(days=1)
            await until(lambda: ids(context) == [1, 2])
            clock.time += timedelta(days=365)
            await until(lambda: "the last run was on 2025-03-11" in read_problem(context))
            assert ids(context) == [1, 2]
            clock.time -= timedelta(days=364)
            await until(lambda: not read_problem(context))
            assert ids(context) == [2]

    asyncio.run(run())


@pytest.mark.slow
def test_a_confirmation_counts_for_its_date_and_a_restart_is_none(node, clock):
    with node(keep=KEEP).run() as context:
        add(context, "2025-03-10", "2025-03-20")
    clock.time += timedelta(days=10)
    flag = "--database.confirm-date=2025-03-20"
    for _ in range(2):
        with node(keep=KEEP).run() as context:
            assert (ids(context), read_problem(context).split()[-1]) == ([0, 1], flag)
    with node(keep=KEEP).arguments(flag).run() as context:
        assert (ids(context), read_problem(context)) == ([1], "")
    clock.time += timedelta(days=10)
    with node(keep=KEEP).arguments(flag).run() as context:
        assert ids(context) == [1]


@pytest.mark.slow
def test_the_first_run_does_not_empty_a_table(node):
    with node().run() as context:
        add(context, "2024-03-10", "2205-01-01")
    with node(keep=KEEP).run() as context:
        assert ids(context) == [0, 1]
        assert "the newest data is from 2024-03-10" in read_problem(context)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("table", "words"),
    [
        *(
            ({"keep": {"day": period}}, "reaches back from today")
            for period in ("next 1 days", "last month", "today 2 days ago", "fytd", "2025-01-01 to 2025-02-01")
        ),
        ({"keep": {"day": "last 3 days as of latest data"}}, "one mistyped year"),
        ({"keep": {"day": "90d"}}, "such as `last 90 days`"),
        ({"keep": {"days": "today"}}, "Did you mean: day"),
        ({"keep": {"id": "today"}}, "'id' is int32"),
        ({"keep": {**KEEP, "id": "today"}}, "one column"),
        ({"keep": KEEP, "source": {"documents": "Shop/Sales"}}, "mirrors its source"),
        ({"keep": KEEP, "source": {"delta": "lake", "every": "1m"}}, "mirrors its source"),
    ],
)
def test_errors_are_refused(node, table, words):
    assert words in " ".join(node(**table).fails().description.split())


@pytest.mark.slow
def test_a_referenced_table_is_refused(node):
    more = "database: {tables: {lines: {columns: {sale: int}}}, references: [lines.sale -> sales.id]}"
    assert "cannot have `keep`" in node(keep=KEEP).yaml(more).fails().description


@pytest.mark.slow
def test_a_feed_deletes_its_own_files_by_the_day_of_their_commit(node, clock, tmp_path):
    (done := tmp_path / "in" / "done").mkdir(parents=True)
    (done / "other.csv").touch()
    os.utime(done / "other.csv", (0, 0))
    feed = {"table": "sales", "directory": str(done.parent), "pattern": "s.csv", "interval": "10ms"}
    runner = node().properties({"feeds": {"daily": {**feed, "keep": "last 2 days"}}})

    async def deliver(number, days):
        clock.time += timedelta(days=days)
        (file := done.parent / "s.csv").write_text(f"id\n{number}")
        os.utime(file, (0, 0))
        async with runner.start() as context:
            await until(lambda: not file.exists())
            health = await context[FeedsHealth].health()
        return sorted(int(each.read_text()[-1]) for each in done.glob("s*")), health.status

    found = [asyncio.run(deliver(number, days)) for number, days in enumerate([0, 1, 1, 1, 400])]
    assert found == [([0], "UP"), ([0, 1], "UP"), ([1, 2], "UP"), ([2, 3], "UP"), ([2, 3, 4], "DOWN")]
    assert (done / "other.csv").exists()
