"""The words of a statement: which names have quotes, and which are names here but keywords of DuckDB."""

from __future__ import annotations

import re
from collections.abc import Iterator

_TOKENS = re.compile(
    r"""
      "(?P<name>(?:[^"]|"")*+)"
    | (?:\b[eE])'(?:[^'\\]|\\.|'')*+'     # a string with escapes
    | '(?:[^']|'')*+'
    | (?<![\w$])\$(?P<tag>(?:[^\W\d]\w*)?)\$.*?\$(?P=tag)\$
    | --[^\n]*
    | /\*
    | (?P<word>[^\W\d]\w*)
    """,
    re.VERBOSE | re.DOTALL,
)
_COMMENT = re.compile(r"/\*|\*/")


_KEYWORDS = frozenset(
    (
        *("anti", "asof", "at", "by", "describe", "glob", "lambda", "pivot", "pivot_longer", "pivot_wider"),
        *("positional", "qualify", "semi", "show", "summarize", "unpack", "unpivot"),
    )
)
"""Words that DuckDB reserves and PostgreSQL does not. Tools write columns with these names without quotes."""

QUANTIFIERS = ("any", "some", "all")
"""DuckDB's parser does not take these words behind LIKE. When they are hidden, it reads them as functions."""

_BEFORE_BY = ("group", "order", "partition")
_BEHIND_AT = re.compile(r"\s+(time\s+zone|local)\b", re.IGNORECASE)
_HIDDEN = 0xE000  # the first letters of hidden words are moved there, into characters that have no meaning
_HIDDEN_LETTERS = re.compile("[\ue041-\ue07a]")


def quoted_names(sql: str) -> frozenset[str]:
    """Return the names that have quotes in a statement, without the quotes. DuckDB's trees do not record the quotes.

    >>> quoted_names('SELECT "A b", $$no "string"$$ AS c /* no "comment" */')
    frozenset({'A b'})
    """
    return frozenset(token["name"].replace('""', '"') for token in _tokens(sql) if token["name"] is not None)


def with_hidden_keywords(sql: str) -> str:
    """Return a statement of the same length in which DuckDB's parser takes more words for names.

    >>> shown(with_hidden_keywords("SELECT at AT TIME ZONE 'UTC' FROM t GROUP BY at"))
    "SELECT at AT TIME ZONE 'UTC' FROM t GROUP BY at"
    """
    if _HIDDEN_LETTERS.search(sql):
        return sql
    parts = []
    end = 0
    before = ""
    for token in _tokens(sql):
        word = (token["word"] or "").lower()
        is_keyword = (word == "by" and before in _BEFORE_BY) or (word == "at" and _BEHIND_AT.match(sql, token.end()))
        if (word in _KEYWORDS and not is_keyword) or (word in QUANTIFIERS and before in ("like", "ilike")):
            parts += [sql[end : token.start()], chr(_HIDDEN + ord(token[0][0]))]
            end = token.start() + 1
        before = word
    return "".join((*parts, sql[end:]))


def shown(text: str) -> str:
    """Return a text in which hidden words have their first letters again."""
    return _HIDDEN_LETTERS.sub(lambda letter: chr(ord(letter[0]) - _HIDDEN), text)


def _tokens(sql: str) -> Iterator[re.Match[str]]:
    """Yield the words, names in quotes and strings of a statement."""
    place = 0
    while token := _TOKENS.search(sql, place):
        place = token.end()
        if token[0] == "/*":
            place = _find_comment_end(sql, place)
        else:
            yield token


def _find_comment_end(sql: str, place: int) -> int:
    """Return the place behind a comment, which can have comments in it."""
    depth = 1
    while depth and (delimiter := _COMMENT.search(sql, place)):
        place = delimiter.end()
        depth += 1 if delimiter[0] == "/*" else -1
    return len(sql) if depth else place
