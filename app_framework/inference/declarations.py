"""The facts that a data frame or a file declares about its columns, and that loading them would lose."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from app_framework.database.engine.zone_rules import is_time_zone
from app_framework.database.model.schema import Table
from app_framework.files.file_names import is_remote
from app_framework.files.formats import format_of_files
from app_framework.inference.files.file_heads import read_head
from app_framework.inference.profile import TableProfile

if TYPE_CHECKING:
    import pyarrow

ORDERED_MAX = 5_000
"""The most categories whose order a model lists."""


@dataclass(frozen=True, slots=True)
class Declarations:
    """The declarations of one table. They take precedence over guesses."""

    levels: Sequence[str] = ()  # the columns of its index
    orders: Mapping[str, Sequence[object]] = field(default_factory=dict)  # for all categories; empty without an order
    zones: Mapping[str, str] = field(default_factory=dict)
    remarks: Sequence[str] = ()  # about declarations that cannot be followed


def read_declarations(table: pyarrow.Table) -> Declarations:
    """Return the categories and the time zones of an Arrow table."""
    import pyarrow

    orders: dict[str, Sequence[object]] = {}
    zones = {}
    remarks = []
    for name, values in zip(table.column_names, table.columns, strict=True):
        kind = values.type
        if pyarrow.types.is_dictionary(kind):
            chunks = values.chunks if kind.ordered else ()
            order = [*dict.fromkeys(value for chunk in chunks for value in chunk.dictionary.drop_null().to_pylist())]
            orders[name] = ()
            kind = kind.value_type
            if order != sorted(order) and len(order) > ORDERED_MAX:
                remarks.append(f"{name!r} is sorted by value, because it has more than {ORDERED_MAX:,} categories")
            elif order != sorted(order):
                orders[name] = [value if isinstance(value, int | float) else str(value) for value in order]
        if pyarrow.types.is_timestamp(kind) and kind.tz:
            zones[name] = kind.tz if is_time_zone(kind.tz) else "UTC"
    return Declarations((), orders, zones, remarks)


def find_percentages(table: Table, profile: TableProfile) -> list[str]:
    """Return the columns of numbers that the first file of a table writes with a percent sign."""
    source = table.source
    small = [
        name for name, column in profile.columns.items() if column.kind == "decimal" and abs(column.quantiles[1]) < 2
    ]
    # Only likely columns are worth opening the file again.
    if not small or source is None or format_of_files(source.format) == "parquet" or any(map(is_remote, source.files)):
        return []
    head = read_head(
        str(next(iter(source.found())).path), format_of_files(source.format), source.settings, with_values=True
    )
    return [name for name in small if head and name.casefold() in head.percentages]


def read_file_declarations(table: Table) -> Declarations:
    """Return what pandas, Polars or Arrow have stored in the first file of a table, if it is a local Parquet file."""
    source = table.source
    if source is None or source.format != "parquet" or any(map(is_remote, source.files)):
        return Declarations()
    import pyarrow.parquet

    try:
        with pyarrow.parquet.ParquetFile(next(iter(source.found())).path) as file:
            declaring = (column for column in file.schema_arrow if column.name not in table.columns)
            names = [
                column.name for column in declaring if getattr(column.type, "ordered", getattr(column.type, "tz", None))
            ]
            first = next(file.iter_batches(1, columns=names), None) if names else None
    except pyarrow.ArrowException, OSError:  # the engine has read a file that Arrow cannot, so Arrow did not write it
        return Declarations()
    return Declarations() if first is None else read_declarations(pyarrow.table(first))
