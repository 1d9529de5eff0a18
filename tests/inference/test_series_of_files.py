"""A series of files says what it leaves out or repeats, and a clean one gets no warning."""

from __future__ import annotations

import random
from datetime import date, timedelta
from itertools import count, pairwise
from pathlib import Path

import pytest

from tests.inference.folders import open_folder, write_files

pytestmark = pytest.mark.slow

DAY = timedelta(1)
HEADER = "line,invoice_id,day,region,amount"
STARTS = {
    "months": [date(2023 + month // 12, month % 12 + 1, 1) for month in range(8, 17)],
    "statements": [date(2024, month, 15) for month in range(1, 10)],
    "quarters": [date(2022 + quarter // 4, quarter % 4 * 3 + 1, 1) for quarter in range(8)],
    "fiscal years": [date(year, 4, 1) for year in range(2018, 2025)],
    "weeks": [date(2024, 1, 7) + 7 * week * DAY for week in range(9)],
    "fortnights": [date(2024, 1, 3) + 14 * number * DAY for number in range(9)],
}
SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.acceptance) for seed in range(1, 12))]


def export_series(rhythm: str, rng: random.Random, regions: list[str]) -> dict[tuple[str, int], tuple[str, list[str]]]:
    """Return the name and the lines of each file, by region and period. Up to a tenth of the rows are late postings."""
    ids = count(1_000)
    late_share = rng.choice([0.02, 0.1])
    has_odd_names = len(regions) == 1 and rng.random() < 0.5
    files = {}
    for region in regions:
        for number, (first, after) in enumerate(pairwise(STARTS[rhythm])):
            length = (after - first).days
            lines = [HEADER]
            for line in range(1, rng.randint(80, 120)):
                offset = (
                    -rng.randint(1, rng.choice([3, length])) if rng.random() < late_share else rng.randrange(length)
                )
                lines.append(f"{line},{next(ids)},{first + offset * DAY},{region},{rng.randrange(100, 90_000) / 100}")
            name = f"{'abcdefgh'[number]}-export.csv" if has_odd_names else f"{region}-{first}.csv"
            files[region, number] = name, lines
    return files


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("rhythm", STARTS)
def test_late_postings_neither_feign_an_overlap_nor_hide_a_gap(tmp_path: Path, rhythm: str, seed: int) -> None:
    rng = random.Random(f"{rhythm} {seed}")
    files = export_series(rhythm, rng, ["north"])
    assert open_folder(write_files(tmp_path, dict(files.values()))).warnings == []
    missing = rng.randrange(1, len(files) - 1)
    (tmp_path / files["north", missing][0]).unlink()
    (warning,) = open_folder(tmp_path).warnings
    ((first, last),) = warning.gaps
    start, after = STARTS[rhythm][missing : missing + 2]
    tolerance = (after - start) / 4
    assert abs(first - start) <= tolerance + DAY
    assert abs(last - after) <= tolerance + 2 * DAY


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("regions", [["north", "south", "west"], ["store1", "store2"]])
def test_a_month_that_one_region_lacks_is_named(tmp_path: Path, regions: list[str], seed: int) -> None:
    files = export_series("months", random.Random(seed), regions)
    assert open_folder(write_files(tmp_path, dict(files.values()))).warnings == []
    (tmp_path / files[regions[1], 3][0]).unlink()
    (warning,) = open_folder(tmp_path).warnings
    assert f"{regions[1]}-2023-09-01.csv do not cover December 2023" in warning.text
    (tmp_path / files[regions[1], 7][0]).unlink()
    assert "December 2023, April 2024" in open_folder(tmp_path).warnings[0].text
    (tmp_path / files[regions[1], 6][0]).unlink()  # the region has closed
    assert open_folder(tmp_path).warnings == [warning]


@pytest.mark.parametrize("seed", SEEDS)
def test_one_file_for_each_region_gets_no_warning(tmp_path: Path, seed: int) -> None:
    """Each region numbers its own lines and invoices, and has the same few prices."""
    rng = random.Random(seed)
    files = {}
    for region in ("north", "south", "west"):
        days = (date(2024, 1, 1) + number * DAY for number in range(90))
        lines = (
            f"{line},{line + 500},{day},{region},{rng.choice([5, 10, 20, 25])}" for line, day in enumerate(days, 1)
        )
        files[f"sales-{region}.csv"] = [HEADER, *lines]
    assert open_folder(write_files(tmp_path, files)).warnings == []


@pytest.mark.parametrize("seed", SEEDS)
def test_a_few_rows_in_each_month_are_enough(tmp_path: Path, seed: int) -> None:
    rng = random.Random(seed)
    files = {}
    for month in range(1, 13):
        days = rng.sample(range(1, 29), rng.randint(1, 3))
        files[f"fees-{month}.csv"] = ["day,amount", *(f"2024-{month:02}-{day:02},{100 * month + day}" for day in days)]
    assert open_folder(write_files(tmp_path, files)).warnings == []
    (tmp_path / "fees-4.csv").unlink()
    assert [warning.gaps for warning in open_folder(tmp_path).warnings] == [((date(2024, 4, 1), date(2024, 4, 30)),)]


@pytest.mark.parametrize(
    ("times", "missing", "named"),
    [
        ([f"2024-{month:02}-28" for month in range(1, 6)], 3, "April 2024"),
        ([f"2024-01-{day:02}" for day in range(1, 27) if day % 7 not in (6, 0)], 7, "2024-01-10"),
        ([f"2024,{month}" for month in range(1, 6)], 1, "February 2024"),
        ([str(year) for year in range(2019, 2024)], 2, "January 2021 to December 2021"),
    ],
)
def test_files_of_one_time_each_have_gaps_too(tmp_path: Path, times: list[str], missing: int, named: str) -> None:
    header = "day" if "-" in times[0] else ",".join(["year", "month"][: times[0].count(",") + 1])
    files = {
        f"stock {number}.csv": [f"{header},item,amount", *(f"{time},{item},{number}.5" for item in "abc")]
        for number, time in enumerate(times)
    }
    assert open_folder(write_files(tmp_path, files)).warnings == []
    (tmp_path / f"stock {missing}.csv").unlink()
    (warning,) = open_folder(tmp_path).warnings
    assert warning.text.startswith(f"no file in the cube covers {named},")


def list_month(month: int, form: str = "%Y-%m-%d", days: int = 28) -> list[str]:
    return [f"INV-{month}-{day},{date(2024, month, day):{form}},{10 * month + day}.5" for day in range(1, days + 1)]


def test_a_file_with_only_a_header_is_named_with_its_gap(tmp_path: Path) -> None:
    files = {
        f"sales-{month}.csv": ["invoice,day,amount", *list_month(month, days=28 * (month != 2))] for month in (1, 2, 3)
    }
    gap, empty = open_folder(write_files(tmp_path, files)).warnings
    assert gap.gaps == ((date(2024, 2, 1), date(2024, 2, 29)),)
    assert empty.text.startswith("sales-2.csv has no rows")
    (tmp_path / "sales-2.csv").write_bytes(b"")
    assert open_folder(tmp_path).warnings == [gap, empty]


def test_an_id_with_the_same_date_and_amount_is_named_although_its_status_differs(tmp_path: Path) -> None:
    header = "invoice,day,amount,status"
    january = [f"{line},open" for line in list_month(1)]
    february = [f"{line},paid" for line in (*list_month(1)[-4:], *list_month(2))]
    (warning,) = open_folder(
        write_files(tmp_path, {"1.csv": [header, *january], "2.csv": [header, *february]})
    ).warnings
    assert warning.text.startswith(
        "1.csv and 2.csv share 4 rows with the same invoice, day, amount, which are counted twice"
    )


@pytest.mark.parametrize(("form", "kinds"), [("%m/%d/%Y", ["spread-dates"]), ("%d/%m/%Y", [])])
@pytest.mark.parametrize("days", [2, 10])
def test_a_short_file_whose_dates_spread_over_the_year_is_named(
    tmp_path: Path, form: str, days: int, kinds: list[str]
) -> None:
    files = {f"sales-{month}.csv": ["invoice,day,amount", *list_month(month, "%d/%m/%Y")] for month in (1, 2)}
    files["sales-3.csv"] = ["invoice,day,amount", *list_month(3, form, days)]
    assert open_folder(write_files(tmp_path, files)).kinds == kinds


def test_a_budget_for_the_first_of_each_month_is_added_up_but_not_misdated(tmp_path: Path) -> None:
    files = {f"sales-{month}.csv": ["invoice,day,amount", *list_month(month)] for month in (1, 2, 3)}
    files["budget.csv"] = ["invoice,day,amount", *(f"B{month},2024-{month:02}-01,{month}00" for month in range(1, 13))]
    (warning,) = open_folder(write_files(tmp_path, files)).warnings
    assert warning.text.startswith("budget.csv, sales-1.csv, sales-2.csv, sales-3.csv are added up")


@pytest.mark.parametrize(
    ("column", "members", "kinds"),
    [
        ("scenario", {"actual": ["actual"], "budget": ["budget"]}, ["overlap"]),
        ("type", {"actual": ["actual"], "budget": ["budget"], "forecast": ["forecast"]}, ["overlap"]),
        ("exported_by", {"sales": ["ann"], "sales_corrected": ["bob"]}, ["overlap"]),
        ("city", {"north": ["Kiel", "Husum"], "south": ["Ulm", "Hof"]}, []),
        ("market", {name: [name.upper()] for name in ("emea", "apac", "latam", "nordics")}, []),
    ],
)
def test_one_value_for_each_file_does_not_make_versions_regions(
    tmp_path: Path, column: str, members: dict[str, list[str]], kinds: list[str]
) -> None:
    files = {}
    for number, (name, own) in enumerate(members.items()):
        lines = (f"{line}{number},{own[place % len(own)]}" for place, line in enumerate(list_month(1)))
        files[f"{name}.csv"] = [f"invoice_id,day,amount,{column}", *lines]
    assert open_folder(write_files(tmp_path, files)).kinds == kinds
