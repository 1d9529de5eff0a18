"""The ZIP archive of a workbook: its size, its sheets and the formulas in them."""

from __future__ import annotations

import re
import shutil
import zipfile
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import IO
from xml.etree import ElementTree as ET

from app_framework.database.files.errors import FileRefusedError

UNPACKED_BYTES_MAX = 1 << 30
"""The largest workbook after unpacking. A cell needs about 40 bytes, so this is a sheet of 25 million cells."""

PIECE_BYTES = 1 << 20
_CELL_BYTES_MAX = 1 << 16
_WORKBOOK = "xl/workbook.xml"
_FORMULA = re.compile(
    rb"<(?:\w+:)?c (?P<cell>[^>]*)>\s*<(?:\w+:)?f(?:\s[^>]*)?(?:/>|>[^<]*</(?:\w+:)?f>)"
    rb"(?:\s*<(?:\w+:)?v>(?P<result>[^<]+)<)?"
)
_DOCUMENT = "content.xml"
_TABLES = "{urn:oasis:names:tc:opendocument:xmlns:table:1.0}"
_PLACE = re.compile(rb'\br="([A-Z]+)([0-9]+)"')


def unpacked_size(path: Path, _bytes_max: int = 0) -> int:
    """Return the size of a workbook after unpacking, 0 for formats without an archive."""
    if not zipfile.is_zipfile(path):
        return 0
    with zipfile.ZipFile(path) as archive:
        return sum(entry.file_size for entry in archive.infolist())


def check_archive(path: Path, file: str) -> None:
    """Check the size and the contents of an archive before anything of it is kept in memory.

    Raises:
        FileRefusedError: it is too large after unpacking, or damaged.
    """
    if unpacked_size(path) > UNPACKED_BYTES_MAX:
        text = f"the workbook has more than {UNPACKED_BYTES_MAX:,} bytes when it is unpacked"
        raise FileRefusedError(text, file=file, advice="Save the sheet as CSV")
    with zipfile.ZipFile(path) as archive:
        if damaged := archive.testzip():  # a part may also be larger than the directory of the archive says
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


def open_document_cells(path: Path, sheet: str, columns: range, rows: range) -> tuple[list[Area], str]:
    """Return the merged cells of an OpenDocument sheet, and a cell with a formula without a result, such as ``D2``.

    Args:
        path: a workbook. For other formats, nothing is returned.
        sheet: the name of the sheet.
        columns: the columns of the sheet that are read, from 0.
        rows: the rows that are read, from 0.
    """
    merged: list[Area] = []
    if not zipfile.is_zipfile(path):
        return merged, ""
    with zipfile.ZipFile(path) as archive:
        if _DOCUMENT not in archive.namelist():
            return merged, ""
        with archive.open(_DOCUMENT) as content:
            is_read, row, column, formula = False, 0, 0, ""
            for event, each in ET.iterparse(content, ("start", "end")):  # noqa: S314
                kind, is_start = each.tag.removeprefix(_TABLES), event == "start"
                if kind == "table":
                    is_read = is_start and each.get(_TABLES + "name") == sheet
                elif is_read and kind == "table-row" and is_start:
                    column = 0
                elif is_read and kind == "table-row":
                    row += int(each.get(_TABLES + "number-rows-repeated", 1))
                elif is_read and kind in ("table-cell", "covered-table-cell") and not is_start:
                    down, right = (int(each.get(f"{_TABLES}number-{way}-spanned", 1)) for way in ("rows", "columns"))
                    if down > 1 or right > 1:
                        merged.append(((row, column), (row + down - 1, column + right - 1)))
                    has_result = any(name.endswith("}value-type") for name in each.attrib)
                    if each.get(_TABLES + "formula") and not has_result and row in rows and column in columns:
                        formula = formula or f"{column_letters(column)}{row + 1}"
                    column += int(each.get(_TABLES + "number-columns-repeated", 1))
                if not is_start and kind in ("table-row", "table"):
                    each.clear()
    return merged, formula


def formula_without_result(path: Path, sheet: str, columns: range, rows: range) -> str:
    """Return a cell with a formula whose result is not stored, such as ``D2``; an empty text if there is none.

    Some programs store 0 for every formula, and a flag that all results must be computed.

    Args:
        path: a workbook of Excel.
        sheet: the name of the sheet.
        columns: the columns of the sheet that are read, from 0.
        rows: the rows that are read, from 0.
    """
    if not zipfile.is_zipfile(path):
        return ""
    with zipfile.ZipFile(path) as archive:
        if _WORKBOOK not in archive.namelist():  # another format
            return ""
        workbook = ET.fromstring(archive.read(_WORKBOOK))  # noqa: S314 - expat limits the expansion of entities
        is_computed = not any(each.get("fullCalcOnLoad") in ("1", "true") for each in workbook.iter())
        zero = ""
        with archive.open(_part(archive, workbook, sheet)) as part:
            for found in _formulas(part):
                place = _PLACE.search(found["cell"])
                if place is None or column_number(place[1].decode()) not in columns or int(place[2]) - 1 not in rows:
                    continue
                name = (place[1] + place[2]).decode()
                if found["result"] is None and b't="str"' not in found["cell"]:  # which may be an empty text
                    return name
                is_computed |= found["result"] != b"0"
                zero = zero or name
    return "" if is_computed else zero


def column_number(letters: str) -> int:
    """Return the number of a column from its letters, from 0."""
    number = 0
    for letter in letters.upper():
        number = number * 26 + ord(letter) - ord("A") + 1
    return number - 1


def column_letters(number: int) -> str:
    """Return the letters of a column from its number, from 0."""
    letters = ""
    while number >= 0:
        letters, number = chr(ord("A") + number % 26) + letters, number // 26 - 1
    return letters


def _part(archive: zipfile.ZipFile, workbook: ET.Element, sheet: str) -> str:
    """Return the name of the part with a sheet."""
    links = ET.fromstring(archive.read("xl/_rels/workbook.xml.rels"))  # noqa: S314
    targets = {link.get("Id"): link.get("Target", "") for link in links}
    for each in workbook.iter():
        if each.tag.endswith("}sheet") and each.get("name") == sheet:
            target = next(targets[value] for name, value in each.items() if name.endswith("}id"))
            return str(PurePosixPath("/xl", target)).lstrip("/")
    raise KeyError(sheet)


def _formulas(part: IO[bytes]) -> Iterator[re.Match[bytes]]:
    """Yield the cells with formulas. The end of each piece is read again with the next one."""
    rest = b""
    while piece := part.read(PIECE_BYTES):
        text = rest + piece
        yield from _FORMULA.finditer(text)
        rest = text[-_CELL_BYTES_MAX:]
