"""The tables that cannot have a log."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from app_framework.distribution.placement.tables import refuse_table

if TYPE_CHECKING:
    from app_framework.database.errors import ModelProblem
    from app_framework.distribution.log.local_copy import LocalCopy


def check_local_copy(copy: LocalCopy, bytes_max: int) -> Iterator[ModelProblem]:
    """Yield the reasons why the rows of tables could not enter the log."""
    for name, table in copy.declared.items():
        for column in table.columns.values():
            if column.type.family == "other":
                reason = f"a log cannot keep its column {column.name!r} of type {column.type.name}"
                yield refuse_table(table.name, reason)
        if name in copy.tables and copy.find_position(name) is None and (size := copy.measure(name)) > bytes_max:
            yield refuse_table(table.name, f"it has {describe_excess(size, bytes_max)}")


def describe_excess(size: int, bytes_max: int) -> str:
    """Return the size of a table that is too large, with the limit and the alternative."""
    return (
        f"{size:,} bytes, and a table without a source has at most {bytes_max:,} (`distribution.limits.written-size`)."
        " Keep larger tables in a relational database, and follow it with `source.sql`"
    )
