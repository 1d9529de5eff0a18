"""Finds the settings that would give columns of texts a type, by trying them on the known texts."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from app_framework._internal.tabular.datatype import VARCHAR
from app_framework.files.parsing.notation import looks_like, missing_words
from app_framework.files.reading.column_candidates import ColumnCandidates, UndeclaredColumn
from app_framework.files.reading.column_notes import WORDS_MAX, ColumnNote, note_on_texts
from app_framework.files.reading.column_reading import ColumnReading, write_text_sql
from app_framework.files.reading.notation_choice import NotationChoice
from app_framework.files.reading.text_rows import TextRows
from app_framework.files.settings import FileSettings

SEARCHES_MAX = 10
"""The most columns in which all rows are searched for the texts that a warning names."""
TRIALS_MAX = 10
"""The most settings that are tried on the other columns."""


@dataclass(frozen=True, slots=True)
class _SideEffects:
    """The columns that other settings would change."""

    converted: list[str] = field(default_factory=list)  # these are text, and would get a type
    lost: list[str] = field(default_factory=list)  # these would become text


class ColumnAdvice:
    """Writes the notes on undeclared columns.

    Args:
        rows: the texts.
        choice: the possible notations, with the present settings.
        nulls: the texts that are missing values with these.
    """

    def __init__(self, rows: TextRows, choice: NotationChoice, nulls: frozenset[str]) -> None:
        self._rows = rows
        self._choice = choice
        self._settings = choice.settings
        self._nulls = nulls
        self._searches = 0

    def explain_text(self, column: ColumnCandidates) -> ColumnNote:
        """Return why a column is text, if that may surprise."""
        converts = partial(self._converts, column.name)
        more_words = partial(self._find_words, column.name)
        return note_on_texts(
            column.name, column.seen, self._settings, converts, more_words, reads_words=bool(self._nulls)
        )

    def reconcile(self, columns: Sequence[ColumnCandidates], readings: Sequence[ColumnReading]) -> list[ColumnReading]:
        """Return the readings with advice that also suits the other columns, because settings apply to all."""
        null_words: dict[str, None] = {}
        others = {}  # columns with an advice of their own may change
        for column, reading in zip(columns, readings, strict=True):
            null_words |= dict.fromkeys(reading.note.null_words)
            if column.type is None and not reading.note.advice:
                others[column] = reading
        trials: dict[FileSettings, _SideEffects] = {}
        reconciled = []
        for reading in readings:
            note = reading.note.share_null_words([*null_words])
            if note.source_settings and len(trials) < TRIALS_MAX:
                changes: Mapping[str, Any] = note.source_settings
                settings = replace(self._settings, **changes)
                if settings not in trials:
                    trials[settings] = self._try_settings(settings, others)
                note = note.protect(trials[settings].converted, trials[settings].lost)
            reconciled.append(replace(reading, note=note))
        return reconciled

    def _converts(self, name: str, texts: Collection[str], lenient: bool) -> bool:
        """Return whether some texts would get a type, with or without `convert-texts`."""
        if lenient and not self._choice.is_lenient and "fraction" in self._choice.kinds.get(name, ()):
            return all(looks_like(text) == "number" for text in texts)  # its numbers get the notation of its texts
        nulls = missing_words(None) if lenient and not self._nulls else self._nulls
        return self._has_notation(name, texts, replace(self._settings, convert_texts=lenient), nulls)

    def _find_words(self, name: str) -> list[str]:
        self._searches += 1
        if self._searches > SEARCHES_MAX:
            return []
        words = self._rows.find_words(write_text_sql(name, self._nulls, has_spaces=True), WORDS_MAX + 1)
        return [word for word in words if looks_like(word) != "number"]

    def _try_settings(self, settings: FileSettings, others: Mapping[ColumnCandidates, ColumnReading]) -> _SideEffects:
        effects = _SideEffects()
        for column, reading in others.items():
            would_be_typed = self._would_be_typed(column, settings)
            if would_be_typed == self._would_be_typed(column, self._settings):
                continue
            if would_be_typed and reading.type == VARCHAR:
                effects.converted.append(column.name)
            elif not would_be_typed and reading.type != VARCHAR:
                effects.lost.append(column.name)
        return effects

    def _would_be_typed(self, column: ColumnCandidates, settings: FileSettings) -> bool:
        nulls = self._nulls
        if nulls or settings.convert_texts:
            nulls |= missing_words(settings.null_words)
        texts = {text for text in column.seen if text.strip() not in nulls}
        return bool(texts) and self._has_notation(column.name, texts, settings, nulls)

    def _has_notation(self, name: str, texts: Collection[str], settings: FileSettings, nulls: frozenset[str]) -> bool:
        column = UndeclaredColumn(name, replace(self._choice, settings=settings), nulls)
        column.add(texts)
        return bool(column.possible)
