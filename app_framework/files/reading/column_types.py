"""Decides the types of columns by rules that are checked with every value of every file."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from app_framework._internal.tabular.datatype import BIGINT, BOOLEAN, DOUBLE, VARCHAR, DataType
from app_framework._internal.tabular.sessions import Session
from app_framework.files.errors import FileRefusedError
from app_framework.files.parsing.notation import Notation, in_century, numbers
from app_framework.files.reading.column_advice import ColumnAdvice
from app_framework.files.reading.column_candidates import ColumnCandidates, DeclaredColumn, UndeclaredColumn
from app_framework.files.reading.column_notes import (
    NO_NOTE,
    ColumnNote,
    doubt_about_century,
    note_on_codes,
    note_on_long_numbers,
    note_on_refusal,
    refuse_ambiguous,
    refuse_unreadable,
)
from app_framework.files.reading.column_reading import ColumnReading, write_text_sql
from app_framework.files.reading.decimal_signs import DecimalSigns
from app_framework.files.reading.file_notations import ChosenNotations, FileNotations, MixedColumn, MixedNotation
from app_framework.files.reading.notation_choice import NotationChoice
from app_framework.files.reading.text_rows import TextRows

DECIMAL_DIGITS_MIN, DECIMAL_DIGITS_MAX = 18, 38

_POINTS = tuple(numbers(".", ",", strict=True, lenient=lenient) for lenient in (False, True))
_TYPES = {
    "boolean": BOOLEAN,
    "integer": BIGINT,
    "date": DataType.parse("date"),
    "timestamp": DataType.parse("timestamp"),
    "zoned": DataType.parse("timestamptz"),
    "time": DataType.parse("time"),
    "uuid": DataType.parse("uuid"),
}
"""By the kind of a notation. The type of other numbers depends on their digits."""


class ColumnTypes:
    """Finds the notation of each column, and its type if none is declared.

    Args:
        session: runs queries.
        rows: the SQL of a query for the rows, as texts.
        choice: the possible notations.
        with_commas: whether commas separate the values, so that a number without quotes has no decimal comma.
        declared: the declared types by column.
        nulls: texts that mean a missing value in columns of other types than text.
        by_file: the same rows by file, if they come from files.
        keeps_ambiguous: whether an undeclared column that can be read in several ways is text, with a note.

    Attributes:
        may_be_blank: whether some rows may have no value at all.
    """

    def __init__(
        self,
        session: Session,
        rows: str,
        choice: NotationChoice,
        *,
        with_commas: bool = False,
        declared: Mapping[str, DataType],
        nulls: frozenset[str] = frozenset(),
        by_file: FileNotations | None = None,
        keeps_ambiguous: bool = False,
    ) -> None:
        self.may_be_blank = True
        self._rows = TextRows(session, rows)
        self._numbered_rows = TextRows(session, by_file.rows if by_file else rows)  # with the number of their file
        self._choice = choice
        self._with_commas = with_commas
        self._declared = declared
        self._nulls = nulls
        self._by_file = by_file
        self._keeps_ambiguous = keeps_ambiguous
        self._advice = ColumnAdvice(self._rows, choice, nulls)

    def decide(self, names: Sequence[str]) -> list[ColumnReading]:
        """Return the reading of each column.

        Raises:
            FileRefusedError: the values of a column are ambiguous.
        """
        columns = [self._create_column(name) for name in names]
        self._rows.narrow(columns)
        self.may_be_blank = self._rows.may_be_blank
        signs = DecimalSigns(columns, self._choice, with_commas=self._with_commas)
        by_file = self._choose_by_file(columns)
        readings = [self._read(column, signs, by_file.get(column.name)) for column in columns]
        return self._add_files_to_notes(self._advice.reconcile(columns, readings))

    def _create_column(self, name: str) -> ColumnCandidates:
        if (kind := self._declared.get(name)) is None:
            return UndeclaredColumn(name, self._choice, self._nulls)
        return DeclaredColumn(name, kind, self._choice, self._nulls, prefers_first=self._with_commas)

    def _choose_by_file(self, columns: Sequence[ColumnCandidates]) -> dict[str, ChosenNotations]:
        """Return the notations of each file, for the columns in which the files may differ."""
        if self._by_file is None or len(self._by_file.files) == 1:
            return {}
        kinds = {column: column.guess_misread_kind() for column in columns}
        # A file with decimal commas in one column also means something else by 1.250 in all others.
        if "number" in kinds.values() or len({file.has_commas for file in self._by_file.files}) > 1:
            kinds |= {column: "number" for column in columns if column.is_number}
        mixed = []
        for column, kind in kinds.items():
            if kind is not None:
                text = write_text_sql(column.name, self._nulls, has_spaces=True)
                mixed.append(MixedColumn(column.name, column.type, text, kind == "number"))
        return self._by_file.choose(mixed) if mixed else {}

    def _read(self, column: ColumnCandidates, signs: DecimalSigns, by_file: ChosenNotations | None) -> ColumnReading:
        if by_file is not None and by_file.files:
            reading = self._read_mixed(column, by_file)
        else:
            reading = self._read_uniform(column, signs)
            if by_file is not None and reading.type == VARCHAR and not reading.note.advises_setting:
                reading = replace(reading, note=by_file.note)
        return replace(reading, nulls=column.nulls, has_spaces=column.has_spaces)

    def _read_mixed(self, column: ColumnCandidates, chosen: ChosenNotations) -> ColumnReading:
        """Return a column in which each file has its own notation."""
        rows = self._numbered_rows
        self.may_be_blank = True
        column.expect_any_text()
        note = chosen.note
        files = {}
        for own, file_numbers in chosen.files.items():
            dated, doubt = self._add_century(rows, column, own)
            files[dated] = file_numbers
            if not note.advice:
                note = doubt
        notation = MixedNotation.of(files) if len(files) > 1 else next(iter(files))
        if column.type is not None:
            return ColumnReading(column.name, column.type, notation, note, is_declared=True)
        if notation.kind != "number":
            return ColumnReading(column.name, _TYPES[notation.kind], notation, note)
        if not rows.has_long_numbers(column.text, notation):
            return ColumnReading(column.name, DOUBLE, notation, note)
        reading = _read_long_numbers(rows, column, notation)
        return reading if reading.note.advice else replace(reading, note=note)

    def _read_uniform(self, column: ColumnCandidates, signs: DecimalSigns) -> ColumnReading:
        """Return a column that has the same notation in all files, or none."""
        possible = self._choice.narrowed(column.possible)
        if column.type is None and possible and possible[0].kind in ("boolean", "integer"):
            return ColumnReading(column.name, _TYPES[possible[0].kind], possible[0])
        if len(possible) > 1 and column.is_number:
            possible = signs.choose(column, possible)
        if len(possible) > 1:
            refusal = self._refuse(column, possible)
            if column.type is not None or not self._keeps_ambiguous:
                raise refusal
            return ColumnReading(column.name, VARCHAR, note=note_on_refusal(refusal))
        notation, note = self._add_century(self._rows, column, possible[0]) if possible else (None, NO_NOTE)
        if isinstance(column, DeclaredColumn):
            return ColumnReading(column.name, column.type, notation, note, is_declared=not column.is_checked)
        if notation is None:
            return ColumnReading(column.name, VARCHAR, note=self._advice.explain_text(column), is_empty=not column.seen)
        if notation.kind == "number":
            return self._read_numbers(column, notation, signs)
        return ColumnReading(column.name, _TYPES[notation.kind], notation, note)

    def _add_century(self, rows: TextRows, column: ColumnCandidates, notation: Notation) -> tuple[Notation, ColumnNote]:
        """Return a notation with its century, if it has two digits for the year, and the doubt about that."""
        if "%y" not in (notation.day or ""):
            return notation, NO_NOTE
        if (start := self._choice.settings.century_start) is not None:
            return in_century(notation, start), NO_NOTE
        years = rows.find_years(column.text, notation)
        if (note := doubt_about_century(years)) is None:
            return notation, NO_NOTE
        return notation, replace(note, examples=(years[max(years)],))

    def _read_numbers(self, column: ColumnCandidates, notation: Notation, signs: DecimalSigns) -> ColumnReading:
        """Return a column of doubles, or of decimals if a double would lose digits of the file."""
        if signs.may_be_list(column):
            return ColumnReading(column.name, VARCHAR, note=note_on_codes(column.name, column.seen, "decimal", ","))
        if signs.may_be_code(column, notation):
            if len({len(text) for text in column.seen}) == 1:
                return ColumnReading(column.name, VARCHAR)
            note = note_on_codes(column.name, column.seen, "thousands", notation.thousands)
            return ColumnReading(column.name, VARCHAR, note=note)
        if column.is_long:
            return _read_long_numbers(self._rows, column, notation)
        if not column.has(",") and notation in _POINTS:
            notation = replace(notation, read=numbers(".", strict=True).read)  # replacing nothing takes time, too
        return ColumnReading(column.name, DOUBLE, notation)

    def _refuse(self, column: ColumnCandidates, possible: Sequence[Notation]) -> FileRefusedError:
        """Return the error for a column that has several possible notations."""
        examples = sorted(column.seen)
        if not column.has_readable_text:
            return refuse_unreadable(column.name, column.type, examples[0], self._locate(column, examples[:1]))
        if column.is_number:
            examples.sort(key=lambda text: "." not in text and "," not in text)
        del examples[2:]
        return refuse_ambiguous(column.name, examples, self._locate(column, examples), possible, self._choice.settings)

    def _locate(self, column: ColumnCandidates, examples: Collection[str]) -> str:
        return self._by_file.locate({column.name: examples})[column.name] if self._by_file else ""

    def _add_files_to_notes(self, readings: list[ColumnReading]) -> list[ColumnReading]:
        """Return the columns with the files that their notes are about."""
        if self._by_file is None:
            return readings
        examples = {reading.name: reading.note.examples for reading in readings if reading.note.examples}
        files = self._by_file.locate(examples)
        located = []
        for reading in readings:
            note = replace(reading.note, files=files.get(reading.name, reading.note.files))
            located.append(replace(reading, note=note))
        return located


def _read_long_numbers(rows: TextRows, column: ColumnCandidates, notation: Notation) -> ColumnReading:
    """Return a column of numbers with more digits than a double has."""
    digits = rows.count_digits(column.text, notation)
    if digits.has_letters and not digits.loses_whole:  # an exponent or NaN, which only doubles have
        return ColumnReading(column.name, DOUBLE, notation)
    width = max(DECIMAL_DIGITS_MIN, digits.whole + digits.fraction)
    if width > DECIMAL_DIGITS_MAX or digits.has_words:
        return ColumnReading(column.name, VARCHAR, note=note_on_long_numbers(column.name, digits.longest))
    return ColumnReading(column.name, DataType.parse(f"decimal({width},{digits.fraction})"), notation)
