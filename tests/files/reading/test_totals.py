"""Totals and subtotals are found where the arithmetic and a second sign agree, and ordinary rows are left alone."""

from __future__ import annotations

import random
from pathlib import Path

import pytest
import xlsxwriter

from app_framework.database import Database, InvalidRowsError, Table
from app_framework.files.errors import FileRefusedError
from app_framework.files.formats import format_of
from app_framework.files.reading.file_table import FileReader
from app_framework.files.settings import FileSettings
from app_framework.files.source_file import SourceFile
from tests.examples import sample

Lines = list[tuple[object, ...]]


def read(reader: FileReader, path: Path, **settings: object) -> tuple[int, list[str]] | str:
    """Return the number of rows and the warnings and doubts, or the refusal."""
    given = FileSettings(**settings)  # type: ignore[arg-type]
    try:
        with reader.table([SourceFile(path, path.name)], format_of(path.name) or "csv", given, {}) as table:
            return table.cursor.count(f"SELECT count(*) FROM ({table.query})"), [
                *table.warnings,
                *map(str, table.doubts),
            ]
    except FileRefusedError as error:
        return str(error)


def report(draw: random.Random, regions: int) -> tuple[str, int]:
    """Return a report with two levels of subtotals, and the number of its ordinary rows."""
    label = draw.choice(["{} Total", "{} Ergebnis", "Sous-total {}", "Subtotal", "{} 合计", "{}"])
    is_above, has_comma = draw.random() < 0.3, draw.random() < 0.5

    def with_total(rows: Lines, plain: Lines, *names: str) -> Lines:
        total = (*names, 2024, *(sum(float(str(row[place])) for row in plain) for place in (4, 5)))
        return [total, *rows] if is_above else [*rows, total]

    lines: Lines = []
    every: Lines = []
    for region in (f"region {chr(97 + number % 26)}{number}" for number in range(regions)):
        rows: Lines = []
        plain: Lines = []
        for city in ("Ulm", "Hof", "Kiel")[: draw.randint(2, 3)]:
            items: Lines = [
                (region, city, f"item {item}", 2024, draw.randint(3, 90), draw.randint(-900, 99_000) / 100)
                for item in range(draw.randint(1, 5))
            ]
            rows, plain = rows + with_total(items, items, region, label.format(city), ""), plain + items
        lines, every = lines + with_total(rows, plain, label.format(region), "", ""), every + plain
    text = "region;city;item;year;units;amount\n"
    for *names, units, amount in with_total(lines, every, "Grand Total", "", ""):
        money = f"{amount:,.2f} €".translate(str.maketrans(",.", ".,") if has_comma else {})
        text += f"{';'.join(map(str, names))};{units:.0f};{money}\n"
    return text, len(every)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "regions"), sample(4, [(18, 3), *((seed, 3) for seed in range(40) if seed != 18), (1, 200)])
)
def test_the_totals_of_a_report_are_never_loaded(reader: FileReader, tmp_path: Path, seed: int, regions: int) -> None:
    text, count = report(random.Random(seed), regions)
    (tmp_path / "a.csv").write_text(text, encoding="utf-8")
    by_default = read(reader, tmp_path / "a.csv")
    assert "`skip-totals: true`" in str(by_default)
    assert isinstance(by_default, str) or (by_default[0], len(by_default[1])) == (count, 1)
    assert read(reader, tmp_path / "a.csv", skip_totals=True) == (count, [])
    assert read(reader, tmp_path / "a.csv", skip_totals=False) == (text.count("\n") - 1, [])


@pytest.mark.parametrize(
    ("lines", "count"),
    [
        ("Shell,Ulm,40 Total,Ulm,31 Shell,Hof,22 Total,Hof,22 Aral,Hof,17 Total,Kiel,9", 6),
        ("a,x,10 Total_Wine,x,7 b,y,20 Sum,,37 c,x,5 d,y,6 Sum,,11 Total,,48", 5),
        ("Total,2023,30 Total,2024,70 men,2023,10 men,2024,30 women,2023,20 women,2024,40", 4),
        ("N,x,15 Kiel,x,10 Husum,x,5 S,x,22 Ulm,x,22 Hof,x,0 Grand_Total,x,37", 4),  # a compact pivot table
        ("Kiel,x,10 Husum,x,5 N,x,15 Ulm,x,22 S,x,22 DE,x,37 Graz,x,3 W,x,3 AT,x,3 Summe,x,40", 4),
        ("a,x,5 b,y,6 c,y,20 Average,x,10.3", 3),
        ("good,x,4 Average,x,3 bad,y,2 Average,y,3", 4),
        ("a,x,1 b,x,1 c,,2 d,y,5 e,,1 f,y,3", 6),
    ],
)
def test_only_rows_that_add_up_are_totals(reader: FileReader, tmp_path: Path, lines: str, count: int) -> None:
    (tmp_path / "a.csv").write_text("\n".join(["a,b,n", *lines.split()]).replace("_", " "))
    assert read(reader, tmp_path / "a.csv", skip_totals=True) == (count, [])


@pytest.mark.parametrize("count", sample(1, [4, 25_000]))
def test_a_sum_without_a_second_sign_is_a_doubt(reader: FileReader, tmp_path: Path, count: int) -> None:
    amounts = [row % 89 + 30 for row in range(count)]
    rows = "".join(f"shop {row},Ulm,{amount}\n" for row, amount in enumerate(amounts))
    (tmp_path / "a.csv").write_text(f"shop,city,amount\n{rows}Zed,Hof,{sum(amounts)}\n")
    found, (warning,) = read(reader, tmp_path / "a.csv")  # type: ignore[misc]
    assert found == count + 1
    assert f"line {count + 2:,}: `Zed, Hof, {sum(amounts)}` has the sum of the other rows" in warning


@pytest.mark.parametrize(
    ("ids", "warnings"), [("1 1 2", 0), ("2 1 1", 0), ("1 2 3", 0), ("2 2 4", 0), ("20 30 50", 0), ("123 234 357", 1)]
)
def test_three_small_or_round_numbers_add_up_by_chance(
    reader: FileReader, tmp_path: Path, ids: str, warnings: int
) -> None:
    (tmp_path / "a.csv").write_text("account,plan\n" + "".join(f"{one},team\n" for one in ids.split()))
    assert len(read(reader, tmp_path / "a.csv")[1]) == warnings


@pytest.mark.slow
@pytest.mark.parametrize("extra", ["shop,city,amount\n", "\nproduct,kind,sold\n"])
def test_another_header_is_found_in_the_middle_of_a_large_file(reader: FileReader, tmp_path: Path, extra: str) -> None:
    rows = "".join(f"shop {row},Ulm,{row % 89}\n" for row in range(5_000))
    (tmp_path / "a.csv").write_text(f"shop,city,amount\n{rows}{extra}{rows}")
    assert "`skip-last-rows: 5001`" in read(reader, tmp_path / "a.csv")
    assert read(reader, tmp_path / "a.csv", skip_last_rows=5001) == (5_000, [])


@pytest.mark.parametrize("sign", ["formula", "table"])
def test_formulas_and_tables_show_totals_in_any_language(reader: FileReader, tmp_path: Path, sign: str) -> None:
    with xlsxwriter.Workbook(tmp_path / "a.xlsx") as book:
        sheet = book.add_worksheet()
        if sign == "table":
            columns = [{"header": "city", "total_string": "Kokku"}, {"header": "n", "total_function": "max"}]
            sheet.add_table("B3:C7", {"columns": columns, "total_row": True})
        else:
            sheet.write_row("B3", ["city", "n"])
            sheet.write("B7", "Kokku")
            sheet.write_formula("C7", "=SUM(C4:C6)", value=32)
        sheet.write_column("B4", ["Bad\nIschl", "Wien", "Linz"])
        sheet.write_column("C4", [5, 7, 20])
    refusal = read(reader, tmp_path / "a.xlsx")
    assert "a.xlsx, row 7: `" in refusal
    assert "`skip-last-rows: 1`" in refusal
    assert read(reader, tmp_path / "a.xlsx", skip_totals=True) == (3, [])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("content", "cause"),
    [("city,n\nUlm,5\nHof,6\nSum,11\nKiel,2\nBonn,7\n", "skip-totals"), (",city,n\n0,Ulm,5\n1,Hof,6\n", "no name")],
)
def test_an_upload_is_checked_like_a_source(tmp_path: Path, content: str, cause: str) -> None:
    (tmp_path / "a.csv").write_text(content)
    with (
        Database.open(tables=[Table("t", columns={"city": "text", "n": "int"})]) as database,
        pytest.raises(InvalidRowsError, match=cause),
        database.read_file(tmp_path / "a.csv", "csv", "t"),
    ):
        pass
