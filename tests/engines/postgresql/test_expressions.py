"""LIKE, `date_diff` and intervals have DuckDB's results on generated values, or are refused."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial

import pytest

from app_framework._internal.tabular.errors import EngineError
from app_framework.engines.connection import open_engine
from app_framework.engines.engine import EngineSettings
from app_framework.engines.errors import UntranslatableError
from tests.engines.generated_values import check_expressions, draw_likes, write_values
from tests.engines.postgresql.databases import ForeignDatabase
from tests.examples import sample

pytestmark = pytest.mark.slow

Check = Callable[..., None]
LONG_UNITS = ("year", "quarter", "months", "week", "DAY")
SHORT_UNITS = ("hour", "minute", "seconds")
SHORT_INTERVALS = ("INTERVAL 90 MINUTE", "INTERVAL (n) HOUR", "INTERVAL '-1 hour 30 seconds'", "INTERVAL 7 SECOND")
LONG_INTERVALS = (
    *("INTERVAL 1 MONTH", "INTERVAL (n) DAY", "INTERVAL '3' WEEK", "INTERVAL (-1) YEAR", "INTERVAL (n) QUARTER"),
    *("INTERVAL '2 days -25 hours'", "to_days(n)"),
)
MIXED_INTERVALS = ("INTERVAL '1 year -1 month 2 days 25 hours'", "n * INTERVAL '1 month 1 day'")
ONLY_IN_UTC = [
    *(f"date_diff('{unit}', {pair})" for unit in SHORT_UNITS for pair in ("y, z", "d, z", "y, u")),
    *(f"z {sign} {interval}" for sign in "+-" for interval in LONG_INTERVALS),
]


@pytest.fixture(scope="module", params=sample(1, range(5)))
def check(
    request: pytest.FixtureRequest, database: ForeignDatabase, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Check]:
    file = tmp_path_factory.mktemp("values") / "t.parquet"
    write_values(file, request.param)
    database.load(f"t{request.param}", file, s='text COLLATE "sv-x-icu"')
    with closing(open_engine(EngineSettings("w", database.address))) as engine:
        yield partial(check_expressions, engine, f"t{request.param}", file)


def test_like_is_equal(check: Check) -> None:
    check(draw_likes(0))


@pytest.mark.parametrize("zone", ["UTC", "Europe/Berlin", "Australia/Lord_Howe"])
def test_differences_are_equal(check: Check, zone: str) -> None:
    local = [f"date_diff('{unit}', {pair})" for unit in LONG_UNITS + SHORT_UNITS for pair in ("d, e", "t, u", "d, u")]
    zoned = [f"datediff('{unit}', {pair})" for unit in LONG_UNITS for pair in ("y, z", "d, z", "y, u")]
    check([*local, "date_diff('day', DATE '2024-01-01', d + INTERVAL 1 MONTH) * 2 > n"], zone)
    check(zoned, zone, form="max({})")


@pytest.mark.parametrize("zone", ["America/Sao_Paulo", "America/Havana"])
def test_a_difference_from_a_day_without_one_midnight_is_refused(check: Check, zone: str) -> None:
    check(["date_diff('month', y, z)"], zone, form="max({})")
    with pytest.raises(EngineError, match="skip or repeat midnight"):
        check(["date_diff('day', y, z)"], zone, form="max({})")


@pytest.mark.parametrize("zone", ["UTC", "Europe/Berlin"])
def test_sums_with_intervals_are_equal(check: Check, zone: str) -> None:
    intervals = SHORT_INTERVALS + LONG_INTERVALS + MIXED_INTERVALS
    local = [f"{time} {sign} {interval}" for time in "du" for sign in "+-" for interval in intervals]
    others = ["INTERVAL 1 DAY + d > e", "month(date_add(t, INTERVAL 1 DAY))", "d + INTERVAL 1 MONTH - INTERVAL 1 DAY"]
    check([*local, *others, *(f"z + {interval}" for interval in SHORT_INTERVALS)], zone)


def test_what_depends_on_the_clocks_is_computed_only_in_measures_in_utc(check: Check) -> None:
    check(ONLY_IN_UTC, form="max({})")
    for expression in (ONLY_IN_UTC[0], ONLY_IN_UTC[-1]):
        with pytest.raises(EngineError, match="only in UTC"):
            check([expression], "Europe/Berlin", form="max({})")
        with pytest.raises(UntranslatableError):  # so the node computes such a level
            check([expression])


@pytest.mark.parametrize(
    "expression",
    [
        "t + INTERVAL '1.5 days'",
        "z - INTERVAL '1 month 1 day'",
        "t + INTERVAL '1 day ago'",
        "t + INTERVAL (n / 2) DAY",
        "t + INTERVAL 1 DAY * 0.5",
        "date_diff('century', d, e)",
        "date_diff(s, d, e)",
        "s LIKE p ESCAPE '!'",
    ],
)
def test_other_forms_are_refused(check: Check, expression: str) -> None:
    with pytest.raises(UntranslatableError):
        check([expression], form="max({})")
