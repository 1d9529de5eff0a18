"""Opened data is still right next month: `af open` restores the work, and a saved application reads the new files."""

from __future__ import annotations

import hashlib
import json
import os
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import httpx
import pytest
import xlsxwriter
import yaml

from app_framework.boot.lifecycle import ComponentCreationError
from app_framework.cli.opened_state import OpenedState
from app_framework.inference.files import overlaps
from tests.cli.commands.opened_files import (
    correct,
    find_cube,
    list_warnings,
    opened as opened,
    query,
    read,
    run_saved,
    save_view,
)

pytestmark = pytest.mark.slow

Open = Callable[..., str]
PRODUCTS = "product,category,price\nTea,hot,2\nCola,cold,3\n"
REVENUE = {"Revenue": {"formula": "sum(quantity * products.price)"}}


def write_month(file: Path, month: int, extra: str = "") -> None:
    """Write 20 sales with a revenue of 520, and an amount of 21 times the month."""
    file.parent.mkdir(parents=True, exist_ok=True)
    lines = [f"day,product,quantity,amount{extra and ','}{extra}"]
    days = range(1, 21)
    lines += (
        f"2024-{month:02}-{day:02},{('Tea', 'Cola')[day % 2]},{day},{month * (day % 3)}{extra and ',x'}" for day in days
    )
    file.write_text("\n".join(lines) + "\n")


def test_corrections_and_new_files_meet_in_the_next_opening_and_in_the_saved_application(
    folder: Path, opened: Open
) -> None:
    """The first file alone names its table, and the names of later files say nothing about theirs."""
    write_month(folder / "data [1]" / "2024-01.csv", 1)
    (folder / "data [1]" / "products.csv").write_text(PRODUCTS)

    def work(client: httpx.Client) -> None:
        correct(client, own=REVENUE, fields=[{"path": ["measures", "quantity"], "caption": "Pieces"}])
        save_view(client)

    assert "Restored" not in opened("data [1]", visit=work)
    write_month(folder / "data [1]" / "2024-02.csv", 2)
    printed, totals = read(opened, "data [1]", "--save", "shop", visit=lambda client: query(client, "Revenue"))
    assert totals == [[1040]]
    assert "Restored 2 corrections and 1 saved view" in printed
    assert "Pieces" in printed
    assert "/studio/cubes/2024_01/overview" in printed

    write_month(folder / "data [1]" / "export.CSV", 3)
    write_month(folder / "data [1]" / "2024-04.csv", 4, extra="note")
    (folder / "data [1]" / "targets.csv").write_text("product,target\nTea,5\n")
    (folder / "data [1]" / "2024-04.pdf").write_bytes(bytes(range(256)))
    with run_saved(folder / "shop") as client:
        assert query(client, "Revenue", "amount") == [[2080, 210]]
        unread, lacking = list_warnings(client)
        assert client.get("/studio/views/file").json()[0]["cube"] == find_cube(client)
    assert unread.startswith("targets.csv fits no table, so it is not read")
    assert "lacks columns of other files, so its rows have no value for note" in lacking


def test_the_views_of_an_application_keep_their_cube_when_it_is_saved_with_more_files(
    folder: Path, opened: Open
) -> None:
    write_month(folder / "data" / "2024-01.csv", 1)
    opened("data", "--save", "shop")
    with run_saved(folder / "shop") as client:
        save_view(client)
    write_month(folder / "data" / "2024-02.csv", 2)
    opened("data", "--save", "shop", "--overwrite")
    with run_saved(folder / "shop") as client:
        assert [view["cube"] for view in client.get("/studio/views/file").json()] == [find_cube(client)]


def test_files_of_unsupported_formats_are_named_until_their_rows_are_read(folder: Path, opened: Open) -> None:
    data = folder / "data [1]"
    write_month(data / "sales 2024-01.csv", 1)
    (data / "README.md").write_text("Sales by month")
    opened("data [1]", "--save", "shop")
    write_month(folder / "february.csv", 2)
    with zipfile.ZipFile(data / "Download (1).ZIP", "w") as archive:
        archive.write(folder / "february.csv", "export/february.csv")
        archive.writestr("__MACOSX/export/._february.csv", "")
    write_month(data / "Sales 2024-03.xml", 3)
    (data / "april.tar.gz").write_bytes(b"not downloaded yet")
    expected = "Download (1).ZIP, Sales 2024-03.xml, april.tar.gz may hold data, but are not read. Unpack archives"
    with run_saved(folder / "shop") as client:
        (warning,) = list_warnings(client)
    assert warning.startswith(expected)
    assert read(opened, "data [1]", visit=list_warnings)[1] == [warning]

    for month, name in enumerate(["february.csv", "Sales 2024-03.csv", "april.csv"], start=2):
        write_month(data / name, month)
    (warning,) = read(opened, "data [1]", visit=list_warnings)[1]
    assert warning.startswith("april.tar.gz may hold data"), "its name does not prove that april.csv is its content"
    (data / "april.tar.gz").rename(folder / "april.tar.gz")
    with run_saved(folder / "shop") as client:
        assert (query(client, "amount"), list_warnings(client)) == ([[210]], [])


@pytest.mark.parametrize("name", ["export.zip", "export (1).zip"])
def test_an_archive_is_unpacked_only_if_its_content_is_read(folder: Path, opened: Open, name: str) -> None:
    """Portals give each month's download the same name."""
    write_month(folder / "data" / "export.csv", 1)
    write_month(folder / "export.csv", 2)
    with zipfile.ZipFile(folder / "data" / name, "w") as archive:
        archive.write(folder / "export.csv", "export.csv")
    (warning,) = read(opened, "data", visit=list_warnings)[1]
    assert warning.startswith(f"{name} may hold data, but is not read")
    write_month(folder / "data" / "renamed.csv", 2)
    assert read(opened, "data", visit=list_warnings)[1] == []


@pytest.mark.parametrize(("name", "later"), [("sales/2024-*.csv", "sales/2024-03.csv"), (".", "2025/03.csv")])
def test_a_pattern_and_a_folder_of_folders_stay_what_they_are(
    folder: Path, opened: Open, name: str, later: str
) -> None:
    write_month(folder / "sales" / "2024-01.csv", 1)
    opened(name, visit=save_view)
    opened(name, "--save", "shop")
    write_month(folder / later, 3)
    with run_saved(folder / "shop") as client:
        assert (query(client, "amount"), list_warnings(client)) == ([[84]], [])


def test_a_saved_application_reads_the_sheets_of_a_new_workbook(folder: Path, opened: Open) -> None:
    def write_workbook(month: int) -> None:
        with xlsxwriter.Workbook(folder / f"books {month}.xlsx") as book:
            book.add_worksheet("Sales").write_column(0, 0, ["amount", month, 10 * month, 20.5 * month, 7 * month])
            book.add_worksheet("Staff").write_column(0, 0, ["age", 30 + month, 41])

    write_workbook(1)
    opened(".", "--save", "shop")
    write_workbook(2)
    with run_saved(folder / "shop") as client:
        assert query(client, "amount") == [[115.5]]
        (outside,) = list_warnings(client)
    assert outside.startswith("The table Staff (books 1.xlsx, books 2.xlsx) is not in the cube")


def test_a_correction_that_no_longer_fits_is_named_and_returns_with_its_data(folder: Path, opened: Open) -> None:
    write_month(folder / "data" / "sales.csv", 1)
    products = folder / "data" / "products.csv"
    products.write_text(PRODUCTS)
    opened("data", visit=lambda client: correct(client, own=REVENUE))
    products.write_text(PRODUCTS.replace("price", "cost"))

    def work(client: httpx.Client) -> list[str]:
        correct(client, own={"Double": {"formula": "2 * amount"}})
        return list_warnings(client)

    printed, (warning,) = read(opened, "data", visit=work)
    assert "\n  your field 'Revenue' is skipped" in printed
    assert "price" in warning
    products.write_text(PRODUCTS)
    printed, totals = read(opened, "data", visit=lambda client: query(client, "Revenue", "Double"))
    assert (totals, "warning" in printed) == ([[520, 42]], False)

    products.unlink()
    assert read(opened, "data", visit=lambda client: correct(client, discardSkipped=True)["skipped"])[1] == 0
    assert "skipped" not in opened("data")


def test_every_kind_of_correction_is_restored_unless_the_start_is_fresh(folder: Path, opened: Open) -> None:
    write_month(folder / "sales.csv", 1)
    (folder / "products.csv").write_text(PRODUCTS)
    (folder / "stock.csv").write_text(
        "item,counted,due,code,units\nTea,1704067200,2024-03-01,1.10,5\nTea,1706745600,2024-04-01,1.1,7\n"
    )

    def describe(client: httpx.Client) -> Any:
        model = client.get(f"/studio/cubes/{find_cube(client)}/application").json()
        dates = client.get(f"/studio/cubes/{find_cube(client)}?format=json").json()["dates"]
        return model["main_table"], model["joins"], model["own"], model["fields"], dates

    def work(client: httpx.Client) -> Any:
        correct(client, fields=[{"path": ["measures", "amount"], "caption": "Turnover"}])
        correct(
            client,
            mainTable="stock",
            unjoin=["sales.product -> products.product"],
            join=["stock.item -> products.product"],
        )
        types = {"counted": "unix_time", "code": "text", "units": "number"}
        correct(client, types=[{"table": "stock", "column": name, "type": kind} for name, kind in types.items()])
        correct(client, mainDate="due_month", own={"Sizes": {"ranges": "units", "width": 2}})
        correct(client, own={"Later": {"formula": "1"}, "First": {"formula": "2"}})
        correct(
            client,
            own={"Later": {"formula": "First * 2"}},
            fields=[{"path": ["measures", "units"], "aggregation": "avg"}],
        )
        assert any("1.10 and 1.1" in text for text in list_warnings(client))
        return describe(client)

    def check(client: httpx.Client) -> None:
        assert describe(client) == before
        assert query(client, "units", levels=["code"]) == [["1.1", 7], ["1.10", 5]]
        model = correct(client, mainTable="sales", own={"Sizes": None})
        assert "Turnover" in [field["caption"] for field in model["fields"]]

    _, before = read(opened, ".", visit=work)
    assert "skipped" not in opened(".", visit=check)
    printed = opened(".", "--fresh")
    assert "Started afresh" in printed
    assert "Turnover" not in printed
    assert "Turnover" in next((folder.parent / "state").rglob("*.previous")).read_text()
    assert "Restored" not in opened(".")


def test_a_view_keeps_its_fields_although_more_rows_suggest_others(folder: Path, opened: Open) -> None:
    """With many values, `floor` would be an average. Over three years, the date would lose its level of months."""
    rows = "".join(f"{2 + row % 3},{2023 + row % 2}-03-{1 + row % 9:02}\n" for row in range(30))
    (folder / "a1.csv").write_text(f"floor,day\n{rows}")
    opened(".", visit=save_view)
    (folder / "a2.csv").write_text("floor,day\n" + "".join(f"{row * row},2025-01-05\n" for row in range(30)))
    found = read(opened, ".", visit=lambda client: query(client, "a1", levels=["day_months"], where={"floor": 3}))[1]
    assert [count for _, count in found] == [5, 5]
    assert "Average floor" in opened(".", "--fresh")


def test_the_work_follows_a_pattern_that_the_shell_has_expanded(folder: Path, opened: Open) -> None:
    write_month(folder / "2024-01.csv", 1)
    opened("2024-01.csv", visit=lambda client: correct(client, own={"Double": {"formula": "2 * amount"}}))
    write_month(folder / "2024-02.csv", 2)
    assert read(opened, "2024-01.csv", "2024-02.csv", visit=lambda client: query(client, "Double"))[1] == [[126]]
    opened("2024-01.csv", "2024-02.csv", "--fresh")
    assert "Restored" not in opened("2024-01.csv", "2024-02.csv")
    (folder / "products.csv").write_text(PRODUCTS)
    assert "Restored" not in opened("2024-01.csv", "products.csv")


def test_views_without_a_stored_model_are_found_after_a_file_was_added(folder: Path, opened: Open) -> None:
    """Release 0.7 stored only the views. Its cube, and the number of rows, were named after the only file."""
    write_month(folder / "sales" / "2024-01.csv", 1)
    write_month(folder / "sales" / "2024-02.csv", 2)
    key = hashlib.sha256(repr([os.path.realpath("sales")]).encode()).hexdigest()[:32]
    views = folder.parent / "state" / "app-framework" / "views" / f"{key}.json"
    views.parent.mkdir(parents=True)
    views.write_text(json.dumps([{"cube": "2024_01", "name": "Monday", "layout": "#values=2024_01"}]))
    printed, found = read(opened, "sales", visit=lambda client: (find_cube(client), query(client, "2024_01")))
    assert found == ("2024_01", [[40]])
    assert "Restored 1 saved view" in printed

    model = views.with_suffix(".model.json")
    model.write_text("[{")
    printed = opened("sales", visit=lambda client: correct(client, own={"One": {"formula": "1"}}))
    assert "is damaged, so corrections last only until you stop" in printed
    assert model.read_text() == "[{"


def test_doubts_are_warnings_of_the_pages_and_last_as_long_as_their_cause(folder: Path, opened: Open) -> None:
    data = folder / "data"
    write_month(data / "2024-01.csv", 1)
    write_month(data / "2024-01 (1).csv", 1)
    (data / "products.csv").write_text("product,price,units_in_stock\nTea,2,5\nCola,3,6\nMate,4,70\nTotal,9,81\n")
    (data / "staff.csv").write_text("name,age\nAda,30\nBo,41\n")
    causes = [
        "2024-01 (1).csv and 2024-01.csv share 20 rows",
        "The table staff (staff.csv) is not in the cube",
        "1 of the 3 rows of products is not in the cube",
        "1 row of products.csv is skipped (skip-totals)",
    ]

    def check(client: httpx.Client, expected: list[str]) -> None:
        warnings = list_warnings(client)
        assert len(warnings) == len(expected), warnings
        assert all(map(str.startswith, warnings, expected)), warnings

    def work(client: httpx.Client) -> None:
        check(client, causes)
        correct(client, own={"Stock": {"formula": "sum(products.units_in_stock each products) / 2"}})
        check(client, causes)
        client.post("/studio/cubes/data/application", json={"folder": "shop"}).raise_for_status()

    assert "1 row of products.csv is skipped" in opened("data", "--set", "products.csv:skip-totals=true", visit=work)
    with run_saved(folder / "shop") as client:
        check(client, causes)
        files = client.get("/studio/cubes/data/warnings").json()["files"]
    assert files[0] == {"table": "data", "names": ["2024-01 (1).csv", "2024-01.csv"]}

    (data / "2024-01 (1).csv").unlink()
    (data / "staff.csv").unlink()
    (data / "products.csv").write_text("product,price,units_in_stock\nTea,2,5\n")
    with run_saved(folder / "shop") as client:
        check(
            client,
            ["10 rows of the cube have a value of product that is not in products, so Stock"],
        )

    (data / "products.csv").unlink()
    with pytest.raises(ComponentCreationError) as refusal, run_saved(folder / "shop"):
        pass
    assert "no file of table 'products' has its columns" in str(refusal.value.__cause__)


def test_accepted_warnings_stay_away_until_their_facts_change(folder: Path, opened: Open) -> None:
    data = folder / "data"
    write_month(data / "sales 1.csv", 1)
    write_month(data / "sales 2.csv", 1)
    write_month(data / "sales 3.csv", 3, extra="note")
    write_month(data / "sales 4.csv", 4, extra="remark")
    (data / "staff ${x}.csv").write_text("name,age\n" + "".join(f"n{age},{age}\n" for age in [*range(20, 50), "old"]))
    (data / "april.tar.gz").write_bytes(b"packed")

    def accept_all(client: httpx.Client) -> int:
        warnings = client.get(f"/studio/cubes/{find_cube(client)}/warnings").json()["warnings"]
        correct(client, acceptWarnings=[warning["id"] for warning in warnings])
        return len(warnings)

    printed, count = read(opened, "data", visit=accept_all)
    assert count >= printed.count("warning:") >= 4
    printed, warnings = read(opened, "data", "--save", "shop", visit=list_warnings)
    assert warnings == []
    assert "warning:" not in printed
    assert f"{count} warnings, which Edit model lists" in printed
    (data / "may.tar.gz").write_bytes(b"packed")
    with run_saved(folder / "shop") as client:
        (returned,) = list_warnings(client)
    assert returned.startswith("april.tar.gz, may.tar.gz may hold data")
    assert read(opened, "data", visit=list_warnings)[1] == [returned]

    file = folder / "shop" / "application.yml"
    file.write_text(file.read_text().replace("accepted-warnings:", f"accepted-warnings:\n    - {json.dumps(returned)}"))
    with run_saved(folder / "shop") as client:
        assert list_warnings(client) == []


def test_warnings_reveal_nothing_to_users_who_may_not_read_the_rows(folder: Path, opened: Open) -> None:
    write_month(folder / "data" / "sales 1.csv", 1)
    write_month(folder / "data" / "sales 2.csv", 1)
    (folder / "data" / "payroll.csv").write_text("name,age\nAda,30\nBo,41\n")
    opened("data", "--save", "shop")
    (folder / "data" / "layoffs.csv").write_text("who\nAda\n")
    with (folder / "shop" / "application.yml").open("a") as file:
        file.write("""
security:
  users:
    boss: {password: a long password, roles: [reader], groups: [all, hr]}
    clerk: {password: a long password, roles: [reader], groups: [all]}
    agent: {password: a long password, roles: [reader], groups: [tea]}
    guest: {password: a long password, roles: [reader]}
  access-rules: [{path: /database/tables/payroll/**, groups: [hr]}]
  cube-rules: [{cube: sales, groups: [all]}, {cube: sales, groups: [tea], where: {product: Tea}}]
""")
    with run_saved(folder / "shop") as client:
        seen = {
            user: client.get("/studio/cubes/sales/warnings", auth=(user, "a long password"))
            for user in ("boss", "clerk", "agent", "guest")
        }
        assert client.get("/studio/cubes/sales/warnings").status_code == 401
    words = ("sales 2.csv", "payroll", "layoffs")
    assert [word in seen["boss"].text for word in words] == [True, True, True]
    assert [word in seen["clerk"].text for word in words] == [True, False, False]
    assert seen["agent"].json() == {"warnings": [], "files": []}
    assert seen["guest"].status_code == 404


def test_the_cube_of_earlier_views_keeps_its_name_and_main_table_after_a_correction(folder: Path, opened: Open) -> None:
    """Release 0.7 chose the returns as the main table, and today's guess is the orders."""
    (folder / "orders.csv").write_text("order_id,amount\n" + "".join(f"{row},{row}.5\n" for row in range(200)))
    (folder / "returns.csv").write_text("order_id,reason\n" + "".join(f"{row % 9},r{row % 2}\n" for row in range(20)))
    key = hashlib.sha256(repr([os.path.realpath(".")]).encode()).hexdigest()[:32]
    views = folder.parent / "state" / "app-framework" / "views" / f"{key}.json"
    views.parent.mkdir(parents=True)
    views.write_text(json.dumps([{"cube": "returns", "name": "Monday", "layout": "#values=returns"}]))
    opened(".", visit=lambda client: correct(client, own={"One": {"formula": "1"}}))
    found = read(opened, ".", visit=lambda client: (find_cube(client), correct(client)["main_table"]))[1]
    assert found == ("returns", "returns")


def test_the_main_table_returns_with_its_files(folder: Path, opened: Open) -> None:
    write_month(folder / "sales.csv", 1)
    (folder / "products.csv").write_text(PRODUCTS)
    opened(".", visit=lambda client: correct(client, own=REVENUE))
    (folder / "sales.csv").unlink()
    opened(".", visit=save_view)
    write_month(folder / "sales.csv", 1)
    assert read(opened, ".", visit=lambda client: query(client, "Revenue"))[1] == [[520]]


def test_a_saved_application_names_a_new_sheet_that_it_does_not_read(folder: Path, opened: Open) -> None:
    def write_workbook(*months: str) -> None:
        with xlsxwriter.Workbook(folder / "books.xlsx") as book:
            for number, month in enumerate(months):
                book.add_worksheet(month).write_column(0, 0, ["amount", number, 10, 20.5, 7])
            book.add_worksheet("Staff").write_column(0, 0, ["age", 30, 41])

    write_workbook("Jan", "Feb")
    opened("books.xlsx", "--save", "shop")
    write_workbook("Jan", "Feb", "Mar")
    with run_saved(folder / "shop") as client:
        unread, *_ = list_warnings(client)
    assert unread.startswith("books.xlsx has sheets with the columns of a table that are not read: Mar.")


def test_a_row_that_looks_like_a_total_stays_a_warning_with_a_database_file(folder: Path, opened: Open) -> None:
    file = folder / "sales.csv"
    rows = "item,amount\n" + "".join(f"i{row},{3 * row + 1}\n" for row in range(30))
    file.write_text(f"{rows}zz,1335\n")
    opened(".", "--save", "shop")

    def count_doubts() -> int:
        with run_saved(folder / "shop") as client:
            return sum("has the sum of the other rows" in text for text in list_warnings(client))

    assert [count_doubts(), count_doubts()] == [1, 1]
    os.utime(file, (0, 0))  # it is parsed again, but has the same rows
    assert count_doubts() == 1
    file.write_text(rows)
    assert [count_doubts(), count_doubts()] == [0, 0]


def test_a_corrected_type_ends_the_warning_that_its_column_is_text(folder: Path, opened: Open) -> None:
    (folder / "sales.csv").write_text("item,amount\n" + "".join(f"i{row},{row or 'open'}\n" for row in range(30)))

    def work(client: httpx.Client) -> list[str]:
        assert "'amount' is text" in list_warnings(client)[0]
        correct(client, types=[{"table": "sales", "column": "amount", "type": "number"}])
        return list_warnings(client)

    (warning,) = read(opened, "sales.csv", visit=work)[1]
    assert "does not fit its corrected type" in warning


def test_warnings_that_the_last_release_has_stored_as_texts_stay_accepted(folder: Path, opened: Open) -> None:
    """Never change these texts. A reworded warning keeps its old text in `other_texts` or `former_parts`."""
    data = folder / "data"
    for name, month, extra in (
        ("1", 1, "note"),
        ("1 (1)", 1, "note"),
        ("2", 2, "remark"),
        ("3", 3, "memo"),
        ("4", 4, ""),
    ):
        write_month(data / f"sales {name}.csv", month, extra)
    (data / "staff.csv").write_text("name,age\n" + "".join(f"n{age},{age}\n" for age in [*range(20, 50), "old"]))
    (data / "april.tar.gz").write_bytes(b"packed")
    texts = (Path(__file__).parent / "golden" / "accepted_warnings_0.9.txt").read_text().splitlines()
    before = read(opened, "data", visit=list_warnings)[1]
    OpenedState(["data"], is_fresh=False).model.update({("accepted_warning", text): True for text in texts})
    after = read(opened, "data", "--save", "shop", visit=list_warnings)[1]
    assert len(before) >= 6
    assert [text for text in after if not text.startswith("No file in the cube covers")] == []
    with run_saved(folder / "shop") as client:
        assert list_warnings(client) == after


def test_an_accepted_warning_stays_away_when_it_is_reworded(
    folder: Path, opened: Open, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_month(folder / "data" / "sales 1.csv", 1)
    write_month(folder / "data" / "sales 2.csv", 1)

    def accept(client: httpx.Client) -> None:
        (warning,) = client.get("/studio/cubes/sales/warnings").json()["warnings"]
        correct(client, acceptWarnings=[warning["id"]])

    opened("data", visit=accept)
    monkeypatch.setattr(overlaps, "_list_files", " & ".join)
    assert read(opened, "data", "--save", "shop", visit=list_warnings)[1] == []
    with run_saved(folder / "shop") as client:
        assert client.get("/studio/cubes/sales/warnings").json()["accepted"][0]["text"].startswith("sales 1.csv & ")


def test_the_doubts_of_a_load_do_not_depend_on_the_log_level(folder: Path, opened: Open) -> None:
    (folder / "sales.csv").write_text("item,amount\n" + "".join(f"i{row},{row}\n" for row in range(1, 21)) + "z,210\n")
    (warning,) = read(opened, "sales.csv", "--logging.level.root=error", visit=list_warnings)[1]
    assert "sum of the other rows" in warning


def test_a_trimmed_column_stays_so_and_ends_its_warning(folder: Path, opened: Open) -> None:
    write_month(folder / "data" / "sales 1.csv", 1)
    write_month(later := folder / "data" / "sales 2.csv", 2)
    later.write_text(later.read_text().replace("Tea", "Tea  "))

    def group(client: httpx.Client) -> tuple[int, list[str]]:
        return len(query(client, "amount", levels=["product"])), list_warnings(client)

    trim = [{"table": "sales", "column": "product", "type": "trimmed_text"}]
    assert "--set 'columns={product: {trim: true}}'" in opened("data", visit=lambda client: correct(client, types=trim))
    for options in ([], ["--fresh", "--set", "columns={product: {trim: true}}"]):
        assert read(opened, "data", *options, "--save", "shop", "--overwrite", visit=group)[1] == (2, [])
        with run_saved(folder / "shop") as client:
            assert group(client) == (2, [])


def test_a_saved_application_is_told_all_names_of_a_column_at_once(folder: Path, opened: Open) -> None:
    def write(month: int, name: str) -> None:
        write_month(file := folder / "data" / f"sales {month}.csv", month)
        file.write_text(file.read_text().replace("product", name))

    write(1, "product")
    write(2, "Pro_duct")
    opened("data", "--save", "shop")
    for month, name in ((3, "item"), (4, "article"), (5, "pro duct"), (6, "I tem")):
        write(month, name)
    with run_saved(folder / "shop") as client:
        found = client.get("/studio/cubes/sales/warnings").json()
    assert found["counted"] == "3 of 6 files counted"
    file = folder / "shop" / "application.yml"
    document = yaml.safe_load(file.read_text())
    document["database"]["tables"]["sales"].update(yaml.safe_load(found["warnings"][0]["text"].split("`")[1]))
    file.write_text(yaml.safe_dump(document, sort_keys=False))
    with run_saved(folder / "shop") as client:
        assert (query(client, "sales", levels=["product"]), list_warnings(client)) == ([["Cola", 60], ["Tea", 60]], [])
