"""Checks the tokens of a text before DuckDB's parser reads it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from app_framework.errors import UserError

DEPTH_MAX = 500
"""The deepest nesting of brackets and `CASE`."""

WRITTEN_OUT_MAX = 200_000
"""The most tokens or nodes of a text in which DuckDB has written out every part that it uses several times."""
STATEMENT_PARTS, EXPRESSION_PARTS = 20_000, 2_000
"""The number of them that even a short statement, and a short expression, may have."""
_TIMES_MAX = 10
GROUPING_SETS_MAX = 4_096
"""The most grouping sets of a query, as in PostgreSQL."""

_OPENING = frozenset("([{")
_CLOSING = frozenset(")]}")


class BoundExceededError(UserError):
    """Raised when SQL is too large to be read or computed. The message names the bound."""


@dataclass(slots=True)
class _Part:
    """The tokens inside a pair of brackets or a `CASE`."""

    opening: str
    after: str = ""  # the token before it
    copies: int = 1
    items: int = 1
    grouping_sets: int = 1
    size: int = 0
    operand: int | None = None  # the size of what stands between `CASE` and the first `WHEN`
    defines_windows: bool = False


def check_tokens(words: Sequence[str], least: int) -> None:
    """Refuse tokens that are nested too deeply, or whose syntax tree would be far larger than the text.

    The parser copies the operand of `CASE x WHEN` for each `WHEN`, a named window for each use, and the order of
    `ARRAY(SELECT …)`. Nested in each other, a few hundred characters would fill the memory.

    Args:
        words: the tokens without comments, keywords in capitals.
        least: `STATEMENT_PARTS` or `EXPRESSION_PARTS`.

    Raises:
        BoundExceededError: they exceed a bound.
    """
    parts = [_Part("")]
    windows = words.count("OVER")
    for before, word in zip(("", *words), words, strict=False):
        part = parts[-1]
        keyword = "" if before in (".", "AS") else word  # there, a keyword is a name
        if word in _OPENING or keyword == "CASE":
            copies = 2 if before == "ARRAY" and word == "(" else 1
            parts.append(_Part(word, before, max(1, windows) if before == "AS" and part.defines_windows else copies))
            if len(parts) > DEPTH_MAX + 1:
                raise BoundExceededError(f"The expressions are nested too deeply: the limit is {DEPTH_MAX} levels.")
        elif part.opening and (word in _CLOSING or (keyword == "END" and part.opening == "CASE")):
            parts.pop()
            parts[-1].size += 1 + part.size * part.copies
            _count_grouping_sets(part, parts[-1])
        elif keyword == "WHEN" and part.opening == "CASE":
            if part.operand is None:
                part.operand = part.size
            else:
                part.size += part.operand
        else:
            part.size += 1
            part.items += word == ","
            part.grouping_sets = 1 if keyword == "GROUP" else part.grouping_sets
            part.defines_windows |= keyword == "WINDOW"
        check_written_out(parts[-1].size, len(words), least)


def _count_grouping_sets(closed: _Part, around: _Part) -> None:
    if closed.after not in ("CUBE", "ROLLUP", "SETS"):
        return
    own = {"CUBE": 2**closed.items, "ROLLUP": closed.items + 1}.get(closed.after, closed.items)
    around.grouping_sets *= own * closed.grouping_sets
    around.size += around.grouping_sets
    if around.grouping_sets > GROUPING_SETS_MAX:
        raise BoundExceededError(f"A query has at most {GROUPING_SETS_MAX:,} grouping sets.")


def check_written_out(written_out: int, given: int, least: int) -> None:
    """Refuse SQL that has `given` tokens or nodes, and far more when it is written out."""
    if written_out > least and written_out > (limit := max(given, min(least + _TIMES_MAX * given, WRITTEN_OUT_MAX))):
        raise BoundExceededError(
            f"The expressions have more than {limit:,} parts when those that are used several times are written out, "
            "such as the operand of CASE, BETWEEN or nullif. Nest them less deeply."
        )
