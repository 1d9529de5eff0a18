"""The arguments of `open_cube` as tables. Data frames become Parquet files, which are then opened like any others."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import pyarrow
import pyarrow.parquet

from app_framework.cli.file_settings import read_settings
from app_framework.database.model.schema import Table
from app_framework.database.model.source import Source
from app_framework.errors import UserError
from app_framework.inference.declarations import Declarations, read_declarations
from app_framework.inference.files.data_files import NAME_CHARS_MAX, TABLES_MAX, OpenedTables, open_tables
from app_framework.notebook.frames import UNREADABLE, convert_frame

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
    skipped: Sequence[str] = ()
    accepted: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class InputTables:
    """The tables of the inputs. They do not keep the data frames in memory."""

    opened: OpenedTables
    frames: dict[str, Declarations] = field(default_factory=dict)
    # The columns of data frames that were changed or dropped, each with the reason.
    converted: dict[str, str] = field(default_factory=dict)
    omitted: dict[str, str] = field(default_factory=dict)


def prepare_tables(inputs: Inputs, folder: Path) -> InputTables:
    """Write the data frames into a folder, and return all tables.

    Raises:
        UserError: an input cannot become a table.
    """
    files = [os.path.expanduser(source) for source in inputs.unnamed if isinstance(source, str | os.PathLike)]  # noqa: PTH111 - addresses stay
    frames = [(UNNAMED, source) for source in inputs.unnamed if not isinstance(source, str | os.PathLike)]
    if len(frames) > 1:
        raise UserError("Several data frames need names, as in open_cube(trades=trades, books=books).")
    if inputs.settings and not files:
        raise UserError("`settings` describe files, but only data frames are opened. Remove them.")
    if inputs.skipped and not files:
        raise UserError("`skip` names files, but only data frames are opened. Remove it.")
    frames += inputs.frames.items()
    found = InputTables(
        open_tables(files, read_settings(inputs.settings), (), inputs.skipped) if files else OpenedTables([], {})
    )
    tables = found.opened.tables
    _check_names([*(table.name for table in tables), *(name for name, _ in frames)], inputs.keys)
    for name, frame in frames:
        file = folder / f"{name}.parquet"
        try:
            read = convert_frame(name, frame)
            pyarrow.parquet.write_table(rows := pyarrow.table(read.columns), file)
        except UNREADABLE as error:
            raise UserError(f"The data frame {name!r} cannot be read: {'; '.join(map(str, error.args))}") from None
        found.frames[name] = replace(read_declarations(rows), levels=read.levels)
        prefix = f"{name}." if files or len(frames) > 1 else ""
        found.converted.update({prefix + column: text for column, text in read.converted.items()})
        found.omitted.update({prefix + column: text for column, text in read.omitted.items()})
        tables.append(declare_parquet(name, file, read.key))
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
