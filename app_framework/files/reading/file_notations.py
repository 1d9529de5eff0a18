"""Finds a notation for each file, in columns for which no single one fits all files of a table.

A file has the notation that alone fits all of its values. If several fit, it has that of most other files.
"""

# ruff: noqa: S608 - names are quoted, texts are literals

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import override

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import literal, quote
from app_framework._internal.tabular.sessions import Session
from app_framework.files.errors import FileRefusedError, join_names, setting
from app_framework.files.parsing.notation import Notation, dates
from app_framework.files.parsing.text_file import FILE_NUMBER
from app_framework.files.reading.column_notes import ColumnNote, advise_keeping
from app_framework.files.reading.notation_choice import NotationChoice

SHAPES_MAX = 500
"""The most texts of a column that propose notations. They differ in more than their digits."""

_TEXTS = '"#file texts"'
_FILE = quote(FILE_NUMBER)


@dataclass(frozen=True, slots=True)
class FileStyle:
    """The traits of a file that are known before its values are read."""

    name: str  # for messages
    choice: NotationChoice
    has_commas: bool  # whether commas separate its values


@dataclass(frozen=True, slots=True)
class MixedColumn:
    """A column whose files may have different notations."""

    name: str
    type: DataType | None  # the declared one
    text: str  # the SQL of its texts, without spaces and missing values
    is_number: bool  # otherwise it has dates


@dataclass(frozen=True, slots=True)
class ChosenNotations:
    """The notations of one column."""

    files: Mapping[Notation, Sequence[int]]  # the numbers of the files with each; empty if the column stays text
    note: ColumnNote = field(default_factory=ColumnNote)


@dataclass(frozen=True, slots=True)
class MixedNotation(Notation):
    """A notation that depends on the file of a row. Its SQL needs the column `FILE_NUMBER`."""

    parts: tuple[tuple[Notation, tuple[int, ...]], ...] = ()  # each notation with the numbers of its files

    @classmethod
    def of(cls, files: Mapping[Notation, Sequence[int]]) -> MixedNotation:
        """Return the notation of files that all have numbers, or all have dates."""
        parts = tuple((notation, tuple(numbers)) for notation, numbers in files.items())
        has_time = any(notation.kind == "timestamp" for notation in files)
        return cls(
            kind="timestamp" if has_time else parts[0][0].kind,
            name=" or ".join(dict.fromkeys(map(_describe, files))),
            pattern="|".join(notation.pattern for notation in files),
            read=lambda text: _write_cases((numbers, notation.read(text)) for notation, numbers in parts),
            parts=parts,
        )

    @override
    def fits(self, text: str) -> str:
        return _write_cases((numbers, notation.fits(text)) for notation, numbers in self.parts)


@dataclass(frozen=True, slots=True)
class _FileValues:
    """The values that one file has in one column."""

    best: Sequence[Notation]  # the notations that fit most of them, and give different values
    misfit: str | None  # a text that does not fit the first of these
    example: str  # a text with a point or a comma, if there is one
    signs: str  # the point and the comma, if texts have them

    @property
    def only(self) -> Notation | None:
        """The notation that alone fits all values."""
        return self.best[0] if len(self.best) == 1 and self.misfit is None else None

    @property
    def decimal(self) -> str:
        """The decimal sign that the values prove, or an empty text."""
        return self.only.decimal if self.only and self.only.decimal in self.signs else ""


_Survey = Mapping[int, _FileValues]
"""The values of a column, by the numbers of the files that have any."""


@dataclass(eq=False, repr=False)
class FileNotations:
    """Examines the files of a table one by one."""

    cursor: Session  # runs queries
    rows: str  # the SQL of a query for the rows as texts, with the column `FILE_NUMBER`
    files: Sequence[FileStyle]  # the files, in the order of their numbers

    def locate(self, examples: Mapping[str, Collection[str]]) -> dict[str, str]:
        """Return for each column the names of the files that have one of some texts in it."""
        if len(self.files) == 1 or not examples:
            return dict.fromkeys(examples, self.files[0].name)
        searches = []
        for column, texts in examples.items():
            plain = rf"regexp_replace({quote(column)}, '^[\s\pZ]+|[\s\pZ]+$', '', 'g')"
            searches.append(f"bool_or(list_contains([{', '.join(map(literal, texts))}], {plain}))")
        rows = self.cursor.rows(f"SELECT {_FILE}, {', '.join(searches)} FROM ({self.rows}) GROUP BY 1 ORDER BY 1")
        return {
            column: self._name_files(int(str(row[0])) for row in rows if row[place])
            for place, column in enumerate(examples, 1)
        }

    def choose(self, columns: Sequence[MixedColumn]) -> dict[str, ChosenNotations]:
        """Return the notations of the columns about which single files reveal more than all of them together.

        Raises:
            FileRefusedError: in a declared column, a file fits several notations, of which the other files have none.
        """
        texts = ", ".join(f"{column.text} AS {quote(column.name)}" for column in columns)
        self.cursor.execute(f"CREATE OR REPLACE TEMP TABLE {_TEXTS} AS SELECT {_FILE}, {texts} FROM ({self.rows})")
        surveys = [(column, self._survey(column)) for column in columns]
        self.cursor.execute(f"DROP TABLE {_TEXTS}")
        surveys = [(column, survey) for column, survey in surveys if not self._may_be_lists(column, survey)]
        decimals = _find_decimals(survey for _, survey in surveys)
        chosen = {column.name: self._choose_column(column, survey, decimals) for column, survey in surveys}
        return {name: notations for name, notations in chosen.items() if notations}

    def _survey(self, column: MixedColumn) -> _Survey:
        """Compare every text of a column with the notations that some of them suggest."""
        texts = f"(SELECT DISTINCT {_FILE}, {quote(column.name)} FROM {_TEXTS}) AS texts(file, text) WHERE text <> ''"
        shapes = f"GROUP BY translate(text, '012345678', '999999999') ORDER BY count(*) DESC, 1 LIMIT {SHAPES_MAX}"
        examples = [str(text) for (text,) in self.cursor.rows(f"SELECT max(text) FROM {texts} {shapes}")]
        choices = {file.choice.kinds.get(column.name): file.choice for file in self.files}
        allowed = {kinds: _propose(column, choice, examples) for kinds, choice in choices.items()}
        notations = [*dict.fromkeys(notation for own in allowed.values() for notation in own)]
        aggregates = [
            "coalesce(min(CASE WHEN regexp_matches(text, '[.,]') THEN text END), min(text))",
            "concat(max(regexp_extract(text, '[.]')), max(regexp_extract(text, ',')))",
        ]
        for notation in notations:
            misfit = f"CASE WHEN NOT ({notation.fits('text')}) THEN text END"
            aggregates += [f"count({misfit})", f"min({misfit})"]
        rows = self.cursor.rows(f"SELECT file, {', '.join(aggregates)} FROM {texts} GROUP BY 1 ORDER BY 1")
        survey = {}
        for file, example, signs, *results in rows:
            number = int(str(file))
            choice = self.files[number].choice
            own = _obey_date_format(allowed[choice.kinds.get(column.name)], choice, str(example))
            counts = {notation: int(str(count)) for notation, count in zip(notations, results[::2], strict=True)}
            fewest = min((counts[notation] for notation in own), default=0)
            best = _keep_different(notation for notation in own if counts[notation] == fewest)
            text = results[2 * notations.index(best[0]) + 1] if best else example
            survey[number] = _FileValues(best, None if text is None else str(text), str(example), str(signs))
        return survey

    def _may_be_lists(self, column: MixedColumn, survey: _Survey) -> bool:
        """Return whether the only fractions of a column are texts such as "3,5" between commas."""
        fractions = {number: values for number, values in survey.items() if values.decimal}
        are_lists = all(self.files[number].has_commas and values.signs == "," for number, values in fractions.items())
        return column.type is None and bool(fractions) and are_lists

    def _choose_column(
        self, column: MixedColumn, survey: _Survey, decimals: Mapping[int, str]
    ) -> ChosenNotations | None:
        if column.type is None and any(values.misfit is not None for values in survey.values()):
            return self._explain_text(column, survey)
        if column.is_number:
            proven = {number: values.decimal for number, values in survey.items() if values.decimal}
            if not _are_comparable(survey, has_fractions=bool(proven or column.type)):
                return None
            proven = {**decimals, **proven}
        else:
            proven = {number: _name_convention(values.only) for number, values in survey.items() if values.only}
        if not proven or not survey or not all(values.best for values in survey.values()):
            return None
        votes = Counter((convention, self.files[number].has_commas) for number, convention in sorted(proven.items()))
        files: dict[Notation, list[int]] = {}
        doubtful: dict[int, Notation] = {}
        for number, values in survey.items():
            options = {_name_convention(notation): notation for notation in values.best}
            notation = options.get(proven.get(number, ""))
            if notation is None:
                notation, is_doubtful = self._follow_others(column, self.files[number], values, votes)
                if notation is None:
                    return self._explain_ambiguity(column, self.files[number], values)
                if is_doubtful:
                    doubtful[number] = notation
            files.setdefault(notation, []).append(number)
        if doubtful:
            return ChosenNotations(files, self._describe_doubt(column, survey, doubtful, {*proven.values()}))
        return ChosenNotations(files, self._describe_disagreement(survey, proven))

    def _describe_disagreement(self, survey: _Survey, proven: Mapping[int, str]) -> ColumnNote:
        """Return the doubt about files of which some have the day before the month, and others behind it.

        Dates with points or names of months are never read in another order, so they contradict no file.
        """
        orders = {
            first: [number for number, convention in proven.items() if re.match(pattern, convention)]
            for first, pattern in (("day", "%d[-/]%m"), ("month", "%m[-/]%d"))
        }
        if not all(orders.values()) or self.files[0].choice.settings.date_format:
            return ColumnNote()
        (first, fewer), (other, more) = sorted(orders.items(), key=lambda order: len(order[1]))
        text = (
            f"written with the {first} first, as in {survey[fewer[0]].example!r},"
            f" but with the {other} first in {self._name_files(more)}"
        )
        advice = f"No `date-format` fits both, so save {self._name_files(fewer)} with dates like 2024-12-31"
        return ColumnNote(text, advice, files=self._name_files(fewer), kind="notation")

    @staticmethod
    def _follow_others(
        column: MixedColumn, file: FileStyle, values: _FileValues, votes: Counter[tuple[str, bool]]
    ) -> tuple[Notation | None, bool]:
        """Return the notation that other files suggest for one that proves none, and whether they leave a doubt."""
        if len(values.best) == 1 or (column.is_number and not values.signs):
            return values.best[0], False
        options = {_name_convention(notation): notation for notation in values.best}
        ranked = [vote for vote, _ in votes.most_common() if vote[0] in options]
        if not ranked and values.misfit is not None:
            return values.best[0], False  # the load reports the misfit
        if not ranked:
            return None, True
        # Files with another separator come from a program with other regional settings.
        alike = [vote for vote in ranked if vote[1] == file.has_commas]
        convention, _ = (alike or ranked)[0]
        return options[convention], not alike or any(other != convention for other, _ in ranked)

    @staticmethod
    def _explain_ambiguity(column: MixedColumn, file: FileStyle, values: _FileValues) -> ChosenNotations:
        formats = " or ".join(setting("date-format", notation.day) for notation in values.best)
        reason = f"{values.example!r} can be read in more than one way, and the other files have none of them"
        advice = f"Set {formats}, or write its dates as 2024-12-31"
        if column.type is not None:
            raise FileRefusedError(reason, file=file.name, column=column.name, advice=advice)
        return ChosenNotations({}, ColumnNote(f"text because {reason}", advice, files=file.name, kind="notation"))

    def _describe_doubt(
        self, column: MixedColumn, survey: _Survey, doubtful: Mapping[int, Notation], conventions: Collection[str]
    ) -> ColumnNote:
        """Return the doubt about the files that follow others, given the conventions that files have proved."""
        number, notation = next(iter(doubtful.items()))
        reading = f"with the {notation.name}" if column.is_number else _describe(notation)
        text = f"read {reading}, but {survey[number].example!r} can be read in more than one way"
        fix = "numbers like 1234.5" if column.is_number else "dates like 2024-12-31"
        if len(conventions) == 1:
            advice = f"Set `{notation.setting}` if that is right, or save the file with {fix}"
        else:
            name = "decimal" if column.is_number else "date-format"
            advice = f"No `{name}` fits all of them, so save the file with {fix}"
        text += ", and the files of the table are not written alike"
        return ColumnNote(text, advice, files=self._name_files(doubtful), kind="notation")

    def _explain_text(self, column: MixedColumn, survey: _Survey) -> ChosenNotations | None:
        """Return why a column stays text although some files have only dates, or only numbers with signs."""
        odd = {number: values.misfit for number, values in survey.items() if values.misfit is not None}
        fitting = [values for number, values in survey.items() if number not in odd]
        if not any(values.decimal or not column.is_number for values in fitting):
            return None
        kind = "numbers" if column.is_number else "dates"
        text = f"text because {next(iter(odd.values()))[:40]!r} is not written like the other {kind}"
        advice = f"Correct such values, or {advise_keeping(column.name)}"
        return ChosenNotations({}, ColumnNote(text, advice, files=self._name_files(odd)))

    def _name_files(self, numbers: Iterable[int]) -> str:
        return join_names(self.files[number].name for number in numbers)


def _propose(column: MixedColumn, choice: NotationChoice, examples: Sequence[str]) -> list[Notation]:
    """Return the notations that the settings allow for a column, and that one of some texts has."""
    notations = choice.notations(column.name, column.type)
    if column.is_number:
        plain = [notation for notation in notations if notation.kind == "number"]
        others = [text for text in examples if not any(notation.matches(text) for notation in plain)]
        amounts = [
            *choice.amounts(column.name, column.type, others),
            *choice.amounts(column.name, column.type, examples),
        ]
        return [*plain, *amounts] if others else plain
    days = (notation for notation in notations if notation.kind in ("date", "timestamp"))
    return [notation for notation in days if any(map(notation.matches, examples))]


def _obey_date_format(notations: Sequence[Notation], choice: NotationChoice, example: str) -> Sequence[Notation]:
    """Return only the configured order of day and month, if the dates of a file look as if they had it."""
    if not choice.settings.date_format:
        return notations
    configured = _name_convention(dates(choice.settings.date_format))
    own = [notation for notation in notations if _name_convention(notation) == configured]
    return own if any(notation.matches(example) for notation in own) else notations


def _keep_different(notations: Iterable[Notation]) -> list[Notation]:
    """Return the first of the notations that give the same values."""
    first: dict[str, Notation] = {}
    for notation in notations:
        first.setdefault(_name_convention(notation), notation)
    return [*first.values()]


def _name_convention(notation: Notation) -> str:
    """Return what makes values ambiguous: the decimal sign, or the order of day, month and year."""
    return notation.decimal or (notation.day or "").replace("%y", "%Y")


def _find_decimals(surveys: Iterable[_Survey]) -> dict[int, str]:
    """Return the decimal sign of the files that prove one; nothing if it depends on the column."""
    proven = {(number, values.decimal) for survey in surveys for number, values in survey.items() if values.decimal}
    decimals = dict(proven)
    return decimals if len(decimals) == len(proven) else {}


def _are_comparable(survey: _Survey, *, has_fractions: bool) -> bool:
    """Return whether the files have numbers of one unit. 12 beside 12% is unclear, and 10.100.200 may be a code."""
    units = {values.best[0].unit for values in survey.values() if values.best}
    if len(units - {""}) > 1 or {"", "%"} <= units:
        return False
    return has_fractions or any(
        len(values.best) > 1 and not values.best[0].thousands.isspace() for values in survey.values()
    )


def _describe(notation: Notation) -> str:
    return notation.name or f"as {notation.day}"


def _write_cases(cases: Iterable[tuple[Sequence[int], str]]) -> str:
    branches = (f"WHEN list_contains({[*numbers]}, {_FILE}) THEN {sql}" for numbers, sql in cases)
    return f"(CASE {' '.join(branches)} END)"
