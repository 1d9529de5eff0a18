"""Finds the rows of a table that are totals or subtotals of other rows.

A row is a total if the arithmetic and a second sign agree. Such a sign is a label, a formula, or an empty cell where
other rows have their names. With only one of the two, the row is doubtful.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import lru_cache
from itertools import islice, pairwise
from math import isclose, isfinite, ulp
from operator import add, sub
from typing import Literal, NamedTuple

from app_framework.files.parsing.notation import kind_of
from app_framework.files.parsing.total_labels import Label, has_total_word, label_of, may_be_name

KINDS_ROWS = 60
"""The number of rows that show which columns have numbers."""
NUMBERS_MAX = 12
"""The most columns whose numbers are added up."""
ENDS_MAX = 8
"""The most rows with totals above or below a table."""
KEYS_MIN = 4
"""The fewest numbers that show that their column is a key."""
GAPS_TRIED = 30
OUTLINE_ROWS_MAX = 20_000
"""The most rows among which subtotals without any sign are found."""
BATCH_ROWS = 500
SUSPECTS_MAX = 100_000
COMPARISONS_MAX = 100_000
"""The most groups of rows that are compared with possible totals. With many of those, only near groups are."""
SHARE_MIN = 0.6
"""The share of the rows with the same sign that must add up. Otherwise, Total may be the name of a company."""
ROUNDING_SHARE_MAX = 0.05
"""The most that rounding explains. Otherwise, 5 would be the sum of 1, 2 and 1."""
EVIDENCE_MIN = 5
"""The significant digits of a sum and the number of its rows together, from which it is not one by chance."""
HAS_SUM = "has the sum of the other rows"

_DECIMAL = re.compile(r"(?:^|[^0-9.,])0?(?P<first>[.,])[0-9]|(?P<last>[.,])(?:[0-9]{1,2}|[0-9]{4,})[^0-9.,]*$")
_NOT_DIGITS = {sign: re.compile(f"[^0-9{sign}]") for sign in ("", ".", ",")}
_MINUS = re.compile(r"^\D*[-(\u2212]|[0-9]\s*-$|C[Rr]$")
_EMPTY = frozenset({"", "-"})

Sums = tuple[float, ...]
"""The number of some rows, then the sum of each column, then the number of values in each column."""


class CsvRecord(NamedTuple):
    """A row of a file."""

    line: int  # the line on which it begins, from 1
    cells: Sequence[str]


@dataclass(frozen=True, slots=True)
class FoundTotals:
    """The totals among some rows."""

    certain: Sequence[CsvRecord] = ()  # in their order
    doubtful: Sequence[tuple[CsvRecord, str]] = ()  # each with the reason for the doubt
    labelled: frozenset[int] = frozenset()  # the lines of the certain ones that are called totals, and are sums


@dataclass(frozen=True, slots=True, eq=False)
class _Suspect:
    """A row with a sign of a total."""

    record: CsvRecord
    sign: Label | Literal["formula", "gap"]
    places: tuple[int, ...]  # the cells that have the sign
    values: Sums
    before: Sums  # of all rows above it that have no sign
    units: Sequence[float]  # the value of the last digit in each column
    is_end: bool = False  # whether no such row is below it

    @property
    def labels(self) -> tuple[tuple[int, str], ...]:
        """The cells that have the sign, with their places."""
        return tuple((place, self.record.cells[place]) for place in self.places)

    @property
    def is_labelled(self) -> bool:
        """Whether a cell calls it a total."""
        return any(has_total_word(text) for _, text in self.labels)


class _Group(NamedTuple):
    """The rows whose sum a suspect has."""

    sums: Sums
    is_clear: bool  # whether these are several rows


@dataclass(slots=True)
class _Scan:
    """The result of reading all rows."""

    total: Sums  # of all rows without a sign
    suspects: list[_Suspect] = field(default_factory=list)
    ends: list[tuple[CsvRecord, Sums]] = field(default_factory=list)  # the first and the last row without a sign
    rows: list[tuple[CsvRecord, Sums]] = field(default_factory=list)  # all of them, up to a limit
    largest: list[float] = field(default_factory=list)  # the largest number of each column in those rows


class TotalFinder:
    """Finds totals in a table.

    Args:
        sample: some rows of the table, including its first and last ones. All have the same number of cells.
    """

    def __init__(self, sample: Sequence[CsvRecord]) -> None:
        self._sample = sample
        self._label = lru_cache(1 << 12)(label_of)
        numbers: dict[int, str] = {}
        self._texts: list[int] = []
        self._names: list[int] = []  # the columns whose cells are usually not empty, and are no amounts
        for place, cells in enumerate(zip(*(record.cells for record in sample[:KINDS_ROWS]), strict=True)):
            kinds = Counter(map(kind_of, cells))
            is_number = kinds["number"] > 0 and 2 * kinds["number"] >= len(cells) - kinds[""]
            if is_number:
                signs = (found["first"] or found["last"] for cell in cells if (found := _DECIMAL.search(cell)))
                numbers[place] = next(signs, "")
            if not is_number or place == 0 or kinds["text"]:
                self._texts.append(place)
            if (not is_number or place == 0) and 2 * kinds[""] < len(cells):
                self._names.append(place)
        chosen = [
            number_column
            for number_column in numbers.items()
            if not _is_key(sample, number_column[0], is_alone=len(numbers) == 1)
        ]
        if not chosen and self.has_label():  # amounts such as 10, 20, 30 and 40 look like a key
            chosen = [(place, decimal) for place, decimal in numbers.items() if place]
        del chosen[NUMBERS_MAX // 2 : -NUMBERS_MAX // 2]
        self._numbers = chosen
        self._units = [_measure_unit((row.cells[place] for row in sample[:KINDS_ROWS]), sign) for place, sign in chosen]

    def has_label(self) -> bool:
        """Return whether a cell of the sample says only "total"."""
        return "total" in self._labels()

    def has_large_end(self) -> bool:
        """Return whether the first row or one of the last rows of the sample is large enough to be a total."""
        for place, decimal in self._numbers:
            for ends, others in ((self._sample[:1], self._sample[1:]), (self._sample[-5:], self._sample[:-5])):
                most = 1.01 * max((abs(_number(end.cells[place], decimal) or 0) for end in ends), default=0)
                if most and _stays_within((_number(record.cells[place], decimal) or 0 for record in others), most):
                    return True
        return False

    def has_large_total(self, rows: Iterable[CsvRecord]) -> bool:
        """Return whether one of some other rows is called a total, and is far larger than those of the sample."""
        limits: list[float] = []
        for cells in (record.cells for record in rows):
            if not any(self._label(cells[place]) and has_total_word(cells[place]) for place in self._texts):
                continue
            limits = limits or [
                2 * max((abs(_number(record.cells[place], decimal) or 0) for record in self._sample), default=0)
                for place, decimal in self._numbers
            ]
            sizes = (abs(_number(cells[place], decimal) or 0) for place, decimal in self._numbers)
            if any(size > limit for size, limit in zip(sizes, limits, strict=True)):
                return True
        return False

    def find(self, rows: Iterable[CsvRecord], formulas: Collection[int] = ()) -> FoundTotals:
        """Return the totals among rows.

        Args:
            rows: the sample, or all rows of the table.
            formulas: the lines with a formula that adds up cells of its own column.
        """
        if not self._numbers or (rows is self._sample and not formulas and not self._has_signs()):
            return FoundTotals()
        scan = self._scan(rows, formulas)
        certain, groups = _confirm_suspects(scan)
        if not certain and (outline := _find_outline_totals(scan)):
            return FoundTotals(tuple(sorted(outline)))
        doubtful = (*self._unlabelled(scan), *self._unequal(scan, certain))
        labelled = frozenset(
            suspect.record.line
            for suspect, group in groups.items()
            if suspect in certain and _is_labelled_sum(suspect, group.sums, is_alone=len(certain) == 1)
        )
        return FoundTotals(tuple(suspect.record for suspect in scan.suspects if suspect in certain), doubtful, labelled)

    def _labels(self) -> set[Label]:
        texts = {record.cells[place] for record in self._sample for place in self._texts}
        return {self._label(text) for text in texts if not text[-1:].isdigit() or " " in text} - {""}

    def _has_signs(self) -> bool:
        has_gap = any(record.cells[place] in _EMPTY for place in self._names for record in self._sample)
        return has_gap or bool(self._labels()) or self.has_large_end()

    def _scan(self, rows: Iterable[CsvRecord], formulas: Collection[int]) -> _Scan:
        scan = _Scan((0.0,) * (1 + 2 * len(self._numbers)), largest=[0.0] * len(self._numbers))
        for record in self._rows_to_look_at(rows, formulas, scan):
            cells = record.cells
            numbers = [_number(cells[place], decimal) for place, decimal in self._numbers]
            amounts = [number or 0.0 for number in numbers]
            values = (1.0, *amounts, *[float(number is not None) for number in numbers])
            sign: Label | Literal["formula", "gap"] = ""
            if places := tuple(place for place in self._texts if self._label(cells[place])):
                sign = min((self._label(cells[place]) for place in places), key=("total", "word", "statistic").index)
            elif places := tuple(place for place in self._names if cells[place].strip() in _EMPTY):
                sign = "gap"
            if record.line in formulas:
                sign = "formula"
            if not any(number is not None for number in numbers):
                continue
            if sign and len(scan.suspects) < SUSPECTS_MAX:
                scan.suspects.append(_Suspect(record, sign, places, values, scan.total, self._units))
                continue
            scan.total = tuple(map(add, scan.total, values))
            if len(scan.rows) < OUTLINE_ROWS_MAX:
                scan.rows.append((record, values))
            scan.ends[1:] = [(record, values)]
            scan.largest = [*map(max, scan.largest, amounts)]
        scan.suspects = [
            replace(suspect, is_end=True) if suspect.before == scan.total else suspect for suspect in scan.suspects
        ]
        return scan

    def _rows_to_look_at(
        self, rows: Iterable[CsvRecord], formulas: Collection[int], scan: _Scan
    ) -> Iterator[CsvRecord]:
        """Yield rows, except batches without any sign in a long table. Those are added up faster by column."""
        rest = iter(rows)
        yield from islice(rest, OUTLINE_ROWS_MAX)
        while batch := [*islice(rest, BATCH_ROWS)]:
            columns = [*zip(*(record.cells for record in batch[:-1]), strict=True)]
            texts = {text for place in self._texts for text in columns[place]} if columns else set()
            has_sign = not columns or any(record.line in formulas for record in batch)
            has_sign = has_sign or any(self._label(text) for text in texts if not text.isdecimal())
            if has_sign or any(not _EMPTY.isdisjoint(columns[place]) for place in self._names):
                yield from batch
                continue
            numbers = [_numbers(columns[place], decimal) for place, decimal in self._numbers]
            scan.total = tuple(map(add, scan.total, (len(batch) - 1, *map(sum, numbers), *map(len, numbers))))
            scan.largest = [max(most, *column, 0.0) for most, column in zip(scan.largest, numbers, strict=True)]
            yield batch[-1]

    def _unlabelled(self, scan: _Scan) -> Iterator[tuple[CsvRecord, str]]:
        """Yield the first or the last row if it has the sum of the others, and no other sign."""
        count = len(self._numbers)
        for record, values in scan.ends[::-1]:
            rest = tuple(map(sub, scan.total, values))
            # Numbers of one digit, such as the ids 1, 2, 3 or the quantities 8, 1, 1, 2, 4, add up by chance.
            by_chance = [at for at in range(1, 1 + count) if values[at] == rest[at] in range(10)]
            filled = [at for at in range(1, 1 + count) if values[at] and at not in by_chance]
            equal = [at for at in filled if isclose(values[at], rest[at], abs_tol=0.005 * (abs(rest[at]) >= 10))]
            equal = [at for at in equal if rest[at + count] >= 2]
            is_rare = any(abs(values[at]) >= 100 and rest[at + count] >= 3 for at in equal)
            # So do round amounts, such as 10, 20 and 30.
            if sum(_count_digits(values[at]) for at in equal) + rest[0] < EVIDENCE_MIN:
                continue
            if equal and (is_rare or 2 * len(equal) > len(filled) or (len(equal) > 1 and rest[0] > 3)):
                yield record, HAS_SUM
                return

    def _unequal(self, scan: _Scan, certain: Collection[_Suspect]) -> Iterator[tuple[CsvRecord, str]]:
        """Yield the rows that are called totals, although other rows do not add up to them."""
        alike: dict[object, list[_Suspect]] = {}
        for suspect in scan.suspects:
            if suspect not in certain:
                alike.setdefault(suspect.labels, []).append(suspect)
        confirmed = {suspect.labels for suspect in certain}
        doubtful = []
        for labels, group in alike.items():
            is_called = any(label_of(text) == "total" and not may_be_name(text) for _, text in group[0].labels)
            # A label in many rows of the usual size is a member, such as a company or a kind of eclipse.
            is_single = len(group) == 1
            is_total = is_called and (is_single or labels in confirmed or _may_be_subtotals(group, scan))
            if is_total or (is_single and _stands_out(group[0], scan, len(certain))):
                doubtful += group
            elif is_called and group[-1].is_end and _has_large_sum(group[-1].values, scan):
                doubtful.append(group[-1])
        for record in sorted(suspect.record for suspect in doubtful):
            yield record, "looks like a total, but the other rows do not add up to it"


def _may_be_subtotals(group: Sequence[_Suspect], scan: _Scan) -> bool:
    """Return whether a few rows together are about as large as all ordinary ones."""
    together = tuple(map(sum, zip(*(suspect.values for suspect in group), strict=True)))
    return 2 * len(group) <= scan.total[0] and _has_large_sum(together, scan)


def _has_large_sum(values: Sums, scan: _Scan) -> bool:
    return any(abs(values[at]) >= 0.75 * abs(scan.total[at]) > 0 for at in range(1, 1 + len(values) // 2))


def _stands_out(suspect: _Suspect, scan: _Scan, totals: int) -> bool:
    """Return whether a row with a weaker label has the size and the place of a total, given the number of others."""
    is_called = suspect.sign in ("total", "formula")
    if suspect.sign == "word":
        is_called = totals > 1 or (suspect.is_end and suspect.is_labelled and _has_large_sum(suspect.values, scan))
    is_placed = suspect.is_end or not suspect.before[0] or totals > 0
    is_large = any(value > most > 0 for value, most in zip(suspect.values[1:], scan.largest, strict=False))
    return is_called and is_placed and is_large


def _is_labelled_sum(suspect: _Suspect, sums: Sums, *, is_alone: bool) -> bool:
    """Return whether a total needs no question: it is called one, and only rounding separates it from the sum."""
    if not suspect.is_labelled or (suspect.sign == "word" and is_alone and not suspect.is_end):
        return False
    filled = [at for at in range(1, 1 + len(sums) // 2) if suspect.values[at]]
    equal = [at for at in filled if _is_rounded_sum(suspect, sums, at)]
    # Prices and years do not add up, but a small quantity may by chance.
    return len(equal) == len(filled) or 2 * len(equal) > len(filled) or any(abs(sums[at]) >= 100 for at in equal)


def _is_rounded_sum(suspect: _Suspect, sums: Sums, at: int) -> bool:
    """Return whether a number is the sum of its column, if it and each summand were rounded."""
    value = suspect.values[at]
    unit = suspect.units[at - 1]
    error = (sums[at + len(sums) // 2] * unit + max(unit, _measure_last_digit(value))) / 2
    return isclose(value, sums[at], abs_tol=min(error, ROUNDING_SHARE_MAX * abs(value)))


def _is_key(sample: Sequence[CsvRecord], place: int, *, is_alone: bool) -> bool:
    """Return whether a column numbers the rows. That branch 6 follows the branches 1, 2 and 3 is no sign of a total.

    Args:
        sample: some rows.
        place: the place of the column.
        is_alone: whether no other column has numbers.
    """
    cells = [cell.removesuffix(".0") for record in sample if (cell := record.cells[place].strip()) not in _EMPTY]
    if len(cells) < KEYS_MIN or not all(cell.isdecimal() and len(cell) < 20 for cell in cells):
        return False
    numbers = [*map(int, cells)]
    ordered = sorted({*numbers})
    if len(ordered) < len(numbers):
        return False
    is_even = len({after - before for before, after in pairwise(ordered)}) == 1
    is_dense = len(ordered) > KEYS_MIN + 1 and ordered[-1] - ordered[0] < 2 * len(ordered)
    ends_with_sum = isclose(numbers[-1], sum(numbers[:-1]), rel_tol=5e-3)
    return is_even or is_dense or (place == 0 and numbers == ordered and not (is_alone and ends_with_sum))


def _confirm_suspects(scan: _Scan) -> tuple[set[_Suspect], dict[_Suspect, _Group]]:
    """Return the suspects that add up, and the rows of those that stand next to theirs."""
    suspects = scan.suspects
    repeats = Counter(suspect.labels for suspect in suspects)
    alike: dict[object, list[_Suspect]] = {}
    for suspect in suspects:
        is_named = repeats[suspect.labels] > 1 or suspect.sign == "total"
        key: object
        if suspect.sign == "gap":
            key = ()
        elif is_named:
            key = suspect.labels
        else:
            key = suspect.places
        alike.setdefault((suspect.sign, key), []).append(suspect)
    # A row at an end of the table that has the sum of all others needs no similar rows.
    ends = (*suspects[:ENDS_MAX], *suspects[-ENDS_MAX:])
    possible = {end for end in ends if _is_grand_total(end, scan, is_unique=repeats[end.labels] == 1)}
    # In a table with many missing values, few of them are in subtotals.
    gaps = alike.get(("gap", ()), [])
    is_sparse = len(gaps) > GAPS_TRIED and not _find_sums(replace(scan, suspects=gaps[:GAPS_TRIED]), set(gaps))
    first = _find_sums(scan, possible | (set(suspects) - set(gaps if is_sparse else ())))
    for group in alike.values():
        if sum(suspect in first for suspect in group) >= SHARE_MIN * len(group):
            possible.update(group)
    found = first if possible >= first.keys() else _find_sums(scan, possible)
    clear = [suspect for suspect, rows in found.items() if rows.is_clear and not _only_resembles_a_row(suspect, scan)]
    # One empty cell in the middle of a table is a missing value.
    has_totals = len(clear) > 1 or any(suspect.sign != "gap" or suspect.is_end for suspect in clear)
    certain = set(found) if has_totals or _are_subtotals_of_single_rows(found, scan) else set[_Suspect]()
    # Statistical tables have all rows for "both sexes" before those for each sex.
    by_label: dict[object, list[_Suspect]] = {}
    for suspect in suspects:
        if suspect.sign in ("total", "word") and repeats[suspect.labels] > 1:
            by_label.setdefault(suspect.labels, []).append(suspect)
    for group in by_label.values():
        together = tuple(map(sum, zip(*(suspect.values for suspect in group), strict=True)))
        if scan.total[0] > len(group) and _adds_up(replace(group[0], values=together, is_end=False), scan.total):
            certain.update(group)
    if any(suspect.is_end for suspect in certain):
        certain.update(suspect for suspect in suspects if suspect.is_end and suspect.sign in ("statistic", "formula"))
    return certain, found


def _are_subtotals_of_single_rows(found: Collection[_Suspect], scan: _Scan) -> bool:
    """Return whether each row has a subtotal that is named after it, as "Kiel Total" is after "Kiel"."""
    if not found or not len(found) == len(scan.rows) == scan.total[0]:
        return False
    subtotals = sorted(found, key=lambda suspect: suspect.record.line)
    return all(
        suspect.is_labelled
        and any(name in label for _, label in suspect.labels for cell in row.cells if (name := cell.strip()))
        for suspect, (row, _) in zip(subtotals, scan.rows, strict=True)
    )


def _find_outline_totals(scan: _Scan) -> list[CsvRecord]:
    """Return the totals of a pivot table in compact form, in which only the grand total has a label."""
    grand = next(
        (suspect for suspect in scan.suspects if suspect.sign == "total" and (suspect.is_end or not suspect.before[0])),
        None,
    )
    if grand is None or len(scan.rows) < scan.total[0]:
        return []
    for at in range(1, 1 + len(scan.total) // 2):
        # Each level of the pivot table has the whole sum once.
        levels = round(scan.total[at] / grand.values[at]) if grand.values[at] else 0
        if 2 <= levels <= 5 and isclose(scan.total[at], levels * grand.values[at], rel_tol=1e-3):
            for rows in (scan.rows, scan.rows[::-1]):
                if groups := _find_group_totals([(record, values[at]) for record, values in rows], levels):
                    return [grand.record, *groups]
    return []


def _find_group_totals(rows: Sequence[tuple[CsvRecord, float]], levels: int) -> list[CsvRecord]:
    """Return the rows that have the sum of the rows after them, or nothing unless all rows fit into such groups."""
    groups: list[CsvRecord] = []
    missing: list[tuple[float, float]] = []  # of each open group: the rest of its sum, and the error of rounding
    for record, value in rows:
        while value and missing and abs(missing[-1][0]) <= missing[-1][1]:
            missing.pop()
        if missing:
            missing[-1] = missing[-1][0] - value, missing[-1][1] + 0.005
        if len(missing) < levels - 1:
            groups.append(record)
            missing.append((value, 0.005))
    return groups if all(abs(rest) <= error for rest, error in missing) else []


def _is_grand_total(suspect: _Suspect, scan: _Scan, *, is_unique: bool) -> bool:
    is_placed = suspect.is_end or not suspect.before[0]
    if not is_placed or (suspect.sign == "statistic" and not is_unique):
        return False
    if suspect.sign != "gap":
        return _adds_up(suspect, scan.total) or is_unique
    others = [other.values for other in scan.suspects if other is not suspect]
    everything = tuple(map(sum, zip(scan.total, *others, strict=True)))
    return _adds_up(suspect, scan.total) or _adds_up(suspect, everything)


def _find_sums(scan: _Scan, possible: Collection[_Suspect]) -> dict[_Suspect, _Group]:
    """Return the suspects that have the sum of rows next to them, each with these rows."""
    below = dict(_find_sums_below_rows([(suspect, suspect.before) for suspect in scan.suspects], possible))
    rest = [
        (suspect, tuple(map(sub, scan.total, suspect.before)))
        for suspect in scan.suspects[::-1]
        if suspect not in below
    ]
    return below | dict(_find_sums_below_rows(rest, possible))


def _find_sums_below_rows(
    suspects: Sequence[tuple[_Suspect, Sums]], possible: Collection[_Suspect]
) -> Iterator[tuple[_Suspect, _Group]]:
    """Yield the suspects that have the sum of the rows between an earlier one and themselves.

    A suspect that does not add up may be an ordinary row or a wrong subtotal, so later ones are compared with both.
    """
    if not suspects:
        return
    others = nothing = (0.0,) * len(suspects[0][1])
    starts = [(nothing, nothing)]
    depth = max(2, COMPARISONS_MAX // len(suspects))
    for suspect, before in suspects:
        both = tuple(map(add, before, others))
        near = [*range(len(starts) - 1, max(0, len(starts) - depth), -1), 0] if suspect in possible else []
        groups = (
            (at, tuple(map(sub, end, start)))
            for at in near
            for end, start in dict.fromkeys(zip((both, before), starts[at], strict=True))
        )
        found = next(((at, sums) for at, sums in groups if _adds_up(suspect, sums)), None)
        if found is None:
            others = tuple(map(add, others, suspect.values))
            starts.append((both, before))
            continue
        at, sums = found
        has_amount = any(suspect.values[1 : 1 + len(sums) // 2])
        is_whole = at == 0 and suspect.is_end and suspect.sign == "total"
        # Zeros are sums of each other by chance, so only the total of a whole table may be one, as in a ledger.
        is_balance = at == 0 and sums[0] > 1 and suspect.sign == "total" and (suspect.is_end or not suspect.before[0])
        yield suspect, _Group(sums, is_balance or (has_amount and (sums[0] > 1 or is_whole or len(starts) - at > 2)))
        starts[at + 1 :] = [(both, before)]


def _only_resembles_a_row(suspect: _Suspect, scan: _Scan) -> bool:
    """Return whether a row without a label is near the sum only because it is near one large row, as in 1, 999, 999."""
    if suspect.sign != "gap":
        return False
    values = suspect.values
    total = scan.total
    near = [at for at in range(1, 1 + len(total) // 2) if values[at] and isclose(values[at], total[at], rel_tol=1e-3)]
    if any(abs(values[at] - total[at]) + ulp(total[at]) < 0.005 for at in near):  # it is the sum, to the cent
        return False
    return bool(near) and any(all(isclose(values[at], row[at], rel_tol=2e-3) for at in near) for _, row in scan.rows)


def _adds_up(suspect: _Suspect, sums: Sums) -> bool:
    """Return whether a row has the sums of other rows. Some columns may have other numbers, such as prices or years."""
    count = len(sums) // 2
    values = suspect.values
    if sums[0] < 0.5:
        return False
    filled = [at for at in range(1, 1 + count) if values[at]]
    if not filled:
        noise = 5e-5 if suspect.sign == "total" else 1e-9  # of adding large amounts as doubles
        return not any(abs(sums[at]) > noise for at in range(1, 1 + count) if values[at + count])
    # Each number may have been rounded.
    tolerance = 5e-3 if suspect.sign == "total" else 1e-3
    equal = [at for at in filled if isclose(values[at], sums[at], rel_tol=tolerance)]
    if suspect.sign != "gap" and sums[0] > 1.5 and len(equal) < len(filled) and suspect.is_labelled:
        near = [at for at in filled if at in equal or _is_rounded_sum(suspect, sums, at)]
        if 2 * len(near) > len(filled):  # one column of whole numbers is near the sum of other rows by chance
            equal = near
    if sums[0] < 1.5:
        return len(equal) == len(filled)
    if suspect.sign in ("statistic", "formula") and suspect.is_end:
        means = {at: sums[at] / sums[at + count] for at in filled if sums[at + count] > 1}
        equal += [
            at for at, mean in means.items() if isclose(values[at], mean, abs_tol=_measure_last_digit(values[at]) / 2)
        ]
        equal = [*dict.fromkeys(equal)]
    if suspect.sign in ("total", "formula"):
        return bool(equal)
    # Small numbers are often the sum of others by chance.
    least = 10 if suspect.is_end else 100
    most = max((abs(values[at]) for at in equal), default=0)
    return (2 * len(equal) >= len(filled) and most not in (1, 2, 3)) or (most >= least and suspect.sign != "statistic")


def _stays_within(numbers: Iterable[float], most: float) -> bool:
    """Return whether numbers may be a part of a sum. This ends after a few of them in ordinary tables."""
    total = 0.0
    signs = set[bool]()
    for count, number in enumerate(numbers):
        total += number
        if number:
            signs.add(number > 0)
        if count > 10 and abs(number if len(signs) > 1 else total) > most:
            return False
    return True


def _numbers(cells: Sequence[str], decimal: str) -> list[float]:
    """Return the numbers in some cells."""
    if decimal == "." or "".join(cells).isdecimal():
        with suppress(ValueError):
            return [*filter(isfinite, map(float, filter(None, cells)))]
    return [number for cell in cells if (number := _number(cell, decimal)) is not None]


def _measure_unit(cells: Iterable[str], decimal: str) -> float:
    """Return the value of the last digit in the cells with the most places."""
    fractions = (re.search(f"[{decimal}]([0-9]+)", cell) for cell in cells) if decimal else ()
    return 10.0 ** -max((len(fraction[1]) for fraction in fractions if fraction), default=0)


def _count_digits(number: float) -> int:
    """Return the number of significant digits."""
    return len(f"{abs(number):.2f}".replace(".", "").strip("0"))


def _measure_last_digit(number: float) -> float:
    """Return the value of the last digit of a rounded number."""
    return next((10.0**-digits for digits in (0, 1) if round(number, digits) == number), 0.01)


def _number(cell: str, decimal: str) -> float | None:
    """Return the number in a cell. Without a decimal sign, all signs separate thousands, which keeps sums right."""
    if decimal == "." or cell.isdecimal():
        try:
            return number if isfinite(number := float(cell)) else None
        except ValueError:
            pass
    if not cell or kind_of(cell) != "number":
        return None
    try:
        number = float(_NOT_DIGITS[decimal].sub("", cell).replace(",", ".").strip(".") or 0)
    except ValueError:
        return None
    return -number if _MINUS.search(cell) else number
