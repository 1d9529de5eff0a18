"""Counts the rows of CSV files and spreadsheets that settings such as `skip-totals` leave out."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory

from app_framework._internal.tabular.errors import DatabaseError
from app_framework.files.compression import unpacked
from app_framework.files.errors import FileRefusedError
from app_framework.files.formats import FORMATS, FileFormat
from app_framework.files.parsing.csv_layout import csv_layout, width
from app_framework.files.parsing.file_records import FileRecords
from app_framework.files.parsing.prepared_file import as_csv
from app_framework.files.parsing.table_check import check_table
from app_framework.files.reading.file_sets import file_parts
from app_framework.files.settings import FileSettings
from app_framework.files.source_file import SourceFile

_SKIPPING = ("skip_rows", "skip_last_rows", "skip_totals", "skip_footers", "skip_repeated_headers")


def list_skipping_settings(written: FileFormat, settings: FileSettings) -> list[str]:
    """Return the names of the settings that may leave out rows of files."""
    names = (name for name in _SKIPPING if getattr(settings, name) and name in FORMATS[written].settings)
    return [name.replace("_", "-") for name in names]


def count_skipped_rows(path: Path, written: FileFormat, settings: FileSettings) -> int:
    """Return the number of rows of a file that are left out. It is 0 if loading the file will explain a problem."""
    try:
        with TemporaryDirectory(prefix="app-framework-") as name:
            folder = Path(name)
            source = SourceFile(unpacked(path, folder), path.name)
            parts = file_parts([source], written, settings, folder, is_one_of_several=True)
            return sum(_count_in_part(part, written, own, folder) for part, own in parts)
    except FileRefusedError, DatabaseError, OSError:
        return 0


def _count_in_part(part: SourceFile, written: FileFormat, given: FileSettings, folder: Path) -> int:
    cells, form, settings, sheet = as_csv(part, written, given, folder)
    layout = csv_layout(cells.path, form, settings)
    checked = check_table(cells.path, form, layout, settings, part.name, sheet).layout
    records = FileRecords(cells.path, form, layout)
    lines = set(checked.left_out)
    lines.update(record.line for record in records.above[: settings.skip_rows or 0] if width(record.cells))
    if checked.end:
        lines.update(record.line for record in records.all() if record.line >= checked.end and width(record.cells))
    return len(lines) + layout.last_rows
