"""Finds cells such as #REF! in the binary formats of Excel. The library that reads the values calls them empty."""

from __future__ import annotations

import posixpath
import struct
import zipfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from xml.etree import ElementTree as ET

BINARY_WORKBOOK = "xl/workbook.bin"
"""The part by which an archive is recognised as `.xlsb`."""

ErrorCells = dict[tuple[int, int], str]
"""Errors by row and column, from 0."""

_ERRORS = {0: "#NULL!", 7: "#DIV/0!", 15: "#VALUE!", 23: "#REF!", 29: "#NAME?", 36: "#NUM!", 42: "#N/A"}
_OTHER_ERROR = "#ERROR!"
_COMPOUND_FILE = bytes.fromhex("d0cf11e0a1b11ae1")
_SHORT_SECTOR_BYTES = 64
_SHORT_STREAM_BYTES = 4096
# The types of records in [MS-XLS]
_BEGIN, _END, _SHEET, _FORMULA, _BOOLEAN_OR_ERROR = 0x809, 0xA, 0x85, 0x6, 0x205
# and in [MS-XLSB].
_ROW, _ERROR_CELL, _ERROR_FORMULA, _SHEET_ENTRY = 0, 3, 11, 156


def find_xls_errors(path: Path, position: int) -> ErrorCells:
    """Return the errors of the sheet at a position from 0. Files of other formats have none."""
    content = path.read_bytes()
    if not content.startswith(_COMPOUND_FILE):
        return {}
    stream = _read_workbook_stream(content)
    starts = [struct.unpack_from("<I", body)[0] for kind, body in _list_xls_records(stream, 0) if kind == _SHEET]
    errors = {}
    for kind, body in _list_xls_records(stream, starts[position]):
        if kind == _BOOLEAN_OR_ERROR and body[7]:
            errors[struct.unpack_from("<HH", body)] = _ERRORS.get(body[6], _OTHER_ERROR)
        elif kind == _FORMULA and body[6] == 2 and body[12:14] == b"\xff\xff":
            errors[struct.unpack_from("<HH", body)] = _ERRORS.get(body[8], _OTHER_ERROR)
    return errors


def _list_xls_records(stream: bytes, place: int) -> Iterator[tuple[int, bytes]]:
    """Yield the records of the part that begins at a place, without those of the charts in it."""
    depth = 0
    while place + 4 <= len(stream):
        kind, size = struct.unpack_from("<HH", stream, place)
        place += 4 + size
        depth += (kind == _BEGIN) - (kind == _END)
        if depth == 1:
            yield kind, stream[place - size : place]
        elif depth < 1:
            return


def _read_workbook_stream(content: bytes) -> bytes:
    """Return the workbook in a compound file, which [MS-CFB] describes."""
    size = 1 << struct.unpack_from("<H", content, 30)[0]
    first_entry, _, _, first_short, _, further = struct.unpack_from("<6I", content, 48)
    sectors = content[size:]
    places = [*_read_numbers(content[76:512])]
    while further * size < len(sectors) and len(places) * size <= len(content):
        *more, further = _read_numbers(sectors[further * size : (further + 1) * size])
        places += more
    used = places[: len(content) // size]
    links = _read_numbers(b"".join(sectors[place * size : (place + 1) * size] for place in used))
    directory = _read_chain(sectors, size, links, first_entry)
    entries = {
        directory[at : at + 64].decode("utf-16-le", "replace").partition("\0")[0].casefold(): at
        for at in range(0, len(directory), 128)
    }
    first, length = struct.unpack_from("<II", directory, (entries.get("workbook") or entries["book"]) + 116)
    if length >= _SHORT_STREAM_BYTES:
        return _read_chain(sectors, size, links, first)[:length]
    short = _read_chain(sectors, size, links, struct.unpack_from("<I", directory, 116)[0])
    short_links = _read_numbers(_read_chain(sectors, size, links, first_short))
    return _read_chain(short, _SHORT_SECTOR_BYTES, short_links, first)[:length]


def _read_numbers(content: bytes) -> Sequence[int]:
    return struct.unpack_from(f"<{len(content) // 4}I", content)


def _read_chain(sectors: bytes, size: int, links: Sequence[int], place: int) -> bytes:
    chain: dict[int, bytes] = {}
    while place < len(links) and place not in chain:  # the links of a damaged file may form a circle
        chain[place] = sectors[place * size : (place + 1) * size]
        place = links[place]
    return b"".join(chain.values())


def find_xlsb_errors(archive: zipfile.ZipFile, position: int) -> ErrorCells:
    """Return the errors of the sheet at a position from 0."""
    entry = [body for kind, body in _list_xlsb_records(archive.read(BINARY_WORKBOOK)) if kind == _SHEET_ENTRY][position]
    relation = entry[12 : 12 + 2 * struct.unpack_from("<I", entry, 8)[0]].decode("utf-16-le", "replace")
    relations = ET.fromstring(archive.read("xl/_rels/workbook.bin.rels"))  # noqa: S314 - expat limits entities
    target = {element.get("Id"): element.get("Target", "") for element in relations}[relation]
    errors = {}
    row = 0
    for kind, body in _list_xlsb_records(archive.read(posixpath.join("xl", target).lstrip("/"))):
        if kind == _ROW:
            (row,) = struct.unpack_from("<I", body)
        elif kind in (_ERROR_CELL, _ERROR_FORMULA):
            errors[row, struct.unpack_from("<I", body)[0]] = _ERRORS.get(body[8], _OTHER_ERROR)
    return errors


def _list_xlsb_records(content: bytes) -> Iterator[tuple[int, bytes]]:
    place = 0
    while place < len(content):
        kind, place = _read_short_number(content, place)
        size, place = _read_short_number(content, place)
        yield kind, content[place : place + size]
        place += size


def _read_short_number(content: bytes, place: int) -> tuple[int, int]:
    """Return a number of up to four times seven bits, and the place after it."""
    number = 0
    for shift in (0, 7, 14, 21):
        number |= (content[place] & 0x7F) << shift
        place += 1
        if content[place - 1] < 0x80:
            break
    return number, place
