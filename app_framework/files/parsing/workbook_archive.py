"""The ZIP archive of a workbook: its size, its sheets and the formulas in them."""

from __future__ import annotations

import posixpath
import re
import shutil
import struct
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import IO
from xml.etree import ElementTree as ET

from app_framework.files.errors import FileRefusedError
from app_framework.files.parsing.binary_errors import BINARY_WORKBOOK, find_xls_errors, find_xlsb_errors
from app_framework.files.parsing.cell_range import CellRange, column_letters, column_number

UNPACKED_BYTES_MAX = 1 << 30
"""The largest workbook after unpacking. A cell needs about 40 bytes, so this is a sheet of 25 million cells."""

PIECE_BYTES = 1 << 20
_DEFLATE_RATIO_MAX = 1032
_CELL_BYTES_MAX = 1 << 16
_COLUMNS_MAX = 1 << 14
_WORKBOOK = "xl/workbook.xml"
_FORMULA = re.compile(
    rb"<(?:\w+:)?c (?P<cell>[^>]*)>\s*<(?:\w+:)?f(?:\s[^>]*)?(?:/>|>(?P<formula>[^<]*)</(?:\w+:)?f>)"
    rb"(?:\s*<(?:\w+:)?v>(?P<result>[^<]+)<)?"
)
_FORMULA_TAG = re.compile(rb"f(?<=[<:]f)[\s/>]")
"""The tag of a formula. A search that begins with a rare letter is much faster than one for its cell."""
_ERROR = re.compile(
    rb"""<(?:\w+:)?c (?P<cell>[^>]*\bt=["']e["'][^>]*)(?<!/)>\s*"""
    rb"(?:<(?:\w+:)?f(?:\s[^>]*)?(?:/>|>[^<]*</(?:\w+:)?f>)\s*)?<(?:\w+:)?v>(?P<result>[^<]{1,40})<"
)
_VALUE_TYPE = "{urn:org:documentfoundation:names:experimental:calc:xmlns:calcext:1.0}value-type"
_DOCUMENT = "content.xml"
_TABLES = "{urn:oasis:names:tc:opendocument:xmlns:table:1.0}"
_REFERENCE = re.compile(r"(?<![!\w$])\$?([A-Z]{1,3})\$?[0-9]+(?:\]?(:)\.?\$?([A-Z]{1,3})\$?[0-9]+)?")
_AGGREGATION = re.compile(r"\b(?:SUM|SUBTOTAL|AGGREGATE|AVERAGE|COUNTA?)\(", re.IGNORECASE)
_PLACE = re.compile(rb'\br="([A-Z]+)([0-9]+)"')


def is_archive(path: Path) -> bool:
    """Return whether a workbook is an archive, as all but those of the oldest format are. It may be damaged."""
    with path.open("rb") as content:
        return content.read(4) == b"PK\3\4" or zipfile.is_zipfile(content)


def unpacked_size(path: Path, _bytes_max: int = 0) -> int:
    """Return the size of a workbook after unpacking; 0 if it has no archive, or one that `check_archive` refuses."""
    try:
        with zipfile.ZipFile(path) as archive:
            return sum(map(_find_size, archive.infolist()))
    except zipfile.BadZipFile, NotImplementedError, OSError, ValueError:
        return 0


def _find_size(entry: zipfile.ZipInfo) -> int:
    """Return the most bytes that a part can have. A damaged directory may state gigabytes for a small one."""
    is_deflated = entry.compress_type == zipfile.ZIP_DEFLATED
    return min(entry.file_size, _DEFLATE_RATIO_MAX * entry.compress_size) if is_deflated else entry.file_size


def check_archive(path: Path, file: str) -> None:
    """Check the size and the contents of an archive before anything of it is kept in memory.

    Raises:
        FileRefusedError: it is too large after unpacking, or damaged.
    """
    if unpacked_size(path) > UNPACKED_BYTES_MAX:
        text = f"the workbook has more than {UNPACKED_BYTES_MAX:,} bytes when it is unpacked"
        raise FileRefusedError(text, file=file, advice="Save the sheet as CSV")
    try:
        with zipfile.ZipFile(path) as archive:
            damaged = archive.testzip()  # a part may also be larger than the directory of the archive says
    except Exception as error:
        raise FileRefusedError(f"the workbook is damaged: {str(error) or 'it ends early'}", file=file) from None
    if damaged:
        raise FileRefusedError(f"the workbook is damaged: {damaged!r} fails its checksum", file=file)


def packed_again(path: Path, target: Path) -> Path:
    """Copy an archive whose headers contradict its directory, which is the one that counts."""
    with zipfile.ZipFile(path) as archive, zipfile.ZipFile(target, "w") as copy:
        for entry in archive.infolist():
            with archive.open(entry) as source, copy.open(entry.filename, "w") as written:
                shutil.copyfileobj(source, written)
    return target


Area = tuple[tuple[int, int], tuple[int, int]]
"""The first and the last cell of merged cells, each with its row and column, from 0."""


@dataclass(slots=True)
class SheetDetails:
    """The facts about a sheet that its values do not show. Rows count from 0."""

    merged: list[Area] = field(default_factory=list)  # of OpenDocument only
    without_result: str = ""  # a cell with a formula whose result is not stored, such as ``D2``
    sums: set[int] = field(default_factory=set)  # the rows with a formula that adds up cells of its own column
    totals: set[int] = field(default_factory=set)  # the total rows of tables
    errors: dict[tuple[int, int], str] = field(default_factory=dict)  # results such as #REF!, by row and column


def sheet_details(path: Path, sheet: str, position: int, cells: CellRange) -> SheetDetails:
    """Return the details of a range of a sheet, whose position counts from 0. Formats without XML have only errors."""
    if not is_archive(path):
        with _refuse_damage():
            return SheetDetails(errors=find_xls_errors(path, position))
    with zipfile.ZipFile(path) as archive:
        if BINARY_WORKBOOK in archive.namelist():
            with _refuse_damage():
                return SheetDetails(errors=find_xlsb_errors(archive, position))
        if _DOCUMENT in archive.namelist():
            return _open_document_details(archive, sheet, cells)
        return _read_excel_details(archive, sheet, cells) if _WORKBOOK in archive.namelist() else SheetDetails()


@contextmanager
def _refuse_damage() -> Iterator[None]:
    try:
        yield
    except struct.error, LookupError, ValueError:
        raise OSError("its records are damaged") from None


def _open_document_details(archive: zipfile.ZipFile, sheet: str, cells: CellRange) -> SheetDetails:
    details = SheetDetails()
    with archive.open(_DOCUMENT) as content:
        is_read = False
        row = 0
        column = 0
        for event, element in ET.iterparse(content, ("start", "end")):  # noqa: S314
            kind = element.tag.removeprefix(_TABLES)
            is_start = event == "start"
            if kind == "table":
                is_read = is_start and element.get(_TABLES + "name") == sheet
            elif is_read and kind == "table-row" and is_start:
                column = 0
            elif is_read and kind == "table-row":
                row += int(element.get(_TABLES + "number-rows-repeated", 1))
            elif is_read and kind in ("table-cell", "covered-table-cell") and not is_start:
                down, right = (int(element.get(f"{_TABLES}number-{way}-spanned", 1)) for way in ("rows", "columns"))
                if down > 1 or right > 1:
                    details.merged.append(((row, column), (row + down - 1, column + right - 1)))
                if (formula := element.get(_TABLES + "formula")) and row in cells.rows and column in cells.columns:
                    if not any(name.endswith("}value-type") for name in element.attrib):
                        details.without_result = details.without_result or f"{column_letters(column)}{row + 1}"
                    if _adds_up_column(formula, column_letters(column)):
                        details.sums.add(row)
                repeats = int(element.get(_TABLES + "number-columns-repeated", 1))
                if element.get(_VALUE_TYPE) == "error":
                    for place in range(column, column + min(repeats, _COLUMNS_MAX)):
                        details.errors[row, place] = "".join(element.itertext())[:40]
                column += repeats
            if not is_start and kind in ("table-row", "table"):
                element.clear()
    return details


def _read_excel_details(archive: zipfile.ZipFile, sheet: str, cells: CellRange) -> SheetDetails:
    workbook = ET.fromstring(archive.read(_WORKBOOK))  # noqa: S314 - expat limits the expansion of entities
    name = _part(archive, workbook, sheet)
    details = SheetDetails(totals=set(_find_total_rows(archive, name, cells)))
    # Some programs store 0 for every formula, and a flag that all results must be computed.
    is_computed = not any(element.get("fullCalcOnLoad") in ("1", "true") for element in workbook.iter())
    zero = ""
    with archive.open(name) as part:
        for found in _find_special_cells(part):
            place = _PLACE.search(found["cell"])
            if place is None:
                continue
            letters = place[1].decode()
            row = int(place[2]) - 1
            if column_number(letters) not in cells.columns or row not in cells.rows:
                continue
            if found.re is _ERROR:
                details.errors[row, column_number(letters)] = found["result"].decode(errors="replace")
                continue
            if _adds_up_column((found["formula"] or b"").decode(errors="replace"), letters):
                details.sums.add(row)
            if row in details.totals:
                is_computed |= found["result"] not in (None, b"0")
                continue
            if found["result"] is None and b't="str"' not in found["cell"]:  # which may be an empty text
                details.without_result = f"{letters}{row + 1}"
                return details
            is_computed |= found["result"] != b"0"
            zero = zero or f"{letters}{row + 1}"
    details.without_result = "" if is_computed else zero
    return details


def _adds_up_column(formula: str, column: str) -> bool:
    """Return whether a formula has the sum or the mean of several cells in its own column.

    >>> [_adds_up_column(each, "C") for each in ("SUM(C2:C5)", "C4+C7", "SUM([.C2:.C5])", "C4+B5", "SUM(A5:B5)")]
    [True, True, True, False, False]
    """
    found = _REFERENCE.findall(formula) if column in formula else []
    if not found or any(first != column or last not in ("", column) for first, _, last in found):
        return False
    return bool(_AGGREGATION.search(formula)) or (len(found) > 1 and formula.count("+") >= len(found) - 1)


def _find_total_rows(archive: zipfile.ZipFile, sheet: str, cells: CellRange) -> Iterator[int]:
    """Yield the total rows of the tables in a sheet."""
    folder, name = posixpath.split(sheet)
    links = f"{folder}/_rels/{name}.rels"
    parts = archive.namelist()
    if links in parts:
        for link in ET.fromstring(archive.read(links)):  # noqa: S314
            part = posixpath.normpath(posixpath.join("/", folder, link.get("Target", ""))).lstrip("/")
            if link.get("Type", "").endswith("/table") and part in parts:
                table = ET.fromstring(archive.read(part))  # noqa: S314
                if table.get("totalsRowCount", "0") != "0":
                    area = CellRange.parse(table.get("ref", ""))
                    if area.columns.start in cells.columns or cells.columns.start in area.columns:
                        yield area.rows[-1]


def _part(archive: zipfile.ZipFile, workbook: ET.Element, sheet: str) -> str:
    """Return the name of the part with a sheet."""
    links = ET.fromstring(archive.read("xl/_rels/workbook.xml.rels"))  # noqa: S314
    targets = {link.get("Id"): link.get("Target", "") for link in links}
    for element in workbook.iter():
        if element.tag.endswith("}sheet") and element.get("name") == sheet:
            target = next(targets[value] for name, value in element.items() if name.endswith("}id"))
            return str(PurePosixPath("/xl", target)).lstrip("/")
    raise KeyError(sheet)


def _find_special_cells(part: IO[bytes]) -> Iterator[re.Match[bytes]]:
    """Yield the cells with formulas or errors. The end of each piece is read again with the next one."""
    rest = b""
    while piece := part.read(PIECE_BYTES):
        text = rest + piece
        if _FORMULA_TAG.search(text):
            yield from _FORMULA.finditer(text)
        if b't="e"' in text or b"t='e'" in text:
            yield from _ERROR.finditer(text)
        rest = text[-_CELL_BYTES_MAX:]
