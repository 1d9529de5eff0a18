"""Profiles of loaded tables: what the values of each column have in common."""

# ruff: noqa: S608 - names are quoted, texts are literals

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Literal, Protocol

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import literal, quote
from app_framework._internal.tabular.rows import Row
from app_framework.database.model.schema import TableSchema
from app_framework.inference.column_words import CODES, PERIODS, TOTALS, has_word, split_name

Kind = Literal["integer", "decimal", "text", "flag", "date", "time", "other"]
Grain = Literal["year", "month", "day", "hour"]

SAMPLE_ROWS = 20_000
"""The number of rows for everything that needs no exact result."""
COUNTED_ROWS_MAX = 50_000
"""The most rows whose different values are counted exactly. Beyond it, they are estimated."""
COLUMNS_AT_ONCE = 25
"""The most columns in one query. Its memory grows faster than their number."""
NUMBERS_MIN = 0.8
"""The share of numbers from which another text in a column may be an error."""
DATE_FORMATS = ("%Y-%m-%d", "%b %d %Y", "%d.%m.%Y", "%Y/%m/%d", "%m/%d/%Y", "%d/%m/%Y", "%d %b %Y", "%Y-%m")
"""The formats of dates that are stored as text. The first one that fits all values is used."""

_KINDS: Mapping[str, Kind] = {
    "integer": "integer", "decimal": "decimal", "float": "decimal", "text": "text", "boolean": "flag", "date": "date",
    "timestamp": "date", "zoned": "date", "time": "time",
}  # fmt: skip


class Reader(Protocol):
    """A cursor of the database."""

    def rows(self, sql: str, parameters: Sequence[object] = (), rows_max: int | None = None) -> list[Row]:
        """Return the rows of a query."""


@dataclass(frozen=True, slots=True)
class ColumnProfile:
    """The values of one column."""

    name: str
    type: DataType
    kind: Kind
    label: str  # its name without a prefix that all columns share
    rows: int  # the number of rows of its table
    filled: int  # the number of values that are not missing
    distinct: int  # the number of different values; an estimate for long tables
    # The smallest and the largest value: of a number as a float, otherwise as text. None without values.
    low: float | str | None = None
    high: float | str | None = None
    # Of numbers, from a sample.
    quantiles: tuple[float, float, float] = (0.0, 0.0, 0.0)  # at 5, 50 and 95 percent
    zeros: float = 0.0  # the share of zeros
    digits: int = 0  # the most digits behind the decimal point that are needed, 4 for more than three
    is_clock: bool = False  # whether the last two digits could be minutes
    # Of texts, from a sample.
    length: float = 0.0  # the mean length
    spaces: float = 0.0  # the mean number of spaces
    odd_text: str = ""  # a text that is no number, if nearly all others are numbers
    # Of dates.
    grain: Grain = "day"  # the finest part that differs
    date_format: str = ""  # the format if the dates are texts
    retains_months: bool = False  # whether views may use the level of months that it had while it spanned two years

    @property
    def words(self) -> tuple[str, ...]:
        """The words of its name, without a prefix that all columns share."""
        return split_name(self.label)

    @property
    def is_unique(self) -> bool:
        """Return whether every row has a value of its own."""
        return self.distinct == self.rows == self.filled

    @property
    def is_number(self) -> bool:
        """Return whether the values are numbers."""
        return self.kind in ("integer", "decimal")

    @property
    def range(self) -> tuple[float, float]:
        """The smallest and the largest number."""
        return (self.low, self.high) if isinstance(self.low, float) and isinstance(self.high, float) else (0.0, 0.0)


@dataclass(frozen=True, slots=True)
class TableProfile:
    """A table with the profiles of its columns, in their order."""

    name: str
    rows: int
    columns: Mapping[str, ColumnProfile]


def sample(table: str, rows: int) -> str:
    """Return the SQL of about SAMPLE_ROWS rows of a table, always the same ones."""
    step = rows // SAMPLE_ROWS
    return f"(FROM {quote(table)} WHERE hash(rowid) % {step} = 0)" if step > 1 else quote(table)


def profile_table(reader: Reader, schema: TableSchema, *, detects_dates: bool = True) -> TableProfile:
    """Read all rows of a table once, and a sample of them for details. Texts and numbers may turn out to be dates."""
    rows = int(str(reader.rows(f"SELECT count(*) FROM {quote(schema.name)}")[0][0]))
    labels = _strip_shared_prefix(list(schema.columns))
    columns = {
        name: ColumnProfile(name, column.type, _KINDS.get(column.type.family, "other"), labels[name], rows, 0, 0)
        for name, column in schema.columns.items()
    }
    plain = [column for column in columns.values() if column.kind != "other"]
    if rows and plain:
        for first in range(0, len(plain), COLUMNS_AT_ONCE):
            counted = _add_counts(reader, schema.name, plain[first : first + COLUMNS_AT_ONCE])
            for column in _add_details(reader, schema.name, counted):
                columns[column.name] = _detect_date(reader, schema.name, column) if detects_dates else column
    return TableProfile(schema.name, rows, columns)


def _strip_shared_prefix(names: Sequence[str]) -> Mapping[str, str]:
    """Return each name without its first word if all share it, such as `l_` in `l_quantity` and `l_tax`."""
    words = [split_name(name) for name in names]
    prefix = words[0][0] if len(words) > 2 and all(len(word) > 1 and word[0] == words[0][0] for word in words) else ""
    if not prefix:
        return {name: name for name in names}
    first = re.compile(rf"[\W_]*{re.escape(prefix)}[\W_]*", re.IGNORECASE)
    return {name: first.sub("", name, count=1) or name for name in names}


def _add_counts(reader: Reader, table: str, columns: Sequence[ColumnProfile]) -> list[ColumnProfile]:
    """Return the columns with the number of their values and different values, and with the outermost ones."""
    rows = columns[0].rows
    aggregates: list[str] = []
    for column in columns:
        name = quote(column.name)
        kind = "DOUBLE" if column.is_number else "VARCHAR"
        distinct = f"count(DISTINCT {name})" if rows <= COUNTED_ROWS_MAX else f"approx_count_distinct({name})"
        aggregates += [f"count({name})", distinct, f"CAST(min({name}) AS {kind})", f"CAST(max({name}) AS {kind})"]
    found = reader.rows(f"SELECT {', '.join(aggregates)} FROM {quote(table)}")[0]
    counted = []
    for place, column in enumerate(columns):
        filled, different, low, high = found[4 * place : 4 * place + 4]
        counted.append(
            replace(column, filled=int(str(filled)), distinct=int(str(different)), low=_bound(low), high=_bound(high))
        )
    # An estimate cannot tell whether values are unique.
    if unclear := [column for column in counted if rows > COUNTED_ROWS_MAX and column.distinct > 0.8 * column.filled]:
        exact = ", ".join(f"count(DISTINCT {quote(column.name)})" for column in unclear)
        numbers = reader.rows(f"SELECT {exact} FROM {quote(table)}")[0]
        known = {column.name: int(str(number)) for column, number in zip(unclear, numbers, strict=True)}
        counted = [replace(column, distinct=known.get(column.name, column.distinct)) for column in counted]
    return counted


def _bound(value: object) -> float | str | None:
    return value if isinstance(value, float | None) else str(value)


def _add_details(reader: Reader, table: str, columns: Sequence[ColumnProfile]) -> Iterator[ColumnProfile]:
    """Yield the columns with what a sample shows of their values."""
    aggregates = {column.name: _write_details(column) for column in columns if column.filled}
    queries = [sql for details in aggregates.values() for sql in details]
    found = iter(reader.rows(f"SELECT {', '.join(queries) or 'NULL'} FROM {sample(table, columns[0].rows)}")[0])
    for column in columns:
        results = [next(found) for _ in aggregates.get(column.name, ())]
        if not results:
            yield column
        elif column.is_number:
            yield _number(column, results)
        elif column.kind == "date":
            grains: tuple[Grain, ...] = ("year", "month", "day")
            yield replace(column, grain=next((g for g, fits in zip(grains, results, strict=True) if fits), "hour"))
        else:
            length, spaces, numbers = (float(str(result)) for result in results[:3])
            odd = str(results[3]) if NUMBERS_MIN < numbers < 1 else ""
            yield replace(column, length=length, spaces=spaces, odd_text=odd)


def _write_details(column: ColumnProfile) -> list[str]:
    """Return the SQL of the details of a column."""
    name = quote(column.name)
    if column.is_number:
        number = f"CAST({name} AS DOUBLE)"
        digits = " ".join(f"WHEN bool_and(abs(round({number}, {d}) - {number}) < 1e-9) THEN {d}" for d in range(4))
        is_whole = column.type.family == "integer"
        finite = number if is_whole else f"CASE WHEN isfinite({number}) THEN {number} END"
        return [
            f"quantile_disc({finite}, [0.05, 0.5, 0.95])",
            f"avg(CAST({name} = 0 AS INTEGER))",
            "0" if is_whole else f"CASE {digits} ELSE 4 END",
            f"bool_and({number} % 100 < 60)" if "time" in column.words else "false",
        ]
    if column.kind == "date":
        day = f"CAST({name} AS DATE)"
        return [
            f"bool_and({name} = date_trunc('year', {day}))",
            f"bool_and({name} = date_trunc('month', {day}))",
            f"bool_and({name} = {day})",
        ]
    if column.kind == "text":
        text = f"CAST({name} AS VARCHAR)"
        spaces = f"avg(length({text}) - length(replace({text}, ' ', '')))"
        is_number = f"TRY_CAST({text} AS DOUBLE) IS NOT NULL"
        numbers = f"coalesce(avg(CAST({is_number} AS INTEGER)) FILTER ({name} IS NOT NULL), 0)"
        return [f"avg(length({text}))", spaces, numbers, f"any_value({text}) FILTER (NOT {is_number})"]
    return []


def _number(column: ColumnProfile, results: Sequence[object]) -> ColumnProfile:
    quantiles, zeros, digits, is_clock = results
    low, middle, high = quantiles if isinstance(quantiles, list) else (0.0, 0.0, 0.0)
    whole = column.kind == "decimal" and digits == 0 and column.type.family == "float"
    return replace(
        column,
        kind="integer" if whole else column.kind,  # 3.0 beside missing values
        quantiles=(float(low), float(middle), float(high)),
        zeros=float(str(zeros or 0)),
        digits=int(str(digits)),
        is_clock=bool(is_clock),
    )


def _detect_date(reader: Reader, table: str, column: ColumnProfile) -> ColumnProfile:
    if column.filled and column.is_number:
        return _detect_number_date(reader, table, column)
    if column.filled and column.kind == "text":
        return _detect_text_date(reader, table, column)
    return column


def _detect_text_date(reader: Reader, table: str, column: ColumnProfile) -> ColumnProfile:
    """Return a column of texts as one of dates if all of its values are dates in one format only."""
    formats = [form for form in DATE_FORMATS if _is_date(column.low, form) and _is_date(column.high, form)]
    return _convert_to_date(reader, table, column, f"CAST({quote(column.name)} AS VARCHAR)", formats)


def _detect_number_date(reader: Reader, table: str, column: ColumnProfile) -> ColumnProfile:
    """Return a column of numbers such as 20240105 as one of dates. Months such as 202401 need a name that says so."""
    low, high = column.range
    is_named = has_word(column.words, PERIODS)
    if column.kind != "integer" or not (
        is_named or (column.distinct > 4 and not has_word(column.words, CODES | TOTALS))
    ):
        return column
    is_day = 1900_01_01 <= low <= high <= 2100_12_31
    is_month = is_named and 1900_01 <= low <= high <= 2100_12
    text = f"CAST(TRY_CAST({quote(column.name)} AS BIGINT) AS VARCHAR)"
    return _convert_to_date(reader, table, column, text, ["%Y%m%d"] * is_day + ["%Y%m"] * is_month)


def _convert_to_date(
    reader: Reader, table: str, column: ColumnProfile, text: str, formats: Sequence[str]
) -> ColumnProfile:
    """Return a column as one of dates if exactly one of the formats fits all of its texts."""
    if not formats:
        return column
    dates = [f"CAST(try_strptime({text}, {literal(form)}) AS DATE)" for form in formats]
    aggregates = (f"count({date}), CAST(min({date}) AS VARCHAR), CAST(max({date}) AS VARCHAR)" for date in dates)
    found = reader.rows(f"SELECT {', '.join(aggregates)} FROM {quote(table)}")[0]
    fitting = [place for place in range(len(formats)) if found[3 * place] == column.filled]
    if len(fitting) != 1:
        return column  # 01/02/2024 may be in January or in February
    form = formats[fitting[0]]
    low, high = found[3 * fitting[0] + 1 : 3 * fitting[0] + 3]
    grain: Grain = "month" if "%d" not in form else "day"
    return replace(column, kind="date", date_format=form, grain=grain, low=_bound(low), high=_bound(high))


def _is_date(value: object, form: str) -> bool:
    try:
        datetime.strptime(str(value), form)  # noqa: DTZ007 - only the format counts
    except ValueError:
        return False
    return True
