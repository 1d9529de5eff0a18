"""ClickHouse through its official client, with settings under which a result is complete."""

from __future__ import annotations

import logging
import math
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from threading import Lock
from typing import Any, override
from urllib.parse import parse_qs, urlsplit

import clickhouse_connect
import pyarrow as pa
from clickhouse_connect.driver.exceptions import ClickHouseError, OperationalError
from clickhouse_connect.driver.httputil import check_env_proxy, get_pool_manager
from sqlglot import exp

from app_framework._internal.system.authorities import create_system_context, describe_certificate_error
from app_framework._internal.tabular.errors import EngineError
from app_framework._internal.text.time_zones import is_offset
from app_framework.database.engine.result_size import check_size, find_transfer_limit
from app_framework.database.errors import QueryTimeoutError, ResponseTooLargeError
from app_framework.engines.clickhouse_sql import TRANSLATOR, ZONE
from app_framework.engines.clickhouse_tables import BY_PARTITION, Definition, find_definitions, merges_across_partitions
from app_framework.engines.clickhouse_values import split_values
from app_framework.engines.conversions import ENCODED
from app_framework.engines.engine import CellEngine, EngineSettings
from app_framework.engines.errors import EngineAwayError, EngineFailedError, EngineUnavailableError, RowsReadError
from app_framework.engines.number_types import DIGITS_MAX
from app_framework.engines.sent_tables import ZONED, SentTable
from app_framework.engines.translation import (
    EngineQuery,
    EngineTable,
    parse_table_name,
)

logging.getLogger("clickhouse_connect").addHandler(logging.NullHandler())  # commands print what it raises
LIKE_DUCKDB = {
    "aggregate_functions_null_for_empty": 0,  # it breaks `groupArray` on older servers, so rules write `OrNull`
    "cast_keep_nullable": 1,
    "join_use_nulls": 1,
    "output_format_arrow_string_as_string": 1,
    "output_format_arrow_low_cardinality_as_dictionary": 0,
    "precise_float_parsing": 1,
    "decimal_check_overflow": 1,
    "prefer_column_name_to_alias": 1,
    "enable_extended_results_for_datetime_functions": 1,  # the first days of months before 1970
}
"""Settings with which a missing value is null, as in DuckDB, and not an empty text or 0."""
WHOLE_RESULTS = {
    "final": 1,  # without the rows that a later merge would replace, collapse or add up
    BY_PARTITION: 0,  # a table that is read by partition says so in its subquery
    "use_skip_indexes_if_final_exact_mode": 1,
    "apply_deleted_mask": 1,
    "skip_unavailable_shards": 0,
    "distributed_group_by_no_merge": 0,
    "limit": 0,
    "offset": 0,
    "extremes": 0,
    "count_distinct_implementation": "uniqExact",
    "empty_result_for_aggregation_by_empty_set": 0,
    "force_grouping_standard_compatibility": 1,
    "group_by_use_nulls": 0,
    "join_default_strictness": "ALL",
    "transform_null_in": 0,
}
"""Settings whose other values, in the user's profile, would silently change results. So would overflow modes."""
OLDEST_VERSION = "25.8"
TESTED_VERSIONS = f"{OLDEST_VERSION}, 26.3 and 26.9"
SILENCE_S = 60
"""The seconds after which a server that sends nothing is away. It reports the progress of a query more often."""
PING_S = 5
TIME_IS_OVER = {159, 160}
TOO_MANY_ROWS = 158
RESULT_TOO_LARGE = 396
VALUE_DOES_NOT_FIT = {69, 70, 321, 395, 407}
"""Codes of errors in ClickHouse."""
_TYPES = {
    "Int8": "TINYINT", "Int16": "SMALLINT", "Int32": "INTEGER", "Int64": "BIGINT", "UInt8": "UTINYINT",
    "UInt16": "USMALLINT", "UInt32": "UINTEGER", "UInt64": "UBIGINT", "Float32": "FLOAT", "Float64": "DOUBLE",
    "String": "VARCHAR", "FixedString": ENCODED, "Enum8": ENCODED, "Enum16": ENCODED, "Date": "DATE",
    "Date32": "DATE", "Bool": "BOOLEAN", "UUID": "UUID",
}  # fmt: skip
_SENT = {ours: theirs for theirs, ours in _TYPES.items()} | {ZONED: "Int64"}


class ClickHouse(CellEngine):
    """A ClickHouse server."""

    translator = TRANSLATOR
    sent_types = frozenset(_SENT)

    def __init__(self, settings: EngineSettings) -> None:
        super().__init__(settings)
        self._client: Any = None
        self._pool = _create_pool(settings.url)
        self._fixed: dict[str, object] = {}  # the settings of all queries
        self._opening = Lock()

    def run(self, query: EngineQuery, timeout_s: float, time_zone: str) -> pa.Table:
        """Return the rows of a query, whose calendar is that of a time zone."""
        zone = f"Fixed/UTC{time_zone}:00" if is_offset(time_zone) else time_zone
        limits: dict[str, object] = {"max_execution_time": max(1, math.ceil(timeout_s)), "session_timezone": zone}
        if self.settings.rows_read_max:
            limits["max_rows_to_read"] = self.settings.rows_read_max
        with self._errors(timeout_s) as client:
            if (bytes_max := self._find_result_limit()) is not None:
                limits["max_result_bytes"] = bytes_max
            text, values = split_values(query)
            if ZONE in text:
                values["zone"] = zone
            found = client.query_arrow(text, parameters=values, settings=self._fixed | limits)
            check_size(found.nbytes, find_transfer_limit())  # the server may not have counted them
            self._check_types(query, duckdb_type)
            _check_texts(found)
            return _narrow_decimals(found)

    def _find_result_limit(self) -> int | None:
        """Return the most bytes of cells for a viewer, unless the profile of ClickHouse's user decides about them."""
        limit = find_transfer_limit()
        own = self._client.server_settings.get("max_result_bytes")
        if limit is None or own is None or own.readonly or 0 < int(own.value) < limit:
            return None
        return limit

    def columns(self, table: str) -> Mapping[str, str]:
        """Return the columns of a table with DuckDB's types."""
        columns = {name: duckdb_type(kind) for name, kind in self.read_types(table).items()}
        for view in self._find_definitions(table):  # the settings of a view outweigh those of a query
            if mode := re.search(r"\b(\w*overflow_mode\w*) = '(?:break|any)'", view.select):
                text = f"view {view.name!r} has {mode[0]}, with which it may return only some rows. Remove the setting"
                raise EngineUnavailableError(f"engine {self.settings.name!r}: {text}")
        return columns

    @override
    def read_types(self, table: str) -> Mapping[str, str]:
        with self._errors() as client:
            described = client.query(f"DESCRIBE TABLE {_quote_table(table)}", settings=self._fixed)
            return {str(row[0]): str(row[1]) for row in described.result_rows}

    def open_table(self, name: str, across_partitions: bool | None) -> EngineTable:
        """Return a table, with the choice whether its rows merge across partitions."""
        table = self.table(name)
        if across_partitions is None:
            across_partitions = merges_across_partitions(name, self._find_definitions(name))
        if across_partitions:
            return table
        settings = f"{BY_PARTITION} = 1, asterisk_include_alias_columns = 1, asterisk_include_materialized_columns = 1"
        return replace(table, query=f"SELECT * FROM {_quote_table(name)} SETTINGS {settings}")  # noqa: S608 - quoted

    def _find_definitions(self, table: str) -> list[Definition]:
        with self._errors() as client:

            def ask(sql: str, values: Mapping[str, str]) -> Any:
                return client.query(sql, parameters=values, settings=self._fixed).result_rows

            return [*find_definitions(parse_table_name(table, "clickhouse"), ask)]

    @override
    def write_table(self, table: SentTable, bind: Callable[[object], str]) -> str:
        lists = []
        columns = []
        for number, (name, column) in enumerate(table.items()):
            lists.append(f"{{{bind(column.texts)}: Array(Nullable(String))}} AS _text{number}")
            value = f"CAST(_text{number} AS Nullable({_SENT.get(column.type, column.type)}))"
            value = f"fromUnixTimestamp64Micro({value})" if column.type == ZONED else value
            columns.append(f"{value} AS {exp.to_identifier(name, quoted=True).sql('clickhouse')}")
        return f"SELECT {', '.join(columns)} FROM (SELECT 1) ARRAY JOIN {', '.join(lists)}"  # noqa: S608 - bound

    def ping(self) -> None:
        """Check that the engine responds."""
        with self._errors() as client:
            if not client.ping(PING_S):
                raise OperationalError("no response to a ping")

    def close(self) -> None:
        """Close all connections."""
        if self._client is not None:
            self._client.close()
        if self._pool is not None:
            self._pool.clear()

    @contextmanager
    def _errors(self, timeout_s: float = SILENCE_S) -> Iterator[Any]:
        """Yield the client, and turn its errors into ours."""
        name = self.settings.name
        try:
            yield self._connected()
        except (ClickHouseError, OSError, pa.ArrowInvalid) as error:
            reason = _describe_cause(error)
            code = getattr(error, "code", None)
            if code in TIME_IS_OVER:
                raise QueryTimeoutError(timeout_s) from error
            if code == TOO_MANY_ROWS and self.settings.rows_read_max:
                raise RowsReadError(name, self.settings.rows_read_max) from error
            if code == RESULT_TOO_LARGE and "max bytes" in reason and (limit := self._find_result_limit()):
                raise ResponseTooLargeError(limit) from error
            if code in VALUE_DOES_NOT_FIT or isinstance(error, pa.ArrowInvalid):
                raise EngineError(f"engine {name!r}", reason, "value") from error
            if isinstance(error, OperationalError | OSError) and code is None:
                raise EngineAwayError(name, reason) from error
            if self._client is not None and (advice := _describe_old_version(self._client.server_version)):
                reason = f"{reason.rstrip('.')}. {advice}"
            raise EngineFailedError(name, reason) from error

    def _connected(self) -> Any:
        with self._opening:
            if self._client is None:
                options: dict[str, Any] = {
                    "password": self.settings.password,
                    "secure": self.settings.url.startswith("clickhouses:"),
                    "pool_mgr": self._pool,
                    "autogenerate_session_id": False,  # a session would run one query at a time
                    "form_encode_query_params": True,  # long lists in filters do not fit into an address
                    "send_receive_timeout": SILENCE_S,
                }
                is_server = self.settings.url.startswith("clickhouse")
                client = clickhouse_connect.get_client(dsn=self.settings.url, **options if is_server else {})
                known = client.server_settings
                if "session_timezone" not in known:
                    client.close()
                    text = _describe_old_version(str(client.server_version)) or "it has no setting `session_timezone`"
                    raise EngineUnavailableError(f"engine {self.settings.name!r}: {text}")
                self._fixed = {**LIKE_DUCKDB, **{name: value for name, value in WHOLE_RESULTS.items() if name in known}}
                self._fixed |= {name: "throw" for name in known if "overflow_mode" in name}
                self._client = client
            return self._client


def _describe_old_version(version: str) -> str:
    """Return the advice for a server that is older than all tested ones; otherwise nothing.

    >>> _describe_old_version("24.8.4.1")
    'ClickHouse 24.8.4.1 is older than the tested versions 25.8, 26.3 and 26.9. Use version 25.8 or later'
    >>> _describe_old_version("25.10.1")
    ''
    """
    found, oldest = ([*map(int, re.findall(r"[0-9]+", text)[:2])] for text in (version, OLDEST_VERSION))
    if found >= oldest:
        return ""
    return (
        f"ClickHouse {version} is older than the tested versions {TESTED_VERSIONS}."
        f" Use version {OLDEST_VERSION} or later"
    )


def _create_pool(url: str) -> Any:
    """Return connections that trust the operating system; None for an address without TLS, or with options for it."""
    parts = urlsplit(url)
    own = {"ca_cert", "verify", "client_cert", "server_host_name", "https_proxy"} & parse_qs(parts.query).keys()
    if parts.scheme != "clickhouses" or own:
        return None
    proxy = check_env_proxy("https", parts.hostname or "", parts.port or 8443)
    return get_pool_manager(https_proxy=proxy, ssl_context=create_system_context())


def _quote_table(name: str) -> str:
    return parse_table_name(name, "clickhouse").sql("clickhouse", identify=True)


def _check_texts(rows: pa.Table) -> None:
    """Refuse texts that are not UTF-8. Replacing their bytes here would give several members the same name.

    Raises:
        ArrowInvalid: there is one. A `String` may have any bytes, and ClickHouse sends them unchecked.
    """
    for column in rows.columns:
        if "string" in str(column.type):  # also inside lists
            try:
                column.validate(full=True)
            except pa.ArrowInvalid as error:
                hint = "Read its column through a view with toValidUTF8(), convertCharset() or hex()"
                raise pa.ArrowInvalid(f"a text in the answer of ClickHouse is not valid UTF-8. {hint}") from error


def _narrow_decimals(rows: pa.Table) -> pa.Table:
    """Return the rows with decimals of at most 38 digits, which DuckDB can read.

    Raises:
        ArrowInvalid: a number has more digits.
    """
    fields = [
        field.with_type(pa.decimal128(DIGITS_MAX, field.type.scale)) if pa.types.is_decimal256(field.type) else field
        for field in rows.schema
    ]
    return rows.cast(pa.schema(fields))


def duckdb_type(kind: str) -> str:
    """Return DuckDB's name of a type, "" for types that cubes cannot use.

    >>> duckdb_type("LowCardinality(Nullable(String))")
    'VARCHAR'
    """
    if simple := re.fullmatch(r"SimpleAggregateFunction\(\w+, (.*)\)", kind):
        kind = simple[1]
    for wrapper in ("LowCardinality(", "Nullable("):
        kind = kind[len(wrapper) : -1] if kind.startswith(wrapper) else kind
    name, _, rest = kind.partition("(")
    if name == "Decimal":
        width, scale = rest.rstrip(")").split(",")
        return f"DECIMAL({width},{scale.strip()})" if int(width) <= 38 else ""
    if name == "DateTime64" or name == "DateTime":
        return "TIMESTAMP WITH TIME ZONE"
    return _TYPES.get(name, "")


def _describe_cause(error: Exception) -> str:
    """Return the cause without the query, the values and the address of the server, which may have credentials."""
    if refusal := describe_certificate_error(error):
        return refusal
    match = re.search(r"\[Errno [^]]*\] ([^'\")]+)|Read timed out", str(error))
    if match and isinstance(error, OperationalError):
        return (match[1] or match[0]).strip()
    return re.split(r"\n|\(for url|: In scope |: while executing ", str(error), maxsplit=1)[0].strip()[:500]
