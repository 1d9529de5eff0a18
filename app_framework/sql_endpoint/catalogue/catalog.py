"""PostgreSQL's catalogue over cubes: the tables and functions with which tools find out what they can read."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

import duckdb
import pyarrow as pa

from app_framework._internal.concurrency.daemon_threads import DaemonThread
from app_framework._internal.text.time_zones import write_duckdb_zone
from app_framework.sql_endpoint.catalogue import catalog_tables
from app_framework.sql_endpoint.catalogue.binding import check_bound
from app_framework.sql_endpoint.errors import INVALID_VALUE, SqlError
from app_framework.sql_endpoint.limits.statements import StatementLimits
from app_framework.sql_endpoint.limits.threads import StatementThreads
from app_framework.sql_endpoint.settings import name_zone
from app_framework.sql_endpoint.syntax.syntax_tree import Node, limited_nesting
from app_framework.sql_endpoint.tables import CubeTable
from app_framework.sql_endpoint.types import rename_zone
from app_framework.sql_endpoint.typing.expressions import StatementParameters
from app_framework.sql_endpoint.typing.queries import TypedStatement, type_statement
from app_framework.sql_endpoint.typing.result_types import ColumnOids, sent_type
from app_framework.sql_endpoint.typing.sources import StoredTable
from app_framework.sql_endpoint.typing.sql_types import SqlType

_MAX_UNUSED_SETS = 100
_MAX_TYPES = 100
MEMORY_BYTES = 512_000_000
"""The memory for joining and sorting in all statements together, unless `database.memory-limit` is lower."""

_CONFIGURATION = {
    "threads": "1",  # statements are small, and each connection has its own thread
    "allow_community_extensions": "false",
    "autoinstall_known_extensions": "false",
    "autoload_known_extensions": "false",
    "python_enable_replacements": "false",
    "temp_directory": "",
    # what PostgreSQL does
    "integer_division": "true",
    "default_null_order": "nulls_last_on_asc_first_on_desc",
    "ieee_floating_point_ops": "false",
}


@dataclass(slots=True)
class _TableSet:
    """Cubes that are in the catalogue, for all connections that see just these."""

    number: int
    connections: int = 0


class SqlCatalog:
    """One DuckDB in memory that answers the statements of all connections. It reaches no file and no setting.

    Args:
        memory_limit: the memory for all statements together, `512MB` for example.
        limits: the limits of each statement.

    Attributes:
        threads: read and run the statements.
    """

    def __init__(self, memory_limit: str = f"{MEMORY_BYTES}B", limits: StatementLimits | None = None) -> None:
        self.limits = limits or StatementLimits()
        self.threads = StatementThreads()
        self._memory_limit = memory_limit
        self._lock = threading.Lock()
        self._sets: dict[tuple[CubeTable, ...], _TableSet] = {}
        self._last_number = 0
        self._preparing: DaemonThread | None = None

    @cached_property
    def _opened(self) -> tuple[duckdb.DuckDBPyConnection, catalog_tables.Names]:
        """The database and its names. It is made with the first statement, because many nodes never get one."""
        connection = duckdb.connect(":memory:", config={**_CONFIGURATION, "memory_limit": self._memory_limit})
        names = catalog_tables.create(connection)
        for setting in (
            "allowed_configs = ['TimeZone']",
            "enable_external_access = false",
            "lock_configuration = true",
        ):
            connection.execute(f"SET {setting}")
        return connection, names

    def prepare(self) -> None:
        """Make the database in a thread, so that the first client does not wait for it."""

        def make() -> None:
            with self._lock:
                _ = self._opened

        self._preparing = DaemonThread(make, "SQL catalogue")
        self._preparing.start()

    def cursor(self, tables: Sequence[CubeTable], user: str, database: str) -> CatalogCursor:
        """Return a connection that sees some cubes. Close it after use.

        Args:
            tables: the cubes that the user may read.
            user: the name of the user.
            database: the name of the database to which the client connected.
        """
        cubes = tuple(tables)
        with self._lock:
            known = self._sets.get(cubes) or self._add(cubes)
            known.connections += 1
            connection = self._opened[0].cursor()
        catalog_tables.set_variables(connection, known.number, user, database)
        return CatalogCursor(connection, self._opened[1], lambda: self._release(known), self)

    def close(self) -> None:
        """Free the memory."""
        if self._preparing is not None:
            self._preparing.join()
        self.threads.close()
        if "_opened" in vars(self):
            self._opened[0].close()

    def _add(self, cubes: tuple[CubeTable, ...]) -> _TableSet:
        unused = [key for key, known in self._sets.items() if not known.connections]
        if len(unused) > _MAX_UNUSED_SETS:
            catalog_tables.remove_cubes(self._opened[0], [self._sets.pop(key).number for key in unused])
        self._last_number += 1
        catalog_tables.add_cubes(self._opened[0], self._last_number, cubes)
        self._sets[cubes] = _TableSet(self._last_number)
        return self._sets[cubes]

    def _release(self, known: _TableSet) -> None:
        with self._lock:
            known.connections -= 1


class CatalogCursor:
    """The connection of one client to the catalogue.

    Attributes:
        connection: runs statements after `bind`. Results of cubes are registered on it, and only it sees them.
        limits: the limits of each statement.
        threads: read and run the statements.
    """

    def __init__(
        self,
        connection: duckdb.DuckDBPyConnection,
        names: catalog_tables.Names,
        on_close: Callable[[], None],
        catalog: SqlCatalog,
    ) -> None:
        self.limits = catalog.limits
        self.threads = catalog.threads
        self.connection = connection
        self._names = names
        self._on_close = on_close
        self._settings: dict[str, str] | None = None
        self._arrow_types: dict[str, pa.DataType] = {}
        self.use({})

    def use(self, settings: Mapping[str, str]) -> None:
        """Follow the settings of the connection: the time zone, and what `current_setting` returns.

        Raises:
            SqlError: there is no such time zone.
        """
        if settings == self._settings:
            return
        all_settings = {**catalog_tables.SETTINGS, **settings}
        try:
            self.connection.execute("SET TimeZone = ?", [write_duckdb_zone(name_zone(all_settings["timezone"]))])
        except duckdb.Error:
            raise SqlError(f"There is no time zone {all_settings['timezone']!r}.", INVALID_VALUE) from None
        self.connection.execute(
            "SET VARIABLE settings = map_from_entries(list_zip(?, ?))",
            [list(all_settings), list(all_settings.values())],
        )
        self._settings = dict(settings)
        self._arrow_types.clear()

    def typed(self, tree: Node, cubes: Mapping[str, StoredTable], parameters: StatementParameters) -> TypedStatement:
        """Return a statement over cubes and the catalogue after the typed pass. See `type_statement`."""
        return type_statement(self.connection, tree, cubes, self._names.functions, parameters)

    def oids(self, columns: Sequence[SqlType]) -> ColumnOids:
        """Return the numbers of the types of some columns, for `with_oids`."""
        return [self._names.type_oids.get(sent_type(column)) for column in columns]

    def bind(self, tree: Node) -> ColumnOids:
        """Type a statement that reads only the catalogue, in place, and return the types of its columns.

        Raises:
            SqlError: a table or function is not known, or not permitted.
        """
        typed = self.typed(tree, {}, StatementParameters())
        with limited_nesting():
            check_bound(typed.tree, ())
        tree.update(typed.tree)
        return self.oids(typed.columns)

    def columns(self, sql: str) -> pa.Schema:
        """Return the columns of a statement in DuckDB's dialect, without running it."""
        rows = self.connection.sql(sql)
        return pa.schema([*zip(rows.columns, (self._arrow_type(str(kind)) for kind in rows.types), strict=True)])

    def _arrow_type(self, kind: str) -> pa.DataType:
        """Return the type in which DuckDB gives values to Arrow. Moments have the time zone of the connection."""
        found = self._arrow_types.get(kind)
        if found is None:
            value = self.connection.sql(f"SELECT CAST(NULL AS {kind}) AS value")
            found = rename_zone(value.to_arrow_table().schema.types[0])
            if len(self._arrow_types) < _MAX_TYPES:
                self._arrow_types[kind] = found
        return found

    def close(self) -> None:
        """End the connection."""
        self.connection.close()
        self._on_close()
