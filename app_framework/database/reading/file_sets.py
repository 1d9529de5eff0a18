"""Rules for tables that have several files or sheets."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence, Sized
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from app_framework.database.files.encoding import is_utf_8
from app_framework.database.files.errors import FileRefusedError, setting
from app_framework.database.files.formats import FORMATS, FileFormat, check_format
from app_framework.database.files.settings import ALL_SHEETS, SHEET_SEPARATOR, FileSettings
from app_framework.database.files.source_file import SourceFile
from app_framework.database.model.renamed_columns import (
    RenamedColumns,
    declare_renames,
    list_renames,
)
from app_framework.database.parsing.prepared_file import PreparedFile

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
            from app_framework.database.parsing.spreadsheet import list_all_sheets  # it needs libraries for archives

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


def check_columns(files: Sequence[PreparedFile], declared: Iterable[str], renamed: RenamedColumns) -> None:
    """Check that all files have the same columns, apart from declared ones. Objects may lack any.

    Raises:
        FileRefusedError: a file has other columns than most files.
    """
    named = [(file, _named(file)) for file in files if file.layout is not None]
    if len(named) < 2:
        return
    usual = Counter(frozenset(names) for _, names in named).most_common(1)[0][0]
    example, spelled = next((file, names) for file, names in named if names.keys() == usual)
    known = {name.casefold() for name in declared}
    for file, names in named:
        odd = next((name for name in [*spelled, *names] if name not in (names.keys() & usual) | known), None)
        if odd is not None:
            has = "a" if odd in names else "no"
            advice = "Set `allow-missing-columns: true` if files may lack columns"
            if renames := _find_renames(spelled, [own for _, own in named]):
                earlier = [(new, old) for new, old in list_renames(renamed) if new in dict(renames)]
                others = " and ".join(repr(old) for _, old in renames)
                verb = "is the same column" if len(renames) == 1 else "are the same columns"
                columns = setting("columns", declare_renames([*earlier, *renames]))
                advice += f", or give the table {columns} if {others} {verb}"
            raise FileRefusedError(
                f"it has {has} column {(names | spelled)[odd]!r}, unlike {example.source.name}",
                file=file.source.name,
                advice=advice,
            )


def _find_renames(usual: Mapping[str, str], headers: Sequence[Mapping[str, str]]) -> list[tuple[str, str]]:
    """Return the usual and the other name of the one column in which each header may differ."""
    renames = {}
    for header in headers:
        lacking = [usual[name] for name in usual.keys() - header.keys()]
        further = [header[name] for name in header.keys() - usual.keys()]
        if len(lacking) == len(further) == 1:
            renames[further[0]] = lacking[0]
    return [(new, old) for old, new in renames.items()]


def _named(file: PreparedFile) -> dict[str, str]:
    """Return the names of the columns in the file by their form for comparisons, or of all if none has a name."""
    names = [name for name in file.text.names if name not in file.unnamed] or file.text.names
    return {name.casefold(): name for name in names}
