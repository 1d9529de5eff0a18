"""Conversion of rows to Arrow tables and data frames. The libraries are imported on first use.

The error for a missing library contains the command that installs it.
"""

from __future__ import annotations

import importlib
import re
import sys
import warnings
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import date, datetime, time
from decimal import Decimal
from graphlib import CycleError, TopologicalSorter
from heapq import heappop, heappush
from itertools import pairwise
from typing import TYPE_CHECKING, Any, TypeAlias

from app_framework._internal.text.row_json import include_index
from app_framework.client.errors import AnswerWarning, MissingLibraryError
from app_framework.client.text import ROLLED_UP

if TYPE_CHECKING:
    import pandas
    import polars
    import pyarrow

Key: TypeAlias = tuple[Any, ...]
"""A member of each of some levels."""

FLOAT_DIGITS = 15
"""The digits of a decimal number that a float always keeps."""

_DECIMAL = re.compile(r"decimal\((\d+),(\d+)\)")
_OFFSET_WITH_MINUTES = re.compile(r"[+-]\d\d:(?!00)\d\d")
_ARROW_NAMES = {
    "boolean": "bool", "date": "date32", "time": "time64[us]", "timestamp": "timestamp[us]", "uuid": "string",
}  # fmt: skip
_READ: Mapping[str, Callable[[str], object]] = {
    "date": date.fromisoformat,
    "time": time.fromisoformat,
    "timestamp": datetime.fromisoformat,
    "timestamp[UTC]": datetime.fromisoformat,
}
"""Types whose values are texts in JSON."""


def to_arrow(columns: Sequence[tuple[str, str]], cells: Sequence[Any], metadata: Mapping[str, str]) -> pyarrow.Table:
    """Return columns as an Arrow table.

    Args:
        columns: name and type of each column, as in an answer.
        cells: for each column, a list of the values from the JSON, or an array of Arrow.
        metadata: the metadata of the schema.

    Raises:
        MissingLibraryError: if pyarrow is not installed.
        ValueError: if a column has the time 24:00:00.
    """
    arrow = _import_library("pyarrow", "Arrow tables")
    for (name, kind), values in zip(columns, cells, strict=True):
        if kind == "time":
            _refuse_end_of_day(name, values)
    fields = [arrow.field(name, _choose_arrow_type(arrow, kind)) for name, kind in columns]
    arrays = [
        arrow.array(_read_times(kind, values), field.type) if isinstance(values, list) else values
        for (_, kind), field, values in zip(columns, fields, cells, strict=True)
    ]
    table: pyarrow.Table = arrow.table(arrays, schema=arrow.schema(fields, metadata=dict(metadata)))
    return table


def read_arrow(stream: bytes) -> pyarrow.Table:
    """Return the table in an Arrow IPC stream.

    Raises:
        MissingLibraryError: if pyarrow is not installed.
    """
    arrow = _import_library("pyarrow", "Arrow tables")
    table: pyarrow.Table = arrow.ipc.open_stream(stream).read_all()
    return table


def write_arrow(rows: object) -> bytes:
    """Return a table or a data frame as an Arrow IPC stream, without the unnamed index of pandas."""
    arrow = _import_library("pyarrow", "Arrow tables")
    table = arrow.table(include_index(rows))
    sink = arrow.BufferOutputStream()
    table = table.drop_columns([name for name in table.column_names if name.startswith("__index_level_")])
    with arrow.ipc.new_stream(sink, table.schema) as writer:
        writer.write_table(table)
    return bytes(sink.getvalue())


def to_polars(table: pyarrow.Table) -> polars.DataFrame:
    """Return a table as a polars data frame, which shares its memory.

    Raises:
        MissingLibraryError: if polars is not installed.
    """
    arrow = _import_library("pyarrow", "Arrow tables")
    for place, field in enumerate(table.schema):
        if _OFFSET_WITH_MINUTES.fullmatch(getattr(field.type, "tz", None) or ""):  # polars refuses such a zone
            table = table.set_column(place, field.name, table.column(place).cast(arrow.timestamp("us", "UTC")))
    frame: polars.DataFrame = _import_library("polars", "polars frames").from_arrow(table)
    return frame


def to_pandas(table: pyarrow.Table, levels: int, *, exact: bool) -> pandas.DataFrame:
    """Return a table as a pandas data frame.

    Args:
        table: the table.
        levels: the number of levels at its left. Their integers remain integers, also if members are missing.
        exact: whether decimals and dates remain objects. Otherwise decimals are floats and dates are times, which
            pandas can plot and compute with.

    Raises:
        MissingLibraryError: if pandas is not installed.
    """
    library = _import_library("pandas", "pandas frames")
    arrow = _import_library("pyarrow", "Arrow tables")
    frame: pandas.DataFrame
    if exact:
        frame = table.to_pandas(integer_object_nulls=True)
        return frame
    frame = _convert_decimals(table, levels).to_pandas(date_as_object=False)
    for place, field in enumerate(table.schema):
        if place < levels and arrow.types.is_integer(field.type) and table.column(place).null_count:
            frame[field.name] = _convert_integers(library, arrow, table.column(place))
    return frame


def to_index(frame: pandas.DataFrame, levels: Sequence[str], rolled_up: Sequence[Sequence[bool]]) -> pandas.DataFrame:
    """Return a data frame whose index is the levels.

    Args:
        frame: the data frame.
        levels: the names of the levels.
        rolled_up: for each level, the rows in which it is rolled up. Their label is ``(all)``.

    Raises:
        ValueError: if a member has the same label.
    """
    if not levels:
        return frame
    for name, rows in zip(levels, rolled_up, strict=True):
        if any(rows):
            if (frame[name] == ROLLED_UP).any():
                raise ValueError(f"a member of {name!r} is called {ROLLED_UP!r} like the totals; leave the totals out")
            frame[name] = frame[name].astype(object).mask(rows, ROLLED_UP)
    return frame.set_index([*levels])


def pivot(frame: pandas.DataFrame, levels: Sequence[str], count: int) -> pandas.DataFrame:
    """Return a data frame with the members of some levels as columns. Rows and columns keep the order of the answer.

    Args:
        frame: the data frame, with all levels as index.
        levels: the levels that become columns. With one measure, its name is left out of the columns.
        count: the number of first rows that decide the rows and columns. Later ones only fill their cells.
    """
    library = _import_library("pandas", "pandas frames")
    remaining = [name for name in frame.index.names if name not in levels]
    places = {
        key: place for place, key in enumerate(zip(_members(frame, remaining), _members(frame, levels), strict=True))
    }
    first = [key for key, place in places.items() if place < count]
    rows = order_keys(first)
    columns = order_keys((column, row) for row, column in first)
    found: dict[Key, Any] = {}
    for measure in frame.columns:
        values = frame[measure].reset_index(drop=True)
        for column in columns:
            # Cells without a place are missing.
            cells = values.reindex([places.get((row, column), -1) for row in rows])
            found[column if len(frame.columns) == 1 else (measure, *column)] = cells.array
    wide: pandas.DataFrame = library.DataFrame(dict(enumerate(found.values())))
    wide.columns = _build_axis(library, [*found], [*levels] if len(frame.columns) == 1 else [None, *levels])
    if remaining:
        wide.index = _build_axis(library, rows, remaining)
    return wide


def _members(frame: pandas.DataFrame, levels: Sequence[str]) -> list[Key]:
    """Return the members of some levels of the index for each row. Missing ones are None."""
    if not levels:
        return [()] * len(frame)
    columns = [frame.index.get_level_values(name) for name in levels]
    lists = [
        [None if gone else member for member, gone in zip(column, column.isna(), strict=True)] for column in columns
    ]
    return [*zip(*lists, strict=True)]


def order_keys(pairs: Iterable[tuple[Key, Key]]) -> list[Key]:
    """Return the first keys of the pairs in an order that holds within each second key.

    An answer has the order of the model, but a group may lack members that another one has. If the groups are in
    different orders, because the query sorts by a measure, the order is that of the first appearance.

    >>> order_keys([((2,), ("a",)), ((3,), ("a",)), ((1,), ("b",)), ((2,), ("b",))])
    [(1,), (2,), (3,)]
    """
    groups: dict[Key, list[Key]] = {}
    for key, group in pairs:
        groups.setdefault(group, []).append(key)
    sorter: TopologicalSorter[Key] = TopologicalSorter()
    for keys in groups.values():
        sorter.add(keys[0])
        for before, after in pairwise(keys):
            sorter.add(after, before)
    try:
        sorter.prepare()
    except CycleError:
        return [*dict.fromkeys(key for keys in groups.values() for key in keys)]
    found: list[Key] = []
    ready: list[tuple[Any, Key]] = []
    while sorter.is_active():
        for key in sorter.get_ready():
            heappush(ready, (tuple((member is None, member == ROLLED_UP, member) for member in key), key))
        found.append(heappop(ready)[1])
        sorter.done(found[-1])
    return found


def _build_axis(pandas: Any, keys: Sequence[Key], names: Sequence[str | None]) -> Any:
    if len(names) == 1:
        return pandas.Index([key[0] for key in keys], name=names[0])
    return pandas.MultiIndex.from_tuples(keys, names=names)


def _convert_decimals(table: pyarrow.Table, levels: int) -> pyarrow.Table:
    """Return a table with floats instead of decimals, and warn of numbers that lose digits.

    pandas also makes floats of integers if some of them are missing.
    """
    arrow = _import_library("pyarrow", "Arrow tables")
    for place, field in enumerate(table.schema):
        column = table.column(place)
        is_decimal = arrow.types.is_decimal(field.type)
        if is_decimal:
            # Through text, because the direct cast is not always the nearest float.
            table = table.set_column(place, field.name, column.cast(arrow.string()).cast(arrow.float64()))
        if is_decimal or (place >= levels and arrow.types.is_integer(field.type) and column.null_count):
            numbers = [
                value for value in _import_library("pyarrow.compute", "").min_max(column).as_py().values() if value
            ]
            digits = max((len(value.as_tuple().digits) for value in map(Decimal, numbers)), default=0)
            if digits > FLOAT_DIGITS:
                warn(f"{field.name!r} has numbers with more digits than a float; to_pandas(exact=True) keeps them")
    return table


def _convert_integers(pandas: Any, arrow: Any, members: pyarrow.ChunkedArray) -> Any:
    """Return integers of which some are missing as an array of pandas, which is unsigned only if it has to be."""
    types = {arrow.int64(): pandas.Int64Dtype(), arrow.uint64(): pandas.UInt64Dtype()}
    with suppress(arrow.ArrowInvalid):
        members = members.cast(arrow.int64())
    return members.to_pandas(types_mapper=types.get).array


def warn_of_hints(hints: Iterable[str]) -> None:
    """Issue a warning for each hint. Their first word lets a filter tell them from warnings about missing data."""
    for hint in hints:
        warn(f"Hint: {hint}")


def warn(text: str) -> None:
    """Issue an `AnswerWarning` at the line that called the client."""
    depth = 2
    caller = sys._getframe(1)
    while caller.f_back is not None and str(caller.f_globals.get("__name__")).startswith("app_framework.client."):
        depth = depth + 1
        caller = caller.f_back
    warnings.warn(text, AnswerWarning, stacklevel=depth)


def _import_library(name: str, wanted: str) -> Any:
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as error:
        raise MissingLibraryError(error.name or name, wanted) from error


def _choose_arrow_type(arrow: Any, kind: str) -> Any:
    if kind.endswith("[]"):
        return arrow.list_(_choose_arrow_type(arrow, kind.removesuffix("[]")))
    if decimal := _DECIMAL.fullmatch(kind):
        return arrow.decimal128(int(decimal[1]), int(decimal[2]))
    if kind.startswith("timestamp["):
        return arrow.timestamp("us", kind.removeprefix("timestamp[").removesuffix("]"))
    return arrow.type_for_alias(_ARROW_NAMES.get(kind, kind))


def _refuse_end_of_day(name: str, times: Any) -> None:
    from app_framework._internal.arrow_values import END_OF_DAY, has_end_of_day

    if END_OF_DAY in times if isinstance(times, list) else has_end_of_day(times):
        raise ValueError(f"{name!r} has the time {END_OF_DAY}, which Arrow and data frames cannot hold; use `rows`")


def _read_times(kind: str, values: list[Any]) -> list[Any]:
    read = _READ.get("timestamp[UTC]" if kind.startswith("timestamp[") else kind)
    return values if read is None else [read(value) if isinstance(value, str) else value for value in values]
