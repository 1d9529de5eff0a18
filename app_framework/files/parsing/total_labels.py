"""The words with which people and spreadsheets label totals, in common languages."""

from __future__ import annotations

import re
from typing import Literal

Label = Literal["total", "word", "statistic", ""]
"""A text that says only "total", one with such a word among others, the name of a statistic, or none of them."""

LABEL_CHARS_MAX = 80

_WORDS = (
    r"(?:sub|sous|eind)?-?tota(?:l|ls|al|le|li|les|ux|lt|is)|sums?|(?:zwischen|end|del|total)?summ[ea]n?|somm[ae]|s[ou]ma"
    r"|(?:ins)?gesamt\w*|(?:teil)?ergebnis|zusammen|i ?alt|yhteensä|razem|ogółem|łącznie|celkem|spolu|součet|összesen"
    r"|végösszeg|ukupno|skupaj|toplam|jumlah|tổng|итого?|всего|разом|всього|общо|σύνολο|المجموع|الإجمالي|סה\"כ"
)
_SIGNS = "[合总總総小集][计計]|汇总|[합총소]계|รวม|कुल"
"""Words of scripts in which the boundary of a word cannot be recognised."""
_LABEL = f"(?:(?:grand|sub|genel|общий) )?(?:{_WORDS}|{_SIGNS})(?: g[eé]n[eé]ral| geral)?"
_TOTAL = re.compile(rf"\W*{_LABEL}\W*")
TOTAL_CELL = rf"""(?i)[\r\n\t,;|"'][ *=-]*{_LABEL}[ *:.]*[\r\n\t,;|"']"""
"""The engine's pattern for a cell of CSV that says only "total"."""
TOTAL_TEXT = f"(?i)[ *=-]*{_LABEL}[ *:.]*"
"""The engine's pattern for a whole value that says only "total"."""
TOTAL_AMONG_WORDS = rf"""(?i)(?:^|[\s,;|"'*=(-])(?:{_WORDS})(?:$|[\s,;|"'*:.)])|{_SIGNS}"""
"""The engine's pattern for a line of CSV with a label such as "North Total"."""
_TOTAL_WORD = re.compile(rf"\b(?:{_WORDS})\b|{_SIGNS}")
_WORD = re.compile(rf"{_TOTAL_WORD.pattern}|^\W*(?:alle?|overall|tous|toutes|tod[ao]s|tutt[ei]|ensemble|both)\b")
_NAME = re.compile(r"\W*(?:sums?|somm[ae]|s[ou]ma|razem|spolu|ergebnis)\W*")
"""The labels that are also the names of places, parties and figures."""
_STATISTIC = re.compile(
    r"(?:^|\s)(?:average|avg|mean|median|count|min|max|minimum|maximum|std|stdev|mittelwert|durchschnitt|anzahl|moyenne"
    r"|promedio|m[eé]dia|gemiddelde|среднее|平均)\W*$"
)


def label_of(text: str) -> Label:
    """Return the kind of label that a cell may be.

    >>> [label_of(text) for text in ("Grand Total:", "Nord Ergebnis", "All cities", "Average", "Summer")]
    ['total', 'word', 'word', 'statistic', '']
    """
    if len(text) > LABEL_CHARS_MAX:
        return ""
    text = text.casefold()
    if _WORD.search(text):
        return "total" if _TOTAL.fullmatch(text) else "word"
    return "statistic" if _STATISTIC.search(text) else ""


def has_total_word(text: str) -> bool:
    """Return whether a label names a total, unlike "All Saints"."""
    return _TOTAL_WORD.search(text.casefold()) is not None


def may_be_name(text: str) -> bool:
    """Return whether a label of totals is also a usual name, such as Somme."""
    return _NAME.fullmatch(text.casefold()) is not None
