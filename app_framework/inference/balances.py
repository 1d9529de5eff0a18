"""Finds running balances: columns that equal their previous value plus another column. Their sums mean nothing."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import combinations, pairwise
from math import isfinite

from app_framework.database.model.quoting import literal, quote
from app_framework.inference.profile import ColumnProfile, Reader, TableProfile

ROWS_READ = 500
NUMBERS_MAX = 24
ACCOUNTS_MAX = 3
"""The most columns of numbers that are compared, and the most columns that are tried as the account of a row."""
STEPS_MIN = 4
MISFITS_MAX = 0.2
"""The share of the steps that may not fit, as where another file or another account begins."""

Numbers = Sequence[float]
Steps = Sequence[tuple[int, int]]
"""The places of rows that follow each other."""


def find_balances(
    reader: Reader, table: TableProfile, candidates: Sequence[ColumnProfile], accounts: Sequence[ColumnProfile]
) -> Iterator[ColumnProfile]:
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
        amounts = [own for sources, own in movements if place not in sources]
        filled = ([(a, b) for a, b in steps if None not in (rows[a][place], rows[b][place])] for steps in orders)
        if any(_is_running(values[place], own, steps) for steps in filled for own in amounts):
            yield column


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


def _list_movements(columns: Sequence[Numbers]) -> Iterator[tuple[tuple[int, ...], Numbers]]:
    """Yield each column with its place, and then the pairs of which a row has one, as it has a debit or a credit."""
    yield from (((place,), column) for place, column in enumerate(columns))
    sparse = [place for place, column in enumerate(columns) if 0.0 in column]
    for pair in combinations(sparse, 2):
        cells = [*zip(columns[pair[0]], columns[pair[1]], strict=True)]
        if not any(one and other for one, other in cells):
            yield pair, [one + other for one, other in cells]


def _is_running(balances: Numbers, amounts: Numbers, steps: Steps) -> bool:
    """Return whether the balances move by the amounts. The sign may be that of a debit, or stand in another column."""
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
            return True
    return False
