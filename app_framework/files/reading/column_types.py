"""Decides the types of columns by rules that are checked with every value of every file.

A sample of the values proposes types. A query then looks for values in all rows that contradict them. Such values are
added to the sample, until there are none.
"""

# ruff: noqa: S608 - names are quoted, texts are literals

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

from app_framework._internal.tabular.datatype import BIGINT, BOOLEAN, DOUBLE, VARCHAR, DataType
from app_framework._internal.tabular.quoting import literal, quote
from app_framework._internal.tabular.sessions import Session
from app_framework.files.errors import FileRefusedError, setting
from app_framework.files.parsing.notation import (
    Notation,
    in_century,
    looks_like,
    matches,
    missing_words,
    numbers,
    value_of,
)
from app_framework.files.reading.column_notes import (
    WORDS_MAX,
    ColumnNote,
    advise_keeping,
    doubt_about_century,
    guess_kind,
    note_on_texts,
)
from app_framework.files.reading.file_notations import ChosenNotations, FileNotations, MixedColumn, MixedNotation
from app_framework.files.reading.notation_choice import NotationChoice
from app_framework.files.settings import FileSettings

SAMPLE_ROWS, SAMPLE_ROWS_MIN, SAMPLE_CELLS = 1_000, 20, 200_000
"""The number of rows that propose types: fewer if they have many columns."""
DECIMAL_DIGITS_MAX = 38
COLUMNS_MANY = 100
"""The number of columns from which their values are checked as rows. Plans grow with the square of the number."""

COLUMNS_AT_ONCE = 1_000
SEARCHES_MAX = 10
"""The most columns in which all rows are searched for the texts that a warning names."""

_TEXTS = '"#texts"'
_VALUES = '"#values"'
_VALUE = "#value"
_POINTS = tuple(numbers(".", ",", strict=True, lenient=lenient) for lenient in (False, True))
_NO_NOTE = ColumnNote()


@dataclass(frozen=True, slots=True)
class ColumnReading:
    """The way in which the texts of a column are converted to values."""

    name: str  # the column
    type: DataType  # the type of the values
    notation: Notation | None = None  # the notation in the file; None for text, and for types with a single notation
    note: ColumnNote = _NO_NOTE  # why the values may not be what the file means
    is_empty: bool = False  # whether no row has a value
    is_declared: bool = False  # whether the type is declared, so that values may not fit it
    structure: str = ""  # the engine's description of objects or lists in the texts; empty for other values
    nulls: frozenset[str] = frozenset()  # texts that are missing values unless the type is text
    has_spaces: bool = False  # whether spaces around some texts have to be removed

    @property
    def described(self) -> str:
        """The column with its type, and with its notation if there was a choice."""
        how = f" {self.notation.name}" if self.notation is not None and self.notation.name else ""
        return f"{self.name} {self.type.name}{how}"

    @property
    def value(self) -> str:
        """The SQL of the value."""
        if self.structure:
            return f"from_json({quote(self.name)}, {literal(self.structure)})"
        return value_of(self.type, self.notation, self._text)[0]

    @property
    def misfit(self) -> str:
        """The SQL condition for texts that are not values of the type."""
        if not self.is_declared or self.type == VARCHAR:
            return "false"
        text = self._text
        exact = value_of(self.type, self.notation, text)[1]
        if self.notation is not None:
            exact = f"{self.notation.fits(text)} AND {exact}"
        return f"{text if self.nulls else quote(self.name)} IS NOT NULL AND NOT coalesce({exact}, false)"

    @property
    def missing(self) -> str:
        """The SQL of the text that is null for a missing value, empty if only an empty text is one."""
        if self.type.family == "text":
            return f"nullif({_trim_column(self.name)}, '')" if self.has_spaces else ""
        return self._text if self.nulls else ""

    @property
    def _text(self) -> str:
        if self.type.family == "text":
            return quote(self.name)
        return _text(self.name, self.nulls, has_spaces=self.has_spaces)


def _text(column: str, nulls: Collection[str], *, has_spaces: bool) -> str:
    """Return the SQL of a column's text, without surrounding spaces and words for nulls."""
    text = _trim_column(column) if has_spaces else quote(column)  # `trim` takes longer than all other checks
    # With `IN` or `OR`, the memory of the engine grows with the square of the columns.
    is_word = matches(text, "|".join(map(re.escape, sorted(nulls))))
    if any("0" <= word <= ":" for word in nulls):  # otherwise, most texts need no search
        return f"CASE WHEN NOT {is_word} THEN {text} END"
    return f"CASE WHEN {text} BETWEEN '0' AND ':' THEN {text} WHEN NOT {is_word} THEN {text} END" if nulls else text


def _trim_column(column: str) -> str:
    return f"trim(trim({quote(column)}), chr(9))"


class ColumnTypes:
    """Finds the notation of each column, and its type if none is declared.

    Args:
        reader: runs queries.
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
        reader: Session,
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
        self._keeps_ambiguous = keeps_ambiguous
        self._by_file = by_file
        self._reader = reader
        self._rows = rows
        self._choice = choice
        self._settings = choice.settings
        self._with_commas = with_commas
        self._nulls = nulls
        self._declared = declared
        self._has_lists = False
        self._searches = 0

    def decide(self, names: Sequence[str]) -> list[ColumnReading]:
        """Return the reading of each column.

        Raises:
            FileRefusedError: the values of a column are ambiguous.
        """
        columns = [self._column(name, self._choice, self._nulls) for name in names]
        rows = f"({self._rows})"
        has_many = len(names) > COLUMNS_MANY
        if has_many:
            self._reader.execute(f"CREATE OR REPLACE TEMP TABLE {_TEXTS} AS {self._rows}")
            self._reader.execute(f"CREATE OR REPLACE TEMP TABLE {_VALUES} (place BIGINT, {quote(_VALUE)} VARCHAR)")
            rows = _TEXTS
        limit = max(SAMPLE_ROWS_MIN, min(SAMPLE_ROWS, SAMPLE_CELLS // len(names)))
        for first in range(0, len(names), COLUMNS_AT_ONCE):
            part = columns[first : first + COLUMNS_AT_ONCE]
            if has_many:
                values = ", ".join(quote(column.name) for column in part)
                places = f"unnest(range({first}, {first + len(part)}))"
                self._reader.execute(f"INSERT INTO {_VALUES} SELECT {places}, unnest([{values}]) FROM {rows}")
            if undecided := [column for column in part if column.possible]:
                chosen = ", ".join(quote(column.name) for column in undecided)
                sample = self._reader.rows(f"SELECT {chosen} FROM {rows} LIMIT {limit}")
                for column, texts in zip(undecided, zip(*sample, strict=True), strict=False):
                    column.add({str(text) for text in texts if text is not None})
        check = self._check_many if has_many else self._check
        doubtful = _find_doubtful_columns(columns)
        if not doubtful and not has_many:  # a malformed row must be found before the table is loaded
            self._check(columns, {column: {} for column in columns})
        while doubtful:
            check(columns, doubtful)
            doubtful = _find_doubtful_columns(columns)
        decimal = self._decimal(columns)
        by_file = self._choose_by_file(columns)
        readings = []
        for column in columns:
            own = by_file.get(column.name)
            reading = self._read_mixed(column, own) if own and own.files else self._reading(column, decimal)
            if own and not own.files and reading.type == VARCHAR and not reading.note.advises_setting:
                reading = replace(reading, note=own.note)
            readings.append(replace(reading, nulls=column.nulls, has_spaces=column.has_spaces))
        null_words = [*dict.fromkeys(word for reading in readings for word in reading.note.null_words)]
        readings = [replace(reading, note=reading.note.share_null_words(null_words)) for reading in readings]
        return self._add_files_to_notes(self._protect_other_columns(columns, readings))

    def _protect_other_columns(
        self, columns: Sequence[_Column], readings: Sequence[ColumnReading]
    ) -> list[ColumnReading]:
        """Return the columns with advice that was tried on the others. Those with advice of their own may change."""
        others = [
            (column, reading.type != VARCHAR)
            for column, reading in zip(columns, readings, strict=True)
            if column.type is None and not reading.note.advice
        ]

        @cache
        def try_settings(settings: FileSettings) -> tuple[list[str], list[str]]:
            converted = []
            lost = []
            for column, is_typed in others:
                is_typed_then = self._would_convert(column, settings)
                if is_typed_then == self._would_convert(column, self._settings):
                    continue
                if is_typed_then and not is_typed:
                    converted.append(column.name)
                elif is_typed and not is_typed_then:
                    lost.append(column.name)
            return converted, lost

        protected = []
        for reading in readings:
            note = reading.note
            if note.source_settings and try_settings.cache_info().currsize < SEARCHES_MAX:
                changes: Mapping[str, Any] = note.source_settings
                note = note.protect(*try_settings(replace(self._settings, **changes)))
            protected.append(replace(reading, note=note))
        return protected

    def _would_convert(self, column: _Column, settings: FileSettings) -> bool:
        """Return whether the known texts of a column have another type than text with some settings."""
        nulls = (
            self._nulls | missing_words(settings.null_words) if self._nulls or settings.convert_texts else self._nulls
        )
        texts = {text for text in column.seen if text.strip() not in nulls}
        tried = self._column(column.name, replace(self._choice, settings=settings), nulls)
        tried.add(texts)
        return bool(texts and tried.possible)

    def _choose_by_file(self, columns: Sequence[_Column]) -> dict[str, ChosenNotations]:
        """Return the notations of each file, for the columns in which the files may differ."""
        if self._by_file is None or len(self._by_file.files) == 1:
            return {}
        kinds = {column: column.guess_misread_kind() for column in columns}
        # A file with decimal commas in one column also means something else by 1.250 in all others.
        if "number" in kinds.values() or len({file.has_commas for file in self._by_file.files}) > 1:
            kinds |= {column: "number" for column in columns if column.is_number}
        mixed = [
            MixedColumn(column.name, column.type, _text(column.name, self._nulls, has_spaces=True), kind == "number")
            for column, kind in kinds.items()
            if kind
        ]
        return self._by_file.choose(mixed) if mixed else {}

    def _read_mixed(self, column: _Column, chosen: ChosenNotations) -> ColumnReading:
        """Return a column in which each file has its own notation."""
        assert self._by_file is not None
        self._rows = self._by_file.rows
        self.may_be_blank = True
        column.expect_any_text()
        note = chosen.note
        files = {}
        for own, file_numbers in chosen.files.items():
            dated, doubt = self._with_century(column, own)
            files[dated] = file_numbers
            note = note if note.advice else doubt
        notation = MixedNotation.of(files) if len(files) > 1 else next(iter(files))
        if column.type is not None:
            return ColumnReading(column.name, column.type, notation, note, is_declared=True)
        if notation.kind != "number":
            return ColumnReading(column.name, _TYPES[notation.kind], notation, note)
        if not self._reader.rows(f"SELECT 1 FROM ({self._rows}) WHERE {_is_long(column.text, notation)} LIMIT 1"):
            return ColumnReading(column.name, DOUBLE, notation, note)
        reading = self._read_long_numbers(column, notation)
        return reading if reading.note.advice else replace(reading, note=note)

    def _add_files_to_notes(self, readings: Sequence[ColumnReading]) -> list[ColumnReading]:
        """Return the columns with the files that their warnings are about."""
        examples = {reading.name: reading.note.examples for reading in readings if reading.note.examples}
        files = self._by_file.locate(examples) if self._by_file else {}
        return [
            replace(reading, note=replace(reading.note, files=files.get(reading.name, reading.note.files)))
            for reading in readings
        ]

    def _locate(self, column: _Column, examples: Collection[str]) -> str:
        return self._by_file.locate({column.name: examples})[column.name] if self._by_file else ""

    def _column(self, name: str, choice: NotationChoice, nulls: frozenset[str]) -> _Column:
        return _Column(name, self._declared.get(name), choice, nulls, prefers_first=self._with_commas)

    def _check(self, _: Sequence[_Column], doubtful: Mapping[_Column, Mapping[str, str]]) -> None:
        """Search all rows for texts that contradict the possible notations, in one query."""
        texts = [column.text for column in doubtful]
        blank = " AND ".join(f"nullif({text}, '') IS NULL" for text in texts)
        aggregates = [f"any_value(CASE WHEN {blank} THEN true END)"]
        aggregates += (sql for checks in doubtful.values() for sql in checks.values())
        has_blank, *results = self._reader.rows(f"SELECT {', '.join(aggregates)} FROM ({self._rows})")[0]
        for column, checks in doubtful.items():
            column.learn({name: results.pop(0) for name in checks})
        is_same = texts == [column.text for column in doubtful]  # otherwise, more values may be missing
        self.may_be_blank = not is_same or (self.may_be_blank and has_blank is not None)

    def _check_many(self, columns: Sequence[_Column], doubtful: Iterable[_Column]) -> None:
        """Do the same with a row for each value, so that columns with the same possible notations need one query."""
        alike: dict[tuple[tuple[str, str], ...], list[int]] = {}
        for place, column in enumerate(columns):
            if column in doubtful:
                alike.setdefault(tuple(column.checks(_VALUE).items()), []).append(place)
        for checks, places in alike.items():
            aggregates = ", ".join(sql for _, sql in checks)
            chosen = f"FROM {_VALUES} WHERE place IN ({', '.join(map(str, places))})"
            results = {
                place: found
                for place, *found in self._reader.rows(f"SELECT place, {aggregates} {chosen} GROUP BY place")
            }
            for place in places:
                columns[place].learn(dict(zip(dict(checks), results.get(place, [None] * len(checks)), strict=True)))

    def _decimal(self, columns: Iterable[_Column]) -> str:
        """Return the decimal sign: the configured one, or the only one in unambiguous columns, or an empty text."""
        shown = [column for column in columns if column.is_number and column.shows_decimal]
        self._has_lists = any(map(self._is_list, shown))
        written = [column for column in shown if self._choice.is_written(column.name) or not self._choice.is_lenient]
        signs = {column.possible[0].decimal for column in written if not self._is_list(column)}
        return self._settings.decimal or (signs.pop() if len(signs) == 1 else "")

    def _is_list(self, column: _Column) -> bool:
        """Return whether values such as "3,5" may be lists, because commas also separate the values of the file."""
        notation = column.possible[0]
        is_clear = column.type is not None or column.has(".") or notation.unit or self._settings.decimal
        return self._with_commas and notation.decimal == "," and column.has(",") and not is_clear

    def _has_decimal_point(self, column: _Column) -> bool:
        """Return whether 1.250 is a fraction. Between commas it is one, unless the file suggests thousands."""
        if not column.has(".") and not column.has(","):
            return True
        if not self._with_commas or column.has(",") or self._has_lists:
            return False
        # A format that writes 1.250 for a fraction also writes 980.000.
        has_whole = any("." not in text and re.search("[1-9]", text) for text in column.seen)
        if (unit := column.possible[0].unit) not in ("", "%"):
            return unit.endswith(("$", "£")) and not has_whole
        return not (has_whole and any(re.search(r"\.[0-9]{2}0", text) for text in column.seen))

    def _reading(self, column: _Column, decimal: str) -> ColumnReading:
        possible = self._choice.narrowed(column.possible)
        if column.type is None and possible and possible[0].kind in ("boolean", "integer"):
            return ColumnReading(column.name, _TYPES[possible[0].kind], possible[0])
        if len(possible) > 1 and column.is_number:
            sign = decimal or ("." if self._has_decimal_point(column) else "")
            possible = [candidate for candidate in possible if sign in ("", candidate.decimal)]
        if len(possible) > 1:
            refusal = self._ambiguous(column, possible)
            if column.type is not None or not self._keeps_ambiguous:
                raise refusal
            text = f"text because {refusal.reason}"
            note = ColumnNote(text, refusal.advice, files=refusal.file, advises_setting=True, kind="notation")
            return ColumnReading(column.name, VARCHAR, note=note)
        notation = possible[0] if possible else None
        note = ColumnNote()
        if notation is not None:
            notation, note = self._with_century(column, notation)
        if column.type is not None:
            return ColumnReading(column.name, column.type, notation, note, is_declared=not column.is_checked)
        if notation is None:
            return ColumnReading(column.name, VARCHAR, None, self._note(column), is_empty=not column.seen)
        if notation.kind == "number":
            return self._number(column, notation, decimal)
        return ColumnReading(column.name, _TYPES[notation.kind], notation, note)

    def _with_century(self, column: _Column, notation: Notation) -> tuple[Notation, ColumnNote]:
        """Return a notation with its century, if it has two digits for the year, and the doubt about that."""
        if "%y" not in (notation.day or ""):
            return notation, ColumnNote()
        if self._settings.century_start is not None:
            return in_century(notation, self._settings.century_start), ColumnNote()
        query = f"SELECT year({notation.read(column.text)}), min({column.text}) FROM ({self._rows}) GROUP BY 1"
        years = {year: str(text) for year, text in self._reader.rows(query) if isinstance(year, int)}
        note = doubt_about_century(years)
        if note is None:
            return notation, ColumnNote()
        return notation, replace(note, examples=(years[max(years)],))

    def _note(self, column: _Column) -> ColumnNote:
        """Return why a column is text, if that may surprise."""

        def converts(texts: Collection[str], lenient: bool) -> bool:
            if lenient and not self._choice.is_lenient and "fraction" in self._choice.kinds.get(column.name, ()):
                return all(looks_like(text) == "number" for text in texts)  # its numbers get the notation of its texts
            choice = replace(self._choice, settings=replace(self._settings, convert_texts=lenient))
            other = self._column(column.name, choice, self._nulls or (missing_words(None) if lenient else self._nulls))
            other.add(texts)
            return bool(other.possible)

        def more_words() -> list[str]:
            self._searches += 1
            words = f"SELECT DISTINCT {_text(column.name, self._nulls, has_spaces=True)} AS word FROM ({self._rows})"
            query = f"FROM ({words}) WHERE word <> '' AND NOT regexp_matches(word, '[0-9]') ORDER BY 1"
            found = self._reader.rows(f"{query} LIMIT {WORDS_MAX + 1}") if self._searches <= SEARCHES_MAX else []
            return [str(word) for (word,) in found if looks_like(str(word)) != "number"]

        return note_on_texts(
            column.name, column.seen, self._settings, converts, more_words, reads_words=bool(self._nulls)
        )

    def _number(self, column: _Column, notation: Notation, decimal: str) -> ColumnReading:
        """Return a column of doubles, or of decimals if a double would lose digits of the file."""
        example = min(column.seen, key=lambda text: (text.isdecimal(), text))
        text = ColumnReading(column.name, VARCHAR)
        keeping = advise_keeping(column.name)
        is_clear = column.shows_decimal or notation.decimal == decimal or notation.unit or self._settings.thousands
        has_groups = notation.thousands not in ("", ",") and column.has(notation.thousands)
        if self._is_list(column) or (has_groups and not is_clear):
            # 192.168.100.200 and 555 123 456 may be codes, because no value has a decimal sign.
            is_list = self._is_list(column)
            if not is_list and len({*map(len, column.seen)}) == 1:
                return text
            name, sign = ("decimal", ",") if is_list else ("thousands", notation.thousands)
            advice = f"Set {setting(name, sign)} if it is a number, or {keeping}"
            note = f"text because {example!r} may be a code or a list"
            return replace(text, note=ColumnNote(note, advice, (example,), source_settings={name: sign}))
        if not column.is_long:
            if not column.has(",") and notation in _POINTS:
                notation = replace(notation, read=numbers(".", strict=True).read)  # replacing nothing takes time, too
            return ColumnReading(column.name, DOUBLE, notation)
        return self._read_long_numbers(column, notation)

    def _read_long_numbers(self, column: _Column, notation: Notation) -> ColumnReading:
        """Return a column of numbers with more digits than a double has."""
        plain = notation.read(column.text)
        digits = f"regexp_replace({plain}, '[eE].*', '')"
        power = f"coalesce(TRY_CAST(nullif(regexp_extract({plain}, '[eE](.*)', 1), '') AS INTEGER), 0)"
        whole = f"length(ltrim(split_part({digits}, '.', 1), '+-0')) + {power}"
        fraction = f"length(rtrim(split_part({digits}, '.', 2), '0')) - {power}"
        changed = f"coalesce(TRY_CAST({plain} AS HUGEINT) <> TRY_CAST(TRY_CAST({plain} AS DOUBLE) AS HUGEINT), true)"
        width, scale, has_letters, has_words, loses_whole, longest = self._reader.rows(
            f"SELECT max({whole}), greatest(max({fraction}), 0), bool_or(regexp_matches({plain}, '[a-zA-Z]')),"
            f" bool_or(regexp_matches({plain}, '^[-+]?[a-zA-Z]')),"
            f" bool_or({matches(plain, '[-+]?[0-9]+')} AND {changed}),"
            f" max((length({column.text}), {column.text}))[2] FROM ({self._rows})"
        )[0]
        if has_letters and not loses_whole:  # an exponent or NaN, which only doubles have
            return ColumnReading(column.name, DOUBLE, notation)
        width = int(str(width)) + int(str(scale))
        if width > DECIMAL_DIGITS_MAX or has_words:
            advice = f"Set {setting('columns', {column.name: 'double'})} to round the numbers"
            reason = f"text because a number would lose digits, such as {str(longest)[:60]!r}"
            note = ColumnNote(reason, f"{advice}, or {advise_keeping(column.name)}", (str(longest),))
            return ColumnReading(column.name, VARCHAR, note=note)
        return ColumnReading(column.name, DataType.parse(f"decimal({max(18, width)},{scale})"), notation)

    def _ambiguous(self, column: _Column, possible: Sequence[Notation]) -> FileRefusedError:
        examples = sorted(column.seen)[:2]
        if not any(notation.matches(text) for notation in column.possible for text in column.seen):
            kind = column.type.name if column.type is not None else "value"
            return FileRefusedError(
                f"{examples[0]!r} is not written like a {kind} that can be recognised",
                file=self._locate(column, examples[:1]),
                column=column.name,
                advice='Set `date-format`, such as `date-format: "%d.%m.%Y"`',
            )
        if column.is_number:
            examples = sorted(column.seen, key=lambda text: ("." not in text and "," not in text, text))[:2]
        # With this setting, the format of a day holds for all columns, with or without a time.
        days = [
            setting("date-format", notation.day) for notation in possible if notation.day and self._choice.is_lenient
        ]
        settings = " or ".join((days or [f"`{notation.setting}`" for notation in possible])[:3])
        return FileRefusedError(
            f"{' and '.join(map(repr, examples))} can be read in more than one way",
            file=self._locate(column, examples),
            column=column.name,
            advice=f"Set {settings}",
        )


def _is_long(text: str, notation: Notation) -> str:
    """Return the SQL condition for numbers of which a double would lose a digit."""
    plain = notation.read(text)
    double = f"CAST(TRY_CAST({plain} AS DOUBLE) AS VARCHAR)"
    same = f"coalesce({double} IN (rtrim({plain}, '0'), {plain}, {plain} || '.0'), false)"
    digits = f"strlen(ltrim(replace({plain}, '.', ''), '-0'))"
    return f"CASE WHEN strlen({text}) > 15 THEN {digits} > 15 AND NOT {same} ELSE false END"


def _find_doubtful_columns(columns: Iterable[_Column]) -> dict[_Column, dict[str, str]]:
    """Return the columns whose notation is not decided, with their checks."""
    return {column: checks for column in columns if (checks := column.checks())}


_TYPES = {
    "boolean": BOOLEAN,
    "integer": BIGINT,
    "date": DataType.parse("date"),
    "timestamp": DataType.parse("timestamp"),
    "zoned": DataType.parse("timestamptz"),
    "time": DataType.parse("time"),
    "uuid": DataType.parse("uuid"),
}


class _Column:
    """A column whose notation is being decided.

    Attributes:
        name: its name.
        type: its declared type, if it has one.
        possible: the notations that fit all known texts, or most of them if the type is declared.
        seen: some of its texts.
        is_long: whether a double would lose a digit of a text.
        nulls: the texts that are missing values. There are none until one is seen.
        has_spaces: whether some texts have spaces around them, or a check would not find them.
        is_checked: whether all texts are values of the declared type.
    """

    def __init__(
        self,
        name: str,
        kind: DataType | None,
        choice: NotationChoice,
        nulls: frozenset[str],
        *,
        prefers_first: bool,
    ) -> None:
        notations = choice.notations(name, kind)
        self.name = name
        self.type = kind
        self.possible = [*notations]
        self.seen: set[str] = set()
        self.is_long = False
        self.nulls = frozenset[str]()
        self.has_spaces = kind is not None and len(notations) > 1
        self.is_checked = False
        self._notations = [*notations]
        self._possible_nulls = nulls
        self._choice = choice
        self._prefers_first = prefers_first  # whether the first notation of a declared column is right if it fits
        self._settled = not notations

    @property
    def is_number(self) -> bool:
        """True if only notations of numbers with a fraction are left."""
        return bool(self.possible) and self.possible[0].kind == "number"

    @property
    def shows_decimal(self) -> bool:
        """True if one notation is left, and its decimal sign is in a text."""
        return len(self.possible) == 1 and self.has(self.possible[0].decimal)

    @property
    def text(self) -> str:
        """The SQL of its texts."""
        return _text(self.name, self.nulls, has_spaces=self.has_spaces)

    def has(self, sign: str) -> bool:
        """Return whether a text in a possible notation has a sign."""
        return any(sign in text and any(notation.matches(text) for notation in self.possible) for text in self.seen)

    def guess_misread_kind(self) -> str:
        """Return "number" or "date" if it has such values, but no notation is known to fit all of them."""
        if self.type is not None:
            if self.is_checked or not self.possible:
                return ""
            return "number" if self.is_number else {"date": "date", "timestamp": "date"}.get(self.type.family, "")
        if self.possible:
            return ""
        kinds = [*map(guess_kind, self.seen)]
        if "date" in kinds:
            return "date"
        has_signs = any("." in text or "," in text for text in self.seen)
        return "number" if has_signs and 2 * kinds.count("number") >= len(kinds) else ""

    def expect_any_text(self) -> None:
        """Allow for spaces and missing values, because not all texts have been checked."""
        self.has_spaces = True
        self.nulls = self._possible_nulls

    def add(self, texts: Iterable[str]) -> None:
        """Add texts of the column, and leave out the notations that do not fit them."""
        given = {*texts}
        plain = {text.strip() for text in given}
        self.has_spaces |= plain != given
        if plain & self._possible_nulls:
            self.nulls = self._possible_nulls
        plain -= self.nulls
        self.seen |= plain
        if self.type is None:
            for text in plain:
                self.possible = [notation for notation in self.possible if notation.matches(text)]
            if not self.possible and all(looks_like(text) == "number" for text in self.seen):
                amounts = self._choice.amounts(self.name, None, self.seen)
                self.possible = [notation for notation in amounts if all(map(notation.matches, self.seen))]
            return
        # A text that fits no notation is an error in the file, and says nothing about the others.
        count = {notation: sum(map(notation.matches, self.seen)) for notation in self._notations}
        if max(count.values(), default=0) < len(self.seen):
            amounts = self._choice.amounts(self.name, self.type, self.seen)
            more = {notation: sum(map(notation.matches, self.seen)) for notation in amounts}
            count |= more if max(more.values(), default=0) > max(count.values(), default=0) else {}
        most = max(count.values(), default=0)
        self.possible = [notation for notation in count if count[notation] == most]
        if most:
            self.possible = self._choice.narrowed(self.possible)
        if self._prefers_first and self.is_number:
            del self.possible[1:]

    def checks(self, name: str = "") -> dict[str, str]:
        """Return SQL expressions that find texts which decide the notation. There are none if it is decided.

        Args:
            name: the name of the column in the query, if it has another one there.
        """
        if self._settled or not self.possible:
            return {}
        text = _text(name or self.name, self.nulls, has_spaces=self.has_spaces)
        if not self.seen:
            return {"any": f"any_value({text})"}
        if self.type is not None and len(self.possible) == 1:
            reading = ColumnReading(name or self.name, self.type, self.possible[0], is_declared=True, nulls=self.nulls)
            conditions = {"misfit": replace(reading, has_spaces=self.has_spaces).misfit}
        else:
            fits = [notation.fits(text) for notation in self._deciding()]
            if self.type is not None and not any(
                notation.matches(seen) for notation in self.possible for seen in self.seen
            ):
                # No text is readable so far. One that is decides more than a check of each notation.
                return {"readable": f"any_value(CASE WHEN {' OR '.join(fits)} THEN {text} END)"}
            readable = "" if self.type is None else f"({' OR '.join(fits)}) AND "
            conditions = {str(place): f"{readable}NOT ({fit})" for place, fit in enumerate(fits)}
            if self.is_number:
                conditions |= {sign: f"{readable}contains({text}, '{sign}')" for sign in ".," if not self.has(sign)}
                conditions["long"] = _is_long(text, self.possible[0])
        if self.is_number and "nan" in self._possible_nulls - self.nulls:  # it is a number, so it contradicts nothing
            conditions["nan"] = f"CASE WHEN {text} >= 'N' THEN {matches(text, 'nan|NaN')} ELSE false END"
        # `CASE` instead of `FILTER`, whose memory grows with the square of the number of columns.
        return {key: f"any_value(CASE WHEN {condition} THEN {text} END)" for key, condition in conditions.items()}

    def learn(self, results: Mapping[str, object]) -> None:
        """Use the texts that `checks` has found."""
        found = {key: str(text) for key, text in results.items() if text is not None}
        before = self.possible
        known = (self.has_spaces, self.nulls)
        refuted = [notation for place, notation in enumerate(self._deciding()) if str(place) in found]
        self.is_long = found.pop("long", None) is not None
        self.add(found.values())
        if "readable" in found or known != (self.has_spaces, self.nulls):
            return  # the next check removes the spaces and leaves out the missing values
        if not self.seen:
            self.possible = []
        elif "misfit" in results:
            self._settled = before[0] in self.possible
            self.possible = before if self._settled else self.possible
            self.is_checked = not found
            if found:
                self.expect_any_text()
        elif self.type is None:
            self.possible = [notation for notation in self.possible if notation not in refuted]
            self._settled = not refuted and "any" not in results
        elif len(refuted) == len(before) or not (refuted or self.has(".") or self.has(",") or not self.is_number):
            # Values in several notations, or whole numbers, which are the same in each.
            self.possible = before[:1]
        elif "any" not in results:
            self._notations = [notation for notation in self._notations if notation not in refuted]
            self.possible = [notation for notation in before if notation not in refuted]
            self._settled = not refuted

    def _deciding(self) -> list[Notation]:
        """Return the notations that have to hold for all rows: a whole number is one in every notation of numbers."""
        first = self.possible[:1]
        return first if first and first[0].kind in ("boolean", "integer") else self._choice.narrowed(self.possible)
