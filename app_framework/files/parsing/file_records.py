"""The rows of a CSV file with their lines, for checks in Python: all rows of a small file, both ends of a large one."""

from __future__ import annotations

import csv
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from io import SEEK_CUR, StringIO
from itertools import islice
from pathlib import Path

from app_framework.files.encoding import PIECE_BYTES, TextForm
from app_framework.files.parsing.csv_layout import VALUE_CHARS_MAX, CsvLayout, CsvReader, width
from app_framework.files.parsing.total_rows import CsvRecord

HEAD_BYTES = 1 << 16
TAIL_BYTES = 1 << 14
_BYTE_ORDER_MARK_SIZES = {"utf-16": 2, "utf-32": 4}
"""The length of the byte-order mark without which Python does not know the order of the bytes."""


class FileRecords:
    """The rows of a file. Those that cannot be read are left to the strict reader.

    Args:
        path: the file.
        form: its encoding.
        layout: its layout.

    Attributes:
        size: the size of the file.
        above: the rows above the first row of values, including the header.
        sample: the rows below the header, including blank ones; of a large file only the first and the last ones.
        is_whole: whether the sample has all rows. Otherwise, the lines of its last rows are wrong.
    """

    def __init__(self, path: Path, form: TextForm, layout: CsvLayout) -> None:
        self._path = path
        self._form = form
        self._layout = layout
        self.size = path.stat().st_size
        self.is_whole = self.size <= HEAD_BYTES + TAIL_BYTES
        rows = self._records()
        self.above = [*islice(rows, layout.first_row)]
        self.sample: list[CsvRecord] = []
        room = HEAD_BYTES
        for record in rows:
            self.sample.append(record)
            room -= sum(map(len, record.cells)) + len(record.cells) + 1
            if room < 0 and not self.is_whole:
                self.sample += self._last_records(record.line)
                break
        else:
            self.is_whole = True
        self.sample = [*_drop_last_rows(self.sample, layout.last_rows)]

    def all(self) -> Iterable[CsvRecord]:
        """Return all rows below the header, including blank ones."""
        if self.is_whole:
            return self.sample
        return _drop_last_rows(islice(self._records(), self._layout.first_row, None), self._layout.last_rows)

    def find_end(self) -> int:
        """Return the first line that the layout leaves out below the table; 0 if there is none."""
        if self._layout.end or not self._layout.last_rows:
            return self._layout.end
        return max((record.line for record in self.all()), default=0) + 1

    def read_body(self) -> Iterator[str]:
        """Yield the text below the header in pieces of whole lines, each with line ends around it."""
        with self._path.open(encoding=self._form.encoding, errors="replace", newline="") as text:
            for _ in islice(text, self.above[-1].line if self.above else 0):
                pass
            while piece := text.read(PIECE_BYTES):
                yield f"\n{piece}{text.readline(VALUE_CHARS_MAX)}\n"

    def parse_lines(self, lines: Iterable[str]) -> Iterator[CsvRecord]:
        """Yield the rows in single lines of the file. Their numbers are wrong."""
        rows = (record for line in lines for record in _read_records([line], self._layout, 1))
        return filled_rows(rows, len(self._layout.names))

    def contains(self, *texts: str) -> bool:
        """Return whether one of some short texts is in the file."""
        wanted = [*map(self._encode, texts)]
        with self._path.open("rb") as opened:
            while piece := opened.read(PIECE_BYTES):
                if any(text in piece for text in wanted):
                    return True
                if len(piece) == PIECE_BYTES:  # a text may lie across the end of the piece
                    opened.seek(-max(map(len, wanted)), SEEK_CUR)
        return False

    def may_repeat_header(self) -> bool:
        """Return whether the line of the header is in the file twice."""
        if not any(self._layout.names) or self._layout.first_row == self._layout.titles:
            return False
        with self._path.open(encoding=self._form.encoding, errors="replace", newline="") as text:
            line = next(islice(text, self.above[-1].line - 1, None))
        return self._count(line.rstrip("\r\n")) > 1

    def may_have_blank_line(self) -> bool:
        """Return whether a line below the header has no value."""
        end = self._form.line_end or "\n"
        above = sum(not record.cells for record in self.above)
        separators = self._layout.delimiter * (len(self._layout.names) - 1)
        return self._count(end + end) > above or self._count(end + separators + end) > 0

    def _count(self, text: str) -> int:
        """Return how often a text is in the file. This is much faster than reading its rows."""
        wanted = self._encode(text)
        rest = b""
        count = 0
        with self._path.open("rb") as opened:
            while piece := opened.read(PIECE_BYTES):
                count += (rest + piece).count(wanted)
                rest = piece[len(piece) + 1 - len(wanted) :]
        return count

    def _encode(self, text: str) -> bytes:
        encoding = "utf-8" if self._form.encoding == "utf-8-sig" else self._form.encoding
        return text.encode(encoding, "replace")[_BYTE_ORDER_MARK_SIZES.get(encoding, 0) :]

    def _records(self) -> Iterator[CsvRecord]:
        with self._path.open(encoding=self._form.encoding, errors="replace", newline="") as text:
            yield from _read_records(iter(lambda: text.readline(VALUE_CHARS_MAX), ""), self._layout, 1)

    def _last_records(self, after: int) -> list[CsvRecord]:
        with self._path.open("rb") as opened:
            bom = opened.read(_BYTE_ORDER_MARK_SIZES.get(self._form.encoding, 0))
            opened.seek((self.size - TAIL_BYTES) // 4 * 4)
            text = (bom + opened.read()).decode(self._form.encoding, "replace")
        return [*_read_records(StringIO(text, newline=""), self._layout, after + 1)][1:]


def filled_rows(rows: Iterable[CsvRecord], count: int) -> Iterator[CsvRecord]:
    """Yield the rows that have a value, each with `count` cells."""
    for record in rows:
        cells = record.cells
        if (cells and cells[0].strip()) or width(cells):
            yield (
                record
                if len(cells) == count
                else CsvRecord(record.line, [*cells[:count], *[""] * (count - len(cells))])
            )


def _read_records(lines: Iterable[str], layout: CsvLayout, first: int) -> Iterator[CsvRecord]:
    reader = CsvReader(lines, layout, strict=False)
    line = first
    with suppress(csv.Error, UnicodeError):
        for cells in reader:
            yield CsvRecord(line, cells)
            line = first + reader.line_num


def _drop_last_rows(rows: Iterable[CsvRecord], count: int) -> Iterator[CsvRecord]:
    """Yield rows without the last ones that have values."""
    if not count:
        yield from rows
        return
    waiting = deque[Sequence[CsvRecord]]()
    blank: list[CsvRecord] = []
    for record in rows:
        if not width(record.cells):
            blank = [record]
            continue
        waiting.append([*blank, record])
        blank = []
        if len(waiting) > count:
            yield from waiting.popleft()
