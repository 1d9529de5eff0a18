"""Rows as text tables, and as HTML tables for notebooks."""

from __future__ import annotations

import math
import re
import shutil
import sys
import unicodedata
from collections.abc import Collection, Iterator, Mapping, Sequence
from html import escape
from typing import Any

from app_framework._internal.result_warnings import describe_warnings

GAP = "  "
CELL_CHARS_MAX = 200
"""The longest text of a cell in a table."""

ROLLED_UP = "(all)"
"""The text in the place of a member in the rows of totals."""

TEXT_WIDTH_MIN = 16
"""A column of text is not made narrower than this to fit a terminal."""

_UNSAFE = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
"""Characters that would break a line, change its direction, or control a terminal."""


def text_table(
    heads: Sequence[str],
    rows: Sequence[Sequence[str]],
    right: Collection[int] = (),
    more: int = 0,
    *,
    width: int | None = None,
    cell_max: int | None = CELL_CHARS_MAX,
) -> str:
    """Return a text table.

    Args:
        heads: the headings of the columns.
        rows: the cells.
        right: the indexes of the columns that are aligned to the right.
        more: the number of omitted rows.
        width: the characters of a line; None for any number. Long texts are shortened to fit, numbers never. If the
            table is still too wide, further columns follow below, beside the texts that begin each row.
        cell_max: the longest text of a cell; None for any.

    >>> print(text_table(["city", "n"], [["Oslo", "3"], ["Rome", "12"]], {1}, more=7))
    city   n
    Oslo   3
    Rome  12
    … 7 more
    >>> print(text_table(["city", "sold", "lost"], [["Oslo", "31", "4"]], {1, 2}, width=12))
    city  sold
    Oslo    31
    <BLANKLINE>
    city  lost
    Oslo     4
    """
    lines = [[*map(one_line, heads)], *([_cut(one_line(cell), cell_max) for cell in row] for row in rows)]
    widths = [max(display_width(line[place]) for line in lines) for place in range(len(heads))]
    if width is not None:
        widths = _narrow_columns(widths, right, width)
    blocks = [
        "\n".join(_line(line, places, widths, right) for line in lines)
        for places in _split_columns(widths, right, width)
    ]
    return "\n\n".join(blocks) + (f"\n… {more:,} more" if more else "")


def html_table(heads: Sequence[str], rows: Sequence[Sequence[str]], right: Collection[int], more: int = 0) -> str:
    """Return an HTML table. All cells are escaped.

    >>> html_table(["a"], [["<b>"]], ())
    '<table><thead><tr><th>a</th></tr></thead><tbody><tr><td>&lt;b&gt;</td></tr></tbody></table>'
    """
    styles = [' style="text-align: right"' if place in right else "" for place in range(len(heads))]
    head = "".join(f"<th{style}>{escape(name)}</th>" for name, style in zip(heads, styles, strict=True))
    body = "".join(
        f"<tr>{''.join(f'<td{s}>{escape(_cut(cell))}</td>' for cell, s in zip(row, styles, strict=True))}</tr>"
        for row in rows
    )
    rest = f"<p>… {more:,} more</p>" if more else ""
    return f"<table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>{rest}"


def cell_text(value: object) -> str:
    """Return the text of a value in a table. A missing value is ``N/A``."""
    if value is None:
        return "N/A"
    if isinstance(value, list):
        return f"[{', '.join('null' if element is None else str(element) for element in value)}]"
    return str(value).lower() if isinstance(value, bool) else str(value)


def float_texts(numbers: Sequence[float | None]) -> list[str]:
    """Return the floats of a column with six significant digits, or two decimals, and their points below each other.

    >>> float_texts([15.10795435218885, 12.5, None, 1234567.891])
    ['15.108', '12.500', 'N/A', '1234567.891']
    >>> float_texts([0.5, 0.00001234567])
    ['0.5', '1.23457e-05']
    """
    rounded = [number and round(number, max(2, 5 - math.floor(math.log10(abs(number))))) for number in numbers]
    texts = [cell_text(number) for number in rounded]
    if any("e" in text for text in texts):
        return texts
    decimals = max((len(text.partition(".")[2]) for text in texts), default=0)
    return [text if number is None else f"{number:.{decimals}f}" for number, text in zip(numbers, texts, strict=True)]


def one_line(text: str) -> str:
    r"""Return a text in which control characters and line breaks are visible and have no effect.

    >>> print(one_line("a\nb" + chr(27) + "[31m"))
    a\nb\x1b[31m
    """
    return _UNSAFE.sub(lambda found: found[0].encode("unicode_escape").decode(), text)


def display_width(text: str) -> int:
    """Return the columns that a text takes on a terminal.

    >>> display_width("Oslo"), display_width("東京")
    (4, 4)
    """
    if text.isascii():
        return len(text)
    return sum(
        0 if unicodedata.combining(character) else 1 + (unicodedata.east_asian_width(character) in "WF")
        for character in text
    )


def terminal_width() -> int | None:
    """Return the columns of the terminal, or None if the output goes to a file or another program."""
    try:
        return shutil.get_terminal_size().columns if sys.stdout.isatty() else None
    except ValueError:  # closed
        return None


def missing_text(missing: Sequence[Mapping[str, Any]]) -> str:
    """Return what is missing in a partial answer.

    >>> missing_text([{"node": "c", "members": {"origin": ["LGA", None]}}])
    'Partial result: node c does not respond for origin LGA, N/A.'
    """
    return one_line(describe_warnings(missing, cell_text))


def _line(cells: Sequence[str], places: Sequence[int], widths: Sequence[int], right: Collection[int]) -> str:
    padded = []
    for place in places:
        cell = _cut(cells[place], widths[place])
        space = " " * (widths[place] - display_width(cell))
        padded.append(space + cell if place in right else cell + space)
    return GAP.join(padded).rstrip()


def _narrow_columns(widths: Sequence[int], right: Collection[int], width: int) -> list[int]:
    """Return the widths after shortening the widest texts, as far as necessary and sensible."""
    found = [*widths]
    for longest in range(max(found, default=0), TEXT_WIDTH_MIN - 1, -1):
        found = [
            column_width if place in right else min(column_width, longest) for place, column_width in enumerate(widths)
        ]
        if _total(found) <= width:
            break
    return found


def _total(widths: Sequence[int]) -> int:
    return sum(widths) + len(GAP) * (len(widths) - 1)


def _split_columns(widths: Sequence[int], right: Collection[int], width: int | None) -> Iterator[list[int]]:
    """Yield the columns of each block. Further blocks begin with the texts at the left, to say what their rows are."""
    if width is None or _total(widths) <= width:
        yield [*range(len(widths))]
        return
    keys = next((place for place in range(len(widths)) if place in right), len(widths) - 1)
    while keys and _total([*widths[:keys], max(widths[keys:])]) > width:
        keys -= 1
    block = [*range(keys)]
    for place in range(keys, len(widths)):
        if len(block) > keys and sum(widths[column] + len(GAP) for column in block) + widths[place] > width:
            yield block
            block = [*range(keys)]
        block.append(place)
    yield block


def _cut(cell: str, width: int | None = CELL_CHARS_MAX) -> str:
    if width is None or (len(cell) <= width and display_width(cell) <= width):
        return cell
    shortened = cell[: width - 1]
    while display_width(shortened) >= width:
        shortened = shortened[:-1]
    return f"{shortened}…"
