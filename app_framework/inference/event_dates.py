"""Evidence that the rows of a joined table are events, such as orders, rather than people or products."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta

from app_framework._internal.tabular.quoting import names, quote
from app_framework.database.model.schema import Reference
from app_framework.inference.column_words import PERIODS, singular, split_name
from app_framework.inference.model import ReferredTable, TableRoles
from app_framework.inference.profile import SAMPLE_ROWS, ColumnProfile, Reader
from app_framework.inference.references import FoundReference
from app_framework.inference.roles import SPREADSHEET_DATE, ColumnRole, Use, find_stem

EVIDENCE_MIN = 2
"""The weight from which the rows of a table are taken for events. A wrong trend misleads more than a missing one."""
LINES_MAX = 5
"""The most rows of the main table that an event usually has. People and products come back more often."""
SPAN_YEARS_MAX = 10
AGE_YEARS_MAX = 18
"""The years over which the dates of events usually spread, and the years since the last of them."""


def list_dates(table: TableRoles) -> list[ColumnRole]:
    """Return the dates of a table, which include its columns of years. The cube declares each of them as a date."""
    roles = table.roles.values()
    return [role for role in roles if role.role is Use.DATE or role.reason == SPREADSHEET_DATE or role.part == "year"]


def has_several_periods(table: TableRoles, role: ColumnRole) -> bool:
    """Return whether a trend can run along a date. A single day has none, nor has a single year without its months."""
    if role.role is Use.PART and any(other.part in ("quarter", "month") for other in table.having(Use.PART)):
        return True
    return str(role.column.low)[:10] != str(role.column.high)[:10]


def find_this_year() -> int:
    """Return the present year."""
    return datetime.now(UTC).year


def find_years(role: ColumnRole) -> tuple[int, int]:
    """Return the first and the last year of a date. A value such as `infinity` counts as the year 9999."""
    low, high = role.column.range
    if role.reason == SPREADSHEET_DATE:
        origin = datetime(1899, 12, 30, tzinfo=UTC)
        return (origin + timedelta(low)).year, (origin + timedelta(high)).year
    if role.role is Use.PART:
        return int(low), int(high)
    return _read_year(role.column.low), _read_year(role.column.high)


def _read_year(day: object) -> int:
    digits = str(day).partition("-")[0]
    return int(digits) if digits.isdecimal() else 9999


def is_named_as_own(table: TableRoles, role: ColumnRole) -> bool:
    """Return whether a date is named as that of the row itself: `date`, or `order_date` in the table of orders.

    A date of a person or a product has to say which one it is, such as `birth_date` or `launched`. The `year` of a
    product does not, so a year counts only beside its month or quarter, as in a calendar.
    """
    if role.role is Use.PART:
        finer = (other for other in table.having(Use.PART) if other.part in ("quarter", "month"))
        return not find_stem(role.column) and any(not find_stem(other.column) for other in finer)
    rest = "".join(word for word in role.column.words if word not in {*PERIODS, "time", "timestamp", "datetime"})
    endings = "|".join(["", "e?d(at|on)?", *PERIODS])  # `orderdate`, `ordered_at`
    return not rest or any(re.fullmatch(f"{re.escape(noun)}({endings})", rest) for noun in _list_nouns(table))


def _list_nouns(table: TableRoles) -> set[str]:
    words = [singular(word) for word in split_name(table.profile.name)]
    return {*words, "".join(words)}


def weigh_evidence(
    reader: Reader, base: TableRoles, referred: ReferredTable, references: Sequence[FoundReference]
) -> int:
    """Return the weight of the evidence that the rows of a joined table are events, less the evidence against it."""
    table = referred.table
    joins = [link.reference for link in references]
    weight = 0
    direct = [join for join in joins if join.source == base.profile.name and (join.name,) == referred.path]
    if direct:
        rows, keys, runs = _count_runs(reader, base, direct[0].source_columns)
        if rows > keys and runs <= 1.1 * keys:  # the lines of an order are written together
            weight += 2
        if rows <= LINES_MAX * keys:
            weight += 1
    if any(join.source == table.profile.name for join in joins) or _has_other_ids(referred):  # an order has a customer
        weight += 1
    if _list_nouns(table) & _list_nouns(base) - _list_shared_words(joins):  # `order_lines` belong to `orders`
        weight += 1
    if any(has_names(column) for column in table.profile.columns.values() if column.name not in referred.keys):
        weight -= 3
    spans = [find_years(role) for role in list_dates(table)]
    if any(last - first > SPAN_YEARS_MAX or find_this_year() - last > AGE_YEARS_MAX for first, last in spans):
        weight -= 3
    return weight


def _count_runs(reader: Reader, base: TableRoles, columns: Sequence[str]) -> tuple[int, int, int]:
    """Return the number of the first rows of a table, of their keys, and of the runs of rows with one key."""
    first = f"SELECT rowid AS n, hash({names(columns)}) AS k FROM {quote(base.profile.name)} ORDER BY n"
    marked = f"SELECT k, k IS DISTINCT FROM lag(k) OVER (ORDER BY n) AS is_new FROM ({first} LIMIT {SAMPLE_ROWS})"
    counts = reader.rows(f"SELECT count(*), count(DISTINCT k), count(*) FILTER (is_new) FROM ({marked})")[0]
    rows, keys, runs = (int(str(count)) for count in counts)
    return rows, keys, runs


def _has_other_ids(referred: ReferredTable) -> bool:
    columns = [*referred.table.profile.columns.values()][1:]
    return any(column.words[-1:] == ("id",) and column.name not in referred.keys for column in columns)


def _list_shared_words(joins: Sequence[Reference]) -> set[str]:
    """Return the words that all tables have in their names, such as `raw`, if there are more than two tables."""
    tables = {name for join in joins for name in (join.source, join.target)}
    words = [{singular(word) for word in split_name(name)} for name in tables]
    return set.intersection(*words) if len(tables) > 2 else set()


def has_names(column: ColumnProfile) -> bool:
    """Return whether a column names the rows of its table. People and products have names, and events have numbers."""
    is_name = any(word.endswith("name") for word in column.words) or 0.8 <= column.spaces <= 3
    return column.kind == "text" and is_name and column.distinct > 0.8 * column.rows
