"""Output of commands: aligned tables, JSON, and colours on a terminal."""

from __future__ import annotations

import json
import os
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from typing import Literal

import click

from app_framework.client.text import GAP, TEXT_WIDTH_MIN, display_width, one_line, terminal_width, text_table

LINE_CHARS_MAX = 200
"""The longest line of a description in a file."""

Tone = Literal["green", "yellow", "red"]

OUTPUT = click.option("-o", "--output", type=click.Choice(["table", "json"]), default="table", help="Output format.")
DEBUG = click.option("--debug", is_flag=True, expose_value=False, help="Show tracebacks on errors.")
"""Options of many commands. `program.py` reads `--debug` when a command has failed."""


def table(heads: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a text table. On a terminal, a long last column continues on further lines.

    >>> print(table(["NAME", "STATE"], [["web", "on"], ["olap", "off"]]))
    NAME  STATE
    web   on
    olap  off
    """
    rows = [[*row] for row in rows]
    width = terminal_width()
    if width is not None and rows:
        others = [max(map(display_width, column)) for column in zip(heads, *rows, strict=True)][:-1]
        room = width - sum(others) - len(GAP) * len(others)
        if room >= TEXT_WIDTH_MIN:
            rows = [line for row in rows for line in _wrap_row(row, room)]
    return text_table(heads, rows, cell_max=None)


def _wrap_row(row: Sequence[str], room: int) -> Iterator[list[str]]:
    """Yield a row with its last cell on as many lines as it needs."""
    first, *more = textwrap.wrap(one_line(row[-1]), room) or [""]
    yield [*row[:-1], first]
    yield from ([""] * (len(row) - 1) + [line] for line in more)


def description_list(rows: Sequence[tuple[str, str]]) -> str:
    """Return names with their descriptions, which continue on further lines of a terminal.

    >>> print(description_list([("get KEY", "read an entry")]))
    get KEY  read an entry
    """
    formatter = click.HelpFormatter(width=terminal_width() or LINE_CHARS_MAX)
    formatter.write_dl(rows)
    return formatter.getvalue().rstrip()


def as_json(value: object) -> str:
    """Return a value as indented JSON. Values of other types are written as texts."""
    return json.dumps(value, indent=2, ensure_ascii=False, default=str)


def say(text: str) -> None:
    """Print a message on standard error, because standard output is for data."""
    click.echo(text, err=True, color=colour())


def colour() -> bool | None:
    """Return False if NO_COLOR is set. Otherwise return None, so that click uses colours on terminals."""
    return False if os.environ.get("NO_COLOR") else None


def toned(text: str, tone: Tone) -> str:
    """Return a word in a colour. click removes the colour if the output is not a terminal."""
    return click.style(text, fg=tone)
