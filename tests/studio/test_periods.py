"""Periods and their comparisons, from the scripts of the pages to a real node, without a browser."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date, timedelta
from itertools import product

import httpx
import pytest

from tests.examples import sample
from tests.studio.actions.periods import MODULES, compare
from tests.studio.scripts import Evaluate, run_scripts
from tests.studio.steady import FIRST, LAST, run_steady_shop

FIGURE = """{
  const [model, layout] = [await (globalThis[`cube ${cube}`] ??= readCube(cube)), { ...EMPTY, values: ["amount"] }];
  const { queries, read } = planFigures(model, layout, period, await askForTrend(model, layout, period));
  return read(await askAll(queries)).figures[0];
}"""
OTHER_RANGES = [None, "rolling 3 months", "last 10 days as of 2024-03-04", "last week 2 months ago", "qtd"]
FIXED_RANGES = [{"from": "2024-02-20", "to": "2024-04-03"}, {"from": "2025-03-01", "to": "2025-03-31"}]


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with run_steady_shop(tmp_path_factory.mktemp("steady")) as url:
        yield url


@pytest.fixture(scope="module")
def js(url: str) -> Iterator[Evaluate]:
    with run_scripts(*MODULES, url=url) as evaluate:
        yield evaluate


@pytest.mark.slow
@pytest.mark.parametrize("grain", sample(2, ["month", "week", "day", "quarter", "year"]))
@pytest.mark.parametrize(
    ("cube", "level"),
    [
        ("sales", "date"),
        *(
            pytest.param(*each, marks=pytest.mark.acceptance)
            for each in [("columns", "day"), ("times", "date"), ("weeks", "weekday"), ("retail", "date")]
        ),
    ],
)
def test_constant_sales_change_only_with_the_lengths_of_months(js: Evaluate, cube: str, level: str, grain: str) -> None:
    """For every range and comparison, in tables and in key figures."""
    for case in product([*js("PRESETS.day"), *OTHER_RANGES, *FIXED_RANGES], ["previous", "year"]):
        rows = compare(js, cube, f"{level}_by_{grain}", *case, values=["amount", "first", "last"])["rows"]
        for name, (now, before, change, _, *ordinals) in rows.items():
            if now is None or not (name or case[0]):
                assert change is None, (case, name)
                continue
            first, old_first, last, old_last = (date.fromordinal(ordinals[at] or 1) for at in (0, 1, 4, 5))
            if change is None:
                assert before is None or old_first == FIRST, (case, name)
                assert first.year < 2025 or first.day > 28 or case[0] == "last 3 years", (case, name)
            elif change and old_first != FIRST:
                assert grain != "week", (case, name)
                assert first != last, (case, name)
                assert first.day == old_first.day, (case, name)
                assert last.day == old_last.day or (old_last + timedelta(1)).day == 1, (case, name)
        figure = js(FIGURE, cube=cube, period={"range": case[0], "compare": case[1], "grain": grain})
        if figure["earlierValues"]:
            cells = [rows[point["day"]] for point in figure["periods"]]
            assert figure["earlierValues"] == [None if each[2] is None else each[1] for each in cells], case
        if case[0] and grain != "week":
            told = figure["change"]
            assert (None if told["reason"] else told["now"] - told["before"]) == rows[""][2], case


@pytest.mark.slow
@pytest.mark.parametrize(
    ("days", "rows"),
    [("last week", ""), ("last 4 weeks", "date"), ("last quarter", "date_by_week"), (None, "date_by_week")],
)
def test_weeks_go_back_by_52_weeks_instead_of_a_year(js: Evaluate, days: str | None, rows: str) -> None:
    table = compare(js, "sales", rows, days, "year", values=["first", "last"])
    assert {cells[at] for cells in table["rows"].values() for at in (2, 6)} - {None} == {364}


@pytest.mark.slow
@pytest.mark.parametrize(("cube", "rows"), [("sales", "date_by_week"), ("weeks", "week_year week")])
def test_the_weeks_of_a_quarter_meet_weeks(js: Evaluate, cube: str, rows: str) -> None:
    table = compare(js, cube, rows, "last quarter")
    assert {cells[2] for cells in table["rows"].values()} == {0}
    assert "13 weeks earlier: 2024-10-02 to 2024-12-30" in table["notes"]


@pytest.mark.slow
def test_the_key_figure_of_a_quarter_meets_a_quarter(js: Evaluate) -> None:
    figure = js(FIGURE, cube="sales", period={"range": "last quarter", "compare": "previous"})
    assert (figure["grain"], figure["change"]["before"], figure["earlierValues"]) == ("week", 9_200, figure["values"])


@pytest.mark.parametrize("cube", ["sales", "columns"])
def test_an_incomplete_month_is_marked_and_meets_the_same_days(js: Evaluate, cube: str) -> None:
    table = compare(js, cube, "year month", None)
    assert table["marked"] == ["2023", "2023/2", "2025", "2025/6"]
    assert table["notes"][0] == f"Incomplete: February 2023 (from {FIRST}); June 2025 (until {LAST})."
    assert table["rows"]["2025/6"] == [1_000, 1_000, 0, 0]
    assert table["rows"]["2023/3"][:3] == [3_100, 1_900, 1_200]
    assert f"Data begins on {FIRST}, so the first change is since an incomplete period." in table["notes"]
    assert compare(js, cube, "", "this month")["rows"] == {"": [1_000, 1_000, 0, 0]}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cube", "rows", "days", "where", "marked"),
    [
        ("sales", "month", None, {}, []),
        ("columns", "month", None, {}, []),
        ("weeks", "week", None, {}, []),
        ("fiscal", "quarter", None, {}, []),
        ("sales", "month year", None, {}, ["2/2023", "6/2025"]),
        ("sales", "month", "this year", {}, ["6"]),
        ("sales", "month", None, {"year": 2023}, ["2"]),
    ],
)
def test_a_sum_over_several_years_is_not_incomplete(
    js: Evaluate, cube: str, rows: str, days: str | None, where: object, marked: list[str]
) -> None:
    table = compare(js, cube, rows, days, None, where=where)
    assert table["marked"] == marked
    assert any(note.startswith("Incomplete") for note in table["notes"]) == bool(marked)


@pytest.mark.slow
def test_filters_by_time_move_with_the_comparison(js: Evaluate) -> None:
    table = compare(js, "sales", "date_by_month", None, where={"date": {"from": "2025-02-01", "to": "2025-03-15"}})
    assert [table["rows"][month][:2] for month in ("2025-02-01", "2025-03-01")] == [[2_800, 3_100], [1_500, 1_500]]
    assert table["marked"] == ["2025-03-01"]
    assert compare(js, "sales", "region", None, where={"year": 2025, "month": 6})["rows"]["North"] == [400, 400, 0, 0]
    assert compare(js, "sales", "", None, where={"year": 2024})["rows"][""][2] is None
    assert compare(js, "sales", "", None, where={"date_by_week": "2025-06-09"})["rows"][""] == [200, 200, 0, 0]


@pytest.mark.slow
def test_a_table_without_times_says_where_its_data_ends(js: Evaluate) -> None:
    assert f"Data ends on {LAST}." in compare(js, "sales", "region", None, where={"year": 2025})["notes"]
    assert "Today is not over." in compare(js, "sales", "region", "today", zone="Pacific/Honolulu")["notes"]
    assert "Today is not over." not in compare(js, "sales", "region", "yesterday")["notes"]


@pytest.mark.slow
def test_a_row_for_each_month_stands_for_its_whole_month(js: Evaluate) -> None:
    table = compare(js, "rents", "date_by_month", "this year")
    assert (table["rows"][""], table["marked"]) == ([400, 400, 0, 0], [])
    assert compare(js, "rents", "date_by_month", None)["rows"]["2025-04-01"] == [100, 100, 0, 0]
    assert compare(js, "rents", "date", None)["rows"]["2025-04-30"] == [100, 100, 0, 0]


@pytest.mark.slow
def test_a_date_of_months_widens_fixed_days_and_marks_the_present_month(js: Evaluate) -> None:
    assert compare(js, "months", "", {"from": "2025-01-15", "to": "2025-01-20"})["rows"][""] == [3_100, 3_100, 0, 0]
    table = compare(js, "months", "year month", "this quarter")
    assert (table["marked"], table["rows"]["2025/6"]) == (["2025", "2025/6"], [1_000, 3_100, None, None])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cube", "rows", "days", "kind", "row", "lengths"),
    [
        ("retail", "", "last fiscal year", "previous", "", [364, 359]),
        ("retail", "", "last fiscal period", "previous", "", [28, 28]),
        ("retail", "", "2 fiscal periods ago", "previous", "", [28, 35]),
        ("retail", "", "this fiscal quarter", "year", "", [38, 38]),
        ("retail", "year period", "last 2 complete fiscal periods", "previous", "2025/4", [28, 35]),
        ("retail", "year period", None, "previous", "2025/2", [35, 28]),
        ("retail", "year period", None, "year", "2024/12", [28, 35]),
        ("retail", "year period", None, "year", "2025/5", [10, 10]),
        ("retail", "year quarter", "last month", "year", "2025/2", [28, 28]),
        ("retail", "date_by_week", "fytd", "year", "2025-06-02", [7, 7]),
        ("world", "year period", None, "previous", "2025/2", [35, 28]),
        ("world", "date_by_week", "this fiscal quarter", "year", "2025-06-09", [2, 2]),
        ("fiscal", "year quarter", None, "previous", "2024/4", [90, 92]),
        ("fiscal", "year", "this fiscal year", "year", "2025", [71, 71]),
        ("fiscal", "weekend", "last week", "previous", "true", [2, 2]),
    ],
)
def test_fiscal_periods_are_compared_by_the_calendar_of_the_cube(
    js: Evaluate, cube: str, rows: str, days: str | None, kind: str, row: str, lengths: list[int]
) -> None:
    assert compare(js, cube, rows, days, kind)["rows"][row][:2] == [100 * each for each in lengths]


@pytest.mark.slow
def test_incomplete_fiscal_periods_are_marked(js: Evaluate) -> None:
    assert compare(js, "retail", "year period", None, None)["marked"] == ["2023", "2023/1", "2025", "2025/5"]
    assert compare(js, "fiscal", "year quarter", "last fiscal year", None)["marked"] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cube", "members", "partners"),
    [
        ("retail", {"year": 2025, "period": 1}, [[2024, 12], [2024, 1]]),
        ("sales", {"date": "2025-03-01"}, [["2025-02-28"], ["2025-02-22"], ["2024-03-01"]]),
        ("sales", {"month": 1}, []),
    ],
)
def test_a_time_has_likely_partners(url: str, cube: str, members: dict[str, object], partners: object) -> None:
    body = {"levels": [{"name": name} for name in members], "members": members}
    plan = httpx.post(f"{url}/studio/cubes/{cube}/period", json=body, timeout=60).json()
    assert [[*each.values()] for each in plan["partners"]] == partners


@pytest.mark.slow
def test_a_plan_follows_the_commits_of_its_branch(js: Evaluate, url: str) -> None:
    httpx.post(f"{url}/database/branches", json={"name": "less"}, timeout=60).raise_for_status()
    assert compare(js, "sales", "", "this month", branch="less")["rows"][""] == [1_000, 1_000, 0, 0]
    deletion = {"where": {"sold": str(LAST)}}
    httpx.post(f"{url}/database/tables/sales/delete?branch=less", json=deletion, timeout=60).raise_for_status()
    assert compare(js, "sales", "", "this month", branch="less")["rows"][""] == [900, 900, 0, 0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"date": "region"}, "has no date"),
        ({"levels": [{"name": "region"}]}, "not a level of the date"),
        ({"range": "soon"}, "not a relative period"),
        ({"range": "2025-02-01 to 2025-01-01"}, "first day first"),
        ({"range": "0001-01-01 to 9998-01-01"}, "at most 500 years"),
        ({"range": "0001-01-01 to 0001-01-05", "compare": "year"}, "years 1 to 9998"),
        ({"scope": {"time-zone": "Mars"}}, "Mars"),
    ],
)
def test_a_wrong_period_is_refused(url: str, body: dict[str, object], message: str) -> None:
    answer = httpx.post(f"{url}/studio/cubes/sales/period", json=body, timeout=60)
    assert (answer.status_code, message in answer.text) == (400, True), answer.text
