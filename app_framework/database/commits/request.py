"""A commit that waits for the writer."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from app_framework._internal.tabular.row_problems import RejectedRow
from app_framework._internal.tabular.values import Bound
from app_framework.database.commits.key_index import has_rowids
from app_framework.database.commits.request_keys import RequestKey
from app_framework.database.commits.staging import RowReader
from app_framework.database.model.changes import Change, Insert, OnError
from app_framework.database.model.schema import TableSchema
from app_framework.database.versions.receipt import Receipt

FEW_ROWS = 256
"""The largest number of rows that are checked without a temporary table."""

RejectsRecorder = Callable[[Sequence[RejectedRow], int], Sequence[Receipt]]
"""Takes the rejected rows and the version of a running commit, and returns more receipts. With any, it is a version."""


@dataclass(frozen=True, slots=True)
class CommitRequest:
    """The arguments of `Database.submit_commit`."""

    changes: Sequence[Change | CheckedRows]
    on_error: OnError
    branch: str
    receipt: Receipt | None
    new_version: bool
    record_rejects: RejectsRecorder | None = None
    is_copy: bool = False  # whether a source could replay it
    key: RequestKey | None = None  # lets it count once, however often it is submitted
    # The positions of several tables in their sources, by table. They are stored also if no row changes.
    positions: Mapping[str, Receipt] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class CheckedRows:
    """An insert of a few rows that fit the columns and the key. `apply_table_checks` looks at the rest."""

    table: str
    insert: Insert
    # The values of all columns, by something that is equal exactly if the engine takes two keys for equal.
    rows: Mapping[object, tuple[Bound, ...]]


def check_few_rows(tables: Mapping[str, TableSchema], changes: Sequence[Change]) -> Sequence[Change | CheckedRows]:
    """Return the changes of a commit, with `CheckedRows` for its inserts if they are small and have no problem.

    Other inserts need `Staging`, which also explains problems.
    """
    inserted = [change.rows for change in changes if isinstance(change, Insert)]
    if sum(len(rows) for rows in inserted if isinstance(rows, list | tuple)) > FEW_ROWS:
        return changes
    return [_check_rows(tables[change.table], change) if isinstance(change, Insert) else change for change in changes]


def _check_rows(table: TableSchema, insert: Insert) -> CheckedRows | Insert:
    if not isinstance(insert.rows, list | tuple):  # other rows may be read only once
        return insert
    if table.parts is not None:  # the engine computes the parts of rows
        return insert
    families = [table.columns[name].type.family for name in table.key]
    # Only the engine knows which of these values are equal. Floats are read rounded, and every NaN as one object.
    if {"array", "other"} & {*families} or not has_rowids(table):
        return insert
    reader = RowReader(table, texts=insert.texts)
    places = find_key_places(table)
    rows: dict[object, tuple[Bound, ...]] = {}
    for row in insert.rows:
        values, problems = reader.read(0, reader.named(row))
        if problems or any(values[place] is None for place in places):
            return insert
        key = tuple(values[place] for place in places)
        rows[key or object()] = tuple(values)
    return CheckedRows(table.name, insert, rows) if len(rows) == len(insert.rows) else insert


def find_key_places(table: TableSchema) -> list[int]:
    """Return the positions of the key's columns in a row."""
    columns = [*table.columns]
    return [columns.index(name) for name in table.key]
