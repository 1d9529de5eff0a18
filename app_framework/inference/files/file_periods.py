"""The time that each file of a table covers. Most of its rows decide, so that a late posting does not."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from typing import Self

from app_framework._internal.tabular.quoting import literal, quote
from app_framework.inference.event_dates import find_years
from app_framework.inference.files.file_groups import remove_periods, remove_suffixes
from app_framework.inference.model import TableRoles
from app_framework.inference.profile import Reader
from app_framework.inference.roles import SPREADSHEET_DATE, ColumnRole, Use

OPEN_END_YEAR = 2099
"""The year from which a date such as 9999-12-31 means that something has not ended."""
DAY_S = 86_400
EPOCH = date(1970, 1, 1).toordinal()
DATE_OR_COPY = re.compile(r"(?:19|20)\d\d[-_./]?\d\d(?:[-_./]?\d\d)?|\(\d+\)")
COPY = re.compile(r"\(\d+\)|(?<![^\W\d_])(?:copy|corrected|final|fixed|revised|updated)(?![^\W\d_])")
"""The marks in the name of a second export of the same data."""

_PERIOD_PARTS = ("year", "quarter", "month", "week", "day")
VERSION = re.compile(r"(?<![^\W\d_])v\d+(?:\.\d+)*")
_MONTH = re.compile(
    r"jan(uary)?|feb(ruary)?|mar(ch)?|apr(il)?|may|june?|july?|aug(ust)?|sep(t|tember)?|oct(ober)?|(nov|dec)(ember)?"
)
_SHARES = [0, 0.02, 0.25, 0.5, 0.75, 0.98, 1]
_REACH = 0.55
"""The length of a file's outer quarters of rows, as a share of that of its middle half. Evenly spread rows have 0.5."""


@dataclass(frozen=True, slots=True)
class Span:
    """The values of one file in a column of times: days since 1970 with their fractions, or the parts of dates."""

    first: float
    low: float  # the first without stray rows
    early: float  # a quarter of the rows is before it
    middle: float
    late: float  # a quarter of the rows is after it
    high: float  # the last without stray rows
    last: float

    @classmethod
    def of(cls, quantiles: Sequence[float]) -> Self:
        """Return the span with the values at `_SHARES`."""
        first, low, early, middle, late, high, last = quantiles
        reach = _REACH * (late - early)
        return cls(first, max(low, early - reach), early, middle, late, min(high, late + reach), last)


@dataclass(frozen=True, slots=True)
class Timeline:
    """A column of times, with the span of each file that has values in it."""

    column: str
    sql: str
    spans: Mapping[str, Span]

    @property
    def varies_in_files(self) -> bool:
        """Whether rows have their own times, unlike the time of an export."""
        return any(span.first < span.last for span in self.spans.values())


class FilePeriods:
    """The times of the files of one table.

    Args:
        reader: a cursor.
        rows: the SQL of the table.
        file: the SQL of the file of a row.
        roles: the roles of its columns.

    Attributes:
        sizes: the number of rows of each file that has any.
        dates: the dates of a row, without those that end ten years early, as birthdays do.
        parts: the columns such as year and month.
        calendar: the dates, or else the one that these columns make.
    """

    def __init__(self, reader: Reader, rows: str, file: str, roles: TableRoles) -> None:
        self._reader = reader
        self._rows = rows
        self._file = file
        dates = write_dates(roles)
        parts = {
            role.column.name: quote(role.column.name) for role in roles.having(Use.PART) if role.part in _PERIOD_PARTS
        }
        composed = {} if dates else _compose_date(roles)
        columns = [*dates.items(), *parts.items(), *composed.items()]
        quantiles = "".join(f", quantile_disc(CAST({sql} AS DOUBLE), {_SHARES})" for _, sql in columns)
        found = reader.rows(
            f"SELECT {file}, count(*){quantiles} FROM {rows} WHERE {file} IS NOT NULL GROUP BY 1 ORDER BY 1"
        )
        self.sizes = {str(row[0]): int(str(row[1])) for row in found}
        timelines = [
            Timeline(name, sql, {str(row[0]): Span.of(own) for row in found if isinstance(own := row[place], list)})
            for place, (name, sql) in enumerate(columns, 2)
        ]
        self.dates = timelines[: len(dates)]
        self.parts = timelines[len(dates) : len(dates) + len(parts)]
        self.calendar = self.dates or timelines[len(dates) + len(parts) :]

    def count_days(self, timeline: Timeline, files: Collection[str]) -> dict[date, int]:
        """Return the number of rows that some files have together on each day."""
        chosen = f"{self._file} IN ({', '.join(map(literal, files))}) AND {timeline.sql} IS NOT NULL"
        found = self._reader.rows(
            f"SELECT floor({timeline.sql}), count(*) FROM {self._rows} WHERE {chosen} GROUP BY ALL"
        )
        return {to_date(float(str(day))): int(str(count)) for day, count in found}

    def count_days_by_file(self, timeline: Timeline) -> dict[str, dict[date, int]]:
        """Return the number of rows that each file has on each day."""
        known = f"{self._file} IS NOT NULL AND {timeline.sql} IS NOT NULL"
        found = self._reader.rows(
            f"SELECT {self._file}, floor({timeline.sql}), count(*) FROM {self._rows} WHERE {known} GROUP BY 1, 2"
        )
        counts: dict[str, dict[date, int]] = {name: {} for name in self.sizes}
        for name, day, count in found:
            counts[str(name)][to_date(float(str(day)))] = int(str(count))
        return counts


def write_dates(roles: TableRoles) -> dict[str, str]:
    """Return the SQL of the dates of a row in days, by column. Those that end ten years early are left out."""
    dates = [role for role in roles.roles.values() if role.role is Use.DATE or role.reason == SPREADSHEET_DATE]
    years = {role.column.name: find_years(role)[1] for role in dates}
    latest = max((year for year in years.values() if year < OPEN_END_YEAR), default=0)
    recent = (role for role in dates if years[role.column.name] > latest - 10)
    return {role.column.name: _write_days(roles.write_date(role, quote(role.column.name))) for role in recent}


def _compose_date(roles: TableRoles) -> dict[str, str]:
    parts = {role.part: role.column.name for role in reversed(roles.having(Use.PART))}
    if "year" not in parts:
        return {}
    numbers = {part: f"CAST({quote(name)} AS BIGINT)" for part, name in parts.items()}
    if "month" not in parts and (names := next(filter(_has_month_names, roles.having(Use.LEVEL)), None)):
        numbers["month"] = f"month(try_strptime(left(trim({quote(names.column.name)}), 3), '%b'))"
    month = numbers.get("month", f"3 * {numbers['quarter']} - 2" if "quarter" in parts else "1")
    day = numbers.get("day", "1") if "month" in parts else "1"
    return {parts["year"]: _write_days(f"make_date({numbers['year']}, {month}, {day})")}


def _has_month_names(role: ColumnRole) -> bool:
    column = role.column
    ends = (str(end).strip().casefold() for end in (column.low, column.high))
    return column.type.family == "text" and column.distinct <= 24 and all(map(_MONTH.fullmatch, ends))


def _write_days(time: str) -> str:
    """Return the SQL of a time in days. Those at the ends of the calendar are placeholders, and count as missing."""
    days = f"try(epoch({time})) / {DAY_S}"
    first, last = (date(year, 1, 1).toordinal() - EPOCH for year in (2, 9998))
    return f"CASE WHEN {days} BETWEEN {first} AND {last} THEN {days} END"


def to_date(days: float) -> date:
    """Return the day of a value of a span."""
    return date.fromordinal(EPOCH + int(days // 1))


def name_file_series(file: str) -> str:
    """Return what the names of a series have in common. Versions of one file, such as `plan_v2.csv`, are no series."""
    name = remove_suffixes(file)
    return " ".join([remove_periods(name), *VERSION.findall(name)])
