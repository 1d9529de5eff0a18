"""The verification knows which cells without rows a result must have, and the values of `at` and of shifted totals."""

from contextlib import closing
from datetime import date
from random import Random

import pytest

from app_framework.olap import CubeQuery
from app_framework.testing import CubeTester
from app_framework.verify import prove
from app_framework.verify.comparison import compare
from app_framework.verify.private_copy import PrivateCopy
from app_framework.verify.raw_rows import RawRows

pytestmark = pytest.mark.slow
SALES = [("2024-01-31", "A", 500), ("2024-02-29", "B", 9), ("2024-03-05", "B", None), ("2025-03-01", "C", 1)]
MEASURES = {
    "units": {"sum": "n"},
    "lines": {"count": "*"},
    "counted": {"count": "n"},
    "balance": {"cumulative": "units", "level": "date"},
    "last_year": {"date_shift": "units", "level": "date", "by": "P1Y"},
    "part": {"share": "units", "hierarchy": "Shop"},
    "growth": {"formula": "coalesce(units, 0) - last_year"},
}
MONTHS = ["year", "month"]


@pytest.fixture(scope="module")
def cube():
    rows = [{"day": date.fromisoformat(day), "shop": shop, "n": n} for day, shop, n in SALES]
    dimensions = {"Time": {"date": "day", "levels": [*MONTHS, "date"]}, "Shop": ["shop"]}
    with CubeTester.of({"sales": rows}, dimensions=dimensions, measures=MEASURES, derive=False) as tester:
        yield tester.cube


@pytest.mark.parametrize("measure", ["balance", "last_year", "growth"])
def test_a_missing_row_and_one_too_many_are_differences(cube, measure):
    document = {"measures": [measure], "levels": [*MONTHS, "shop"]}
    right = cube.query_sync(CubeQuery.parse(document))
    without_added = cube.query_sync(CubeQuery.parse(document | {"having": {"lines": {"from": 1}}}))
    with_all = cube.query_sync(CubeQuery.parse(document | {"all-members": ["shop"]}))
    with closing(RawRows.of(cube)) as raw, closing(PrivateCopy(cube, 1)) as copy:
        for change in copy.changes[:1]:  # the first one adds the remaining rows
            change()
        copy.load(raw)
        right, lacking, exceeding = (
            compare(raw, document, result, Random(1), whole=True) for result in (right, without_added, with_all)
        )
    assert right is None
    assert "also" in lacking.rows
    assert "also" in exceeding.product


@pytest.mark.parametrize(
    ("measure", "where", "value"),
    [
        ({"at": "part", "members": {"shop": "B"}}, {"shop": "C"}, 0.9),
        ({"at": "balance", "members": {"year": 2024, "month": 2}}, {"year": 2025}, 509),
        ({"at": "units", "members": {"shop": "A"}}, {"shop": "C"}, 500),
        ({"cumulative": "last_year", "level": "date", "partition": "year"}, {"year": 2025}, 509),
        ({"cumulative": "growth", "level": "date", "partition": "year"}, {"year": 2025}, -508),
        ({"closing": "counted", "level": "date"}, {"year": 2024}, 0),
    ],
)
def test_values_of_other_cells_are_proved(cube, measure, where, value):
    assert prove(cube, CubeQuery(["m"], where=where, define={"m": measure}), {}).value == pytest.approx(value)
