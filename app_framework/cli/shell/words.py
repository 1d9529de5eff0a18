"""Words of a line of `af shell`: like those of a POSIX shell, but JSON objects and lists need no quotes.

>>> split_words('put users/1 {"Name": "Ada Lovelace"}')
['put', 'users/1', '{"Name": "Ada Lovelace"}']
"""

from __future__ import annotations

import shlex
from io import StringIO
from json import JSONDecoder


class QuotedWord(str):
    """A word in double quotes, which is text and never a number."""

    __slots__ = ()


def split_words(line: str) -> list[str]:
    """Return the words of a line without its comment.

    Raises:
        ValueError: a quote is not closed.
    """
    text = StringIO(line)
    lexer = shlex.shlex(text, posix=True)
    lexer.whitespace_split = True
    words: list[str] = []
    while True:
        start = text.tell()
        start += len(line[start:]) - len(line[start:].lstrip())
        if (end := _find_json_end(line, start)) > 0:
            words.append(line[start:end])
            text.seek(end)
            continue
        word = lexer.get_token()
        if word is None:
            return words
        written = line[start : text.tell()].strip()
        words.append(QuotedWord(word) if written[:1] == written[-1:] == '"' else word)


def _find_json_end(line: str, start: int) -> int:
    """Return where a JSON object or list ends that is a whole word; 0 without one."""
    if line[start : start + 1] not in ("{", "["):
        return 0
    try:
        _, end = JSONDecoder().raw_decode(line, start)
    except ValueError, RecursionError:
        return 0
    return end if line[end : end + 1].strip() == "" else 0
