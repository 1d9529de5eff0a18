"""The terminal, the shell and the screen of the user."""

from __future__ import annotations

import io
import os
import re
import shlex
import sys
from collections.abc import Iterable

HAS_OWN_DESKTOP = sys.platform in ("darwin", "win32")
"""Whether a browser can be shown without a display server."""


def use_utf8_streams() -> None:
    """Let pipes and redirected files have UTF-8 and line feeds, unless `PYTHONIOENCODING` chooses an encoding."""
    for stream in (sys.stdin, sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper) and not stream.isatty():
            if stream.encoding != "utf-8" and not os.environ.get("PYTHONIOENCODING"):
                stream.reconfigure(encoding="utf-8", errors=stream.errors)
            if stream is not sys.stdin:
                stream.reconfigure(newline="\n")


def join_command(words: Iterable[str]) -> str:
    """Return a command as the user can type it."""
    return " ".join(map(quote_argument, words))


def quote_argument(value: object) -> str:
    """Return a name or a path as one argument of a command. Every value in a suggested command goes through here."""
    if sys.platform == "win32":
        return _quote_for_windows(str(value))
    else:
        return shlex.quote(str(value))


def _quote_for_windows(word: str) -> str:
    """Quote for the command prompt, which knows only double quotes. A backslash before one would escape it."""
    if re.fullmatch(r"[\w.:=/\\-]+", word):
        return word
    escaped = re.sub(r'(\\+)(?="|\Z)', r"\1\1", word)
    return '"' + escaped.replace('"', '""') + '"'
