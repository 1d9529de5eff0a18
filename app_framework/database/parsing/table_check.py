"""Checks that a CSV file or a sheet has one table and nothing else, so that no row is lost or counted twice."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice, takewhile
from pathlib import Path
from typing import TYPE_CHECKING

from app_framework.database.files.encoding import TextForm
from app_framework.database.files.errors import FileRefusedError, setting
from app_framework.database.files.settings import FileSettings
from app_framework.database.parsing.cell_range import CellRange, column_letters
from app_framework.database.parsing.csv_layout import CsvLayout, width
from app_framework.database.parsing.file_records import FileRecords, filled_rows
from app_framework.database.parsing.notation import kind_of
from app_framework.database.parsing.table_edges import TAIL_ROWS, TableEdges, cells_beside, table_above
from app_framework.database.parsing.total_rows import CsvRecord, FoundTotals, TotalFinder

if TYPE_CHECKING:
    from app_framework.database.parsing.spreadsheet import Sheet

SEARCHED_BYTES_MAX = 16 << 20
"""The largest file that is read to its end in Python because of a weak sign, such as a blank line."""
LAST_ROWS_MAX = 10_000
"""The most rows that `skip-last-rows` leaves out."""
SHOWN_CHARS_MAX = 100
WARNINGS_MAX = 3


@dataclass(frozen=True, slots=True)
class CheckedTable:
    """The result of the check."""

    layout: CsvLayout  # with the rows that the settings leave out
    warnings: Sequence[FileRefusedError]  # the doubts about rows that stay


def check_table(
    path: Path, form: TextForm, layout: CsvLayout, settings: FileSettings, file: str, sheet: Sheet | None = None
) -> CheckedTable:
    """Check the rows of a file.

    Args:
        path: the file.
        form: its encoding.
        layout: its layout.
        settings: the user's settings for it.
        file: the name for messages.
        sheet: the sheet from which the file was written.

    Raises:
        FileRefusedError: the file has totals, notes or several tables, and no setting says what becomes of them.
    """
    return _Check(FileRecords(path, form, layout), layout, settings, file, sheet).run()


class _Check:
    def __init__(
        self, records: FileRecords, layout: CsvLayout, settings: FileSettings, file: str, sheet: Sheet | None
    ) -> None:
        self._records = records
        self._layout = layout
        self._settings = settings
        self._file = file
        self._sheet = sheet
        self._warnings: list[FileRefusedError] = []
        self._left_out: set[int] = set()
        self._checks_footer = settings.skip_footers or (settings.skip_footers, settings.skip_last_rows) == (None, None)

    def run(self) -> CheckedTable:
        self._check_above()
        edges = self._edges()
        footer = edges.footer if self._checks_footer else 0
        if self._settings.skip_footers:
            footer = footer or self._short_end()
        self._check_beside(footer)
        self._check_headers(edges.headers)
        totals = self._totals(footer)
        inner, last = self._split(totals.certain, footer)
        if inner and self._settings.skip_totals is None:
            reason = f"`{_shown(inner[0])}` is a total of other rows"
            if len(totals.certain) > 1:
                reason += f", like {len(totals.certain) - 1:,} more, so they would be counted twice"
            advice = "Set `skip-totals: true` to leave totals out, or `skip-totals: false` to keep them"
            raise self._problem(inner[0].line, reason, advice)
        if self._settings.skip_totals:
            self._left_out.update(total.line for total in totals.certain)
        elif last and self._settings.skip_totals is None and self._settings.skip_last_rows != 0:
            footer = last[0].line
        if footer and not self._settings.skip_footers:
            raise self._footer(footer)
        if self._settings.skip_totals is not False:
            self._warn(totals.doubtful)
        layout = replace(self._layout, left_out=frozenset(self._left_out), end=footer)
        return CheckedTable(layout, self._warnings)

    def _rows(self, rows: Iterable[CsvRecord], footer: int) -> Iterator[CsvRecord]:
        """Yield the rows of the table."""
        for row in filled_rows(rows, len(self._layout.names)):
            if footer and row.line >= footer:
                return
            if row.line not in self._left_out:
                yield row

    def _check_above(self) -> None:
        """Check that the lines above the table are titles, unless a setting leaves them out."""
        layout = self._layout
        above = self._records.above
        rows = table_above(above[: layout.titles]) if self._settings.skip_rows is None else []
        if not rows:
            return
        below = sum(
            1 for record in (*above, *self._records.all()) if record.line > rows[-1].line and width(record.cells)
        )
        upper = f"`skip-rows: {above.index(rows[0])}` and {_suggest_skipping(below + layout.last_rows)}"
        advice = f"Set {upper} for this table, or `skip-rows: {layout.titles}` for the one below it"
        problem = self._problem(rows[0].line, f"`{_shown(rows[0])}` may begin another table", advice)
        if width(rows[0].cells) > 2:
            raise problem
        self._warnings.append(problem)  # pairs of names and values often describe the table below them

    def _edges(self) -> TableEdges:
        records = self._records
        layout = self._layout
        edges = TableEdges(layout.names, records.sample)
        if records.is_whole:
            return edges
        is_suspect = edges.footer or edges.headers or self._sheet is not None
        is_suspect = is_suspect or records.may_repeat_header()
        is_suspect = is_suspect or (records.size <= SEARCHED_BYTES_MAX and records.may_have_blank_line())
        return TableEdges(layout.names, records.all()) if is_suspect else edges

    def _short_end(self) -> int:
        """Return the first of the last lines that have fewer cells than the lines above them, or 0."""
        records = self._records
        count = width(self._layout.names)
        if all(len(record.cells) >= count for record in records.sample[-2:]) or self._settings.fill_short_rows:
            return 0
        line = 0
        for record in records.all():
            if width(record.cells):
                line = 0 if len(record.cells) >= count else line or record.line
        return line if line != records.sample[0].line else 0

    def _check_beside(self, footer: int) -> None:
        records = self._records
        names = self._layout.names
        if self._settings.range or all(names) or isinstance(self._settings.header, tuple):
            return
        is_small = self._sheet is not None or records.is_whole
        found = cells_beside(names, [*self._rows(records.all() if is_small else records.sample, footer)])
        if found is None:
            return
        columns, record, place = found
        record = record or records.above[-1]
        cell = f"{column_letters(place)}{self._sheet.row_at(record.line) + 1 if self._sheet else record.line}"
        table = CellRange(columns)
        whole = CellRange(range(len(names)))
        raise FileRefusedError(
            f"cell {cell} with {record.cells[place][:SHOWN_CHARS_MAX]!r} is beside the table",
            file=self._file,
            advice=f'Set `range: "{table}"` to leave it out, or `range: "{whole}"` if it belongs to the table',
        )

    def _check_headers(self, headers: Sequence[CsvRecord]) -> None:
        if self._settings.skip_repeated_headers:
            self._left_out.update(header.line for header in headers)
        elif headers and self._settings.skip_repeated_headers is None:
            advice = "Set `skip-repeated-headers: true` if the rows below it continue the table, or "
            advice += f"{_suggest_skipping(self._count_from(headers[0].line))} if they are another one"
            raise self._problem(headers[0].line, "the header is repeated", advice)

    def _totals(self, footer: int) -> FoundTotals:
        records = self._records
        sheet = self._sheet
        chosen = self._settings.skip_totals
        if chosen is False:
            return FoundTotals()
        if isinstance(chosen, tuple):
            rows = self._rows(records.all(), footer)
            self._left_out.update([row.line for row in rows if any(cell.strip() in chosen for cell in row.cells)])
        sample = [*self._rows(records.sample, footer)]
        if not records.is_whole and (footer or self._left_out):  # the lines at the end of the sample are unknown
            rows = self._rows(records.all(), footer)
            sample = [*islice(rows, len(sample)), *deque(rows, maxlen=TAIL_ROWS)]
        finder = TotalFinder(sample)
        formulas = sheet.formulas if sheet is not None else frozenset()
        totals = finder.find(sample, formulas if records.is_whole else ())
        if not records.is_whole:
            has_label = records.size <= SEARCHED_BYTES_MAX and finder.has_label()
            if totals.certain or formulas or has_label or finder.has_large_end():
                totals = finder.find(self._rows(records.all(), footer), formulas)
            else:
                totals = FoundTotals()
        if sheet is None or not sheet.totals:
            return totals
        declared = {row.line: row for row in self._rows(records.all(), footer) if row.line in sheet.totals}
        certain = declared | {total.line: total for total in totals.certain}
        doubtful = [doubt for doubt in totals.doubtful if doubt[0].line not in certain]
        return FoundTotals(sorted(certain.values()), doubtful)

    def _split(self, totals: Sequence[CsvRecord], footer: int) -> tuple[Sequence[CsvRecord], Sequence[CsvRecord]]:
        """Return the totals between the rows of the table, and those that have only notes below them."""
        if not totals:
            return [], []
        lines = {total.line for total in totals}
        last = 0
        for row in self._rows(self._records.all(), footer):
            if row.line not in lines and (row.line < totals[0].line or width(row.cells) > 1):
                last = row.line
        inner = [*takewhile(lambda total: total.line < last, totals)]
        return inner, totals[len(inner) :]

    def _count_from(self, line: int) -> int:
        """Return the number of rows from a line to the end of the file."""
        return self._layout.last_rows + sum(
            1 for record in self._records.all() if record.line >= line and width(record.cells)
        )

    def _footer(self, line: int) -> FileRefusedError:
        record = next(other for other in self._records.all() if other.line == line)
        keeping = "`skip-totals: false`" if self._layout.last_rows else "`skip-last-rows: 0`"
        advice = f"Set {_suggest_skipping(self._count_from(line))}, or {keeping}"
        return self._problem(line, f"`{_shown(record)}` may be a row of the table, or a footer", advice)

    def _warn(self, doubtful: Sequence[tuple[CsvRecord, str]]) -> None:
        for record, reason in doubtful[:WARNINGS_MAX]:
            count = self._count_from(record.line)
            is_last = count == self._layout.last_rows + 1
            if is_last and self._settings.skip_last_rows == 0:
                continue
            others = (other.cells for other in self._records.all() if other.line != record.line)
            labels = [cell.strip() for cell in record.cells if kind_of(cell) == "text"]
            repeated = {cell.strip() for cells in others for cell in cells if cell.strip() in labels}
            own = [label for label in labels if label not in repeated][:1]
            known = self._settings.skip_totals if isinstance(self._settings.skip_totals, tuple) else ()
            if own:
                leaving = setting("skip-totals", [*known, *own])
            elif is_last:
                leaving = _suggest_skipping(count)
            else:
                leaving = ""
            advice = f"Set {leaving} to leave it out, or" if leaving else "Remove it if it is a total, or set"
            advice += " `skip-totals: false` to keep it"
            self._warnings.append(self._problem(record.line, f"`{_shown(record)}` {reason}", advice))

    def _problem(self, line: int, reason: str, advice: str) -> FileRefusedError:
        if self._sheet is not None:
            place = f"{self._file}, row {self._sheet.row_at(line) + 1:,}".removeprefix(", ")
            return FileRefusedError(reason, file=place, advice=advice)
        return FileRefusedError(reason, file=self._file, line=line, advice=advice)


def _suggest_skipping(count: int) -> str:
    """Return the setting that leaves out the last rows."""
    return f"`skip-last-rows: {count}`" if count <= LAST_ROWS_MAX else "`skip-footers: true`"


def _shown(record: CsvRecord) -> str:
    return " ".join(", ".join(record.cells[: width(record.cells)]).replace("`", "'").split())[:SHOWN_CHARS_MAX]
