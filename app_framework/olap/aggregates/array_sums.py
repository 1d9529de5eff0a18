"""Sums of arrays in aggregates. This module is pure.

A group stores a list with one entry for each position. Beside the sum, an entry has what a correction needs: the number
of values, and for doubles the sum of their magnitudes. As in a query, the elements are unnested and streamed.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from app_framework._internal.tabular.datatype import BIGINT
from app_framework._internal.tabular.quoting import quote
from app_framework.olap.aggregates.fallback import FAIL, write_is_precise
from app_framework.olap.model.aggregation import SUM, Argument, StatePart, summand
from app_framework.olap.model.cube_model import AggregateMeasure

ELEMENTS_MAX = 5_000_000
"""The most elements in all arrays of one aggregate. Each takes 24 bytes."""


@dataclass(frozen=True, slots=True)
class ArraySum:
    """The stored sum of the arrays of a measure.

    Its `write_` methods for entries return queries with the members `k0`, `k1`, …, a `place` and an `entry`.
    """

    array: Argument  # the array of a row
    name: str  # the name of its column

    @staticmethod
    def of(measure: AggregateMeasure) -> ArraySum | None:
        """Return the sum that aggregates store for a measure, None if that is not a sum of arrays."""
        is_sum = measure.by_element and measure.aggregation.by_element == SUM.by_element
        return ArraySum(measure.arguments[0], f"#array {measure.name}") if is_sum else None

    @property
    def parts(self) -> tuple[StatePart, ...]:
        """The ordinary parts that are stored beside it: the number of all elements, and that of the arrays."""
        state = SUM.state and SUM.state([Argument(f"len({self.array.sql})", BIGINT)], ())
        assert state is not None
        return state.parts

    def write_value(self, table: str, elements: str, arrays: str) -> str:
        """Return the SQL of the sum of a group, given the columns of its `parts`.

        If its arrays have different lengths, only the rows can give the result or the error.
        """
        sums = f'list_transform({table}.{quote(self.name)}, lambda "#entry": "#entry".total)'
        return (
            f"CASE WHEN {elements} = 0 THEN [] WHEN {elements} = {arrays} * len({table}.{quote(self.name)}) THEN {sums}"
            f" WHEN {arrays} > 0 THEN {FAIL} END"
        )

    def write_row_entries(self, keys: Sequence[str], rows: str) -> str:
        """Write the entries for some rows, grouped by the expressions `keys`."""
        magnitude = ", 'magnitude': sum(abs(item))" if self._is_float else ""
        entry = f"{{'total': sum(item), 'n': count(item){magnitude}}}"
        return _group_items(len(keys), entry, _unnest(keys, summand(self.array), rows))

    def write_group_entries(self, keys: Sequence[str], groups: str) -> str:
        """Write the entries for stored groups, merged by the columns `keys`."""
        magnitude = ", 'magnitude': sum(item.magnitude)" if self._is_float else ""
        entry = f"{{'total': sum(item.total), 'n': CAST(sum(item.n) AS BIGINT){magnitude}}}"
        return _group_items(len(keys), entry, _unnest(keys, quote(self.name), groups))

    def write_corrected_entries(self, keys: int, stored: str, added: str, removed: str) -> str:
        """Write stored entries plus those of added rows, minus those of removed rows. They have only their sums."""
        sources = {"stored": stored, "added": added, "removed": removed}
        items = " UNION ALL BY NAME ".join(
            f"SELECT * RENAME (entry AS {name}) FROM ({sql})" for name, sql in sources.items()
        )

        def correct(field: str) -> str:
            return f"(sum(stored.{field}) - coalesce(sum(removed.{field}), 0) + coalesce(sum(added.{field}), 0))"

        total = correct("total")
        if self._is_float:
            # Gains and losses cancel at some position of most sums, so the sum itself would be too strict a measure.
            is_precise = write_is_precise("sum(removed.magnitude)", correct("magnitude"))
            total = f"CASE WHEN {is_precise} THEN {total} ELSE {FAIL} END"
        total = f"CASE WHEN sum(stored.n) > coalesce(sum(removed.n), 0) THEN {total} ELSE sum(added.total) END"
        return _group_items(keys, f"{{'total': {total}}}", items)

    @property
    def _is_float(self) -> bool:
        return self.array.type.element.family == "float"


def join_entries(groups: str, keys: Sequence[str], entries: Mapping[str, str]) -> str:
    """Return the SQL of groups with further columns for sums of arrays.

    Args:
        groups: the query for the groups.
        keys: its columns with members, as SQL.
        entries: the query for the entries of each new column.
    """
    if not entries:
        return groups
    columns = ["g.*"]
    joins = []
    for n, (name, sql) in enumerate(entries.items()):
        lists = ", ".join([*_name_keys(len(keys)), "list(entry ORDER BY place) AS entries"])
        same = " AND ".join(f"a{n}.k{i} IS NOT DISTINCT FROM g.{key}" for i, key in enumerate(keys)) or "true"
        columns.append(f"a{n}.entries AS {quote(name)}")
        joins.append(f"LEFT JOIN (SELECT {lists} FROM ({sql}) GROUP BY ALL) AS a{n} ON {same}")
    return f"SELECT {', '.join(columns)} FROM ({groups}) AS g {' '.join(joins)}"


def _unnest(keys: Sequence[str], array: str, source: str) -> str:
    names = ", ".join([*_name_keys(len(keys)), "items"])
    items = [*_name_keys(len(keys)), "unnest(items) AS item", "unnest(range(len(items))) AS place"]
    return f"SELECT {', '.join(items)} FROM (SELECT {', '.join([*keys, array])} FROM {source}) AS arrays({names})"


def _group_items(keys: int, entry: str, items: str) -> str:
    by = ", ".join([*_name_keys(keys), "place"])
    return f"SELECT {by}, {entry} AS entry FROM ({items}) GROUP BY {by}"


def _name_keys(count: int) -> list[str]:
    return [f"k{i}" for i in range(count)]
