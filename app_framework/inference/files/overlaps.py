"""Finds the files of a table that have the same rows, or rows of the same period. No row is ever dropped."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace

from app_framework.database.errors import DatabaseError, ExpressionError
from app_framework.database.files.errors import FileRefusedError, join_names
from app_framework.database.files.formats import FORMATS
from app_framework.database.loading.source_comparison import COMPARED_BYTES_MAX, select_as_declared
from app_framework.database.loading.source_rows import add_former_names, count_bytes, read_files
from app_framework.database.model.quoting import literal, quote
from app_framework.database.model.schema import Table
from app_framework.database.model.source import MissingFileError
from app_framework.database.reading.file_table import FileReader
from app_framework.inference.files.file_groups import DataFile, columns_of, remove_periods, remove_suffixes
from app_framework.inference.model import TableRoles
from app_framework.inference.profile import Reader
from app_framework.inference.roles import Use

SETS_MAX = 5
"""The most sets of files with shared rows that get a warning each."""
SETS_READ_MAX = 10_000
OPEN_END_YEAR = 2099
"""The year from which a date such as 9999-12-31 means that something has not ended."""

_PERIOD_PARTS = ("year", "quarter", "month", "week", "day")
_VERSION = re.compile(r"(?<![^\W\d_])v\d+(?:\.\d+)*")
_DATE_OR_COPY = re.compile(r"(?:19|20)\d\d[-_./]?\d\d(?:[-_./]?\d\d)?|\(\d+\)")
_LABEL = "#file label"
_ADD_LEVEL = "give the source `file-column: file` and the cube a level for that column"


@dataclass(frozen=True, slots=True)
class _SharedRows:
    files: tuple[str, ...]
    count: int  # the rows that each of them has


class FileOverlaps:
    """Compares the files of one table.

    Args:
        table: its declaration.
        roles: the roles of its columns.
        files: its files.
        level: the caption of the level with their names; empty if the cube has none.
    """

    def __init__(self, table: Table, roles: TableRoles, files: Sequence[DataFile], level: str) -> None:
        assert table.source is not None
        self._table = table
        self._source = table.source
        self._roles = roles
        self._is_series = len({(file.series, _name_series(file.name)) for file in files}) == 1
        self._level = level
        self._file = quote(table.source.file_column or _LABEL)
        export_dates = _list_export_dates(roles, len(files))
        compared = [name for name in roles.profile.columns if name not in export_dates]
        self._values = ", ".join(map(quote, _list_shared_columns(compared, files)))

    def describe(self, reader: Reader, rows: str) -> list[str]:
        """Return the warnings about loaded rows that have the file column."""
        shared = self._find_shared_rows(reader, rows)
        return [*self._describe_shared(shared), *self._describe_periods(reader, rows, shared)]

    def describe_shared_rows(self, reader: Reader, rows: str) -> list[str]:
        """Return only the warnings about equal rows, for a table whose amounts are not added up."""
        return list(self._describe_shared(self._find_shared_rows(reader, rows)))

    def describe_unlabelled(self, reader: Reader, rows: str) -> list[str]:
        """Return the same for rows without that column. If there is a doubt, the files are read beside the database."""
        ((repeated,),) = reader.rows(f"SELECT count(*) - count(DISTINCT hash({self._values})) FROM {rows}")
        if not repeated and self._is_series:
            return []
        try:
            if not self._source.is_remote and count_bytes(self._source.found()) <= COMPARED_BYTES_MAX:
                return self._describe_files()
        except (FileRefusedError, MissingFileError, ExpressionError, DatabaseError, OSError):
            pass  # they have changed since the load
        if not repeated:
            return []
        text = f"the table {self._table.name} has repeated rows ({repeated:,}), so its files may overlap"
        return [f"{text}. To find these files, {_ADD_LEVEL}"]

    def _describe_files(self) -> list[str]:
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

    def _find_shared_rows(self, reader: Reader, rows: str) -> list[_SharedRows]:
        """Return the sets of files with equal rows, the largest first. Equal rows within one file are legitimate."""
        file = self._file
        digest = f"hash({self._values})"
        # Only the rows whose digests are in several files have to be held in memory.
        suspects = f"SELECT {digest} FROM {rows} GROUP BY 1 HAVING min(hash({file})) <> max(hash({file}))"
        counted = (
            f"SELECT row({self._values}), {file}, count(*) FROM {rows}"
            f" WHERE {file} IS NOT NULL AND {digest} IN ({suspects}) GROUP BY 1, 2"
        )
        sets = (
            "SELECT array_to_string(list_sort(list(file)), chr(0)) AS files, min(copies) AS copies"
            f" FROM ({counted}) AS counted(content, file, copies) GROUP BY content HAVING count(*) > 1"
        )
        found = reader.rows(
            f"SELECT files, sum(copies) FROM ({sets}) GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT {SETS_READ_MAX}"
        )
        return [_SharedRows(tuple(str(files).split("\0")), int(str(count))) for files, count in found]

    def _describe_shared(self, shared: Sequence[_SharedRows]) -> Iterator[str]:
        filtering = f", or filter it out by the level {self._level}" if self._level else ""
        advice = f"If one file replaces another, move the old one away{filtering}"
        advice += ". If exports overlap, delete these rows from all files but one"
        if not self._list_dates():
            advice += ". If they recur in each period, as a rent does, the total is right"
        for rows in shared[:SETS_MAX]:
            subject = "1 row, which is" if rows.count == 1 else f"{rows.count:,} rows, which are"
            times = "twice" if len(rows.files) == 2 else f"{len(rows.files):,} times"
            yield f"{_list_files(rows.files)} share {subject} counted {times}. {advice}"
        if others := shared[SETS_MAX:]:
            files = sorted({file for rows in others for file in rows.files})
            bound = "at least " if len(shared) == SETS_READ_MAX else ""
            count = sum(rows.count for rows in others)
            yield f"further rows ({bound}{count:,}) are in more than one of {_list_files(files)}. {advice}"

    def _describe_periods(self, reader: Reader, rows: str, shared: Sequence[_SharedRows]) -> Iterator[str]:
        """Yield a warning about the files that have rows of the same period, unless a series is meant to."""
        dates = self._list_dates()
        parts = [quote(role.column.name) for role in self._roles.having(Use.PART) if role.part in _PERIOD_PARTS]
        periods = [*dates, *parts]
        if not dates and (self._is_series or not (parts or self._roles.having(Use.SUM))):
            return
        spans, count = self._select_spans(reader, rows, periods, shared)

        def find(condition: str) -> list[str]:
            pairs = f'"#spans" a JOIN "#spans" b ON a.original <> b.original AND {condition}'
            order = "count(*) DESC, 1"  # a budget for twelve monthly files is named first
            found = reader.rows(f'WITH "#spans" AS ({spans}) SELECT a.name FROM {pairs} GROUP BY 1 ORDER BY {order}')
            return [str(name) for (name,) in found]

        names: list[str] = []
        if not self._is_series:
            # Due dates reach into the next month, and times of exports never overlap, so no single date decides.
            touching = (f"coalesce(a.low{n} <= b.high{n} AND b.low{n} <= a.high{n}, true)" for n in range(len(periods)))
            overlapping = [" AND ".join(["true", *touching]), *(_share_half(n, "least") for n in range(len(dates)))]
            names = find(f"a.series <> b.series AND ({' OR '.join(overlapping)})")
        if dates:
            twins = find(
                f"a.series = b.series AND ({' OR '.join(_share_half(n, 'greatest') for n in range(len(dates)))})"
            )
            # Numbered stores all have the same period. Among numbered downloads, a repeated one is the exception.
            if len(twins) < count and len(twins) <= max(2, count // 2):
                names = [*dict.fromkeys([*names, *twins])]
            elif len({tuple(_DATE_OR_COPY.findall(name)) for name in twins}) == len(twins):
                # Dated exports are no stores. They repeat a period unless some date that varies in them moves on.
                same = (f"(a.low{n} = a.high{n} OR {_share_half(n, 'greatest')})" for n in range(len(dates)))
                repeated = find(f"a.series = b.series AND {' AND '.join(same)}")
                names = [*dict.fromkeys([*names, *(name for name in repeated if name in twins)])]
        if names:
            cause = "although their periods overlap" if periods else "because they have the same columns"
            hint = f"group or filter by the level {self._level}" if self._level else _ADD_LEVEL
            yield f"{_list_files(names)} are added up, {cause}. To tell them apart, {hint}"

    def _select_spans(
        self, reader: Reader, rows: str, periods: Sequence[str], shared: Sequence[_SharedRows]
    ) -> tuple[str, int]:
        """Return a query for the series and the first and last periods of each file, and the number of files."""
        file = self._file
        counts = reader.rows(f"SELECT {file}, count(*) FROM {rows} WHERE {file} IS NOT NULL GROUP BY 1 ORDER BY 1")
        sizes = {str(name): int(str(count)) for name, count in counts}
        # The warning about their shared rows says more about a copy and its original.
        copies = [set(own.files) for own in shared[:SETS_MAX] if 2 * own.count > min(map(sizes.__getitem__, own.files))]
        series = [_name_series(name) for name in sizes]
        originals = [next((min(files) for files in copies if name in files), name) for name in sizes]
        names = f"SELECT {_unnest(sizes)} AS name, {_unnest(series)} AS series, {_unnest(originals)} AS original"
        ends = "".join(f", min({sql}) AS low{place}, max({sql}) AS high{place}" for place, sql in enumerate(periods))
        return f"FROM (SELECT {file} AS name{ends} FROM {rows} GROUP BY 1) JOIN ({names}) USING (name)", len(sizes)

    def _list_dates(self) -> list[str]:
        """Return the SQL of the dates of a row in seconds, without those that end ten years early, as birthdays do."""
        dates = [role for role in self._roles.having(Use.DATE) if str(role.column.high)[:4].isdecimal()]
        years = [int(str(role.column.high)[:4]) for role in dates]
        latest = max((year for year in years if year < OPEN_END_YEAR), default=0)
        recent = (role for role, year in zip(dates, years, strict=True) if year > latest - 10)
        return [f"try(epoch({self._roles.write_date(role, quote(role.column.name))}))" for role in recent]


def _share_half(place: int, choose: str) -> str:
    """Return the SQL condition that two files share more than half of the `least` or `greatest` of their spans."""
    shared = f"least(a.high{place}, b.high{place}) - greatest(a.low{place}, b.low{place})"
    span = f"{choose}(a.high{place} - a.low{place}, b.high{place} - b.low{place})"
    return f"(a.low{place} + b.low{place} IS NOT NULL AND 2 * ({shared}) > {span})"


def _name_series(file: str) -> str:
    """Return what the names of a series have in common. Versions of one file, such as `plan_v2.csv`, are no series."""
    name = remove_suffixes(file)
    return " ".join([remove_periods(name), *_VERSION.findall(name)])


def _list_export_dates(roles: TableRoles, file_count: int) -> list[str]:
    """Return the dates with at most one value for each file, such as the time of its export, if rows have their own."""
    dates = [role.column for role in roles.having(Use.DATE)]
    of_files = [column.name for column in dates if column.distinct <= file_count]
    return of_files if len(of_files) < len(dates) else []


def _list_shared_columns(columns: Collection[str], files: Sequence[DataFile]) -> list[str]:
    """Return the columns by which rows are compared: not those that files lack, nor an index without a name."""
    heads = [file.head.columns for file in files if file.head]
    known = columns_of(files)
    ignored = known - known.intersection(*heads)
    if heads and not FORMATS[files[0].format].objects:
        ignored |= {"column0"} - known
    return [name for name in columns if name.casefold() not in ignored] or [*columns]


def _list_files(names: Sequence[str]) -> str:
    return " and ".join(names) if len(names) == 2 else join_names(names)


def _unnest(texts: Collection[str]) -> str:
    return f"unnest(CAST([{', '.join(map(literal, texts))}] AS VARCHAR[]))"
