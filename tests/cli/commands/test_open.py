"""`af open`: files become a pivot table, without a configuration."""

from __future__ import annotations

import contextlib
import json
import signal
import socket
import urllib.request
from collections.abc import Callable
from http.server import SimpleHTTPRequestHandler
from pathlib import Path
from typing import Any

import httpx
import pytest
import xlsxwriter
import yaml

from app_framework.testing import ContextRunner
from tests.cli.commands.opened_files import opened as opened
from tests.cli.commands.running_node import DEADLINE_S, node
from tests.cli.conftest import Af
from tests.files.file_servers import serving

SALES = "day;city;amount\n" + "".join(
    f"{1 + day % 28:02}.{1 + day % 12:02}.{2019 + day % 4};{('Köln', 'Ulm')[day % 2]};{day}.000,50\n"
    for day in range(1, 400)
)


def read(url: str) -> Any:
    with urllib.request.urlopen(url, timeout=DEADLINE_S) as answer:
        return json.load(answer)


@pytest.mark.processes
def test_a_file_opens_with_a_first_view(
    folder: Path, environ: Callable[..., dict[str, str]], installed: Callable[..., Path]
) -> None:
    """Another process has the usual port. Ctrl+C ends the node, and only the saved application is left."""
    (folder / "sales.csv").write_text(SALES, encoding="utf-8")
    (folder / "application.yml").write_text("this is: [no configuration of ours")
    server = environ("server")
    with socket.socket() as taken:
        with contextlib.suppress(OSError):  # then another process has it
            taken.bind(("127.0.0.1", 8080))
            taken.listen()
        line = ("sales.csv", "--save", "my shop", "--no-browser")
        with node(folder, server, *line, command="open") as (process, facts):
            page = read(f"{facts['http']}/studio/cubes/sales?format=json")
            process.send_signal(signal.SIGINT)
            told, warned = process.communicate(timeout=DEADLINE_S)
    assert page["first"] == {"rows": ["day_year"], "values": ["amount", "sales"]}
    assert process.returncode == 0
    assert warned == ""
    assert told.splitlines() == [
        "sales: 399 rows, 3 columns",
        "levels    Day (year, quarter, month, day), Day weekday, City",
        "measures  Amount, Rows",
        "",
        "Saved as my shop/application.yml. Start it with: cd 'my shop' && af run",
        "",
        f"  {facts['http']}/studio/cubes/sales/overview",
        "",
        "Press Ctrl+C to stop.",
    ]
    assert not facts["http"].endswith(":8080")
    assert {file.name for file in folder.iterdir()} == {"sales.csv", "application.yml", "my shop"}
    installed("server", "test")
    saved = ContextRunner().installed().directory(folder / "my shop").properties({"server.port": 0})
    with saved.run() as context:
        assert read(f"{context.addresses['http']}/studio/cubes/sales?format=json")["first"] == page["first"]


@pytest.mark.processes
def test_a_saved_view_is_there_when_the_file_is_opened_again(
    folder: Path, environ: Callable[..., dict[str, str]], tmp_path_factory: pytest.TempPathFactory
) -> None:
    """Also by another spelling of its path, and in the application that is saved then."""
    (folder / "sales.csv").write_text(SALES, encoding="utf-8")
    server = environ("server") | {"XDG_STATE_HOME": str(tmp_path_factory.mktemp("state"))}
    view = {"cube": "sales", "name": "By city", "layout": "#rows=city&values=amount"}
    with node(folder, server, "sales.csv", "--no-browser", "--port", "0", command="open") as (_, facts):
        httpx.post(f"{facts['http']}/studio/views/file", json=view, timeout=DEADLINE_S).raise_for_status()
    (folder / "ready.json").unlink()
    line = (str(folder / "sales.csv"), "--no-browser", "--port", "0", "--save", "shop")
    with node(folder, server, *line, command="open") as (process, facts):
        assert read(f"{facts['http']}/studio/views/file") == [view]
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=DEADLINE_S)
    assert json.loads((folder / "shop" / "views.json").read_text()) == [view]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("file", "content", "expected"),
    [
        ("sales.csv", None, "there is no file sales.csv. Did you mean sale.csv"),
        ("data", None, "data: the folder has no files that can be read"),
        ("data/*.csv", None, "no file matches data/*.csv"),
        ("empty.csv", b"", "empty.csv: the file has no rows"),
        ("image.csv", bytes(range(256)) * 9, "image.csv: it is not text"),
        ("latin.csv", "größe\n1\n".encode("cp1252"), "--set encoding=windows-1252"),
        (
            "dates.csv",
            b"day,x\n01/02/2024,1\n02/03/2024,2\n",
            "--set date-format=%d/%m/%Y or --set date-format=%m/%d/%Y",
        ),
        ("ragged.csv", b"a,b\n1,2\n1,2,3\n", "ragged.csv, line 3: it has 3 values, the header 2"),
        ("old.arrow", b"ARROW1", "Arrow files cannot be used as table sources"),
    ],
)
def test_files_that_cannot_be_read_are_reported_in_a_sentence(
    af: Af, installed: Callable[..., Path], folder: Path, file: str, content: bytes | None, expected: str
) -> None:
    installed("server")
    (folder / "data").mkdir()
    (folder / "data" / "readme.txt").write_text("nothing")
    (folder / "sale.csv").write_text(SALES)
    if content is not None:
        (folder / file).write_bytes(content)
    result = af("open", file, "--no-browser", "--port", "0")
    assert result.exit_code == 1
    said = " ".join(result.stderr.split())
    assert expected in said
    assert "Traceback" not in said
    assert "application.yml" not in said


def test_a_text_among_numbers_is_reported(folder: Path, opened: Callable[..., str]) -> None:
    """Otherwise nobody would know why the amounts cannot be added up. NaN is a missing value."""
    fees = "\n".join(["city,amount,fee", *(f"Ulm,{row}.5,{row}" for row in range(20)), "Hof,about 7,NaN"])
    (folder / "fees.csv").write_text(fees)
    told = opened("fees.csv")
    assert "column 'amount' is text because of 'about 7'; the others are numbers" in told
    assert "Use --set 'null-words=[about 7]'" in told
    assert "measures  Fee, Rows" in told


@pytest.mark.slow
def test_numbers_with_exponents_get_a_type_and_codes_do_not(folder: Path, opened: Callable[..., str]) -> None:
    (folder / "milk.csv").write_text(
        "year,amount,units,lot,seat,farm_id,own\n"
        "1999,668e6,NA,12E3,007,1e5,1e3\n2e3,3.5,9007199254740993,1234,1e3,99999,2\n2001,1.5e7,-3e3,5678,12,7,3\n"
    )
    told = opened("milk.csv", "--save", "app", "--set", "columns.own=text")
    saved = yaml.safe_load((folder / "app" / "application.yml").read_text())["database"]["tables"]["milk"]
    assert saved["columns"] == {
        "own": "text",
        "year": "int64",
        "amount": "double",
        "units": "int64",
        "farm_id": "int64",
    }
    assert "measures  Amount, Rows" in told
    assert "'amount' is text" not in told
    assert told.count("'lot' is text because '12E3' may be a code") == 1


@pytest.mark.slow
def test_an_address_opens_and_a_file_that_changes_meanwhile_is_named(folder: Path, opened: Callable[..., str]) -> None:
    """The file gets another row while the node fetches the address."""
    sales = folder / "sales.csv"
    sales.write_text(SALES, encoding="utf-8")

    class Prices(SimpleHTTPRequestHandler):
        def do_GET(self) -> None:
            with sales.open("a") as more:
                more.write("01.01.2024;Ulm;1,00\n")
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"city;price\nUlm;1\nHof;2\n")

        do_HEAD = do_GET

        def log_message(self, format: str, *args: object) -> None:  # noqa: A002
            """Write no log."""

    with serving(Prices) as url:
        told = opened("sales.csv", f"{url}/prices.csv")
    assert "prices: 2 rows, 2 columns" in told
    assert "sales.csv changed while it was read. Open it again to see all of it." in told


@pytest.mark.slow
def test_the_other_sheets_of_a_workbook_are_named(folder: Path, opened: Callable[..., str]) -> None:
    with xlsxwriter.Workbook(folder / "year.xlsx") as book:
        for month in ("January", "February", "March"):
            book.add_worksheet(month).write_column(0, 0, [f"{month} city", *(["Ulm", "Hof"] * 9)])
    told = opened("year.xlsx", "--set", "sheet=February")
    assert "February city" in told
    assert "February of year.xlsx; others with --set sheet=NAME: January, March" in " ".join(told.split())


@pytest.mark.processes
def test_an_application_is_replaced_only_on_request(af: Af, folder: Path) -> None:
    (folder / "sales.csv").write_text(SALES)
    (folder / "application.yml").write_text("app: {name: mine}")
    result = af("open", "sales.csv", "--save", ".")
    assert "already has an application" in result.stderr
    assert "--overwrite" in result.stderr


@pytest.mark.processes
def test_a_table_with_a_tree_opens(folder: Path, environ: Callable[..., dict[str, str]]) -> None:
    staff = "".join(f"{each},Clerk {each},{each // 2 or ''}\n" for each in range(1, 8))
    (folder / "employees.csv").write_text(f"employee_id,name,manager_id\n{staff}")
    (folder / "sales.csv").write_text("employee_id,amount\n" + "".join(f"{1 + n % 7},{n}.5\n" for n in range(60)))
    line = ("sales.csv", "employees.csv", "--no-browser", "--port", "0")
    with node(folder, environ("server"), *line, command="open") as (process, facts):
        assert read(f"{facts['http']}/cubes/sales/query?measures=amount")["rows"] == [[1800]]
        process.send_signal(signal.SIGINT)
        assert "(a tree of 3 levels)" in process.communicate(timeout=DEADLINE_S)[0]
