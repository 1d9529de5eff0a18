"""One table as people, Windows and spreadsheets save it: every file gives the same rows, whichever way it comes in."""

from __future__ import annotations

import csv
import gzip
import io
import json
import tempfile
import threading
import zipfile
from collections.abc import Callable, Iterator
from compression import zstd
from datetime import date
from decimal import Decimal
from pathlib import Path
from xml.sax.saxutils import escape

import pytest
import xlsxwriter

from app_framework.database import Condition, Database, Delete, InvalidRowsError, Source, Table
from app_framework.database.commits import small_file
from app_framework.database.engine.duckdb import Engine
from app_framework.files.formats import format_of
from app_framework.files.parsing.spreadsheet import write_sheet
from app_framework.files.settings import RECOGNISED, FileSettings
from tests.examples import sample

pytestmark = pytest.mark.slow

Sale = tuple[int, str, Decimal, date, str, bool, str | None]
SALES: list[Sale] = [
    (1, "Graz", Decimal("12.50"), date(2024, 12, 31), "04007", True, 'a "quoted" word'),
    (2, "Wien, Neubau", Decimal("1234.25"), date(2024, 1, 5), "10115", False, None),
    (3, "Zürich; Altstadt", Decimal("0.75"), date(2024, 2, 29), "00099", True, "two\nlines"),
]
HEADER = ["id", "city", "price", "day", "code", "paid", "note"]
NAMESPACES = ("office", "table", "text")
COLUMNS = {"id": "bigint", "price": "decimal(9,2)"}


def text(
    delimiter: str = ",",
    decimal: str = ".",
    day: str = "%Y-%m-%d",
    end: str = "\n",
    *,
    quoting: int = csv.QUOTE_MINIMAL,
    thousands: str = "",
) -> str:
    """Return the table as CSV."""
    written = io.StringIO()
    writer = csv.writer(written, delimiter=delimiter, lineterminator=end, quoting=quoting)  # type: ignore[arg-type]
    writer.writerow(HEADER)
    for number, city, price, sold, code, paid, note in SALES:
        shown = f"{price:,}" if thousands else str(price)
        shown = shown.replace(",", "_").replace(".", decimal).replace("_", thousands)
        writer.writerow([number, city, shown, sold.strftime(day), code, str(paid).lower(), note])
    return written.getvalue()


def padded(content: str) -> str:
    """Return CSV with a separator more at the end of each line."""
    rows = list(csv.reader(io.StringIO(content)))
    written = io.StringIO()
    csv.writer(written, lineterminator="\n").writerows([*row, ""] for row in rows)
    return written.getvalue()


def spreadsheet() -> bytes:
    content = io.BytesIO()
    with xlsxwriter.Workbook(content, {"in_memory": True, "default_date_format": "dd.mm.yyyy"}) as book:
        sheet = book.add_worksheet("Sales")
        sheet.write_row(0, 0, HEADER)
        for place, (number, city, price, sold, *rest) in enumerate(SALES, 1):
            sheet.write_row(place, 0, [number, city, float(price)])
            sheet.write_datetime(place, 3, sold)  # type: ignore[arg-type]
            sheet.write_string(place, 4, str(rest[0]))
            sheet.write_row(place, 5, rest[1:])
    return content.getvalue()


def open_document() -> bytes:
    """Return the table as LibreOffice saves it: types and values as attributes, what is shown as text."""

    def cell(value: object) -> str:
        if value is None:
            return "<table:table-cell/>"
        if isinstance(value, bool):
            kind = f'office:value-type="boolean" office:boolean-value="{str(value).lower()}"'
        elif isinstance(value, date):
            kind = f'office:value-type="date" office:date-value="{value}"'
        elif isinstance(value, int | Decimal):
            kind = f'office:value-type="float" office:value="{value}"'
        else:
            kind = 'office:value-type="string"'
        lines = "".join(f"<text:p>{escape(line)}</text:p>" for line in str(value).split("\n"))
        return f"<table:table-cell {kind}>{lines}</table:table-cell>"

    rows = "".join(f"<table:table-row>{''.join(map(cell, row))}</table:table-row>" for row in [HEADER, *SALES])
    spaces = " ".join(f'xmlns:{name}="urn:oasis:names:tc:opendocument:xmlns:{name}:1.0"' for name in NAMESPACES)
    table = f'<table:table table:name="Sales">{rows}</table:table>'
    body = f"<office:body><office:spreadsheet>{table}</office:spreadsheet></office:body>"
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w") as archive:
        archive.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
        manifest = 'xmlns:manifest="urn:oasis:names:tc:opendocument:xmlns:manifest:1.0"'
        archive.writestr("META-INF/manifest.xml", f"<manifest:manifest {manifest}/>")
        archive.writestr("content.xml", f"<office:document-content {spaces}>{body}</office:document-content>")
    return content.getvalue()


def objects() -> list[dict[str, object]]:
    return [dict(zip(HEADER, [*sale[:2], float(sale[2]), str(sale[3]), *sale[4:]], strict=True)) for sale in SALES]


def encoded(encoding: str) -> Callable[[], bytes]:
    return lambda: text().encode(encoding)


FILES: dict[str, tuple[str, Callable[[], str | bytes]]] = {
    "plain": ("a.csv", text),
    "Windows line ends": ("a.csv", lambda: text(end="\r\n")),
    "old Mac line ends": ("a.csv", lambda: text(end="\r", quoting=csv.QUOTE_ALL)),
    "mixed line ends": ("a.csv", lambda: text().replace("\n2,", "\r\n2,")),
    "no last line end": ("a.csv", lambda: text().removesuffix("\n")),
    "blank lines": ("a.csv", lambda: text().replace("\n2,", "\n\n2,") + "\n\n"),
    "a byte-order mark": ("a.csv", encoded("utf-8-sig")),
    "UTF-16": ("a.csv", encoded("utf-16")),
    "Windows-1252": ("a.csv", encoded("cp1252")),
    "a German spreadsheet": ("a.csv", lambda: text(";", ",", "%d.%m.%Y", "\r\n")),
    "a German spreadsheet with thousands": ("a.csv", lambda: text(";", ",", "%d.%m.%Y", "\r\n", thousands=".")),
    "an American spreadsheet": ("a.csv", lambda: text(",", ".", "%m/%d/%Y", "\r\n", thousands=",")),
    "a British spreadsheet": ("a.csv", lambda: text(",", ".", "%d/%m/%Y", "\r\n")),
    "English months": ("a.csv", lambda: text(day="%d-%b-%Y")),
    "tabs": ("a.tsv", lambda: text("\t")),
    "bars": ("a.csv", lambda: text("|")),
    "a line that names the separator": ("a.csv", lambda: "sep=;\r\n" + text(";", ",", end="\r\n")),
    "quotes around everything": ("a.csv", lambda: text(quoting=csv.QUOTE_ALL)),
    "separators at the end": ("a.csv", lambda: padded(text())),
    "titles above the header": ("a.csv", lambda: "Sales of the year\nmade by the till\n\n" + text()),
    "gzip": ("a.csv.gz", lambda: gzip.compress(text().encode())),
    "zstd": ("a.csv.zst", lambda: zstd.compress(text().encode())),
    "a spreadsheet": ("a.xlsx", spreadsheet),
    "a spreadsheet of OpenDocument": ("a.ods", open_document),
    "a list of JSON": ("a.json", lambda: json.dumps(objects())),
    "lines of JSON": ("a.ndjson", lambda: "\n".join(map(json.dumps, objects()))),
    "JSON in an envelope": ("a.json", lambda: json.dumps({"data": {"items": objects()}, "next": None})),
}
SETTINGS = {"Windows-1252": FileSettings(encoding="cp1252"), "JSON in an envelope": FileSettings(path="data.items")}


def saved(name: str, folder: Path) -> tuple[Path, str, FileSettings]:
    file, content = FILES[name]
    made = content()
    (folder / file).write_bytes(made if isinstance(made, bytes) else made.encode())
    return folder / file, {"ndjson": "json"}.get(found := str(format_of(file)), found), SETTINGS.get(name, RECOGNISED)


@pytest.fixture(scope="module")
def loaded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Database]:
    """A database with a table for each file."""
    tables = []
    for name in FILES:
        path, written, settings = saved(name, tmp_path_factory.mktemp("files"))
        source = Source.of(**{written: path}, settings=settings)  # type: ignore[arg-type]
        tables.append(Table(name, source, columns=COLUMNS))
    with Database.open(tables=tables) as database:
        yield database


@pytest.fixture(scope="module")
def empty() -> Iterator[Database]:
    """A database with tables that tests leave empty."""
    types = {"city": "text", "day": "date", "code": "text", "paid": "boolean", "note": "text"}
    items = {"city": "text", "item": "text", "price": "double"}
    tables = [Table("sales", columns=COLUMNS | types), Table("items", columns=items)]
    with Database.open(tables=[*tables, Table("cities", columns={"id": "int", "city": "text"})]) as database:
        yield database


@pytest.mark.parametrize("name", FILES)
def test_a_source_reads_every_file_as_the_same_rows(loaded: Database, name: str) -> None:
    assert loaded.query(f'FROM "{name}" ORDER BY id') == SALES


@pytest.mark.parametrize(
    ("name", "small"), sample(len(FILES) + 5, [*((name, True) for name in FILES), *((name, False) for name in FILES)])
)
def test_an_upload_reads_every_file_as_the_same_rows(
    empty: Database, name: str, small: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also a file that is too large for the quick way of small ones."""
    monkeypatch.setattr(small_file, "BYTES_MAX", 256_000 if small else 0)
    path, written, settings = saved(name, tmp_path)
    with empty.read_file(path, written, "sales", settings) as insert:  # type: ignore[arg-type]
        empty.commit([insert])
    found = empty.query("SELECT id, city, price, day, code, paid, note FROM sales ORDER BY id")
    empty.commit([Delete("sales", Condition("true"))])
    assert found == SALES


@pytest.mark.parametrize(
    "below", ["Total,,30.0\n", "sum,,30.0\n", ",,30.0\n", "made by the till,,\n", "\nmade by,the till,\n"]
)
@pytest.mark.parametrize("small", [True, False])
def test_an_upload_never_takes_what_stands_below_its_table(
    empty: Database, below: str, small: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(small_file, "BYTES_MAX", 256_000 if small else 0)
    (tmp_path / "a.csv").write_text(f"city,item,price\nGraz,tea,10.0\nWien,cup,20.0\n{below}")
    with (
        pytest.raises(InvalidRowsError, match="skip-last-rows"),
        empty.read_file(tmp_path / "a.csv", "csv", "items"),
    ):
        pass


@pytest.mark.parametrize("sign", ["\u2028", "\x0b", "\x85", "\x1e", " ", "'"])
def test_only_line_ends_end_a_line(empty: Database, sign: str, tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text(f"id,city\n1,Bad{sign}Ischl\n", encoding="utf-8")
    with empty.read_file(tmp_path / "a.csv", "csv", "cities") as insert:
        empty.commit([insert])
    found = empty.query("FROM cities")
    empty.commit([Delete("cities", Condition("true"))])
    assert found == [(1, f"Bad{sign}Ischl")]


@pytest.mark.parametrize(
    ("cells", "expected"),
    [
        ("D5:F7", [["id", "city", ""], [1.0, "Graz", ""], [2.0, "Wien", ""]]),
        ("D6:D7", [[1.0], [2.0]]),
        ("C5:D6", [["", "id"], ["", 1.0]]),
        ("A1:B5", [["", ""]] * 5),
    ],
)
def test_a_range_means_the_cells_of_the_sheet(cells: str, expected: list[list[object]], tmp_path: Path) -> None:
    """Also in a sheet whose first rows and columns are empty."""
    with xlsxwriter.Workbook(tmp_path / "a.xlsx") as book:
        sheet = book.add_worksheet()
        for place, row in enumerate([["id", "city"], [1, "Graz"], [2, "Wien"]], 4):
            sheet.write_row(place, 3, row)
    write_sheet(tmp_path / "a.xlsx", tmp_path / "a.csv", cells=cells)
    with (tmp_path / "a.csv").open(newline="") as file:
        width = len(expected[0])
        found = [[*row, *[""] * (width - len(row))] for row in csv.reader(file)]
    assert found == [[str(int(cell)) if isinstance(cell, float) else cell for cell in row] for row in expected]


def test_a_reader_that_opens_during_the_close_leaves_no_folder(tmp_path: Path, monkeypatch) -> None:
    (folders := tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(folders))
    database, beside = Database.open(tables=[]), Engine.beside
    closer = threading.Thread(target=database.close)

    def open_during_close(engine, share):
        opened = beside(engine, share)
        closer.start()
        closer.join(0.3)  # it ends in this time only if it does not wait for the reader
        return opened

    monkeypatch.setattr(Engine, "beside", open_during_close)
    database.open_file_reader()
    closer.join()
    assert [*folders.iterdir()] == []
