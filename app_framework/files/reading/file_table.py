"""The rows of files as one table: recognised, checked over every value, and ready to be inserted."""

# ruff: noqa: S608 - names are quoted, texts are literals

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from functools import partial
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from app_framework._internal.tabular.datatype import BIGINT, DOUBLE, VARCHAR, DataType
from app_framework._internal.tabular.errors import DatabaseError, EngineError
from app_framework._internal.tabular.quoting import literal, quote
from app_framework._internal.tabular.row_problems import RejectedRow, RowProblem
from app_framework._internal.tabular.rows import Row
from app_framework._internal.tabular.sessions import Session, SessionSource
from app_framework._internal.tabular.values import ValueRefusedError, shown, value_reader
from app_framework.files.encoding import PIECE_BYTES
from app_framework.files.errors import FileRefusedError, setting
from app_framework.files.file_doubt import ColumnUse, FileDoubt
from app_framework.files.formats import FileFormat
from app_framework.files.load_warning import LoadWarning
from app_framework.files.parsing.csv_layout import known_names
from app_framework.files.parsing.error_cells import doubt_errors, list_known_words
from app_framework.files.parsing.notation import FAILED_LOOKUP, FORMULA_ERRORS, missing_words
from app_framework.files.parsing.prepared_file import (
    FileReading,
    PreparedFile,
    TakeBadRow,
    prepare,
    rewritten,
)
from app_framework.files.parsing.text_file import FILE_NUMBER, ROW, TextFile, all_rows, joined, select_by_file
from app_framework.files.reading.column_naming import AS_IN_FILES, ColumnNaming
from app_framework.files.reading.column_notes import add_null_words
from app_framework.files.reading.column_reading import ColumnReading
from app_framework.files.reading.column_types import ColumnTypes
from app_framework.files.reading.file_notations import FileNotations, FileStyle, MixedNotation
from app_framework.files.reading.file_sets import advice_for, doubt_columns, doubt_rows, file_parts, find_partition
from app_framework.files.reading.load_progress import NO_PROGRESS, LoadProgress
from app_framework.files.reading.notation_choice import NotationChoice
from app_framework.files.reading.same_rows import find_same_rows
from app_framework.files.settings import RECOGNISED, FileSettings
from app_framework.files.source_file import SourceFile

FILES_MANY = 20
WARNINGS_MAX = 10
_FILE = quote(FILE_NUMBER)
_LONG = "(?:^|[^.0-9])[0-9]{16}"
"""The beginning of a whole number that a double may not have."""


class FileTable:
    """The rows of some files.

    Args:
        cursor: the cursor of the engine that reads them.
        files: the files.
        settings: the user's settings for them.
        declared: the declared types by column.
        texts: the same rows in fewer files.
        numbered: whether to add the number of each row, as column `ROW`. This is possible for one file only.
        file_column: the name of a further column with the label of each row's file.
        keeps_ambiguous: whether a column that can be read in several ways is text with a doubt.

    Attributes:
        cursor: the cursor of the engine that reads them.
        columns: the type and notation of each column, in the order of the files.
        doubts: the doubts about the rows, and then those about the columns.

    Raises:
        FileRefusedError: the values of a column are ambiguous.
        DatabaseError: the engine cannot read a file.
    """

    def __init__(
        self,
        cursor: Session,
        files: Sequence[PreparedFile],
        settings: FileSettings,
        declared: Mapping[str, DataType],
        *,
        texts: Sequence[TextFile] = (),
        numbered: bool = False,
        file_column: str = "",
        keeps_ambiguous: bool = False,
    ) -> None:
        self.files = files
        self.cursor = cursor
        self._nulls = settings.null_values
        names = _merge_columns(files)
        kinds = _kinds(files)
        separate = [file.text for file in files]
        # Without the check for blank lines, the engine skips the texts of columns that need no other check.
        read = texts or separate
        checked = all_rows(read, names, self._nulls, with_blank=True)
        declared = dict(zip(known_names(declared, names), declared.values(), strict=True))
        has_words = settings.convert_texts or any(file.layout is not None for file in files)
        words = missing_words(settings.null_words) if has_words else frozenset()
        self._reads_words = has_words
        self._settings = settings
        choice = NotationChoice(settings, any(file.layout is None or file.kinds for file in files), kinds)
        styles = [_describe_style(file, choice, names) for file in files]
        by_file = all_rows(separate, names, self._nulls, with_blank=True, with_files=True)
        types = ColumnTypes(
            cursor,
            checked,
            choice,
            with_commas=any(style.has_commas for style in styles),
            declared=declared,
            # The engine finds the configured texts only if no spaces are around them.
            nulls=words | {*settings.null_values} if settings.convert_texts else words,
            by_file=FileNotations(cursor, by_file, styles),
            keeps_ambiguous=keeps_ambiguous,
        )
        unnamed = frozenset.union(*(file.unnamed for file in files))
        nested = {name for name, found in kinds.items() if found == {"nested"}} - declared.keys()
        known = _known(files, declared)
        unknown = [name for name in names if name not in known]
        decided_columns = types.decide(unknown) if unknown else ()
        readings = known | {column.name: column for column in decided_columns}
        decided = [readings[name] for name in names]
        nested -= known.keys()
        # A blank line has the values in the name of its folder.
        may_be_blank = types.may_be_blank or any(file.folder for file in read)
        with_files = bool(file_column) or any(isinstance(column.notation, MixedNotation) for column in decided)
        if with_files:
            read = separate
        # Without the condition for blank lines, the engine converts values while it reads them.
        self._rows = all_rows(
            read, names, self._nulls, numbered=numbered, with_blank=not may_be_blank, with_files=with_files
        )
        self.columns = [
            self._nested(column.name) if column.name in nested else column
            for column in decided
            if not (column.is_empty and column.name in unnamed)
        ]
        missing = [column.missing for column in self.columns]
        if may_be_blank and any(file.layout is not None for file in files) and any(missing):
            # A row of words such as - and NA has as few values as a blank line.
            texts_of = [missing_ or quote(column.name) for missing_, column in zip(missing, self.columns, strict=True)]
            self._rows = f"SELECT * FROM ({self._rows}) WHERE coalesce({', '.join(texts_of)}) IS NOT NULL"
        self._names = names
        self.doubts = [*doubt_rows(files), *self._doubt_errors(), *_doubt_notes(self.columns)]
        self._compared = [column for column in self.columns if all(column.name not in file.folder for file in read)]
        if file_column:
            self._add_file_column(file_column, declared.get(file_column, VARCHAR))

    def _doubt_errors(self) -> Iterable[FileDoubt]:
        """Return the doubts about the results of broken formulas that have become missing values."""
        settings = self._settings
        errors: dict[str, list[tuple[str, str]]] = {}
        for file in self.files:
            for name, cells in zip(known_names(file.errors, self._names), file.errors.values(), strict=True):
                place = f" of {file.source.name}" if len(self.files) > 1 else ""
                errors.setdefault(name, []).extend((cell + place, error) for cell, error in cells)
        # In CSV, these are words, which `null-words` turns into missing values together with harmless ones.
        words = (FORMULA_ERRORS | {FAILED_LOOKUP}).difference(list_known_words(settings))
        columns = [column.name for column in self.columns if column.type != VARCHAR and words & column.nulls]
        suspects = [number for number, file in enumerate(self.files) if columns and _has_number_sign(file.text.path)]
        if suspects:
            listed = f"[{', '.join(map(literal, sorted(words)))}]"
            searches = ", ".join(
                f"list(DISTINCT trim({name})) FILTER (list_contains({listed}, trim({name})))"
                for name in map(quote, columns)
            )
            rows = self._select_texts(suspects)
            for number, *found in self.cursor.rows(f"SELECT {_FILE}, {searches} FROM ({rows}) GROUP BY 1 ORDER BY 1"):
                place = self.files[int(str(number))].source.name or "the file"
                for name, own in zip(columns, found, strict=True):
                    if isinstance(own, list | tuple):
                        errors.setdefault(name, []).extend((place, word) for word in sorted(own))
        return doubt_errors(errors, settings, self.files[0].source.name if len(self.files) == 1 else "")

    def _select_texts(self, numbers: Sequence[int]) -> str:
        """Return a query for the texts in some files, with the column `FILE_NUMBER`."""
        rows = all_rows([self.files[number].text for number in numbers], self._names, self._nulls, with_files=True)
        return f"SELECT * REPLACE ({select_by_file(numbers, _FILE)} AS {_FILE}) FROM ({rows})"

    def find_copies(self) -> list[list[SourceFile]]:
        """Return the groups of files that have the same rows."""
        values = ", ".join(f"{column.value} AS {quote(column.name)}" for column in self._compared)
        groups = find_same_rows(
            self.cursor,
            {number: find_partition(file.source) for number, file in enumerate(self.files)},
            lambda numbers: f"SELECT {_FILE}, {values} FROM ({self._select_texts(numbers)})",
            [column.name for column in self._compared],
        )
        return [[self.files[number].source for number in group] for group in groups]

    def _add_file_column(self, name: str, kind: DataType) -> None:
        if kind != VARCHAR:
            raise FileRefusedError(
                f"the names of files are text, not {kind.name}", column=name, advice="Remove its type"
            )
        label = select_by_file([file.source.label for file in self.files], quote(FILE_NUMBER))
        self._rows = f"SELECT *, {label} AS {quote(name)} FROM ({self._rows})"
        self.columns.append(ColumnReading(name, VARCHAR))

    @property
    def row_warnings(self) -> list[LoadWarning]:
        """The warnings about rows that are left out. They last as long as the files."""
        return [warning for file in self.files for warning in file.warnings][:WARNINGS_MAX]

    @property
    def text_warnings(self) -> list[LoadWarning]:
        """The warnings about columns that have become text."""
        return [_warn_of_text(column) for column in self.columns if column.type == VARCHAR and column.note.advice]

    @property
    def warnings(self) -> list[str]:
        """The texts of all warnings."""
        return [warning.text for warning in (*self.row_warnings, *self.text_warnings)]

    def refuse_doubts(self) -> None:
        """Refuse the files if all their columns are read. A column of texts shows what the files have.

        Raises:
            FileRefusedError: there is a doubt.
        """
        for doubt in self.doubts:
            if doubt.forbids("measure"):
                raise doubt.to_error()

    @property
    def query(self) -> str:
        """The query of the rows with their types."""
        values = ", ".join(f"{column.value} AS {quote(column.name)}" for column in self.columns)
        return f"SELECT {values} FROM ({self._rows})"

    def has_row(self, condition: str) -> bool:
        """Return whether the texts of some row meet a condition."""
        return bool(self.cursor.rows(f"SELECT 1 FROM ({self._rows}) WHERE {condition} LIMIT 1"))

    def report(self, count: int) -> str:
        """Return the number of loaded rows, the files and the columns, in one line."""
        names = ", ".join(dict.fromkeys(file.source.name for file in self.files))
        signs = {file.layout.delimiter for file in self.files if file.layout is not None}
        separator = f", separator {' and '.join(map(repr, sorted(signs)))}" if signs - {","} else ""
        columns = ", ".join(column.described for column in self.columns)
        return f"{count:,} rows from {names}{separator}: {columns}"

    def _nested(self, name: str) -> ColumnReading:
        """Return a column of objects or lists, with the engine's type for all of its values."""
        every = f"json_group_structure(CAST({quote(name)} AS JSON))"
        found = json.loads(str(self.cursor.rows(f"SELECT {every} FROM ({self._rows})")[0][0]))
        if found in (["UBIGINT"], ["HUGEINT"]):
            found = [(self._exact(name) or BIGINT).sql]
        structure = json.dumps(_replace_json_with_text(found), ensure_ascii=False)
        if '"DOUBLE"' in structure and (exact := self._exact(name)):
            structure = structure.replace('"DOUBLE"', json.dumps(exact.sql)) if exact.family == "decimal" else ""
        column = ColumnReading(name, VARCHAR, structure=structure)
        if not structure:  # no type has all digits, so they stay JSON
            return column
        try:
            return replace(column, type=self.cursor.describe(f"SELECT {column.value} FROM ({self._rows})")[0].type)
        except EngineError:  # objects whose keys differ only in case have no type, so they stay JSON
            return replace(column, structure="")

    def _exact(self, name: str) -> DataType | None:
        """Return the type of all numbers in lists and objects if doubles would change whole ones, otherwise None."""
        plain = rf"""regexp_replace({quote(name)}, '"(?:[^"\\]|\\.)*"', '""', 'g')"""
        if not self.cursor.rows(f"SELECT 1 FROM ({self._rows}) WHERE regexp_matches({plain}, '{_LONG}') LIMIT 1"):
            return None
        numbers = f"SELECT unnest(regexp_extract_all({plain}, '[-+.0-9eE]*[0-9]')) AS number FROM ({self._rows})"
        choice = NotationChoice(RECOGNISED, point_only=True, kinds={"number": frozenset({"number"})})
        (reading,) = ColumnTypes(self.cursor, numbers, choice, declared={}).decide(["number"])
        return None if reading.type == DOUBLE else reading.type

    def misfits(self, limit: int) -> list[FileRefusedError]:
        """Return the reasons for the first `limit` values that do not fit the type of their column."""
        if not self._condition(self.columns) or not self.bad_rows(1, self._rows, numbered=False):
            return []
        found: list[FileRefusedError] = []
        for number, file in enumerate(self.files):
            rows = file.text.rows(self._nulls, numbered=True, file_numbers=[number])
            for row in self.bad_rows(limit, rows, file.text.columns):
                line = file.line_of(row.row)
                name = file.source.name if line else f"{file.source.name}, row {row.row:,}"
                found += [FileRefusedError(e.reason, file=name, line=line, column=e.column) for e in row.problems]
            if len(found) >= limit:
                break
        return found[:limit]

    def advise_on_misfits(self, limit: int) -> str:
        """Return the setting for the words among the first values that do not fit. No digit is called missing."""
        rows = self.bad_rows(limit, self._rows, numbered=False)
        words = {str(row.values[problem.column]).strip() for row in rows for problem in row.problems}
        if not self._reads_words or not words or any(len(word) > 40 or re.search("[0-9]", word) for word in words):
            return ""
        return (
            f"Set {setting('null-words', [*add_null_words(self._settings, sorted(words))])} if they are missing values"
        )

    def bad_rows(
        self, limit: int, rows: str = "", among: Iterable[str] | None = None, *, numbered: bool = True
    ) -> list[RejectedRow]:
        """Return the first `limit` rows with values that do not fit the type of their column.

        Args:
            limit: the maximum number of rows.
            rows: a query for the rows as texts; by default for all rows.
            among: the columns of these rows; by default all columns.
            numbered: whether the rows have numbers. Otherwise, any rows are returned.
        """
        own = {name.casefold() for name in among} if among is not None else None
        columns = [column for column in self.columns if own is None or column.name.casefold() in own]
        condition = self._condition(columns)
        if not condition:
            return []
        texts = ", ".join(quote(column.name) for column in columns)
        misfits = ", ".join(column.misfit for column in columns)
        number, order = (quote(ROW), f" ORDER BY {quote(ROW)}") if numbered else ("0", "")
        found = self.cursor.rows(
            f"SELECT {number}, {texts}, {misfits} FROM ({rows or self._rows}) WHERE {condition}{order} LIMIT {limit}"
        )
        return [_build_rejected_row(row, columns) for row in found]

    def good(self, columns: Mapping[str, ColumnReading]) -> str:
        """Return a query for the numbered rows without the invalid ones.

        Args:
            columns: the columns to return, by their new names.
        """
        values = ", ".join(f"{column.value} AS {quote(name)}" for name, column in columns.items())
        condition = self._condition(self.columns)
        where = f" WHERE NOT ({condition})" if condition else ""
        return f"SELECT {quote(ROW)}, {values} FROM ({self._rows}){where}"

    @staticmethod
    def _condition(columns: Iterable[ColumnReading]) -> str:
        """Return the SQL condition for rows with invalid values. It is empty if there can be none."""
        return " OR ".join(f"({column.misfit})" for column in columns if column.misfit != "false")


def _warn_of_text(column: ColumnReading) -> LoadWarning:
    note = column.note
    place = f"{note.files}: " if note.files else ""
    text = f"{place}column {column.name!r} is {note.text}. {note.advice}"
    return LoadWarning("text-column", text, (note.files, column.name, *note.examples), column.name)


def _doubt_notes(columns: Iterable[ColumnReading]) -> Iterator[FileDoubt]:
    for column in columns:
        note = column.note
        if note.advice:
            stops: ColumnUse = "arithmetic" if note.kind == "words" else "level"
            reason = f"it is {note.text}"
            yield FileDoubt(note.kind, reason, advice=note.advice, file=note.files, column=column.name, stops=stops)


def _has_number_sign(path: Path) -> bool:
    with path.open("rb") as content:
        return any(b"#" in piece for piece in iter(lambda: content.read(PIECE_BYTES), b""))


def _build_rejected_row(row: Row, columns: Sequence[ColumnReading]) -> RejectedRow:
    number, *rest = row
    texts = [None if text is None else str(text) for text in rest[: len(columns)]]
    misfits = rest[len(columns) :]
    problems = (
        RowProblem(int(str(number)), column.name, _explain_misfit(str(text), column))
        for column, text, is_bad in zip(columns, texts, misfits, strict=True)
        if is_bad
    )
    values = {column.name: text for column, text in zip(columns, texts, strict=True)}
    return RejectedRow(int(str(number)), tuple(problems), values)


class FileReader:
    """Reads files.

    Args:
        engine: the engine that reads them. The caller closes it.
    """

    def __init__(self, engine: SessionSource) -> None:
        self._engine = engine
        self._opened = ExitStack()
        self._scratch = self._opened.enter_context(engine.temporary_folder())

    @contextmanager
    def table(
        self,
        files: Sequence[SourceFile],
        written: FileFormat,
        settings: FileSettings,
        declared: Mapping[str, DataType],
        *,
        is_write: bool = False,
        keeps_ambiguous: bool = False,
        bad: TakeBadRow | None = None,
        check: Callable[[Sequence[PreparedFile]], None] | None = None,
        progress: LoadProgress = NO_PROGRESS,
        naming: ColumnNaming = AS_IN_FILES,
    ) -> Iterator[FileTable]:
        """Recognise the format of files and yield their rows as one table.

        Args:
            files: the files.
            written: their format.
            settings: the user's settings for them.
            declared: the declared types by column.
            is_write: whether they are sent to a table. Their first row then has the column names, and no row is left
                out without a setting.
            keeps_ambiguous: whether a column that can be read in several ways is text with a doubt, and no refusal.
            bad: receives the rows that do not have the columns of the file. This is possible for one file only, whose
                other rows are then numbered. Without it, the file is refused.
            check: checks the columns of the files before their values are read.
            progress: shows how far the work has come.
            naming: the renamed columns, and the column for the labels of the files.

        Raises:
            FileRefusedError: a file cannot be read, or is ambiguous.
        """
        reading = FileReading(settings, declared, is_write, bad, is_write, keeps_ambiguous)
        with TemporaryDirectory(dir=self._scratch) as scratch, closing(self._engine.cursor()) as cursor:
            folders = (Path(scratch) / str(number) for number in count())
            parts = [*file_parts(files, written, settings, Path(scratch), is_one_of_several=len(files) > 1)]
            with advice_for(parts):
                prepared = []
                for file, own in progress.files(parts, Path(scratch)):
                    prepared.append(prepare(file, written, replace(reading, settings=own), next(folders), cursor))
                prepared = [file for file in prepared if file.text.names]
                if not prepared:
                    raise FileRefusedError("the file has no rows", file=files[0].name)
                prepared = _name_columns(prepared, naming)
                lacking = [] if settings.allow_missing_columns else doubt_columns(prepared, declared, naming.renamed)
                if check is not None:
                    check(prepared)
                with progress.checking(cursor):
                    table = _table(cursor, prepared, reading, folders, naming.file_column)
            table.doubts += lacking
            yield table

    def close(self) -> None:
        """Delete the converted files."""
        self._opened.close()

    def __enter__(self) -> FileReader:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _name_columns(files: Sequence[PreparedFile], naming: ColumnNaming) -> list[PreparedFile]:
    """Return files that have the same name for each renamed column."""
    for file in files:
        naming.check_file_column(file.text.columns, file.source.name)
    renames = naming.align_files([file.text.names for file in files])
    return [file.rename_columns(names) if names else file for file, names in zip(files, renames, strict=True)]


def _table(
    cursor: Session, files: Sequence[PreparedFile], reading: FileReading, folders: Iterator[Path], file_column: str
) -> FileTable:
    settings = reading.settings
    read = partial(
        FileTable, numbered=reading.bad is not None, file_column=file_column, keeps_ambiguous=reading.keeps_ambiguous
    )
    try:
        texts = [file.text for file in files]
        if len(texts) > FILES_MANY:
            texts = joined(texts, next(folders))
        return read(cursor, files, settings, reading.declared, texts=texts)
    except DatabaseError:
        # The engine cannot read a row. The strict reader can, or explains the problem.
        files = [
            file if _is_readable(cursor, file, settings) else rewritten(file, next(folders), reading.bad)
            for file in files
        ]
        return read(cursor, files, settings, reading.declared)


def _is_readable(cursor: Session, prepared: PreparedFile, settings: FileSettings) -> bool:
    """Return whether the engine reads every row."""
    with suppress(DatabaseError):
        if prepared.layout is not None and not prepared.text.numbered:  # otherwise, it was written for the engine
            cursor.rows(f"SELECT count(*) FROM ({prepared.text.rows(settings.null_values)})")
        return True
    return False


def _describe_style(file: PreparedFile, choice: NotationChoice, columns: Sequence[str]) -> FileStyle:
    if file.kinds:
        choice = replace(choice, kinds=dict(zip(known_names(file.kinds, columns), file.kinds.values(), strict=True)))
    return FileStyle(file.source.name, choice, _has_commas(file, choice.settings))


def _has_commas(file: PreparedFile, settings: FileSettings) -> bool:
    """Return whether commas separate the values. Those of a converted sheet say nothing about its texts."""
    return file.layout is not None and file.layout.delimiter == "," and not (file.kinds and settings.convert_texts)


def _known(files: Sequence[PreparedFile], declared: Mapping[str, DataType]) -> dict[str, ColumnReading]:
    """Return the columns that have the same proven type in all files."""
    known = {}
    for name, kind in files[0].types.items():
        parsed = DataType.of_engine(kind.upper())
        if all(file.types.get(name) == kind for file in files) and declared.get(name, parsed) == parsed:
            known[name] = ColumnReading(name, parsed, structure='["VARCHAR"]' if kind.endswith("[]") else "")
    return known


def _merge_columns(files: Sequence[PreparedFile]) -> list[str]:
    """Return the columns of all files, in the spelling of the first file that has them."""
    names: dict[str, str] = {}
    for file in files:
        for name in file.text.columns:
            names.setdefault(name.casefold(), name)
    return list(names.values())


def _replace_json_with_text(structure: Any) -> Any:
    """Return a structure in which values of several kinds are texts, as in columns, and not JSON."""
    if isinstance(structure, dict):
        return {name: _replace_json_with_text(item) for name, item in structure.items()}
    if isinstance(structure, list):
        return [_replace_json_with_text(item) for item in structure]
    return "VARCHAR" if structure in ("JSON", "NULL") else structure


def _kinds(files: Sequence[PreparedFile]) -> dict[str, frozenset[str]]:
    """Return the kinds of values in each column, whose name may have another letter case in some files."""
    kinds: dict[str, frozenset[str]] = {}
    spelled = {name.casefold(): name for name in _merge_columns(files)}
    for file in files:
        for own, found in file.kinds.items():
            name = spelled[own.casefold()]
            kinds[name] = kinds.get(name, frozenset()) | found
    return kinds


def _explain_misfit(text: str, column: ColumnReading) -> str:
    """Return why a text does not fit a column, with the same message as for rows of other formats."""
    plain = text.strip()
    if column.notation is not None and column.notation.decimal == "," and re.fullmatch(column.notation.pattern, plain):
        plain = plain.replace(".", "").replace(",", ".")
    try:
        value_reader(column.type, texts=True)(plain)
    except ValueRefusedError as refused:
        return str(refused)
    return f"{shown(text)} is not written like the other values{f', {column.notation.name}' if column.notation else ''}"
