"""The files of a proof give the number of the result, without anything of the framework."""

from __future__ import annotations

import io
import math
from datetime import date, timedelta
from pathlib import Path
from zipfile import ZipFile

import duckdb
import pytest

from app_framework.olap import Cube, CubeQuery, QueryError
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import CubeTester
from app_framework.verify import prove
from app_framework.verify.proof import NoProofError, Proof
from tests.examples import sample
from tests.verify.calendars import ALONG_TIME, SPELLINGS

pytestmark = pytest.mark.slow


def run(proof: Proof, folder: Path, monkeypatch: pytest.MonkeyPatch) -> object:
    """Run the statement in a new DuckDB, in the folder with the rows."""
    with ZipFile(io.BytesIO(proof.to_zip())) as files:
        files.extractall(folder)
    monkeypatch.chdir(folder)
    with duckdb.connect() as stock:
        return stock.execute((folder / "number.sql").read_text()).fetchall()[0][0]


def defined(levels: list[str], measure: dict[str, object], **more: object) -> dict[str, object]:
    """Return a query with a measure of its own."""
    return {"measures": ["p"], "levels": levels, "define": {"p": measure}, **more}


NUMBERS: list[tuple[dict[str, object], dict[str, object]]] = [
    ({"measures": ["each"]}, {}),
    ({"measures": ["buyers"], "levels": ["kind", "item"], "totals": "all"}, {"kind": "hot"}),
    ({"measures": ["planned"], "levels": ["region"], "where": {"season": {"not": ["winter"]}}}, {"region": None}),
    ({"measures": ["sold"], "levels": ["day"], "where": {"shop": [1, 2]}}, {"day": "2023-11-25"}),
    (defined(["shop"], {"rank": "revenue"}), {"shop": 3}),
    (defined(["item"], {"share": "units"}, where={"year": 2024}), {"item": "tea"}),
    (
        defined(["year", "month"], {"cumulative": "buyers", "level": "day", "window": "P30D"}),
        {"year": 2024, "month": 5},
    ),
    (defined(["year"], {"date_shift": "units", "level": "day", "by": "P1M"}), {"year": 2024}),
]


@pytest.mark.parametrize(("query", "cell"), NUMBERS)
def test_stock_duckdb_computes_the_same_number(
    shop: Cube, query: dict[str, object], cell: dict[str, object], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    proof = prove(shop, CubeQuery.parse(query), cell)
    again = run(proof, tmp_path, monkeypatch)
    assert proof.value is not None
    assert math.isclose(float(str(again)), float(str(proof.value)), rel_tol=1e-9)


def test_a_number_in_a_time_zone_is_computed_from_its_local_times(
    calls: CubeTester, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    query = CubeQuery(measures=["latest"], levels=["date"], where={"hour": {"from": 3}}, time_zone="Asia/Kathmandu")
    proof = prove(calls.cube, query, {"date": "2024-01-02"})
    assert str(proof.value) == f"{run(proof, tmp_path, monkeypatch)}+05:45"


def test_only_the_rows_that_count_are_in_the_file(shop: Cube) -> None:
    query = CubeQuery(measures=["sold"], levels=["shop"], where={"kind": "hot"})
    assert prove(shop, query, {"shop": 1}).rows == prove(shop, query, {"shop": 1}).value


def test_rows_that_a_user_may_not_see_are_not_in_the_file(
    shop: Cube, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A share reads the rows of other cells, too, but only readable ones."""
    south = shop.readable(ReadablePart(rows=({"region": "South"},), hide=frozenset({"planned"})))
    query = CubeQuery(measures=["p"], levels=["shop"], define={"p": {"share": "sold"}})
    proof = prove(south, query, {"shop": 1})
    assert run(proof, tmp_path, monkeypatch) == proof.value
    regions = duckdb.sql("SELECT count(*) FROM 'rows.parquet'").fetchall()
    assert regions == [(prove(south, CubeQuery(measures=["sold"]), {}).value,)]
    with pytest.raises(QueryError):
        prove(south, CubeQuery(measures=["planned"]), {})


def test_a_cell_must_be_one_of_the_result(shop: Cube) -> None:
    query = CubeQuery(measures=["sold"], levels=["shop"])
    with pytest.raises(NoProofError, match="The answer has 6 cells"):
        prove(shop, query, {})
    with pytest.raises(NoProofError, match="does not have this cell"):
        prove(shop, query, {"shop": 99})
    with pytest.raises(NoProofError, match="does not have the level 'item'"):
        prove(shop, query, {"item": "tea"})


def test_names_of_a_query_stay_names_in_the_statement(
    shop: Cube, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A line break does not end a comment."""
    name = "p\nSELECT 1; --"
    proof = prove(shop, CubeQuery(measures=[name], define={name: {"formula": "units + 1"}}), {})
    assert run(proof, tmp_path, monkeypatch) == proof.value


@pytest.mark.parametrize(
    ("measure", "shop", "value"),
    [("v", "b", None), ("v", "c\nd", 4), ("v", "rows.parquet", 8), ("rows", "a", 1), ("ROWS #2", "a", 2)],
)
def test_unusual_names_and_members_are_proved(
    measure: str, shop: str, value: int | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Shop b has no rows of the first version, which is the default."""
    facts = [("actual", "a", 1), ("plan", "b", 2), ("actual", "c\nd", 4), ("actual", "rows.parquet", 8)]
    with CubeTester.of(
        {"facts": [dict(zip(("version", "shop", "v"), row, strict=True)) for row in facts]},
        derive=False,
        dimensions={"Version": {"levels": ["version"], "slicing": True}, "Shop": ["shop"]},
        measures={"v": {"sum": "v"}, "rows": {"count": "*"}, "ROWS #2": {"formula": '"rows" + v'}},
    ) as tester:
        proof = prove(tester.cube, CubeQuery(measures=[measure], where={"shop": shop}), {})
    assert run(proof, tmp_path, monkeypatch) == proof.value == value


@pytest.mark.parametrize("week", ["date_trunc('week', day)", "date_trunc('week', day)::date", "weekofyear(day)"])
def test_a_running_total_is_proved_however_its_week_is_written(week: str) -> None:
    with CubeTester.of(
        {"facts": [{"day": date(2024, 1, 1) + timedelta(number)} for number in range(14)]},
        derive=False,
        dimensions={"Time": {"date": "day", "levels": ["year", "month", "date"]}, "Week": {"levels": {"week": week}}},
        measures={"days": {"count": "*"}, "so_far": {"cumulative": "days", "level": "date"}},
    ) as tester:
        last = tester.query(["days"], ["week"]).rows[-1][0]
        assert prove(tester.cube, CubeQuery(measures=["so_far"], levels=["week"]), {"week": last}).value == 14


@pytest.mark.parametrize("measures", sample(1, [["stock_last_year", "balance", "to_date"], ALONG_TIME]), ids=len)
def test_the_proof_of_a_measure_along_time_has_its_calendar(
    measures: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The calendar table is read in the version of the result, with its days without rows."""
    with SPELLINGS["weeks in a table"].open() as tester:
        version = tester.version
        tester.delete("days", {"y": 2021})
        for measure in measures:
            query = CubeQuery(measures=[measure], levels=["year", "period"], where={"shop": "N"}, version=version)
            proof = prove(tester.cube, query, {"year": 2022, "period": 3})
            assert proof.value is not None
            assert run(proof, tmp_path, monkeypatch) == proof.value
            assert "calendar.parquet" in proof.calendars


def test_a_period_after_the_last_row_is_proved(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    query = CubeQuery(measures=["last_year"], levels=["year", "period"], all_members=["year", "period"])
    with SPELLINGS["weeks in a table"].open() as tester:
        proof = prove(tester.cube, query, {"year": 2022, "period": 40})
        assert run(proof, tmp_path, monkeypatch) == tester.query(["units"], [], {"year": 2021, "period": 40}).value
