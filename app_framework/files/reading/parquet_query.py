"""The rows of Parquet files as a query. Their columns have types, so no format must be recognised."""

# ruff: noqa: S608 - names are quoted, texts are literals

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import compress, count
from pathlib import Path

from app_framework._internal.tabular.columns import Column, fits, misfit, write_conversion
from app_framework._internal.tabular.datatype import DataType, exact_types
from app_framework._internal.tabular.quoting import literal_or_null, quote
from app_framework._internal.tabular.sessions import Session
from app_framework._internal.tabular.version_columns import HIDDEN
from app_framework.files.errors import FileRefusedError, join_names
from app_framework.files.file_doubt import FileDoubt
from app_framework.files.formats import check_format
from app_framework.files.load_warning import LoadWarning
from app_framework.files.parsing.text_file import FILE_NUMBER, hides_file_index, literal_path, select_by_file
from app_framework.files.reading.column_naming import AS_IN_FILES, ColumnNaming
from app_framework.files.reading.column_notes import advise_keeping
from app_framework.files.reading.column_types import ColumnTypes
from app_framework.files.reading.missing_columns import find_missing_columns
from app_framework.files.reading.mixed_numbers import NumberFiles, choose_common_type
from app_framework.files.reading.notation_choice import NotationChoice
from app_framework.files.reading.same_rows import find_same_rows
from app_framework.files.settings import RECOGNISED, FileSettings
from app_framework.files.source_file import SourceFile

_FolderValue = tuple[str, str | None]


@dataclass(frozen=True, slots=True)
class SourceQuery:
    """A query for rows, with its columns."""

    sql: str  # the query
    columns: Sequence[str]  # the columns of the rows
    warnings: Sequence[LoadWarning] = ()
    doubts: Sequence[FileDoubt] = ()
    find_copies: Callable[[], list[list[SourceFile]]] = list  # returns the groups of files that have the same rows


@dataclass(frozen=True, slots=True)
class _ParquetFile:
    source: SourceFile
    columns: Sequence[Column] = ()  # read only where they are needed
    decimals: object = None  # the types of its decimals
    renames: tuple[tuple[str, str], ...] = ()  # the present and the new names of columns
    conversions: tuple[str, ...] = ()  # the SQL of the columns that need the type of other files, with their names

    @property
    def names(self) -> list[str]:
        """The new names of its columns."""
        renames = dict(self.renames)
        return [renames.get(column.name, column.name) for column in self.columns]


def parquet_query(
    cursor: Session,
    files: Sequence[SourceFile],
    types: Mapping[str, DataType],
    naming: ColumnNaming = AS_IN_FILES,
    settings: FileSettings = RECOGNISED,
) -> SourceQuery:
    """Return the query for the rows of Parquet files.

    Args:
        cursor: the cursor of an engine that can read files.
        files: the files. Their columns are matched by name.
        types: the required types of columns.
        naming: the renamed columns, and the column for the labels of the files.
        settings: the user's settings for them.

    Raises:
        FileRefusedError: a file has another format, or a value does not fit its type.
    """
    for file in files:
        check_format(file.path, "parquet", file.name)
    described, of_numbers = _align_numbers(cursor, _describe_files(cursor, files, naming), types)
    try:
        query = convert_columns(cursor, _select_all_rows(cursor, described, naming.file_column), types)
    except FileRefusedError:
        for suspect in described:
            try:
                convert_columns(cursor, _select_all_rows(cursor, [suspect], naming.file_column), types)
            except FileRefusedError as refused:
                raise FileRefusedError(refused.reason, file=suspect.source.name, column=refused.column) from None
        raise
    remarks = [*of_numbers, *_describe_texts(cursor, described, types)]
    if not settings.allow_missing_columns:
        remarks += _doubt_columns(cursor, described, naming)
    return replace(
        query,
        warnings=[remark for remark in remarks if isinstance(remark, LoadWarning)],
        doubts=[remark for remark in remarks if isinstance(remark, FileDoubt)],
        find_copies=partial(_find_copies, cursor, described),
    )


def _doubt_columns(cursor: Session, files: Sequence[_ParquetFile], naming: ColumnNaming) -> list[FileDoubt]:
    """Return the doubts about the columns that files with rows lack."""
    headers = [(file.source.name, [*file.names, *file.source.folder]) for file in files]
    if len({frozenset(columns) for _, columns in headers}) == 1:
        return []
    return find_missing_columns(compress(headers, _count_rows(cursor, files)), naming.renamed)


def _find_copies(cursor: Session, files: Sequence[_ParquetFile]) -> list[list[SourceFile]]:
    if len(files) == 1:
        return []
    counts = _count_rows(cursor, files)
    traits = {number: (frozenset(file.source.folder.items()), counts[number]) for number, file in enumerate(files)}

    def select(numbers: Sequence[int]) -> str:
        labelled = [replace(files[n], source=replace(files[n].source, label=str(n), folder={})) for n in numbers]
        return _select_all_rows(cursor, labelled, FILE_NUMBER)

    columns = [*{name.casefold(): name for file in files for name in file.names}.values()]
    return [[files[number].source for number in group] for group in find_same_rows(cursor, traits, select, columns)]


def _count_rows(cursor: Session, files: Sequence[_ParquetFile]) -> list[object]:
    paths = ", ".join(literal_path(file.source.path) for file in files)
    rows = cursor.rows(f"SELECT file_name, num_rows FROM parquet_file_metadata([{paths}])")
    counts = {Path(str(name)): size for name, size in rows}
    return [counts.get(file.source.path, True) for file in files]


def convert_columns(cursor: Session, rows: str, types: Mapping[str, DataType]) -> SourceQuery:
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
            reason += _write_example(cursor, rows, column.name)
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


def _describe_files(cursor: Session, files: Sequence[SourceFile], naming: ColumnNaming) -> list[_ParquetFile]:
    """Return files with what decides whether the engine can read them together."""
    if len(files) == 1 and not naming.file_column:
        return [_ParquetFile(files[0])]
    paths = ", ".join(literal_path(file.path) for file in files)
    lists = (
        "list((name, duckdb_type, num_children) ORDER BY column_id)::VARCHAR,"
        " (list((name, precision, scale) ORDER BY name, precision, scale) FILTER (scale IS NOT NULL))::VARCHAR"
    )
    rows = cursor.rows(f"SELECT file_name, {lists} FROM parquet_schema([{paths}]) GROUP BY file_name")
    schemas = {row[0]: row[1:] for row in rows}
    columns: dict[object, Sequence[Column]] = {}
    described = []
    for file in files:
        schema, decimals = schemas.get(str(file.path), (file.name, None))
        if schema not in columns:
            columns[schema] = cursor.describe(_select_file(file))
        naming.check_file_column([*(column.name for column in columns[schema]), *file.folder], file.name)
        described.append(_ParquetFile(file, columns[schema], decimals))
    renames = naming.align_files([[column.name for column in file.columns] for file in described])
    return [replace(file, renames=tuple(names.items())) for file, names in zip(described, renames, strict=True)]


def _align_numbers(
    cursor: Session, files: Sequence[_ParquetFile], declared: Mapping[str, DataType]
) -> tuple[list[_ParquetFile], list[LoadWarning | FileDoubt]]:
    """Return files that convert the columns which have floats in only some of them, and the remarks on these."""
    places: dict[str, dict[Column, list[int]]] = {}
    for place, file in enumerate(files):
        renames = dict(file.renames)
        for column in file.columns:
            places.setdefault(renames.get(column.name, column.name).casefold(), {}).setdefault(column, []).append(place)
    wanted = {name.casefold(): kind for name, kind in declared.items()}
    aligned = [*files]
    warnings = []
    for name, by_column in places.items():
        are_lists = all(column.type.family == "array" for column in by_column)
        families = {(column.type.element if are_lists else column.type).family for column in by_column}
        if not {"float"} < families <= {"float", "decimal", "integer"}:
            continue
        parts = [_select_numbers(column, [files[place].source for place in own]) for column, own in by_column.items()]
        first, (place, *_) = next(iter(by_column.items()))
        shown = dict(files[place].renames).get(first.name, first.name)
        kind, warning = choose_common_type(cursor, shown, parts, wanted.get(name))
        warnings += [warning] if warning else []
        for column, own in by_column.items():
            conversion = f"{write_conversion(quote(column.name), column.type, kind)} AS {quote(column.name)}"
            for place in own:
                aligned[place] = replace(aligned[place], conversions=(*aligned[place].conversions, conversion))
    return aligned, warnings


def _select_numbers(column: Column, files: Sequence[SourceFile]) -> NumberFiles:
    paths = ", ".join(literal_path(file.path) for file in files)
    read = f"read_parquet([{paths}], union_by_name = true, hive_partitioning = false, can_have_nan = true)"
    is_list = column.type.family == "array"
    number = f"unnest({quote(column.name)})" if is_list else quote(column.name)
    kind = column.type.element if is_list else column.type
    return NumberFiles(kind, [file.name for file in files], f"SELECT {number} AS number FROM {read}", is_list)


def _describe_texts(
    cursor: Session, files: Sequence[_ParquetFile], declared: Iterable[str]
) -> Iterator[LoadWarning | FileDoubt]:
    """Yield a warning and a doubt for each column whose numbers or dates become text beside that of other files."""
    texts: dict[str, list[tuple[SourceFile, str]]] = {}
    typed = {}
    for file in files:
        renames = dict(file.renames)
        for column in file.columns:
            name = renames.get(column.name, column.name).casefold()
            if column.type.family == "text":
                texts.setdefault(name, []).append((file.source, column.name))
            elif column.type.numeric or column.type.family in ("date", "timestamp", "zoned"):
                typed[name] = file.source, column
    for name in sorted((texts.keys() & typed.keys()) - {*map(str.casefold, declared)}):
        other, column = typed[name]
        if _write_example(cursor, _select_file(other), column.name):  # a column without values has an arbitrary type
            first, spelled = texts[name][0]
            names = [source.name for source, _ in texts[name]]
            example = _write_example(cursor, _select_file(first), spelled)
            reason = f"is text{example}, so the {column.type.name} values of {other.name} become text, too"
            advice = f"Write the files with the same type, or {advise_keeping(spelled)}"
            place = join_names(names)
            yield LoadWarning(
                "text-column", f"{place}: column {spelled!r} {reason}. {advice}", (spelled, *names), spelled
            )
            yield FileDoubt("words", f"it {reason}", advice=advice, file=place, column=spelled, stops="arithmetic")


def _select_file(file: SourceFile) -> str:
    return f"FROM read_parquet({literal_path(file.path)}, hive_partitioning = false)"


def _write_example(cursor: Session, rows: str, column: str) -> str:
    """Return the part of a message that shows a value of a column. It is empty if there is none."""
    name = quote(column)
    found = cursor.rows(f"SELECT left(CAST({name} AS VARCHAR), 40) FROM ({rows}) WHERE {name} IS NOT NULL LIMIT 1")
    return f" (such as {found[0][0]!r})" if found else ""


def _select_all_rows(cursor: Session, files: Sequence[_ParquetFile], file_column: str) -> str:
    """Return the query for all rows, with additional columns from the names of the files and their folders."""
    alike: dict[tuple[tuple[_FolderValue, ...], object], list[_ParquetFile]] = {}
    for number, file in enumerate(files):
        is_alone = file_column and hides_file_index(column.name for column in file.columns)
        types = tuple(file.columns) if file.conversions else file.decimals  # the engine must not choose one first
        form = number if is_alone else (types, file.renames)
        alike.setdefault((tuple(file.source.folder.items()), form), []).append(file)
    values = _write_folder_values(cursor, [folder for folder, _ in alike])
    queries = []
    for (folder, _), inside in alike.items():
        paths = ", ".join(literal_path(file.source.path) for file in inside)
        # The statistics of a file leave out NaN. Without `can_have_nan`, DuckDB would decide conditions by them.
        options = f"union_by_name = {str(len(inside) > 1).lower()}, hive_partitioning = false, can_have_nan = true"
        read = f"read_parquet([{paths}], {options})"
        own = {column.name.casefold() for column in cursor.describe(f"FROM {read}")} if folder else set()
        more = "".join(f", {values[item]} AS {quote(item[0])}" for item in folder if item[0].casefold() not in own)
        if file_column:
            more += f", {select_by_file([file.source.label for file in inside])} AS {quote(file_column)}"
        renames = ", ".join(f"{quote(old)} AS {quote(new)}" for old, new in inside[0].renames)
        columns = f"* RENAME ({renames})" if renames else "*"
        if conversions := ", ".join(inside[0].conversions):
            rows = f"SELECT * REPLACE ({conversions}){more} FROM {read}"
            queries.append(f"SELECT {columns} FROM ({rows})")
        else:
            queries.append(f"SELECT {columns}{more} FROM {read}")
    return queries[0] if len(queries) == 1 else " UNION ALL BY NAME ".join(_preserve_digits(cursor, queries))


def _preserve_digits(cursor: Session, queries: Sequence[str]) -> Iterator[str]:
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


def _write_folder_values(cursor: Session, folders: Sequence[tuple[_FolderValue, ...]]) -> dict[_FolderValue, str]:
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
