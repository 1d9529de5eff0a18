"""The statements of a cube in its engine, and the check that the keys of joined tables are unique."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from threading import Lock
from typing import TYPE_CHECKING, Any

from sqlglot import exp

from app_framework._internal.recent import RecentValues
from app_framework._internal.tabular.quoting import literal, names, quote
from app_framework._internal.tabular.version_columns import ID
from app_framework.engines.catalog import Catalog, KnownTables
from app_framework.engines.engine import CellEngine, Reading
from app_framework.engines.errors import (
    EngineUnavailableError,
    StaleColumnsError,
    UnprovenKeysError,
)
from app_framework.engines.lacking_levels import LackingLevels
from app_framework.engines.sent_tables import SentTable
from app_framework.engines.translation import EngineQuery, EngineTable

if TYPE_CHECKING:
    import pyarrow as pa

    from app_framework.olap.model.cube_model import CubeModel

TREES_CACHED = 8


@dataclass(slots=True)
class Snapshot:
    """The state of an engine that one result reads."""

    reading: Reading
    tables: KnownTables
    checked: set[str] = field(default_factory=set)  # the tables whose keys were counted in it, or had a unique index
    unproven: set[str] = field(default_factory=set)  # the latter, until a statement finds the index in this snapshot
    shows_key: bool = False  # whether its user may learn a key that is there twice
    trees: dict[str, SentTable] = field(default_factory=dict)  # the flattened trees, by their queries


class EngineStatements:
    """Runs the statements of one cube, and has what all its results share.

    Args:
        engine: has the rows.
        catalog: asks the engine for the tables.
        keys: the key columns of the tables that rows refer to.
        model: the model of the cube.
    """

    def __init__(
        self, engine: CellEngine, catalog: Catalog, keys: Mapping[str, Sequence[str]], model: CubeModel
    ) -> None:
        self.lacking = LackingLevels(model, engine.translator)
        self.trees = RecentValues[object, "tuple[pa.Table, SentTable]"](TREES_CACHED)
        self.sent_types = engine.sent_types
        self.has_snapshots = engine.has_snapshots
        self.engine = engine.settings.name
        self._engine = engine
        self._catalog = catalog
        self._keys = keys
        self._checking = Lock()
        self._checked: int | None = None  # the version whose keys are known to be unique

    @property
    def version(self) -> int:
        """A number that changes when results are outdated."""
        return int(time.time() // self._engine.settings.refresh_s)

    def check_keys(self, snapshot: Snapshot, sql: str, timeout_s: float, *, shows_key: bool) -> None:
        """Refuse a query while a key is there twice, because rows that refer to it would be counted twice.

        In a snapshot, the tables of the query are checked. For those that had a unique index, `run` only checks that
        the snapshot has it too. Other engines are asked once for each version, for all tables together. Users under a
        rule must not learn the key.
        """
        if self.has_snapshots:
            read = {table for table in self._keys if quote(table) in sql} - snapshot.checked
            doubtful = [table for table in sorted(read) if not snapshot.tables.is_unique(table, self._keys[table])]
            self._refuse_repeated_keys(snapshot, doubtful, timeout_s, shows_key)
            snapshot.checked |= read
            snapshot.unproven |= read.difference(doubtful)
            snapshot.shows_key = shows_key
            return
        with self._checking:
            version = self.version
            if version != self._checked:
                self._refuse_repeated_keys(snapshot, [*self._keys], timeout_s, shows_key)
                self._checked = version

    def _refuse_repeated_keys(
        self, snapshot: Snapshot, tables: Sequence[str], timeout_s: float, shows_key: bool
    ) -> None:
        def ask(sql: str) -> list[tuple[Any, ...]]:
            return [tuple(row.values()) for row in self.run(snapshot, sql, (), {}, timeout_s, "UTC").to_pylist()]

        # The queries that join a table by a changed key are refused anyway.
        changed = snapshot.tables.changed
        tables = [table for table in tables if not any((table, column) in changed for column in self._keys[table])]
        if not tables:
            return
        count = quote(ID)  # no column has this name
        keys = {table: names(self._keys[table]) for table in tables}
        groups = {
            table: f"SELECT {key}, count(*) AS {count} FROM {quote(table)} GROUP BY {key}"
            for table, key in keys.items()
        }
        counts = [f"SELECT {literal(table)} AS t, max({count}) AS n FROM ({sql}) AS g" for table, sql in groups.items()]
        for table, largest in ask(" UNION ALL ".join(counts)):
            if largest is not None and largest > 1:
                *key, _ = ask(f"SELECT * FROM ({groups[table]}) AS g WHERE {count} > 1 LIMIT 1")[0]
                row = ", ".join(f"{name} {value!r}" for name, value in zip(self._keys[table], key, strict=True))
                row = row if shows_key else "a key"
                text = f"table {table!r} in engine {self.engine!r} has {row} twice, so rows would be counted twice"
                raise EngineUnavailableError(text)

    def run(
        self,
        snapshot: Snapshot,
        query: str | exp.Expr,
        values: Sequence[object],
        sent: Mapping[str, SentTable],
        timeout_s: float,
        zone: str,
    ) -> pa.Table:
        """Return the engine's result for a query in DuckDB's SQL, which may also read tables that are sent with it.

        Raises:
            EngineUnavailableError: the engine refuses the query, or does not respond in time.
            UntranslatableError: the engine does not compute a part of it like DuckDB.
        """
        translator = self._engine.translator
        tables = {}
        kinds = tuple(map(translator.kind, values))
        bound = {f"p{place}": value for place, value in enumerate(values)}

        def bind(value: object) -> str:
            bound[name := f"p{len(bound)}"] = value
            return name

        table_names = (
            sent if isinstance(query, str) else sent.keys() & {table.name for table in query.find_all(exp.Table)}
        )
        for name in table_names:
            types = {column: sent_column.type for column, sent_column in sent[name].items()}
            tables[name] = EngineTable(name, types, self._engine.write_table(sent[name], bind))
        translated = replace(snapshot.tables.translate(query, kinds, tables), values=bound)
        until_s = time.monotonic() + timeout_s
        try:
            return self._run_with_unique_keys(snapshot, translated, until_s, zone)
        except StaleColumnsError as error:
            self._catalog.expire()
            used = snapshot.tables.find_used(query, kinds, tables)
            if stale := error.columns & used:
                raise StaleColumnsError(self.engine, stale) from None
        # The changed columns are only among those that a `*` stands for.
        translated = replace(translated, read_tables=snapshot.tables.select(used))
        return self._run_with_unique_keys(snapshot, translated, until_s, zone)

    def _run_with_unique_keys(self, snapshot: Snapshot, query: EngineQuery, until_s: float, zone: str) -> pa.Table:
        """Return the result of a query. The keys of tables that have lost their unique index are counted first."""
        keys = {table: self._keys[table] for table in snapshot.unproven & query.read_tables.keys()}
        try:
            rows = snapshot.reading.run(replace(query, indexed_keys=keys), max(until_s - time.monotonic(), 0.1), zone)
        except UnprovenKeysError as error:
            self._catalog.expire()
            snapshot.unproven -= error.tables
            self._refuse_repeated_keys(snapshot, sorted(error.tables), until_s - time.monotonic(), snapshot.shows_key)
            return self._run_with_unique_keys(snapshot, query, until_s, zone)
        snapshot.unproven -= keys.keys()
        return number_columns(rows)


def number_columns(rows: pa.Table) -> pa.Table:
    """Return a table whose columns have numbers. Engines name columns without a name in different ways."""
    return rows.rename_columns([f"c{i}" for i in range(rows.num_columns)])
