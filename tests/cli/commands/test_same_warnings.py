"""Files, sheets and notebooks get the same few warnings, and following their advice changes no other column."""

from __future__ import annotations

import csv
import random
import re
import shlex
from collections.abc import Callable
from contextlib import nullcontext
from datetime import date, timedelta
from itertools import accumulate, pairwise
from pathlib import Path
from typing import Any

import pytest
import xlsxwriter

from app_framework import open_cube
from app_framework.cli.file_settings import read_settings
from app_framework.database import Database
from app_framework.database.loading.start_plan import RefusedStartError
from app_framework.errors import UserError
from app_framework.inference.files.data_files import open_tables
from app_framework.inference.opened.headlines import HEADLINES
from app_framework.inference.opened.warning_kinds import EFFECTS, ModelWarning
from app_framework.studio.accepted_warnings import AcceptedWarnings
from tests.cli.commands.opened_files import correct, find_cube, list_warnings, opened, read  # noqa: F401
from tests.inference.folders import open_folder, write_files

pytestmark = pytest.mark.slow

Files = dict[str, list[str]]
Opened = Callable[..., str]
HEADER = "day,region,amount"


def list_days(month: int, last: int = 31) -> list[date]:
    days = (date(2024, month, 1) + timedelta(offset) for offset in range(last))
    return [day for day in days if day.month == month]


def export(month: int, last: int = 31, amount: str = "{}.5") -> list[str]:
    days = list_days(month, last)
    return [HEADER, *(f"{day},{region},{amount.format(100 * month + day.day)}" for day in days for region in "ab")]


CLEAN = {f"2024-{month:02}": export(month) for month in range(1, 7)}
FOLDERS: dict[str, tuple[Files, list[str]]] = {
    "clean": (CLEAN | {"2024-06": export(6, 4)}, []),
    "copy": (CLEAN | {"2024-01 (2)": export(1), "2024-03 (2)": export(3)}, ["124 rows are in more than one file"]),
    "gaps": (
        {name: lines for name, lines in CLEAN.items() if name != "2024-02"}
        | {"2024-04": export(4, 6), "2024-05": export(5, amount="")},
        ["Totals lack February 2024, 2024-04-07 to 2024-04-30, May 2024"],
    ),
    "empty": (CLEAN | {"2024-07": [HEADER]}, ["1 file is empty"]),
    "versions": (
        {"plan_v1": export(1), "plan_v2": export(1, amount="{}.75")},
        ["2 files are added up, although they may cover the same data"],
    ),
    "word": (
        CLEAN | {"2024-02": [*export(2), "2024-02-03,pending,pending"]},
        ["Values of amount are read as text, not as numbers or dates"],
    ),
}
QUESTIONS = {"copy": ["Should these rows count more than once?"] * 2, "versions": ["Should these files be added up?"]}


def write_folder(folder: Path, files: Files) -> Path:
    return write_files(folder, {f"{name}.csv": lines for name, lines in files.items()})


def write_workbook(file: Path, sheets: Files) -> Path:
    with xlsxwriter.Workbook(file) as book:
        for name, lines in sheets.items():
            sheet = book.add_worksheet(name)
            for number, row in enumerate(csv.reader(lines)):
                sheet.write_row(number, 0, row)
    return file


def list_headlines(printed: str) -> list[str]:
    lines = re.findall(r"^(?:warning: |(?=Should))(.*)", printed, re.MULTILINE)
    return [line.replace("sheet", "file") for line in lines]


def read_warnings(client: Any) -> Any:
    return client.get(f"/studio/cubes/{find_cube(client)}/warnings").json()


def test_each_kind_has_a_headline() -> None:
    assert HEADLINES.keys() == EFFECTS.keys()


@pytest.mark.parametrize("name", FOLDERS)
def test_files_sheets_pages_and_notebooks_have_the_same_warnings(
    opened: Opened,  # noqa: F811
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    name: str,
) -> None:
    files, headlines = FOLDERS[name]
    folder = write_folder(tmp_path / "sales", files)
    printed, page = read(opened, str(folder), visit=read_warnings)
    assert [*page.get("headlines", {}).values()] == headlines
    assert all(warning["text"][1:-1] in printed for warning in page["warnings"])
    workbook = write_workbook(tmp_path / "sales.xlsx", files)
    shown = QUESTIONS.get(name, headlines)
    assert list_headlines(printed) == list_headlines(opened(str(workbook), "--set", "sheet=*")) == shown
    try:
        with open_cube(folder):
            printed = capsys.readouterr().out
    except UserError as error:
        printed = str(error)
    assert list_headlines(printed) == shown


def test_a_sheet_with_the_table_in_one_column_is_not_left_out(tmp_path: Path) -> None:
    pasted = ["Sales", *(line.replace(",", ";") for line in export(3))]
    write_workbook(tmp_path / "sales.xlsx", {"Jan": export(1), "Feb": export(2), "Mar": pasted, "Notes": ["a;b", "c"]})
    with pytest.raises(RefusedStartError, match=r"sheet 'Mar' has its whole table in one column\. Split it .*Jan/Feb"):
        open_folder(tmp_path, ["sheet=*"])
    assert open_folder(tmp_path, ["sheet=Jan/Feb"]).warnings == []


PASTED = {
    "other case": ["\ufeffDay;Region;Amount", "2024-03-01;north;5"],
    "other order": ['"amount"|"day"', "5|2024-03-01"],
    "more columns": ["day;region;amount;tip;", "2024-03-01;north;5;1;"],
    "one cell": ['"day\tregion\tamount\n2024-03-01\tnorth\t5"'],
    "no header": ['2024-03-01;"north; east";5', "2024-03-02;south;7"],
    "only texts": ["day;region", "Monday;north", "Tuesday;south"],
}
NOTES = {
    "list of columns": ["Columns", "day; region; amount", "In EUR; net; rounded"],
    "dates": ["Sales", "Printed; 2024-04-01", "Checked; 2024-04-02"],
}


@pytest.mark.parametrize("name", [*PASTED, *NOTES])
def test_pasted_rows_are_told_from_notes(tmp_path: Path, name: str) -> None:
    table = ["day,region,amount", "2024-01-01,north,1", "2024-01-02,south,2"]
    write_workbook(tmp_path / "sales.xlsx", {"Jan": table, "Other": (PASTED | NOTES)[name]})
    with pytest.raises(RefusedStartError, match="in one column") if name in PASTED else nullcontext():
        open_folder(tmp_path, ["sheet=*"])


@pytest.mark.parametrize("lines", [["Sales", HEADER], ["Sales"]], ids=["header", "title"])
def test_a_sheet_of_the_series_that_gives_no_rows_is_named(tmp_path: Path, lines: list[str]) -> None:
    sheets = {"Jan": ["Sales", *export(1)], "Feb": ["Sales", *export(2)], "Mar": lines, "Notes": ["Net"], "Sheet1": []}
    write_workbook(tmp_path / "sales.xlsx", sheets)
    (warning,) = open_folder(tmp_path, ["sheet=*"]).warnings
    assert (warning.kind, warning.files) == ("empty-files", ("sales.xlsx#Mar",))


def test_a_copied_workbook_is_named_once_and_a_copied_sheet_beside_it(tmp_path: Path) -> None:
    for name in ("2024", "2024 (1)"):
        write_workbook(tmp_path / f"{name}.xlsx", {"Jan": export(1), "Feb": export(2)})
    write_workbook(tmp_path / "2024b.xlsx", {"Mar": export(3), "Mar (2)": export(3)})
    assert [warning.files for warning in open_folder(tmp_path, ["sheet=*"]).warnings] == [
        ("2024 (1).xlsx", "2024.xlsx"),
        ("2024b.xlsx#Mar", "2024b.xlsx#Mar (2)"),
    ]


def load_columns(folder: Path, settings: list[str]) -> dict[str, list[object]]:
    files = open_tables([str(folder)], read_settings(settings))
    with Database.open(tables=files.tables) as database:
        ((name, table),) = database.tables.items()
        return {
            column: [row[0] for row in database.query(f'SELECT "{column}" FROM {name}')] for column in table.columns
        }


@pytest.mark.parametrize(
    ("usual", "odd", "other"),
    [
        ("{}.5", "pending", ["paid", "pending"]),
        ("{}", "Q", ["Q", "Q", "Q", "1"]),
        ("{}.5", "1st try", ["1st try", "2nd try"]),
        ("2024-01-{:02}", "open", ["open"]),
        ("{}.5", "Infinity", ["Infinity", "Finite"]),
        ("shop{}", "shop1 ", ["a ", "b "]),
    ],
)
def test_following_an_advice_changes_only_its_column(
    opened: Opened,  # noqa: F811
    tmp_path: Path,
    usual: str,
    odd: str,
    other: list[str],
) -> None:
    values = [*(usual.format(row % 9 + 1) for row in range(80)), odd]
    rows = (f"{value},{other[row % len(other)]},{row % 7}.25" for row, value in enumerate(values))
    folder = write_folder(tmp_path / "sales", {"sales": ["amount,other,fee", *rows]})
    options = re.search(r"(?: --set (?:'[^']*'|\S+))+", opened(str(folder)))
    assert options is not None
    before = load_columns(folder, [])
    after = load_columns(folder, shlex.split(options[0])[1::2])
    assert [name for name in before if before[name] != after[name]] == ["amount"]
    assert open_folder(folder, shlex.split(options[0])[1::2]).warnings == []


def test_an_advice_names_the_column_that_it_makes_text(tmp_path: Path) -> None:
    rows = (f'"{row},5",{row}.25' for row in range(20))
    (warning,) = open_folder(write_folder(tmp_path, {"sales": ["amount,fee", *rows]})).warnings
    assert '`decimal: ","` (which makes fee text)' in warning.text


@pytest.mark.parametrize("has_lines", [False, True])
def test_periods_do_not_overlap_if_ids_differ_unless_files_are_versions(tmp_path: Path, has_lines: bool) -> None:
    rng = random.Random(4)

    def pay(month: int, first: int) -> list[str]:
        days = (rng.choice(list_days(month)) - timedelta(int(25 * rng.expovariate(1))) for _ in range(150))
        rows = (f"{first + row // (1 + has_lines)},{day},{first + 7 * row}.5" for row, day in enumerate(days))
        return ["invoice_no,invoice_date,amount", *rows]

    write_folder(tmp_path, {f"paid-2024-{month:02}": pay(month, 1000 * month) for month in range(1, 13)})
    assert open_folder(tmp_path).warnings == []
    write_folder(tmp_path, {"paid-2024-03 (1)": pay(3, 50_000)})
    (warning,) = open_folder(tmp_path).warnings
    assert {"paid-2024-03 (1).csv", "paid-2024-03.csv"} <= {*warning.files}


@pytest.mark.parametrize(("column", "kinds"), [("pay_date", []), ("export_date", ["shared-rows"])])
def test_payrolls_repeat_no_row_but_exports_of_the_staff_do(tmp_path: Path, column: str, kinds: list[str]) -> None:
    def pay(month: int) -> list[str]:
        rows = (f"{row},2024-{month:02}-25,{2015 + row % 9}-03-{row % 28 + 1:02},{2000 + row}.5" for row in range(40))
        return [f"employee_id,{column},hire_date,amount", *rows]

    files = {f"staff-2024-{month:02}": pay(month) for month in range(1, 7)}
    assert open_folder(write_folder(tmp_path, files)).kinds == kinds


@pytest.mark.parametrize(("first", "length"), [(date(2024, 1, 1), 7), (date(2024, 1, 15), 30), (date(2018, 4, 1), 365)])
def test_a_file_that_breaks_off_is_named_outside_the_calendar_too(tmp_path: Path, first: date, length: int) -> None:
    files = {}
    for number in range(6):
        days = [first + timedelta(number * length + offset) for offset in range(length)]
        own = days[: length // 3] if number in (2, 5) else days
        files[f"part-{number}"] = [HEADER, *(f"{day},{region},{day.day}.5" for day in own for region in "abc")]
    (warning,) = open_folder(write_folder(tmp_path, files)).warnings
    assert (warning.kind, warning.files) == ("gap", ("part-2.csv",))


def test_a_partial_file_of_one_region_and_a_missing_named_month_are_found(tmp_path: Path) -> None:
    files = {
        f"{region}-2024-{month:02}": [
            HEADER,
            *(f"{day},{region},{day.day}.5" for day in list_days(month, 9 if (region, month) == ("south", 2) else 31)),
        ]
        for region in ("north", "south")
        for month in range(1, 6)
    }
    (warning,) = open_folder(write_folder(tmp_path / "regions", files)).warnings
    assert (warning.kind, warning.gaps) == ("series-gap", ((date(2024, 2, 10), date(2024, 2, 29)),))
    months = ("January", "February", "April", "May")
    files = {month: ["Year,Month,amount", *(f"2024,{month},{row}.5" for row in range(20))] for month in months}
    (warning,) = open_folder(write_folder(tmp_path / "months", files)).warnings
    assert "March 2024" in warning.text


@pytest.mark.parametrize("is_reversed", [False, True])
@pytest.mark.parametrize(("accounts", "has_sides"), [(1, False), (3, False), (1, True)])
def test_a_running_balance_is_not_summed(tmp_path: Path, is_reversed: bool, accounts: int, has_sides: bool) -> None:
    rng = random.Random(1)
    balances = [100_000] * accounts
    rows = []
    for _ in range(90):
        account = rng.randrange(accounts)
        cents = rng.randint(-9_000, 9_000)
        balances[account] += cents
        sides = f"{cents / 100},"
        if has_sides and cents < 0:
            sides = f",{-cents / 100}"
        rows.append(f"a{account},{sides},{balances[account] / 100},{rng.randrange(900) / 100}")
    lines = ["account,credit,debit,total,fee", *(rows[::-1] if is_reversed else rows)]
    measures = open_folder(write_folder(tmp_path, {"bank": lines})).application.cube.measures
    assert {body["sum"] for body in measures.values() if "sum" in body} - {"debit"} == {"credit", "fee"}


def test_a_number_that_is_switched_to_a_sum_mixes_currencies(opened: Opened, tmp_path: Path) -> None:  # noqa: F811
    rows = (f"{('EUR', 'JPY')[row % 2]},{row % 9}.5" for row in range(40))
    folder = write_folder(tmp_path / "sales", {"sales": ["currency,value", *rows]})

    def switch(client: Any) -> list[str]:
        assert list_warnings(client) == []
        correct(client, fields=[{"path": ["measures", "avg_value"], "aggregation": "sum"}])
        return list_warnings(client)

    (text,) = read(opened, str(folder), visit=switch)[1]
    assert "totals of value are empty" in text


def test_a_warning_that_names_more_amounts_stays_accepted_by_its_former_id(tmp_path: Path) -> None:
    rows = (f"{('EUR', 'JPY')[row % 2]},{row % 7}.5,{row % 9}.25" for row in range(40))
    files = {"sales": ["card_currency,card_fee,amount", *rows]}
    (warning,) = open_folder(write_folder(tmp_path, files)).warnings
    assert warning.columns == ("card_fee", "amount")
    assert warning in AcceptedWarnings({ModelWarning("currencies", "", ("sales", "card_currency", "card_fee")).id: ""})


def number_rows(column: str, first: int, lines: list[str]) -> list[str]:
    return [f"{column},{lines[0]}", *(f"{number},{line}" for number, line in enumerate(lines[1:], first))]


@pytest.mark.parametrize(
    ("names", "column", "amount", "kinds"),
    [
        (("export_2024-04-01", "export_2024-04-05"), "invoice_id", "{}.5", ["overlap"]),
        (("sales", "bookings"), "invoice_id", "{}.5", ["overlap"]),
        (("export_2024-04-01", "export_2024-04-05"), "row_id", "{}.75", ["overlap"]),
        (("plan", "plan (1)"), "invoice_id", "{}.75", ["overlap"]),
        (("plan_draft", "plan_final"), "invoice_id", "{}.75", ["overlap"]),
        (("export_2024-04-01", "export_2024-04-05"), "invoice_id", "{}.75", []),
        (("sales", "bookings"), "invoice_id", "{}.75", []),
    ],
)
def test_new_ids_excuse_no_repeated_rows_and_no_versions(
    tmp_path: Path, names: tuple[str, str], column: str, amount: str, kinds: list[str]
) -> None:
    files = {names[0]: number_rows(column, 1, export(3)), names[1]: number_rows(column, 63, export(3, amount=amount))}
    assert open_folder(write_folder(tmp_path, files)).kinds == kinds


def test_a_running_balance_is_in_doubt_and_can_be_switched(opened: Opened, tmp_path: Path) -> None:  # noqa: F811
    revenues = [100 + 37 * row * row % 91 for row in range(40)]
    rows = (f"{later}.5,{later - earlier}" for earlier, later in pairwise(revenues))
    folder = write_folder(tmp_path / "sales", {"sales": ["revenue,revenue_change", *rows]})

    def read_doubts(client: Any) -> Any:
        return client.get(f"/studio/cubes/{find_cube(client)}/overview?format=json").json().get("doubts", {})

    printed, doubts = read(opened, str(folder), visit=read_doubts)
    assert doubts["avg_revenue"] == {"aggregation": "avg", "is_chosen": False, "may_switch": True}
    assert re.search(r"in doubt +Average revenue: not summed, because .* running balance", " ".join(printed.split()))


@pytest.mark.parametrize("former", [None, 0, 1])
def test_an_accepted_warning_returns_when_another_sum_mixes_currencies(
    opened: Opened,  # noqa: F811
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    former: int | None,
) -> None:
    rows = (f"{('EUR', 'JPY')[row % 2]},{row % 7}.5,{row % 9}.25" for row in range(40))
    folder = write_folder(tmp_path / "sales", {"sales": ["currency,amount,value", *rows]})

    def accept(client: Any) -> None:
        correct(client, acceptWarnings=[warning["id"] for warning in read_warnings(client)["warnings"]])

    def switch(client: Any) -> list[str]:
        correct(client, fields=[{"path": ["measures", "avg_value"], "caption": "Worth"}])
        assert list_warnings(client) == []
        correct(client, fields=[{"path": ["measures", "avg_value"], "aggregation": "sum"}])
        return list_warnings(client)

    with monkeypatch.context() as patch:
        if former is not None:
            patch.setattr(ModelWarning, "id", property(lambda warning: warning.former_ids[former]))
        read(opened, str(folder), visit=accept)
    (text,) = read(opened, str(folder), visit=switch)[1]
    assert "totals of amount, value are empty" in text
    assert read(opened, str(folder), visit=list_warnings)[1] == [text]


def test_the_advice_for_several_columns_can_be_followed_together(opened: Opened, tmp_path: Path) -> None:  # noqa: F811
    rows = [f"{row}.5,2024-01-{row % 28 + 1:02},{row % 7}.25,pending" for row in range(40)]
    lines = ["amount,paid,fee,status", *rows, "pending,unpaid,waived,unpaid"]
    folder = write_folder(tmp_path / "sales", {"sales": lines})
    settings = re.findall(r"--set '(null-words=[^']*)'", opened(str(folder)))
    assert len(settings) == 3
    last = {name: values[-1] for name, values in load_columns(folder, settings).items()}
    assert last == {"amount": None, "paid": None, "fee": None, "status": "unpaid"}


def test_each_long_pause_of_a_partial_file_is_named(tmp_path: Path) -> None:
    files = CLEAN | {"2024-03": [*export(3, 6), "2024-03-18,a,1.5", "2024-03-31,a,2.5"]}
    (warning,) = open_folder(write_folder(tmp_path, files)).warnings
    assert warning.gaps == ((date(2024, 3, 7), date(2024, 3, 17)), (date(2024, 3, 19), date(2024, 3, 30)))


@pytest.mark.parametrize(("is_reversed", "form"), [(False, "%Y-%m-%d"), (True, "%Y%m%d")])
def test_a_balance_is_found_if_days_and_their_rows_have_opposite_orders(
    tmp_path: Path, is_reversed: bool, form: str
) -> None:
    amounts = [37 * row * row % 91 - 40 for row in range(60)]
    days = (date(2024, 1, 1) + timedelta(row // 2) for row in range(60))
    entries = sorted(zip(days, amounts, accumulate(amounts), strict=True), key=lambda entry: entry[0], reverse=True)
    rows = [f"{day:{form}},{amount}.0,{total}.5" for day, amount, total in entries]
    lines = ["date,amount,total", *(rows[::-1] if is_reversed else rows)]
    measures = open_folder(write_folder(tmp_path, {"bank": lines})).application.cube.measures
    assert {body["sum"] for body in measures.values() if "sum" in body} == {"amount"}
