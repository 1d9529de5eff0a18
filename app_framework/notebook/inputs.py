"""The arguments of `open_cube` as tables. Data frames become Parquet files, which are then opened like any others."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pyarrow
import pyarrow.parquet

from app_framework._internal.row_json import include_index
from app_framework.cli.file_settings import read_settings
from app_framework.database.model.schema import Table
from app_framework.database.model.source import Source
from app_framework.errors import UserError
from app_framework.inference.data_files import NAME_CHARS_MAX, TABLES_MAX, OpenedTables, open_tables

UNNAMED = "data"
"""The table of a data frame that was given without a name."""


@dataclass(frozen=True, slots=True)
class Inputs:
    """The arguments of `open_cube`."""

    unnamed: Sequence[object]
    frames: Mapping[str, object]
    keys: Mapping[str, Sequence[str]]
    references: Sequence[str]
    settings: Sequence[str]


@dataclass(frozen=True, slots=True)
class InputTables:
    """The tables of the inputs. They do not keep the data frames in memory."""

    opened: OpenedTables
    indexes: dict[str, list[str]] = field(default_factory=dict)  # for each data frame, the columns of its named index


def prepare_tables(inputs: Inputs, folder: Path) -> InputTables:
    """Write the data frames into a folder, and return all tables.

    Raises:
        UserError: an input cannot become a table.
    """
    files = [os.path.expanduser(each) for each in inputs.unnamed if isinstance(each, str | os.PathLike)]  # noqa: PTH111 - addresses stay
    frames = [(UNNAMED, each) for each in inputs.unnamed if not isinstance(each, str | os.PathLike)]
    if len(frames) > 1:
        raise UserError("Several data frames need names, as in open_cube(trades=trades, books=books).")
    if inputs.settings and not files:
        raise UserError("`settings` describe files, but only data frames are opened. Remove them.")
    frames += inputs.frames.items()
    found = InputTables(open_tables(files, read_settings(inputs.settings)) if files else OpenedTables([], {}, []))
    tables = found.opened.tables
    _check_names([*(table.name for table in tables), *(name for name, _ in frames)], inputs.keys)
    for name, frame in frames:
        file = folder / f"{name}.parquet"
        try:
            pyarrow.parquet.write_table(_convert_frame(name, frame), file)
        except (pyarrow.ArrowException, TypeError, ValueError, OverflowError) as error:
            raise UserError(f"The data frame {name!r} cannot be read: {'; '.join(map(str, error.args))}") from None
        found.indexes[name], is_key = _read_index(frame)
        tables.append(declare_parquet(name, file, found.indexes[name] if is_key else ()))
    tables[:] = [replace(table, key=inputs.keys.get(table.name, table.key)) for table in tables]
    return found


def declare_parquet(name: str, file: Path, key: Sequence[str]) -> Table:
    """Return the table of one Parquet file."""
    return Table(name, Source("parquet", (glob.escape(str(file.resolve())),)), key)


def _check_names(tables: Sequence[str], keys: Mapping[str, object]) -> None:
    if not tables:
        raise UserError('There is nothing to open. Write open_cube(trades=frame) or open_cube("trades.csv").')
    if len(tables) > TABLES_MAX:
        raise UserError(f"These are {len(tables)} tables, but at most {TABLES_MAX} can be opened together.")
    folded = [name.casefold() for name in tables]
    for name in tables:
        if not re.fullmatch(r"\w+", name) or len(name) > 2 * NAME_CHARS_MAX:
            raise UserError(f"{name!r} cannot name a table. Use up to {2 * NAME_CHARS_MAX} letters, digits and _.")
        if folded.count(name.casefold()) > 1:
            raise UserError(f"Two tables are called {name!r}. Give the data frame another name.")
    if unknown := [name for name in keys if name not in tables]:
        raise UserError(f"`keys` names the table {unknown[0]!r}, but the tables are {', '.join(tables)}.")


def _convert_frame(name: str, frame: Any) -> pyarrow.Table:
    if hasattr(type(frame), "collect_schema"):  # Polars, lazy or not
        table = frame.lazy().collect().to_arrow()
    elif hasattr(type(frame), "reset_index"):
        table = pyarrow.Table.from_pandas(_replace_pandas_types(include_index(frame)), preserve_index=False)
    elif hasattr(type(frame), "__arrow_c_stream__") or isinstance(frame, dict):
        table = pyarrow.table(frame)
    else:
        raise UserError(
            f"{name!r} must be a data frame or an Arrow table, not {type(frame).__name__}. "
            'Files are given one by one and without a name, as in open_cube("books.csv", trades=frame).'
        )
    if not table.num_columns:
        raise UserError(f"The data frame {name!r} has no columns.")
    named = zip(table.column_names, table.columns, strict=True)
    columns = [_convert_times(values, f"Column {column!r} of {name!r}") for column, values in named]
    return pyarrow.table(columns, names=table.column_names)


def _convert_times(values: pyarrow.ChunkedArray, place: str) -> pyarrow.ChunkedArray:
    """Return times of day and times with a zone in microseconds. Frames often have nanoseconds, which levels lack."""
    kind = values.type
    if pyarrow.types.is_duration(kind):  # Parquet would keep the number and lose its unit
        raise UserError(f"{place} has durations. Convert it with .dt.total_seconds().")
    try:
        if pyarrow.types.is_timestamp(kind) and kind.tz:
            return values.cast(pyarrow.timestamp("us", kind.tz))
        return values.cast(pyarrow.time64("us")) if pyarrow.types.is_time(kind) else values
    except pyarrow.ArrowInvalid:
        raise UserError(f'{place} has times finer than microseconds. Round it with .dt.round("1us").') from None


def _replace_pandas_types(frame: Any) -> Any:
    """Return a frame with texts for periods and for the intervals of `pandas.cut`, which Arrow stores as codes."""
    frame = frame.set_axis(
        ["_".join(filter(None, map(str, name))) if isinstance(name, tuple) else str(name) for name in frame], axis=1
    )
    for name, kind in frame.dtypes.items():
        if (kind.categories.dtype if kind.name == "category" else kind).name.startswith(("period", "interval")):
            frame[name] = frame[name].astype(object).map(str, na_action="ignore")
    return frame


def _read_index(frame: Any) -> tuple[list[str], bool]:
    """Return the named levels of the index of a pandas frame, and whether they identify its rows."""
    if not hasattr(type(frame), "reset_index"):
        return [], False
    named = [name for name in frame.index.names if name is not None]
    if not named:
        return [], False
    values = include_index(frame)[named]  # a column with the same name takes the place of the index
    return [*map(str, named)], not values.duplicated().any() and not values.isna().any(axis=None)
