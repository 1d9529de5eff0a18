"""The formats of files. A new one is declared here and nowhere else, with the function that reads its rows."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path, PurePath
from types import MappingProxyType
from typing import Literal, cast

from app_framework.files.compression import SUFFIXES as COMPRESSED
from app_framework.files.errors import FileRefusedError

FileFormat = Literal["json", "ndjson", "csv", "xlsx", "arrow", "parquet"]
LakeFormat = Literal["delta", "iceberg"]
LAKES: Mapping[str, LakeFormat] = MappingProxyType({"delta": "delta", "iceberg": "iceberg"})
"""The formats of tables that consist of many files and a log, by the name of their property."""

_OF_SETS = frozenset({"allow_missing_columns", "allow_duplicate_files"})
_OF_TEXTS = frozenset(
    {"decimal", "thousands", "negative_mark", "date_format", "century_start", "null_values", "convert_texts"}
)
_OF_ROWS = frozenset(
    {"header", "range", "skip_rows", "skip_last_rows", "skip_totals", "skip_footers", "skip_repeated_headers"}
    | {"null_words"}
)


@dataclass(frozen=True, slots=True, kw_only=True)
class FormatTraits:
    """The names, settings and reader of a file format."""

    title: str  # its name in messages: "the file is CSV"
    suffixes: tuple[str, ...]  # of file names
    # Types of HTTP bodies, the usual one first; empty if bodies cannot have this format.
    media_types: tuple[str, ...] = ()
    # The property of a source that names such files, and its files in the documentation; empty if there is none.
    source: str = ""
    source_files: str = ""
    settings: frozenset[str] = frozenset()  # the file settings that have an effect
    is_text: bool = False  # whether files may be compressed
    is_columnar: bool = False  # whether files are read as they are, because they have types of their own
    # `module:function` that yields the rows as objects, or raises `FileRefusedError`. It receives the path, the
    # settings, a name for messages and the known columns. The values are those of JSON, with a `JsonNumber` for each
    # fraction, and texts in ISO 8601 for dates. They decide the types of the columns, not a schema in the file.
    objects: str = ""
    # `module:function` that returns the unpacked size of a file, given its path and the limit of bodies. It may stop
    # above the limit, must not keep the content in memory, and leaves it to the reader to refuse damaged files.
    unpacked_size: str = ""
    magic_bytes: tuple[bytes, ...] = ()  # the first bytes of files, if they always have the same


_JSON = FormatTraits(
    title="JSON",
    suffixes=(".json",),
    media_types=("application/json",),
    source="json",
    source_files="JSON or NDJSON files",
    settings=_OF_SETS | _OF_TEXTS | {"encoding", "path", "flatten"},
    is_text=True,
    objects="app_framework.files.parsing.json_rows:json_objects",
)

FORMATS: Mapping[FileFormat, FormatTraits] = MappingProxyType(
    {
        "json": _JSON,
        "ndjson": replace(
            _JSON,
            suffixes=(".ndjson", ".jsonl"),
            media_types=("application/x-ndjson", "application/ndjson", "application/jsonl"),
        ),
        "csv": FormatTraits(
            title="CSV",
            suffixes=(".csv", ".tsv", ".tab"),
            media_types=("text/csv", "application/csv"),
            source="csv",
            source_files="CSV files",
            settings=_OF_SETS
            | _OF_TEXTS
            | _OF_ROWS
            | {"encoding", "delimiter", "quote", "escape", "comment", "fill_short_rows"},
            is_text=True,
        ),
        "xlsx": FormatTraits(
            title="a spreadsheet",
            suffixes=(".xlsx", ".xlsm", ".xlsb", ".xls", ".ods"),
            media_types=(
                "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
                "application/vnd.ms-excel",
                "application/vnd.oasis.opendocument.spreadsheet",
            ),
            source="xlsx",
            source_files="Spreadsheets, also of OpenDocument",
            settings=_OF_SETS | _OF_TEXTS | _OF_ROWS | {"sheet"},
            unpacked_size="app_framework.files.parsing.workbook_archive:unpacked_size",
            magic_bytes=(b"PK\x03\x04", b"\xd0\xcf\x11\xe0"),
        ),
        "arrow": FormatTraits(
            title="Arrow",
            suffixes=(".arrow", ".arrows"),
            media_types=("application/vnd.apache.arrow.stream",),
            magic_bytes=(b"ARROW1",),
            is_columnar=True,
        ),
        "parquet": FormatTraits(
            title="Parquet",
            suffixes=(".parquet",),
            media_types=("application/vnd.apache.parquet", "application/x-parquet"),
            magic_bytes=(b"PAR1",),
            source="parquet",
            source_files="Parquet files",
            settings=_OF_SETS,
            is_columnar=True,
        ),
    }
)

SOURCES: Mapping[str, FileFormat] = MappingProxyType(
    {traits.source: name for name, traits in FORMATS.items() if traits.source == name}
)
"""The formats that sources of tables can have, by the name of their property."""


def format_of_files(written: FileFormat | LakeFormat) -> FileFormat:
    """Return the format of the files that have the rows of a source."""
    return "parquet" if written in LAKES else cast("FileFormat", written)


def check_format(path: Path, written: FileFormat, file: str) -> None:
    """Check that the first bytes of a file do not belong to another format, because names can be wrong.

    Raises:
        FileRefusedError: it has another format.
    """
    with path.open("rb") as opened:
        start = opened.read(8)
    found = next((traits for traits in FORMATS.values() if start.startswith(traits.magic_bytes)), None)
    if found is FORMATS[written] or (found is None and not FORMATS[written].magic_bytes):
        return
    if not start:
        raise FileRefusedError("the file is empty", file=file)
    expected = FORMATS[written].title
    if found is None and start.lstrip()[:1] == b"<":
        saved = "Open it in a spreadsheet program and save it as a workbook"
        text = "a web page or XML"
        advice = saved if written == "xlsx" else "The download may have failed: download it again"
    elif found is None:
        text = "another file"
        advice = "If it is text, read it as `csv`"
    else:
        text = found.title
        advice = f"Read it as `{found.source or found.title}`, with a name that ends with "
        advice += found.suffixes[0]
    raise FileRefusedError(f"it is {text}, not {expected}", file=file, advice=advice)


_SUFFIXES = {suffix: name for name, traits in FORMATS.items() for suffix in traits.suffixes}


def format_of(name: str) -> FileFormat | None:
    """Return the format for the name of a file, or None if the suffix is unknown.

    >>> format_of("orders-7.CSV"), format_of("orders.json.gz"), format_of("notes.doc")
    ('csv', 'json', None)
    """
    path = PurePath(name.lower())
    if path.suffix not in COMPRESSED:
        return _SUFFIXES.get(path.suffix)
    found = _SUFFIXES.get(PurePath(path.stem).suffix)
    return found if found is not None and FORMATS[found].is_text else None
