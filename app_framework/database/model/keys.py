"""Keys that a change names. The writer finds their rows without reading the whole table."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from app_framework._internal.tabular.quoting import names
from app_framework.database.model.changes import Condition
from app_framework.database.model.schema import TableSchema

FEW_KEYS = 2_048
"""The largest number of keys that are looked up in an index. More keys are spread over most blocks of a table."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyCondition(Condition):
    """A condition that only rows with certain keys satisfy."""

    columns: tuple[str, ...]  # the table's key, or other columns in which few rows have the same values
    keys: Sequence[Sequence[object]]  # values that can be cast to the types of these columns
    is_exact: bool = True  # whether all rows with these keys satisfy the condition

    def narrow(self, sql: str) -> KeyCondition:
        """Return the condition for the rows that also satisfy `sql`, which has no parameters."""
        both = f"({self.sql}) AND ({sql})"
        return KeyCondition(both, self.parameters, columns=self.columns, keys=self.keys, is_exact=False)


def with_keys(table: TableSchema, keys: Sequence[Sequence[object]], columns: tuple[str, ...] = ()) -> KeyCondition:
    """Return the condition for the rows with some keys, which are given as texts. `columns` defaults to the key."""
    columns = columns or table.key
    values = ", ".join(f"CAST(unnest(?) AS {table.columns[name].type.sql})" for name in columns)
    lists = [[key[place] for key in keys] for place in range(len(columns))]
    return KeyCondition(f"({names(columns)}) IN (SELECT {values})", lists, columns=columns, keys=keys)
