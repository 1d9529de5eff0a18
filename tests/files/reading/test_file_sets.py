"""Tables of several files: the file of each row, a notation for each file, and columns with two names."""

from __future__ import annotations

import json
import random
from collections.abc import Mapping
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

import pandas as pd
import pytest
from pydantic import ValidationError

from app_framework.database import Database
from app_framework.database.errors import ModelError
from app_framework.database.properties import TableProperties


@pytest.fixture(autouse=True)
def in_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def write(**files: str) -> None:
    for name, text in files.items():
        Path(f"{name}.csv").write_text(text.replace("|", "\n") + "\n", encoding="utf-8")


def load(select: str, columns: Mapping[str, object] | None = None, path: str = ":memory:", **source: object) -> Any:
    """Return a value of each row of the table that a configuration declares."""
    files = {} if source.keys() & {"json", "parquet", "xlsx"} else {"csv": "**/*.csv"}
    table = TableProperties.model_validate({"source": files | source, "columns": columns or {}}).table("sales")
    with Database.open(path, tables=[table]) as database:
        rows = database.submit_job(lambda cursor: cursor.rows(f"SELECT {select} FROM sales ORDER BY id"), 60).result()
    return [value for (value,) in rows]


@pytest.mark.slow
@pytest.mark.parametrize("written", ["csv", "json", "parquet", "xlsx"])
@pytest.mark.parametrize("other", ["note", "file_index"])
def test_rows_have_their_file_and_one_name_for_a_renamed_column(written: str, other: str) -> None:
    names = [f"2024/it's.{written}", f"2024/x.{written}", f"2025/x.{written}"]
    for number, name in enumerate(names):
        Path(name).parent.mkdir(exist_ok=True)
        frame = pd.DataFrame({"id": [number], "area" if number == 2 else "Region": [f"r{number}"], other: [7]})
        options = {"orient": "records"} if written == "json" else {"index": False}
        getattr(frame, f"to_{written.replace('xlsx', 'excel')}")(name, **options)
    source: dict[str, Any] = {written: f"*/*.{written}", "file_column": "file"}
    renamed = {"area": {"renamed_from": "Region"}}
    assert load("[file, area]", renamed, **source) == [[name, f"r{number}"] for number, name in enumerate(names)]
    assert load("id", renamed, where=f"Region <> 'r2' and file <> '{names[1]}'", **source) == [0]
    with pytest.raises(ModelError, match=rf"it's\.{written}: it has a column 'ID' of its own"):
        load("id", renamed, **source | {"file_column": "ID"})


@pytest.mark.slow
def test_files_that_are_read_together_keep_their_names() -> None:
    write(**{f"m{number:02}": f"id,amount|{number},1||" for number in range(25)})
    assert load("file", file_column="file") == [f"m{number:02}.csv" for number in range(25)]
    for first, name in ((0, "old"), (1, "old"), (2, "new")):
        lines = (json.dumps({"id": 3 * row + first, name: "x" * 300}) for row in range(1_000))
        Path(f"{first}.ndjson").write_text("\n".join(lines))
    found = load("file || len(new)", {"new": {"renamed_from": "old"}}, json="*.ndjson", file_column="file")
    assert found == ["0.ndjson300", "1.ndjson300", "2.ndjson300"] * 1_000


@pytest.mark.slow
def test_a_stored_table_gets_the_file_column_and_a_month_in_another_notation() -> None:
    write(a="id,day,amount|1,01/28/2024,1.5")
    assert load("id", path="db", reload="if-changed") == [1]
    assert load("file", path="db", reload="if-changed", file_column="file") == ["a.csv"]
    write(b="id;day;amount|2;28/02/2024;2,5")
    found = load("concat_ws(' ', day, amount::DOUBLE, file)", path="db", reload="if-changed", file_column="file")
    assert found == ["2024-01-28 1.5 a.csv", "2024-02-28 2.5 b.csv"]


@pytest.mark.parametrize("source", [{"sql": "select 1"}, {"delta": "sales"}, {"documents": "Shop/Orders"}])
def test_only_files_have_a_file_column(source: dict[str, str]) -> None:
    with pytest.raises(ValidationError, match="file-column is for files"):
        TableProperties.model_validate({"source": {**source, "file_column": "file"}})


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_each_file_is_read_in_its_own_notation(seed: int, caplog: pytest.LogCaptureFixture) -> None:
    rng = random.Random(seed)
    expected: list[str] = []
    beginnings = set()
    for month in range(1, 6):
        form = rng.choice(["%Y-%m-%d", "%m/%d/%Y", "%d/%m/%Y", "%d.%m.%Y", "%d.%m.%y", "%m/%d/%y", "%d-%b-%Y"])
        beginnings.add(form[:5])
        signs = rng.choice([str.maketrans("", "", ","), str.maketrans(",.", ".,"), str.maketrans(",.", " ,")])
        separator = "," if signs[ord(",")] is None else ";"
        lines = [separator.join(["id", "day", "amount"])]
        for day in (date(2024, month, 3), date(2024, month, 25)):
            amount = rng.randrange(-500_000, 500_000) / 100
            lines.append(separator.join([str(len(expected)), f"{day:{form}}", f"{amount:,.2f}".translate(signs)]))
            expected.append(f"{day} {amount}")
        write(**{f"m{month}": "|".join(lines)})
    columns = {"day": "date", "amount": "double"} if seed % 2 else {}
    assert load("concat_ws(' ', day, amount::DOUBLE)", columns, convert_texts=seed % 4 > 1) == expected
    disagree = beginnings >= {"%d/%m", "%m/%d"}
    assert caplog.text.count("column") == caplog.text.count("'day': it is written with the") == disagree


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("id,x,price|1,980,1.5", "id;x;price|2;1.250;2,5", [980, 1250]),
        ("id,x,price|1,1.250,1.5", "id;x;price|2;1,250;2,5", [1.25, 1.25]),
        ("id,x|1,980", "id;x|2;2,5|3;NA", [980, 2.5, None]),
        ("id,x|1,0.5", "id;x|2;12345678901234567,25", [Decimal("0.5"), Decimal("12345678901234567.25")]),
        ("id,x|1,01/22/19", "id,x|2,2/3/2019", [date(2019, 1, 22), date(2019, 2, 3)]),
        (
            "id,x|1,2019-01-22",
            "id,x|2,03.02.2019 10:30",
            [*map(datetime.fromisoformat, ("2019-01-22", "2019-02-03 10:30"))],
        ),
        ("id,x|1,$1.50", "id;x|2;2,50 €", ["$1.50", "2,50 €"]),
        ("id,x|1,12.5", "id;x|2;12,5%", ["12.5", "12,5%"]),
        ("id,x|1,3", 'id,x|2,"3,5"', ["3", "3,5"]),
        ("id,x,y|1,10.100.200,1.5", "id;x;y|2;10.100.201;1,5", ["10.100.200", "10.100.201"]),
    ],
)
def test_values_mean_what_their_own_file_means(first: str, second: str, expected: list[object]) -> None:
    write(a=first, b=second)
    assert load("x") == expected


def test_an_ambiguous_file_follows_the_others_and_is_named_if_they_disagree(caplog: pytest.LogCaptureFixture) -> None:
    write(a="id,day|1,01/28/2024", b="id,day|2,02/28/2024", d="id,day|4,04/01/2024")
    assert (load("month(day)"), caplog.text) == ([1, 2, 4], "")
    write(c="id,day|3,28/03/2024")
    assert load("month(day)") == [1, 2, 3, 4]
    assert (
        "d.csv, column 'day': it is read as %m/%d/%Y, but '04/01/2024' can be read in more than one way" in caplog.text
    )


def test_an_ambiguous_file_that_is_like_no_other_needs_a_setting(caplog: pytest.LogCaptureFixture) -> None:
    write(a="id,day|1,2024-01-28", b="id,day|2,01/02/2024")
    with pytest.raises(ModelError, match=r"b\.csv, column 'day': '01/02/2024' can be read in more than one way"):
        load("day", {"day": "date"})
    assert load("day") == ["2024-01-28", "01/02/2024"]
    assert "b.csv: column 'day' is text because '01/02/2024' can be read in more than one way" in caplog.text
    assert load("month(day)", date_format="%d/%m/%Y") == [1, 2]


@pytest.mark.parametrize("is_lenient", [False, True])
@pytest.mark.parametrize(
    ("values", "setting", "kind"),
    [(("01/28/2024", "28/03/2024"), {"date_format": "%m/%d/%Y"}, "date"), (("1.5", "2,5"), {"decimal": "."}, "double")],
)
@pytest.mark.slow
def test_a_setting_wins_over_the_notation_of_a_file(
    values: tuple[str, str], setting: dict[str, Any], kind: str, is_lenient: bool, caplog: pytest.LogCaptureFixture
) -> None:
    write(a=f"id;x|1;{values[0]}", b=f"id;x|2;{values[1]}")
    assert load("x", convert_texts=is_lenient, **setting) == [*values]
    assert f"sales: b.csv: column 'x' is text because '{values[1]}'" in caplog.text
    with pytest.raises(ModelError, match=rf"b\.csv, line 2, column 'x': .*{values[1]}"):
        load("x", {"x": kind}, convert_texts=is_lenient, **setting)


@pytest.mark.slow
def test_a_misfit_is_reported_instead_of_the_values_of_another_notation() -> None:
    write(a="id,x|1,1.5", b="id;x|2;2,5", c="id,x|3,3.5|4,many")
    with pytest.raises(ModelError, match=r"c\.csv, line 3, column 'x'") as refused:
        load("x", {"x": "double"})
    assert "b.csv" not in str(refused.value)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("others", "values"),
    [
        ("", ["1/2/2023, 12:33 PM", "1/13/2023, 1:05 AM"]),
        ("", ["1/13/2023, 12:33\N{NARROW NO-BREAK SPACE}PM"]),
        ("", ["Monday, January 2, 2023"]),
        ("", ["28/03/2024", "01/28/2024"]),
        ("2024-01-28", ["45323", "45324", "45325"]),
        ("2024-01-28", ["2024-02-30", "2024-02-01"]),
        ("5", ["many", "6", "7"]),
    ],
)
def test_a_column_that_stays_text_is_named_with_its_file_and_an_example(
    others: str, values: list[str], caplog: pytest.LogCaptureFixture
) -> None:
    write(a=f"id;x|0;{others}", b="|".join(["id;x", *(f"{row};{value}" for row, value in enumerate(values, 1))]))
    assert load("x")[1:] == values
    assert "sales: b.csv: column 'x' is text" in caplog.text
    assert repr(values[0]) in caplog.text


@pytest.mark.slow
def test_a_parquet_file_with_another_type_is_named(caplog: pytest.LogCaptureFixture) -> None:
    pd.DataFrame({"id": [1], "x": [date(2024, 1, 28)]}).to_parquet("a.parquet")
    pd.DataFrame({"id": [2], "x": ["28.02.2024"]}).to_parquet("b.parquet")
    load("x", parquet="*.parquet")
    assert "b.parquet: column 'x' is text (such as '28.02.2024'), so the date values of a.parquet" in caplog.text
    with pytest.raises(ModelError, match=r"b\.parquet, column 'x': .*28\.02\.2024"):
        load("x", {"x": "date"}, parquet="*.parquet")


@pytest.mark.slow
def test_a_column_may_have_several_previous_names() -> None:
    write(a="id,net|1,10", b="id,amount|2,20", c="id,Sum|3,30")
    with pytest.raises(ModelError, match=r"`columns: \{net: \{renamed-from: \[amount, Sum\]\}\}`"):
        load("net", where="net > 0")
    assert load("net", {"net": {"renamed-from": ["amount", "sum"]}}, where="amount > 10") == [20, 30]
    assert load("gross", {"gross": {"type": "text", "renamed-from": ["net", "amount", "sum"]}}) == ["10", "20", "30"]


def test_previous_names_never_merge_two_columns_of_one_file() -> None:
    write(a="id,amount,sum|1,10,11", b="id,sum|2,20")
    renamed = {"net": {"renamed-from": ["amount", "sum"]}}
    assert load("[net, sum]", renamed, allow_missing_columns=True) == [[10, 11], [20, None]]


def test_a_declared_source_does_not_merge_spellings() -> None:
    write(a="id,net amount|1,10", b="id,net_amount|2,20")
    assert load("net_amount", allow_missing_columns=True) == [None, 20]


@pytest.mark.slow
def test_trim_applies_before_where_and_loads_a_stored_table_again() -> None:
    write(a="id,name,note|1, Ada , x|2,Ada,x|3,Bo ,x")
    stored = {"path": "t.duckdb", "reload": "if-changed", "where": "who <> 'Bo'"}
    assert load("who", {"who": {"renamed-from": "name"}}, **stored) == [" Ada ", "Ada", "Bo "]
    assert load("who || note", {"who": {"renamed-from": "name", "trim": True}}, **stored) == ["Ada x", "Adax"]
    with pytest.raises(ModelError, match="have no column 'nane'"):
        load("name", {"nane": {"trim": True}})


@pytest.mark.parametrize("source", [None, {"delta": "lake"}, {"sql": "SELECT 1"}])
def test_trim_is_refused_without_files(source: object) -> None:
    with pytest.raises(ValidationError, match="for a source of files"):
        TableProperties.model_validate({"source": source, "columns": {"name": {"type": "text", "trim": True}}})
