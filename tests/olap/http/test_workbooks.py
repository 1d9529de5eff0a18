"""Results as workbooks: what a spreadsheet program reads from them."""

from __future__ import annotations

import asyncio
import io
import re
import tempfile
import threading
import zipfile
from collections.abc import Iterator
from datetime import date, datetime, time
from pathlib import Path

import pytest
import python_calamine as calamine

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap import CellSet
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.olap.cellset import CellColumn
from app_framework.olap.http import workbook
from app_framework.olap.http.workbook import XLSX, workbook_of, write_in_thread
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from app_framework.web.errors import NotInWorkbookError

pytestmark = pytest.mark.slow

MODEL = """
database:
  tables:
    sales:
      source: {csv: sales.csv}
      columns: {day: date, word: varchar, n: bigint, price: "decimal(34,2)", at: timestamp, z: timestamptz, ok: boolean}
schemas:
  Shop:
    base: sales
    cubes:
      "sales: [all]":
        dimensions: {Day: {levels: {day: {column: day, format: "%d.%m.%Y"}}}, Word: [word]}
        measures:
          n: {sum: n}
          price: {sum: price, format: "#,##0.00 EUR"}
          part: {share: n, format: "0.0%"}
          third: {avg: n}
          at: {max: at}
          z: {max: z}
          ok: {max: ok}
"""
ROWS = """day,word,n,price,at,z,ok
2024-02-29,=1+1,1,1234.50,2024-02-29 12:30:00,2024-02-29 12:30:00+00,true
1899-12-31,007,123456789012345,0.10,2024-01-01 00:00:00.001,1980-01-01 00:00:00+00,false
2024-03-01,,1234567890123456,12345678901234567.89,2024-01-01 00:00:00.000001,,
2024-03-02,http://x.example,9000000000000000000,1000000000000000000000000000000.01,,,
"""


@pytest.fixture(scope="module")
def client(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Client]:
    folder: Path = tmp_path_factory.mktemp("shop")
    (folder / "sales.csv").write_text(ROWS)
    (folder / "application.yml").write_text(MODEL)
    auto = [WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration]
    with (
        ContextRunner(auto).directory(folder).properties({"server.enabled": False}).run() as context,
        Client(context) as client,
    ):
        yield client


def sheet(content: bytes, name: str | int = 0) -> list[list[object]]:
    book = calamine.load_workbook(io.BytesIO(content))
    chosen = (
        book.get_sheet_by_name(name, load_merged_cells=False)
        if isinstance(name, str)
        else book.get_sheet_by_index(name, load_merged_cells=False)
    )
    return chosen.to_python()


def part(content: bytes, path: str) -> str:
    with zipfile.ZipFile(io.BytesIO(content)) as archive:
        return archive.read(path).decode()


URL = "/cubes/sales%3A%20%5Ball%5D/query"
QUERY = "?measures=n,price,part,at,z,ok&levels=day,word&totals=grand&format=xlsx"


def test_every_value_arrives_as_what_it_is(client: Client) -> None:
    """Texts are no formulas or links, and numbers that Excel would round are texts."""
    answer = client.get(URL + QUERY)
    assert (answer.status_code, answer.headers["content-type"]) == (200, XLSX), answer.text
    assert answer.headers["content-disposition"] == "attachment; filename*=UTF-8''sales%3A%20%5Ball%5D.xlsx"
    head, *rows = sheet(answer.content)
    assert head == ["day", "word", "n", "price", "part", "at", "z", "ok"]
    by_word = {row[1]: row for row in rows}
    noon = datetime(2024, 2, 29, 12, 30)  # noqa: DTZ001 - spreadsheets have no time zones
    assert by_word["=1+1"][:4] == [date(2024, 2, 29), "=1+1", 1.0, 1234.5]
    assert by_word["=1+1"][5:] == [noon, noon, True]
    assert by_word["007"][:4] == ["1899-12-31", "007", 123456789012345.0, 0.1]
    assert by_word["N/A"][2:4] == ["1234567890123456", "12345678901234567.89"]
    assert by_word["N/A"][5] == "2024-01-01T00:00:00.000001"
    assert by_word["http://x.example"][2:4] == [9e18, "1000000000000000000000000000000.01"]
    assert by_word["http://x.example"][5] == ""
    assert rows[-1][:2] == ["(all)", "(all)"]
    assert "<f>" not in part(answer.content, "xl/worksheets/sheet1.xml")
    assert "hyperlink" not in part(answer.content, "xl/worksheets/sheet1.xml")


def test_formats_come_from_the_model_and_totals_are_bold(client: Client) -> None:
    content = client.get(URL + QUERY).content
    styles = part(content, "xl/styles.xml")
    for pattern in (r"dd\.mm\.yyyy", r"#,##0.00\ \E\U\R", "0.0%"):
        assert f'formatCode="{pattern}"' in styles
    assert 'numFmtId="1"' in styles, "integers are shown with all digits"
    bold = {i for i, each in enumerate(re.findall("<xf [^>]*>", styles.split("<cellXfs")[1])) if 'fontId="1"' in each}
    lines = re.findall("<row .*?</row>", part(content, "xl/worksheets/sheet1.xml"))
    are_bold = [{int(style) in bold for style in re.findall(' s="([0-9]+)"', line)} for line in lines]
    assert are_bold == [{True}, {False}, {False}, {False}, {False}, {True}]


def test_accept_chooses_a_workbook_and_equal_responses_have_equal_bytes(client: Client) -> None:
    query = {"measures": ["n"], "levels": ["word"]}
    first = client.post(URL, json=query, headers={"Accept": XLSX})
    assert (first.status_code, first.headers["content-type"]) == (200, XLSX)
    assert sheet(first.content, "about")[0] == ["cube", "sales: [all]"]
    again = client.post(URL, json={**query, "timeout": "20s"}, headers={"Accept": XLSX, "If-None-Match": "x"})
    assert again.content == first.content
    not_changed = client.post(URL, json=query, headers={"Accept": XLSX, "If-None-Match": first.headers["etag"]})
    assert not_changed.status_code == 304
    assert client.post(URL, json=query, headers={"Accept": "*/*"}).headers["content-type"] == "application/json"


def test_the_rows_of_a_cell_come_as_a_workbook(client: Client) -> None:
    """Each value is what it is in the table, and the second sheet shows how many rows the cell counts."""
    address = URL.replace("query", "drillthrough")
    answer = client.post(address, json={"coordinates": {}, "limit": 3}, headers={"Accept": XLSX})
    assert (answer.status_code, answer.headers["content-type"], answer.headers["x-count"]) == (200, XLSX, "4")
    assert answer.headers["content-disposition"].endswith("sales%3A%20%5Ball%5D%20rows.xlsx")
    head, *rows = sheet(answer.content)
    assert head == ["day", "word", "n", "price", "at", "z", "ok"]
    assert len(rows) == 3
    assert {row[1]: row[2] for row in rows}["=1+1"] == 1.0
    assert sheet(answer.content, "about")[-2:] == [["rows of the cell", "4"], ["rows here", "3"]]


def test_a_partial_result_says_so_in_its_workbook() -> None:
    cells = CellSet(
        "world",
        [CellColumn("shop", "level", "string"), CellColumn("n", "measure", "int64")],
        rows=[("N", 1)],
        partial=True,
        missing=[{"node": "b", "members": {"shop": ["S", None]}}],
        versions={"a": 3},
    )
    content = workbook_of(cells)
    assert calamine.load_workbook(io.BytesIO(content)).sheet_names == ["PARTIAL world", "about"]
    assert sheet(content, "about") == [["cube", "world"], ["version of a", "3"], ["missing: b", "shop S, "]]


def test_what_no_worksheet_can_hold_is_refused(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    columns = [CellColumn("word", "level", "string"), CellColumn("t", "measure", "time")]
    with pytest.raises(NotInWorkbookError, match="has 40,000 characters, a cell at most 32,767"):
        workbook_of(CellSet("c", columns, rows=[("x" * 40_000, time(1))]))
    with pytest.raises(NotInWorkbookError, match="has 32,768 characters"):  # as Excel counts them
        workbook_of(CellSet("c", columns, rows=[("😀" * 16_384, time(1))]))
    assert sheet(workbook_of(CellSet("😀" * 20, columns, rows=[])), "😀" * 15) == [["word", "t"]]
    monkeypatch.setattr(workbook, "ROWS_MAX", 2)
    refused = client.get(URL + "?measures=n&levels=word,day&format=xlsx&offset=1")
    assert (refused.status_code, refused.json()["code"]) == (413, "TOO_LARGE")
    assert "Filter it, or choose CSV" in refused.json()["detail"]
    rows = client.post(URL.replace("query", "drillthrough"), json={"coordinates": {}}, headers={"Accept": XLSX})
    assert (rows.status_code, rows.json()["code"]) == (413, "TOO_LARGE")


@pytest.mark.promise
def test_a_workbook_stops_when_its_request_ends(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    written: list[object] = []
    has_begun, has_ended = threading.Event(), threading.Event()

    def write_slowly(_: object, line: int, *__: object, bold: bool) -> None:
        written.append(line)
        has_begun.set()
        assert has_ended.wait(30)

    async def leave() -> None:
        cells = CellSet("c", [CellColumn("n", "measure", "int64")], rows=[(n,) for n in range(100)])
        request = asyncio.create_task(write_in_thread(lambda: workbook_of(cells)))
        assert await asyncio.to_thread(has_begun.wait, 30)
        request.cancel()
        await asyncio.wait([request])
        has_ended.set()

    monkeypatch.setattr(workbook._Sheet, "_write_value", write_slowly)
    asyncio.run(leave())  # which waits for the thread
    assert (written, [*tmp_path.iterdir()]) == ([1], [])
