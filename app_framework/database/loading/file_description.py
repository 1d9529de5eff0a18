"""Describes files for people: their columns, their first rows, and settings for reading similar files."""

# ruff: noqa: S608 - names are quoted, texts are literals

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path

from app_framework._internal.tabular.datatype import DOUBLE, DataType, UnknownTypeError
from app_framework._internal.tabular.rows import Row
from app_framework._internal.text.yaml_text import flow, scalar
from app_framework.database.engine.duckdb import MEMORY, Engine
from app_framework.files.errors import FileRefusedError
from app_framework.files.formats import FileFormat
from app_framework.files.parsing.notation import numbers
from app_framework.files.reading.column_reading import ColumnReading
from app_framework.files.reading.file_table import FileReader, FileTable
from app_framework.files.reading.load_progress import NO_PROGRESS, LoadProgress
from app_framework.files.reading.notation_choice import NotationChoice
from app_framework.files.reading.parquet_query import parquet_query
from app_framework.files.settings import FileSettings
from app_framework.files.source_file import SourceFile


@dataclass(frozen=True, slots=True)
class FileColumn:
    """A column of a file."""

    name: str
    type: DataType
    note: str  # the notation of its values, or why it is text although most of them are numbers
    may_be_amounts: bool = False  # whether it has doubles without a declared type, which a load stores exactly


@dataclass(frozen=True, slots=True)
class FileDescription:
    """The result of reading a file."""

    rows: int  # the number of rows
    columns: Sequence[FileColumn]
    first: Sequence[Row]  # its first rows
    settings: Mapping[str, object]  # the settings with which the file is read in the same way, by their names in YAML
    warnings: Sequence[str] = ()  # about rows and columns, each with its advice

    def yaml(self, table: str, written: str, file: str) -> str:
        """Return the configuration of a table with which this file and similar ones are read in the same way."""
        source = {written: file, **self.settings}
        # A model has no names for the types of objects and of lists of texts. They are recognised again.
        # So are amounts, which would not be exact as declared doubles.
        recognised = () if written == "parquet" else [column for column in self.columns if not column.may_be_amounts]
        columns = {
            column.name: _format_declared_type(column.type) for column in recognised if column.type.family != "other"
        }
        lines = [
            "database:",
            "  tables:",
            f"    {scalar(table)}:",
            f"      source: {flow(source)}",
            *([f"      columns: {flow(columns)}"] if columns else []),
        ]
        return "\n".join(lines) + "\n"


def describe_file(
    path: Path,
    written: FileFormat,
    settings: FileSettings,
    *,
    first: int,
    declared: Mapping[str, DataType] | None = None,
    progress: LoadProgress = NO_PROGRESS,
) -> FileDescription:
    """Read a file and return what was recognised. Parquet files state the types of their columns.

    Args:
        path: the file.
        written: its format.
        settings: the user's settings for it.
        first: the number of rows to show.
        declared: the types of some columns.
        progress: shows how far the work has come.

    Raises:
        FileRefusedError: it cannot be read, or is ambiguous.
    """
    declared = declared or {}
    if written == "parquet":
        with closing(Engine(MEMORY)) as engine, closing(engine.cursor()) as cursor:
            rows = parquet_query(cursor, [SourceFile(path, str(path))], declared).sql
            columns = [FileColumn(column.name, column.type, "") for column in cursor.describe(rows)]
            count = cursor.count(f"SELECT count(*) FROM ({rows})")
            return FileDescription(count, columns, cursor.rows(f"{rows} LIMIT {int(first)}"), {})
    source = SourceFile(path, str(path))
    with (
        closing(Engine(MEMORY)) as engine,
        FileReader(engine) as reader,
        reader.table([source], written, settings, declared, progress=progress) as table,
        progress.loading(table.cursor),
    ):
        names = {column.name.casefold() for column in table.columns}
        if unknown := [name for name in declared if name.casefold() not in names]:
            raise FileRefusedError(f"it has no column {unknown[0]!r}", file=source.name)
        if misfits := table.misfits(1):
            raise misfits[0]
        table.refuse_doubts()
        typed = {name.casefold() for name in declared}
        return FileDescription(
            table.cursor.count(f"SELECT count(*) FROM ({table.query})"),
            [
                FileColumn(one.name, one.type, _note(one), one.type == DOUBLE and one.name.casefold() not in typed)
                for one in table.columns
            ],
            table.cursor.rows(f"{table.query} LIMIT {int(first)}"),
            _settings(table, settings),
            table.warnings,
        )


def _note(column: ColumnReading) -> str:
    if column.notation is not None:
        return column.notation.name
    if column.is_empty:
        return "has no values"
    return column.note.text


def _settings(table: FileTable, given: FileSettings) -> dict[str, object]:
    """Return the recognised settings and the given ones."""
    file = table.files[0]
    settings = dict[str, object]()
    if file.form is not None and file.form.encoding not in ("utf-8", "utf-8-sig"):
        settings["encoding"] = file.form.encoding
    if file.layout is not None and file.form is not None and file.layout.delimiter != ",":
        settings["delimiter"] = file.layout.delimiter
    if file.layout is not None and file.layout.titles:
        settings["skip-rows"] = file.layout.titles
    if file.layout is not None and not any(file.layout.names):
        settings["header"] = False
    for column in table.columns:
        if column.notation is not None and column.notation.setting and file.layout is not None:
            name, _, value = column.notation.setting.partition(": ")
            if settings.setdefault(name, json.loads(value)) == "." and name == "decimal":
                del settings[name]
    settings |= {name.replace("_", "-"): value for name, value in given.chosen().items()}
    if not given.null_values and not _needs_conversion(table, str(settings.get("date-format", ""))):
        settings.pop("convert-texts", None)
    return settings


def _needs_conversion(table: FileTable, date_format: str) -> bool:
    """Return whether a column may not be readable with its type unless `convert-texts` is on."""
    plain = NotationChoice(FileSettings(date_format=date_format), point_only=False)
    for column in table.columns:
        if (notation := column.notation) is None:
            continue
        is_text = "text" in table.files[0].kinds.get(column.name, ())
        is_rare = notation.day is not None and notation not in plain.notations(column.name, column.type)
        if is_rare or notation.unit not in ("", "%") or (is_text and (column.nulls or column.type.numeric)):
            return True
        if column.type == DOUBLE and not column.is_declared and notation.decimal and not notation.unit:
            # Its type is recognised again, and `1.0E10` alone would be taken for a code.
            usual = replace(
                column, notation=numbers(notation.decimal, notation.thousands, strict=True), is_declared=True
            )
            if table.has_row(usual.misfit):
                return True
    return False


def _format_declared_type(kind: DataType) -> str:
    """Return the name of a type as a model declares it."""
    if kind.family == "text":
        return "text"
    try:
        return kind.name if DataType.parse(kind.name) == kind else kind.sql.lower()
    except UnknownTypeError:
        return kind.sql.lower()
