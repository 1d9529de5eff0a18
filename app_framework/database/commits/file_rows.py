"""Reads the rows of one file for an existing table."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.row_problems import RejectedRow, RowProblem
from app_framework.database.engine.transfer import transferred
from app_framework.database.errors import InvalidRowsError
from app_framework.database.model.columns import PROBLEMS_MAX
from app_framework.database.model.schema import TableSchema
from app_framework.errors import near_matches
from app_framework.files.errors import FileRefusedError
from app_framework.files.parsing.csv_layout import column_name
from app_framework.files.parsing.text_file import ROW
from app_framework.files.settings import FileSettings
from app_framework.files.source_file import SourceFile

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.files.formats import FileFormat
    from app_framework.files.parsing.prepared_file import PreparedFile
    from app_framework.files.reading.file_table import FileReader, FileTable

_logger = logging.getLogger("app_framework.database.file_rows")


class FileRows:
    """The rows of a file with the columns of a table.

    Args:
        file: the file, whose rows are numbered.
        table: the table.
        bad: the rows that do not have the columns of the file.
    """

    def __init__(self, file: FileTable, table: TableSchema, bad: Sequence[RejectedRow] = ()) -> None:
        self._file = file
        self._table = table
        self._bad = bad
        names = {column_name(name).casefold(): name for name in table.columns}
        if unnamed := [column.name for column in file.columns if column.name.casefold() not in names]:
            problems = [RowProblem(0, name, "the column has values, but no name in the header") for name in unnamed]
            raise InvalidRowsError(table.name, problems[:PROBLEMS_MAX])
        self._columns = {names[column.name.casefold()]: column for column in file.columns}

    @property
    def names(self) -> list[str]:
        """The columns of the table that the file has."""
        return [*self._columns]

    def rejected(self, limit: int) -> list[RejectedRow]:
        """Return rows that the table cannot take, at most `limit`, in their order."""
        rows = [*self._bad[:limit], *self._file.bad_rows(limit)]
        return sorted(rows, key=lambda row: row.row)[:limit]

    @contextmanager
    def transferred(self, cursor: Cursor, name: str) -> Iterator[str]:
        """Let a cursor of the database read the rows that the table can take.

        Args:
            cursor: the cursor.
            name: the name of the rows for it.

        Yields:
            The query with which the cursor reads them. It has all columns of the table, and the row numbers in column
            `ROW`.
        """
        with transferred(self._file.good(self._columns), self._file.cursor, cursor, name) as query:
            columns = ", ".join(
                f"CAST({quote(name) if name in self._columns else 'NULL'} AS {column.type.sql}) AS {quote(name)}"
                for name, column in self._table.columns.items()
            )
            yield f"SELECT {quote(ROW)}, {columns} FROM ({query})"


@contextmanager
def read_rows(
    reader: FileReader,
    path: Path,
    written: FileFormat,
    table: TableSchema,
    settings: FileSettings,
    *,
    bad_max: int,
) -> Iterator[FileRows]:
    """Read a file for a table and yield its rows.

    Args:
        reader: reads it.
        path: the file.
        written: its format.
        table: the table. Its own settings apply where `settings` has none.
        settings: the user's settings for the file.
        bad_max: the maximum number of rows that do not have the columns of the file.

    Raises:
        InvalidRowsError: the file cannot be read, or has other columns than the table.
    """
    bad: list[RejectedRow] = []

    def take(row: RejectedRow) -> None:
        if len(bad) == bad_max:
            raise FileRefusedError(f"more than {bad_max:,} rows do not have the columns of the header")
        bad.append(row)

    def check(files: Sequence[PreparedFile]) -> None:
        if problems := list(islice(_find_column_problems(files[0], table), PROBLEMS_MAX)):
            raise InvalidRowsError(table.name, problems)

    types = {column.name: column.type for column in table.columns.values()}
    settings = settings.over(table.settings)
    try:
        with reader.table(
            [SourceFile(path, "")], written, settings, types, is_write=True, bad=take, check=check
        ) as rows:
            # Among thousands of small batches, some rows have the sum of the others by chance.
            by_chance = [doubt for doubt in rows.doubts if doubt.kind == "unlabelled-sum"]
            rows.doubts = [doubt for doubt in rows.doubts if doubt not in by_chance]
            rows.refuse_doubts()
            for warning in (*by_chance, *rows.warnings):
                _logger.warning("table %s: %s", table.name, warning)
            yield FileRows(rows, table, bad)
    except FileRefusedError as error:
        problem = RowProblem(0, error.column, f"the rows cannot be read: {error}")
        raise InvalidRowsError(table.name, [problem]) from None


def _find_column_problems(file: PreparedFile, table: TableSchema) -> Iterator[RowProblem]:
    """Yield a problem for each column that the table does not have, or that the header contains twice."""
    known = {column_name(name).casefold() for name in table.columns}
    repeated = file.repeated
    for name in file.text.columns:
        if name in repeated:
            yield RowProblem(0, repeated[name], "the header names it twice")
        elif name.casefold() not in known and name not in file.unnamed:
            near = near_matches(name, table.columns)
            yield RowProblem(0, name, f"table {table.name!r} has no such column", near)
