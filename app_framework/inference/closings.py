"""Finds the rows that have the closing value of a balance or a stock: the last one of each account."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import combinations
from typing import Literal

from app_framework._internal.tabular.quoting import literal, quote
from app_framework.inference import column_words as w
from app_framework.inference.balances import Balance
from app_framework.inference.profile import ColumnProfile, Reader, TableProfile

DATES_MAX = 2
KEYS_MAX = 4
"""The most columns that are tried as the date, and as a part of the account."""
MISFITS_MAX = 0.02
"""The share of the rows that may not continue the balance of their account, as after a missing month."""
FILLED_MIN = 0.75
"""The share of all pairs of an account and a date that have a row, if the rows are snapshots."""

_HOLDERS = frozenset(
    {"account", "article", "artikel", "branch", "department", "iban", "item", "konto", "lager", "location", "material"}
    | {"plant", "product", "shop", "site", "sku", "store", "warehouse"}
)
"""The things that have a balance or a stock."""
_CHANGES = frozenset({"change", "delta", "diff", "difference", "growth"})
_NOT_HELD = frozenset(
    {"added", "adjustment", "begin", "beginning", "due", "issued", "movement", "open", "opening", "out", "previous"}
    | {"purchased", "received", "sold", "start", "starting", "transfer", "used", *_CHANGES}
)
"""Words of numbers that are no stock at the end of a day, although they are named after one."""


@dataclass(frozen=True, slots=True)
class Closing:
    """The rows with the closing value of a column."""

    date: str  # the column of dates
    accounts: tuple[str, ...]  # the columns whose values have a last day each
    # What tells the last row of an account on a day: nothing if it has only one, the time, or the order in the files.
    order: Literal["", "time", "last row", "first row"] = ""

    @property
    def needs_row_numbers(self) -> bool:
        """Whether only the order in the files tells the last row."""
        return self.order.endswith("row")


def find_running_closing(
    reader: Reader, table: TableProfile, balance: Balance, levels: Sequence[ColumnProfile]
) -> Closing | None:
    """Return the accounts and the order in which all rows continue a balance; None if there are none."""
    is_beside_change = any(_CHANGES & {*summand.words} for summand in balance.summands)
    if is_beside_change and not w.has_word(balance.column.words, w.BALANCES):  # a revenue moves by its change, too
        return None
    for date in _list_dates(table):
        found: list[tuple[int, Closing]] = []
        for accounts in _list_accounts(levels):
            found += _follow_balance(reader, table, balance, date, accounts)
            if any(breaks == 0 for breaks, _ in found):
                break
        if found:
            # One break is either another account, or a missing month.
            return min(found, key=lambda own: (own[0], not _are_holders(table, own[1]), len(own[1].accounts)))[1]
    return None


def find_stock_closing(
    reader: Reader, table: TableProfile, column: ColumnProfile, levels: Sequence[ColumnProfile]
) -> Closing | None:
    """Return the things of which a column has a snapshot on each date, if it is named like a stock or a balance.

    The open balances of invoices, and the stocks in a list of products, are added up whatever their dates are.
    """
    if not w.has_word(column.words, w.BALANCES) or _NOT_HELD & {*column.words} or column.words[-1] == "in":
        return None
    is_stock = w.has_word(column.words, w.STOCKS)
    holders = tuple(level.name for level in levels if _HOLDERS & {*level.words})
    for date in _list_dates(table):
        for accounts in dict.fromkeys([*_list_accounts(levels), holders]):
            keys = f"row(0, {', '.join(map(quote, accounts))})" if accounts else "0"
            day = f"CAST({_write_time(date)} AS DATE)"
            (counts,) = reader.rows(
                f"SELECT count(*), count(DISTINCT row({day}, {keys})), count(DISTINCT {day}), count(DISTINCT {keys})"
                f" FROM {quote(table.name)} WHERE {quote(column.name)} IS NOT NULL"
            )
            rows, pairs, days, members = (int(str(count)) for count in counts)
            if pairs < rows or rows < 2 * members:
                continue
            if accounts:
                is_snapshot = rows >= FILLED_MIN * days * members or (is_stock and accounts == holders)
            else:
                is_snapshot = not any(level.distinct > 1 for level in levels)
            if is_snapshot:
                return Closing(date.name, accounts)
    return None


def _follow_balance(
    reader: Reader, table: TableProfile, balance: Balance, date: ColumnProfile, accounts: tuple[str, ...]
) -> Iterator[tuple[int, Closing]]:
    """Yield each order in which the rows of some accounts continue a balance, with how often it begins anew."""
    value = f"CAST({quote(balance.column.name)} AS DOUBLE)"
    time = _write_time(date)
    partition = f"PARTITION BY {', '.join(map(quote, accounts))}" if accounts else ""
    orders: dict[Literal["last row", "first row"], str] = {"last row": "rowid", "first row": "-rowid"}
    for order, place in orders.items():
        steps = (
            f"SELECT abs(abs({value} - lag({value}) OVER own) - abs({balance.movement})) > 1e-6 + 1e-13 * abs({value}),"
            f" CAST({time} AS DATE) = CAST(lag({time}) OVER own AS DATE), {time} = lag({time}) OVER own,"
            f" {place} < lag({place}) OVER own FROM {quote(table.name)}"
            f" WHERE {value} IS NOT NULL WINDOW own AS ({partition} ORDER BY {time}, {place})"
        )
        (counts,) = reader.rows(
            "SELECT count(*), count(misfit), count(*) FILTER (misfit), count(*) FILTER (same_day),"
            " count(*) FILTER (same_time), count(*) FILTER (same_day AND goes_back)"
            f" FROM ({steps}) AS steps(misfit, same_day, same_time, goes_back)"
        )
        rows, continued, misfits, same_day, same_time, unordered = (int(str(count)) for count in counts)
        if misfits > max(1, MISFITS_MAX * rows) or 2 * continued < rows or (same_time and unordered):
            continue
        breaks = misfits + rows - continued - 1
        if same_time:
            yield breaks, Closing(date.name, accounts, order)
        else:
            yield breaks, Closing(date.name, accounts, "time" if same_day else "")
            return


def _list_dates(table: TableProfile) -> list[ColumnProfile]:
    return [column for column in table.columns.values() if column.kind == "date" and column.filled][:DATES_MAX]


def _list_accounts(levels: Sequence[ColumnProfile]) -> list[tuple[str, ...]]:
    """Return the sets of columns that may tell accounts apart, the smallest first."""
    repeated = (level for level in levels if not level.is_unique and level.distinct > 1)
    names = [level.name for level in sorted(repeated, key=lambda level: not _HOLDERS & {*level.words})[:KEYS_MAX]]
    return [(), *combinations(names, 1), *combinations(names, 2)]


def _are_holders(table: TableProfile, closing: Closing) -> bool:
    return any(_HOLDERS & {*table.columns[name].words} for name in closing.accounts)


def _write_time(date: ColumnProfile) -> str:
    """Return the SQL of a date or a time. The column may hold texts, or numbers such as 20241231."""
    if date.date_format:
        return f"try_strptime(CAST({quote(date.name)} AS VARCHAR), {literal(date.date_format)})"
    return quote(date.name)
