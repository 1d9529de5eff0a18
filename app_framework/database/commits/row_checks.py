"""Finds the rows that fail the checks of their table: among new rows, and among stored ones at a start."""

# ruff: noqa: S608 - names are quoted, values are bound, and conditions are from the model

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import ROW_NUMBER, literal, names, quote
from app_framework._internal.tabular.row_problems import RowProblem
from app_framework._internal.tabular.rows import whole
from app_framework.database.errors import ModelProblem
from app_framework.database.versions.branches import Overlay

if TYPE_CHECKING:
    from app_framework._internal.tabular.values import Bound
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.row_check import RowCheck
    from app_framework.database.model.schema import TableSchema
    from app_framework.database.versions.version import Branch

EXAMPLES_MAX = 5
VALUE_CHARS_SHOWN = 60
ROWS_IN_STATEMENT = 256


def find_failed_rows(
    cursor: Cursor, table: TableSchema, rows: str, parameters: Sequence[object] = (), *, limit: int | None = None
) -> list[RowProblem]:
    """Return a problem for each row that fails a check, in the order of the rows.

    Args:
        cursor: a cursor that can read the rows.
        table: the table for which they are meant.
        rows: a relation with their columns, and their numbers in `ROW_NUMBER`.
        parameters: those of the relation.
        limit: the largest number of problems.
    """
    if not table.checks:
        return []
    reasons = " ".join(
        f"WHEN {check.failure} THEN concat({_write_values(table, check.columns)}, {literal(_describe_failure(check))})"
        for check in table.checks
    )
    found = cursor.rows(
        f"SELECT {quote(ROW_NUMBER)}, CASE {reasons} END FROM {rows}"
        f" WHERE {' OR '.join(check.failure for check in table.checks)} ORDER BY 1 LIMIT {limit or 'ALL'}",
        parameters,
    )
    return [RowProblem(whole(number), "", str(reason)) for number, reason in found]


def find_failed_values(cursor: Cursor, table: TableSchema, rows: Sequence[Sequence[Bound]]) -> set[int]:
    """Return the positions of those rows that fail a check. They have the values of all columns."""
    read = {name for check in table.checks for name in check.columns}
    columns = {place: column for place, column in enumerate(table.columns.values()) if column.name in read}
    casts = ", ".join(f"TRY_CAST(? AS {column.type.sql})" for column in columns.values())
    header = names([ROW_NUMBER, *(column.name for column in columns.values())])
    failed: set[int] = set()
    for first in range(0, len(rows), ROWS_IN_STATEMENT):
        chunk = rows[first : first + ROWS_IN_STATEMENT]
        listed = ", ".join(f"({first + offset}, {casts})" for offset in range(len(chunk)))
        values = [row[place] for row in chunk for place in columns]
        problems = find_failed_rows(cursor, table, f"(VALUES {listed}) AS sent({header})", values)
        failed.update(problem.row for problem in problems)
    return failed


def check_stored_rows(cursor: Cursor, table: TableSchema) -> Iterator[ModelProblem]:
    """Yield a problem for each check that rows of master fail."""
    for check in table.checks:
        if failures := _list_failures(cursor, table, check, quote(table.name)):
            advice = "Correct them in the source, or start without the check and replace or delete them."
            text = f"rows of table {table.name!r} fail {check.description}: {failures}\n{advice}"
            yield ModelProblem(check.path, "FAILED_CHECK", text)


def check_branch_rows(
    cursor: Cursor, tables: Mapping[str, TableSchema], branches: Collection[Branch]
) -> Iterator[ModelProblem]:
    """Yield a problem for each check that the own rows of a branch fail. An approval would bring them to master."""
    checks = [(table, check) for table in tables.values() for check in table.checks]
    if not checks:
        return
    for branch in branches:
        overlay = Overlay(cursor, branch, tables)
        for table, check in checks:
            if not overlay.has_own_rows(table):
                continue
            if failures := _list_failures(cursor, table, check, overlay.select_own_rows(table)):
                advice = "Start without the check, and correct or delete the branch."
                text = f"rows of table {table.name!r} in branch {branch.name!r} fail {check.description}"
                yield ModelProblem(check.path, "FAILED_CHECK", f"{text}: {failures}\n{advice}")


def _list_failures(cursor: Cursor, table: TableSchema, check: RowCheck, rows: str) -> str:
    """Return the number of failing rows and a line for each of the first ones; empty if there are none."""
    failing = f"FROM {rows} WHERE {check.failure}"
    count = cursor.count(f"SELECT count(*) {failing}")
    if not count:
        return ""
    # Without a key, the first columns let a person find the row.
    shown = [*dict.fromkeys([*(table.key or [*table.columns][:2]), *check.columns])]
    examples = cursor.rows(
        f"SELECT {_write_values(table, shown)} {failing} ORDER BY {quote(shown[0])}, 1 LIMIT {EXAMPLES_MAX}"
    )
    return "\n".join([f"{count:,}.", *(f"    {example}" for (example,) in examples)])


def _describe_failure(check: RowCheck) -> str:
    return f", which fails {check.description}"


def _write_values(table: TableSchema, columns: Sequence[str]) -> str:
    """Return the SQL of a text with the values of some columns: "quantity is -3, pnl has 249 elements"."""
    texts = []
    for name in columns:
        value = f"' is ' || left(CAST({quote(name)} AS VARCHAR), {VALUE_CHARS_SHOWN})"
        if table.columns[name].type.family == "array":
            value = f"' has ' || len({quote(name)}) || if(len({quote(name)}) = 1, ' element', ' elements')"
        texts.append(f"{literal(name)} || coalesce({value}, ' is null')")
    return f"concat_ws(', ', {', '.join(texts)})"
