"""The notations that a column may have, given the settings, the format of its files and its declared type."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field

from app_framework._internal.tabular.datatype import DataType
from app_framework.files.parsing import notation as n
from app_framework.files.parsing.notation import Notation
from app_framework.files.settings import FileSettings


@dataclass(frozen=True, slots=True)
class NotationChoice:
    """Chooses the notations for the columns of some files."""

    settings: FileSettings
    point_only: bool  # whether only a point can be a decimal sign, because the format has types
    # The kinds of values in each column, if the format has types.
    kinds: Mapping[str, frozenset[str]] = field(default_factory=dict)

    @property
    def is_lenient(self) -> bool:
        """Whether texts of formats with types are converted, and rarer notations are recognised."""
        return bool(self.settings.convert_texts)

    def is_written(self, name: str) -> bool:
        """Return whether the numbers of a column are texts that people may have written in any notation."""
        kinds = self.kinds.get(name, frozenset())
        return not self.point_only or (self.is_lenient and "text" in kinds and not kinds & {"fraction", "nested"})

    def notations(self, name: str, kind: DataType | None) -> list[Notation]:
        """Return the notations of a column, with the preferred ones first."""
        if kind is None:
            return self._undeclared(name)
        if kind.numeric:
            return self._numbers(name, strict=False)
        if kind.family == "boolean":
            return [n.DECLARED_BOOLEAN]
        if kind.family == "time":
            return [n.TIME]
        if kind.family not in ("date", "timestamp", "zoned"):
            return []
        zoned = (n.ISO_ZONED, *([n.LENIENT_ZONED] * self.is_lenient)) if kind.family == "zoned" else ()
        return [*self._dates((*n.DATES, *n.SHORT_DATES, *n.TIMESTAMPS, *n.SHORT_TIMESTAMPS)), *zoned]

    def amounts(self, name: str, kind: DataType | None, texts: Collection[str]) -> list[Notation]:
        """Return the notations with currencies and other signs that some texts of a column may have."""
        decimal = self.settings.decimal
        thousands = self.settings.thousands
        if (kind is not None and not kind.numeric) or not (self.is_written(name) or self._has_both(name)):
            return []
        if not self.is_written(name):
            if self._has_comma:
                return []
            decimal = "."
        return n.amounts(texts, decimal, thousands, lenient=self.is_lenient, negative_mark=self.settings.negative_mark)

    def narrowed(self, possible: Iterable[Notation]) -> list[Notation]:
        """Return the first of the notations that give the same dates, and only the configured one if it is possible."""
        found: dict[object, Notation] = {}
        for notation in possible:
            found.setdefault(notation if notation.day is None else notation.day, notation)
        chosen = n.dates(self.settings.date_format).day if self.settings.date_format else None
        return [found[chosen]] if self.is_lenient and chosen in found else [*found.values()]

    @property
    def _has_comma(self) -> bool:
        return self.settings.decimal == "," or self.settings.thousands == "."

    def _has_both(self, name: str) -> bool:
        """Return whether a column has fractions of a format with types, and texts that are converted."""
        return self.is_lenient and {"text", "fraction"} <= self.kinds.get(name, frozenset())

    def _undeclared(self, name: str) -> list[Notation]:
        kinds = self.kinds.get(name, frozenset())
        if "nested" in kinds or ("text" in kinds and not self.is_lenient):
            return [n.ISO_DATE, n.ISO_TIMESTAMP, n.ISO_ZONED, n.TIME, n.UUID]
        dates = self._dates((*n.DATES, *n.TIMESTAMPS, *n.CLEAR_SHORT_DATES))
        more = [n.LENIENT_ZONED, *([n.UUID] if "text" in kinds else [])] if self.is_lenient else []
        return [n.BOOLEAN, n.INTEGER, *self._numbers(name, strict=True), *dates, n.ISO_ZONED, n.TIME, *more]

    def _numbers(self, name: str, *, strict: bool) -> list[Notation]:
        decimal = self.settings.decimal
        thousands = self.settings.thousands
        if self.is_written(name):
            signs = [(".", thousands or ","), (",", thousands or ".")]
            pairs = [pair for pair in signs if decimal in ("", pair[0])]
        elif self._has_both(name) and self._has_comma:
            pairs = []  # 1.250 would be another number as a text than as a number
        elif "number" in self.kinds.get(name, ()):
            pairs = [(".", "" if decimal or thousands else ",")]
        else:
            decimal = decimal or ("," if thousands == "." else ".")
            pairs = [(decimal, thousands or ("," if decimal != "," else ""))]
        return [n.numbers(*pair, strict=strict, lenient=self.is_lenient) for pair in pairs if pair[0] != pair[1]]

    def _dates(self, usual: Iterable[Notation]) -> list[Notation]:
        """Return the configured notation and the unambiguous ones of ISO, or the usual ones."""
        chosen = n.dates(self.settings.date_format) if self.settings.date_format else None
        if not self.is_lenient:
            iso = (
                notation
                for notation in (n.ISO_DATE, n.ISO_TIMESTAMP)
                if not (chosen and chosen.matches(notation.example))
            )
            return [chosen, *iso] if chosen else [*usual]
        # Other columns may have other notations, and the same days with a time.
        own = [chosen, n.dates(chosen.day), n.moments(chosen.day)] if chosen and chosen.day else [chosen]
        every = [*filter(None, own), *usual, *n.LENIENT_DATES]
        return [*dict.fromkeys(every)]
