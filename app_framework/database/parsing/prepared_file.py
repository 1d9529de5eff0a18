"""Prepares files for the engine. Files that it cannot read directly are converted to CSV first."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from pkgutil import resolve_name

from app_framework.database.files.compression import unpacked
from app_framework.database.files.encoding import UTF_8, TextForm, text_form
from app_framework.database.files.formats import FORMATS, FileFormat, check_format
from app_framework.database.files.settings import FileSettings
from app_framework.database.files.source_file import SourceFile
from app_framework.database.model.rejected_rows import RejectedRow
from app_framework.database.parsing.csv_layout import CsvLayout, csv_layout
from app_framework.database.parsing.csv_rows import csv_rows
from app_framework.database.parsing.regular import write_objects, write_rows
from app_framework.database.parsing.text_file import TextFile
from app_framework.database.versions.history import HIDDEN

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

    @property
    def repeated(self) -> dict[str, str]:
        """The repeated names in the header, by the new names of the further columns."""
        given = self.layout.names if self.layout is not None else ()
        return {unique: name for unique, name in zip(self.text.names, given, strict=False) if name and name != unique}

    def line_of(self, row: int) -> int:
        """Return the number of the line on which a row begins, from 1; 0 for files without lines."""
        if self.form is None or self.layout is None:
            return 0
        rows = csv_rows(self.source.path, self.form, self.layout, bad=lambda _: None)
        return next((line for number, line, _ in rows if number == row), 0)


def prepare(
    source: SourceFile,
    written: FileFormat,
    settings: FileSettings,
    folder: Path,
    *,
    header: bool = False,
    known: Collection[str] = (),
    bad: TakeBadRow | None = None,
) -> PreparedFile:
    """Recognise the format of a file, and convert it to CSV if the engine cannot read it.

    JSON without objects has no columns.

    Args:
        source: the file.
        written: its format.
        settings: the user's settings for it.
        folder: a folder for converted files, which is created when it is needed.
        header: whether the first row must contain the column names.
        known: the names of columns that it may have.
        bad: receives the rows that do not fit, which are then left out. Without it, the file is refused.

    Raises:
        FileRefusedError: the file cannot be read.
    """
    source = replace(source, path=unpacked(source.path, folder, file=source.name))
    check_format(source.path, written, source.name)
    if reader := FORMATS[written].objects:
        folder.mkdir(exist_ok=True)
        objects, path = resolve_name(reader)(source.path, settings, source.name, known), folder / "rows.csv"
        kinds, is_ragged = write_objects(path, objects, nulls=settings.null_values, file=source.name)
        text = TextFile(
            source.name,
            path,
            tuple(kinds),
            numbered=True,
            empty_texts=True,
            is_ragged=is_ragged,
            folder=source.folder,
        )
        return PreparedFile(source, text, kinds=kinds)
    sheet = None
    if written == "xlsx":
        from app_framework.database.parsing.spreadsheet import write_sheet  # it needs libraries for archives and XML

        folder.mkdir(exist_ok=True)
        path = folder / "sheet.csv"
        sheet = write_sheet(source.path, path, sheet=settings.sheet, cells=settings.range, file=source.name)
        source, form = replace(source, path=path), TextForm(UTF_8, "")
        settings = replace(settings, delimiter=",", quote='"', escape="", comment="none")
    else:
        form = text_form(source.path, settings.encoding, file=source.name)
    layout = csv_layout(source.path, form, settings, file=source.name, header=header, known=known)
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
    prepared = PreparedFile(source, text, form, layout, unnamed)
    if sheet is not None:
        sheet.check(layout, source.name)
        kinds = {name: sheet.kinds(place, layout.first_row) for place, name in enumerate(names)}
        return replace(rewritten(prepared, folder, bad), form=None, kinds=kinds)
    is_regular = form.encoding.startswith(UTF_8) and bool(form.line_end) and layout.is_plain
    return prepared if is_regular else rewritten(prepared, folder, bad)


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
