"""The way from a source to its rows: local copies of its files, its condition, and the names of its columns."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import logging
import shutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, closing, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from app_framework._internal.tabular.datatype import VARCHAR, DataType
from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.sessions import Session
from app_framework.database.errors import ExpressionError
from app_framework.database.expressions.parser import Expression, ExpressionParser, Name, UnresolvedNameError
from app_framework.database.lakes.predicates import derive_predicate
from app_framework.database.lakes.rows import streaming
from app_framework.database.lakes.snapshot import LakeSnapshot
from app_framework.database.model.schema import Table
from app_framework.database.model.source import Source
from app_framework.errors import near_matches
from app_framework.files.errors import FileRefusedError
from app_framework.files.formats import format_of_files
from app_framework.files.reading.column_naming import ColumnNaming
from app_framework.files.reading.load_progress import NO_PROGRESS, LoadProgress
from app_framework.files.reading.parquet_query import parquet_query
from app_framework.files.renamed_columns import (
    RenamedColumns,
    find_new_names,
    list_previous_names,
    list_renames,
)
from app_framework.files.source_file import SourceFile

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor, Engine
    from app_framework.files.reading.file_table import FileReader, FileTable

_logger = logging.getLogger("app_framework.database.table_loader")


@contextmanager
def read_files(
    engine: Engine,
    open_reader: Callable[[], FileReader],
    table: Table,
    types: Mapping[str, DataType],
    files: Sequence[SourceFile],
) -> Iterator[tuple[Session, str]]:
    """Yield the query for the rows of a table's files with a session of its own, without loading them."""
    source = table.source
    assert source is not None
    naming = name_columns(table)
    with fetch_files(files, engine) as local:
        if source.format == "parquet":
            with closing(engine.cursor()) as cursor:
                yield cursor, parquet_query(cursor, local, types, naming).sql
            return
        with parse_files(open_reader(), table, types, local) as rows:
            if misfits := rows.misfits(1):
                raise FileRefusedError(str(misfits[0]))
            yield rows.cursor, rows.query


def parse_files(
    reader: FileReader,
    table: Table,
    types: Mapping[str, DataType],
    files: Sequence[SourceFile],
    progress: LoadProgress = NO_PROGRESS,
) -> AbstractContextManager[FileTable]:
    """Read the local files of a table that have another format than Parquet."""
    source = table.source
    assert source is not None
    return reader.table(
        files,
        format_of_files(source.format),
        source.settings.over(table.settings),
        types,
        # The cube of opened files follows the types, so it would lack such a column instead of refusing it.
        keeps_ambiguous=table.load_listener is None,
        progress=progress,
        naming=name_columns(table),
    )


@contextmanager
def fetch_files(files: Sequence[SourceFile], engine: Engine) -> Iterator[Sequence[SourceFile]]:
    """Yield the files, with copies of those that the engine cannot reach in a local folder each."""
    if not engine.is_sealed and all(file.remote is None for file in files):
        yield files
        return
    with engine.temporary_folder() as folder:
        local: list[SourceFile] = []
        for number, file in enumerate(files):
            if file.remote is None and not engine.is_sealed:
                local.append(file)
            else:
                local.append(_copy_file(file, folder / str(number)))
        yield local


def _copy_file(file: SourceFile, folder: Path) -> SourceFile:
    """Download or copy a file into a new folder, where it keeps its name."""
    folder.mkdir()
    if file.remote:
        return replace(file, path=file.remote.fetch(folder))
    return replace(file, path=shutil.copyfile(file.path, folder / file.path.name))


def count_bytes(files: Sequence[SourceFile]) -> int:
    """Return the size of the local ones among some files."""
    return sum(file.path.stat().st_size for file in files if file.remote is None)


def write_condition(cursor: Session, table: str, where: str, select: str, renamed: RenamedColumns | None = None) -> str:
    """Return the SQL for the `where` of a source over the columns of a query. `renamed` ones have all their names.

    Raises:
        ExpressionError: it is invalid.
    """
    return _read_condition(cursor, table, where, select, renamed).sql


def list_condition_columns(cursor: Session, table: Table, select: str) -> list[str]:
    """Return the columns of a query that the `where` of a table's source reads."""
    if table.source is None or not table.source.where:
        return []
    return [*map(str, _read_condition(cursor, table.name, table.source.where, select, table.renamed_columns).names)]


def _read_condition(cursor: Session, table: str, where: str, select: str, renamed: RenamedColumns | None) -> Expression:
    columns = {column.name: column for column in cursor.describe(select)}
    folded = {name.casefold(): column for name, column in columns.items()}
    renamed = renamed or {}
    for new in renamed:
        names = [new, *list_previous_names(renamed, new)]
        if found := next((folded[name.casefold()] for name in names if name.casefold() in folded), None):
            columns = dict.fromkeys(names, found) | columns

    def column(parts: tuple[str, ...]) -> Name:
        if len(parts) > 1 or parts[0] not in columns:
            name = ".".join(parts)
            near = near_matches(parts[-1], columns)
            raise UnresolvedNameError(f"the files of table {table!r} have no column {name!r}", near, name)
        own = columns[parts[0]]
        return Name(own.name, (own.name,), own.type)

    return ExpressionParser(cursor.parse, cursor.render).read(where, column)


def push_down_condition(
    cursor: Cursor, table: str, source: Source, snapshot: LakeSnapshot, types: Mapping[str, DataType]
) -> None:
    """Let a snapshot skip the files that the `where` of its source rules out, for columns with the required types."""
    if not source.where:
        return
    with streaming(cursor, source, snapshot, files=frozenset()) as rows:
        stored = {column.name: column.type for column in cursor.describe(rows)}
    required = {name.casefold(): kind for name, kind in types.items()}
    loaded = {name: required.get(name.casefold(), kind) for name, kind in stored.items()}
    select = "SELECT " + ", ".join(f"CAST(NULL AS {kind.sql}) AS {quote(name)}" for name, kind in loaded.items())
    try:
        condition = write_condition(cursor, table, source.where, select)
    except ExpressionError:
        return  # the load reports it
    if predicate := derive_predicate(cursor, condition, stored, loaded):
        try:
            snapshot.restrict(predicate)
        except Exception as error:  # the errors of the libraries have no common class
            _logger.info("table %s reads all files: its library cannot apply `where` (%s)", table, type(error).__name__)


def add_former_names(table: Table, types: Mapping[str, DataType]) -> Mapping[str, DataType]:
    """Return the types of columns also under their previous names, which the source may still use."""
    return {old: types[new] for new, old in list_renames(table.renamed_columns) if new in types} | dict(types)


def rename_source_columns(table: Table, select: str, cursor: Session) -> str:
    """Return a query with the new names of those renamed columns that the source has only under their old ones."""
    if not table.renamed_columns:
        return select
    found = {column.name.casefold(): column.name for column in cursor.describe(select)}
    names = find_new_names(found.values(), table.renamed_columns)
    for new, old in list_renames(table.renamed_columns):
        if new.casefold() == old.casefold() and old.casefold() in found:
            names[found[old.casefold()]] = new
    renames = ", ".join(f"{quote(old)} AS {quote(new)}" for old, new in names.items())
    return f"SELECT * RENAME ({renames}) FROM ({select})" if renames else select


def trim_source_columns(table: Table, select: str, cursor: Session) -> str:
    """Return a query without the spaces around the texts of the columns with `trim`. Other values have none."""
    if table.source is None or not table.source.trimmed_columns:
        return select
    columns = cursor.describe(select)
    new_names = find_new_names((column.name for column in columns), table.renamed_columns)
    wanted = {name.casefold() for name in table.source.trimmed_columns}
    texts = [column.name for column in columns if column.type == VARCHAR]
    trimmed = [quote(name) for name in texts if new_names.get(name, name).casefold() in wanted]
    values = ", ".join(f"{write_trimmed(name)} AS {name}" for name in trimmed)
    return f"SELECT * REPLACE ({values}) FROM ({select})" if trimmed else select


def number_source_rows(table: Table, select: str) -> str:
    """Return a query with the `row-column` of a source, if it has one."""
    if table.source is None or not table.source.row_column:
        return select
    return f"SELECT *, row_number() OVER () AS {quote(table.source.row_column)} FROM ({select})"


def write_trimmed(text: str) -> str:
    """Return the SQL of a text without the spaces around it. A text of spaces becomes a missing value."""
    return f"nullif(trim({text}), '')"


def name_columns(table: Table) -> ColumnNaming:
    """Return the names that a table declares for the columns of its files."""
    return ColumnNaming(table.source.file_column if table.source else "", table.renamed_columns)
