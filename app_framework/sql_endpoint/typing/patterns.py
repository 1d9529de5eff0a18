"""Translates PostgreSQL's regular expressions into those of RE2, which DuckDB uses."""

from __future__ import annotations

import re

from app_framework.sql_endpoint.errors import UNSUPPORTED, SqlError

_WORD = r"\pL\pN_"
_PARTS = re.compile(r"\[\^?\]?(?:\[:\w+:\]|\\.|[^\]\\])*+\]|\\.", re.DOTALL)
"""The parts in which signs have no meaning: lists of characters, and escapes."""
_ESCAPES = {
    r"\y": r"\b", r"\m": r"\b", r"\M": r"\b", r"\Y": r"\B", r"\b": r"\x08", r"\Z": r"\z", r"\w": f"[{_WORD}]",
    r"\W": f"[^{_WORD}]",
}  # fmt: skip
_IN_LISTS = {
    r"\w": _WORD, "[:word:]": _WORD, "[:alpha:]": r"\pL", "[:alnum:]": r"\pL\pN", "[:upper:]": r"\p{Lu}",
    "[:lower:]": r"\p{Ll}",
}  # fmt: skip
"""The classes that have only ASCII letters in RE2."""
_ALTERNATIVES = re.compile(r"(?:^|(?<=[^\\]\()|(?<=^\()|(?<=\(\?:))[\w -]++(?:\|[\w -]++)++(?=$|\))")


def translate_pattern(pattern: str, *, is_test: bool = False) -> str:
    r"""Return a pattern for RE2.

    Args:
        pattern: the pattern for PostgreSQL.
        is_test: whether it only matters that there is a match. It may then take in the characters around a word.

    Raises:
        SqlError: RE2 has nothing like it.

    >>> print(translate_pattern("(Mr|Mrs) [[:upper:]]"))
    (Mrs|Mr) [\p{Lu}]
    """

    def translate(part: re.Match[str]) -> str:
        if part[0].startswith("["):
            return re.sub(r"\[:\w+:\]|\\.", lambda match: _IN_LISTS.get(match[0], match[0]), part[0])
        before = part.string[part.start() - 1 : part.start()]
        after = part.string[part.end() : part.end() + 2]
        is_start = bool(re.fullmatch(r"\w[^?*{]?", after))
        is_end = before.isalnum() and part.string[part.start() - 2 : part.start() - 1] != "\\"
        if is_test and part[0] in (r"\y", r"\m") and part.start() == 0 and is_start:
            return f"(?:^|[^{_WORD}])"
        if is_test and part[0] in (r"\y", r"\M") and not after and is_end:
            return f"(?:$|[^{_WORD}])"
        if part[0] in (r"\m", r"\M") and not (is_start if part[0] == r"\m" else is_end):
            raise SqlError(rf"{part[0]} is supported only beside a letter or digit.", UNSUPPORTED, r"Write \y.")
        return _ESCAPES.get(part[0], part[0])

    # PostgreSQL prefers the longest alternative, RE2 the first.
    longest_first = _ALTERNATIVES.sub(
        lambda match: "|".join(sorted(match[0].split("|"), key=len, reverse=True)), pattern
    )
    return _PARTS.sub(translate, longest_first)


def count_groups(pattern: str) -> int:
    """Return the number of groups that capture a text."""
    return len(re.findall(r"\((?!\?)", _PARTS.sub("x", pattern)))


def has_optional_groups(pattern: str) -> bool:
    """Return whether a pattern can match without one of its groups."""
    plain = _PARTS.sub("x", pattern)
    outside = re.sub(r"\([^()]*\)", "x", plain)
    return count_groups(pattern) > 0 and bool(re.search(r"\)[?*{]", plain) or "|" in outside)
