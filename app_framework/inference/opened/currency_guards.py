"""Makes the measures of amounts null in each cell whose rows have several currencies."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.aggregation import AGGREGATIONS

if TYPE_CHECKING:
    from app_framework.olap.model.definition import CubeDefinition, MeasureDefinition

DESCRIPTION = "Empty where its rows have several currencies."
_COUNTS = ("count", "count_distinct", "approx_count_distinct")
_BALANCES = ("closing", "opening")
_NAME = r'"(?:[^"]|"")*"|[^\W\d]\w*'
_TOKEN = re.compile(
    rf"""'(?:[^']|'')*'|(?i:\bAS\s+\w+)|\d[\w.]*|(?P<path>(?:{_NAME})(?:\.(?:{_NAME}))*)(?P<call>\s*\()?"""
)


@dataclass(frozen=True, slots=True)
class CurrencyColumn:
    """A column with several currencies, as a cube over some table sees it."""

    table: str  # the base table of the cube
    path: tuple[str, ...]  # the references that lead to the column, and its name
    amounts: frozenset[str]  # the columns of the base table that are in these currencies, in lower case
    factors: frozenset[str]  # its other numbers that may be exchange rates, in lower case

    def is_currency_of(self, expression: str) -> bool:
        """Return whether an expression over rows is an amount in these currencies. With a rate, it may be converted."""
        paths = {*_list_paths(expression)}
        names = {path[0] for path in paths if len(path) == 1}
        is_converted = any(len(path) > 1 for path in paths) or {self.path[-1].casefold(), *self.factors} & names
        return bool(names & self.amounts) and not is_converted


def guard_amounts(
    cube: CubeDefinition, currencies: Sequence[CurrencyColumn]
) -> tuple[CubeDefinition, dict[str, CurrencyColumn]]:
    """Return a cube that adds no amounts of different currencies, and the currency of each measure that has changed.

    Each such measure becomes a formula over hidden ones: its value over all rows, and their least and greatest
    currency. Running totals and shares then follow, because they compute a formula over all rows that they cover.
    """
    own = [currency for currency in currencies if currency.table == cube.base]
    if not own:
        return cube, {}
    builder = _GuardBuilder(cube, own)
    measures = [builder.guard(measure) for measure in cube.measures]
    return replace(cube, measures=(*measures, *builder.hidden.values())), builder.guarded


class _GuardBuilder:
    """Collects the hidden measures of the guards of one cube."""

    def __init__(self, cube: CubeDefinition, currencies: Sequence[CurrencyColumn]) -> None:
        self.hidden: dict[tuple[str, str], MeasureDefinition] = {}  # by the name of the original, and their purpose
        self.guarded: dict[str, CurrencyColumn] = {}
        self._currencies = currencies
        self._measures = {measure.name: measure for measure in cube.measures}
        names = (*self._measures, *(level.name for level in cube.levels), *(alias for alias, _ in cube.aliases))
        self._taken = {name.casefold() for name in names}

    def guard(self, measure: MeasureDefinition) -> MeasureDefinition:
        """Return a measure with its guard, if it needs one."""
        is_balance = measure.kind in _BALANCES
        aggregate = self._find_aggregate(measure) if is_balance else measure
        if aggregate is None or aggregate.kind not in AGGREGATIONS or aggregate.kind in _COUNTS:
            return measure
        currency = next((own for own in self._currencies if own.is_currency_of(aggregate.argument)), None)
        if currency is None:
            return measure
        self.guarded[measure.name] = currency
        # A missing currency is one of its own, and a row without an amount has none.
        code = f"coalesce(upper(trim(CAST({'.'.join(map(quote, currency.path))} AS VARCHAR))), '')"
        argument = f"CASE WHEN ({aggregate.argument}) IS NOT NULL THEN {code} END"
        ends = []
        for kind in ("min", "max"):
            end = self._hide(replace(aggregate, kind=kind, argument=argument, options={}), f"{kind}_currency")
            if is_balance:  # the rows of its last days count, which may be outside the cell
                end = self._hide(replace(measure, argument=end), f"{kind}_currency")
            ends.append(quote(end))
        formula = f"CASE WHEN {ends[0]} = {ends[1]} THEN {quote(self._copy_unguarded(measure))} END"
        description = measure.description or DESCRIPTION
        return replace(measure, kind="formula", argument=formula, options={}, description=description, each="")

    def _find_aggregate(self, balance: MeasureDefinition) -> MeasureDefinition | None:
        """Return the measure of which a balance is the value, perhaps for each account."""
        found = self._measures.get(balance.argument)
        return self._measures.get(found.argument) if found is not None and found.kind == "per" else found

    def _copy_unguarded(self, measure: MeasureDefinition) -> str:
        """Add a measure as it was. A balance of a guarded one would go back to the last day with a single currency."""
        if measure.kind in (*_BALANCES, "per"):
            measure = replace(measure, argument=self._copy_unguarded(self._measures[measure.argument]))
        elif measure.kind != "sum_product":  # a hidden measure of a bare column would hide that column from formulas
            measure = replace(measure, argument=f"({measure.argument})")
        return self._hide(measure, "in_any_currency")

    def _hide(self, measure: MeasureDefinition, purpose: str) -> str:
        """Add a hidden variant of a measure once, and return its name."""
        if (measure.name, purpose) not in self.hidden:
            name = _choose_name(f"{measure.name}_{purpose}", self._taken)
            self._taken.add(name.casefold())
            self.hidden[measure.name, purpose] = replace(measure, name=name, caption=None, format=None, visible=False)
        return self.hidden[measure.name, purpose].name


def find_level(cube: CubeDefinition, currency: CurrencyColumn) -> str:
    """Return the name of the level with the currencies, or an empty text."""
    wanted = {tuple(name.casefold() for name in currency.path)}
    return next((level.name for level in cube.levels if level.visible and {*_list_paths(level.text)} == wanted), "")


def _list_paths(expression: str) -> Iterator[tuple[str, ...]]:
    """Yield the names in an expression in lower case, without those of functions and types.

    >>> [*_list_paths('round(CAST("Net amount" AS DOUBLE) * rates.rate)')]
    [('net amount',), ('rates', 'rate')]
    """
    for token in _TOKEN.finditer(expression):
        if token["path"] and not token["call"]:
            names = re.findall(_NAME, token["path"].casefold())
            yield tuple(name[1:-1].replace('""', '"') if name[0] == '"' else name for name in names)


def _choose_name(name: str, taken: Collection[str]) -> str:
    while name.casefold() in taken:
        name += "_"
    return name
