"""The notations that a column may still have, and the searches that rule out the others. No query is run here."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Literal, override

from app_framework._internal.tabular.datatype import DataType
from app_framework.files.parsing.notation import Notation, looks_like, matches
from app_framework.files.reading.column_notes import guess_kind
from app_framework.files.reading.column_reading import ColumnReading, write_text_sql
from app_framework.files.reading.notation_choice import NotationChoice


class Sought(Enum):
    """The kinds of texts that decide a notation."""

    ANY = auto()  # the sample had no text
    READABLE = auto()  # one in a possible notation; the sample had none
    CONTRADICTION = auto()  # one that a possible notation cannot read
    MISFIT = auto()  # one that is no value of the declared type in the only possible notation
    SIGN = auto()  # a number with a point or a comma
    LONG = auto()  # a number of which a double would lose a digit
    NAN = auto()  # a missing value that looks like a number, so that it contradicts nothing


@dataclass(frozen=True, slots=True)
class Search:
    """A search of all rows for one text."""

    sought: Sought
    sql: str  # an aggregate that is null if there is no such text
    notation: Notation | None = None  # the one that a contradiction rules out

    @classmethod
    def where(cls, sought: Sought, text: str, condition: str, notation: Notation | None = None) -> Search:
        """Return the search for a text that satisfies a condition."""
        # `CASE` instead of `FILTER`, whose memory grows with the square of the number of columns.
        return cls(sought, f"any_value(CASE WHEN {condition} THEN {text} END)", notation)


class Findings:
    """The results of the searches in one column, each None if nothing was found."""

    def __init__(self, results: Mapping[Search, str | None]) -> None:
        found = {search: text for search, text in results.items() if text is not None}
        self.sought = {search.sought for search in results}
        self.found = {search.sought for search in found}
        self.texts = [text for search, text in found.items() if search.sought is not Sought.LONG]
        self.refuted = [search.notation for search in found if search.notation is not None]


class ColumnCandidates(ABC):
    """A column whose notation is being decided.

    Attributes:
        type: its declared type, if it has one.
        possible: the notations that are left, with the preferred ones first.
        seen: some of its texts.
        is_long: whether a double would lose a digit of a text.
        nulls: the texts that are missing values. There are none until one is seen.
        has_spaces: whether some texts have spaces around them, or a search would not find them.
    """

    def __init__(self, name: str, kind: DataType | None, choice: NotationChoice, nulls: frozenset[str]) -> None:
        self.name = name
        self.type = kind
        self.possible = choice.notations(name, kind)
        self.seen: set[str] = set()
        self.is_long = False
        self.nulls = frozenset[str]()
        self.has_spaces = False
        self._possible_nulls = nulls
        self._choice = choice
        self._is_settled = not self.possible

    @property
    def is_number(self) -> bool:
        """Whether only notations of numbers with a fraction are left."""
        return bool(self.possible) and self.possible[0].kind == "number"

    @property
    def shows_decimal(self) -> bool:
        """Whether one notation is left, and its decimal sign is in a text."""
        return len(self.possible) == 1 and self.has(self.possible[0].decimal)

    @property
    def has_readable_text(self) -> bool:
        """Whether a known text is in a possible notation."""
        return any(map(self._is_readable, self.seen))

    @property
    def text(self) -> str:
        """The SQL of its texts."""
        return write_text_sql(self.name, self.nulls, has_spaces=self.has_spaces)

    def has(self, sign: str) -> bool:
        """Return whether a text in a possible notation has a sign."""
        return any(sign in text and self._is_readable(text) for text in self.seen)

    def expect_any_text(self) -> None:
        """Allow for spaces and missing values, because not all texts have been checked."""
        self.has_spaces = True
        self.nulls = self._possible_nulls

    def add(self, texts: Iterable[str]) -> None:
        """Add texts of the column, and leave out the notations that do not fit them."""
        given = set(texts)
        plain = {text.strip() for text in given}
        self.has_spaces |= plain != given
        if plain & self._possible_nulls:
            self.nulls = self._possible_nulls
        plain -= self.nulls
        self.seen |= plain
        self._narrow(plain)

    def list_searches(self, name: str) -> list[Search]:
        """Return the next searches, for a query in which the column has a name. There are none if it is decided."""
        if self._is_settled or not self.possible:
            return []
        text = write_text_sql(name, self.nulls, has_spaces=self.has_spaces)
        if not self.seen:
            return [Search(Sought.ANY, f"any_value({text})")]
        return self._list_deciding_searches(name, text)

    def learn(self, findings: Findings) -> None:
        """Use the texts that the searches have found."""
        before = self.possible
        cleaning = (self.has_spaces, self.nulls)
        self.is_long = Sought.LONG in findings.found
        self.add(findings.texts)
        if Sought.READABLE in findings.found or cleaning != (self.has_spaces, self.nulls):
            return  # the next search removes the spaces and leaves out the missing values
        if self.seen:
            self._conclude(before, findings)
        else:
            self.possible = []

    @abstractmethod
    def guess_misread_kind(self) -> Literal["number", "date"] | None:
        """Return the kind of its values if no notation is known to fit all of them."""

    @abstractmethod
    def _narrow(self, added: set[str]) -> None:
        """Choose the possible notations again, now that more texts are seen."""

    @abstractmethod
    def _list_deciding_searches(self, name: str, text: str) -> list[Search]:
        """Return the next searches, given that some texts are seen."""

    @abstractmethod
    def _conclude(self, before: list[Notation], findings: Findings) -> None:
        """Choose among the notations that were possible `before` some searches."""

    def _is_readable(self, text: str) -> bool:
        return any(notation.matches(text) for notation in self.possible)

    def _list_deciding(self) -> list[Notation]:
        """Return the notations that have to hold for all rows: a whole number is one in every notation of numbers."""
        if self.possible[0].kind in ("boolean", "integer"):
            return self.possible[:1]
        return self._choice.narrowed(self.possible)

    def _seek_contradictions(self, text: str, among: str = "") -> list[Search]:
        """Return the searches for texts that rule out a notation. `among` begins their conditions."""
        searches = [
            Search.where(Sought.CONTRADICTION, text, f"{among}NOT ({notation.fits(text)})", notation)
            for notation in self._list_deciding()
        ]
        if self.is_number:
            unseen = [sign for sign in ".," if not self.has(sign)]
            searches += [Search.where(Sought.SIGN, text, f"{among}contains({text}, '{sign}')") for sign in unseen]
            searches.append(Search.where(Sought.LONG, text, write_is_long(text, self.possible[0])))
        return searches + self._seek_nan(text)

    def _seek_nan(self, text: str) -> list[Search]:
        if not self.is_number or "nan" not in self._possible_nulls - self.nulls:
            return []
        is_nan = f"CASE WHEN {text} >= 'N' THEN {matches(text, 'nan|NaN')} ELSE false END"
        return [Search.where(Sought.NAN, text, is_nan)]


class UndeclaredColumn(ColumnCandidates):
    """A column whose notation must fit all its texts. If none does, it is text."""

    def __init__(self, name: str, choice: NotationChoice, nulls: frozenset[str]) -> None:
        super().__init__(name, None, choice, nulls)

    @override
    def guess_misread_kind(self) -> Literal["number", "date"] | None:
        if self.possible:
            return None
        kinds = [guess_kind(text) for text in self.seen]
        if "date" in kinds:
            return "date"
        has_signs = any("." in text or "," in text for text in self.seen)
        return "number" if has_signs and 2 * kinds.count("number") >= len(kinds) else None

    @override
    def _narrow(self, added: set[str]) -> None:
        self.possible = [notation for notation in self.possible if all(map(notation.matches, added))]
        if not self.possible and all(looks_like(text) == "number" for text in self.seen):
            amounts = self._choice.amounts(self.name, None, self.seen)
            self.possible = [notation for notation in amounts if all(map(notation.matches, self.seen))]

    @override
    def _list_deciding_searches(self, name: str, text: str) -> list[Search]:
        return self._seek_contradictions(text)

    @override
    def _conclude(self, before: list[Notation], findings: Findings) -> None:
        self.possible = [notation for notation in self.possible if notation not in findings.refuted]
        self._is_settled = not findings.refuted and Sought.ANY not in findings.sought


class DeclaredColumn(ColumnCandidates):
    """A column whose notation is the one that fits most texts. A text that fits none is an error in the file.

    Args:
        prefers_first: whether the first notation of numbers is right if it fits.

    Attributes:
        is_checked: whether all texts are values of its type.
    """

    type: DataType

    def __init__(
        self, name: str, kind: DataType, choice: NotationChoice, nulls: frozenset[str], *, prefers_first: bool
    ) -> None:
        super().__init__(name, kind, choice, nulls)
        self.has_spaces = len(self.possible) > 1
        self.is_checked = False
        self._unrefuted = [*self.possible]
        self._prefers_first = prefers_first

    @override
    def guess_misread_kind(self) -> Literal["number", "date"] | None:
        if self.is_checked or not self.possible:
            return None
        if self.is_number:
            return "number"
        return "date" if self.type.family in ("date", "timestamp") else None

    @override
    def _narrow(self, added: set[str]) -> None:
        counts = self._count_fitting(self._unrefuted)
        most = max(counts.values(), default=0)
        if most < len(self.seen):
            amounts = self._count_fitting(self._choice.amounts(self.name, self.type, self.seen))
            if max(amounts.values(), default=0) > most:
                counts |= amounts
                most = max(counts.values())
        self.possible = [notation for notation, count in counts.items() if count == most]
        if most:
            self.possible = self._choice.narrowed(self.possible)
        if self._prefers_first and self.is_number:
            del self.possible[1:]

    def _count_fitting(self, notations: Iterable[Notation]) -> dict[Notation, int]:
        return {notation: sum(map(notation.matches, self.seen)) for notation in notations}

    @override
    def _list_deciding_searches(self, name: str, text: str) -> list[Search]:
        if len(self.possible) == 1:
            reading = ColumnReading(name, self.type, self.possible[0], is_declared=True)
            misfit = replace(reading, nulls=self.nulls, has_spaces=self.has_spaces).misfit
            return [Search.where(Sought.MISFIT, text, misfit), *self._seek_nan(text)]
        is_readable = " OR ".join(notation.fits(text) for notation in self._list_deciding())
        if not self.has_readable_text:  # the first one decides more than a search for each notation
            return [Search.where(Sought.READABLE, text, is_readable)]
        return self._seek_contradictions(text, among=f"({is_readable}) AND ")

    @override
    def _conclude(self, before: list[Notation], findings: Findings) -> None:
        refuted = findings.refuted
        if Sought.MISFIT in findings.sought:
            self._conclude_from_misfit(before, has_misfit=bool(findings.texts))
        elif len(refuted) == len(before) or (not refuted and self._has_only_whole_numbers()):
            self.possible = before[:1]  # the values are in several notations, or the same in each
        elif Sought.ANY not in findings.sought:
            self._unrefuted = [notation for notation in self._unrefuted if notation not in refuted]
            self.possible = [notation for notation in before if notation not in refuted]
            self._is_settled = not refuted

    def _conclude_from_misfit(self, before: list[Notation], *, has_misfit: bool) -> None:
        self._is_settled = before[0] in self.possible
        if self._is_settled:
            self.possible = before
        self.is_checked = not has_misfit
        if has_misfit:
            self.expect_any_text()

    def _has_only_whole_numbers(self) -> bool:
        return self.is_number and not self.has(".") and not self.has(",")


def write_is_long(text: str, notation: Notation) -> str:
    """Return the SQL condition for numbers of which a double would lose a digit."""
    plain = notation.read(text)
    double = f"CAST(TRY_CAST({plain} AS DOUBLE) AS VARCHAR)"
    same = f"coalesce({double} IN (rtrim({plain}, '0'), {plain}, {plain} || '.0'), false)"
    digits = f"strlen(ltrim(replace({plain}, '.', ''), '-0'))"
    return f"CASE WHEN strlen({text}) > 15 THEN {digits} > 15 AND NOT {same} ELSE false END"
