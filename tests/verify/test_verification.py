"""A verification finds wrong results, makes their queries small, and accepts right ones."""

from __future__ import annotations

import time
from contextlib import closing
from datetime import UTC, date, datetime, timedelta
from pathlib import Path

import pytest

import sample_app
from app_framework._internal.tabular.errors import EngineError
from app_framework.olap import AGGREGATIONS as OF_CUBES, Cube
from app_framework.testing import CubeTester, WrongAnswerError, verify
from app_framework.verify import verification
from app_framework.verify.aggregations import AGGREGATIONS
from tests.examples import sample
from tests.olap.calendars.written_model import declare_calendar, write_model
from tests.verify.conftest import SHOP
from tests.verify.mistakes import AGAINST_LAWS, AGAINST_PAIRS, MISTAKES, OF_DATES

UNHURRIED_S = 3600
"""So much time that the number of queries ends a verification, also on a busy machine."""


@pytest.mark.slow
@pytest.mark.parametrize("questions", sample(1, [20, 200]))
def test_right_results_are_equal(shop: Cube, questions: int) -> None:
    report = verify(shop, seed=3, seconds=UNHURRIED_S, questions_max=questions)
    assert report.answers > 3 / 4 * questions
    assert str(report).startswith(f"sales: {report.answers} answers equal")


@pytest.mark.slow
@pytest.mark.parametrize("questions", sample(1, [15, 150]))
def test_results_in_other_time_zones_are_equal(calls: CubeTester, questions: int) -> None:
    assert verify(calls, seconds=UNHURRIED_S, questions_max=questions).answers > 2 / 3 * questions


@pytest.mark.slow
@pytest.mark.parametrize(
    "levels", [["month", "date"], ["weekday", "date"], ["year", "month", "day"], ["month", "year", "day"]], ids=str
)
@pytest.mark.parametrize(("by", "count"), [("P1M", 2), ("-P1M", 3)])
def test_rows_that_count_later_end_with_the_last_day_in_time(levels: list[str], by: str, count: int) -> None:
    """January comes after December, also in a hierarchy that orders its days in another way."""
    days = [date(2023, 11, 30), date(2023, 12, 1), date(2023, 12, 31), date(2024, 1, 5), date(2024, 1, 6)]
    with CubeTester.of(
        {"sales": [{"sold": day} for day in days]},
        derive=False,
        dimensions={"Time": {"date": "sold", "levels": levels}},
        measures={"sales": {"count": "*"}, "moved": {"date_shift": "sales", "level": levels[-1], "by": by}},
    ) as tester:
        assert tester.query(["moved"]).rows == [(count,)]
        assert verify(tester, questions_max=4).answers


@pytest.mark.slow
@pytest.mark.parametrize("above", ["month", "weekday"])
@pytest.mark.parametrize(("word", "count"), [("cumulative", 4), ("closing", 1)])
def test_a_total_has_the_value_of_the_last_day_in_time(above: str, word: str, count: int) -> None:
    days = [date(2023, 12, 31), date(2023, 12, 31), date(2024, 1, 1), date(2024, 1, 2)]
    with CubeTester.of(
        {"sales": [{"sold": day} for day in days]},
        derive=False,
        dimensions={"Time": {"date": "sold", "levels": [above, "date"]}},
        measures={"sales": {"count": "*"}, "at_end": {word: "sales", "level": "date"}},
    ) as tester:
        assert tester.query(["at_end"]).rows == [(count,)]
        assert verify(tester, questions_max=4).answers


@pytest.mark.slow
@pytest.mark.parametrize(
    "levels", [["month", "date", "hour"], ["weekday", "date", "hour"], ["month", "year", "day", "hour"]], ids=str
)
def test_hours_follow_each_other_over_the_new_year(levels: list[str]) -> None:
    """The levels above the day put January before December."""
    rows = [{"moment": datetime(2023, 12, 31, 22, tzinfo=UTC) + timedelta(hours=i), "calls": 10**i} for i in range(4)]
    along = {word: {word: "calls", "level": "hour"} for word in ("opening", "closing", "cumulative", "shift")}
    with CubeTester.of(
        {"calls": rows},
        derive=False,
        dimensions={"Time": {"date": "moment", "levels": levels}},
        measures={"calls": {"sum": "calls"}, **along},
    ) as tester:
        assert sorted(row[len(levels) :] for row in tester.query(["calls", *along], levels).rows) == [
            (1, None, 1, 1, None),
            (10, 1, 10, 11, 1),
            (100, 10, 100, 111, 10),
            (1000, 100, 1000, 1111, 100),
        ]
        assert tester.query(["closing", "cumulative"]).rows == [(1000, 1111)]


@pytest.mark.slow
@pytest.mark.parametrize("kind", AGGREGATIONS)
def test_each_aggregation_is_verified_over_all_that_counts_as_numbers(kind: str) -> None:
    rows = [{"shop": "ab"[i % 2], "late": i % 3 == 0, "units": i} for i in range(9)]
    options = {**dict.fromkeys(OF_CUBES[kind].fractions, 0.5), **dict.fromkeys(OF_CUBES[kind].columns, "units")}
    factors, power = OF_CUBES[kind].factors, OF_CUBES[kind].power  # booleans cannot be multiplied
    arguments = [["units"] * factors] if factors > 1 else ["units"] if power > 1 else ["units", "late", "units > 3"]
    measures = {f"m{number}": {kind: argument, **options} for number, argument in enumerate(arguments)}
    with CubeTester.of({"sales": rows}, derive=False, dimensions={"Shop": ["shop"]}, measures=measures) as tester:
        report = verify(tester, questions_max=len(measures) + 1)
    assert (report.answers > 0, report.not_checked) == (True, {})


@pytest.mark.slow
@pytest.mark.parametrize("order", [["plan", "actual"], {"descending": True}, {"by": "-rank"}], ids=str)
def test_the_default_of_a_slicing_hierarchy_is_its_first_member_in_order(order: object) -> None:
    rows = [{"version": "actual", "rank": 1, "v": 1}, {"version": "plan", "rank": 2, "v": 2}]
    dimensions = {"Version": {"levels": {"version": {"column": "version", "order": order}}, "slicing": True}}
    with CubeTester.of({"facts": rows}, derive=False, dimensions=dimensions, measures={"v": {"sum": "v"}}) as tester:
        assert verify(tester, questions_max=3).answers == 3


def test_a_verification_that_compares_nothing_warns() -> None:
    tables = {"sales": [{"shop": "a"}], "targets": [{"name": "a", "target": 2}]}
    measures = {"target": {"lookup": "targets.target", "by": {"shop": "name"}}}
    with (
        CubeTester.of(tables, derive=False, dimensions={"Shop": ["shop"]}, measures=measures) as tester,
        pytest.warns(UserWarning, match="no answer was compared"),
    ):
        verify(tester, questions_max=3)


@pytest.mark.slow
@pytest.mark.parametrize("name", sample(6, [*MISTAKES, *OF_DATES]))
def test_a_bug_in_the_planner_is_found(shop: Cube, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    mistake = (MISTAKES | OF_DATES)[name]
    mistake.put(monkeypatch)
    monkeypatch.setattr(verification, "SHRINKING_S", 0.0)
    # Some bugs are made when the model is built.
    with closing(Cube.of(SHOP, shop.database)) as mistaken, pytest.raises(WrongAnswerError):
        verify(mistaken, seed=mistake.seed, questions_max=16)


@pytest.mark.slow
@pytest.mark.parametrize("law", AGAINST_LAWS)
def test_a_broken_law_is_found(shop: Cube, law: str, monkeypatch: pytest.MonkeyPatch) -> None:
    AGAINST_LAWS[law].put(monkeypatch)
    monkeypatch.setattr(verification, "SHRINKING_S", 0.0)
    with pytest.raises(WrongAnswerError, match=f'This breaks the law "{law}'):
        verify(shop, seed=AGAINST_LAWS[law].seed, questions_max=16)


@pytest.mark.slow
@pytest.mark.parametrize("law", sample(1, [*AGAINST_PAIRS]))
def test_a_broken_law_for_pairs_is_found(law: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The naive statements, which may find the bug first, are left out."""
    AGAINST_PAIRS[law].put(monkeypatch)
    declare_calendar(monkeypatch)
    monkeypatch.setattr(verification, "PAIR_EVERY", 1)
    monkeypatch.setattr(verification.Verification, "_difference", lambda *_, **__: None)
    with CubeTester.of(**write_model(1, 2, 3, 4)) as cube, pytest.raises(WrongAnswerError, match=f'the law "{law}'):
        verify(cube, questions_max=100, seconds=600)


@pytest.mark.slow
def test_running_out_of_time_is_no_difference(calls: CubeTester, monkeypatch: pytest.MonkeyPatch) -> None:
    def run_out(*_: object) -> None:
        raise EngineError("", "Query exceeded maximum execution time", "interrupted")

    monkeypatch.setattr(Cube, "query_sync", run_out)
    with pytest.warns(UserWarning, match="the time ran out"):
        assert verify(calls, questions_max=5).difference is None


@pytest.mark.slow
def test_a_chain_of_references_is_verified() -> None:
    """As a cross product, looking up the zones would run out of time."""
    rows = [{"id": i, "next": i * 7 % 30_011, "zone": i % 3} for i in range(30_000)]
    with CubeTester.of(
        dict.fromkeys(["sales", "customers", "addresses", "towns"], rows),
        keys={name: ["id"] for name in ("customers", "addresses", "towns")},
        references=["sales.next -> customers.id", "customers.next -> addresses.id", "addresses.next -> towns.id"],
        dimensions={"Place": ["customers.addresses.towns.zone"]},
        measures={"n": {"sum": "customers.addresses.zone", "each": "sales"}},
        derive=False,
    ) as cube:
        assert verify(cube, questions_max=3).answers == 3


@pytest.mark.slow
def test_the_smallest_query_is_shown(shop: Cube, monkeypatch: pytest.MonkeyPatch) -> None:
    mistake = MISTAKES["a lost null"]
    mistake.put(monkeypatch)
    with pytest.raises(WrongAnswerError) as found:
        verify(shop, seed=mistake.seed, questions_max=16)
    difference = found.value.report.difference
    assert difference is not None
    assert len(difference.question) == 2, "one measure and one filter are enough"
    assert str(found.value).count("af query sales --measure") == 1


@pytest.mark.soak
@pytest.mark.parametrize("name", MISTAKES)
def test_a_bug_is_found_within_a_minute_on_the_sample(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A minute of this process, whatever else the machine does."""
    MISTAKES[name].put(monkeypatch)
    monkeypatch.setattr(verification, "SHRINKING_S", 0.0)
    with CubeTester.from_yaml(Path(sample_app.__file__).parent) as sample:
        began = time.process_time()
        with pytest.raises(WrongAnswerError):
            verify(sample, seconds=6_000, questions_max=600)
        assert time.process_time() - began < 60
