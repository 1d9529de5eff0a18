"""Matching of typed columns, such as those of Arrow, with the columns of a table."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import islice
from typing import TypeGuard

from app_framework._internal.tabular.columns import Column, fits, misfit, write_conversion
from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.row_problems import RowProblem
from app_framework._internal.tabular.rows import ArrowStream
from app_framework.database.model.schema import TableSchema
from app_framework.errors import near_matches

PROBLEMS_MAX = 20
"""The largest number of problems in one error."""


def is_arrow(rows: object) -> TypeGuard[ArrowStream]:
    """Return whether rows are columns of Arrow."""
    return hasattr(rows, "__arrow_c_stream__")


class ColumnMatch:
    """The conversion of typed columns to those of a table, without cutting, rounding or guessing values.

    Args:
        table: the table.
        sent: the received columns, by their names in the table.

    Attributes:
        problems: received columns that the table does not have, or whose type never fits.
        casts: whether a column needs another type, or is missing.
    """

    def __init__(self, table: TableSchema, sent: Mapping[str, Column]) -> None:
        self._table = table
        self._sent = sent
        self.problems = [*self._unknown(), *self._unfit()]
        self.casts = any(name not in sent or sent[name].type.sql != c.type.sql for name, c in table.columns.items())

    @property
    def taken(self) -> str:
        """The received columns that are read, as SQL, in the order of the table."""
        taken = [name for name in self._table.columns if name in self._sent]
        return ", ".join(f"{quote(self._sent[name].name)} AS {quote(name)}" for name in taken)

    @property
    def cast(self) -> str:
        """The columns of the table as SQL over the received ones. A missing column is null."""
        return ", ".join(
            f"{write_conversion(quote(name), self._sent[name].type, column.type)} AS {quote(name)}"
            if name in self._sent
            else f"CAST(NULL AS {column.type.sql}) AS {quote(name)}"
            for name, column in self._table.columns.items()
        )

    @property
    def checks(self) -> list[tuple[Column, str]]:
        """The columns with values that may not fit, each with the SQL condition that finds such values."""
        return [
            (column, misfit(quote(name), self._sent[name].type, column.type))
            for name, column in self._table.columns.items()
            if name in self._sent and self._sent[name].type.sql != column.type.sql
        ]

    def _unknown(self) -> list[RowProblem]:
        columns = self._table.columns
        return [
            RowProblem(0, name, f"table {self._table.name!r} has no such column", near_matches(name, columns))
            for name in islice((name for name in self._sent if name not in columns), PROBLEMS_MAX)
        ]

    def _unfit(self) -> list[RowProblem]:
        return [
            RowProblem(0, name, f"{self._sent[name].type.name} was sent, the table has {column.type.name}")
            for name, column in self._table.columns.items()
            if name in self._sent and not fits(self._sent[name].type, column.type)
        ]
