"""The tables of the files that a user names. Files with the same columns are parts of one table."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from os.path import commonprefix
from pathlib import Path, PurePath

from app_framework.database.files.compression import SUFFIXES as COMPRESSED
from app_framework.database.files.encoding import text_form
from app_framework.database.files.errors import FileRefusedError
from app_framework.database.files.formats import FORMATS, SOURCES, FileFormat, format_of
from app_framework.database.files.settings import RECOGNISED, FileSettings
from app_framework.database.files.source_file import is_remote
from app_framework.database.model.schema import Table
from app_framework.database.model.source import MissingFileError, Source, shown
from app_framework.database.parsing.csv_layout import csv_layout
from app_framework.database.parsing.text_file import literal_path

NAME_CHARS_MAX = 60
TABLES_MAX = 50
"""The most tables that are opened at once."""

_READABLE = f"Give files such as {', '.join(FORMATS[name].suffixes[0] for name in SOURCES.values())}"
_SPECIAL = re.compile(r"[*?[]")


def tables_of_files(names: Sequence[str], settings: FileSettings = RECOGNISED) -> list[Table]:
    """Return the tables of files.

    Args:
        names: paths, patterns, folders or addresses.
        settings: the notation of values in text files.

    Raises:
        FileRefusedError: there is no such file, or none that can be read.
    """
    files = list(dict.fromkeys(file for name in names for file in _files(name)))
    tables: dict[str, Table] = {}
    for written, parts in _grouped(files, settings):
        name = _unique(_table_name(parts), tables)
        own = RECOGNISED if FORMATS[written].is_columnar else settings
        if written == "csv" and own.null_words is None:
            own = replace(own, null_words=True)  # also NaN, which is a number in other tables
        tables[name] = Table(name, Source(written, tuple(map(_pattern, parts)), settings=own))
    if len(tables) > TABLES_MAX:
        raise FileRefusedError(f"these are {len(tables)} tables, at most {TABLES_MAX} can be opened together")
    return list(tables.values())


def table_name(file: str) -> str:
    """Return the name of the table for a file: its words without the suffixes.

    >>> table_name("data/Sales 2024 (final).csv.gz"), table_name("https://example.com/a/flights.parquet?x=1")
    ('Sales_2024_final', 'flights')
    """
    path = PurePath(file.partition("?")[0] if is_remote(file) else file)
    if path.suffix.lower() in COMPRESSED:
        path = path.with_suffix("")
    return re.sub(r"\W+", "_", path.stem).strip("_")[:NAME_CHARS_MAX]


def _files(name: str) -> Iterator[str]:
    """Yield the files that a name stands for."""
    path = Path(name)
    if is_remote(name) or path.is_file():
        yield name
        return
    if path.is_dir():
        found = sorted(str(each) for each in path.iterdir() if each.is_file() and format_of(each.name))
        if not found:
            raise FileRefusedError("the folder has no files that can be read", file=shown(path), advice=_READABLE)
        yield from found
        return
    try:
        yield from (str(file.path) for file in Source("csv", (name,)).found())
    except MissingFileError as error:
        advice = f"Did you mean {error.near[0]}" if error.near else ""
        raise FileRefusedError(str(error).rstrip("."), advice=advice) from None


def _grouped(files: Sequence[str], settings: FileSettings) -> Iterable[tuple[FileFormat, list[str]]]:
    """Return the files by table, each with their format."""
    groups: dict[object, tuple[FileFormat, list[str]]] = {}
    for file in files:
        written = _format(file)
        key: object = file if len(files) == 1 else (written, _columns(file, written, settings) or _without_digits(file))
        groups.setdefault(key, (written, []))[1].append(file)
    return groups.values()


def _format(file: str) -> FileFormat:
    """Return the format of a file. Without a known suffix, it is read as CSV."""
    found = format_of(file.partition("?")[0] if is_remote(file) else file) or "csv"
    if not FORMATS[found].source:
        raise FileRefusedError(
            f"{FORMATS[found].title} files cannot be used as table sources", file=file, advice=_READABLE
        )
    return SOURCES[FORMATS[found].source]


def _columns(file: str, written: FileFormat, settings: FileSettings) -> frozenset[str]:
    """Return the columns of a file, or nothing if finding them takes as long as reading the file."""
    path = Path(file)
    if is_remote(file) or path.suffix.lower() in COMPRESSED:
        return frozenset()
    if written == "parquet":
        from app_framework.database.engine.duckdb import MEMORY, Engine  # importing DuckDB takes a tenth of a second

        engine = Engine(MEMORY)
        try:
            return frozenset(c.name for c in engine.cursor().describe(f"FROM read_parquet({literal_path(path)})"))
        finally:
            engine.close()
    if written == "csv":
        return frozenset(csv_layout(path, text_form(path, settings.encoding, file=file), settings, file=file).names)
    return frozenset()


def _without_digits(file: str) -> str:
    """Return the place and name of a file without its digits, which number the parts of a table."""
    return re.sub(r"\d+", "", file)


def _table_name(files: Sequence[str]) -> str:
    """Return the name of a table: what the names of its files have in common, else the name of their folder."""
    names = [table_name(file) for file in files]
    if len(names) == 1:
        return names[0] or "data"
    common = re.sub(r"[\d_]+$", "", commonprefix(names))  # noqa: RUF071 - names, not paths
    return common if len(common) > 2 else table_name(str(Path(files[0]).absolute().parent)) or "data"


def _pattern(file: str) -> str:
    """Return a file as a source names it: absolute, and without characters that would make it a pattern."""
    return file if is_remote(file) else _SPECIAL.sub(lambda found: f"[{found[0]}]", str(Path(file).absolute()))


def _unique(name: str, taken: Iterable[str]) -> str:
    names = {each.casefold() for each in taken}
    chosen, number = name, 1
    while chosen.casefold() in names:
        number += 1
        chosen = f"{name}_{number}"
    return chosen
