r"""Takes the text of a client apart into statements and words, with DuckDB's own tokens.

>>> [statement.sql for statement in statements("SELECT ';'; -- two\nSHOW timezone")]
["SELECT ';'", 'SHOW timezone']
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import pairwise

import duckdb


@dataclass(frozen=True, slots=True)
class SqlToken:
    """A word, name, constant or operator of a statement."""

    text: str
    begins: int  # its place in the text of the client
    is_string: bool = False

    @property
    def word(self) -> str:
        """The token to compare with keywords. A name in quotes keeps them, so it is none."""
        return self.text if self.is_string else self.text.upper()

    @property
    def name(self) -> str:
        """The name in the token. Without quotes it is in lower case."""
        return self.text[1:-1].replace('""', '"') if self.text.startswith('"') else self.text.lower()

    @property
    def value(self) -> str:
        """The text or name without its quotes."""
        if match := _DOLLARS.fullmatch(self.text):
            return match[2]
        quote = self.text[-1:]
        if quote not in ("'", '"'):
            return self.text
        inner = self.text[self.text.index(quote) + 1 : -1].replace(quote * 2, quote)
        return _ESCAPE.sub(lambda found: _ESCAPED.get(found[1], found[1]), inner) if self.text[0] in "eE" else inner


_DOLLARS = re.compile(r"(\$\w*\$)(.*)\1", re.DOTALL)
_ESCAPE = re.compile(r"\\(.)", re.DOTALL)
_ESCAPED = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t"}


@dataclass(frozen=True)
class SqlText:
    """The text of one statement, from its first word to its last."""

    text: str  # the whole text of the client, so that places in it can be named
    spans: Sequence[tuple[int, int, bool]]  # begin and end of each token, and whether it is a string; at least one
    reservation: object = field(default=None, compare=False)  # counts its memory as long as any part of it is retained

    @property
    def begins(self) -> int:
        """The place of the first word in the text of the client."""
        return self.spans[0][0]

    @property
    def sql(self) -> str:
        """The statement without semicolon."""
        return self.text[self.begins : self.spans[-1][1]].rstrip()

    @property
    def first_word(self) -> str:
        """The word that identifies the kind of statement."""
        return self._token(self.spans[0]).word

    @cached_property
    def tokens(self) -> tuple[SqlToken, ...]:
        """All tokens without comments."""
        return tuple(map(self._token, self.spans))

    @cached_property
    def words(self) -> tuple[str, ...]:
        """All tokens as words in capitals."""
        return tuple(token.word for token in self.tokens)

    def part(self, first: int, last: int | None = None) -> SqlText | None:
        """Return the tokens from one to before another one as a statement, None if there are none."""
        spans = self.spans[first:last]
        return replace(self, spans=spans) if spans else None

    def _token(self, span: tuple[int, int, bool]) -> SqlToken:
        begin, end, is_string = span
        return SqlToken(self.text[begin:end].rstrip(), begin, is_string)


_WIDE = re.compile(r"[^\x00-\x7f]")


def count_tokens(text: str) -> int:
    """Return the number of tokens of a text, with comments and semicolons."""
    return len(duckdb.tokenize(_WIDE.sub("x", text)))


def statements(text: str) -> list[SqlText]:
    """Return the statements of a text. Semicolons in texts, names and comments separate nothing."""
    found: list[SqlText] = []
    spans: list[tuple[int, int, bool]] = []
    tokens = duckdb.tokenize(_WIDE.sub("x", text))  # DuckDB counts bytes, so each character has to be one
    for (begin, kind), (end, _) in pairwise([*tokens, (len(text), None)]):
        if kind == duckdb.token_type.comment:
            continue
        if text[begin] != ";" or kind != duckdb.token_type.operator:
            spans.append((begin, end, kind == duckdb.token_type.string_const))
        elif spans:
            found.append(SqlText(text, spans))
            spans = []
    if spans:
        found.append(SqlText(text, spans))
    return found
