"""Finds what stands around a table: notes and further tables below, above and beside it, and repeated headers."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterable, Sequence
from itertools import groupby, takewhile

from app_framework.files.parsing.csv_layout import column_name, has_texts_only, width
from app_framework.files.parsing.notation import kind_of
from app_framework.files.parsing.total_rows import CsvRecord

TAIL_ROWS = 300
"""The number of last rows among which there may be notes."""
_VALUES = frozenset({"number", "date"})


class TableEdges:
    """Reads the rows below a header once, and finds those that do not belong to the table.

    Args:
        names: the names of the columns.
        rows: the rows, including blank ones.

    Attributes:
        headers: the rows that repeat the header.
        footer: the first line of notes or another table below the table; 0 if there are none.
    """

    def __init__(self, names: Sequence[str], rows: Iterable[CsvRecord]) -> None:
        self.headers: list[CsvRecord] = []
        self.footer = 0
        self._names = [name.casefold() for name in names]
        self._tail = deque[tuple[CsvRecord, bool]](maxlen=TAIL_ROWS)  # each with whether a blank line is above it
        self._count = self._singles = self._blanks = 0
        named = sum(map(bool, names))
        first = next((place for place, name in enumerate(names) if name), 0)
        is_after_blank = False
        for record in rows:
            cells = record.cells
            if not (cells and cells[0].strip()) and not width(cells):
                is_after_blank = bool(self._count)
                continue
            is_alike = named > 1 and cells[first:][:1] and column_name(cells[first]).casefold() == self._names[first]
            if is_alike and self._same_names(cells) == named == _filled(cells):
                self.headers.append(record)
            else:
                self._blanks += is_after_blank
                self._tail.append((record, is_after_blank))
                if self._blanks and (line := self._second_table()):
                    self.footer = line
                    return
                self._count += 1
                self._singles += not any(cells[1:])
            is_after_blank = False
        self.footer = self._notes()

    def _same_names(self, cells: Sequence[str]) -> int:
        """Return the number of cells that have the name of their column."""
        pairs = zip(self._names, cells, strict=False)
        return sum(bool(name) and name == column_name(cell).casefold() for name, cell in pairs)

    def _second_table(self) -> int:
        """Return the line on which another table begins if the last row is its header, otherwise 0."""
        if 2 * self._blanks > self._count + 1:  # some programs write a blank line after each row
            return 0
        last = [self._tail[place] for place in range(-min(len(self._tail), 4), 0)]
        begins = [place for place, (_, is_after_blank) in enumerate(last) if is_after_blank]
        start = next(
            (place for place in begins if all(_filled(record.cells) == 1 for record, _ in last[place:-1])), None
        )
        cells = last[-1][0].cells
        if start is None or _filled(cells) < 2:
            return 0
        above = [record.cells for record, _ in [*self._tail][: start - len(last)][-20:]]
        kinds = [{kind_of(row[place]) for row in above if place < len(row)} - {""} for place in range(len(cells))]
        has_values = [bool(found) and found <= _VALUES for found in kinds]
        is_named = any(has and kind_of(cell) == "text" for has, cell in zip(has_values, cells, strict=True))
        has_name = any(column_name(cell).casefold() in self._names for cell in cells if cell.strip())
        is_header = has_texts_only(cells) and (is_named or has_name)
        return last[start][0].line if is_header else 0

    def _notes(self) -> int:
        """Return the first line of notes below the table, or 0."""
        rows = [record for record, _ in self._tail]
        begins = [place for place, (_, is_after_blank) in enumerate(self._tail) if is_after_blank]
        for start in dict.fromkeys(begins[:1] + begins[-2:]):
            is_narrow = all(width(row.cells) < len(self._names) for row in rows[start:])
            has_values = any(kind_of(cell) in _VALUES for row in rows[:start][-20:] for cell in row.cells)
            is_text = has_texts_only(rows[start].cells) if start == begins[0] else is_note(rows[start].cells)
            if is_narrow and has_values and is_text:
                return rows[start].line
        notes = [*takewhile(lambda row: is_note(row.cells), reversed(rows))]
        table = rows[: len(rows) - len(notes)]
        if notes and len(self._names) > 2 and len(table) > 1 and len(notes) == self._singles:
            is_long = max(len(note.cells[0]) for note in notes) > max(len(record.cells[0]) for record in table)
            return notes[-1].line if is_long else 0
        return 0


def is_note(cells: Sequence[str]) -> bool:
    """Return whether a row has only some words in its first cell."""
    return width(cells) == 1 and kind_of(cells[0]) == "text" and " " in cells[0].strip()


def table_above(titles: Sequence[CsvRecord]) -> Sequence[CsvRecord]:
    """Return the rows of a table among the rows above a header: names, and several rows with numbers or dates."""
    for _, block in groupby(titles, lambda title: _filled(title.cells) > 1):
        head, *rows = block
        least = 2 if _filled(head.cells) > 2 else 3
        columns = zip(*(row.cells for row in rows), strict=False)
        has_values = any({*map(kind_of, cells)} in ({"number"}, {"date"}) for cells in columns)
        if len(rows) >= least and _filled(head.cells) > 1 and has_texts_only(head.cells) and has_values:
            return [head, *rows]
    return []


def cells_beside(names: Sequence[str], rows: Sequence[CsvRecord]) -> tuple[range, CsvRecord | None, int] | None:
    """Return the columns of a table, and the row and the place of the first cell beside it. None stands for the header.

    Args:
        names: the names of the columns.
        rows: the rows that are not blank.
    """
    if all(names) or not any(names) or len(rows) < 2:
        return None
    filled: list[list[int]] = [[] for _ in names]
    for number, row in enumerate(rows):
        for numbers, cell in zip(filled, row.cells, strict=False):
            if cell.strip():
                numbers.append(number)
    used = groupby(range(len(names)), lambda place: bool(names[place] or filled[place]))
    parts = [[*places] for is_used, places in used if is_used]
    named = [part for part in parts if any(names[place] for place in part)]
    table = named[0] if len(named[0]) > 1 else max(named, key=len)

    def rows_of(part: Sequence[int]) -> set[int]:
        return {number for place in part for number in filled[place]}

    own = rows_of(table)
    counts = Counter(name.casefold() for name in names if name)
    for part in parts:
        found = rows_of(part)
        labels = [names[place].casefold() for place in part if names[place]]
        if part is table:
            continue
        # Columns behind an empty one belong to the table if they have names and fill the same rows.
        ends_elsewhere = found == set(range(len(found))) and len(found) != len(own)
        is_repeated = len(labels) > 1 and all(counts[label] > 1 for label in labels)
        is_remark = len(labels) == 1 and (":" in labels[0] or labels[0].count(" ") > 1)
        if is_repeated or (ends_elsewhere and (found or is_remark)) or (not labels and found != own):
            return _locate_cell_beside(table, part, names, rows, filled)
        table = [*range(min(table[0], part[0]), max(table[-1], part[-1]) + 1)] if part[0] > table[0] else table
    unnamed = [*takewhile(lambda place: not names[place], reversed(table))][::-1]
    if unnamed and 2 * len(rows_of(unnamed)) < len(own):
        return _locate_cell_beside(table[: -len(unnamed)], unnamed, names, rows, filled)
    return None


def _locate_cell_beside(
    table: Sequence[int],
    part: Sequence[int],
    names: Sequence[str],
    rows: Sequence[CsvRecord],
    filled: Sequence[Sequence[int]],
) -> tuple[range, CsvRecord | None, int]:
    number, place = min((-1 if names[at] else filled[at][0], at) for at in part if names[at] or filled[at])
    return range(table[0], table[-1] + 1), rows[number] if number >= 0 else None, place


def _filled(cells: Sequence[str]) -> int:
    return sum(bool(cell.strip()) for cell in cells)
