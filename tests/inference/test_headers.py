"""Files whose headers have changed over time become one table, by themselves or with the advice of their warning."""

from __future__ import annotations

import json
import random
import shlex
from pathlib import Path

import pandas as pd
import pytest

from app_framework.cli.file_settings import options_in, read_settings
from app_framework.database import Database
from app_framework.inference.files.data_files import open_tables
from app_framework.inference.files.known_tables import KnownTable
from tests.inference.folders import write_files

NAMES = [
    ["Paid Date", "paid_date", "PaidDate", "Payment Date", "When"],
    ["Supplier", "SUPPLIER", "Vendor", "Supplier Name"],
    ["Organisational Unit", "Organisatonal Unit", "organisational_unit"],
    ["Amount", "Net Amount", "net_amount"],
    ["Kind"],
    ["Area"],
]


def write_headers(folder: Path, *headers: str) -> list[str]:
    files = {
        f"spend-{number}.csv": [header, ",".join(str(10 * number + place) for place in range(header.count(",") + 1))]
        for number, header in enumerate(headers, 1)
    }
    return [str(write_files(folder, files))]


def load(
    names: list[str], settings: list[str] | None = None, known: list[KnownTable] | None = None
) -> dict[str, list[dict]]:
    tables = open_tables(names, read_settings(settings or []), known or []).tables
    with Database.open(tables=tables) as database:
        return {
            name: [dict(zip(table.columns, row, strict=True)) for row in database.query(f'FROM "{name}" ORDER BY file')]
            for name, table in database.tables.items()
            if "file" in table.columns
        }


@pytest.mark.slow
@pytest.mark.parametrize("suffix", ["csv", "json", "parquet"])
def test_case_spaces_and_underscores_split_no_column(tmp_path: Path, suffix: str) -> None:
    for number, name in enumerate(["Net Amount", "net_amount", "NetAmount", "Net  Amount "]):
        rows = pd.DataFrame({"city": ["Ulm"], name: [number]})
        file = tmp_path / f"{'abcd'[number]}.{suffix}"
        options = {"json": {"orient": "records"}}.get(suffix, {"index": False})
        getattr(rows, f"to_{suffix}")(file, **options)
    opened = open_tables([str(tmp_path)], [])
    assert opened.remarks == []
    with Database.open(tables=opened.tables) as database:
        assert [*database.query(f'SELECT "Net Amount" FROM "{opened.tables[0].name}"')] == [(0,), (1,), (2,), (3,)]


def test_two_columns_of_one_file_stay_two(tmp_path: Path) -> None:
    rows = load(write_headers(tmp_path, "a,b,net amount", "a,b,net amount,net_amount", "a,b,net_amount"))["spend"]
    assert [(row["net amount"], row["net_amount"]) for row in rows] == [(12, None), (22, 23), (None, 32)]


def test_nested_objects_with_two_spellings_still_load(tmp_path: Path) -> None:
    for number, name in enumerate(["ship to", "ship_to"]):
        (tmp_path / f"{number}.json").write_text(json.dumps([{"a": 1, "b": 2, name: {"city": "Ulm"}}]))
    with Database.open(tables=open_tables([str(tmp_path)], []).tables) as database:
        assert len(database.tables) == 1


def test_a_setting_may_name_any_spelling(tmp_path: Path) -> None:
    names = write_headers(tmp_path, "a,b,Zip Code", "a,b,zip_code", "a,b,Post Code", "a,b,post_code")
    rows = load(names, ["columns.zip_code.renamed-from=[Post Code]", "columns.Zip Code=text"])["spend"]
    assert [row["zip_code"] for row in rows] == ["12", "22", "32", "42"]


def test_known_tables_keep_their_spelling_and_stay_apart_while_both_are_used(tmp_path: Path) -> None:
    names = write_headers(tmp_path, "a,b,Paid Date", "a,b,Paid Date", "a,b,paid_date", "a,b,paid_date")
    later = KnownTable("later", "csv", frozenset({"a", "b", "paid_date"}))
    for is_used, sizes in ((True, {"first": 2, "later": 2}), (False, {"later": 4})):
        first = KnownTable("first", "csv", frozenset({"a", "b", "paid date"}), is_used=is_used)
        tables = load(names, known=[first, later])
        assert {name: len(rows) for name, rows in tables.items()} == sizes
        assert all(row["paid_date"] for row in tables["later"])


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [*range(6), *(pytest.param(seed, marks=pytest.mark.acceptance) for seed in range(6, 80))]
)
def test_the_advice_as_a_whole_makes_one_table_with_the_right_columns(tmp_path: Path, seed: int) -> None:
    """A publisher renames one column after the other, and sometimes adds one."""
    rng = random.Random(seed)
    header = [names[0] for names in NAMES]
    files = {}
    for number in range(1, 10):
        place = rng.randrange(4)
        header[place] = rng.choice(NAMES[place])
        cells = {name: f"{place}-{number}x" for place, name in enumerate(header)}
        cells = rng.choice([cells, cells, {**cells, "Client": "c"}, {**cells, "Note": "n"}])
        cells["Total"] = "t"
        if "Note" in cells:  # at the place of the client, it would look like its new name
            cells["Note"] = cells.pop("Note")
        files[f"spend-{number}.csv"] = [",".join(cells), *[",".join(cells.values())] * 2]
    names = [str(write_files(tmp_path, files))]
    advice = [
        option
        for text in open_tables(names, read_settings(["header=true"])).remarks
        for option in options_in(text, "spend-9.csv")
    ]
    settings = ["header=true", *(word for option in advice for word in shlex.split(option)[1::2])]
    (rows,) = load(names, settings).values()
    columns = [[row[name] for row in rows[::2]] for name in rows[0]]
    for place in range(len(NAMES)):
        assert [f"{place}-{number}x" for number in range(1, 10)] in columns
