"""Decides what points and commas mean in numbers such as 1.250, from all columns of the files."""

from __future__ import annotations

import re
from collections.abc import Iterable

from app_framework.files.parsing.notation import Notation
from app_framework.files.reading.column_candidates import ColumnCandidates
from app_framework.files.reading.notation_choice import NotationChoice


class DecimalSigns:
    """The evidence of some columns, whose notations are narrowed down.

    Args:
        columns: the columns.
        choice: their possible notations.
        with_commas: whether commas separate the values, so that a number without quotes has no decimal comma.
    """

    def __init__(self, columns: Iterable[ColumnCandidates], choice: NotationChoice, *, with_commas: bool) -> None:
        self._settings = choice.settings
        self._with_commas = with_commas
        self._has_lists = False
        signs = set()
        for column in columns:
            if not (column.is_number and column.shows_decimal):
                continue
            if self.may_be_list(column):
                self._has_lists = True
            elif choice.is_written(column.name) or not choice.is_lenient:
                signs.add(column.possible[0].decimal)
        self._common = self._settings.decimal or (signs.pop() if len(signs) == 1 else "")

    def choose(self, column: ColumnCandidates, possible: list[Notation]) -> list[Notation]:
        """Return the notations with the decimal sign of a column, or all of them if that is unclear."""
        sign = self._common or ("." if self._has_decimal_point(column) else "")
        return [notation for notation in possible if sign in ("", notation.decimal)]

    def may_be_list(self, column: ColumnCandidates) -> bool:
        """Return whether values such as "3,5" may be lists, because commas also separate the values of the file."""
        notation = column.possible[0]
        is_clear = column.type is not None or column.has(".") or notation.unit or self._settings.decimal
        return self._with_commas and notation.decimal == "," and column.has(",") and not is_clear

    def may_be_code(self, column: ColumnCandidates, notation: Notation) -> bool:
        """Return whether values such as 192.168.100.200 or 555 123 456 may be codes, since none has a decimal sign."""
        has_groups = notation.thousands not in ("", ",") and column.has(notation.thousands)
        is_clear = column.shows_decimal or notation.decimal == self._common or notation.unit or self._settings.thousands
        return has_groups and not is_clear

    def _has_decimal_point(self, column: ColumnCandidates) -> bool:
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
