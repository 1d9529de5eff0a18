"""The columns of the tables of one cube in an engine, and the queries that were translated for them."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from threading import Lock
from typing import TYPE_CHECKING

from sqlglot import exp

from app_framework._internal.tabular.datatype import DataType
from app_framework.engines.conversions import ENCODED
from app_framework.engines.engine import CellEngine
from app_framework.engines.errors import ChangedColumnError
from app_framework.engines.translation import EngineQuery, EngineTable, find_read_columns, list_columns

if TYPE_CHECKING:
    from app_framework.database.model.schema import TableSchema

_log = logging.getLogger(__name__)

TEXTS_CACHED = 500
"""The number of translated queries that a cube remembers."""


class Catalog:
    """Asks an engine for tables, once for each version.

    Args:
        engine: has the tables.
        schemas: the tables as this node knows them.
        open_table: asks for a table by its name on this node.
    """

    def __init__(
        self, engine: CellEngine, schemas: Sequence[TableSchema], open_table: Callable[[str], EngineTable]
    ) -> None:
        self._engine = engine
        self._schemas = schemas
        self._open_table = open_table
        self._lock = Lock()
        self._known: KnownTables | None = None
        self._version: int | None = None

    @property
    def changed(self) -> Mapping[tuple[str, str], str]:
        """The changed columns that the last `read` has found; see `KnownTables`."""
        return self._known.changed if self._known else {}

    def read(self, version: int) -> KnownTables:
        """Return the tables as they are in a version."""
        if (known := self._known) is not None and version == self._version:
            return known
        # Outside of the lock, so that queries do not queue up behind an engine that is away.
        tables = {schema.name: self._open_table(schema.name) for schema in self._schemas}
        with self._lock:
            if self._known is None or self._known.tables != tables:
                reported = self.changed
                self._known = KnownTables(self._engine, tables, self._schemas)
                for column, change in self._known.changed.items():
                    if column not in reported:
                        _log.warning("%s", ChangedColumnError(self._engine.settings.name, *column, change))
            self._version = version
            return self._known

    def expire(self) -> None:
        """Let the next `read` ask the engine, also in the same version."""
        with self._lock:
            self._version = None


class KnownTables:
    """The tables at one time.

    Attributes:
        tables: the tables by their names on this node.
        changed: what has happened to each column that differs from the node's, by table and name.
    """

    def __init__(self, engine: CellEngine, tables: Mapping[str, EngineTable], schemas: Sequence[TableSchema]) -> None:
        self.tables = tables
        self._engine = engine
        self._expected = {
            schema.name: EngineTable(schema.name, {name: column.type.sql for name, column in schema.columns.items()})
            for schema in schemas
        }
        self.changed = {
            (schema.name, name): change
            for schema in schemas
            for name, column in schema.columns.items()
            if (change := _describe_change(column.type, tables[schema.name].columns.get(name)))
        }
        # The values of filters are bound, so dashboards ask with few texts.
        self._translate_text = lru_cache(TEXTS_CACHED)(lambda sql, kinds: self._translate(sql, kinds, {}))

    def is_unique(self, table: str, columns: Sequence[str]) -> bool:
        """Return whether the engine keeps the values of some columns unique."""
        return any(unique <= set(columns) for unique in self.tables[table].unique)

    def translate(self, query: str | exp.Expr, kinds: tuple[str, ...], sent: Mapping[str, EngineTable]) -> EngineQuery:
        """Return the engine's form of a query, still without its bound values. Tables may be sent with it.

        Raises:
            ChangedColumnError: it reads a changed column, whose values the node would convert to their former type.
            UntranslatableError: the engine does not compute a part of it like DuckDB.
        """
        if isinstance(query, str) and not sent:
            return self._translate_text(query, kinds)
        return self._translate(query, kinds, sent)

    def find_used(
        self, query: str | exp.Expr, kinds: tuple[str, ...], sent: Mapping[str, EngineTable]
    ) -> set[tuple[str, str]]:
        """Return the columns on which the result of a query depends. That takes about as long as its translation."""
        return find_read_columns(query, len(kinds), {**self._expected, **sent})

    def select(self, columns: Collection[tuple[str, str]]) -> Mapping[str, EngineTable]:
        """Return the tables that have some columns, with only these."""
        selected = {}
        for name, table in self.tables.items():
            if types := {column: kind for column, kind in table.columns.items() if (name, column) in columns}:
                selected[name] = replace(table, columns=types)
        return selected

    def _translate(self, query: str | exp.Expr, kinds: tuple[str, ...], sent: Mapping[str, EngineTable]) -> EngineQuery:
        if self.changed and (column := min(self.find_used(query, kinds, sent) & self.changed.keys(), default=None)):
            raise ChangedColumnError(self._engine.settings.name, *column, self.changed[column])
        named: set[tuple[str, str]] = set()

        def note_columns(node: exp.Expr) -> None:
            if node.parent is None:
                named.update(list_columns(node))

        text = self._engine.translator.translate(query, kinds, {**self.tables, **sent}, note_columns)
        return EngineQuery(text, {}, self.select(named))


def _describe_change(expected: DataType, present: str | None) -> str:
    """Return how a column in the engine differs from the node's, "" if it does not."""
    if present is None:
        return "was removed, has another type, or may no longer be read"
    kind = DataType.of_engine("VARCHAR" if present == ENCODED else present)
    return "" if kind.sql == expected.sql else f"was {expected.name} and has another type now, {kind.name}"
