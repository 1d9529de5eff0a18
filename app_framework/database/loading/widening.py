"""Wider types that keep every value, but compare differently. They are refused wherever values are compared."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import quote
from app_framework.database.errors import ModelProblem
from app_framework.database.model.schema import Reference, Table, TableSchema
from app_framework.database.versions.savepoint import has_rows, has_values, list_row_tables

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor


@dataclass(frozen=True, slots=True)
class Widening:
    """A column whose stored values compare differently since this start."""

    table: Table
    column: str
    old: DataType
    reason: str

    def refuse(self, use: str) -> ModelProblem:
        """Return the problem that a part of the model compares the column."""
        text = (
            f"column {self.column!r} of table {self.table.name!r} cannot be widened, because {use} compares it:"
            f" {self.reason}. Declare it as {self.old.sql.lower()} again, and add another column for new values."
        )
        return ModelProblem((*self.table.path, "columns", self.column), "TABLE_DIFFERS", text)


def explain_new_meaning(cursor: Cursor, row_tables: Sequence[str], column: str, old: DataType, new: DataType) -> str:
    """Return why the stored values of a column compare differently in a wider type, "" if they do not."""
    before = old
    after = new
    name = quote(column)
    while before.family == after.family == "array":
        before = before.element
        after = after.element
    if (before.sql, after.sql) == ("FLOAT", "DOUBLE"):
        differs = f"CAST(CAST({name} AS VARCHAR) AS {new.sql}) IS DISTINCT FROM CAST({name} AS {new.sql})"
        is_inexact = has_rows(cursor, row_tables, differs)
        return "a float such as 0.19 becomes 0.1899999976, which differs from a new 0.19" if is_inexact else ""
    reason = {
        ("uuid", "text"): "as texts, two spellings of one UUID differ",
        ("date", "timestamp"): "a date stands for its whole day, and would become its first moment",
        ("date", "zoned"): "a date stands for its whole day, and would become its first moment",
    }.get((before.family, after.family), "")
    return reason if reason and has_values(cursor, row_tables, column) else ""


def check_widenings(
    cursor: Cursor, widenings: Iterable[Widening], tables: Mapping[str, TableSchema], references: Sequence[Reference]
) -> Iterator[ModelProblem]:
    """Yield a problem for each column after whose widening a key or a reference would find other rows."""
    for widening in widenings:
        table = widening.table
        is_date = widening.old.family == "date"
        uses = ["the key"] if widening.column in table.key and not is_date else []
        for reference in references:
            for source, target in zip(reference.source_columns, reference.target_columns, strict=True):
                is_source = (reference.source, source) == (table.name, widening.column)
                if is_date and target == reference.latest:
                    is_changed = is_source and _has_times_of_day(cursor, tables[reference.target], target)
                else:  # dates that were equal stay equal
                    is_changed = not is_date and (
                        is_source or (reference.target, target) == (table.name, widening.column)
                    )
                uses += [f"`{reference}`"] * is_changed
        if uses:
            yield widening.refuse(uses[0])


def _has_times_of_day(cursor: Cursor, table: TableSchema, column: str) -> bool:
    return has_rows(cursor, list_row_tables(cursor, table.name), f"{quote(column)} <> CAST({quote(column)} AS DATE)")
