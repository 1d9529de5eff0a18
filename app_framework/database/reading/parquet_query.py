"""The rows of Parquet files as a query. Their columns have types, so no format must be recognised."""

# ruff: noqa: S608 - names are quoted, texts are literals

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import count
from typing import TYPE_CHECKING

from app_framework.database.files.errors import FileRefusedError
from app_framework.database.files.formats import check_format
from app_framework.database.files.settings import RECOGNISED
from app_framework.database.files.source_file import SourceFile
from app_framework.database.model.columns import fits, misfit, write_conversion
from app_framework.database.model.datatype import DataType, exact_types
from app_framework.database.model.quoting import literal_or_null, quote
from app_framework.database.model.version_columns import HIDDEN
from app_framework.database.parsing.text_file import literal_path
from app_framework.database.reading.column_types import ColumnTypes
from app_framework.database.reading.notation_choice import NotationChoice

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

_FolderValue = tuple[str, str | None]


@dataclass(frozen=True, slots=True)
class SourceQuery:
    """A query for rows, with its columns."""

    sql: str  # the query
    columns: Sequence[str]  # the columns of the rows


def parquet_query(cursor: Cursor, files: Sequence[SourceFile], types: Mapping[str, DataType]) -> SourceQuery:
    """Return the query for the rows of Parquet files.

    Args:
        cursor: the cursor of an engine that can read files.
        files: the files. Their columns are matched by name.
        types: the required types of columns.

    Raises:
        FileRefusedError: a file has another format, or a value does not fit its type.
    """
    for file in files:
        check_format(file.path, "parquet", file.name)
    return convert_columns(cursor, _select_all_rows(cursor, files), types)


def convert_columns(cursor: Cursor, rows: str, types: Mapping[str, DataType]) -> SourceQuery:
    """Return a query with the required types, and with names that a table can have.

    Raises:
        FileRefusedError: a value does not fit its type.
    """
    found = {column.name: column for column in cursor.describe(rows)}
    if names := _rename_reserved_columns(found):
        renamed = ", ".join(f"{quote(old)} AS {quote(new)}" for old, new in names.items())
        rows = f"SELECT * RENAME ({renamed}) FROM ({rows})"
        found = {column.name: column for column in cursor.describe(rows)}
    own = {name.casefold(): name for name in found}
    casts: list[str] = []
    for name, kind in types.items():
        column = found.get(own.get(name.casefold(), ""))
        if column is None or column.type.sql == kind.sql:
            continue
        if not fits(column.type, kind):
            reason = f"the files have {column.type.name}, which cannot become {kind.name}"
            raise FileRefusedError(reason, column=column.name)
        condition = misfit(quote(column.name), column.type, kind)
        if bad := cursor.rows(f"SELECT CAST({quote(column.name)} AS VARCHAR) FROM ({rows}) WHERE {condition} LIMIT 1"):
            wanted = f"{kind.name}, because the column's ENUM does not have it" if kind.members else kind.name
            raise FileRefusedError(f"{bad[0][0]} cannot be stored as {wanted}", column=column.name)
        casts.append(f"{write_conversion(quote(column.name), column.type, kind)} AS {quote(column.name)}")
    sql = f"SELECT * REPLACE ({', '.join(casts)}) FROM ({rows})" if casts else rows
    return SourceQuery(sql, list(found))


def _rename_reserved_columns(columns: Iterable[str]) -> dict[str, str]:
    """Return other names for the columns that are called like those of the history of a table."""
    taken = {name.casefold() for name in columns}
    return {
        name: next(new for number in count(1) if (new := f"{name}_{number}").casefold() not in taken)
        for name in columns
        if name.casefold() in HIDDEN
    }


def _select_all_rows(cursor: Cursor, files: Sequence[SourceFile]) -> str:
    """Return the query for all rows, with additional columns from the names of the files' folders."""
    alike: dict[tuple[tuple[_FolderValue, ...], object], list[SourceFile]] = {}
    decimals = _read_decimal_types(cursor, files) if len(files) > 1 else {}
    for file in files:
        alike.setdefault((tuple(file.folder.items()), decimals.get(str(file.path))), []).append(file)
    values = _write_folder_values(cursor, [folder for folder, _ in alike])
    queries = []
    for (folder, _), inside in alike.items():
        paths = ", ".join(literal_path(file.path) for file in inside)
        # The statistics of a file leave out NaN. Without `can_have_nan`, DuckDB would decide conditions by them.
        options = f"union_by_name = {str(len(inside) > 1).lower()}, hive_partitioning = false, can_have_nan = true"
        read = f"read_parquet([{paths}], {options})"
        own = {column.name.casefold() for column in cursor.describe(f"FROM {read}")} if folder else set()
        more = "".join(f", {values[item]} AS {quote(item[0])}" for item in folder if item[0].casefold() not in own)
        queries.append(f"SELECT *{more} FROM {read}")
    return queries[0] if len(queries) == 1 else " UNION ALL BY NAME ".join(_preserve_digits(cursor, queries))


def _read_decimal_types(cursor: Cursor, files: Sequence[SourceFile]) -> dict[object, object]:
    """Return the types of the decimals in each file, by its path."""
    paths = ", ".join(literal_path(file.path) for file in files)
    found = "list((name, precision, scale) ORDER BY name, precision, scale)"
    rows = f"SELECT file_name, {found}::VARCHAR FROM parquet_schema([{paths}]) WHERE scale IS NOT NULL GROUP BY ALL"
    return {row[0]: row[1] for row in cursor.rows(rows)}


def _preserve_digits(cursor: Cursor, queries: Sequence[str]) -> Iterator[str]:
    """Yield queries whose decimals keep their digits when the engine puts the rows together."""
    columns = [{column.name.casefold(): column for column in cursor.describe(query)} for query in queries]
    types: dict[str, list[DataType]] = {}
    for name, column in (item for file_columns in columns for item in file_columns.items()):
        types.setdefault(name, []).append(column.type)
    exact = {name: iter(exact_types(found)) for name, found in types.items()}
    for query, file_columns in zip(queries, columns, strict=True):
        casts = [(column.name, next(exact[name])) for name, column in file_columns.items()]
        replaced = ", ".join(f"CAST({quote(name)} AS {kind}) AS {quote(name)}" for name, kind in casts if kind)
        yield f"SELECT * REPLACE ({replaced}) FROM ({query})" if replaced else query


def _write_folder_values(cursor: Cursor, folders: Sequence[tuple[_FolderValue, ...]]) -> dict[_FolderValue, str]:
    """Return the SQL of the values in the names of folders. Their type is found as for a column of text."""
    texts: dict[str, dict[str | None, None]] = {}
    for name, value in (item for folder in folders for item in folder):
        texts.setdefault(name, {})[value] = None
    found: dict[_FolderValue, str] = {}
    for name, column in texts.items():
        rows = f"SELECT unnest([{', '.join(map(literal_or_null, column))}]) AS {quote(name)}"
        (reading,) = ColumnTypes(cursor, rows, NotationChoice(RECOGNISED, point_only=True), declared={}).decide([name])
        for value in column:
            found[name, value] = f"CAST({literal_or_null(value)} AS {reading.type.sql})"
    return found
