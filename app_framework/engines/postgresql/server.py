"""A server of PostgreSQL as an engine, and what its catalog says about tables."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, closing, suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any, override

from sqlglot import exp

from app_framework._internal.concurrency.tenants import CURRENT_TENANT
from app_framework._internal.tabular.datatype import DataType
from app_framework.database.errors import QueryTimeoutError
from app_framework.engines.conversions import ENCODED
from app_framework.engines.engine import CellEngine, EngineSettings, NativeValue, Reading
from app_framework.engines.errors import EngineAwayError, EngineUnavailableError
from app_framework.engines.number_types import DIGITS_MAX
from app_framework.engines.postgresql.column_check import identify_type, quote_table
from app_framework.engines.postgresql.fragments import MARK, NumberForm, TextForm
from app_framework.engines.postgresql.key_check import write_unique_indexes
from app_framework.engines.postgresql.rules import RULES, TRANSLATOR, write_type
from app_framework.engines.postgresql.transaction import Connections, Transaction
from app_framework.engines.sent_tables import ZONED, SentTable
from app_framework.engines.translation import EngineQuery, EngineTable, split_table_name

if TYPE_CHECKING:
    import pyarrow as pa

CATALOG_S = 30.0
PING_S = 5.0
PROBE_S = 2.0
_TYPES = {
    "int2": "SMALLINT", "int4": "INTEGER", "int8": "BIGINT", "float4": "FLOAT", "float8": "DOUBLE", "bool": "BOOLEAN",
    "text": "VARCHAR", "varchar": "VARCHAR", "date": "DATE", "timestamp": "TIMESTAMP", "timestamptz": ZONED,
    "uuid": "UUID", "bpchar": ENCODED, "citext": ENCODED,
}  # fmt: skip
_TABLE = f"CAST(CAST({MARK}table{MARK} AS text) AS regclass)"
_COLUMNS = f"""
WITH RECURSIVE c AS (
  SELECT attnum, attname, atttypid AS type, atttypmod AS digits, attcollation, false AS is_domain,
    has_column_privilege(attrelid, attnum, 'SELECT') AS is_readable
  FROM pg_catalog.pg_attribute WHERE attrelid = {_TABLE} AND attnum > 0 AND NOT attisdropped
  UNION ALL
  SELECT attnum, attname, typbasetype, typtypmod, attcollation, true, is_readable
  FROM c JOIN pg_catalog.pg_type AS t ON t.oid = type WHERE typtype = 'd'
)
SELECT CAST(attname AS text) AS name, CAST(typname AS text) AS type, format_type(type, digits) AS shown, digits,
  format_type(type, -1) AS plain, has_schema_privilege(typnamespace, 'USAGE') AS has_name, typtype = 'e' AS is_enum,
  CAST(attcollation AS int8) AS collation, CAST(type AS int8) AS type_id, is_domain, is_readable
FROM c JOIN pg_catalog.pg_type AS t ON t.oid = type WHERE typtype <> 'd' ORDER BY attnum"""
_UNIQUE = write_unique_indexes(_TABLE)
_DEFAULT_COLLATION = 100


class PostgreSQL(CellEngine):
    """A database of PostgreSQL."""

    translator = TRANSLATOR
    sent_types = frozenset({*_TYPES.values(), "TINYINT"} - {ENCODED})
    has_snapshots = True
    reads_bridges = True
    native_values = (
        NativeValue("CAST('a' AS char(4))", ENCODED, "'a'", ("{} = 'a  '", "length({})", "{} || 'b'")),
        NativeValue("""'B' COLLATE "und-x-icu" """, ENCODED, "'B'", ("{} < 'a'", "{} = 'b'")),
        NativeValue("CAST('infinity' AS date)", "DATE", "CAST('infinity' AS DATE)", ("year({})", "month({})")),
        NativeValue("CAST('0044-03-15 BC' AS date)", "DATE", None, ("{}", "year({})")),
        NativeValue("CAST('NaN' AS numeric)", "DECIMAL(8,2)", None, ("{}", "{} > 100", "sum({})", "count({})")),
    )

    def __init__(self, settings: EngineSettings) -> None:
        super().__init__(settings)
        self._connections = Connections(settings)

    @override
    def run(self, query: EngineQuery, timeout_s: float, time_zone: str) -> pa.Table:
        with closing(Transaction(self._connections)) as transaction:
            return transaction.run(query, timeout_s, time_zone)

    @override
    def begin_reading(self, check_wanted: Callable[[], None]) -> AbstractContextManager[Reading]:
        return closing(Transaction(self._connections, check_wanted, tenant=CURRENT_TENANT.get()))

    @override
    def columns(self, table: str) -> Mapping[str, str]:
        return {column["name"]: _choose_type(column) for column in self._ask_catalog(_COLUMNS, table)}

    @override
    def table(self, name: str) -> EngineTable:
        columns = self._ask_catalog(_COLUMNS, name)
        described = [column for column in columns if _choose_type(column)]
        types = {column["name"]: _choose_type(column) for column in described}
        forms = {
            column["name"]: TextForm(column["plain"], column["collation"], column["is_enum"])
            for column in described
            if types[column["name"]] == ENCODED and _is_comparable(column)
        }
        unique = tuple(frozenset(index["columns"]) for index in self._ask_catalog(_UNIQUE, name))
        numbers = [column["name"] for column in columns if column["type"] == "numeric" and column["is_readable"]]
        untyped = tuple(column for column in numbers if column not in types)
        stored = {column["name"]: identify_type(column["type_id"], column["digits"]) for column in columns}
        return EngineTable(name, types, forms=forms, unique=unique, untyped=untyped, stored=stored)

    @override
    def apply_types(self, table: EngineTable, declared: Mapping[str, str]) -> EngineTable:
        kinds = {name: DataType.of_engine(declared[name]) for name in table.untyped if name in declared}
        forms = {name: NumberForm(kind) for name, kind in kinds.items() if NumberForm.allows(kind)}
        types = {name: kinds[name].sql for name in forms}
        return replace(table, columns={**table.columns, **types}, forms={**table.forms, **forms})

    @override
    def read_types(self, table: str) -> Mapping[str, str]:
        """Return the types, after a check for rights and policies. While the table is locked, queries make it."""
        with suppress(QueryTimeoutError):
            self.run(EngineQuery(f"SELECT 1 FROM {quote_table(table)} LIMIT 0", {}), PROBE_S, "UTC")
        return {
            column["name"]: column["shown"] + ("" if column["is_readable"] else " without the privilege SELECT")
            for column in self._ask_catalog(_COLUMNS, table)
        }

    def _ask_catalog(self, sql: str, table: str) -> list[dict[str, Any]]:
        if len(split_table_name(table)) > 2:
            raise EngineUnavailableError(f"engine {self.settings.name!r}: write {table!r} as TABLE or SCHEMA.TABLE")
        try:
            return [*self.run(EngineQuery(sql, {"table": quote_table(table)}), CATALOG_S, "UTC").to_pylist()]
        except QueryTimeoutError as error:
            raise EngineAwayError(self.settings.name, "it has not answered in time") from error

    @override
    def write_table(self, table: SentTable, bind: Callable[[object], str]) -> str:
        arrays = ", ".join(f"CAST({MARK}{bind(column.texts)}{MARK} AS text[])" for column in table.values())
        names = [f"c{number}" for number in range(len(table))]
        columns = []
        for own, (name, column) in zip(names, table.items(), strict=True):
            value = f"CAST({own} AS {write_type(exp.DataType.build(column.type, dialect='duckdb'))})"
            if column.type == ZONED:
                value = f"timezone('UTC', timestamp 'epoch' + CAST({own} || ' microseconds' AS interval))"
            columns.append(f"{value} AS {RULES[exp.Identifier](exp.to_identifier(name)).sql('postgres')}")
        return f"SELECT {', '.join(columns)} FROM unnest({arrays}) AS t({', '.join(names)})"

    @override
    def ping(self) -> None:
        """Check that the engine responds. It does so also while queries use all connections."""
        try:
            with closing(Transaction(self._connections, is_counted=False)) as transaction:
                transaction.run(EngineQuery("SELECT 1", {}), PING_S, "UTC")
        except QueryTimeoutError as error:
            raise EngineAwayError(self.settings.name, "it has not answered in time") from error

    @override
    def close(self) -> None:
        self._connections.close()


def _choose_type(column: Mapping[str, Any]) -> str:
    """Return DuckDB's type of a column, "" if cubes cannot use it, as with a `numeric` that may have any digits."""
    if not column["is_readable"]:
        return ""
    if column["is_enum"]:
        return ENCODED
    if column["type"] == "numeric":
        width, scale = divmod(column["digits"] - 4, 2**16)
        return f"DECIMAL({width},{scale})" if 0 <= scale <= width <= DIGITS_MAX else ""
    kind = _TYPES.get(column["type"], "")
    return ENCODED if kind == "VARCHAR" and column["collation"] != _DEFAULT_COLLATION else kind


def _is_comparable(column: Mapping[str, Any]) -> bool:
    """Return whether constants can be given the type of a column. A domain over an enum has no operators."""
    return bool(not column["is_domain"] if column["is_enum"] else column["has_name"])
