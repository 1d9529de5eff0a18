"""A doubt that can change a number stops the start, and each setting that it advises gives the right total."""

from __future__ import annotations

import random
import re
import struct
import zipfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from random import Random
from typing import Any

import pandas as pd
import pytest
import xlsxwriter
import yaml

from app_framework.database import Database, ModelError
from app_framework.files.parsing import file_records, table_check
from app_framework.olap.modeler import build_cubes
from app_framework.testing import CubeTester
from app_framework.testing.cubes.yaml_models import read_yaml

Rows = Sequence[Sequence[object]]
FORMATS = ["csv", *(pytest.param(name, marks=pytest.mark.slow) for name in ("json", "parquet", "xlsx"))]
PROMISED_FORMATS = [pytest.param("csv", marks=pytest.mark.promise), *FORMATS[1:]]
HEADER = ("shop", "amount")
REPORT = "shop,amount|Kiel,10|Ulm,20|Hof,2|Gera,7"
_ADVICE = re.compile(r"`[a-z-]+: [^`]+`(?: and `[a-z-]+: [^`]+`)*")


@pytest.fixture(autouse=True)
def in_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def write(name: str, rows: Rows | str) -> None:
    """Write a file in the format of its suffix. In a text, | ends a line."""
    path = Path("data", name)
    path.parent.mkdir(parents=True, exist_ok=True)
    if isinstance(rows, str):
        path.write_text(rows.replace("|", "\n") + "\n", encoding="utf-8")
    elif path.suffix == ".xlsx":
        write_sheets(name, {"Sheet1": rows})
    else:
        options = {"orient": "records"} if path.suffix == ".json" else {"index": False}
        getattr(pd.DataFrame(rows[1:], columns=rows[0]), f"to_{path.suffix[1:]}")(path, **options)


def write_sheets(name: str, sheets: Mapping[str, Rows]) -> None:
    """Write a workbook in which texts that begin with # are the results of formulas."""
    Path("data").mkdir(exist_ok=True)
    with xlsxwriter.Workbook(Path("data", name)) as book:
        for title, rows in sheets.items():
            sheet = book.add_worksheet(title)
            for number, row in enumerate(rows):
                for place, cell in enumerate(row):
                    if str(cell).startswith("#"):
                        sheet.write_formula(number, place, "=1/0", value=cell)
                    else:
                        sheet.write(number, place, cell)


def write_model(
    settings: Mapping[str, Any], measure: object = None, level: str = "shop", measures: object = None
) -> str:
    """Return the configuration of a cube over all files."""
    written = next(Path("data").rglob("*.*")).suffix[1:]
    source = {"xlsx" if written.startswith("xls") else written: f"data/**/*.{written}"}
    source |= {name: value for name, value in settings.items() if name != "columns"}
    table = {"source": source, "columns": settings.get("columns", {})}
    cube = {"dimensions": {"Main": [level]}, "measures": measures or {"total": measure or {"sum": "amount"}}}
    schema = {"base": "sales", "cubes": {"sales": cube}}
    return yaml.safe_dump({"database": {"tables": {"sales": table}}, "schemas": {"Firm": schema}})


def ask(settings: Mapping[str, Any] = {}, **cube: Any) -> Any:
    """Return the total of a cube over all files, or the text with which it is refused."""
    try:
        with CubeTester.from_yaml(write_model(settings, **cube)) as tester:
            return tester.query(measures=["total"]).rows[0][0]
    except ModelError as error:
        return " ".join(str(error).split())


def follow_advice(cause: str, settings: Mapping[str, Any] = {}, **cube: Any) -> list[Any]:
    """Return the result of each alternative in a refusal that names its cause."""
    refusal = ask(settings, **cube)
    assert cause in str(refusal)
    alternatives = dict.fromkeys(_ADVICE.findall(refusal.partition(cause)[2]))
    return [ask({**settings, **yaml.safe_load("\n".join(text.split("`")[1::2]))}, **cube) for text in alternatives]


@pytest.mark.parametrize("written", PROMISED_FORMATS)
def test_a_file_that_lacks_the_column_of_a_measure_is_refused(written: str) -> None:
    write(f"a.{written}", [HEADER, ("North", 3)])
    write(f"b.{written}", [("shop", "net"), ("North", 300)])
    assert follow_advice(f"b.{written}, column 'amount': there is no such column") == [303, 3]


@pytest.mark.slow
@pytest.mark.parametrize("written", FORMATS)
def test_a_lacking_column_stops_only_what_reads_it(written: str) -> None:
    write(f"a.{written}", [HEADER, ("North", 3)])
    write(f"b.{written}", [(*HEADER, "tax"), ("North", 300, 57)])
    assert ask() == 303
    assert "column 'tax'" in ask({"where": "tax > 0"})
    assert "column 'tax'" in ask({"columns": {"tax": "int"}}, measure={"sum": "amount + tax"})
    assert (ask(level="tax") == 303) == (written in ("json", "parquet"))


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "key"), [("filter", "where"), ("at", "members")])
def test_a_measure_does_not_select_rows_by_a_column_that_a_file_lacks(kind: str, key: str) -> None:
    write("a.parquet", [HEADER, ("North", 3)])
    write("b.parquet", [("store", "amount"), ("North", 300)])
    measures = {"all": {"sum": "amount"}, "total": {kind: "all", key: {"shop": "North"}}}
    assert follow_advice("b.parquet, column 'shop': there is no such column", measures=measures) == [303, 3]


@pytest.mark.slow
def test_a_parquet_file_without_rows_may_lack_columns() -> None:
    write("a.parquet", [HEADER, ("North", 3)])
    for name in "bc":
        pd.DataFrame({"shop": pd.Series([], dtype="string")}).to_parquet(f"data/{name}.parquet")
    assert ask() == 3


@pytest.mark.parametrize("written", PROMISED_FORMATS)
def test_files_with_the_same_rows_are_refused(written: str) -> None:
    write(f"a (1).{written}", [HEADER, ("North", 3), ("South", 4.5)])
    write(f"a.{written}", [HEADER[::-1], (4.5, "South"), (3, "North")])
    write(f"b.{written}", [HEADER, ("North", 4.5), ("South", 3)])
    assert follow_advice(f"a.{written}: they have the same rows") == [22.5]
    Path(f"data/a (1).{written}").unlink()
    assert ask() == 15


@pytest.mark.slow
@pytest.mark.parametrize("written", FORMATS)
def test_equal_files_may_be_empty_or_in_other_partitions_or_left_out(written: str) -> None:
    for month in (1, 2):
        write(f"month={month}/rent.{written}", [HEADER, ("North", 900)])
    for name in ("a", "b"):
        pd.DataFrame({"shop": ["x"], "amount": [1]}).head(0).to_parquet(f"{name}.parquet")
        if written == "parquet":
            Path(f"{name}.parquet").rename(f"data/month=1/{name}.parquet")
        else:
            write(f"month=1/{name}.{written}", [HEADER])
    assert ask() == 1800
    write(f"month=2/copy.{written}", [HEADER, ("North", 900)])
    assert "the same rows" in ask({"file-column": "file", "where": "amount > 0"})
    assert ask({"file-column": "file", "where": "file NOT LIKE '%copy%'"}) == 1800


@pytest.mark.slow
def test_only_all_columns_show_that_files_are_the_same() -> None:
    write("a.csv", "shop,amount,unit|North,3.50,kg")
    write("b.csv", "shop,amount,unit|North,4.00,kg")
    assert ask() == 7.5
    write("c.csv", 'shop;amount;unit|"North";3,5;kg')
    assert "a.csv, data/c.csv: they have the same rows" in ask().replace("\\", "/")


@pytest.mark.slow
def test_a_file_is_refused_if_the_others_disagree_about_its_dates() -> None:
    write("a.csv", "shop,day,amount|x,01/28/2024,1")
    write("b.csv", "shop,day,amount|x,28/03/2024,20")
    write("c.csv", "shop,day,amount|x,04/01/2024,300")
    assert ask() == 321
    in_april = {"sum": "CASE WHEN month(day) = 4 THEN amount END"}
    assert re.search(r"c\.csv, column 'day': .* save the file with dates like 2024-12-31", ask(level="day"))
    write("c.csv", "shop,day,amount|x,2024-04-01,300")
    assert "b.csv with dates like 2024-12-31" in ask(measure=in_april)
    write("b.csv", "shop,day,amount|x,2024-03-28,20")
    assert ask(measure=in_april) == 300


@pytest.mark.slow
@pytest.mark.parametrize(("day", "columns"), [("28/03/2024", {}), ("28/03/24", {"day": "date"}), ("28-03-2024", {})])
def test_files_that_prove_opposite_orders_of_day_and_month_are_refused(day: str, columns: dict[str, str]) -> None:
    write("a.csv", "shop,day,amount|x,01/28/2024,1")
    write("b.csv", f"shop,day,amount|x,{day},20")
    write("c.csv", "shop,day,amount|x,02/28/2024,300")
    by_month = {"sum": "amount * month(day)"}
    assert ask({"columns": columns}) == 321
    refusal = ask({"columns": columns}, measure=by_month)
    assert re.search(r"b\.csv, column 'day': it is written with the day first.* save \S*b\.csv with dates", refusal)
    write("b.csv", "shop,day,amount|x,2024-03-28,20")
    assert ask({"columns": columns}, measure=by_month) == 661


@pytest.mark.slow
def test_a_file_with_another_separator_needs_its_decimal_sign() -> None:
    write("a.csv", "shop,amount|x,1.5")
    write("b.csv", "shop;amount|x;1.250")
    assert follow_advice("b.csv, column 'amount'") == [2.75]


@pytest.mark.slow
def test_an_ambiguous_column_stops_only_what_reads_it() -> None:
    write("a.csv", "shop,day,amount|x,03/04/2024,1|y,03/05/2024,20")
    assert ask() == 21
    assert follow_advice("can be read in more than one way", measure={"sum": "amount * month(day)"}) == [104, 63]
    assert "more than one way" in ask(level="day")


@pytest.mark.promise
def test_a_labelled_total_is_left_out_or_asked_about(caplog: pytest.LogCaptureFixture) -> None:
    write("a.csv", f"{REPORT}|Total,40")
    assert ask() == 39
    assert "line 6: `Total, 40` is a total of other rows, and is left out" in caplog.text
    write("a.csv", f"{REPORT}|Total,45")
    assert follow_advice("line 6: `Total, 45` looks like a total") == [39, 84]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("lines", "totals"),
    [
        ("Kiel,10|Ulm,20|Total,5|Hof,2|Gera,7", [39, 44]),
        ("Total,31|Kiel,10|Ulm,-20|Hof,2", [-8, 23]),
        ("Kiel,10|Ulm,20|Subtotal,35|Hof,2|Gera,7|Subtotal,12", [39, 86]),
        ("Kiel,10|Ulm,20|Hof,30|Total,40", [60, 100]),
        ("Kiel,1|Ulm,2|Hof,1|Total,5", [4, 9]),
        ("Kiel,10|Ulm,20|Hof,2|Total 2024,38", [32, 70]),
        ("Kiel,10|Ulm,20|Hof,2|Gera,7|Germany,39", [39, 78]),
        # To keep this row would also keep the true total.
        ("Kiel,10|Ulm,20|Subtotal,30|Hof,2|Gera,7|Total,50", [39]),
    ],
)
def test_a_row_that_may_be_a_total_is_refused_wherever_it_stands(lines: str, totals: list[int]) -> None:
    write("a.csv", f"shop,amount|{lines}")
    assert follow_advice("a.csv, line") == totals


@pytest.mark.slow
@pytest.mark.parametrize(
    "lines",
    [
        "Kiel,10|Ulm,20|Hof,30",
        "Aisne,53|Somme,57|Oise,82|Nord,260",
        "Shell,40|Total,31|Shell,23|Total,22|Aral,17|Esso,25|Aral,30",
        "Shell,40|Aral,31|Esso,23|Total Wine,22",
    ],
)
def test_ordinary_rows_are_no_totals(lines: str, caplog: pytest.LogCaptureFixture) -> None:
    write("a.csv", f"shop,amount|{lines}")
    assert ask() == sum(map(int, re.findall("[0-9]+", lines)))
    assert "WARNING" not in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_a_rounded_total_is_left_out_wherever_it_stands(seed: int) -> None:
    draw = random.Random(seed)
    places = seed % 3
    exact = [draw.uniform(20, 900) for _ in range(8_000 if seed == 3 else draw.randint(6, 30))]
    lines = [f"shop {number},{amount:.{places}f}" for number, amount in enumerate(exact)]
    end = len(exact) // 2 if seed % 2 else len(exact)
    lines.insert(end if seed else 0, f"Total,{sum(exact[:end]):.{places}f}")
    write("a.csv", "|".join(["shop,amount", *lines]))
    assert ask() == pytest.approx(sum(round(amount, places) for amount in exact))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("label", "is_large"), [("North Total", False), ("Nord Ergebnis", False), ('"TOTAL, North"', True)]
)
def test_a_lone_subtotal_is_found_in_the_middle_of_a_long_file(
    label: str, is_large: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if is_large:
        monkeypatch.setattr(table_check, "SEARCHED_BYTES_MAX", 100_000)
        monkeypatch.setattr(file_records, "PIECE_BYTES", 10_000)
    amounts = [number % 89 + 10 for number in range(9_000)]
    rows = "|".join(f"shop {number},{amount}" for number, amount in enumerate(amounts))
    half = sum(amounts)
    write("a.csv", f"shop,amount|{rows}|{label},{half}|{rows}|Ulm,1")
    assert follow_advice("line 9,002") == [2 * half + 1, 3 * half + 1]
    write("a.csv", f"shop,amount|{rows}|Total Wine,50|{rows}")
    assert ask() == 2 * half + 50


@pytest.mark.slow
@pytest.mark.parametrize("rows", ["a,10.50|b,-4.25|c,-6.25", "a,912345678.91|b,0.07|c,-912345678.98"])
def test_a_total_of_zero_is_left_out_if_the_rows_cancel(rows: str) -> None:
    for lines in (f"{rows}|Total,0.00", f"Total,0.00|{rows}"):
        write("a.csv", f"shop,amount|{lines}")
        assert ask(measure={"count": "*"}) == 3
    write("a.csv", f"shop,amount|{rows}|d,5.00|Total,0.00")
    assert "do not add up" in ask()


@pytest.mark.slow
@pytest.mark.parametrize("written", ["json", "parquet"])
def test_a_labelled_sum_in_json_or_parquet_is_refused(written: str) -> None:
    rows = [HEADER, ("Kiel", 10.5), (None, 20), ("Hof", 0), ("Ulm", 2)]
    write(f"a.{written}", [*rows, ("Total", 32.5)])
    assert follow_advice("the row with `Total` in column 'shop' has the sum") == [32.5]
    assert follow_advice("has the sum", {"where": "amount > 0"}, measure={"count": "*"}) == [3]
    write(f"a.{written}", [*rows, ("Total", 7)])
    assert ask() == 39.5


@pytest.mark.slow
@pytest.mark.parametrize("written", ["json", "parquet"])
def test_labelled_sums_in_large_json_or_parquet_are_refused(written: str) -> None:
    shops = [(Random(number).randbytes(300).hex(), 2) for number in range(2_000)]
    write(f"a.{written}", [HEADER, *shops[:500], ("Total", 1_000), *shops[500:], ("Total", 3_000)])
    assert Path(f"data/a.{written}").stat().st_size > 1 << 20
    assert follow_advice("the row with `Total` in column 'shop' has the sum") == [4_000]


@pytest.mark.slow
def test_the_advice_for_one_file_leaves_the_rows_of_others_alone() -> None:
    write("a.csv", f"{REPORT}|Kiel,39")
    write("b.csv", "shop,amount|Kiel,100|Ulm,250")
    assert follow_advice("Remove") == [428]


@pytest.mark.slow
def test_a_table_of_two_columns_above_the_table_is_refused() -> None:
    write("a.csv", "shop,amount|Kiel,1|Ulm,2|Hof,4||shop,kind,amount|Kiel,a,10|Ulm,b,25|Hof,c,20|Ulm,d,45")
    assert follow_advice("may begin another table", {"columns": {"amount": "int"}}) == [7, 100]


@pytest.mark.slow
@pytest.mark.parametrize("march", [[("Hof", 100)], [("100",)]])
def test_all_sheets_means_that_no_number_is_left_out(march: Rows) -> None:
    months = {"Cover": [("Sales",)], "Jan": [HEADER, ("Ulm", 1)], "Feb": [HEADER, ("Ulm", 20)]}
    write_sheets("a.xlsx", months | {"Mar": march})
    assert follow_advice("sheet 'Mar' has numbers", {"sheet": "*"}) == [21]
    write_sheets("a.xlsx", months | {"Mar": [HEADER, ("Hof", 100)]})
    assert ask({"sheet": "*"}) == 121
    write_sheets("a.xlsx", months | {"Feb (2)": months["Feb"]})
    assert "the same rows" in ask({"sheet": "*"})


@pytest.mark.slow
@pytest.mark.parametrize("written", ["xlsx", "csv"])
def test_error_cells_stop_the_measures_of_their_column(written: str) -> None:
    rows = [("a", 120, 1), ("b", "#REF!", 2), ("c", 310, "#DIV/0!"), ("d", "#VALUE!", 8), ("e", 500, 16)]
    write(f"a.{written}", [(*HEADER, "ratio"), *rows])
    place = "B3" if written == "xlsx" else "data"
    assert follow_advice(
        f"column 'amount': it has errors instead of values: #REF! in {place}", {"null-words": True}
    ) == [930]
    assert ask({"null-words": True}, measure={"count": "*"}) == 5
    assert ask({"null-words": ["#REF!", "#VALUE!"]}) == 930


@pytest.mark.slow
def test_a_failed_lookup_in_a_text_file_is_a_doubt() -> None:
    write("a.csv", "shop,amount|a,120|b,#N/A|c,N/A|d,7")
    assert follow_advice("it has errors instead of values: #N/A") == [127]
    assert ask(measure={"count": "*"}) == 4


@pytest.mark.slow
def test_a_subtotal_of_one_row_is_not_counted_in_silence() -> None:
    write("a.csv", "day,shop,amount|2024-01-02,Kiel,3.5|,Kiel Total,3.5|2024-01-03,Ulm,-1|,Ulm Total,-1")
    assert ask() == 2.5
    write("a.csv", "day,shop,amount|2024-01-02,Kiel,3.5|2024-01-03,Total Wine,3.5")
    assert ask() == 7


@pytest.mark.slow
def test_the_noise_of_a_formula_leaves_amounts_exact() -> None:
    write("a.xlsx", [HEADER, ("a", 1.1), ("b", 2.200000000000001), ("c", -3.3)])
    assert ask() == 0
    write("a.xlsx", [HEADER, ("a", 1 / 3)])
    assert ask() == 1 / 3


def write_hours(cells: Sequence[tuple[float, str]], title: Sequence[tuple[float, str]] = ()) -> None:
    """Write a column of numbers, each with its format."""
    Path("data").mkdir(exist_ok=True)
    with xlsxwriter.Workbook("data/a.xlsx") as book:
        sheet = book.add_worksheet()
        sheet.write_column(2, 0, ["shop", *"abcdef"[: len(cells)]])
        sheet.write(2, 1, "amount")
        for row, (number, form) in (*enumerate(title), *enumerate(cells, 3)):
            sheet.write(row, 1, number, book.add_format({"num_format": form}))


@pytest.mark.slow
def test_times_among_durations_are_durations_and_plain_numbers_are_a_doubt() -> None:
    hours = [(0.25, "h:mm"), (1.5, "[h]:mm"), (0, "0"), (0.125, "h:mm")]
    write_hours(hours)
    assert ask() == 45 * 3600
    write_hours([*hours, (8, "0")])
    assert re.search("column 'amount': it has durations, and numbers .*: B8. Enter them as durations", ask())
    assert ask(measure={"count": "*"}) == 5
    write_hours([*hours, (8 / 24, "h:mm")])
    assert ask() == 53 * 3600


@pytest.mark.slow
def test_a_duration_above_the_table_changes_no_column() -> None:
    write_hours([(8, "0"), (3, "0")], title=[(1.5, "[h]:mm")])
    assert ask({"skip-rows": 2}) == 11
    write_hours([(0.25, "h:mm"), (0.5, "h:mm")], title=[(1.5, "[h]:mm")])
    assert ask({"skip-rows": 2}, measure={"sum": "hour(amount)"}) == 18


def write_xls(path: Path, sheets: Mapping[str, Sequence[bytes]], padding: int) -> None:
    """Write the records of sheets to a compound file, which keeps a workbook below 4096 bytes in short sectors."""

    def write_part(kind: int, records: Sequence[bytes]) -> bytes:
        return struct.pack("<4H12x", 0x809, 16, 0x600, kind) + b"".join(records) + struct.pack("<HH", 0xA, 0)

    def write_links(links: Sequence[int]) -> bytes:
        return struct.pack(f"<{len(links)}i", *links).ljust(512, b"\xff")

    parts = [write_part(0x10, records) for records in sheets.values()]
    start = 24 + sum(12 + len(name) for name in sheets)
    entries = [
        struct.pack("<HHI2xBx", 0x85, 8 + len(name), start + sum(map(len, parts[:at])), len(name)) + name.encode()
        for at, name in enumerate(sheets)
    ]
    stream = (write_part(5, entries) + b"".join(parts)).ljust(padding, b"\0")
    count = len(stream) // 512
    is_short = len(stream) < 4096
    directory = b"".join(
        struct.pack("<64sHBx3i36xiQ", name.encode("utf-16-le"), 2 * len(name) + 2, kind, -1, -1, child, first, size)
        for name, kind, child, first, size in (
            ("Root Entry", 5, 1, 3 if is_short else -2, len(stream) * is_short),
            ("Workbook", 2, -1, 0 if is_short else 3, len(stream)),
        )
    )
    fields = struct.pack("<16x5H10x8i", 0x3E, 3, 0xFFFE, 9, 6, 1, 1, 0, 4096, 2, 1, -2, 0)
    header = (bytes.fromhex("d0cf11e0a1b11ae1") + fields + bytes(4)).ljust(512, b"\xff")
    links = write_links([-3, -2, -2, *range(4, 3 + count), -2])
    short_links = write_links([*range(1, 8 * count), -2])
    path.write_bytes(header + links + directory.ljust(512, b"\0") + short_links + stream)


@pytest.mark.slow
@pytest.mark.parametrize("size", [1024, 4608])
def test_errors_in_the_oldest_format_of_excel_are_doubts(size: int) -> None:
    def write_cell(kind: int, row: int, column: int, value: bytes) -> bytes:
        return struct.pack("<5H", kind, 6 + len(value), row, column, 0) + value

    texts = {(0, 0): "shop", (0, 1): "amount", (1, 0): "a", (2, 0): "b", (3, 0): "c"}
    table = [write_cell(0x204, *at, struct.pack("<Hx", len(text)) + text.encode()) for at, text in texts.items()]
    table.append(write_cell(0x203, 1, 1, struct.pack("<d", 5)))
    formula = b"\2\0\7\0\0\0\xff\xff" + bytes(6) + b"\2\0\x1c\7"
    errors = [write_cell(0x205, 2, 1, b"\x17\1"), write_cell(6, 3, 1, formula)]
    Path("data").mkdir()
    write_xls(Path("data/a.xls"), {"Good": table, "Bad": [*table, *errors]}, size)
    assert ask({"sheet": "Good"}) == 5
    assert follow_advice("#REF! in B3, #DIV/0! in B4", {"sheet": "Bad"}) == [5]


@pytest.mark.slow
def test_errors_in_a_binary_workbook_are_doubts() -> None:
    def write_record(kind: int, body: bytes = b"") -> bytes:
        return bytes([kind] if kind < 128 else [kind % 128 + 128, kind // 128]) + bytes([len(body)]) + body

    def write_text(text: str) -> bytes:
        return struct.pack("<I", len(text)) + text.encode("utf-16-le")

    cells = [(6, write_text("amount")), (5, struct.pack("<d", 5)), (3, b"\x17")]
    rows = (
        write_record(0, struct.pack("<I13x", row))
        + write_record(6, bytes(8) + write_text(shop))
        + write_record(kind, struct.pack("<I4x", 1) + value)
        for row, (shop, (kind, value)) in enumerate(zip(("shop", "a", "b"), cells, strict=True))
    )
    sheet = write_record(148, struct.pack("<4I", 0, 2, 0, 1)) + write_record(145) + b"".join(rows) + write_record(146)
    entry = write_record(156, struct.pack("<II", 0, 1) + write_text("rId1") + write_text("Sales"))
    Path("data").mkdir()
    with zipfile.ZipFile("data/a.xlsb", "w") as archive:
        archive.writestr("xl/workbook.bin", entry + write_record(144) + write_record(132))
        relation = '<Relationships><Relationship Id="rId1" Target="worksheets/sheet1.bin"/></Relationships>'
        archive.writestr("xl/_rels/workbook.bin.rels", relation)
        archive.writestr("xl/worksheets/sheet1.bin", sheet + write_record(130))
    assert follow_advice("#REF! in B3") == [5]


@pytest.mark.slow
def test_errors_outside_the_table_are_no_doubt() -> None:
    write("a.xlsx", [("", "Sales", "#REF!"), ("", *HEADER), ("", "a", 1), ("", "b", 20), ("", "Check", "#N/A")])
    assert "#N/A in C5" in ask({"range": "B:C", "skip-rows": 1})
    assert ask({"range": "B:C", "skip-rows": 1, "skip-last-rows": 1}) == ask({"range": "B2:C4"}) == 21


@pytest.mark.slow
def test_an_error_in_an_open_document_is_a_doubt() -> None:
    def text(value: str) -> str:
        return f'<table:table-cell office:value-type="string"><text:p>{value}</text:p></table:table-cell>'

    number = '<table:table-cell office:value-type="float" office:value="5"/>'
    error = (
        '<table:table-cell table:formula="of:=1/0" office:value-type="string" office:string-value=""'
        ' calcext:value-type="error"><text:p>#DIV/0!</text:p></table:table-cell>'
    )
    cells = [text("shop") + text("amount"), text("a") + number, text("b") + error]
    spaces = " ".join(
        f'xmlns:{name}="urn:oasis:names:tc:opendocument:xmlns:{name}:1.0"' for name in ("office", "table", "text")
    )
    content = (
        f"<office:document-content {spaces}"
        ' xmlns:calcext="urn:org:documentfoundation:names:experimental:calc:xmlns:calcext:1.0">'
        '<office:body><office:spreadsheet><table:table table:name="S">'
        + "".join(f"<table:table-row>{row}</table:table-row>" for row in cells)
        + "</table:table></office:spreadsheet></office:body></office:document-content>"
    )
    write("a.xlsx", [HEADER])
    with zipfile.ZipFile("a.ods", "w") as archive:
        archive.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
        archive.writestr("META-INF/manifest.xml", "<manifest/>")
        archive.writestr("content.xml", content)
    assert follow_advice("#DIV/0! in B3", {"xlsx": "a.ods"}) == [5]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("measure", "total"), [({"sum": "amount"}, 136), ({"max": "amount"}, 120), ({"sum": "2 * amount"}, 272)]
)
def test_a_word_among_the_numbers_of_a_measure_is_named(measure: object, total: int) -> None:
    write("a.csv", "shop,amount|a,9|b,pending|c,120|d,7")
    assert follow_advice("text because of 'pending'", measure=measure)[0] == total
    assert ask(measure={"count": "amount"}, level="amount") == 4


@pytest.mark.slow
def test_a_word_in_a_declared_column_is_named_with_its_setting() -> None:
    write("a.csv", "shop,amount|a,9|b,pending|c,120|d,7")
    assert follow_advice("line 3, column 'amount'", {"columns": {"amount": "int"}}) == [136]


@pytest.mark.slow
def test_an_unclear_century_stops_only_what_reads_the_dates() -> None:
    write("a.csv", "shop,born,amount|a,31.12.45,1|b,30.01.71,20")
    assert ask() == ask({"convert-texts": True}) == 21
    assert follow_advice("century is unclear", measure={"max": "year(born)"}) == [1971, 2045]


@pytest.mark.slow
def test_numbers_that_doubles_would_round_are_refused() -> None:
    write("a.parquet", [HEADER, ("a", 2**53 + 1)])
    write("b.parquet", [HEADER, ("b", 1e-12)])
    assert follow_advice("would be rounded to doubles") == [2.0**53]


@pytest.mark.slow
def test_a_doubt_lasts_as_long_as_its_files(caplog: pytest.LogCaptureFixture) -> None:
    def start(column: str, settings: Mapping[str, Any] = {}) -> None:
        model = read_yaml(write_model(settings, {"sum": column}))
        with Database.open("sales.duckdb", tables=model.tables) as database:
            build_cubes(model.cubes, database)[0].close()

    write("a.csv", "shop,amount,tax|a,1,5")
    write("b.csv", "shop,amount|b,20")
    start("amount")
    caplog.clear()
    with pytest.raises(ModelError, match=r"b\.csv, column 'tax'"):
        start("tax")
    assert not caplog.text, "the files were not read again"
    with pytest.raises(ModelError, match=r"database\.discard=sales"):
        start("tax", {"reload": "never"})
    start("tax", {"reload": "never", "allow-missing-columns": True})
    write("b.csv", "shop,amount,tax|b,20,7")
    start("tax")
    start("tax")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rates", "measure", "column"),
    [
        ("code,rate", {"sum": "amount * rates.rate"}, "shop"),
        ("shop,factor", {"sum": "amount * rates.rate"}, "rate"),
        ("shop,factor", {"lookup": "rates.rate", "by": {"shop": "shop"}}, "rate"),
    ],
)
def test_joins_and_lookups_read_columns_too(rates: str, measure: object, column: str) -> None:
    write("a.csv", "shop,amount|a,1|b,20")
    Path("a.csv").write_text("id,shop,rate\n1,a,2\n")
    Path("b.csv").write_text(f"id,{rates}\n2,b,3\n")
    model = yaml.safe_load(write_model({}, measure))
    model["database"]["tables"]["rates"] = {"source": {"csv": "*.csv"}}
    model["database"]["references"] = ["sales.shop -> rates.shop"]
    with pytest.raises(ModelError, match=f"column '{column}': there is no such column"):
        CubeTester.from_yaml(yaml.safe_dump(model))
