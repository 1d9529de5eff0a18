"""Every piece of advice works when it is followed: in a configuration, with `af files` and with `af open`."""

from __future__ import annotations

import io
import logging
import re
import shlex
from collections.abc import Callable, Sequence
from datetime import date, datetime
from pathlib import Path
from typing import Any

import pytest
import xlsxwriter
import yaml

from app_framework.cli.foreground import run_in_foreground
from app_framework.database import Database, ModelError
from app_framework.database.properties import DatabaseProperties
from app_framework.files.formats import FORMATS, format_of
from tests.cli.commands.opened_files import opened as opened
from tests.cli.conftest import Af
from tests.examples import sample

pytestmark = pytest.mark.slow

STEPS_MAX = 4
TABLE: list[list[object]] = [["city", "item", "sold"], ["Graz", "tea", 5], ["Wien", "cup", 7], ["Linz", "pot", 20]]
TEXT = "".join(",".join(map(str, row)) + "\n" for row in TABLE)
ROWS = [tuple(row) for row in TABLE[1:]]
DAY = date(2024, 4, 3)


def workbook(merged: str = "", **sheets: Sequence[Sequence[object]]) -> bytes:
    content = io.BytesIO()
    with xlsxwriter.Workbook(content, {"in_memory": True}) as book:
        for name, rows in sheets.items():
            sheet = book.add_worksheet(name)
            if merged:
                sheet.merge_range(merged, "")
            for number, row in enumerate(rows):
                sheet.write_row(number, 0, row)
    return content.getvalue()


FILES: dict[str, tuple[str | bytes, Sequence[object]]] = {
    "subtotals.csv": ("city,item,sold\nGraz,tea,5\nWien,cup,7\nEast total,,12\nLinz,pot,20\nWest total,,20\n", ROWS),
    "total.csv": (TEXT + "Totaal,3,32\nAverage,,10.67\n", ROWS),
    "unknown-total.csv": (TEXT + "Kokku,kõik,32\n", ROWS),
    "first-total.csv": (TEXT.replace("Graz", "Austria,any,32\nGraz"), ROWS),
    "wrong-total.csv": (TEXT + "Total,,40\n", ROWS),
    "subtotals-and-notes.csv": (TEXT.replace("Linz", "Sum,,12\nLinz") + "\nSource: the till\n", ROWS),
    "second-table.csv": (TEXT + "\nBy product\nproduct,kind,count,price\ntea,hot,3,4\n", ROWS),
    "table-above.csv": (
        "a,b,c,\nx,1,2,\ny,3,4,\n,,,\nu,v,w,z\nk,l,m,5\nn,o,p,6\n",
        [("k", "l", "m", 5), ("n", "o", "p", 6)],
    ),
    "joined.csv": (TEXT.replace("Linz", "city,item,sold\nLinz"), ROWS),
    "beside.csv": ("city,item,sold,,\nGraz,tea,5,,Checked\nWien,cup,7,,3\nLinz,pot,20,,\n", ROWS),
    "ragged-note.csv": (TEXT.replace("7\n", "7,,call back\n"), ROWS),
    "short.csv": ("a,b,c\nx,1\ny,2,3\nz,4\n", [("x", 1, None), ("y", 2, 3), ("z", 4, None)]),
    "row-names.csv": (TEXT.removeprefix("city,"), ROWS),
    "two-headers.csv": (";2023;;2024;\ncity;a;b;a;b\nGraz;1;2;3;4\n", [("Graz", 1, 2, 3, 4)]),
    "years.csv": ("city,2023,2024\nGraz,1,2\n", [("Graz", 1, 2)]),
    "comment.csv": (TEXT.replace("Wien", "# closed, twice\nWien"), ROWS),
    "escapes.csv": ('id,note\n1,"say \\"hi\\", often"\n', [(1, 'say "hi", often')]),
    "latin.csv": ("city;n\nKöln;1\n".encode("cp1252"), [("Köln", 1)]),
    "list.csv": ('city,n\nUlm,"3,5"\nHof,"12,25"\n', [("Ulm", 3.5), ("Hof", 12.25)]),
    "groups.csv": ("city,n\nUlm,1 200\nHof,98\n", [("Ulm", 1200), ("Hof", 98)]),
    "euros.csv": ("item,n\nrent,1.250 €\npower,980 €\n", [("rent", 1250), ("power", 980)]),
    "words.csv": (
        "k,n\na,1\nb,2\nc,n.v.\nd,4\ne,k. A.\nf,8\n",
        [*zip("abcdef", [1, 2, None, 4, None, 8], strict=True)],
    ),
    "java.csv": ("k,n\na,1.0E10\nb,2.5\n", [("a", 1e10), ("b", 2.5)]),
    "accounting.csv": ('k,n\na," $1,250.00 "\nb, $-   \n', [("a", 1250), ("b", 0)]),
    "times.csv": ("day,at\n03/04/2024,03/04/2024 10:15\n", [(DAY, datetime.fromisoformat("2024-04-03 10:15"))]),
    "two-formats.csv": ("a,b\n03/04/2024,03.04.2024\n", [(DAY, DAY)]),
    "dashes.csv": ("k,day\na,13-04-24\nb,14-04-24\n", [("a", date(2024, 4, 13)), ("b", date(2024, 4, 14))]),
    "century.csv": ("k,day\na,7/15/62\nb,3/25/05\n", [("a", date(1962, 7, 15)), ("b", date(2005, 3, 25))]),
    "texts.json": ('[{"n": "12.50", "day": "03.04.2024"}, {"n": "", "day": null}]', [(12.5, DAY), (None, None)]),
    "envelope.json": ('{"answer": {"my rows": [{"n": 1}, {"n": 2}]}}', [(1,), (2,)]),
    "sheets.xlsx": (workbook(**{"2024": TABLE, "Plan, old": TABLE}), ROWS),  # type: ignore[arg-type]
    "texts.xlsx": (workbook(a=[["k", "n"], ["a", "1.234,50"], ["b", 2.125]]), [("a", 1234.5), ("b", 2.125)]),
    "merged-total.xlsx": (workbook("A5:B5", a=[*TABLE, ["Total", None, 32]]), ROWS),
    "beside.xlsx": (workbook(a=[*TABLE[:2], [*TABLE[2], None, "Rows"], [*TABLE[3], None, 3]]), ROWS),
}
SECOND_CHOICE = {"euros.csv", "escapes.csv", "table-above.csv"}
"""The files for which a person picks the second of the alternatives."""


def written(folder: Path, name: str) -> Path:
    content = FILES[name][0]
    (folder / name).write_bytes(content if isinstance(content, bytes) else content.encode())
    return folder / name


def rows_of(configuration: dict[str, Any]) -> Sequence[object]:
    (table,) = tables = DatabaseProperties.model_validate(configuration).declared()
    with Database.open(tables=tables) as database:
        return database.query(f'FROM "{table.name}"')


def advised_options(message: str, name: str) -> list[str]:
    """Return the options of one alternative in a message."""
    alternatives = re.findall(r"(?:--set (?:'[^']*'|\S+) ?)+", message)
    return shlex.split(alternatives[name in SECOND_CHOICE]) if alternatives else []


@pytest.mark.parametrize("name", FILES)
def test_the_settings_in_messages_lead_to_the_right_table(
    tmp_path: Path, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    source: dict[str, object] = {FORMATS[format_of(name) or "csv"].source: str(written(tmp_path, name))}
    for _ in range(STEPS_MAX):
        caplog.clear()
        try:
            rows = rows_of({"tables": {"t": {"source": source}}})
            message = "\n".join(each.getMessage() for each in caplog.records if each.levelno >= logging.WARNING)
        except ModelError as error:
            message = str(error)
        if not message:
            assert (rows, len(source) > 1) == (FILES[name][1], True)
            return
        alternatives = re.findall(r"(?:`[a-z-]+: [^`]+`(?: and )?)+", message)
        for text in re.findall("`([^`]+)`", alternatives[name in SECOND_CHOICE]):
            source |= yaml.safe_load(text)
    pytest.fail(f"{source} still gives: {message}")


@pytest.mark.parametrize("name", sample(5, [*dict.fromkeys(["java.csv", *FILES])]))
def test_the_options_of_af_files_lead_to_a_configuration_with_the_right_table(af: Af, folder: Path, name: str) -> None:
    written(folder, name)
    options: list[str] = []
    for _ in range(STEPS_MAX):
        done = af("files", name, *options)
        if not (more := advised_options(done.stderr, name)):
            assert done.exit_code == 0, done.stderr
            assert rows_of(yaml.safe_load(done.stdout.partition("database:")[2])) == FILES[name][1]
            return
        options += more
    pytest.fail(f"{options} still give: {done.stderr}")


def test_the_options_of_af_open_change_only_the_table_that_needs_them(
    af: Af, folder: Path, opened: Callable[..., str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only one month has a total, and the other table has no footer."""
    (folder / "sales-may.csv").write_text(TEXT + "All,,32\n")
    (folder / "sales-june.csv").write_text(TEXT.replace("tea", "mug"))
    (folder / "cities.csv").write_text("city,land,people\nGraz,AT,3\nWien,AT,20\nLinz,AT,2\nmade by the office,,\n")
    with monkeypatch.context() as patched:
        patched.setattr("app_framework.cli.commands.open.run_in_foreground", run_in_foreground)
        refused = af("open", ".", "--no-browser", "--port", "0").stderr
    options = [word for line in refused.splitlines() for word in advised_options(line, "")]
    assert options == ["--set", "cities.csv:skip-last-rows=1", "--set", "sales-june.csv:skip-footers=true"]
    told = opened(".", *options, "--set", "columns.people=double", "--save", "saved")
    assert told.splitlines()[:2] == ["sales: 6 rows, 3 columns, 2 files", "cities: 3 rows, 3 columns"]
    assert "more than once?\n  sales-june.csv and sales-may.csv share 2 rows" in told
    assert "columns: {people: double}" in (folder / "saved" / "application.yml").read_text()


@pytest.mark.parametrize(
    "values",
    [
        ["01067", "20095", "80331"],
        ["101-17-6199", "226-31-3081"],
        ["536365", "536366", "C536379"],
        ["+43664123456", "+43664123457"],
        ["555 123 456", "555 123 457"],
        ["192.168.100.200", "192.168.100.201"],
        ["3.11.12", "3.9.14"],
        ["2024-01", "2024-02"],
        ["3:45", "12:10"],
        ["12", "14", "12a"],
    ],
)
def test_codes_cause_no_warning(af: Af, folder: Path, values: list[str]) -> None:
    (folder / "a.csv").write_text("n;code\n" + "".join(f"7;{value}\n" for value in values))
    done = af("files", "a.csv")
    assert "code: text" in done.stdout
    assert "warning" not in done.stderr


@pytest.mark.parametrize(
    ("options", "columns"),
    [
        (["header=a,b", "delimiter=\\t"], "{a: int64, b: int64}"),
        (["header=[a, 'b, c']", "delimiter=tab"], '{a: int64, "b, c": int64}'),
        (["a.*:header=x:y,b", "columns.b=text"], '{"x:y": int64, b: text}'),
        (["header=false", "columns={column0: double}"], "{column0: double, column1: int64}"),
    ],
)
def test_lists_and_types_are_options(af: Af, folder: Path, options: list[str], columns: str) -> None:
    (folder / "a.csv").write_text("1\t5\n9\t6\n")
    done = af("files", "a.csv", *(word for option in options for word in ("--set", option)))
    assert done.stdout.endswith(f"columns: {columns}\n"), done.stderr
