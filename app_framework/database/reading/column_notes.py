"""Explains columns that may not be what their authors meant, with a setting that is known to change them."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise

from app_framework.database.files.errors import setting
from app_framework.database.files.settings import FileSettings
from app_framework.database.parsing import notation as n
from app_framework.database.parsing.notation import looks_like

WORDS_MAX = 10
"""The most texts that advice calls missing values."""
FAR_YEAR = 2040
"""The year from which two digits more probably mean the last century. It is fixed, so that files stay readable."""

_CODE = re.compile(r"0[0-9]+|[A-Za-z]{1,4}[-/]?[0-9][\w-]*|[0-9]+(?![kKmM])[A-Za-z]|[0-9]+(?:[-/][0-9]+)+|[0-9]+\+")
_POWER = re.compile(r"-?[0-9.,]+[eE][0-9]{1,2}")
_NO_DATE = re.compile(r"[0-9]{4}-[0-9]{2}|[0-9]{1,2}(?::[0-9]{2}){1,2}")
"""Months and durations, which have no type."""


@dataclass(frozen=True, slots=True)
class ColumnNote:
    """An explanation of a column."""

    text: str = ""  # completes "the column is"
    advice: str = ""  # empty if the column is as it should be, so that nobody is warned


def note_on_texts(
    name: str,
    seen: Collection[str],
    settings: FileSettings,
    converts: Callable[[Collection[str], bool], bool],
    more_words: Callable[[], Iterable[str]],
) -> ColumnNote:
    """Return why a column is text although most of its values look like numbers or dates. Codes get no advice.

    Args:
        name: the column.
        seen: some of its texts, including those that made it text.
        settings: the user's settings.
        converts: returns whether texts would get another type, with or without `convert-texts`.
        more_words: returns texts without digits among all rows, at most one more than `WORDS_MAX`.
    """
    kinds = {text: looks_like(text) for text in seen}
    kind = next(
        (candidate for candidate in ("number", "date") if 2 * [*kinds.values()].count(candidate) > len(seen)), ""
    )
    values = sorted(text for text in seen if kinds[text] == kind)
    if kind == "date":
        values = [text for text in values if _is_date(text)]
    others = sorted(set(seen) - set(values))
    keeping = f"keep the texts with {setting('columns', {name: 'text'})}"
    is_lenient = bool(settings.convert_texts)
    may_convert = values and not is_lenient and not all(map(str.isdecimal, seen))
    if may_convert and converts(seen, True) and not converts(seen, False):
        return ColumnNote(_explain_text_type(values, kind), f"Set `convert-texts: true`, or {keeping}")
    if not kind or len(others) >= len(values):
        return ColumnNote()
    are_codes = kind == "number" and _are_codes(values, others)
    if not others:
        if are_codes or converts(values, is_lenient) or all(map(str.isdecimal, values)):
            return ColumnNote()
        powers = [value for value in values if _POWER.fullmatch(value)]
        if 0 < len(powers) < len(values) and converts({*values} - {*powers}, is_lenient):
            hint = f"Set {setting('columns', {name: 'double'})} if it is a number"
            return ColumnNote(f"text because {powers[0]!r} may be a code", f"{hint}, or {keeping}")
        short = next((notation for notation in n.SHORT_DATES if all(map(notation.is_date, values))), None)
        advice = f"Set `{short.setting}` if they are" if short else "Write all of them in the same way"
        return ColumnNote(_explain_text_type(values, kind), f"{advice}, or {keeping}")
    text = f"text because of {' and '.join(repr(value[:40]) for value in others[:3])}; the others are {kind}s"
    if are_codes:
        return ColumnNote(text)
    words = [*dict.fromkeys([*others, *more_words()])]
    if len(words) > WORDS_MAX or max(map(len, words)) > 40 or not converts(values, True):
        return ColumnNote(text, f"Correct these values, or {keeping}")
    missing = setting("null-values", [*settings.null_values, *words])
    if not is_lenient and not converts(values, False):
        missing += " and `convert-texts: true`"
    return ColumnNote(text, f"Set {missing} if such values are missing ones, or {keeping}")


def _explain_text_type(values: Sequence[str], kind: str) -> str:
    return f"text although {' and '.join(map(repr, values[:2]))} may be {kind}s"


def _are_codes(values: Collection[str], others: Collection[str]) -> bool:
    """Return whether numbers are postal codes, numbers of invoices, telephone numbers and so on."""
    if all(text.startswith("+") for text in values) or all(text[0] == "(" and text[-1] != ")" for text in values):
        return True
    if not all(re.fullmatch("[0-9 ]+", text) for text in values):
        return False
    return any(map(_CODE.fullmatch, others)) or (not others and len({*map(len, values)}) == 1)


def _is_date(text: str) -> bool:
    """Return whether a text that looks like a date is one in some notation."""
    if _NO_DATE.fullmatch(text):
        return False
    day = re.sub(r"[ T][0-9]{1,2}:.*", "", text)
    if re.fullmatch(r"[0-9]{1,2}\.[0-9]{1,2}\.[0-9]{1,2}", day):  # as a version has fewer digits
        return len(day) == 8 and n.CLEAR_SHORT_DATES[0].is_date(day)
    return bool(re.search("[A-Za-z]{3}", day)) or any(notation.is_date(day) for notation in (*n.DATES, *n.SHORT_DATES))


def doubt_about_century(years: Collection[int]) -> ColumnNote | None:
    """Return the doubt about years with two digits, or None if they are plausible.

    Args:
        years: the years as ``strptime`` reads them, from 1969 to 2068.
    """
    ordered = sorted(years)
    if not ordered or ordered[-1] < FAR_YEAR - 10:
        return None
    # On a circle of a hundred years, the dates begin behind the widest gap.
    gaps = [(after - before, after) for before, after in pairwise([ordered[-1] - 100, *ordered])]
    first = max(gaps)[1]
    is_contradicted = first != ordered[0] and ordered[0] < 2000
    if ordered[-1] < FAR_YEAR and not is_contradicted:
        return None
    last = ordered[-1]
    early = first - 100 if is_contradicted else min(year for year in ordered if year >= FAR_YEAR - 10) - 100
    start = min(1930, early)
    text = f"read with the year {last} for '{last % 100}', but the century may be that of {last - 100}"
    advice = f"Set `century-start: {start}` for {start} to {start + 99}, or `century-start: 1969` for 1969 to 2068"
    return ColumnNote(text, advice)
