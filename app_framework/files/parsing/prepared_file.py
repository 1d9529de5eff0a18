"""Prepares files for the engine. Files that it cannot read directly are converted to CSV first."""

from __future__ import annotations

import csv
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from pkgutil import resolve_name
from typing import TYPE_CHECKING

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.row_problems import RejectedRow
from app_framework._internal.tabular.sessions import Session
from app_framework._internal.tabular.version_columns import HIDDEN
from app_framework.files.compression import unpacked
from app_framework.files.encoding import UTF_8, TextForm, text_form
from app_framework.files.errors import FileRefusedError
from app_framework.files.file_doubt import FileDoubt
from app_framework.files.formats import FORMATS, FileFormat, check_format
from app_framework.files.load_warning import LoadWarning
from app_framework.files.parsing.cell_range import CellRange
from app_framework.files.parsing.csv_layout import CsvLayout, column_name, csv_layout, csv_signs
from app_framework.files.parsing.csv_rows import csv_rows
from app_framework.files.parsing.file_records import FileRecords
from app_framework.files.parsing.flattening import Flattener, flatten_objects
from app_framework.files.parsing.json_lines import json_lines
from app_framework.files.parsing.plain_copy import copy_range, copy_rows
from app_framework.files.parsing.regular import write_objects, write_rows
from app_framework.files.parsing.table_check import check_table
from app_framework.files.parsing.text_file import TextFile
from app_framework.files.settings import FileSettings
from app_framework.files.source_file import SourceFile

if TYPE_CHECKING:
    from app_framework.files.parsing.spreadsheet import Sheet

COPIED_BYTES_MIN = 1 << 16
"""The size from which the engine reads a copy of the rows of a file, instead of Python taking them apart."""

TakeBadRow = Callable[[RejectedRow], None]


@dataclass(frozen=True, slots=True)
class PreparedFile:
    """A file that the engine can read."""

    source: SourceFile  # the original file
    text: TextFile  # the file that the engine reads
    form: TextForm | None = None  # its encoding; None for files without lines
    layout: CsvLayout | None = None  # its layout; None for other formats than CSV
    unnamed: frozenset[str] = frozenset()  # the columns without a name in the file
    # The kinds of values of each column, if the format has types.
    kinds: Mapping[str, frozenset[str]] = field(default_factory=dict)
    types: Mapping[str, str] = field(default_factory=dict)  # the types that all values of a column are known to have
    doubts: Sequence[FileDoubt] = ()  # about its rows, and the units of a sheet's durations
    warnings: Sequence[LoadWarning] = ()
    has_totals: bool = False  # whether totals are left out
    # By column, the name and the text of each cell of a sheet that has an error such as #REF!.
    errors: Mapping[str, Sequence[tuple[str, str]]] = field(default_factory=dict)

    @property
    def repeated(self) -> dict[str, str]:
        """The repeated names in the header, by the new names of the further columns."""
        given = self.layout.names if self.layout is not None else ()
        return {unique: name for unique, name in zip(self.text.names, given, strict=False) if name and name != unique}

    def rename_columns(self, names: Mapping[str, str]) -> PreparedFile:
        """Return the file with other names for some columns."""
        return replace(
            self,
            text=replace(self.text, names=tuple(names.get(name, name) for name in self.text.names)),
            kinds={names.get(name, name): kinds for name, kinds in self.kinds.items()},
            types={names.get(name, name): kind for name, kind in self.types.items()},
            errors={names.get(name, name): cells for name, cells in self.errors.items()},
        )

    def line_of(self, row: int) -> int:
        """Return the number of the line on which a row begins, from 1; 0 for files without lines."""
        if self.form is None or self.layout is None:
            return 0
        rows = csv_rows(self.source.path, self.form, self.layout, bad=lambda _: None)
        return next((line for number, line, _ in rows if number == row), 0)


@dataclass(frozen=True, slots=True)
class FileReading:
    """The circumstances in which files are read."""

    settings: FileSettings  # the user's settings
    declared: Mapping[str, DataType] = field(default_factory=dict)  # the types of columns that the files may have
    header: bool = False  # whether the first row must contain the column names
    bad: TakeBadRow | None = None  # receives the rows that do not fit. Without it, the file is refused.
    is_write: bool = False  # whether a sender expects every row to be stored, and reads no log
    keeps_ambiguous: bool = False  # whether an ambiguous column is text with a doubt. Otherwise, the file is refused.


def prepare(
    source: SourceFile, written: FileFormat, reading: FileReading, folder: Path, cursor: Session
) -> PreparedFile:
    """Recognise the format of a file, and convert it to CSV if the engine cannot read it.

    JSON without objects has no columns.

    Args:
        source: the file.
        written: its format.
        reading: the settings for it.
        folder: a folder for converted files, which is created when it is needed.
        cursor: the cursor of the engine that reads it.

    Raises:
        FileRefusedError: the file cannot be read.
    """
    source = replace(source, path=unpacked(source.path, folder, file=source.name))
    check_format(source.path, written, source.name)
    if FORMATS[written].objects:
        lines = _lines(source, written, reading, folder, cursor)
        return lines or _convert_objects(source, written, reading, folder)
    source, form, settings, sheet = as_csv(source, written, reading.settings, folder)
    layout = csv_layout(source.path, form, settings, file=source.name, header=reading.header, known=reading.declared)
    checked = check_table(source.path, form, layout, settings, source.name, sheet, cursor, is_write=reading.is_write)
    layout = checked.layout
    names, unnamed = _columns(layout.names)
    text = TextFile(
        source.name,
        source.path,
        names,
        layout.delimiter,
        layout.quote,
        form.line_end,
        has_header=layout.first_row == 1,
        folder=source.folder,
    )
    prepared = PreparedFile(
        source,
        text,
        form,
        layout,
        unnamed,
        doubts=checked.doubts,
        warnings=checked.warnings,
        has_totals=checked.has_totals,
    )
    if sheet is not None:
        sheet.check(layout, source.name)
        kinds = {name: sheet.kinds(place, layout.first_row) for place, name in enumerate(names[: len(sheet.last)])}
        errors: dict[str, list[tuple[str, str]]] = {}
        if sheet.errors or sheet.durations:
            end = FileRecords(source.path, form, layout).find_end()
            for place, cell, error in sheet.list_errors(layout, end):
                errors.setdefault(names[place], []).append((cell, error))
            doubts = [*prepared.doubts, *sheet.doubt_durations(layout, end, names, source.name)]
            prepared = replace(prepared, doubts=doubts)
        return replace(rewritten(prepared, folder, reading.bad), form=None, kinds=kinds, errors=errors)
    if form.encoding.startswith(UTF_8) and form.line_end and layout.is_plain:
        return prepared
    folder.mkdir(exist_ok=True)
    copy = folder / "table.csv"
    is_copied = source.path.stat().st_size > COPIED_BYTES_MIN and copy_rows(source.path, form, layout, copy)
    if is_copied and (line_end := text_form(copy, UTF_8).line_end):
        return replace(prepared, text=replace(text, path=copy, line_end=line_end, has_header=False))
    return rewritten(prepared, folder, reading.bad)


def as_csv(
    source: SourceFile, written: FileFormat, settings: FileSettings, folder: Path
) -> tuple[SourceFile, TextForm, FileSettings, Sheet | None]:
    """Return the cells of a sheet or a CSV file as a CSV file, with its encoding, the settings for it, and the sheet.

    Raises:
        FileRefusedError: the file cannot be read.
    """
    path = folder / "cells.csv"
    sheet = None
    if written == "xlsx":
        from app_framework.files.parsing.spreadsheet import write_sheet  # it needs libraries for archives and XML

        folder.mkdir(exist_ok=True)
        decimal = (settings.decimal or ("," if settings.thousands == "." else "")) if settings.convert_texts else None
        sheet = write_sheet(
            source.path, path, sheet=settings.sheet, cells=settings.range, file=source.name, decimal=decimal
        )
        delimiter = ","
    else:
        form = text_form(source.path, settings.encoding, file=source.name)
        if not settings.range:
            return source, form, settings, None
        folder.mkdir(exist_ok=True)
        signs = csv_signs(source.path, form, settings)
        try:
            copy_range(source.path, form, signs, CellRange.parse(settings.range), path)
        except (UnicodeError, csv.Error) as error:
            raise FileRefusedError(f"it cannot be read: {error}", file=source.name) from None
        delimiter = signs.delimiter
    settings = replace(settings, delimiter=delimiter, quote='"', escape="", comment="none")
    return replace(source, path=path), TextForm(UTF_8, "" if sheet else "\n"), settings, sheet


def _lines(
    source: SourceFile, written: FileFormat, reading: FileReading, folder: Path, cursor: Session
) -> PreparedFile | None:
    """Return a file of JSON that the engine reads directly, or None."""
    settings = reading.settings
    if FORMATS[written].source != "json" or settings.path or settings.null_values:
        return None
    form = text_form(source.path, settings.encoding, file=source.name)
    texts = {column_name(name).casefold() for name, kind in reading.declared.items() if kind.family == "text"}
    lines = json_lines(cursor, source, form, folder / "lines.jsonl", flatten=bool(settings.flatten), texts=texts)
    return PreparedFile(source, lines.text, kinds=lines.kinds, types=lines.types) if lines else None


def _convert_objects(source: SourceFile, written: FileFormat, reading: FileReading, folder: Path) -> PreparedFile:
    """Convert a file with objects."""
    settings = reading.settings
    path = folder / "rows.csv"
    folder.mkdir(exist_ok=True)
    objects = resolve_name(FORMATS[written].objects)(source.path, settings, source.name, reading.declared)
    objects, flattener = flatten_objects(objects) if settings.flatten else (objects, Flattener(()))
    kinds, is_ragged = write_objects(path, objects, nulls=settings.null_values, file=source.name)
    names = [name if name.strip() else own for name, own in zip(kinds, _columns(map(str.strip, kinds))[0], strict=True)]
    text = TextFile(
        source.name, path, tuple(names), numbered=True, empty_texts=True, is_ragged=is_ragged, folder=source.folder
    )
    # A null in the place of an object is no column.
    unnamed = frozenset(flattener.parents.values())
    return PreparedFile(source, text, unnamed=unnamed, kinds=dict(zip(names, kinds.values(), strict=True)))


def rewritten(prepared: PreparedFile, folder: Path, bad: TakeBadRow | None = None) -> PreparedFile:
    """Convert a CSV file to one that the engine can read, with a strict reader.

    Args:
        prepared: the file.
        folder: a folder for converted files, which is created when it is needed.
        bad: receives the rows that do not fit, which are then left out. Without it, the file is refused.

    Raises:
        FileRefusedError: a row does not have the file's columns, or cannot be read.
    """
    assert prepared.form is not None
    assert prepared.layout is not None
    folder.mkdir(exist_ok=True)
    rows = csv_rows(prepared.source.path, prepared.form, prepared.layout, file=prepared.source.name, bad=bad)
    path = folder / "rows.csv"
    write_rows(path, ((number, cells) for number, _, cells in rows))
    text = TextFile(prepared.source.name, path, prepared.text.names, numbered=True, folder=prepared.source.folder)
    return replace(prepared, text=text)


def _columns(names: Iterable[str]) -> tuple[tuple[str, ...], frozenset[str]]:
    """Return unique names that tables can have, and those of columns that have no name in the file."""
    taken = set(HIDDEN)
    unnamed: set[str] = set()
    unique: list[str] = []
    numbers: Counter[str] = Counter()
    for place, name in enumerate(names):
        chosen = base = name or f"column{place}"
        while chosen.casefold() in taken:
            numbers[base.casefold()] += 1
            chosen = f"{base}_{numbers[base.casefold()]}"
        taken.add(chosen.casefold())
        unique.append(chosen)
        if not name:
            unnamed.add(chosen)
    return tuple(unique), frozenset(unnamed)
