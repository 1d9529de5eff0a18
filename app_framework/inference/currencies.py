"""Finds the amounts that cannot be added up, because a column beside them has several currencies."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from app_framework._internal.tabular.quoting import quote
from app_framework.inference import column_words as w
from app_framework.inference.column_words import has_word
from app_framework.inference.profile import ColumnProfile, Reader
from app_framework.inference.roles import RUNNING_BALANCE, ColumnRole, Use

_CODES = (
    "AED AFN ALL AMD ANG AOA ARS AUD AWG AZN BAM BBD BDT BGN BHD BIF BMD BND BOB BRL BSD BTN BWP BYN BZD CAD CDF "
    "CHF CLF CLP CNY COP CRC CUC CUP CVE CZK DJF DKK DOP DZD EGP ERN ETB EUR FJD FKP GBP GEL GHS GIP GMD GNF GTQ "
    "GYD HKD HNL HRK HTG HUF IDR ILS INR IQD IRR ISK JMD JOD JPY KES KGS KHR KMF KPW KRW KWD KYD KZT LAK LBP LKR "
    "LRD LSL LYD MAD MDL MGA MKD MMK MNT MOP MRU MUR MVR MWK MXN MYR MZN NAD NGN NIO NOK NPR NZD OMR PAB PEN PGK "
    "PHP PKR PLN PYG QAR RON RSD RUB RWF SAR SBD SCR SDG SEK SGD SHP SLE SLL SOS SRD SSP STN SVC SYP SZL THB TJS "
    "TMT TND TOP TRY TTD TWD TZS UAH UGX USD UYU UZS VED VES VND VUV WST XAF XCD XCG XDR XOF XPF YER ZAR ZMW ZWG "
    "ZWL "
)
CURRENCIES = frozenset(_CODES.split())
"""The codes of ISO 4217, without those for metals and funds."""
_WORDS = frozenset(
    {"ALL", "AMD", "BOB", "COP", "CUP", "GEL", "MAD", "MOP", "PEN", "PHP", "RON", "RUB", "SOS", "TOP", "TRY"}
)
"""The codes that are also words or names. They alone prove nothing."""
_SIGN = re.compile(r"[$\u00a3\u00a5\u20a0-\u20bf]|(?<![^\W\d_])(?:euro|dollar|yen|franc)s?(?![^\W\d_])", re.IGNORECASE)
"""A currency in a name, other than by its code."""
_TITLE = re.compile(r"(?:\b(?:currency|ccy|devise|moneda|moeda)|w ?(?:ä|ae)hrung)(?: iso)?(?P<code> code| id)?$")
"""The last words in the name of a column of currencies."""
_NO_CURRENCY = frozenset({"N/A", "NA", "NULL", "NONE", "UNKNOWN", "-", "?", "Y", "N", "YES", "NO"})
CODES_SHARE_MIN = 0.75
"""The share of a column's values that must be codes. The others may be withdrawn ones, or words for none."""


@dataclass(frozen=True, slots=True)
class MixedCurrencies:
    """A column with several currencies, and the amounts that are in these."""

    column: str
    codes: Sequence[str]
    amounts: Sequence[str]  # those that are in these by their names or their roles
    further: Sequence[str]  # the other summed numbers without a currency of their own
    path: tuple[str, ...] = ()  # the references that lead to the table of the column


@dataclass(frozen=True, slots=True)
class JoinedColumns:
    """The columns of a table in which the currency may be."""

    rows: str  # the SQL of its rows that the cube reaches
    columns: Collection[ColumnProfile]
    path: tuple[str, ...] = ()  # the references that lead to it


def find_mixed_currencies(
    reader: Reader, table: str, roles: Collection[ColumnRole], joined: Iterable[JoinedColumns], summed: Collection[str]
) -> list[MixedCurrencies]:
    """Return the columns with several currencies that have amounts beside them.

    A table without a currency of its own has that of the `joined` tables, as payments have that of their accounts.
    The `summed` columns count as amounts whatever their roles are.
    """
    numbers = [role for role in roles if role.role in (Use.SUM, Use.MEAN)]
    sums = [replace(role, role=Use.SUM) for role in roles if role.column.name in summed and role.column.is_number]
    if not (numbers or sums):
        return []
    currencies = [*_list_currencies(reader, JoinedColumns(quote(table), [role.column for role in roles]))]
    if not currencies:
        currencies = [found for other in joined for found in _list_currencies(reader, other)]
    named = {column.name: _list_namesakes(column, numbers) for column, _, _ in currencies}
    of_others = {name for names in named.values() for name in names}
    money = [name for name in _list_money(numbers) if name not in of_others]
    unnamed = [role for role in sums if not _SIGN.search(role.column.label)]
    summed_money = [name for name in _list_money([*numbers, *unnamed]) if name not in of_others]
    unclaimed = [role.column.name for role in unnamed if role.column.name in summed_money]
    mixed = []
    for column, codes, path in currencies:
        amounts = named[column.name] or money
        # A column of currencies without namesakes is that of all other amounts.
        is_only_choice = not named[column.name] or all(named.values())
        further = [name for name in unclaimed if is_only_choice and name not in amounts]
        if len(codes) > 1 and (amounts or further):
            mixed.append(MixedCurrencies(column.name, codes, amounts, further, path))
    return mixed


def _list_currencies(
    reader: Reader, table: JoinedColumns
) -> Iterator[tuple[ColumnProfile, list[str], tuple[str, ...]]]:
    for column in table.columns:
        may_have_codes = _is_titled(column) or (column.kind == "text" and column.length - column.spaces < 4)
        is_few = column.distinct <= 2 * len(CURRENCIES)
        if may_have_codes and is_few and (codes := _read_codes(reader, table.rows, column)):
            yield column, codes, table.path


def _is_titled(column: ColumnProfile) -> bool:
    """Return whether the name of a column says that it has currencies, which may then be written in any way."""
    title = _TITLE.search(" ".join(word for word in column.words if word not in ("name", "symbol")))
    if title is None or has_word(column.words, w.AMOUNTS | w.PRICES):  # as "amount in local currency" does not
        return False
    return column.kind == "text" or (column.kind == "integer" and bool(title["code"]))


def _read_codes(reader: Reader, rows: str, column: ColumnProfile) -> list[str]:
    """Return the currencies in a column; none if it has other texts."""
    values = f"SELECT {quote(column.name)} AS value, count(*) AS uses FROM {rows} GROUP BY 1"
    text = "upper(trim(CAST(value AS VARCHAR)))"
    # Grouped first and filtered last, so that the engine converts each value and not each row.
    found = reader.rows(f"SELECT {text}, sum(uses) FROM ({values}) GROUP BY 1 ORDER BY 2 DESC, 1")
    counts = {str(value): int(str(count)) for value, count in found if value}
    codes = [value for value in counts if value in CURRENCIES]
    of_values = len(codes) >= CODES_SHARE_MIN * len(counts)
    of_rows = sum(counts[code] for code in codes) >= CODES_SHARE_MIN * sum(counts.values()) and 2 * len(codes) > len(
        counts
    )
    are_codes = (of_values or of_rows) and not _WORDS.issuperset(codes)
    if are_codes and len(codes) > 1:
        return codes  # the other values do not change the guard, and accepted warnings know only these
    if _is_titled(column):
        return [value for value in counts if value not in _NO_CURRENCY]
    return codes if are_codes else []


def _list_namesakes(currency: ColumnProfile, numbers: Sequence[ColumnRole]) -> list[str]:
    """Return the amounts that are named like a currency: `original_amount` for `original_cur`."""
    own = {word for word in currency.words if word not in w.CODES}
    if len(own) < 2:
        return []
    money = _list_money(numbers)
    namesakes = [
        role.column for role in numbers if own & {*role.column.words} and not w.is_statistic(role.column.label)
    ]
    most = max((len(own & {*column.words}) for column in namesakes), default=0)
    closest = [column for column in namesakes if len(own & {*column.words}) == most]
    return [
        column.name
        for column in closest
        if column.name in money or (column.kind == "decimal" and not _names_currency(column))
    ]


def _list_money(numbers: Sequence[ColumnRole]) -> list[str]:
    """Return the numbers that may be money, apart from those whose names have their own currency."""
    money: list[str] = []
    counts: list[str] = []
    for role in numbers:
        column = role.column
        is_price = has_word(column.words, w.AMOUNTS | w.PRICES)
        is_quantity = (
            has_word(column.words, w.QUANTITIES) or "count" in column.words or has_word(column.words[-1:], w.STOCKS)
        )
        is_balance = role.reason == RUNNING_BALANCE and has_word(column.words, w.TOTALS | w.BALANCES)
        if is_quantity or _names_currency(column) or (role.role is Use.MEAN and not (is_price or is_balance)):
            continue
        is_count = column.kind == "integer" and w.is_count(column.words) and not is_price
        (counts if is_count else money).append(column.name)
    return money or counts  # fees are a plural, too


def _names_currency(column: ColumnProfile) -> bool:
    return any(word.upper() in CURRENCIES - _WORDS for word in column.words)
