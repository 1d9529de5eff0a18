"""The last step of a query with a level of elements: each cell becomes one row for each position of its arrays.

Nothing before this step knows the level. So aggregates, engines and data cubes work with whole arrays, and a measure
such as a quantile always sees all elements.
"""

# ruff: noqa: S608 - names and texts are quoted, values are bound

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import literal, quote
from app_framework.olap.model.cube_model import Measure
from app_framework.olap.model.dimension import POSITION, ElementLevel, list_kept_members
from app_framework.olap.planner.cells import AggregatedCells, ConditionWriter, columns_of, indented
from app_framework.olap.planner.cuboids import GROUPING
from app_framework.olap.planner.requirements import asked_groupings

if TYPE_CHECKING:
    from app_framework.olap.planner.plan import QueryPlan

OTHER_LENGTH = "elements do not belong together"
"""The end of the error of an array that is not as long as that of the level."""

_CELLS = quote("#arrays")


@dataclass(frozen=True, slots=True)
class UnnestingWriter:
    """Writes the step from cells with arrays to the rows of a result."""

    elements: ElementLevel
    result: QueryPlan  # has the keys, the conditions on positions, and everything that chooses and sorts rows

    def write(self, cells: str, measures: Sequence[Measure], where: ConditionWriter) -> str:
        """Write the rows, given the query for the cells and their measures. `where` has the values of that query."""
        arrays = [measure.name for measure in measures if measure.type.family == "array"]
        length = self._write_length(sorted(arrays, key=lambda name: name != self.elements.of))
        passes = " AND ".join(map(where.over(AggregatedCells(self.result.tree)).write, self.result.conditions))
        values = [
            f"{quote(measure.name)}[{POSITION}] AS {quote(measure.name)}"
            if measure.name in arrays
            else quote(measure.name)
            for measure in measures
        ]
        keys = self.result.keys
        place = next((i for i, key in enumerate(keys) if key.level == self.elements.level), None)
        columns = [column for i, key in enumerate(keys) if i != place for column in columns_of(key)]
        if place is None:
            rows = self._write_at_member(length, passes)
        else:
            rows = self._write_at_positions(length, passes, place)
            columns.append(f"{POSITION} AS {quote(keys[place].name)}")
        select = f"SELECT {', '.join([*columns, *values, quote(GROUPING)])}"
        return f"WITH {_CELLS} AS MATERIALIZED (\n{indented(cells)}\n)\n{select} FROM (\n{indented(rows)}\n)"

    def _write_length(self, arrays: Sequence[str]) -> str:
        """Write the number of positions of a cell. It fails for arrays of different lengths."""
        length = f"coalesce({', '.join(f'len({quote(name)})' for name in arrays)})"
        checks = []
        for name in arrays[1:]:
            start = literal(f"level {self.elements.level.name!r} has ")
            middle = literal(f" positions, and measure {name!r} has ")
            message = f"concat({start}, {length}, {middle}, len({quote(name)}), {literal(f': their {OTHER_LENGTH}')})"
            checks.append(f"WHEN len({quote(name)}) <> {length} THEN error({message})")
        return f"CASE {' '.join(checks)} ELSE {length} END" if checks else length

    def _write_at_member(self, length: str, passes: str) -> str:
        """Write the cells, each with the only position that the filters keep, or with null if its arrays lack it."""
        members = list_kept_members(self.result.conditions) or ()
        position = next((member for member in members if isinstance(member, int) and 0 < member < 2**63), "NULL")
        kept = f"SELECT * FROM (SELECT CAST({position} AS BIGINT) AS {POSITION}) WHERE {passes}"
        return f"SELECT *, CASE WHEN {length} >= {position} THEN ({kept}) END AS {POSITION} FROM {_CELLS}"

    def _write_at_positions(self, length: str, passes: str, place: int) -> str:
        """Write the cells once for each position, and without one in the totals that roll up the level."""
        groupings = sorted(asked_groupings(len(self.result.keys), self.result.totals))
        by_position = [grouping for grouping in groupings if not grouping >> place & 1]
        rows = _write_groupings(by_position, place, f"unnest(range(1, {length} + 1))")
        if passes:
            rows = f"SELECT * FROM ({rows}) WHERE {passes}"
        if rolled_up := [grouping for grouping in groupings if grouping >> place & 1]:
            rows += f"\nUNION ALL\n{_write_groupings(rolled_up, place, 'CAST(NULL AS BIGINT)')}"
        return rows


def _write_groupings(groupings: Iterable[int], place: int, position: str) -> str:
    """Write the cells for some groupings of the result. Their own groupings lack the bit of the level at `place`."""
    below = (1 << place) - 1
    by_own = {grouping & below | grouping >> 1 & ~below: grouping for grouping in groupings}
    bits = quote(GROUPING)
    cases = " ".join(f"WHEN {own} THEN {grouping}" for own, grouping in by_own.items())
    return (
        f"SELECT * REPLACE (CAST(CASE {bits} {cases} END AS BIGINT) AS {bits}), {position} AS {POSITION}"
        f" FROM {_CELLS} WHERE {_CELLS}.{bits} IN ({', '.join(map(str, by_own))})"
    )
