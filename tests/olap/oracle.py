"""A second cube engine of a hundred lines of plain Python, slow and obvious: what `Cube` returns must be the same.

It shares nothing with the engine but the shape of the query. Rows are dicts, references are dictionaries,
aggregations are loops. Text compares by code point because Python's does.
"""

from __future__ import annotations

import math
import operator
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, timedelta
from decimal import Decimal
from fractions import Fraction
from itertools import product as every_combination
from typing import Any

Row = Mapping[str, Any]
Value = Any


@dataclass(frozen=True)
class OracleMeasure:
    """An aggregation over the rows of a cell, or, with `uses`, a formula over other measures."""

    compute: Callable[..., Value]
    uses: tuple[str, ...] = ()


@dataclass(frozen=True)
class OracleCube:
    """Levels are functions of a fact row, whose references have been followed already.

    An order is a list of functions of a member, each with whether it is descending; without one a level is sorted by
    its members. Families are the hierarchies with all their levels. `referenced` returns the rows that have some
    levels without a fact.
    """

    facts: Sequence[Row]
    levels: Mapping[str, Callable[[Row], Value]]
    hierarchies: Mapping[str, Sequence[str]]
    measures: Mapping[str, OracleMeasure]
    orders: Mapping[str, Sequence[tuple[Callable[[Value], Value], bool]]] = field(default_factory=dict)
    families: Sequence[Sequence[str]] = ()
    referenced: Callable[[set[str]], Sequence[Row]] = lambda _: ()

    def answer(self, question: Mapping[str, Any]) -> tuple[list[tuple[Value, ...]], list[int]]:
        """Return rows and grouping of the result."""
        names = list(question.get("levels", ()))
        kept = [row for row in self.facts if self.keeps(row, filters_of(question))]
        details = self._cells(kept, names, range(len(names)))
        combinations = self._combinations(question, names, details)
        details += self._rowless(combinations, names, names, details)
        if names:
            having = question.get("having", {})
            details = [cell for cell in details if all(passes(cell[name], having[name]) for name in having)]
        left = details
        order = question.get("order", ())
        details = self._sorted(details, names, question["measures"], order)
        if names:
            details = details[question.get("offset", 0) :]
            if question.get("limit") is not None:
                details = details[: question["limit"]]
        rows, grouping = details, [0] * len(details)
        for prefix in self._totals(names, question.get("totals", "none")):
            cells = self._cells(kept, names, range(prefix))
            cells += self._rowless(combinations, names, names[:prefix], cells)
            cells = self._sorted(cells, names, question["measures"], order)
            if prefix and question.get("having"):
                found = {tuple(cell[name] for name in names[:prefix]) for cell in left}
                cells = [cell for cell in cells if tuple(cell[name] for name in names[:prefix]) in found]
            rows = rows + cells
            grouping += [sum(1 << i for i in range(prefix, len(names)))] * len(cells)
        return [self._row(cell, names, question["measures"]) for cell in rows], grouping

    def _combinations(
        self, question: Mapping[str, Any], names: Sequence[str], details: Sequence[Mapping[str, Value]]
    ) -> list[dict[str, Value]]:
        """Return every combination of the members that are shown without rows, too, with what the details have."""
        listed = {*question.get("all-members", ())}
        families = [family for family in self.families if listed & {*family}]
        if not families:
            return []
        choices: list[list[dict[str, Value]]] = []
        for family in families:
            keys, filters = [name for name in names if name in family], filters_of(question)
            read = {name: self.read_by(name, wanted) for name, wanted in filters.items()}
            own = {name: filters[name] for name in filters if read[name] <= {*family}}
            more = self.referenced({*keys, *(level for name in own for level in read[name])})
            days = self._days(own) if "day" in family else []
            rows = [row for row in (*self.facts, *more, *days) if self.keeps(row, own)]
            paths = {tuple(self.levels[key](row) for key in keys) for row in rows}
            choices.append([dict(zip(keys, path, strict=True)) for path in paths])
        rest = [name for name in names if not any(name in family for family in families)]
        if rest:
            shown = {tuple(cell[name] for name in rest) for cell in details}
            choices.append([dict(zip(rest, path, strict=True)) for path in shown])
        return [{name: each[name] for each in chosen for name in each} for chosen in every_combination(*choices)]

    def _days(self, filters: Mapping[str, Any]) -> list[Row]:
        """Return every day from the first row to the last one, and further to the ends of the filters on days."""
        known = [row["day"] for row in self.facts if row["day"] is not None]
        ranges = [each["day"] for each in (filters, *filters.get(f"{ANY} day", ())) if "day" in each]
        firsts, lasts = ([date.fromisoformat(each[end]) for each in ranges if end in each] for end in ("from", "to"))
        first, last = min([*known, *firsts], default=date.max), max([*known, *lasts], default=date.min)
        if ANY in filters and first <= last:
            last = self._extend_to_later_days(first, last, filters)
        return [{"day": first + timedelta(n)} for n in range((last - first).days + 1)]

    def _extend_to_later_days(self, first: date, last: date, filters: Mapping[str, Any]) -> date:
        """Return the end of filters that select only days after the last one, and otherwise that day."""
        days = (first + timedelta(n) for n in range((last + 2 * YEAR - first).days))
        selected = [day for day in days if self.keeps({"day": day}, filters)]
        has_end = bool(selected) and selected[-1] < last + YEAR
        return selected[-1] if has_end and selected[0] > last else last

    def _rowless(
        self,
        combinations: Sequence[Mapping[str, Value]],
        names: Sequence[str],
        shown: Sequence[str],
        cells: Sequence[Mapping[str, Value]],
    ) -> list[dict[str, Value]]:
        known = {tuple(cell[name] for name in shown) for cell in cells}
        missing = {tuple(each[name] for name in shown) for each in combinations} - known if shown else set()
        nothing = {**dict.fromkeys(names), **self._numbers([])}
        return [{**nothing, **dict(zip(shown, path, strict=True))} for path in missing]

    def read_by(self, name: str, wanted: Any) -> set[str]:
        """Return the levels that a filter reads."""
        if name.startswith(ANY):
            return {level for each in wanted for other in each for level in self.read_by(other, each[other])}
        if name not in self.hierarchies:
            return {name}
        return {*self.hierarchies[name][: max([1, *map(len, wanted["path"])])]}

    def _totals(self, names: Sequence[str], totals: str) -> Iterable[int]:
        if totals == "none" or not names:
            return []
        return [0] if totals == "grand" else range(len(names) - 1, -1, -1)

    def _cells(self, rows: Sequence[Row], names: Sequence[str], keys: Iterable[int]) -> list[dict[str, Value]]:
        wanted = [names[i] for i in keys]
        groups: dict[tuple[Value, ...], list[Row]] = {} if wanted else {(): []}
        for row in rows:
            groups.setdefault(tuple(self.levels[name](row) for name in wanted), []).append(row)
        return [
            {**dict.fromkeys(names), **dict(zip(wanted, key, strict=True)), **self._numbers(members)}
            for key, members in groups.items()
        ]

    def _numbers(self, rows: Sequence[Row]) -> dict[str, Value]:
        numbers: dict[str, Value] = {}
        for name, measure in self.measures.items():
            if not measure.uses:
                numbers[name] = measure.compute(rows)
        for name, measure in self.measures.items():
            if measure.uses:
                numbers[name] = measure.compute(*(numbers[used] for used in measure.uses))
        return numbers

    def _sorted(
        self, cells: list[dict[str, Value]], names: Sequence[str], measures: Sequence[str], order: Sequence[Any]
    ) -> list[dict[str, Value]]:
        asked = [(each["by"], each.get("descending", False)) for each in order]
        for name, reverse in reversed([*asked, *((name, False) for name in names)]):
            for read, descending in reversed(self.orders.get(name, [(_itself, False)])):
                cells = _by(
                    cells, lambda cell, name=name, read=read: read(cell[name]), descending=descending != reverse
                )
        return cells

    def _row(self, cell: Mapping[str, Value], names: Sequence[str], measures: Sequence[str]) -> tuple[Value, ...]:
        return tuple(cell[name] for name in [*names, *measures])

    def keeps(self, row: Row, where: Mapping[str, Any]) -> bool:
        """Return whether a row passes every filter."""
        return all(self._passes(row, name, wanted) for name, wanted in where.items())

    def _passes(self, row: Row, name: str, wanted: Any) -> bool:
        if name.startswith(ANY):
            return any(self.keeps(row, alternative) for alternative in wanted)
        if isinstance(wanted, dict) and "path" in wanted:
            levels = self.hierarchies[name]
            return any(
                all(self.levels[level](row) == member for level, member in zip(levels, path, strict=False))
                for path in wanted["path"]
            )
        return passes(self.levels[name](row), wanted)


ANY = "#any"
YEAR = timedelta(366)
"""The beginning of the names under which alternatives stand among the filters."""


def filters_of(question: Mapping[str, Any]) -> dict[str, Any]:
    """Return all filters on rows. A single alternative is the same as more filters."""
    where, alternatives = dict(question.get("where", {})), question.get("any", [])
    if len(alternatives) == 1:
        return where | {f"{ANY} {name}": [{name: wanted}] for name, wanted in alternatives[0].items()}
    return where | ({ANY: alternatives} if alternatives else {})


def passes(value: Value, wanted: Any) -> bool:
    """Return whether a member or the value of a measure passes a filter."""
    if not isinstance(wanted, dict):
        return value in (wanted if isinstance(wanted, list) else [wanted])
    if "not" in wanted:
        return value not in (wanted["not"] if isinstance(wanted["not"], list) else [wanted["not"]])
    if value is None:
        return False
    if "prefix" in wanted:
        return bool(value.startswith(wanted["prefix"]))
    compare = {"from": operator.ge, "above": operator.gt, "to": operator.le, "below": operator.lt}
    return all(compare[key](value, _like(value, bound)) for key, bound in wanted.items())


def _like(value: Value, bound: Value) -> Value:
    return date.fromisoformat(bound) if isinstance(value, date) else bound


def _itself(value: Value) -> Value:
    return value


def _by(cells: list[dict[str, Value]], read: Callable[[Row], Value], *, descending: bool) -> list[dict[str, Value]]:
    """Sort stably, nothing last in both directions; `reverse` keeps equal cells in their order, as it must."""
    known = [cell for cell in cells if read(cell) is not None]
    return sorted(known, key=read, reverse=descending) + [cell for cell in cells if read(cell) is None]


def values(rows: Iterable[Row], read: Callable[[Row], Value]) -> list[Value]:
    """Return what is there; aggregations leave nulls out."""
    return [value for row in rows if (value := read(row)) is not None]


def total(numbers: Sequence[Value]) -> Value:
    """Return the sum, nothing for nothing; floats are added without losing digits."""
    if not numbers:
        return None
    if isinstance(numbers[0], float):
        return math.fsum(numbers)
    return sum(numbers, Decimal(0) if isinstance(numbers[0], Decimal) else 0)


def mean(numbers: Sequence[Value]) -> float | None:
    """Return the exact mean as a float."""
    return float(sum(map(Fraction, numbers)) / len(numbers)) if numbers else None


def median(numbers: Sequence[Value]) -> float | None:
    """Return the middle value, the mean of the two middle ones of an even number."""
    if not numbers:
        return None
    ordered = sorted(map(Fraction, numbers))
    low, high = ordered[(len(ordered) - 1) // 2], ordered[len(ordered) // 2]
    return float((low + high) / 2)


def quantile(numbers: Sequence[Value], q: float) -> float | None:
    """Return the value below which a fraction of the others lies, interpolated between two neighbours."""
    if not numbers:
        return None
    ordered = sorted(map(Fraction, numbers))
    place = Fraction(q) * (len(ordered) - 1)
    low = int(place)
    high = min(low + 1, len(ordered) - 1)
    return float(ordered[low] + (ordered[high] - ordered[low]) * (place - low))


def variance(numbers: Sequence[Value]) -> float | None:
    """Return the variance of a sample; nothing for fewer than two values."""
    if len(numbers) < 2:
        return None
    exact = [Fraction(number) for number in numbers]
    middle = sum(exact) / len(exact)
    return float(sum((number - middle) ** 2 for number in exact) / (len(exact) - 1))


def deviation(numbers: Sequence[Value]) -> float | None:
    """Return the square root of the variance."""
    spread = variance(numbers)
    return None if spread is None else math.sqrt(spread)


def product(numbers: Sequence[Value]) -> float | None:
    """Return the product as a float."""
    return float(math.prod(map(Fraction, numbers))) if numbers else None


def single(seen: Sequence[Value]) -> Value:
    """Return the value that all have; nothing when there are several."""
    return seen[0] if len(set(seen)) == 1 else None


def ratio(a: Value, b: Value) -> float | None:
    """Return a quotient; nothing for nothing, and nothing for a division by zero."""
    return None if a is None or b is None or b == 0 else float(Fraction(a) / Fraction(b))


class DifferentLengthsError(Exception):
    """Arrays of one cell have different lengths: the engine has to refuse."""


def element_wise(compute: Callable[[list[Value]], Value], arrays: Sequence[Sequence[Value]]) -> list[Value] | None:
    """Return what an aggregation makes of the elements at each place, where nulls are left out."""
    if len({len(array) for array in arrays}) > 1:
        raise DifferentLengthsError
    if not arrays:
        return None
    return [compute([array[i] for array in arrays if array[i] is not None]) for i in range(len(arrays[0]))]


def within(compute: Callable[[list[Value]], Value], array: Sequence[Value] | None) -> Value:
    """Return what is computed from the elements of an array."""
    return None if array is None else compute([element for element in array if element is not None])
