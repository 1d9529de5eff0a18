"""The forms in which the cells of a query are fetched from the engine."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Literal, TypeAlias

from app_framework.olap.cellset import CellColumn, CellSet, read_rows

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import ArrowTable, Row
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.olap.execution.cube_reader import Fetch

Fetching = Literal["rows", "arrow", "bulk"]
"""As Python values, as Arrow, or as Arrow if there are many. The last two need a statement that bounds its rows."""
Fetched: TypeAlias = "list[Row] | ArrowTable"


def choose_fetch(cursor: Cursor, fetching: Fetching) -> Fetch[Fetched]:
    """Return the method of a cursor for a form."""
    if fetching == "rows":
        return cursor.rows
    return cursor.arrow if fetching == "arrow" else cursor.rows_or_arrow


def build_cells(
    cube: str, columns: Sequence[CellColumn], fetched: Fetched, *, grouped: bool, versions: Mapping[str, int]
) -> CellSet:
    """Return the result of a statement. If it is `grouped`, its last column has the grouping bits."""
    if isinstance(fetched, list):
        rows, grouping = read_rows(columns, fetched, grouped=grouped)
        return CellSet(cube, columns, rows=rows, grouping=grouping, versions=versions)
    from app_framework.olap.execution.arrow import ArrowCellSet

    return ArrowCellSet(cube, columns, fetched, grouped=grouped, versions=versions, elapsed_ms=0.0)
