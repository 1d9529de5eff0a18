"""The columns of the tables of one cube in an engine, and the queries that were translated for them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from threading import Lock

from app_framework.database.model.quoting import quote
from app_framework.engines.conversions import ENCODED
from app_framework.engines.engine import CellEngine
from app_framework.engines.errors import EngineUnavailableError
from app_framework.engines.translation import EngineTable

TEXTS_CACHED = 500
"""The number of translated queries that a cube remembers."""


class Catalog:
    """Asks an engine for tables: once, or for each version if it has snapshots, whose checks rely on its indexes.

    Args:
        engine: has the tables.
        openers: a function that asks for each table, by its name on this node.
    """

    def __init__(self, engine: CellEngine, openers: Mapping[str, Callable[[], EngineTable]]) -> None:
        self._engine = engine
        self._openers = openers
        self._lock = Lock()
        self._first: Mapping[str, EngineTable] | None = None
        self._known: KnownTables | None = None
        self._version = 0

    def read(self, version: int) -> KnownTables:
        """Return the tables as they are in a version."""
        if (known := self._known) is not None and (version == self._version or not self._engine._has_snapshots):
            return known
        # Outside of the lock, so that queries do not queue up behind an engine that is away.
        tables = {name: open_table() for name, open_table in self._openers.items()}
        with self._lock:
            self._first = self._first or tables
            if self._known is None or self._known.tables != tables:
                self._known = KnownTables(self._engine, tables, self._first)
            self._version = version
            return self._known


class KnownTables:
    """The tables at one time.

    Attributes:
        tables: the tables by their names on this node.
        translate: returns the engine's text for a query with some kinds of bound values.
    """

    def __init__(self, engine: CellEngine, tables: Mapping[str, EngineTable], first: Mapping[str, EngineTable]) -> None:
        self.tables = tables
        self._engine = engine.settings.name
        # The values of filters are bound, so dashboards ask with few texts.
        self.translate: Callable[[str, tuple[str, ...]], str] = lru_cache(TEXTS_CACHED)(
            lambda sql, kinds: engine.translator.translate(sql, kinds, tables)
        )
        self._changed = [
            (name, column)
            for name, table in first.items()
            for column, kind in table.columns.items()
            if _name_type(kind) != _name_type(tables[name].columns.get(column, ""))
        ]

    def is_unique(self, table: str, columns: Sequence[str]) -> bool:
        """Return whether the engine keeps the values of some columns unique."""
        return any(unique <= set(columns) for unique in self.tables[table].unique)

    def refuse_changed(self, sql: str) -> None:
        """Refuse a query that may read a column whose type has changed, because the node would round its values."""
        for table, column in self._changed:
            if quote(table) in sql and quote(column) in sql:
                text = f"column {column!r} of table {table!r} was removed or has another type. Restart the node"
                raise EngineUnavailableError(f"engine {self._engine!r}: {text}")


def _name_type(kind: str) -> str:
    return "VARCHAR" if kind == ENCODED else kind
