"""Turns many small changes of a commit into a few with the same result, because each statement takes milliseconds.

A row is removed by the first later delete that it satisfies, unless an insert has replaced it before. One query finds
that delete for the present rows and for the new ones. This gives each delete its count, and shows which new rows stay.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from typing import TYPE_CHECKING, cast

from app_framework._internal.tabular.quoting import names, quote
from app_framework._internal.tabular.rows import Row, whole
from app_framework.database.commits.request import CheckedRows, find_key_places
from app_framework.database.commits.staging import BATCH, ROW, find_unique_references, try_insert
from app_framework.database.model.changes import Condition, Delete, IncomingRow, Insert
from app_framework.database.model.keys import KeyCondition, with_keys

if TYPE_CHECKING:
    from app_framework._internal.tabular.values import Bound
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.schema import Reference, TableSchema

FEW_CHANGES = 8
"""The most changes of a table that are applied one by one."""
MERGED_MAX = 1_024
"""The most changes that are merged at once. It bounds the size of statements."""
PARAMETERS_MAX = 16
"""The most values in the condition of a delete that is merged."""


@dataclass(frozen=True, slots=True)
class MergedDelete(Delete):
    """Several deletes as one."""

    columns: tuple[str, ...]  # those that its condition reads


@dataclass(frozen=True, slots=True)
class _NewRow:
    place: int  # that of its insert among the merged changes
    key: object  # equal only for rows that replace each other
    values: tuple[Bound, ...]
    sent: IncomingRow


@dataclass(frozen=True)
class ChangeMerger[Other]:
    """Applies the changes of a commit in an open transaction. It leaves changes of other kinds as they are."""

    cursor: Cursor
    tables: Mapping[str, TableSchema]
    references: Sequence[Reference]
    select_rows: Callable[[TableSchema], str]  # returns the rows of a table after the changes so far, as SQL
    apply_change: Callable[[CheckedRows | Insert | Delete | Other], int]  # returns the number of its rows

    def apply(self, changes: Sequence[CheckedRows | Insert | Delete | Other]) -> list[int]:
        """Apply changes as if one followed the other, and return the number of rows that each added or removed."""
        if len(changes) <= FEW_CHANGES:
            return [*map(self.apply_change, changes)]
        counts: list[int] = []
        for is_small, group in groupby(changes, self._is_small):
            run = [*group]
            if not is_small:
                counts += map(self.apply_change, run)
                continue
            for start in range(0, len(run), MERGED_MAX):
                counts += self._apply_run(cast("list[CheckedRows | Delete]", run[start : start + MERGED_MAX]))
        return counts

    def _is_small(self, change: object) -> bool:
        """Return whether a change is quick, and concerns each row by itself. A hand-written condition may not."""
        if isinstance(change, Delete):
            return change.condition.where is not None and len(change.condition.parameters) <= PARAMETERS_MAX
        return isinstance(change, CheckedRows) and not change.insert.texts

    def _apply_run(self, changes: Sequence[CheckedRows | Delete]) -> list[int]:
        """Apply small changes table by table. None of them reads another table."""
        by_table = defaultdict[str, list[int]](list)
        for place, change in enumerate(changes):
            by_table[change.table].append(place)
        counts: dict[int, int] = {}
        for name, places in by_table.items():
            own = [changes[place] for place in places]
            counts.update(zip(places, self._apply_to_table(self.tables[name], own), strict=True))
        return [counts[place] for place in range(len(changes))]

    def _apply_to_table(self, table: TableSchema, changes: Sequence[CheckedRows | Delete]) -> list[int]:
        if len(changes) <= FEW_CHANGES:
            return [*map(self.apply_change, changes)]
        # An insert that may break a reference runs alone, so that it is refused with its own row numbers.
        references = find_unique_references(table, self.references)
        end = min(
            (self._find_collision(table, changes, one.target_columns) for one in references), default=len(changes)
        )
        return [*self._apply_merged(table, changes[:end]), *map(self.apply_change, changes[end:])]

    def _find_collision(
        self, table: TableSchema, changes: Sequence[CheckedRows | Delete], unique: Sequence[str]
    ) -> int:
        """Return the place of the first insert that repeats the `unique` columns of a living row, or else the end."""
        end = len(changes)
        deletes = _list_deletes(changes)
        columns = names(unique)
        row_end = f"CASE {_write_cases(deletes)} ELSE {end} END" if deletes else str(end)
        if table.key:
            replaced = f'lead("##place") OVER (PARTITION BY {names(table.key)} ORDER BY "##place")'
            # A new row lives until it is replaced, because `_insert_rows` deletes it only after inserting all others.
            row_end = f'least({replaced}, CASE WHEN "##place" < 0 THEN {row_end} ELSE {end} END)'
        earlier = f'PARTITION BY {columns} ORDER BY "##index" ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING'
        query = f"""
            SELECT "##place" FROM (SELECT *, {row_end} AS "##end" FROM "##all" AS {quote(table.name)})
            WHERE {" AND ".join(f"{quote(name)} IS NOT NULL" for name in unique)}
            QUALIFY "##place" >= 0 AND max("##end") OVER ({earlier}) > "##place"
            ORDER BY "##place" LIMIT 1
        """
        same_values = Condition(f'({columns}) IN (SELECT {columns} FROM "##new")')
        first = self._query_rows(table, list(_list_new_rows(changes)), same_values, query, deletes)
        return whole(first[0][0]) if first else end

    def _apply_merged(self, table: TableSchema, changes: Sequence[CheckedRows | Delete]) -> list[int]:
        rows = [*_list_new_rows(changes)]
        deletes = _list_deletes(changes)
        counts = Counter(row.place for row in rows)
        removed: set[int] = set()
        if deletes:
            delete = _merge_deletes(table, [*deletes.values()])
            for place, index, count in self._match_deletes(table, rows, deletes, delete.condition):
                counts[place] += count
                removed.add(index)
            self.apply_change(delete)
        self._insert_rows(table, rows, removed)
        return [counts[place] for place in range(len(changes))]

    def _match_deletes(
        self, table: TableSchema, rows: Sequence[_NewRow], deletes: Mapping[int, Condition], any_delete: Condition
    ) -> list[tuple[int, int, int]]:
        """Return the place of a delete, the index of a new row or -1 for present ones, and how many it removes."""
        same_key = " AND ".join(f"later.{quote(name)} = found.{quote(name)}" for name in table.key) or "false"
        query = f"""
            SELECT "##delete", "##index", count(*)
            FROM (SELECT *, CASE {_write_cases(deletes)} END AS "##delete" FROM "##all" AS {quote(table.name)}) AS found
            WHERE "##delete" IS NOT NULL AND NOT EXISTS (
                FROM "##new" AS later
                WHERE {same_key} AND later."##place" > found."##place" AND later."##place" < found."##delete"
            )
            GROUP BY ALL
        """
        matches = self._query_rows(table, rows, any_delete, query, deletes)
        return [(whole(place), whole(index), whole(count)) for place, index, count in matches]

    def _query_rows(
        self,
        table: TableSchema,
        rows: Sequence[_NewRow],
        present: Condition,
        query: str,
        deletes: Mapping[int, Condition],
    ) -> Sequence[Row]:
        """Run a query that has the cases of `deletes`. "##new" has the new rows, and "##all" also some present ones."""
        columns = names(table.columns)
        sql = f"""
            WITH "##new" AS (
                SELECT (CAST('{[row.place for row in rows]}' AS INTEGER[]))[{ROW}] AS "##place",
                    {ROW} - 1 AS "##index", {columns}
                FROM {BATCH}
            ),
            "##all" AS (
                FROM "##new" UNION ALL
                SELECT -1, -1, {columns} FROM {self.select_rows(table)} AS {quote(table.name)} WHERE {present.sql}
            )
            {query}
        """
        parameters = [*present.parameters, *(value for own in deletes.values() for value in own.parameters)]
        with try_insert(self.cursor, replace(table, key=()), (), "", Insert(table.name, [row.sent for row in rows])):
            return self.cursor.rows(sql, parameters)

    def _insert_rows(self, table: TableSchema, rows: Sequence[_NewRow], removed: set[int]) -> None:
        """Insert the last row of each key, and delete those that are `removed`."""
        last = sorted({row.key: index for index, row in enumerate(rows)}.values())
        # A removed row with a key has still replaced an earlier one, and a following branch goes on hiding that key.
        inserted = [rows[index].sent for index in last if table.key or index not in removed]
        if inserted:
            self.apply_change(Insert(table.name, inserted))
        places = find_key_places(table)
        keys = [[rows[index].values[place] for place in places] for index in last if index in removed]
        if table.key and keys:
            self.apply_change(MergedDelete(table.name, with_keys(table, keys), table.key))


def _list_new_rows(changes: Sequence[CheckedRows | Delete]) -> Iterator[_NewRow]:
    for place, change in enumerate(changes):
        if isinstance(change, CheckedRows):
            sent_rows = cast("Sequence[IncomingRow]", change.insert.rows)
            for (key, values), sent in zip(change.rows.items(), sent_rows, strict=True):
                yield _NewRow(place, key if isinstance(key, tuple) else object(), values, sent)


def _list_deletes(changes: Sequence[CheckedRows | Delete]) -> dict[int, Condition]:
    return {place: change.condition for place, change in enumerate(changes) if isinstance(change, Delete)}


def _write_cases(deletes: Mapping[int, Condition]) -> str:
    """Return the branches of a CASE whose value is the place of the first later delete that a row satisfies."""
    return " ".join(f'WHEN "##place" < {place} AND ({own.sql}) THEN {place}' for place, own in deletes.items())


def _merge_deletes(table: TableSchema, conditions: Sequence[Condition]) -> MergedDelete:
    """Return the delete of the rows that satisfy any condition. It looks up keys, instead of testing each of them."""
    keys: list[Sequence[object]] = []
    others = []
    for condition in conditions:
        if isinstance(condition, KeyCondition) and condition.is_exact:
            keys += condition.keys
        else:
            others.append(condition)
    if keys:
        others.append(with_keys(table, keys))
    columns = tuple(sorted({name for condition in conditions for name in condition.where or ()}))
    if len(others) == 1:
        return MergedDelete(table.name, others[0], columns)
    sql = " OR ".join(f"({condition.sql})" for condition in others) or "false"
    parameters = [value for condition in others for value in condition.parameters]
    return MergedDelete(table.name, Condition(f"({sql})", parameters), columns)
