"""Comparisons over rows that are dated after today, or a week apart."""

from __future__ import annotations

from contextlib import contextmanager
from datetime import date, timedelta

import pytest
import time_machine

from app_framework.testing import ContextRunner
from tests.studio.actions.periods import MODULES, compare
from tests.studio.scripts import ScriptError, run_scripts
from tests.studio.shop import AUTO

MODEL = """
server: {port: 0}
database: {tables: {sales: {source: {csv: sales.csv}}}}
schemas:
  Shop:
    base: sales
    cubes:
      sales: {dimensions: {Time: {levels: {month: "month(day)", day: day}}}, measures: {amount: {count: "*"}}}
"""
FIGURE = """{
  const [model, layout] = [await readCube("sales"), { ...EMPTY, values: ["amount"] }];
  const { queries, read } = planFigures(model, layout, period, await askForTrend(model, layout, period));
  const { figures: [{ change }], notes } = read(await askAll(queries));
  return [change.now, change.before, ...notes];
}"""
TODAY = date(2014, 7, 2)
UNTIL_TODAY = [TODAY - timedelta(days) for days in range(150)]
FUTURE_NOTE = "Some rows are dated after today, so the comparison includes days that are still to come"


@contextmanager
def run_shop(folder, days):
    """Yield the scripts of a node with one sale on each of the days."""
    (folder / "sales.csv").write_text("day\n" + "".join(f"{day}\n" for day in days))
    with (
        time_machine.travel(f"{TODAY} 13:00:00+00:00"),
        ContextRunner(AUTO).directory(folder).yaml(MODEL).run() as context,
        run_scripts(*MODULES, url=context.addresses["http"]) as js,
    ):
        yield js


def read_figure(js, days):
    return js(FIGURE, period={"range": days, "compare": "previous"})


def compare_months(js, **more):
    return compare(js, "sales", "month", None, **more)


@pytest.mark.slow
def test_a_row_after_today_leaves_other_periods_alone_and_is_named_in_its_own(tmp_path):
    with run_shop(tmp_path, [*UNTIL_TODAY, date(2014, 8, 10)]) as js:
        assert read_figure(js, "this month") == [2, 2, "Today is not over"]
        assert read_figure(js, "last month") == [30, 31]
        assert read_figure(js, "this quarter") == [3, 40, "Data ends on Aug 10, 2014", FUTURE_NOTE]
        table = compare_months(js, where={"month": 7})
        assert (table["rows"]["7"][:2], table["marked"]) == ([2, 2], ["7"])
        assert f"{FUTURE_NOTE}." not in table["notes"]
        assert f"{FUTURE_NOTE}." in compare_months(js)["notes"]
        assert f"{FUTURE_NOTE}." not in compare(js, "sales", "month", None, None)["notes"]


@pytest.mark.slow
def test_a_plan_for_every_day_compares_whole_months(tmp_path):
    with run_shop(tmp_path, [*UNTIL_TODAY, *(TODAY + timedelta(days) for days in range(1, 100))]) as js:
        assert read_figure(js, "this month") == [31, 30, FUTURE_NOTE]


@pytest.mark.parametrize(
    ("weeks_apart", "last_day"),
    [
        (1, 13),
        *(pytest.param(*case, marks=pytest.mark.slow) for case in [(1, 1), (1, 7), (1, 21), (2, 3), (2, 15)]),
    ],
)
def test_weekly_rows_meet_as_many_rows_of_the_earlier_month(tmp_path, weeks_apart, last_day):
    days = [date(2014, 4, last_day) - timedelta(weeks=weeks) for weeks in range(0, 30, weeks_apart)]
    with run_shop(tmp_path, days) as js:
        rows = sum(day.month == 4 for day in days)
        assert read_figure(js, "this month as of latest data")[:2] == [rows, rows]
        for period in (None, "2014-02-01 to 2014-04-30"):
            assert compare(js, "sales", "month", period)["rows"]["4"][:2] == [rows, rows], period


@pytest.mark.slow
def test_an_end_of_the_data_names_the_rows_after_today(tmp_path):
    with run_shop(tmp_path, [*UNTIL_TODAY[12:], date(2014, 8, 10)]) as js:
        assert read_figure(js, "last month") == [20, 20, "Data ends on Jun 20, 2014, apart from rows after today"]
        notes = compare(js, "sales", "", "last month")["notes"]
        assert "Data ends on 2014-06-20, apart from rows after today." in notes


@pytest.mark.slow
def test_a_comparison_refuses_a_filter_by_another_name_of_a_date(tmp_path):
    """The page would not know that it has to move this filter."""
    with run_shop(tmp_path, UNTIL_TODAY) as js:
        where = {"Time.day": {"to": "2014-06-20"}}
        with pytest.raises(ScriptError, match=r"write 'day' instead of 'Time\.day'"):
            compare_months(js, where=where)
        assert compare(js, "sales", "month", None, None, where=where)["rows"]["6"] == [20]
        assert compare_months(js, where={"day": where["Time.day"]})["rows"]["6"][:2] == [20, 20]
