"""Checks that a CSV file or a sheet has one table and nothing else, so that no row is lost or counted twice."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice, takewhile
from pathlib import Path
from typing import TYPE_CHECKING

from app_framework._internal.tabular.sessions import Session
from app_framework.files.encoding import TextForm
from app_framework.files.errors import FileRefusedError, setting
from app_framework.files.file_doubt import DoubtChoice, DoubtKind, FileDoubt
from app_framework.files.load_warning import LoadWarning
from app_framework.files.parsing.cell_range import CellRange, column_letters
from app_framework.files.parsing.csv_layout import CsvLayout, width
from app_framework.files.parsing.file_records import FileRecords, filled_rows
from app_framework.files.parsing.notation import kind_of
from app_framework.files.parsing.table_edges import TAIL_ROWS, TableEdges, cells_beside, table_above
from app_framework.files.parsing.total_labels import TOTAL_AMONG_WORDS, TOTAL_CELL, label_of
from app_framework.files.parsing.total_rows import HAS_SUM, CsvRecord, FoundTotals, TotalFinder
from app_framework.files.settings import FileSettings

if TYPE_CHECKING:
    from app_framework.files.parsing.spreadsheet import Sheet

SEARCHED_BYTES_MAX = 16 << 20
"""The largest file that is read to its end in Python because of a weak sign, such as a blank line."""
LARGE_FILE_LABELS = ("otal", "OTAL")
"""The texts that are searched in larger files. Each takes about 2 % of the time of a load, and all labels 30 %."""
LABELLED_LINES_MAX = 2_000
"""The most lines with a label that are examined in each megabyte. In more lines, it is a name."""
LAST_ROWS_MAX = 10_000
"""The most rows that `skip-last-rows` leaves out."""
SHOWN_CHARS_MAX = 100
DOUBTS_MAX = 100
"""The most rows of a file that get a doubt each."""


@dataclass(frozen=True, slots=True)
class CheckedTable:
    """The result of the check."""

    layout: CsvLayout  # with the rows that the settings leave out
    doubts: Sequence[FileDoubt]  # about rows
    warnings: Sequence[LoadWarning]  # about the totals that are left out without a setting
    has_totals: bool  # whether totals are left out


def check_table(
    path: Path,
    form: TextForm,
    layout: CsvLayout,
    settings: FileSettings,
    file: str,
    sheet: Sheet | None = None,
    cursor: Session | None = None,
    *,
    is_write: bool = False,
) -> CheckedTable:
    """Check the rows of a file.

    Args:
        path: the file.
        form: its encoding.
        layout: its layout.
        settings: the user's settings for it.
        file: the name for messages.
        sheet: the sheet from which the file was written.
        cursor: searches the middle of a large file for totals. Without it, only the ends are searched.
        is_write: whether a row is only left out if a setting says so.

    Raises:
        FileRefusedError: the file has totals, notes or several tables, and no setting says what becomes of them.
    """
    return _Check(FileRecords(path, form, layout), layout, settings, file, sheet, cursor).run(is_write=is_write)


class _Check:
    def __init__(
        self,
        records: FileRecords,
        layout: CsvLayout,
        settings: FileSettings,
        file: str,
        sheet: Sheet | None,
        cursor: Session | None,
    ) -> None:
        self._records = records
        self._layout = layout
        self._settings = settings
        self._file = file
        self._sheet = sheet
        self._cursor = cursor
        self._doubts: list[FileDoubt] = []
        self._left_out: set[int] = set()
        self._checks_footer = settings.skip_footers or (settings.skip_footers, settings.skip_last_rows) == (None, None)

    def run(self, *, is_write: bool) -> CheckedTable:
        self._check_above()
        edges = self._edges()
        footer = edges.footer if self._checks_footer else 0
        if self._settings.skip_footers:
            footer = footer or self._short_end()
        self._check_beside(footer)
        self._check_headers(edges.headers)
        totals = self._totals(footer)
        inner, last = self._split(totals.certain, footer)
        warnings = []
        if not is_write and self._needs_no_setting(totals, last, footer):
            self._left_out.update(totals.labelled)
            warnings.append(self._describe_left_out(totals.certain))
            inner = last = ()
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
        has_totals = bool(totals.certain or isinstance(self._settings.skip_totals, tuple))
        self._doubt_totals(totals.doubtful)
        layout = replace(self._layout, left_out=frozenset(self._left_out), end=footer)
        return CheckedTable(layout, self._doubts, warnings, has_totals)

    def _needs_no_setting(self, totals: FoundTotals, last: Sequence[CsvRecord], footer: int) -> bool:
        """Return whether all totals are labelled sums, no notes follow them, and no setting says what to do."""
        lines = {total.line for total in totals.certain}
        if not lines or lines != totals.labelled or self._settings.skip_totals is not None:
            return False
        if not last:
            return True
        below = (row for row in self._rows(self._records.all(), footer) if row.line > last[0].line)
        return self._settings.skip_last_rows != 0 and all(row.line in lines for row in below)

    def _describe_left_out(self, totals: Sequence[CsvRecord]) -> LoadWarning:
        reason = f"`{_shown(totals[0])}` is a total of other rows, and is left out"
        if len(totals) > 1:
            reason += f", like {len(totals) - 1:,} more"
        advice = "Set `skip-totals: true` to confirm this, or `skip-totals: false` to keep such rows"
        text = str(self._problem(totals[0].line, reason, advice))
        return LoadWarning("skipped", text, (self._file, _shown(totals[0]), str(len(totals))))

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
        choices = (
            DoubtChoice("read this table", {"skip-rows": above.index(rows[0]), **_skip(below + layout.last_rows)}),
            DoubtChoice("read the one below it", {"skip-rows": layout.titles}),
        )
        doubt = self._doubt("upper-table", rows[0], "may begin another table", choices)
        if width(rows[0].cells) > 2:
            raise doubt.to_error()
        self._doubts.append(doubt)  # pairs of names and values often describe the table below them, so it can be loaded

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
            if totals.certain or formulas or has_label or finder.has_large_end() or self._may_have_total(finder):
                totals = finder.find(self._rows(records.all(), footer), formulas)
            else:
                totals = FoundTotals()
        if sheet is None or not sheet.totals:
            return totals
        declared = {row.line: row for row in self._rows(records.all(), footer) if row.line in sheet.totals}
        certain = declared | {total.line: total for total in totals.certain}
        doubtful = [doubt for doubt in totals.doubtful if doubt[0].line not in certain]
        return FoundTotals(sorted(certain.values()), doubtful, totals.labelled)

    def _may_have_total(self, finder: TotalFinder) -> bool:
        """Return whether a label is worth reading all rows. The engine finds it much faster than Python reads them."""
        records = self._records
        is_large = records.size > SEARCHED_BYTES_MAX
        if self._cursor is None or (is_large and not records.contains(*LARGE_FILE_LABELS)):
            return False
        for piece in records.read_body():
            if is_large and not any(label in piece for label in LARGE_FILE_LABELS):
                continue
            if not self._cursor.rows("SELECT regexp_matches(?, ?)", [piece, TOTAL_AMONG_WORDS])[0][0]:
                continue
            if not is_large and self._cursor.rows("SELECT regexp_matches(?, ?)", [piece, TOTAL_CELL])[0][0]:
                return True
            found = self._cursor.rows(
                "SELECT line FROM unnest(string_split(replace(?, chr(13), chr(10)), chr(10))) AS lines(line)"
                " WHERE regexp_matches(line, ?) LIMIT ?",
                [piece, TOTAL_AMONG_WORDS, LABELLED_LINES_MAX],
            )
            if finder.has_large_total(records.parse_lines(str(line) for (line,) in found)):
                return True
        return False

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

    def _doubt_totals(self, doubtful: Sequence[tuple[CsvRecord, str]]) -> None:
        """Add the doubts about rows that may be totals, each with a setting that leaves out no ordinary row."""
        if not doubtful:
            return
        suspects = {record.line for record, _ in doubtful} | self._left_out
        labels = {cell.strip() for record, _ in doubtful for cell in record.cells if kind_of(cell) == "text"}
        last_line = 0
        for row in self._records.all():
            last_line = row.line if width(row.cells) else last_line
            if row.line not in suspects:
                labels.difference_update(map(str.strip, row.cells))
        known = self._settings.skip_totals if isinstance(self._settings.skip_totals, tuple) else ()
        for record, reason in doubtful[:DOUBTS_MAX]:
            is_last = record.line == last_line
            if is_last and self._settings.skip_last_rows == 0:
                continue
            own = [cell.strip() for cell in record.cells if cell.strip() in labels]
            choices = [DoubtChoice("keep it", {"skip-totals": False})]
            if own:
                label = max(own, key=lambda text: bool(label_of(text)))
                choices.insert(0, DoubtChoice("leave it out", {"skip-totals": [*known, label]}))
            elif is_last:
                choices.insert(0, DoubtChoice("leave it out", _skip(self._layout.last_rows + 1)))
            doubt = self._doubt("unlabelled-sum" if reason == HAS_SUM else "total-row", record, reason, choices)
            self._doubts.append(doubt if len(choices) > 1 else replace(doubt, advice="Remove it if it is a total"))

    def _doubt(self, kind: DoubtKind, record: CsvRecord, reason: str, choices: Sequence[DoubtChoice]) -> FileDoubt:
        place = self._problem(record.line, "", "")
        return FileDoubt(kind, f"`{_shown(record)}` {reason}", tuple(choices), file=place.file, line=place.line)

    def _problem(self, line: int, reason: str, advice: str) -> FileRefusedError:
        if self._sheet is not None:
            place = f"{self._file}, row {self._sheet.row_at(line) + 1:,}".removeprefix(", ")
            return FileRefusedError(reason, file=place, advice=advice)
        return FileRefusedError(reason, file=self._file, line=line, advice=advice)


def _skip(count: int) -> dict[str, object]:
    """Return the setting that leaves out the last rows."""
    return {"skip-last-rows": count} if count <= LAST_ROWS_MAX else {"skip-footers": True}


def _suggest_skipping(count: int) -> str:
    return setting(*_skip(count).popitem())


def _shown(record: CsvRecord) -> str:
    return " ".join(", ".join(record.cells[: width(record.cells)]).replace("`", "'").split())[:SHOWN_CHARS_MAX]
