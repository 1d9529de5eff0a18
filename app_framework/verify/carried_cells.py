"""The rows of a result that have no facts, but a value from another time: an account without postings has a balance."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from itertools import product
from random import Random
from typing import TYPE_CHECKING, cast

from app_framework.verify.aggregations import AGGREGATIONS, NotVerifiedError
from app_framework.verify.cell import Cell
from app_framework.verify.statement import NaiveStatement
from app_framework.verify.steps import QueryDocument

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import Row
    from app_framework.verify.naive_model import NaiveLevel
    from app_framework.verify.raw_rows import RawRows

TOGETHER_MAX = 100
"""The most cells of each kind, shown and not shown, that one statement tests."""
TOGETHER_CHARS_MAX = 3_000
"""The longest statement for that, without the cells. DuckDB needs many seconds to plan deeply nested ones."""
SINGLY_MAX = 2
"""The most cells of each kind that are tested one by one otherwise."""
CANDIDATES_MAX = 100_000


class CarriedCells:
    """Checks which cells without rows a result has."""

    def __init__(self, raw: RawRows, query: QueryDocument, levels: Sequence[NaiveLevel]) -> None:
        self._raw = raw
        self._query = query
        self._levels = levels
        self._chance = Random(repr(query))  # noqa: S311 - the same query always has the same sample
        statement = NaiveStatement(raw, query)
        self._carried = [operand for name in statement.asked for operand in statement.list_carried(name)]

    @property
    def are_possible(self) -> bool:
        """Whether a measure of the query brings values from other times."""
        return bool(self._carried)

    def find_wrong(self, with_rows: Collection[Row], added: Collection[Row]) -> tuple[set[Row], set[Row], str]:
        """Return some cells that a result must not have, some that it lacks, and the statement that shows it.

        Args:
            with_rows: the cells that have rows.
            added: the other cells of the result.
        """
        absent = [cell for cell in self._list_candidates() if cell not in with_rows and cell not in added]
        cells, carried, sql = self._test(sorted(added, key=repr), sorted(absent, key=repr))
        more = {cell for cell in cells if cell in added and cell not in carried}
        return more, {cell for cell in carried if cell not in added}, sql

    def _test(self, *kinds: Sequence[Row]) -> tuple[list[Row], set[Row], str]:
        """Return some cells of each kind, those of them that have a value, and a statement."""
        cells = self._sample(kinds, TOGETHER_MAX)
        with suppress(NotVerifiedError):  # the engine does not support every nesting in this form
            if cells and len(self._begin().carried(self._levels, cells[:1])) <= TOGETHER_CHARS_MAX:
                sql = self._begin().carried(self._levels, cells)
                return cells, {cells[cast("int", at)] for (at,) in self._raw.run(sql)}, sql
        cells = self._sample(kinds, SINGLY_MAX)
        statements = {cell: self._begin().is_carried(self._levels, cell) for cell in cells}
        carried = {cell for cell, sql in statements.items() if self._raw.run(sql)[0][0]}
        wrong = (sql for cell, sql in statements.items() if (cell in carried) != (cell in kinds[0]))
        return cells, carried, next(wrong, "")

    def _sample(self, kinds: Sequence[Sequence[Row]], most: int) -> list[Row]:
        return [cell for cells in kinds for cell in self._chance.sample(cells, min(most, len(cells)))]

    def _list_candidates(self) -> set[Row]:
        """Return the cells of all members that ever had rows, in the periods that have some or that shifts fill."""
        statement = self._begin()
        ways = {way for name in self._carried for way in statement.list_carrying_levels(name)}
        found: set[Row] = set()
        for times in {frozenset(statement.list_times([way])) for way in ways}:
            if any(condition.levels & times and condition.levels - times for condition in statement.filters):
                continue  # alternatives that mix time and other levels have no single set of periods
            kept = times | statement.model.slicing.keys()
            shown = [level for level in self._levels if level in kept]
            others = [level for level in self._levels if level not in kept]
            filters = Cell({}, statement.filters)
            periods = self._list_members(filters.filtered(lambda one, kept=kept: one.levels <= kept), shown)  # type: ignore[misc]
            periods += self._list_filled(shown)
            members = self._list_members(filters.filtered(lambda one, own=times: not one.levels & own), others)  # type: ignore[misc]
            places = [[*shown, *others].index(level) for level in self._levels]
            for period, member in product(periods, members[: max(1, CANDIDATES_MAX // max(1, len(periods)))]):
                found.add(tuple((*period, *member)[place] for place in places))
        return found

    def _list_members(self, cell: Cell, levels: Sequence[NaiveLevel]) -> list[Row]:
        if not levels:
            return [()]
        return self._raw.run(f"FROM {self._begin().cells(cell, levels, self._carried)[0]} ORDER BY ALL")

    def _list_filled(self, levels: Sequence[NaiveLevel]) -> list[Row]:
        """Return all periods of the calendar, if the measures have values only where shifts move rows to."""
        statement = self._begin()
        parts = [part.kind for part in statement.built_on(*self._carried)]
        if not levels or statement.model.slicing or not {*parts} <= {"date_shift", *AGGREGATIONS}:
            return []
        with suppress(NotVerifiedError):  # the levels are not stretches of time
            return self._raw.run(statement.periods(levels))
        return []

    def _begin(self) -> NaiveStatement:
        return NaiveStatement(self._raw, self._query)
