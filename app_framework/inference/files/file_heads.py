"""The columns of a file, which show whether it is a part of the same table as another one."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from contextlib import closing
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import islice
from pathlib import Path
from pkgutil import resolve_name
from tempfile import TemporaryDirectory

from app_framework._internal.tabular.errors import DatabaseError
from app_framework.files.compression import unpacked
from app_framework.files.errors import FileRefusedError
from app_framework.files.file_names import is_remote
from app_framework.files.formats import FORMATS, FileFormat, check_format
from app_framework.files.parsing.csv_layout import column_name, csv_layout
from app_framework.files.parsing.file_records import FileRecords, filled_rows
from app_framework.files.parsing.prepared_file import as_csv
from app_framework.files.parsing.text_file import literal_path
from app_framework.files.reading.file_sets import file_parts
from app_framework.files.settings import FileSettings
from app_framework.files.source_file import SourceFile

OBJECTS = 1_000
"""The number of objects whose names are the columns of a file."""
_AMBIGUOUS_DATE = re.compile(r"\s*[0-9]{1,2}[-./][0-9]{1,2}[-./][0-9]{2}")


@dataclass(frozen=True, slots=True)
class FileHead:
    """The beginning of a file."""

    columns: frozenset[str]  # in lower case
    names: tuple[str, ...]  # the same as the file writes them, in its order
    percentages: frozenset[str] = frozenset()  # the columns in which a value ends with a percent sign, if asked for
    optional: frozenset[str] = frozenset()  # the columns that only some of its objects have
    nested: frozenset[str] = frozenset()  # the columns with objects, whose keys become further columns
    numeric_dates: frozenset[str] = frozenset()  # the columns with dates such as 3/4/2024, if asked for

    def rename_columns(self, new: Mapping[str, str]) -> FileHead:
        """Return the head with new names, given by the present ones."""
        names = tuple(new.get(name, name) for name in self.names)
        optional = frozenset(
            _fold_name(new.get(name, name)) for name in self.names if _fold_name(name) in self.optional
        )
        return replace(self, columns=frozenset(map(_fold_name, names)), names=names, optional=optional)


def read_head(file: str, written: FileFormat, settings: FileSettings, *, with_values: bool = False) -> FileHead | None:
    """Return the beginning of a file. It is None if the file is elsewhere, or if loading it will explain a problem."""
    if is_remote(file):
        return None
    try:
        with TemporaryDirectory(prefix="app-framework-") as folder:
            path = unpacked(Path(file), Path(folder))
            check_format(path, written, file)
            if written == "parquet":
                return _read_parquet_head(path)
            if FORMATS[written].objects:
                return _read_objects_head(path, written, settings)
            return _read_rows_head(SourceFile(path, file), written, settings, Path(folder), with_values)
    except FileRefusedError, DatabaseError, OSError:
        return None


def read_sheet_heads(file: str, settings: FileSettings) -> dict[str, FileHead | None]:
    """Return the beginning of each sheet of a local workbook with several tables, and nothing for any other file."""
    from app_framework.files.parsing.spreadsheet import table_sheets  # it needs libraries for archives

    if is_remote(file):
        return {}
    try:
        with TemporaryDirectory(prefix="app-framework-") as folder:
            sheets = table_sheets(Path(file), Path(folder) / "workbook.zip", file)
    except FileRefusedError:
        return {}
    return {sheet: read_head(file, "xlsx", replace(settings, sheet=sheet)) for sheet in sheets if len(sheets) > 1}


def _read_parquet_head(path: Path) -> FileHead:
    from app_framework.database.engine.duckdb import MEMORY, Engine  # importing DuckDB takes a tenth of a second

    with closing(Engine(MEMORY)) as engine, closing(engine.cursor()) as cursor:
        rows = f"FROM read_parquet({literal_path(path)}, hive_partitioning = false)"
        names = tuple(column.name for column in cursor.describe(rows))
        return FileHead(frozenset(map(_fold_name, names)), names)


def _read_objects_head(path: Path, written: FileFormat, settings: FileSettings) -> FileHead | None:
    with closing(resolve_name(FORMATS[written].objects)(path, settings, "", ())) as objects:
        first = [record for record in islice(objects, OBJECTS) if isinstance(record, Mapping)]
    names = tuple(dict.fromkeys(name for record in first for name in record))
    columns = frozenset(map(_fold_name, names))
    cells = [cell for record in first for cell in record.items()]
    nested = frozenset(map(_fold_name, {name for name, cell in cells if isinstance(cell, Mapping)}))
    shared = (
        frozenset(_fold_name(name) for name in first[0] if all(name in record for record in first)) if first else ()
    )
    head = FileHead(columns, names, optional=columns.difference(shared), nested=nested)
    return _add_notations(head, cells) if columns else None


def _read_rows_head(
    source: SourceFile, written: FileFormat, settings: FileSettings, folder: Path, with_values: bool
) -> FileHead | None:
    for part, given in file_parts([source], written, settings, folder, is_one_of_several=True):
        cells, form, own, _ = as_csv(part, written, given, folder)
        layout = csv_layout(cells.path, form, own)
        names = [name for name in layout.names if name] or [f"column{place}" for place in range(len(layout.names))]
        rows = filled_rows(FileRecords(cells.path, form, layout).sample, len(layout.names)) if with_values else ()
        first = [row.cells for row in islice(rows, OBJECTS)]
        values = [cell for row_cells in first for cell in zip(layout.names, row_cells, strict=False)]
        return _add_notations(FileHead(frozenset(map(_fold_name, names)), tuple(names)), values)
    return None


def _add_notations(head: FileHead, cells: Iterable[tuple[str, object]]) -> FileHead:
    texts = [(name, cell) for name, cell in cells if isinstance(cell, str)]
    percentages = {name for name, text in texts if text.rstrip()[-1:] == "%"}
    dates = {name for name, text in texts if _AMBIGUOUS_DATE.match(text)}
    return replace(
        head, percentages=frozenset(map(_fold_name, percentages)), numeric_dates=frozenset(map(_fold_name, dates))
    )


@lru_cache(4_096)
def simplify_name(name: str) -> str:
    """Return what the spellings of one column have in common.

    >>> {simplify_name(name) for name in ("Paid Date", "paid_date", "PaidDate")}
    {'paiddate'}
    """
    return re.sub(r"[\s_]+", "", _fold_name(name)) or name


def _fold_name(name: str) -> str:
    return column_name(name).casefold()
