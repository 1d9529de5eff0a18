"""Folders and columns as people keep them."""

from __future__ import annotations

import asyncio
import gzip
import json
from collections.abc import Sequence
from pathlib import Path

import pytest
import xlsxwriter
import yaml

from app_framework import open_cube
from app_framework.database import Database, DatabaseLimits, Source, Table
from app_framework.files.settings import FileSettings
from app_framework.inference.application import infer_application
from app_framework.inference.files.data_files import open_tables, tables_of_files
from app_framework.inference.files.file_choices import FileChoice
from tests.inference.conftest import Infer, open_files, write


def save(file: Path, names: str, rows: list[list[object]]) -> None:
    if file.suffix == ".xlsx":
        with xlsxwriter.Workbook(file) as book:
            sheet = book.add_worksheet(file.stem)
            for number, row in enumerate([[*names.split()], *rows]):
                sheet.write_row(number, 0, row)
    elif file.suffix == ".json":
        file.write_text(json.dumps([dict(zip(names.split(), row, strict=True)) for row in rows]))
    else:
        text = "".join(",".join(map(str, row)) + "\n" for row in [[*names.split()], *rows]).encode()
        file.write_bytes(gzip.compress(text) if file.suffix == ".gz" else text)


def loaded(tables: list[Table]) -> dict[str, list[object]]:
    with Database.open(tables=tables) as database:
        return {table.name: [*database.query(f'FROM "{table.name}" ORDER BY 1')] for table in tables}


@pytest.mark.slow
@pytest.mark.parametrize("suffix", ["xlsx", "json", "csv.gz"])
def test_files_with_the_same_columns_are_one_table_whatever_their_names(tmp_path: Path, suffix: str) -> None:
    folder = tmp_path / "sales"
    folder.mkdir()
    save(folder / f"north.{suffix}", "city amount", [["Kiel", 1.5]])
    save(folder / f"south.{suffix}", "AMOUNT City", [["2.50", "Ulm"]])
    for name in (f"~$north.{suffix}", f"._north.{suffix}"):
        (folder / name).write_bytes(b"\x03Ann\0")
    opened = open_tables([str(folder), str(folder / ".." / "sales" / f"north.{suffix}")], [])
    rows = [("Kiel", 1.5, f"north.{suffix}"), ("Ulm", 2.5, f"south.{suffix}")]
    assert (loaded(opened.tables), opened.remarks) == ({"sales": rows}, [])


def test_a_column_that_was_added_in_a_later_month_splits_no_table(tmp_path: Path) -> None:
    save(tmp_path / "sales May.csv", "city amount", [["Kiel", 1]])
    save(tmp_path / "sales June.csv", "city amount tip", [["Ulm", 2, 3]])
    opened = open_tables([str(tmp_path)], [])
    assert loaded(opened.tables) == {"sales": [("Kiel", 1, None, "sales May.csv"), ("Ulm", 2, 3, "sales June.csv")]}
    assert opened.remarks == ["sales May.csv lacks columns of other files, so its rows have no value for tip"]


def test_a_harmless_missing_column_does_not_hide_another_one(tmp_path: Path) -> None:
    save(tmp_path / "sales 1.csv", "city amount", [["Kiel", 1]])
    save(tmp_path / "sales 2.csv", "city amount tip", [["Ulm", 2, 3]])
    save(tmp_path / "sales 3.csv", "city tip", [["Bonn", 4]])
    save(tmp_path / "sales 4.csv", "city tip", [["Jena", 5]])
    assert open_tables([str(tmp_path)], []).remarks[1:] == [
        "sales 3.csv lacks columns of other files, so its rows have no value for amount. So does 1 more file"
    ]


def test_a_renamed_key_of_objects_is_named_but_an_optional_one_is_not(tmp_path: Path) -> None:
    (tmp_path / "sales 1.json").write_text('[{"a": 1, "b": 2, "amount": 3, "tip": 4}, {"a": 5, "b": 6, "amount": 7}]')
    (tmp_path / "sales 2.json").write_text('[{"a": 8, "b": 9, "amount": 1}]')
    assert open_tables([str(tmp_path)], []).remarks == []
    (tmp_path / "sales 3.json").write_text('[{"a": 2, "b": 3, "tip": 5, "total": 4}]')
    remarks = open_tables([str(tmp_path)], []).remarks
    assert remarks[1].startswith("sales 3.json lacks columns of other files, so its rows have no value for amount")
    assert remarks[1].endswith("set `columns: {amount: {renamed-from: total}}`")


@pytest.mark.parametrize(
    ("name", "columns", "remark"),
    [
        ("a2.xlsx", "city amount", "their formats differ"),
        ("a2.csv", "city revenue", "their columns differ: amount, revenue"),
        ("older/a2.csv", "city amount", "older are not opened"),
    ],
)
def test_rows_that_may_be_missing_are_named(tmp_path: Path, name: str, columns: str, remark: str) -> None:
    (tmp_path / "older").mkdir()
    save(tmp_path / "a1.csv", "city amount", [["Kiel", 1]])
    save(tmp_path / name, columns, [["Kiel", 1]])
    (found,) = open_tables([str(tmp_path)], []).remarks
    assert remark in found


def test_all_sheets_can_be_one_table(tmp_path: Path) -> None:
    with xlsxwriter.Workbook(tmp_path / "a.xlsx") as book:
        for amount, month in enumerate(("May", "June")):
            sheet = book.add_worksheet(month)
            sheet.write_row(0, 0, ["amount", "city"])
            sheet.write_row(1, 0, [amount, "Ulm"])
    tables = tables_of_files([str(tmp_path / "a.xlsx")], FileSettings(sheet="*"))
    assert loaded(tables) == {"a": [(0, "Ulm", "May"), (1, "Ulm", "June")]}


@pytest.mark.slow
def test_objects_and_texts_are_converted_only_for_tables_that_ask_for_it(tmp_path: Path) -> None:
    rows = [
        {"": 0, "user_id": 7, "user": {"id": 8, "address": {"city": "Ulm"}}, "total": "12.50", "zip": "01067"},
        {"": 1, "user_id": 9, "user": None, "total": "3", "zip": "20095"},
    ]
    file = tmp_path / "a.json"
    file.write_text(json.dumps(rows))
    assert loaded([Table("a", Source.of(json=file))])["a"][0] == (0, *[*rows[0].values()][1:])
    assert loaded(tables_of_files([str(file)]))["a"][0] == (0, 7, 8, "Ulm", 12.5, "01067")
    application = open_files(file)
    assert [*application.profiles["a"].columns] == [
        "column0",
        "user_id",
        "user.id",
        "user_address_city",
        "total",
        "zip",
    ]
    assert application.cube.measures["total"]["sum"] == "total"


def test_settings_that_came_later_do_not_make_stored_tables_look_changed() -> None:
    """A database file has a hash of this text."""
    assert str(FileSettings(decimal=",")).endswith("path='', sheet='', range='')")
    assert str(FileSettings(flatten=True)) != str(FileSettings())


@pytest.mark.slow
def test_only_amounts_are_summed(infer: Infer) -> None:
    spread = [(row * 7919) % 5_003 * (row % 3) for row in range(300)]
    others = [
        *("", "county", "account", "Customer ID (old)", "Average Total Payments", "Beds: % of Last Year", "avgsales"),
        *(
            "sales_per_store",
            "Cumulative total",
            "Total cost/unit",
            "unit_cost",
            "sales rank",
            "xyz",
            "years",
            "prices",
        ),
    ]
    amounts = ["Total Payments", "tax amount", "accidents", "n_visits"]
    shares = {"Total reached": [f"{row % 97}.5%" for row in range(300)]}
    cube = infer(data=dict.fromkeys([*others, *amounts], spread) | shares).cube
    assert {each["sum"].strip('"') for each in cube.measures.values() if "sum" in each} == set(amounts)
    assert cube.measures["avg_Total_reached"]["format"] == "0.0%"
    assert [*cube.dimensions["Other columns"]["hierarchies"]] == ["Column0"]


@pytest.mark.slow
@pytest.mark.parametrize("missing", ["1.5", "NA"])
def test_a_wide_file_opens_within_a_small_memory_limit(tmp_path: Path, missing: str) -> None:
    columns = {f"c{place}": [missing, *((row * place + row) % 997 / 10 for row in range(200))] for place in range(200)}
    tables = tables_of_files([str(write(tmp_path / "wide.csv", columns))])
    with Database.open(tables=tables, limits=DatabaseLimits(memory_limit=300_000_000)) as database:
        assert len(asyncio.run(infer_application(database, tables, {})).cube.measures) == 201


def test_dates_of_eight_digits_are_a_calendar(infer: Infer) -> None:
    days = [20240105 + row % 12 * 100 + row % 20 for row in range(60)]
    cube = infer(data={"day": days, "sent": [day + 50 for day in days]}).cube
    levels = cube.dimensions["Day"]["hierarchies"]["Day"]["levels"]
    assert levels == {"day_year": "year", "day_month": "month", "day_day": "day"}
    assert "avg_sent" in cube.measures


@pytest.mark.slow
def test_sheets_with_different_columns_are_tables_that_can_be_joined(tmp_path: Path) -> None:
    sheets: dict[str, list[list[object]]] = {
        "Sales 1": [["item_id", "amount"], [1, 5], [2, 7]],
        "Sales 2": [["item_id", "amount"], [1, 9], [1, 4]],
        "Items": [["item_id", "kind"], [1, "tea"], [2, "cup"], [3, "pot"]],
    }
    with xlsxwriter.Workbook(file := tmp_path / "shop.xlsx") as book:
        for name, rows in sheets.items():
            sheet = book.add_worksheet(name)
            for number, row in enumerate(rows):
                sheet.write_row(number, 0, row)
    assert [str(each.reference) for each in open_files(file).references] == ["Sales.item_id -> Items.item_id"]
    opened = open_tables([str(file)], [FileChoice("shop.xlsx#Items", FileSettings(skip_last_rows=1))])
    assert {name: len(found) for name, found in loaded(opened.tables).items()} == {"Sales": 4, "Items": 2}


@pytest.mark.slow
@pytest.mark.parametrize("keys", [range(1, 8), range(10, 80, 10), (2, 1, 3, 5, 4, 6, 8), (1, 2, 3, 4, 5, 6, 19)])
def test_a_key_makes_no_row_a_total(tmp_path: Path, keys: Sequence[int]) -> None:
    floors, counties = ["a", "b", "a", "", "", "c", "b"], ["x", "y", "z", "", "w", "", ""]
    file = write(tmp_path / "branches.csv", {"branch": keys, "town": [*"ABCDEFG"], "floor": floors, "county": counties})
    assert len(loaded(tables_of_files([str(file)]))["branches"]) == 7


@pytest.mark.slow
def test_missing_values_of_a_dump_are_recognised_and_infinity_is_named(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    columns: dict[str, list[object]] = {
        "amount": [1.5, r"\N", 7],
        "day": ["2024-01-05", "2024-02-01", r"\N"],
        "code": ["a", r"\N", "b"],
        "ratio": [0.5, "Infinity", 2],
    }
    file = write(tmp_path / "dump.csv", columns)
    with open_cube(str(file)) as cube:
        assert [*cube.query("amount", "day_year")] == [(2024, 1.5), (None, 7)]
        assert r"\N" in cube.query("amount", "code")["code"]
        saved = yaml.safe_load(cube.save(tmp_path / "saved").read_text())
    assert saved["database"]["tables"]["dump"]["source"]["null-words"] == [r"\N"]
    (warning,) = capsys.readouterr().out.split("warning: ")[1:]
    assert warning.splitlines()[1].startswith("  column 'ratio' of dump has Infinity")
    declared = Table("dump", Source("csv", (str(file),), settings=FileSettings(null_words=True, convert_texts=True)))
    assert loaded([declared])["dump"][0][0] == "1.5"
