"""Finds running balances: columns that equal their previous value plus one or two others. Their sums mean nothing."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import combinations, pairwise
from math import isfinite

from app_framework._internal.tabular.quoting import literal, quote
from app_framework.inference.profile import ColumnProfile, Reader, TableProfile

ROWS_READ = 500
NUMBERS_MAX = 24
ACCOUNTS_MAX = 3
"""The most columns of numbers that are compared, and the most columns that are tried as the account of a row."""
SUMMANDS_MAX = 12
"""The most columns of numbers of which any two are tried together."""
STEPS_MIN = 4
MISFITS_MAX = 0.2
"""The share of the steps that may not fit, as where another file or another account begins."""

Numbers = Sequence[float]
Steps = Sequence[tuple[int, int]]
"""The places of rows that follow each other."""


@dataclass(frozen=True, slots=True)
class Balance:
    """A running balance."""

    column: ColumnProfile
    summands: tuple[ColumnProfile, ...]
    sign: int  # with which a second summand is added to the first

    @property
    def movement(self) -> str:
        """The SQL of the number by which it moves in a row, up or down."""
        operator = " + " if self.sign > 0 else " - "
        return operator.join(f"coalesce(CAST({quote(column.name)} AS DOUBLE), 0)" for column in self.summands)


def find_balances(
    reader: Reader, table: TableProfile, candidates: Sequence[ColumnProfile], accounts: Sequence[ColumnProfile]
) -> Iterator[Balance]:
    """Yield the running balances among some columns, in either order of the rows, also for each of the `accounts`."""
    others = (column for column in table.columns.values() if column.is_number and column not in candidates)
    numbers = [*candidates, *others][:NUMBERS_MAX]
    if not candidates or len(numbers) < 2:
        return
    keys = sorted(accounts, key=lambda column: "account" not in column.words)[:ACCOUNTS_MAX]
    selected = [f"CAST({quote(column.name)} AS DOUBLE)" for column in numbers]
    selected += [f"hash({quote(column.name)})" for column in keys]
    dates = [column for column in table.columns.values() if column.kind == "date"][:1]
    selected += map(_write_seconds, dates)
    rows = reader.rows(f"SELECT {', '.join(selected)} FROM {quote(table.name)} ORDER BY rowid LIMIT {ROWS_READ}")  # noqa: S608
    columns = [*zip(*rows, strict=True)]
    values = [[cell if isinstance(cell, float) and isfinite(cell) else 0.0 for cell in own] for own in columns]
    owners = columns[len(numbers) : len(numbers) + len(keys)]
    orders: list[Steps] = []
    for places in _list_sequences(len(rows), values[-1] if dates and rows else ()):
        orders += [[*pairwise(places)], *(_list_steps(own, places) for own in owners)]
    movements = [*_list_movements(values[: len(numbers)])]
    for place, column in enumerate(numbers[: len(candidates)]):
        filled = [[(a, b) for a, b in steps if None not in (rows[a][place], rows[b][place])] for steps in orders]
        fitting = [
            (count, Balance(column, tuple(numbers[source] for source in sources), sign))
            for sources, sign, amounts in movements
            if place not in sources
            if (count := max(_count_fitting_steps(values[place], amounts, steps) for steps in filled))
        ]
        if fitting:  # a rare fee is a summand, too
            yield max(fitting, key=lambda found: found[0])[1]


def _write_seconds(column: ColumnProfile) -> str:
    """Return the SQL of a date as a number. The column may hold texts or numbers such as 20241231."""
    time = quote(column.name)
    if column.date_format:
        time = f"try_strptime(CAST({time} AS VARCHAR), {literal(column.date_format)})"
    return f"CAST(try(epoch({time})) AS DOUBLE)"


def _list_sequences(count: int, times: Numbers) -> list[tuple[int, ...]]:
    """Return the places of the rows as they stand, and by date: the days may descend while the rows of each ascend."""
    sequences = [tuple(range(count))]
    if times:
        sequences += [tuple(sorted(range(count), key=times.__getitem__, reverse=way)) for way in (False, True)]
    return [*dict.fromkeys(sequences)]


def _list_steps(accounts: Sequence[object], places: Sequence[int]) -> Steps:
    """Return the rows that follow each other within an account."""
    latest: dict[object, int] = {}
    steps = []
    for place in places:
        account = accounts[place]
        if account in latest:
            steps.append((latest[account], place))
        latest[account] = place
    return steps


def _list_movements(columns: Sequence[Numbers]) -> Iterator[tuple[tuple[int, ...], int, Numbers]]:
    """Yield each column, and then the sums and differences of two, each with its places and the sign of the second."""
    yield from (((place,), 1, column) for place, column in enumerate(columns))
    for pair in combinations(range(len(columns)), 2):
        cells = [*zip(columns[pair[0]], columns[pair[1]], strict=True)]
        if not any(one and other for one, other in cells):  # a row has a debit or a credit
            yield pair, 1, [one + other for one, other in cells]
        elif pair[1] < SUMMANDS_MAX:
            yield from ((pair, sign, [one + sign * other for one, other in cells]) for sign in (1, -1))


def _count_fitting_steps(balances: Numbers, amounts: Numbers, steps: Steps) -> int:
    """Return how often the balances move by the amounts; 0 unless they mostly do. Any sign may be that of a debit."""
    for side in (1, 0):  # with the newest row first, the earlier row has the amount of a step
        fitting = []
        misfits = 0
        for step in steps:
            change = abs(balances[step[1]] - balances[step[0]])
            amount = abs(amounts[step[side]])
            if abs(change - amount) > 1e-6 + 1e-13 * abs(balances[step[0]]):
                misfits += 1
            elif amount:
                fitting.append(amount)
            if misfits > 3 + len(fitting):
                break
        # Any column that counts the rows moves by a constant, and any two flags by 1.
        is_varied = len(fitting) >= STEPS_MIN and len({*fitting}) > 1
        if is_varied and misfits <= MISFITS_MAX * (misfits + len(fitting)):
            return len(fitting)
    return 0
