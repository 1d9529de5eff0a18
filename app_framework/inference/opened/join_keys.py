"""Lets joins see corrected types. They compare stored columns, so a corrected key is converted in its table."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import TYPE_CHECKING

from app_framework._internal.tabular.datatype import VARCHAR, DataType
from app_framework._internal.tabular.quoting import quote
from app_framework.database.database import Database
from app_framework.database.model.schema import Reference, Table
from app_framework.database.versions.history import LIST_VIEWED_TABLES
from app_framework.database.versions.version import META
from app_framework.files.formats import FORMATS, LAKES, format_of_files
from app_framework.files.reading.column_notes import add_null_words
from app_framework.inference.corrections import CorrectionError
from app_framework.inference.opened.conversions import Conversion
from app_framework.inference.opened.converting_reader import ColumnKey

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

MISFITS_MAX = 50
"""The most different values of a key that are no numbers. A saved application lists them."""
_AS_TEXTS = "To join it, give both columns the type Text."
_TYPES: Mapping[str, DataType] = {"number": DataType.parse("int64"), "text": VARCHAR, "trimmed_text": VARCHAR}
"""The corrected types that a source can load, too."""


@dataclass(frozen=True, slots=True)
class _ConvertedKey:
    """A column whose table has its converted values."""

    type: str
    loaded: DataType
    original: str  # the SQL of the table with its loaded values
    misfits: Sequence[str]  # the values that became missing ones


class JoinKeys:
    """Gives the database of opened files its references, and their columns the corrected types."""

    def __init__(self) -> None:
        self._converted: dict[ColumnKey, _ConvertedKey] = {}

    async def declare(
        self, database: Database, references: Sequence[Reference], conversions: Mapping[ColumnKey, Conversion]
    ) -> None:
        """Give a database these references and no others. After an error, call this with the earlier arguments.

        Raises:
            CorrectionError: a key cannot be converted.
            ModelError: the rows do not allow one of the references.
        """
        wanted = self._choose_keys(database, references, conversions)
        dropped = [reference for reference in database.references if reference not in references]
        added = [reference for reference in references if reference not in database.references]
        outdated = [key for key, own in self._converted.items() if key not in wanted or wanted[key].type != own.type]

        def exchange(cursor: Cursor) -> None:
            written = {str(name) for (name,) in cursor.rows(LIST_VIEWED_TABLES)}
            for key in outdated:
                if key[0] not in written:  # otherwise its rows are no longer those of its files anyway
                    self._restore(cursor, database, key)
            for key, conversion in wanted.items():
                if key not in self._converted:
                    _check_convertible(database, key, is_written=key[0] in written)
                    self._convert(cursor, database, key, conversion)
            database.exchange_references(cursor, added, dropped)

        if added or dropped or outdated or wanted.keys() - self._converted.keys():
            await database.submit_commit_job(exchange).wait()

    def add_settings(self, table: Table, warn: Callable[[str], None]) -> Table:
        """Return a table that loads its keys as they are converted now."""
        for (name, column), converted in self._converted.items():
            source = table.source
            if name != table.name or source is None:
                continue
            if converted.type == "trimmed_text" and source.format not in LAKES:
                source = replace(source, trimmed_columns=(*dict.fromkeys([*source.trimmed_columns, column]),))
            elif converted.misfits and "null_words" in FORMATS[format_of_files(source.format)].settings:
                words = tuple(add_null_words(source.settings, converted.misfits))
                source = replace(source, settings=replace(source.settings, null_words=words))
            elif converted.misfits or converted.type == "trimmed_text":
                warn(f"The source of {name} cannot correct the values of {column}. Correct them in its files.")
            kind = "int64" if converted.type == "number" else "text"
            table = replace(table, source=source, columns={**table.columns, column: kind})
        return table

    def _choose_keys(
        self, database: Database, references: Sequence[Reference], conversions: Mapping[ColumnKey, Conversion]
    ) -> dict[ColumnKey, Conversion]:
        """Return the corrections that change what a join finds. Two numbers stay joined if one is shown as text."""
        wanted: dict[ColumnKey, Conversion] = {}
        for reference in references:
            for source, target in zip(reference.source_columns, reference.target_columns, strict=True):
                ends = (reference.source, source), (reference.target, target)
                if not all(table in database.tables and name in database.tables[table].columns for table, name in ends):
                    continue  # the database reports it
                corrected = {key: conversions[key] for key in ends if key in conversions}
                loaded = [self._find_loaded_type(database, key) for key in ends]
                usable = {key: conversion for key, conversion in corrected.items() if conversion.type in _TYPES}
                types = [
                    _TYPES[usable[key].type] if key in usable else own for key, own in zip(ends, loaded, strict=True)
                ]
                if VARCHAR in loaded and types[0].comparable_to(types[1]):
                    wanted |= usable
                elif (others := corrected.keys() - usable.keys()) and not loaded[0].comparable_to(loaded[1]):
                    raise CorrectionError(
                        f"A join cannot read {'.'.join(min(others))} as a date or a year. Open the files with the"
                        " setting `date-format`, or give both columns the type Text."
                    )
        return wanted

    def _find_loaded_type(self, database: Database, key: ColumnKey) -> DataType:
        return self._converted[key].loaded if key in self._converted else database.tables[key[0]].columns[key[1]].type

    def _convert(self, cursor: Cursor, database: Database, key: ColumnKey, conversion: Conversion) -> None:
        table, column = map(quote, key)
        value = conversion.write(column)
        misfits = []
        if conversion.type == "number":
            if cursor.rows(f"SELECT 1 FROM {table} WHERE {value} % 1 <> 0 OR abs({value}) >= {2**53} LIMIT 1"):
                raise CorrectionError(f"{'.'.join(key)} has fractions or very long numbers. {_AS_TEXTS}")
            unfit = f"SELECT DISTINCT trim({column}) FROM {table} WHERE trim({column}) <> '' AND {value} IS NULL"
            misfits = [str(text) for (text,) in cursor.rows(f"{unfit} ORDER BY 1 LIMIT {MISFITS_MAX + 1}")]
            if len(misfits) > MISFITS_MAX:
                raise CorrectionError(f"More than {MISFITS_MAX} values of {'.'.join(key)} are no numbers. {_AS_TEXTS}")
            value = f"CAST({value} AS BIGINT)"
        loaded = self._find_loaded_type(database, key)
        original = f"{META}.{quote(f'loaded {sha256(repr(key).encode()).hexdigest()}')}"
        cursor.execute(f"CREATE SCHEMA IF NOT EXISTS {META}")
        cursor.execute(f"CREATE OR REPLACE TABLE {original} AS SELECT rowid AS place, {column} AS value FROM {table}")
        database.convert_column(cursor, *key, value)
        self._converted[key] = _ConvertedKey(conversion.type, loaded, original, misfits)

    def _restore(self, cursor: Cursor, database: Database, key: ColumnKey) -> None:
        converted = self._converted[key]
        table, column = map(quote, key)
        database.convert_column(cursor, *key, f"CAST(NULL AS {converted.loaded.sql})")
        cursor.execute(
            f'UPDATE {table} SET {column} = "#loaded".value FROM {converted.original} AS "#loaded"'
            f' WHERE {table}.rowid = "#loaded".place'
        )
        cursor.execute(f"DROP TABLE {converted.original}")
        del self._converted[key]


def _check_convertible(database: Database, key: ColumnKey, *, is_written: bool) -> None:
    table, column = key
    if is_written or database.path != ":memory:" or column in database.tables[table].key:
        raise CorrectionError(
            f"A join cannot see the corrected type of {table}.{column}, because that is a declared key, or its table is"
            f" stored or was written to. Open the data with `columns.{column}` or `columns.{column}.trim` instead."
        )
