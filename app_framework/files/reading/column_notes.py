"""Explains columns that may not be what their authors meant, with a setting that is known to change them."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise

from app_framework._internal.tabular.datatype import DataType
from app_framework.files.errors import FileRefusedError, join_names, setting
from app_framework.files.file_doubt import DoubtKind
from app_framework.files.parsing import notation as n
from app_framework.files.parsing.notation import looks_like
from app_framework.files.settings import FileSettings

WORDS_MAX = 10
"""The most texts that advice calls missing values."""
FAR_YEAR = 2040
"""The year from which two digits more probably mean the last century. It is fixed, so that files stay readable."""

_CODE = re.compile(r"0[0-9]+|[A-Za-z]{1,4}[-/]?[0-9][\w-]*|[0-9]+(?![kKmM])[A-Za-z]|[0-9]+(?:[-/][0-9]+)+|[0-9]+\+")
_POWER = re.compile(r"-?[0-9.,]+[eE][0-9]{1,2}")
_NO_DATE = re.compile(r"[0-9]{4}-[0-9]{2}|[0-9]{1,2}(?::[0-9]{2}){1,2}")
"""Months and durations, which have no type."""
_CLOCK = re.compile(r"(?:,?\s+(?:\S{1,2}\s)?|T)[0-9]{1,2}[:.h][0-9]{2}\S{0,20}(?:\s\S{1,20}){0,2}$")
_SETTINGS = re.compile(r"`[a-z-]+: [^`]+`(?: and `[a-z-]+: [^`]+`)*")
_WEEKDAY = re.compile(r"^[^\W\d]{2,10}\.?,\s")


@dataclass(frozen=True, slots=True)
class ColumnNote:
    """An explanation of a column."""

    text: str = ""  # completes "the column is"
    advice: str = ""  # empty if the column is as it should be, so that nobody is warned
    examples: tuple[str, ...] = ()  # the texts that it is about
    files: str = ""  # the names of the files that it is about
    advises_setting: bool = False  # whether a setting is known to give the column a type
    kind: DoubtKind = "words"  # of the doubt, if there is an advice
    # The settings of the whole source that the advice begins with, by their names in `FileSettings`.
    source_settings: Mapping[str, object] = field(default_factory=dict, compare=False)

    @property
    def null_words(self) -> tuple[str, ...]:
        """The `null-words` that it advises, if any."""
        words = self.source_settings.get("null_words")
        return words if isinstance(words, tuple) else ()

    def share_null_words(self, words: Sequence[str]) -> ColumnNote:
        """Return the note with the `null-words` of all columns. A source has one list, so a second would replace it."""
        if not self.null_words:
            return self
        advice = self.advice.replace(setting("null-words", [*self.null_words]), setting("null-words", [*words]), 1)
        return replace(self, advice=advice, source_settings={**self.source_settings, "null_words": (*words,)})

    def protect(self, converted: Sequence[str], lost: Sequence[str]) -> ColumnNote:
        """Return the note with an advice that keeps `converted` columns as text, and names those that become text."""
        advice = self.advice
        if converted:
            keeping = setting("columns", dict.fromkeys(converted, "text"))
            advice = _SETTINGS.sub(lambda found: f"{found[0]} and {keeping}", advice, count=1)
        if lost:
            advice = _SETTINGS.sub(lambda found: f"{found[0]} (which makes {join_names(lost)} text)", advice, count=1)
        return replace(self, advice=advice)


NO_NOTE = ColumnNote()


def note_on_codes(name: str, texts: Collection[str], key: str, sign: str) -> ColumnNote:
    """Return why a column is text that would have numbers if the setting `key` named a sign."""
    example = min(texts, key=lambda text: (text.isdecimal(), text))
    advice = f"Set {setting(key, sign)} if it is a number, or {advise_keeping(name)}"
    text = f"text because {example!r} may be a code or a list"
    return ColumnNote(text, advice, (example,), source_settings={key: sign})


def note_on_long_numbers(name: str, longest: str) -> ColumnNote:
    """Return why a column is text whose numbers fit no type."""
    advice = f"Set {setting('columns', {name: 'double'})} to round the numbers, or {advise_keeping(name)}"
    return ColumnNote(f"text because a number would lose digits, such as {longest[:60]!r}", advice, (longest,))


def note_on_refusal(refusal: FileRefusedError) -> ColumnNote:
    """Return why a column is text that could also have been refused."""
    text = f"text because {refusal.reason}"
    return ColumnNote(text, refusal.advice, files=refusal.file, advises_setting=True, kind="notation")


def refuse_unreadable(name: str, kind: DataType | None, example: str, file: str) -> FileRefusedError:
    """Return the error for a column that has no text in a known notation."""
    reason = f"{example!r} is not written like a {kind.name if kind else 'value'} that can be recognised"
    advice = 'Set `date-format`, such as `date-format: "%d.%m.%Y"`'
    return FileRefusedError(reason, file=file, column=name, advice=advice)


def refuse_ambiguous(
    name: str, examples: Iterable[str], file: str, possible: Sequence[n.Notation], settings: FileSettings
) -> FileRefusedError:
    """Return the error for a column whose texts have other values in each of some notations."""
    choices = [f"`{notation.setting}`" for notation in possible]
    if settings.convert_texts:  # the format of a day then holds for all columns, with or without a time
        choices = [setting("date-format", notation.day) for notation in possible if notation.day] or choices
    reason = f"{' and '.join(map(repr, examples))} can be read in more than one way"
    return FileRefusedError(reason, file=file, column=name, advice=f"Set {' or '.join(choices[:3])}")


def advise_keeping(column: str) -> str:
    """Return the end of an advice, for users whose column is meant to be text."""
    return f"keep the texts with {setting('columns', {column: 'text'})}"


def guess_kind(text: str) -> str:
    """Return the kind of a text as `looks_like` does, but of dates with any time or weekday.

    >>> guess_kind("1/2/2023, 12:33 PM"), guess_kind("Monday, January 2, 2023"), guess_kind("Room 1, 12:33")
    ('date', 'date', 'text')
    """
    kind = looks_like(text)
    return "date" if kind == "text" and len(text) < 80 and looks_like(_cut_day(text)) == "date" else kind


def _cut_day(text: str) -> str:
    return _WEEKDAY.sub("", _CLOCK.sub("", text))


def note_on_texts(
    name: str,
    seen: Collection[str],
    settings: FileSettings,
    converts: Callable[[Collection[str], bool], bool],
    more_words: Callable[[], Iterable[str]],
    *,
    reads_words: bool,
) -> ColumnNote:
    """Return why a column is text although most of its values look like numbers or dates. Codes get no advice.

    Args:
        name: the column.
        seen: some of its texts, including those that made it text.
        settings: the user's settings.
        converts: returns whether texts would get another type, with or without `convert-texts`.
        more_words: returns texts without digits among all rows, at most one more than `WORDS_MAX`.
        reads_words: whether `null-words` applies. In JSON, it needs `convert-texts`.
    """
    kinds = {text: guess_kind(text) for text in seen}
    kind = next(
        (candidate for candidate in ("number", "date") if 2 * [*kinds.values()].count(candidate) > len(seen)), ""
    )
    values = sorted(text for text in seen if kinds[text] == kind)
    if kind == "date":
        values = [text for text in values if _is_date(text)]
    others = sorted(set(seen) - set(values))
    keeping = advise_keeping(name)
    is_lenient = bool(settings.convert_texts)
    may_convert = values and not is_lenient and not all(map(str.isdecimal, seen))
    if may_convert and converts(seen, True) and not converts(seen, False):
        note = _explain_text_type(values, kind, f"Set `convert-texts: true`, or {keeping}")
        return replace(note, advises_setting=True, source_settings={"convert_texts": True})
    if not kind or len(others) >= len(values):
        return NO_NOTE
    if kind == "number" and not others and not settings.negative_mark and (marks := n.find_marks(values)):
        text = f"text because the sign of amounts with {' and '.join(sorted(marks))} is unclear"
        advice = "Set `negative-mark: DR` as in a bank statement, or `negative-mark: CR` as in a ledger"
        return ColumnNote(text, f"{advice}, or {keeping}", tuple(values[:2]), advises_setting=True)
    are_codes = kind == "number" and _are_codes(values, others)
    if not others:
        if kind == "date" and (conflict := _find_conflict(values)):
            text = f"text because {conflict[0]!r} and {conflict[1]!r} are dates in different notations"
            return ColumnNote(text, f"Write all of them in the same way, or {keeping}", conflict)
        if are_codes or (kind == "number" and converts(values, is_lenient)) or all(map(str.isdecimal, values)):
            return NO_NOTE
        powers = [value for value in values if _POWER.fullmatch(value)]
        if 0 < len(powers) < len(values) and converts({*values} - {*powers}, is_lenient):
            hint = f"Set {setting('columns', {name: 'double'})} if it is a number"
            return ColumnNote(
                f"text because {powers[0]!r} may be a code", f"{hint}, or {keeping}", (powers[0],), advises_setting=True
            )
        short = next((notation for notation in n.SHORT_DATES if all(map(notation.is_date, values))), None)
        advice = f"Set `{short.setting}` if they are" if short else "Write all of them in the same way"
        if kind == "date" and not short:
            advice += ", such as 2024-12-31 23:59"
        note = _explain_text_type(values, kind, f"{advice}, or {keeping}")
        return replace(note, source_settings={"date_format": short.day} if short else {})
    text = f"text because of {' and '.join(repr(value[:40]) for value in others[:3])}; the others are {kind}s"
    if are_codes:
        return ColumnNote(text)
    words = [*dict.fromkeys([*others, *more_words()])]
    if len(words) > WORDS_MAX or max(map(len, words)) > 40 or not converts(values, True):
        return ColumnNote(text, f"Correct these values, or {keeping}", tuple(others[:3]))
    null_words = add_null_words(settings, words)
    missing = setting("null-words", [*null_words])
    changes: dict[str, object] = {"null_words": null_words}
    if not is_lenient and not (reads_words and converts(values, False)):
        missing += " and `convert-texts: true`"
        changes["convert_texts"] = True
    advice = f"Set {missing} if such values are missing ones, or {keeping}"
    return ColumnNote(text, advice, tuple(words), advises_setting=True, source_settings=changes)


def add_null_words(settings: FileSettings, words: Iterable[str]) -> tuple[str, ...]:
    """Return the setting `null-words` with further words. Unlike `null-values`, it leaves columns of texts alone."""
    known = settings.null_words if isinstance(settings.null_words, tuple) else ()
    return (*dict.fromkeys([*known, *words]),)


def _explain_text_type(values: Sequence[str], kind: str, advice: str) -> ColumnNote:
    """Return a note with two examples, which differ in their signs if any do."""
    by_signs = {re.sub(r"[\w-]", "", value): value for value in reversed(values)}
    examples = tuple((sorted(by_signs.values()) if len(by_signs) > 1 else values)[:2])
    return ColumnNote(f"text although {' and '.join(map(repr, examples))} may be {kind}s", advice, examples)


def _find_conflict(values: Iterable[str]) -> tuple[str, str] | None:
    """Return two dates that no notation can both read, such as 01/28/2024 and 28/03/2024."""
    examples: dict[frozenset[n.Notation], str] = {}
    for value in values:
        day = _cut_day(value)
        if fitting := frozenset(notation for notation in (*n.DATES, *n.SHORT_DATES) if notation.is_date(day)):
            for others, example in examples.items():
                if others.isdisjoint(fitting):
                    return example, value
            examples.setdefault(fitting, value)
    return None


def _are_codes(values: Collection[str], others: Collection[str]) -> bool:
    """Return whether numbers are postal codes, numbers of invoices, telephone numbers and so on."""
    if all(text.startswith("+") for text in values) or all(text[0] == "(" and text[-1] != ")" for text in values):
        return True
    if not all(re.fullmatch("[0-9 ]+(?:[CD][Rr])?", text) for text in values):
        return False
    return any(map(_CODE.fullmatch, others)) or (not others and len({*map(len, values)}) == 1)


def _is_date(text: str) -> bool:
    """Return whether a text that looks like a date is one in some notation."""
    if _NO_DATE.fullmatch(text):
        return False
    day = _cut_day(text)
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
    text = f"read with the year {last} for '{last % 100}', but its century is unclear: it may be {last - 100}"
    advice = f"Set `century-start: {start}` for {start} to {start + 99}, or `century-start: 1969` for 1969 to 2068"
    return ColumnNote(text, advice, kind="century")
