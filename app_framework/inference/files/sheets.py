"""The sheets that one table reads together. They are checked like files, and named like `sales.xlsx#March`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from app_framework.database.model.schema import Table
from app_framework.files.errors import FileRefusedError
from app_framework.files.file_names import is_remote
from app_framework.files.reading.file_sets import SHEET_COLUMN
from app_framework.files.settings import ALL_SHEETS, SHEET_SEPARATOR
from app_framework.inference.files.file_groups import DataFile, remove_periods, split_sheet
from app_framework.inference.files.file_heads import read_sheet_heads
from app_framework.inference.model import TableRoles
from app_framework.inference.opened.warning_kinds import ModelWarning


def split_workbooks(table: Table, files: Sequence[DataFile]) -> list[DataFile]:
    """Return the sheets of a table as files; none unless it reads several of one workbook."""
    if table.source is None or table.source.format != "xlsx":
        return []
    settings = table.source.settings.over(table.settings)
    if settings.sheet != ALL_SHEETS and SHEET_SEPARATOR not in settings.sheet:
        return []
    named = settings.sheet.split(SHEET_SEPARATOR)
    sheets = []
    for file in files:
        heads = read_sheet_heads(file.name, settings) | dict.fromkeys(_find_empty_sheets(file.name))
        parts = [
            replace(file, name=f"{file.name}#{sheet}", head=head, sheets=(), renames=())
            for sheet, head in heads.items()
            if settings.sheet == ALL_SHEETS or sheet in named
        ]
        sheets += [part.rename_columns(table.renamed_columns) for part in parts] or [file]
    return sheets if len(sheets) > len(files) else []


def _find_empty_sheets(file: str) -> list[str]:
    """Return the sheets that give no rows, although they have the header of the others, or are named like them."""
    from app_framework.files.parsing.spreadsheet import list_other_sheets, table_sheets  # they need more libraries

    if is_remote(file):
        return []
    try:
        with TemporaryDirectory(prefix="app-framework-") as folder:
            workbook = Path(file), Path(folder) / "workbook.zip", file
            others = list_other_sheets(*workbook)
            tables = table_sheets(*workbook) if others else []
    except FileRefusedError:
        return []
    series = {remove_periods(name.casefold()) for name in tables}
    named = (name for name, has_header in others.items() if has_header or remove_periods(name.casefold()) in series)
    return [*named] if len(tables) > 1 else []


def hide_sheet_column(roles: TableRoles) -> TableRoles:
    """Return a table without the names of its sheets, in which alone a copied row differs from its original."""
    columns = {name: column for name, column in roles.profile.columns.items() if name != SHEET_COLUMN}
    own = {name: role for name, role in roles.roles.items() if name != SHEET_COLUMN}
    return replace(roles, profile=replace(roles.profile, columns=columns), roles=own)


def drop_known_warnings(of_sheets: Sequence[ModelWarning], of_files: Sequence[ModelWarning]) -> Iterator[ModelWarning]:
    """Yield the warnings about sheets that say more than those about whole workbooks."""
    for warning in of_sheets:
        workbooks = {split_sheet(name)[0] for name in warning.files}
        alike = [other for other in of_files if other.kind == warning.kind]
        is_between_files = len(workbooks) > 1 and any(workbooks <= {*other.files} for other in alike)
        is_known_gap = bool(warning.gaps) and {*warning.gaps} <= {gap for other in of_files for gap in other.gaps}
        if not (is_between_files or is_known_gap):
            yield warning
