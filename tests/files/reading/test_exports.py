"""The forms in which shops, banks and spreadsheet programs export values."""

from __future__ import annotations

import csv
import io
import random
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import xlsxwriter

from app_framework._internal.tabular.datatype import DataType
from app_framework.files.encoding import TextForm
from app_framework.files.errors import FileRefusedError
from app_framework.files.formats import format_of
from app_framework.files.parsing.csv_layout import CsvLayout
from app_framework.files.parsing.csv_rows import csv_rows
from app_framework.files.reading.file_table import FileReader
from app_framework.files.settings import FileSettings
from app_framework.files.source_file import SourceFile


def read(reader: FileReader, path: Path, kind: str = "", **settings: Any) -> tuple[list[Any], list[str]]:
    """Return the values of the column x, and the warnings."""
    declared = {"x": DataType.parse(kind)} if kind else {}
    written = format_of(path.name) or "csv"
    with reader.table([SourceFile(path, path.name)], written, FileSettings(**settings), declared) as table:
        assert not table.misfits(1)
        return [value for (value,) in table.cursor.rows(f"SELECT x FROM ({table.query})")], table.warnings


def write_column(path: Path, texts: str) -> Path:
    path.write_text("shop,x\n" + "".join(f'Ulm,"{text}"\n' for text in texts.split("|")), encoding="utf-8")
    return path


@pytest.mark.parametrize("kind", ["", "timestamptz"])
def test_a_space_may_stand_before_an_offset(reader: FileReader, tmp_path: Path, kind: str) -> None:
    path = write_column(tmp_path / "a.csv", "2025-05-11 09:55:00 -0400|2025-05-11 15:55:00.0000000 +02:00")
    assert read(reader, path, kind) == ([datetime(2025, 5, 11, 13, 55, tzinfo=UTC)] * 2, [])


@pytest.mark.parametrize("kind", ["", "timestamptz"])
def test_a_datetimeoffset_of_sql_server_is_read_to_the_microsecond(
    reader: FileReader, tmp_path: Path, kind: str
) -> None:
    path = write_column(tmp_path / "a.csv", "2024-05-01 09:55:16.1234567 +02:00|2024-05-01 23:59:59.9999999 +00:00")
    times = [datetime(2024, 5, 1, 7, 55, 16, 123_456, UTC), datetime(2024, 5, 1, 23, 59, 59, 999_999, UTC)]
    assert read(reader, path, kind) == (times, [])


@pytest.mark.parametrize("kind", ["", "double"])
@pytest.mark.parametrize(
    ("texts", "values"),
    [
        ("950.00|12,400.00|1,25,000.00|12,34,56,789.50", [950, 12_400, 125_000, 123_456_789.5]),
        ("950|1,25,000", [950, 125_000]),
        ("₹1,25,000.00|-₹23,40,000.50", [125_000, -2_340_000.5]),
        ("Rs. 1,25,000.00|Rs. 7.50", [125_000, 7.5]),
        ("12.00|5.50 CR|1,200.00CR", [12, -5.5, -1200]),
        ("$12.00|$5.50 DR", [12, -5.5]),
    ],
)
def test_amounts_are_read_as_statements_write_them(
    reader: FileReader, tmp_path: Path, texts: str, values: list[float], kind: str
) -> None:
    assert read(reader, write_column(tmp_path / "a.csv", texts), kind) == (values, [])


@pytest.mark.parametrize("texts", ["5.50 CR|12.00 DR", "5.50 Cr|12.00 Dr"])
def test_credit_beside_debit_needs_a_setting(reader: FileReader, tmp_path: Path, texts: str) -> None:
    path = write_column(tmp_path / "a.csv", texts)
    values, (warning,) = read(reader, path)
    assert values == texts.split("|")
    assert "`negative-mark: DR` as in a bank statement, or `negative-mark: CR`" in warning
    assert read(reader, path, negative_mark="DR") == ([5.5, -12], [])
    assert read(reader, path, negative_mark="CR") == ([-5.5, 12], [])


@pytest.mark.parametrize("texts", ["3 DR|5 DR|4", "1,2,3|1,25,00", "5.50 Cr|12.00"])
def test_codes_and_crores_are_no_amounts(reader: FileReader, tmp_path: Path, texts: str) -> None:
    assert read(reader, write_column(tmp_path / "a.csv", texts))[0] == texts.split("|")


def test_durations_of_a_workbook_are_seconds(reader: FileReader, tmp_path: Path) -> None:
    with xlsxwriter.Workbook(tmp_path / "a.xlsx") as book:
        sheet = book.add_worksheet()
        sheet.write_column("A1", ["worker", "Ada", "Ben", "Cy"])
        sheet.write("B1", "x")
        hours = [timedelta(hours=8, minutes=30), timedelta(hours=32, minutes=15), timedelta(minutes=-20)]
        sheet.write_column("B2", [own / timedelta(days=1) for own in hours], book.add_format({"num_format": "[h]:mm"}))
    assert read(reader, tmp_path / "a.xlsx") == ([30_600, 116_100, -1_200], [])


def test_a_tab_may_follow_a_quoted_value(reader: FileReader, tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text('payee,x,unit\nRent,"-1,200.00"\t,HKD\nPay,"9,350.50"\t,"HKD"\t\n')
    assert read(reader, tmp_path / "a.csv") == ([-1200, 9350.5], [])


@pytest.mark.parametrize("seed", range(3))
def test_padding_is_removed_only_behind_quoted_values(tmp_path: Path, seed: int) -> None:
    draw = random.Random(seed)
    rows = [["x" + "".join(draw.choices('a", \t\n', k=draw.randint(0, 8))) for _ in range(3)] for _ in range(300)]
    lines = []
    for row in rows:
        cells = []
        for cell in row:
            csv.writer(text := io.StringIO(), quoting=csv.QUOTE_ALL).writerow([cell])
            is_plain = not {*cell} & {",", "\n"} and draw.random() < 0.5
            cells.append(cell if is_plain else text.getvalue().removesuffix("\r\n") + draw.choice(["", "\t", " \t"]))
        lines.append(",".join(cells) + "\n")
    (tmp_path / "a.csv").write_bytes("".join(lines).encode())
    found = csv_rows(tmp_path / "a.csv", TextForm("utf-8", "\n"), CsvLayout(",", '"', ("a", "b", "c")))
    assert [cells for _, _, cells in found] == rows


@pytest.mark.parametrize("count", [1, 8, 60])
@pytest.mark.parametrize("note", ["Note {}: keep this export.", "Note {}: keep it, please."])
def test_a_table_is_found_below_any_number_of_notes(reader: FileReader, tmp_path: Path, count: int, note: str) -> None:
    notes = "".join(note.format(number) + "\n" for number in range(22))
    rows = "".join(f"2024-02-13,shop,card,{number}.5\n" for number in range(count))
    (tmp_path / "a.csv").write_text(f"Statement\n{notes}day,payee,method,x\n{rows}")
    assert read(reader, tmp_path / "a.csv") == ([number + 0.5 for number in range(count)], [])


def test_a_short_table_that_notes_reach_into_is_refused(reader: FileReader, tmp_path: Path) -> None:
    notes = "".join(f"Note {number}: keep this export.\n" for number in range(22))
    (tmp_path / "a.csv").write_text(f"{notes}x,payee\n1.5,Ulm\n2.5,Hof\n")
    with pytest.raises(FileRefusedError, match="`skip-rows: 22`"):
        read(reader, tmp_path / "a.csv")
    assert read(reader, tmp_path / "a.csv", skip_rows=22) == ([1.5, 2.5], [])
