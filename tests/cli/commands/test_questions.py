"""Opened files have no figures while rows may be repeated or left out. Each choice gives the total that it promises."""

from __future__ import annotations

import ast
import re
import shlex
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import httpx
import pandas as pd
import pytest
import yaml

from app_framework import open_cube
from app_framework.cli.opened_state import OpenedState
from app_framework.database import Database, Table
from app_framework.database.errors import OpenQuestionError
from app_framework.errors import UserError
from app_framework.inference.files.data_files import open_tables
from app_framework.inference.opened.questions import OPTIONS
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import ContextRunner
from tests.cli.commands.opened_files import correct, list_options, opened as opened, query, read, refuse, run_saved
from tests.cli.conftest import Af
from tests.studio.shop import AUTO

Open = Callable[..., str]
COPY = "sales-01 (1).csv"
TOTAL = 2 * sum(range(1, 29)) + 28 * 300
"""The amount of January and February."""


def make_month(month: int) -> pd.DataFrame:
    days = pd.date_range(f"2024-{month:02}-01", periods=28)
    return pd.DataFrame({"day": days, "region": ["north", "south"] * 14, "amount": days.day + 100 * month})


def export(name: str, rows: pd.DataFrame, **options: Any) -> None:
    path = Path("sales", name)
    path.parent.mkdir(parents=True, exist_ok=True)
    if path.suffix == ".parquet":
        rows.to_parquet(path)
    else:
        rows.to_csv(path, index=False, **options)


@pytest.fixture
def months(folder: Path) -> Path:
    for month in (1, 2):
        export(f"sales-{month:02}.csv", make_month(month))
    return folder / "sales"


def add_up(client: httpx.Client) -> Any:
    return query(client, "amount")[0][0]


def accept_in_application(questions: str) -> None:
    file = Path("shop/application.yml")
    document = yaml.safe_load(file.read_text())
    document["opened"]["accepted-warnings"] = re.findall("accepted-warnings`: (.*)", questions)
    file.write_text(yaml.safe_dump(document, sort_keys=False))


def visit_shop(visit: Callable[[httpx.Client], Any]) -> Any:
    with run_saved(Path("shop").absolute()) as client:
        return visit(client)


@pytest.mark.promise
def test_a_question_stops_a_cube_and_names_no_file_to_a_restricted_reader() -> None:
    definition = CubeDefinition.of("sales", base="sales", dimensions={"Shop": ["shop"]}, measures={"n": {"count": "*"}})
    with Database.open(tables=[Table("sales", columns={"shop": "varchar"})]) as database:
        cube = Cube.of(definition, database)
        database.sources.set_questions({"sales": "Is secret.csv a copy?"})
        with pytest.raises(OpenQuestionError, match=r"secret\.csv"):
            cube.query_sync(CubeQuery(["n"]))
        with pytest.raises(OpenQuestionError, match="until an administrator answers"):
            cube.readable(ReadablePart(({"shop": ["a"]},))).query_sync(CubeQuery(["n"]))
        database.sources.set_questions({})
        assert [*cube.query_sync(CubeQuery(["n"])).rows] == [(0,)]


@pytest.mark.slow
def test_a_copy_stops_every_interface_with_the_text_of_the_terminal(opened: Open, months: Path) -> None:
    export(COPY, make_month(1))

    def visit(client: httpx.Client) -> str:
        text = refuse(client)
        body = {"measures": ["amount"]}
        call = {"name": "query_cube", "arguments": {"cube": "sales", **body}}
        responses = [
            client.post("/cubes/sales/query", json=body, headers={"Accept": "text/csv"}),
            client.post("/cubes/sales/query", json=body, headers={"Accept": "application/vnd.apache.arrow.stream"}),
            client.post("/cubes/sales/query", json={**body, "unavailable": "partial"}),
            client.post("/cubes/sales/drillthrough", json={}),
            client.post("/cubes/query", json=[{"cube": "sales", **body}]),
            client.post("/mcp", json={"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call}),
            client.get("/studio/cubes/sales"),
            client.get("/studio/cubes/sales/overview"),
        ]
        assert [response.text[:300] for response in responses if "share 28 rows" not in response.text] == []
        return text

    printed, text = read(opened, "sales", visit=visit)
    assert text in printed
    assert "warning:" not in printed
    choices = [*list_options(text, "--skip"), *list_options(text, "--accept"), ["--set", "allow-duplicate-files=true"]]
    totals = [read(opened, "sales", *options, visit=add_up)[1] for options in choices]
    assert totals == [TOTAL, TOTAL, *[TOTAL + make_month(1).amount.sum()] * 2]


@pytest.mark.slow
def test_open_cube_is_refused_until_an_argument_answers(months: Path) -> None:
    export(COPY, make_month(1))
    with pytest.raises(UserError, match="share 28 rows") as refused:
        open_cube(months)
    totals = []
    for name, value in re.findall(r"open the files with (\w+)=(.*)", str(refused.value))[1:]:
        with open_cube(months, **{name: ast.literal_eval(value)}) as cube:
            totals += cube.query("amount")["amount"]
    assert totals == [TOTAL, TOTAL + make_month(1).amount.sum()]


@pytest.mark.slow
def test_an_acceptance_covers_only_its_facts_and_is_saved_only_while_they_hold(opened: Open, months: Path) -> None:
    export(COPY, make_month(1).head(5))

    def accept(client: httpx.Client) -> None:
        (question,) = client.get("/studio/cubes/sales/overview?format=json").json()["questions"]
        correct(client, acceptWarnings=[question["id"]])
        assert add_up(client) == TOTAL + 515
        correct(client, restoreWarnings=[question["id"]])
        assert "share 5 rows" in refuse(client), "no cached result may be served"
        correct(client, acceptWarnings=[question["id"]])

    (options,) = list_options(opened("sales", visit=accept), "--accept")
    export(COPY, make_month(1).head(6))
    printed, text = read(opened, "sales", *options, visit=refuse)
    assert "share 6 rows" in text
    assert f"{options[1]} accepts nothing" in printed
    (months / COPY).unlink()
    opened("sales", "--save", "shop")
    export(COPY, make_month(1).head(5))
    questions = visit_shop(refuse)
    assert f"To leave out {COPY}, move it out of the folder" in questions
    accept_in_application(questions)
    assert visit_shop(add_up) == TOTAL + 515


@pytest.mark.slow
@pytest.mark.parametrize(
    "stored",
    [
        "shared-rows-dd704f1c39b5a9ae",
        (
            f"{COPY} and sales-01.csv share 28 rows, which are counted twice. If one file replaces another, move the"
            " old one away, or filter it out by the level File. If exports overlap, delete these rows from all files"
            " but one"
        ),
    ],
    ids=["id", "text"],
)
def test_an_acceptance_of_an_earlier_release_holds(opened: Open, months: Path, stored: str) -> None:
    export(COPY, make_month(1))
    OpenedState(["sales"], is_fresh=False).model.update({("accepted_warning", stored): True})
    assert read(opened, "sales", visit=add_up)[1] == TOTAL + make_month(1).amount.sum()


@pytest.mark.slow
def test_a_skipped_file_stays_out_of_a_saved_application(af: Af, opened: Open, months: Path) -> None:
    export(COPY, make_month(1))
    assert f"{COPY} is not read, as you have chosen" in opened("sales", "--skip", COPY, "--save", "shop")
    export("sales-03.csv", make_month(3))
    assert visit_shop(add_up) == TOTAL + make_month(3).amount.sum()
    assert "'sales-13.csv' is to be skipped, but is not among" in af("open", "sales", "--skip", "sales-13.csv").stderr


@pytest.mark.slow
def test_deleting_the_repeated_rows_answers_the_question(opened: Open, months: Path) -> None:
    export(COPY, make_month(1))

    def visit(client: httpx.Client) -> Any:
        client.post("/database/tables/sales/delete", json={"where": {"file": COPY}}).raise_for_status()
        client.get("/studio/cubes/sales/warnings").raise_for_status()
        return add_up(client)

    assert read(opened, "sales", visit=visit)[1] == TOTAL


@pytest.mark.slow
def test_a_copied_sheet_can_be_left_out(opened: Open, folder: Path) -> None:
    with pd.ExcelWriter("sales.xlsx", engine="xlsxwriter") as book:
        for sheet, month in {"Jan": 1, "Jan (2)": 1, "Feb": 2}.items():
            make_month(month).to_excel(book, sheet_name=sheet, index=False)
    options = list_options(opened("sales.xlsx", "--set", "sheet=*"), "--set")[-1]
    assert read(opened, "sales.xlsx", "--set", "sheet=*", *options, visit=add_up)[1] == TOTAL


def pack_march() -> None:
    with zipfile.ZipFile("sales/download.zip", "w") as archive:
        archive.writestr("sales-03.csv", make_month(3).to_csv(index=False))


LEFT_OUT: dict[str, Callable[[], object]] = {
    "sales-03.xml": lambda: export("sales-03.xml", make_month(3)),
    "download.zip": pack_march,
    "sales-03.parquet": lambda: export("sales-03.parquet", make_month(3)),
    "sales-03.csv": lambda: export("late/sales-03.csv", make_month(3)),
    "sales-04.csv": lambda: export("sales-04.csv", make_month(3).rename(columns={"amount": "net"})),
    "sales-05.csv": lambda: export("sales-05.csv", make_month(3).rename(columns=lambda name: f"{name[::-1]}x")),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", LEFT_OUT)
def test_a_file_of_the_series_that_is_left_out_is_a_question(opened: Open, months: Path, name: str) -> None:
    LEFT_OUT[name]()

    def visit(client: httpx.Client) -> Any:
        text = refuse(client)
        assert name in text
        correct(client, acceptWarnings=[key for _, key in list_options(text, "--accept")])
        return add_up(client)

    assert read(opened, "sales", visit=visit)[1] == TOTAL


@pytest.mark.slow
def test_each_answer_about_a_row_that_may_be_a_total_gives_its_total(opened: Open, folder: Path) -> None:
    Path("sales.csv").write_text(
        "item,amount\n" + "".join(f"i{row},{3 * row + 1}\n" for row in range(30)) + "zz,1335\n"
    )
    text = read(opened, "sales.csv", visit=refuse)[1]
    answers = [shlex.split(found[0]) for found in OPTIONS.finditer(text)]
    assert {read(opened, "sales.csv", *answer, visit=add_up)[1] for answer in answers} == {1335, 2 * 1335}


@pytest.mark.slow
def test_a_doubt_about_a_column_names_the_option_and_the_argument_for_its_table(months: Path) -> None:
    export("sales-03.csv", make_month(3).assign(amount=["#REF!", *[1] * 27]))
    export("regions.csv", pd.DataFrame({"region": ["north", "south"], "manager": ["Ada", "Bo"]}))
    with pytest.raises(UserError, match="#REF!") as refused:
        open_cube(months)
    settings = ast.literal_eval(re.findall(r"settings=(\[.*?\]'\]|\[.*?\])", str(refused.value))[0])
    assert settings[0].startswith("sales-01.csv:")
    with open_cube(months, settings=settings) as cube:
        assert [*cube.query("amount")] == [(TOTAL + 27,)]


@pytest.mark.slow
def test_other_unread_files_only_warn(opened: Open, months: Path) -> None:
    (months / "photos.7z").write_bytes(b"7z")
    export("staff.csv", pd.DataFrame({"who": ["Ada", "Bo"]}))
    export("old/notes.csv", make_month(3))
    export("sales-01.parquet", make_month(1))
    printed, total = read(opened, "sales", visit=add_up)
    assert total == TOTAL
    assert all(name in printed for name in ("photos.7z", "staff.csv", "notes.csv", "sales-01.parquet"))


@pytest.mark.slow
@pytest.mark.parametrize("suffix", ["csv", "parquet"])
def test_a_series_may_gain_a_column_but_not_lose_one(opened: Open, folder: Path, suffix: str) -> None:
    export(f"sales Dec 2023.{suffix}", make_month(1))
    export(f"sales Feb 2024.{suffix}", make_month(2).assign(tip=[0.5, 1.5] * 14))
    assert read(opened, "sales", "--save", "shop", visit=lambda client: query(client, "amount", "tip"))[1] == [
        [TOTAL, 28]
    ]
    assert visit_shop(add_up) == TOTAL
    export(f"sales Mar 2024.{suffix}", make_month(3).assign(tip=1.5).drop(columns="amount"))
    assert f"sales Mar 2024.{suffix} lacks columns" in visit_shop(refuse)
    (options,) = list_options(opened("sales"), "--accept")
    for answer in (options, ["--set", "allow-missing-columns=true"]):
        assert read(opened, "sales", *answer, visit=add_up)[1] == TOTAL


@pytest.mark.slow
def test_a_reader_who_may_not_read_the_table_learns_no_file(opened: Open, months: Path) -> None:
    opened("sales", "--save", "shop")
    export(COPY, make_month(1))
    password = "a long password"
    users = {role: {"password": password, "roles": [role]} for role in ("admin", "reader")}
    rules = [{"path": "/database/tables/sales/**", "role": "admin"}]
    settings = {"server.port": 0, "security.users": users, "security.access-rules": rules}
    with ContextRunner(AUTO).directory(Path("shop").absolute()).properties(settings).run() as context:
        for role in users:
            with httpx.Client(base_url=context.addresses["http"], auth=(role, password), timeout=60) as client:
                texts = [refuse(client), client.get("/studio/cubes/sales/overview").text]
            assert all("no figures until" in text for text in texts)
            assert [COPY in text for text in texts] == [False, role == "admin"]


@pytest.mark.parametrize(("delimiter", "encoding"), [("\t", "utf-8"), (";", "utf-8"), (",", "utf-8"), ("\t", "utf-16")])
def test_tables_in_txt_files_are_read_and_notes_are_not(months: Path, delimiter: str, encoding: str) -> None:
    export("sales-03.txt", make_month(3), sep=delimiter, encoding=encoding)
    export("sales-02.txt", make_month(2), sep=delimiter)  # the original of a file that is read
    (months / "README.txt").write_text("Sales, by month\nAsk Ada, or Bo\n\nNet; rounded\n")
    files = open_tables(["sales"], []).files
    assert files.list_files() == {"sales": ["sales-01.csv", "sales-02.csv", "sales-03.txt"]}
    assert files.warnings == []


@pytest.mark.slow
def test_a_folder_of_txt_files_is_opened_and_saved(opened: Open, folder: Path) -> None:
    for month in (1, 2):
        export(f"sales-{month:02}.txt", make_month(month), sep="\t")
    assert read(opened, "sales", "--save", "shop", visit=add_up)[1] == TOTAL
    export("sales-03.txt", make_month(3), sep="\t")
    assert visit_shop(add_up) == TOTAL + make_month(3).amount.sum()


@pytest.mark.slow
def test_an_application_is_not_saved_in_a_file(af: Af, opened: Open, months: Path) -> None:
    def visit(client: httpx.Client) -> Any:
        return client.post("/studio/cubes/sales/application", json={"folder": "sales/sales-01.csv"})

    response = read(opened, "sales", visit=visit)[1]
    assert (response.status_code, "sales-01.csv is a file" in response.text) == (400, True)


@pytest.mark.slow
def test_a_copy_of_a_joined_file_is_named_with_a_repeated_key(af: Af, opened: Open, months: Path) -> None:
    regions = pd.DataFrame({"region": ["north", "south"], "manager": ["Ada", "Bo"]})
    export("regions.csv", regions)
    opened("sales", "--save", "shop")
    export("regions (1).csv", regions)
    done = af("run", "--config", "shop/application.yml", "--server.port=0")
    assert all(text in done.stderr for text in ("regions (1).csv", "regions.csv", "north")), done.output
