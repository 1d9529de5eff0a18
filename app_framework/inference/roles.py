"""The role of each column in a cube, with the reason for it. The first rule that fits decides."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import Enum
from types import MappingProxyType

from app_framework._internal.tabular.quoting import quote
from app_framework.inference import column_words as w
from app_framework.inference.balances import find_balances
from app_framework.inference.closings import Closing, find_running_closing, find_stock_closing
from app_framework.inference.column_words import has_word
from app_framework.inference.profile import ColumnProfile, Reader, TableProfile, sample


class Use(Enum):
    """The use of a column in a cube."""

    LEVEL = "level"
    FLAG = "level with two members"
    DATE = "date"
    PART = "part of a date"
    ID = "id"
    SUM = "sum"
    MEAN = "mean"
    OMITTED = "omitted"  # from the first view


@dataclass(frozen=True, slots=True)
class ColumnRole:
    """A column with its role."""

    column: ColumnProfile
    role: Use
    reason: str
    part: str = ""  # the part of a date: year, month, …, `clock` for numbers such as 1530, `time` for times
    is_averaged: bool = False  # whether it also has a hidden average, whose name earlier releases inferred
    closing: Closing | None = None  # for a balance or a stock, the rows that have its closing value


LEVEL_MEMBERS_MAX = 1_000
"""The most different texts of a level. More of them name single things."""
NUMBERED_MEMBERS_MAX = 12
"""The most different whole numbers of a level."""
SPREADSHEET_DAYS = range(10_000, 73_051)
"""The numbers with which spreadsheets store the days from 1927 to 2099."""
SPREADSHEET_DATE = "days since 1899-12-30, as spreadsheets store dates"
IN_DOUBT = "nothing suggests that it can be summed"
RUNNING_BALANCE = "it looks like a running balance, which cannot be summed"
DOUBTS: Mapping[str, str] = MappingProxyType(
    {
        IN_DOUBT: "nothing shows that the values are amounts",
        RUNNING_BALANCE: "the values look like a running balance",  # as an amount beside its change does, too
    }
)
"""The reasons for an average that are only guesses, each with its words in the summary."""

_PARTS: Mapping[str, tuple[str, int, int]] = MappingProxyType(
    {
        **dict.fromkeys(("year", "yr", "yyyy", "jahr"), ("year", 1000, 2200)),
        **dict.fromkeys(("quarter", "qtr", "quartal"), ("quarter", 1, 4)),
        **dict.fromkeys(("month", "monat"), ("month", 1, 12)),
        **dict.fromkeys(("week", "woche"), ("week", 0, 53)),
        **dict.fromkeys(("weekday", "dow", "wochentag"), ("weekday", 0, 7)),
        **dict.fromkeys(("day", "tag"), ("day", 1, 31)),
        **dict.fromkeys(("hour", "stunde"), ("hour", 0, 24)),
        "minute": ("minute", 0, 59),
        "second": ("second", 0, 60),
    }
)
"""The words of names for parts of dates, with the part and its smallest and largest number."""
_YES_OR_NO = frozenset(
    {("0.0", "1.0"), ("0", "1"), ("n", "y"), ("no", "yes"), ("f", "t"), ("false", "true"), ("ja", "nein"), ("j", "n")}
)
_CODE = re.compile(r"\w{3,}(key|num|code|nummer)|\w{4,}id")
"""Joined words that identify something, such as `orderkey`."""


def find_roles(reader: Reader, table: TableProfile) -> dict[str, ColumnRole]:
    """Return the role of each column of a table."""
    first = next(iter(table.columns), None)
    roles = {name: _choose_role(column, table, is_first=name == first) for name, column in table.columns.items()}
    roles |= {role.column.name: role for role in _classify_prices(reader, table, roles.values())}
    summable = [role.column for role in roles.values() if role.role is Use.SUM or role.reason == IN_DOUBT]
    accounts = [
        role.column for role in roles.values() if role.role in (Use.LEVEL, Use.ID) and not role.column.is_unique
    ]
    levels = [role.column for role in roles.values() if role.role in (Use.LEVEL, Use.ID)]
    # A stock level is no rate, although a sea level is.
    stocks = [role.column for role in roles.values() if role.role is Use.MEAN and _is_stock_level(role.column)]
    balances = {found.column.name: found for found in find_balances(reader, table, [*summable, *stocks], accounts)}
    for column in (*summable, *stocks):
        balance = balances.get(column.name)
        closing = balance and find_running_closing(reader, table, balance, levels)
        closing = closing or find_stock_closing(reader, table, column, levels)
        if balance or closing:
            roles[column.name] = ColumnRole(column, Use.MEAN, RUNNING_BALANCE, closing=closing)
    return roles


def _is_stock_level(column: ColumnProfile) -> bool:
    return column.words[-1:] == ("level",) and has_word(column.words, w.STOCKS) and not w.is_statistic(column.label)


def _choose_role(column: ColumnProfile, table: TableProfile, *, is_first: bool) -> ColumnRole:
    missing = 1 - column.filled / column.rows if column.rows else 1.0
    if column.kind == "other":
        return ColumnRole(column, Use.OMITTED, f"values of type {column.type.name}")
    if missing > 0.95:
        return ColumnRole(column, Use.OMITTED, "it has no values" if not column.filled else f"{missing:.0%} missing")
    if column.kind == "date":
        return ColumnRole(column, Use.DATE, "a date")
    if column.kind == "time":
        return ColumnRole(column, Use.PART, "a time of day", "time")
    if column.kind == "integer" and (part := _part(column)):
        return part
    if column.distinct == 1 and not missing:
        return ColumnRole(column, Use.OMITTED, f"always {_shown(column.low)}")
    ends = (str(column.low).lower(), str(column.high).lower())
    if column.kind == "flag" or (column.distinct == 2 and ends in _YES_OR_NO):
        return ColumnRole(column, Use.FLAG, "yes or no")
    return _text(column) if column.kind == "text" else _number(column, table, is_first=is_first)


def _part(column: ColumnProfile) -> ColumnRole | None:
    """Return the role of numbers that are parts of a date."""
    low, high = column.range
    for word in column.words:
        part, least, most = _PARTS.get(word, ("", 0, 0))
        if part and least <= low and high <= most:
            return ColumnRole(column, Use.PART, f"part of a date, {low:.0f} to {high:.0f}", part)
    if 1900 <= low < high <= 2100:
        return ColumnRole(column, Use.PART, f"{low:.0f} to {high:.0f} are years", "year")
    if "time" in column.words and column.is_clock and low >= 0 and 1000 < high <= 2400:
        return ColumnRole(
            column, Use.PART, f"a time of day, {high:.0f} is {high // 100:.0f}:{high % 100:02.0f}", "clock"
        )
    return None


def find_stem(column: ColumnProfile) -> tuple[str, ...]:
    """Return the words of a column's name without those for parts of dates: `order` for `order_year`."""
    return tuple(word for word in column.words if word not in _PARTS)


def _text(column: ColumnProfile) -> ColumnRole:
    is_varied = column.distinct > 0.5 * column.rows
    # The last word says what a text is: the state of an address is no address.
    words = [word for word in column.words if not word.isdecimal() and word != "line"]
    is_prose = has_word(words[-1:], w.PROSE) or (has_word(words, w.PROSE) and is_varied and column.distinct > 60)
    if is_prose or (column.length > 25 and column.spaces > 2 and is_varied):
        return ColumnRole(column, Use.OMITTED, "free text")
    most = 0.7 * column.rows if "name" in column.words else max(60, 0.7 * column.rows)
    if column.distinct > min(most, LEVEL_MEMBERS_MAX):
        return ColumnRole(column, Use.ID, f"{column.distinct:,} distinct values, like an identifier")
    return ColumnRole(column, Use.LEVEL, f"{column.distinct:,} distinct values")


def _number(column: ColumnProfile, table: TableProfile, *, is_first: bool) -> ColumnRole:
    if _is_spreadsheet_date(column):
        return ColumnRole(column, Use.ID, SPREADSHEET_DATE)
    if column.kind == "integer" and (code := _detect_code(column, table, is_first=is_first)):
        return code
    if set(column.words) & w.PLACES:
        return ColumnRole(column, Use.OMITTED, "coordinates cannot be averaged")
    low, high = column.range
    is_total = set(column.words) & w.COUNTS or any(word.startswith("total") for word in column.words)
    if w.is_statistic(column.label) or (has_word(column.words, w.RATES) and not is_total):
        return ColumnRole(column, Use.MEAN, "a rate, price or size, which cannot be summed")
    if is_total or has_word(column.words, w.TOTALS):
        is_small = column.kind == "decimal" and low >= -1 and high <= 1
        return ColumnRole(column, Use.SUM, "its name suggests that it can be summed", is_averaged=is_small)
    # Values alone prove nothing: rates and codes differ by orders of magnitude, too. A wrong sum misleads more than a
    # wrong mean, so the mean is the default.
    small, _, large = column.quantiles
    is_spread = column.zeros > 0.3 or large > 4 * max(small, 1e-9)
    if column.kind == "integer" and low >= 0 and is_spread and w.is_count(column.words):
        return ColumnRole(column, Use.SUM, "its name and its values suggest a number of things")
    return ColumnRole(column, Use.MEAN, IN_DOUBT)


def _is_spreadsheet_date(column: ColumnProfile) -> bool:
    """Return whether numbers have the name of a date and the size of days, unlike `sales_to_date` or `per_day`."""
    words = column.words
    low, high = column.range
    if not words or {"to", "per"} & {*words} or not SPREADSHEET_DAYS.start <= low <= high < SPREADSHEET_DAYS.stop:
        return False
    if words[-1].endswith(("date", "datum", "datetime", "timestamp")) or words[:2] == ("date", "of"):
        return True
    is_named = words[0] == "date" or words[-1] in {*w.PERIODS, *_PARTS, "at", "on"} - {"data"}
    return is_named and not has_word(words, w.TOTALS | w.RATES | w.CODES)


def _detect_code(column: ColumnProfile, table: TableProfile, *, is_first: bool) -> ColumnRole | None:
    """Return the role of whole numbers that are no amounts."""
    words = column.words
    last = next((word for word in reversed(words) if not word.isdecimal()), "")
    is_count = len(words) > 1 and (words[0] in ("n", "num", "number", "no") or last in w.COUNTS)
    is_named = last in w.CODES or _CODE.fullmatch(last) or set(words) & w.CLEAR_CODES or column.label.endswith(" #")
    is_amount = has_word(words, w.TOTALS) and last not in w.NUMBERED
    if not is_count and is_named and (last in w.CODES or not is_amount) and "per" not in words:
        return ColumnRole(column, Use.ID, "its name suggests an identifier")
    low, high = column.range
    if last in ("date", "datum", "timestamp", "at") and low > 10_000 and not is_amount:
        return ColumnRole(column, Use.ID, "a date that is written as a number of days or seconds")
    is_unnamed = words in w.ROW_NUMBERS and low >= 0 and "column1" not in table.columns
    is_index = is_unnamed and (column.is_unique if words == ("x",) else True)
    if is_first and (is_index or (column.is_unique and high - low + 1 == column.rows)):
        return ColumnRole(column, Use.OMITTED, "numbers the rows")
    if is_amount or has_word(words, w.RATES | w.STOCKS) or w.is_statistic(column.label):
        return None
    if last and w.singular(last) == w.singular(table.name.lower()):
        return ColumnRole(column, Use.ID, f"named like the table, it identifies a {last}")
    if column.distinct <= NUMBERED_MEMBERS_MAX and column.rows >= 8 * column.distinct:
        return ColumnRole(column, Use.LEVEL, f"only {column.distinct} distinct integers")
    if last in w.NUMBERED and len(words) == 1 and low >= 0:
        return ColumnRole(column, Use.ID, f"its name suggests that it identifies a {last}")
    _, middle, large = column.quantiles
    is_complete = low in (0, 1) and column.distinct == high - low + 1 and column.rows >= 3 * column.distinct
    if is_complete and 0.35 < middle / high < 0.65 and large > 0.85 * high:
        reason = f"every number from {low:.0f} to {high:.0f} is used about equally often, like a code"
        return ColumnRole(column, Use.ID, reason)
    return None


def _classify_prices(reader: Reader, table: TableProfile, roles: Iterable[ColumnRole]) -> Iterable[ColumnRole]:
    """Yield the roles of prices beside a quantity: a price that grows with it is that of the whole line."""
    numbers = [column_role for column_role in roles if column_role.role in (Use.SUM, Use.MEAN)]
    counts = [
        number.column for number in numbers if number.role is Use.SUM and has_word(number.column.words, w.QUANTITIES)
    ]
    prices = [number.column for number in numbers if has_word(number.column.words, w.PRICES)]
    prices = [price for price in prices if not w.is_statistic(price.label)]
    if not counts or table.rows < 200:
        return
    count = quote(counts[0].name)
    for price in prices:
        name = quote(price.name)
        source = f"{sample(table.name, table.rows)} WHERE {name} > 0 AND {count} > 0"
        found = reader.rows(f"SELECT corr(ln({name}), ln({count})) FROM {source}")[0][0]
        if isinstance(found, float) and found > 0.15:
            yield ColumnRole(price, Use.SUM, f"grows with {counts[0].name}, so it is the price of the whole line")
        else:
            yield ColumnRole(price, Use.MEAN, f"does not grow with {counts[0].name}, so it is the price of one unit")


def _shown(value: object) -> str:
    """Return a value for a sentence."""
    text = f"{value:g}" if isinstance(value, float) else " ".join(str(value).split())
    return text if len(text) <= 40 else f"{text[:39]}…"
