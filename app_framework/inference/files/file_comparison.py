"""Compares the files of one table by their rows: what they repeat, what they leave out, and what they misdate."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from datetime import date
from pathlib import Path
from statistics import median

from app_framework._internal.tabular.errors import DatabaseError
from app_framework._internal.tabular.quoting import quote
from app_framework.database.errors import ExpressionError
from app_framework.database.loading.source_comparison import COMPARED_BYTES_MAX, select_as_declared
from app_framework.database.loading.source_rows import add_former_names, count_bytes, read_files
from app_framework.database.model.schema import Table
from app_framework.database.model.source import MissingFileError
from app_framework.files.errors import FileRefusedError, join_names
from app_framework.files.file_names import is_remote
from app_framework.files.reading.file_table import FileReader
from app_framework.inference.column_words import AMOUNTS, has_word
from app_framework.inference.files.file_groups import DataFile, split_sheet
from app_framework.inference.files.file_heads import read_head
from app_framework.inference.files.file_periods import FilePeriods, Timeline, to_date
from app_framework.inference.files.gaps import describe_gaps
from app_framework.inference.files.overlaps import ADD_LEVEL, FileOverlaps
from app_framework.inference.files.partial_files import describe_files_without_amounts, describe_partial_files
from app_framework.inference.model import TableRoles
from app_framework.inference.opened.opened_files import shorten_paths
from app_framework.inference.opened.warning_kinds import ModelWarning
from app_framework.inference.profile import Reader
from app_framework.inference.roles import Use

SUSPECTS_MAX = 20
"""The most files whose dates are tried with day and month exchanged."""
_LABEL = "#file label"


class FileComparison:
    """Checks the files of one table. No row is ever dropped or changed.

    Args:
        table: its declaration.
        roles: the roles of its columns.
        files: its files.
        level: the caption of the level with their names; empty if the cube has none.
        label: the SQL of the file of a row, if that is not the file column.
    """

    def __init__(self, table: Table, roles: TableRoles, files: Sequence[DataFile], level: str, label: str = "") -> None:
        assert table.source is not None
        self._table = table
        self._source = table.source
        self._roles = roles
        self._files = files
        self._file = label or quote(table.source.file_column or _LABEL)
        self._overlaps = FileOverlaps(roles, files, self._file, level)

    def describe(self, reader: Reader, rows: str) -> list[ModelWarning]:
        """Return the warnings about loaded rows that have the file column."""
        periods = FilePeriods(reader, rows, self._file, self._roles)
        spread = dict(self._describe_spread_dates(periods))
        gaps = [*describe_gaps(self._table.name, periods, spread)]
        known = [gap for warning in gaps if warning.kind == "gap" for gap in warning.gaps]
        without_amounts = self._find_files_without_amounts(reader, rows)
        return [
            *gaps,
            *describe_partial_files(self._table.name, periods, spread, known),
            *describe_files_without_amounts(self._table.name, periods, without_amounts),
            *self._describe_empty_files(periods.sizes),
            *self._overlaps.describe(reader, rows, periods, spread),
            *spread.values(),
        ]

    def describe_shared_rows(self, reader: Reader, rows: str) -> list[ModelWarning]:
        """Return only the warnings about equal rows, for a table whose amounts are not added up."""
        return self._overlaps.describe_shared_rows(reader, rows)

    def describe_unlabelled(self, reader: Reader, rows: str) -> list[ModelWarning]:
        """Return the warnings about rows without the file column. Small files are read again, beside the database."""
        try:
            if not self._source.is_remote and count_bytes(self._source.found()) <= COMPARED_BYTES_MAX:
                return self._describe_files()
        except FileRefusedError, MissingFileError, ExpressionError, DatabaseError, OSError:
            pass  # they have changed since the load
        name = self._table.name
        if not (repeated := self._overlaps.count_repeated_rows(reader, rows)):
            return []
        text = f"the table {name} has repeated rows ({repeated:,}), so its files may overlap"
        text += f". To find these files, {ADD_LEVEL}"
        return [ModelWarning("shared-rows", text, (name, repeated), (name,), rows=repeated)]

    def _describe_files(self) -> list[ModelWarning]:
        from app_framework.database.engine.duckdb import MEMORY, Engine  # importing DuckDB takes a tenth of a second

        source = replace(self._source, file_column=self._source.file_column or _LABEL)
        table = replace(self._table, source=source)
        columns = self._roles.profile.columns
        types = add_former_names(
            table, {name: column.type for name, column in columns.items() if column.kind != "other"}
        )
        with (
            closing(Engine(MEMORY)) as engine,
            FileReader(engine) as reader,
            read_files(engine, lambda: reader, table, types, source.found()) as (cursor, select),
        ):
            cursor.execute(f"CREATE TABLE labelled AS FROM {select_as_declared(table, select, cursor)}")
            return self.describe(cursor, "labelled")

    def _find_files_without_amounts(self, reader: Reader, rows: str) -> list[str]:
        """Return the files whose main amounts are all empty, if the other files mostly have them."""
        numbers = self._roles.having(Use.SUM) or self._roles.having(Use.MEAN)
        amounts = [role for role in numbers if has_word(role.column.words, AMOUNTS)] or numbers
        if not amounts:
            return []
        has_amount = " OR ".join(f"{quote(role.column.name)} IS NOT NULL" for role in amounts)
        shares = reader.rows(
            f"SELECT {self._file}, avg(CAST({has_amount} AS INTEGER)) FROM {rows}"  # noqa: S608 - names are quoted
            f" WHERE {self._file} IS NOT NULL GROUP BY 1 ORDER BY 1"
        )
        filled = [float(str(share)) for _, share in shares if share]
        if not filled or median(filled) < 0.5:
            return []
        empty = [str(name) for name, share in shares if not share]
        names = {role.column.name.casefold() for role in amounts}
        # A file that lacks the columns has a warning of its own.
        lacking = {_find_label(file, empty) for file in self._files if file.head and not names & file.head.columns}
        return [name for name in empty if name not in lacking]

    def _describe_empty_files(self, labels: Collection[str]) -> Iterator[ModelWarning]:
        if self._source.where:  # it may leave out files on purpose
            return
        empty = [file.path for file in self._files if not is_remote(file.name) and not _find_label(file, labels)]
        if empty:
            short = shorten_paths(file.path for file in self._files)
            names = [short[path] for path in empty]
            text = (
                f"{join_names(names)} {'has' if len(names) == 1 else 'have'} no rows. If the export failed, repeat it"
            )
            yield ModelWarning("empty-files", text, (*names,), (self._table.name,), files=(*names,))

    def _describe_spread_dates(self, periods: FilePeriods) -> Iterator[tuple[str, ModelWarning]]:
        """Yield the files that cover one period, as the others do, only if day and month are exchanged."""
        for timeline in reversed(periods.dates):  # the warning of the first date stays
            suspects = [
                name
                for name, span in timeline.spans.items()
                if span.last - span.first >= 28
                and all(to_date(day).day <= 12 for day in (span.first, span.middle, span.last))
            ]
            others = [span.high - span.low for name, span in timeline.spans.items() if name not in suspects]
            usual = median(others) if others else math.inf
            long = [name for name in suspects if timeline.spans[name].last - timeline.spans[name].first > usual]
            for name in long[:SUSPECTS_MAX]:
                days = periods.count_days(timeline, [name])
                if any(day.day > 12 for day in days):
                    continue
                exchanged = sorted(date(day.year, day.day, day.month) for day in days)
                length = (exchanged[-1] - exchanged[0]).days
                if (
                    length <= max(usual, 12)
                    and 2 * length < (max(days) - min(days)).days
                    and self._is_ambiguous(name, timeline)
                ):
                    text = (
                        f"{name}: column {timeline.column!r} is read as {min(days)} to {max(days)}, unlike the shorter"
                        f" periods of the other files. With day and month exchanged, it is {exchanged[0]} to"
                        f" {exchanged[-1]}. If that is right, save the file with dates like 2024-12-31"
                    )
                    facts = (name, timeline.column, min(days), max(days))
                    yield name, ModelWarning("spread-dates", text, facts, (self._table.name,), files=(name,))

    def _is_ambiguous(self, label: str, timeline: Timeline) -> bool:
        """Return whether a file writes a date like 3/4/2024. A budget for the first of each month may not."""
        file = next((file for file in self._files if _find_label(file, [label])), self._files[0])
        if file.format == "parquet":
            return False
        settings = self._source.settings.over(self._table.settings)
        path, sheet = split_sheet(file.name)
        head = read_head(path, file.format, replace(settings, sheet=sheet or settings.sheet), with_values=True)
        return head is None or dict(file.renames).get(timeline.column, timeline.column).casefold() in head.numeric_dates


def _find_label(file: DataFile, labels: Collection[str]) -> str:
    """Return the value of the file column for a file, which is an end of its path; an empty text if it has no rows."""
    parts = Path(file.path).as_posix().split("/")
    ends = ("/".join(parts[place:]) for place in range(len(parts)))
    return next((end for end in ends if end in labels), "")
