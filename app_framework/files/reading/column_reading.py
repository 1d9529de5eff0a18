"""The SQL that converts the texts of a column to values."""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass

from app_framework._internal.tabular.datatype import VARCHAR, DataType
from app_framework._internal.tabular.quoting import literal, quote
from app_framework.files.parsing.notation import Notation, matches, value_of
from app_framework.files.reading.column_notes import NO_NOTE, ColumnNote


@dataclass(frozen=True, slots=True)
class ColumnReading:
    """The way in which the texts of a column are converted to values."""

    name: str  # the column
    type: DataType  # the type of the values
    notation: Notation | None = None  # the notation in the file; None for text, and for types with a single notation
    note: ColumnNote = NO_NOTE  # why the values may not be what the file means
    is_empty: bool = False  # whether no row has a value
    is_declared: bool = False  # whether the type is declared, so that values may not fit it
    structure: str = ""  # the engine's description of objects or lists in the texts; empty for other values
    nulls: frozenset[str] = frozenset()  # texts that are missing values unless the type is text
    has_spaces: bool = False  # whether spaces around some texts have to be removed

    @property
    def described(self) -> str:
        """The column with its type, and with its notation if there was a choice."""
        if self.notation is not None and self.notation.name:
            return f"{self.name} {self.type.name} {self.notation.name}"
        return f"{self.name} {self.type.name}"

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
        present = text if self.nulls else quote(self.name)
        return f"{present} IS NOT NULL AND NOT coalesce({exact}, false)"

    @property
    def missing(self) -> str:
        """The SQL of the text that is null for a missing value, empty if only an empty text is one."""
        if self.type.family == "text":
            return f"nullif({_write_trimmed(self.name)}, '')" if self.has_spaces else ""
        return self._text if self.nulls else ""

    @property
    def _text(self) -> str:
        if self.type.family == "text":
            return quote(self.name)
        return write_text_sql(self.name, self.nulls, has_spaces=self.has_spaces)


def write_text_sql(column: str, nulls: Collection[str], *, has_spaces: bool) -> str:
    """Return the SQL of a column's text, without surrounding spaces and words for nulls."""
    text = _write_trimmed(column) if has_spaces else quote(column)  # `trim` takes longer than all other checks
    if not nulls:
        return text
    # With `IN` or `OR`, the memory of the engine grows with the square of the columns.
    is_word = matches(text, "|".join(map(re.escape, sorted(nulls))))
    if any("0" <= word <= ":" for word in nulls):
        return f"CASE WHEN NOT {is_word} THEN {text} END"
    # No word begins with a digit, so most texts need no search.
    return f"CASE WHEN {text} BETWEEN '0' AND ':' THEN {text} WHEN NOT {is_word} THEN {text} END"


def _write_trimmed(column: str) -> str:
    return f"trim(trim({quote(column)}), chr(9))"
