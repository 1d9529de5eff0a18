"""Rules for tables that have several files or sheets."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence, Sized
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from app_framework.files.encoding import is_utf_8
from app_framework.files.errors import FileRefusedError
from app_framework.files.file_doubt import FileDoubt
from app_framework.files.formats import FORMATS, FileFormat, check_format
from app_framework.files.parsing.prepared_file import PreparedFile
from app_framework.files.reading.missing_columns import find_missing_columns
from app_framework.files.renamed_columns import RenamedColumns
from app_framework.files.settings import ALL_SHEETS, SHEET_SEPARATOR, FileSettings
from app_framework.files.source_file import SourceFile

SHEET_COLUMN = "sheet"
_LAST_ROWS = re.compile(r"`skip-last-rows: [1-9][0-9]*`")


def file_parts(
    files: Sequence[SourceFile], written: FileFormat, settings: FileSettings, folder: Path, *, is_one_of_several: bool
) -> Iterator[tuple[SourceFile, FileSettings]]:
    """Yield the files or sheets of a table, each with its settings.

    Args:
        files: the files.
        written: their format.
        settings: the user's settings for all of them.
        folder: a folder for copies.
        is_one_of_several: whether the settings are also meant for other files than each of these.
    """
    for file in files:
        if written == "xlsx" and (settings.sheet == ALL_SHEETS or SHEET_SEPARATOR in settings.sheet):
            from app_framework.files.parsing.spreadsheet import list_all_sheets  # it needs libraries for archives

            check_format(file.path, written, file.name)
            named = [*dict.fromkeys(settings.sheet.split(SHEET_SEPARATOR))]
            sheet_names = (
                list_all_sheets(file.path, folder / "workbook.zip", file.name) if named == [ALL_SHEETS] else named
            )
            for sheet in sheet_names:
                name = f"{file.name}, sheet {sheet!r}".removeprefix(", ")
                part = replace(file, name=name, folder={**file.folder, SHEET_COLUMN: sheet})
                yield part, replace(settings, sheet=sheet)
        elif settings.encoding and is_one_of_several and FORMATS[written].is_text and is_utf_8(file.path):
            yield file, replace(settings, encoding="")  # the setting is meant for the files that cannot be UTF-8
        else:
            yield file, settings


@contextmanager
def advice_for(parts: Sized) -> Iterator[None]:
    """Correct the advice in refusals for a table of several parts. A number of last rows would drop rows of others."""
    try:
        yield
    except FileRefusedError as refused:
        if len(parts) > 1:
            refused.advice = _LAST_ROWS.sub("`skip-footers: true`", refused.advice)
        raise


def doubt_columns(files: Sequence[PreparedFile], declared: Iterable[str], renamed: RenamedColumns) -> list[FileDoubt]:
    """Return the doubts about the columns that some files lack.

    Raises:
        FileRefusedError: a file with a header has none of the usual columns, so it is no part of the table.
    """
    headers = [(file, _named(file)) for file in files if file.layout is not None]
    if not headers:
        objects = ((file.source.name, [*_named(file).values(), *file.text.folder]) for file in files)
        return find_missing_columns(objects, renamed)
    usual = Counter(frozenset(names) for _, names in headers).most_common(1)[0][0]
    example = next(file for file, names in headers if names.keys() == usual)
    known = {name.casefold() for name in declared}
    for file, names in headers:
        if usual.isdisjoint(names) and not usual.union(names) <= known:
            raise FileRefusedError(
                f"it has none of the columns of {example.source.name}",
                file=file.source.name,
                advice="Remove it or give it that header, or set `allow-missing-columns: true`",
            )
    required = {name for _, names in headers for name in names} - known
    columns = ((file.source.name, [*names.values(), *file.text.folder]) for file, names in headers)
    return find_missing_columns(columns, renamed, required)


def doubt_rows(files: Sequence[PreparedFile]) -> list[FileDoubt]:
    """Return the doubts about the rows of all files, without the choices that would drop or double other rows."""
    has_totals = any(file.has_totals for file in files)
    doubts = []
    for doubt in (doubt for file in files for doubt in file.doubts):
        choices = []
        advice = doubt.advice
        for choice in doubt.choices:
            if has_totals and choice.settings.get("skip-totals") is False:
                advice = ", or ".join(filter(None, [advice, "change its label if it is no total"]))
            elif len(files) > 1 and "skip-last-rows" in choice.settings:
                advice = advice or "remove the rows that are no data"
            else:
                choices.append(choice)
        doubts.append(replace(doubt, choices=tuple(choices), advice=advice[:1].upper() + advice[1:]))
    return doubts


def find_partition(file: SourceFile) -> frozenset[tuple[str, str | None]]:
    """Return the values in the names of a file's folders. A sheet is no partition, because it may be a copy."""
    return frozenset(item for item in file.folder.items() if item[0] != SHEET_COLUMN)


def _named(file: PreparedFile) -> dict[str, str]:
    """Return the names of the columns in the file by their form for comparisons, or of all if none has a name."""
    names = [name for name in file.text.names if name not in file.unnamed] or file.text.names
    return {name.casefold(): name for name in names}
