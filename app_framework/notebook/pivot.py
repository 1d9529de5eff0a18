"""A pivot table as the output of a cell: a plain table, which the Studio replaces while the browser reaches it."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from html import escape
from urllib.parse import quote

from app_framework.client import Answer
from app_framework.client.frames import order_keys
from app_framework.client.text import html_table, terminal_width, text_table

CELLS_MAX = 1_000
"""The most cells that are read for the plain table."""
ROWS_MAX = 60
COLUMNS_MAX = 30
HEIGHT = 620
"""The height in pixels with which a frame begins, unless the user has chosen one."""

# A frame also reports that it has loaded when it shows the browser's error, so only a response of notebook.js counts.
# Viewers that remove scripts leave the plain table. The frame has its width while it is hidden, to lay out its page.
_ON_LOAD = """
const live = this.parentElement, channel = new MessageChannel();
const show = (isLive) => {
  live.style.height = isLive ? 'auto' : '0';
  live.style.visibility = isLive ? 'visible' : 'hidden';
  live.previousElementSibling.hidden = isLive;
};
const patience = setTimeout(show, 3000, false);
channel.port1.onmessage = ({ data }) => {
  if (typeof data === 'number') return 'grows' in this.dataset && (this.style.height = `${data}px`);
  clearTimeout(patience);
  show(data);
  if (!data) live.remove();
};
this.contentWindow.postMessage('app-framework', '*', [channel.port2]);
"""


@dataclass(frozen=True, slots=True)
class PlainTable:
    """The texts of a table."""

    heads: list[str]
    rows: list[list[str]]
    numbers: set[int]  # the columns that are aligned to the right
    note: str


@dataclass(frozen=True, slots=True, repr=False)
class Pivot:
    """A pivot table that a notebook or a shell displays."""

    url: str  # the same table in the Studio
    _framed_url: str
    _height: int | None  # None lets the page ask for more room
    _plain: PlainTable

    def __repr__(self) -> str:
        plain = self._plain
        table = text_table(plain.heads, plain.rows, plain.numbers, 0, width=terminal_width())
        return "\n".join(filter(None, [table, plain.note, self.url]))

    def _repr_html_(self) -> str:
        plain = self._plain
        note = plain.note and f"<p>{escape(plain.note)}</p>"
        height, grows = (HEIGHT, " data-grows") if self._height is None else (self._height, "")
        return (
            f'<div style="width: 100%"><div>{html_table(plain.heads, plain.rows, plain.numbers)}{note}</div>'
            '<div style="height: 0; overflow: hidden; visibility: hidden">'
            f'<iframe src="{escape(self._framed_url)}" title="Pivot table" allow="clipboard-write" '
            f'style="display: block; width: 100%; height: {height:d}px; border: 0"{grows} '
            f'onload="{escape(" ".join(_ON_LOAD.split()))}"></iframe>'
            f'<a href="{escape(self.url)}" target="_blank" rel="noopener">Open in the Studio</a></div></div>'
        )


def write_layout(layout: Mapping[str, object]) -> str:
    """Return a layout as the pivot page reads it from its address.

    >>> write_layout({"values": ["a,b", "c"], "rows": [], "branch": "low"})
    'values=a%2Cb,c&branch=low'
    """

    def write(value: object) -> str:
        if isinstance(value, list):
            return ",".join(map(write, value))
        return quote(value if isinstance(value, str) else json.dumps(value, default=str), safe="")

    return "&".join(f"{name}={write(value)}" for name, value in layout.items() if value)


def tabulate(answer: Answer, down: int, across: int) -> PlainTable:
    """Return an answer as a table. Its first `down` levels name the rows, and the next `across` ones the columns."""
    heads, cells, numbers, _ = answer.shown(CELLS_MAX, exact=False)
    for texts, row in zip(cells, answer.rows, strict=False):
        texts[:] = [f"{len(v):,} values" if isinstance(v, list) else text for text, v in zip(texts, row, strict=True)]
    levels = down + across
    found = {row[:levels]: texts for row, texts in zip(answer.rows, cells, strict=False)}
    columns = {members[down:]: texts[down:levels] for members, texts in found.items()}
    measures = range(levels, len(heads))
    # In a cross table, the cells that were not read would look empty.
    if across and 0 < len(answer) <= CELLS_MAX and len(columns) * len(measures) <= COLUMNS_MAX:
        rows = {members[:down]: texts[:down] for members, texts in found.items()}
        ordered = order_keys((members[down:], members[:down]) for members in found)
        places = [(column, measure) for column in ordered for measure in measures]
        blank = [""] * len(heads)
        cells = [
            [*names, *(found.get(row + column, blank)[at] for column, at in places)] for row, names in rows.items()
        ]
        heads = [*heads[:down], *(f"{heads[at]} ({', '.join(columns[column])})" for column, at in places)]
        numbers = {down + place for place, (_, at) in enumerate(places) if at in numbers}
    cut = f"Only the first {ROWS_MAX} rows are shown." if len(cells) > ROWS_MAX else ""
    return PlainTable(heads, cells[:ROWS_MAX], numbers, " ".join([*answer.list_remarks(), cut]).strip())
