"""Data frames as Arrow tables that Parquet can hold. Columns are converted one by one, so none spoils another."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import partial
from numbers import Real
from types import NoneType
from typing import Any

import pyarrow
import pyarrow.compute
import pyarrow.parquet

from app_framework._internal.text.row_json import include_index
from app_framework.errors import UserError

INDEX = "index"
"""The column of an index without a name, as pandas calls it."""
UNREADABLE = (pyarrow.ArrowException, TypeError, ValueError, OverflowError)
_APART = (date, time, timedelta, bytes, bool)
"""The types that Arrow would mix with others by a guess."""
_PER_SECOND = {"s": 1.0, "ms": 1e3, "us": 1e6, "ns": 1e9}

_Column = tuple[str, Callable[[], Any]]


@dataclass(slots=True)
class ConvertedFrame:
    """The columns of a data frame, with everything that had to be changed."""

    columns: dict[str, Any] = field(default_factory=dict)
    index: list[str] = field(default_factory=list)
    levels: list[str] = field(default_factory=list)  # the index, unless it is the unnamed calendar of a time series
    key: list[str] = field(default_factory=list)  # the named index, if it identifies the rows
    converted: dict[str, str] = field(default_factory=dict)
    omitted: dict[str, str] = field(default_factory=dict)


def convert_frame(name: str, frame: Any) -> ConvertedFrame:
    """Return the columns of a data frame, an Arrow table or a dictionary.

    Raises:
        UserError: it is none of these, or has no column that can be read.
    """
    result = ConvertedFrame()
    taken = set[str]()
    for own, read in _list_columns(name, frame, result):
        column = own if own.strip() else "column"
        while column.casefold() in taken:  # the engine ignores case
            column += "_"
        taken.add(column.casefold())
        try:
            values, change = _convert_type(read())
            pyarrow.parquet.write_table(pyarrow.table({column: values[:1]}), pyarrow.MockOutputStream())
        except UNREADABLE as error:
            result.converted.pop(own, None)
            result.omitted[column] = " ".join(str(error).split())[:100]
            continue
        result.columns[column] = values
        if changes := [*filter(None, [change, f"renamed from {own!r}" * (column != own)])]:
            result.converted[column] = ", ".join(changes)
    if not result.columns:
        reasons = "".join(f" {column!r} cannot be read: {reason}." for column, reason in result.omitted.items())
        raise UserError(f"The data frame {name!r} has no columns.{reasons}")
    return result


def convert_rows(name: str, frame: Any, columns: Collection[str]) -> pyarrow.Table:
    """Return further rows for a table with some columns. An index without a name counts only if the table has it.

    Raises:
        UserError: one of these columns cannot be read.
    """
    read = convert_frame(name, frame)
    for column in (read.omitted.keys() - read.columns.keys()) & {*columns}:
        raise UserError(f"Column {column!r} of {name!r} cannot be read: {read.omitted[column]}")
    unnamed = {*read.index} - {*map(str, frame.index.names), *columns} if read.index else set()
    return pyarrow.table({column: values for column, values in read.columns.items() if column not in unnamed})


def _list_columns(name: str, frame: Any, result: ConvertedFrame) -> Iterator[_Column]:
    if hasattr(type(frame), "collect_schema"):  # Polars, lazy or not
        yield from ((series.name, partial(_read_polars, series, result)) for series in frame.lazy().collect())
    elif hasattr(type(frame), "reset_index"):
        for label, series in _read_index(frame, result).items():
            column = "_".join(filter(None, map(str, label))) if isinstance(label, tuple) else str(label)
            yield column, partial(_read_pandas, column, series, result)
    elif isinstance(frame, dict):
        yield from (
            (str(key), partial(_read_objects, str(key), column_values, result)) for key, column_values in frame.items()
        )
    elif hasattr(type(frame), "__arrow_c_stream__"):
        table = pyarrow.table(frame)
        yield from ((column, partial(table.column, place)) for place, column in enumerate(table.column_names))
    else:
        raise UserError(
            f"{name!r} must be a data frame or an Arrow table, not {type(frame).__name__}. "
            'Files are given one by one and without a name, as in open_cube("books.csv", trades=frame).'
        )


def _read_index(frame: Any, result: ConvertedFrame) -> Any:
    """Return a pandas frame with its index as columns. Integers without a name only number the rows."""
    named = [name for name in frame.index.names if name is not None]
    if frame.index.names == [None] and frame.index.dtype.kind in "iu":
        if len(frame) and frame.index.min() > len(frame):  # such as years
            result.omitted[INDEX] = 'integers without a name; keep them with .rename_axis("name")'
        return include_index(frame)
    is_calendar = not named and frame.index.dtype.kind == "M"
    frame = _name_index(frame)
    result.index, frame = [*map(str, frame.index.names)], include_index(frame)
    result.levels = [] if is_calendar else result.index
    values = frame[named]  # a column with the same name takes the place of the index
    if named and not values.duplicated().any() and not values.isna().any(axis=None):
        result.key = [*map(str, named)]
    return frame


def _name_index(frame: Any) -> Any:
    """Return a pandas frame in which each level of the index has a name, as `reset_index` would choose it."""
    names = [*frame.index.names]
    for place in (place for place, name in enumerate(names) if name is None):
        name = INDEX if len(names) == 1 else f"level_{place}"
        while name in (*names, *getattr(frame, "columns", ())):
            name += "_"
        names[place] = name
    return frame.rename_axis(names)


def _read_polars(series: Any, result: ConvertedFrame) -> Any:
    kind = type(series.dtype).__name__
    if kind == "Enum":
        codes = series.to_physical().to_arrow()
        categories = series.dtype.categories.to_list()
        return pyarrow.DictionaryArray.from_arrays(codes, pyarrow.array(categories, pyarrow.string()), ordered=True)
    if kind in ("Object", "Int128", "UInt128"):  # Arrow lacks these types
        return _read_objects(series.name, series.to_list(), result)
    return series.to_arrow()


def _read_pandas(name: str, series: Any, result: ConvertedFrame) -> Any:
    kind = series.dtype.name
    if kind == "category":
        codes = series.cat.codes.to_numpy()
        categories = _read_pandas(name, series.cat.categories.to_series(), result)
        if isinstance(categories, pyarrow.ChunkedArray):
            categories = categories.combine_chunks()
        categories, change = _convert_type(categories)
        result.converted |= {name: change} if change else {}
        return pyarrow.DictionaryArray.from_arrays(codes, categories, mask=codes < 0, ordered=series.cat.ordered)
    if kind.startswith(("period", "interval")):  # Arrow would store their codes
        result.converted[name] = f"{kind.partition('[')[0]}s as text"
        series = series.astype(object).map(str, na_action="ignore")
    return _read_objects(name, series.sparse.to_dense() if kind.startswith("Sparse") else series, result)


def _read_objects(name: str, values: Any, result: ConvertedFrame) -> Any:
    """Return values with their common type. Without one, they become floats if all are numbers, and otherwise text."""
    if str(getattr(values, "dtype", getattr(values, "type", "object"))) != "object":
        with suppress(*UNREADABLE):
            return pyarrow.array(values)
    values = values.astype(object).where(values.notna(), None) if hasattr(values, "notna") else [*values]
    kinds = {*map(type, values)} - {NoneType}
    if date in kinds and len(kinds) > 1 and all(issubclass(kind, date) for kind in kinds):
        result.converted[name] = "dates as timestamps"
        return pyarrow.array([datetime.combine(value, time()) if type(value) is date else value for value in values])
    # Arrow would read the 45000 among timestamps as a moment in 1970.
    if len({next((base for base in _APART if issubclass(kind, base)), None) for kind in kinds}) <= 1:
        with suppress(*UNREADABLE):
            return pyarrow.array(values)
    if kinds != {int} and all(issubclass(kind, Real | Decimal) for kind in kinds):
        result.converted[name] = "mixed numbers as floats"
        return pyarrow.array([None if value is None else float(value) for value in values])
    result.converted[name] = f"{' and '.join(sorted(kind.__name__ for kind in kinds))} as text"
    return pyarrow.array([None if value is None else str(value) for value in values], pyarrow.string())


def _convert_type(values: Any) -> tuple[Any, str]:
    """Return values with a type that levels can have, and a note if they have changed."""
    kind = values.type
    types = pyarrow.types
    if types.is_null(kind):
        return values.cast(pyarrow.string()), ""
    if types.is_duration(kind):  # Parquet would keep the number and lose its unit
        ticks = values.cast(pyarrow.int64()).cast(pyarrow.float64(), safe=False)
        return pyarrow.compute.divide(ticks, _PER_SECOND[kind.unit]), "durations in seconds"
    if types.is_time(kind) or (types.is_timestamp(kind) and kind.tz):
        coarse = pyarrow.time64("us") if types.is_time(kind) else pyarrow.timestamp("us", kind.tz)
        try:
            return values.cast(coarse), ""
        except pyarrow.ArrowInvalid:
            return values.cast(coarse, safe=False), "cut to microseconds"
    return values.cast(pyarrow.float32()) if types.is_float16(kind) else values, ""
