"""Workbooks as people keep them: several sheets, merged cells, formulas and files under another name."""

from __future__ import annotations

import zipfile
from collections.abc import Callable
from pathlib import Path

import pytest
import xlsxwriter
from xlsxwriter import Workbook

from app_framework.database import Database, ModelError, Source, Table
from app_framework.files.parsing import workbook_archive
from app_framework.files.parsing.cell_range import CellRange
from app_framework.files.settings import FileSettings

TABLE = [["city", "sold"], ["Graz", 5], ["Wien", 7]]
Fill = Callable[[Workbook], None]


def rows(path: Path, **settings: object) -> list[object]:
    """Return the rows of a workbook, or the reason why it is refused."""
    source = Source.of(xlsx=path, settings=FileSettings(**settings))  # type: ignore[arg-type]
    try:
        with Database.open(tables=[Table("t", source)]) as database:
            return database.query("SELECT * FROM t")
    except ModelError as error:
        return [str(error).partition(f"{path.name}: ")[2].partition(". ")[0]]


def write(
    book: Workbook, name: str, content: list[list[object]], *, hidden: bool = False
) -> xlsxwriter.worksheet.Worksheet:
    sheet = book.add_worksheet(name)
    for number, row in enumerate(content):
        sheet.write_row(number, 0, row)
    if hidden:
        sheet.hide()
    return sheet


def cover(book: Workbook) -> None:
    write(book, "Cover", [["Sales of December"], [], ["Finance"]])
    write(book, "Empty", [])
    write(book, "Data", TABLE)


def hidden_notes(book: Workbook) -> None:
    write(book, "Notes", [["Graz"], ["Wien"]], hidden=True)
    write(book, "Data", TABLE).activate()


def two_tables(book: Workbook) -> None:
    write(book, "Prices", [["item", "price"], ["tea", 2]], hidden=True)
    write(book, "Data", TABLE).activate()


def missing(book: Workbook) -> None:
    write(book, "Data", [*TABLE, ["Linz", "NA"], ["NA", "-"]])


def merged_labels(book: Workbook) -> None:
    sheet = write(book, "Data", [["region", "city", "sold"], ["", "Kiel", 5], ["", "Jena", 7], ["South", "Ulm", 2]])
    sheet.merge_range("A2:A3", "North")


def merged_numbers(book: Workbook) -> None:
    write(book, "Data", [["city", "sold"], ["Kiel"], ["Jena"]]).merge_range("B2:B3", 12)


def merged_columns(book: Workbook) -> None:
    write(book, "Data", [*[[*row, "x"] for row in TABLE], []]).merge_range("A4:B4", "Total")


def formulas(book: Workbook) -> None:
    """Formulas with their results, and the flag that they have to be computed."""
    sheet = write(book, "Data", TABLE)
    sheet.write("C1", "twice")
    sheet.write_formula("C2", "=B2*2", None, 10)
    sheet.write_formula("C3", "=B3*2", None, 14)


def new_formulas(book: Workbook) -> None:
    """Formulas with 0 instead of their results, and the same flag."""
    sheet = write(book, "Data", TABLE)
    sheet.write("C1", "twice")
    sheet.write_formula("C2", "=B2*2")
    sheet.write_formula("C3", "=B3*2")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fill", "settings", "expected"),
    [
        (cover, {}, [("Graz", 5), ("Wien", 7)]),
        (hidden_notes, {}, [("Graz", 5), ("Wien", 7)]),
        (two_tables, {}, ["2 sheets may have the table"]),
        (two_tables, {"sheet": "Data"}, [("Graz", 5), ("Wien", 7)]),
        (missing, {}, [("Graz", 5), ("Wien", 7), ("Linz", None), ("NA", None)]),
        (missing, {"null_words": False}, [("Graz", "5"), ("Wien", "7"), ("Linz", "NA"), ("NA", "-")]),
        (merged_labels, {}, [("North", "Kiel", 5), ("North", "Jena", 7), ("South", "Ulm", 2)]),
        (
            merged_numbers,
            {},
            ["rows 2 to 3 share the number 12 in merged cells"],
        ),
        (
            merged_columns,
            {},
            ["cells of several columns are merged, so that only the first column has a value"],
        ),
        (merged_columns, {"range": "A1:B3"}, [("Graz", 5), ("Wien", 7)]),
        (merged_columns, {"skip_last_rows": 1}, [("Graz", 5, "x"), ("Wien", 7, "x")]),
        (formulas, {"range": "A1:C3"}, [("Graz", 5, 10), ("Wien", 7, 14)]),
        (
            new_formulas,
            {},
            ["the formula in cell C2 of sheet 'Data' has no stored result"],
        ),
        (new_formulas, {"range": "A1:B3"}, [("Graz", 5), ("Wien", 7)]),
    ],
)
def test_a_workbook_is_read_as_a_person_sees_it(
    fill: Fill, settings: dict[str, object], expected: list[object], tmp_path: Path
) -> None:
    path = tmp_path / "sales.xlsx"
    with Workbook(path) as book:
        fill(book)
    assert rows(path, **settings) == expected


def open_document(path: Path, content: list[list[object]], cell: tuple[int, int], attribute: str) -> None:
    """Write a sheet of OpenDocument in which one cell has a further attribute."""
    table = ""
    for number, row in enumerate(content):
        table += "<table:table-row>"
        for place, value in enumerate(row):
            kind = "string" if isinstance(value, str) else f'float" office:value="{value}'
            more = attribute if (number, place) == cell else ""
            text = f' office:value-type="{kind}"><text:p>{value}</text:p>' if value is not None else ">"
            table += f"<table:table-cell {more}{text}</table:table-cell>"
        table += "</table:table-row>"
    spaces = ("office", "table", "text")
    names = " ".join(f'xmlns:{name}="urn:oasis:names:tc:opendocument:xmlns:{name}:1.0"' for name in spaces)
    with zipfile.ZipFile(path, "w") as archive:
        archive.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
        archive.writestr("META-INF/manifest.xml", "<manifest/>")
        sheet = f'<table:table table:name="A">{table}</table:table>'
        archive.writestr("content.xml", f"<office:document {names}>{sheet}</office:document>")


@pytest.mark.parametrize(
    ("row", "cell", "attribute", "expected"),
    [
        ([None, 7], (1, 0), 'table:number-rows-spanned="2"', [("Graz", 5), ("Graz", 7)]),
        (["Wien", None], (1, 1), 'table:number-rows-spanned="2"', ["rows 2 to 3 share the number 5 in merged cells"]),
        (
            ["Wien", None],
            (2, 0),
            'table:number-columns-spanned="2"',
            ["cells of several columns are merged, so that only the first column has a value"],
        ),
        (
            ["Wien", None],
            (2, 1),
            'table:formula="of:=1+1"',
            ["the formula in cell B3 of sheet 'A' has no stored result"],
        ),
    ],
)
def test_merged_cells_and_formulas_of_open_document_are_those_of_excel(
    tmp_path: Path, row: list[object], cell: tuple[int, int], attribute: str, expected: list[object]
) -> None:
    open_document(tmp_path / "a.ods", [*TABLE[:2], row], cell, attribute)
    assert rows(tmp_path / "a.ods") == expected


def test_a_formula_without_a_value_is_found_as_other_programs_write_it(tmp_path: Path) -> None:
    """With a prefix for all names, and with `<v/>`. A text that is empty is a value."""
    with Workbook(tmp_path / "a.xlsx") as book:
        sheet = write(book, "Data", TABLE)
        sheet.write_formula("B2", "=1+2")
    for content, cell in {
        b'<x:c r="B2"><x:f>1+2</x:f><x:v/></x:c>': "B2",
        b'<c r="B2"><f t="shared" si="0"/></c>': "B2",
        b'<c r="B2" t="str"><f>A1&amp;""</f><v></v></c>': "",
        b'<c r="B2"><f>1+2</f><v>3</v></c>': "",
    }.items():
        path = tmp_path / "b.xlsx"
        changed(tmp_path / "a.xlsx", path, b'<c r="B2"><f>1+2</f><v>0</v></c>', content)
        assert workbook_archive.sheet_details(path, "Data", 0, CellRange()).without_result == cell


def changed(path: Path, target: Path, old: bytes, new: bytes) -> None:
    """Copy an archive with a replaced text in its parts."""
    with zipfile.ZipFile(path) as archive, zipfile.ZipFile(target, "w") as copy:
        for entry in archive.infolist():
            copy.writestr(entry.filename, archive.read(entry).replace(old, new))


def test_times_in_the_directory_of_the_archive_do_not_count(tmp_path: Path) -> None:
    path = tmp_path / "sales.xlsx"
    with Workbook(path) as book:
        write(book, "Data", TABLE)
    content = bytearray(path.read_bytes())
    directory = content.index(b"PK\x01\x02")
    content[directory + 12] ^= 1  # the time of the first part
    path.write_bytes(content)
    assert rows(path) == [("Graz", 5), ("Wien", 7)]


def test_the_largest_workbook_is_stated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "sales.xlsx"
    with Workbook(path) as book:
        write(book, "Data", TABLE)
    monkeypatch.setattr(workbook_archive, "UNPACKED_BYTES_MAX", 1_000)
    assert rows(path) == ["the workbook has more than 1,000 bytes when it is unpacked"]


@pytest.mark.slow
def test_a_file_under_the_name_of_another_format_is_refused_with_the_right_one(tmp_path: Path) -> None:
    with Workbook(tmp_path / "sales.csv") as book:
        write(book, "Data", TABLE)
    (tmp_path / "web.xls").write_text("<html><table><tr><td>city</td></tr></table></html>")
    (tmp_path / "text.xls").write_text("city\tsold\nGraz\t5\n")
    with pytest.raises(ModelError, match="it is a spreadsheet, not CSV"):
        Database.open(tables=[Table("t", Source.of(csv=tmp_path / "sales.csv"))])
    assert rows(tmp_path / "web.xls") == ["it is a web page or XML, not a spreadsheet"]
    assert rows(tmp_path / "text.xls") == ["it is another file, not a spreadsheet"]
    with pytest.raises(ModelError, match=r"it is a web page or XML, not Parquet\. The download may have failed"):
        Database.open(tables=[Table("t", Source.of(parquet=tmp_path / "web.xls"))])
