"""Queries of MySQL and MariaDB whose rows a table of the analytic database copies."""

# ruff: noqa: S608 - names are quoted, and the query is the user's

from __future__ import annotations

import re
import struct
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from enum import IntEnum
from typing import Any, override

from sqlalchemy import Connection

from app_framework._internal.tabular.datatype import VARCHAR, DataType
from app_framework._internal.tabular.row_problems import RowProblem
from app_framework.database.errors import InvalidRowsError
from app_framework.database.model.schema import TableSchema
from app_framework.errors import ServiceUnavailableError
from app_framework.sql.copying.table_query import (
    BYTES,
    DescribedQuery,
    MissingColumnError,
    QueryColumn,
    Selection,
    describe_decimal,
    index_columns,
    read_truth_value,
)


class _Type(IntEnum):
    """The numbers of types in the protocol. All others are texts or bytes."""

    TINYINT = 1
    SMALLINT = 2
    INT = 3
    FLOAT = 4
    DOUBLE = 5
    TIMESTAMP = 7
    BIGINT = 8
    MEDIUMINT = 9
    DATE = 10
    TIME = 11
    DATETIME = 12
    YEAR = 13
    BIT = 16
    JSON = 245
    DECIMAL = 246


_TYPES: dict[int, str] = {
    **dict.fromkeys((_Type.TINYINT, _Type.SMALLINT, _Type.MEDIUMINT, _Type.INT, _Type.BIGINT, _Type.BIT), "bigint"),
    _Type.FLOAT: "double", _Type.DOUBLE: "double", _Type.YEAR: "smallint", _Type.JSON: "varchar",
    _Type.DATE: "date", _Type.TIME: "time", _Type.DATETIME: "timestamp", _Type.TIMESTAMP: "timestamp",
}  # fmt: skip
_UNSIGNED_FLAG = 32
_BINARY_CHARSET = 63
_UUID_CHARS = 36
_NO_FIXED_SCALE = 31
_TIME_OF_DAY = re.compile(r"([01]\d|2[0-3]):")
_ZERO_DATE = re.compile(r"0000-00-00[ 0:.]*")
_FLOAT = struct.Struct("<f")


class MysqlQuery(DescribedQuery):
    """A query of MySQL or MariaDB. Drivers round or reinterpret some types, so the server converts these."""

    converts_values = True
    _connection_id = 0

    @override
    def _begin(self, connection: Connection) -> None:
        self._connection_id = connection.exec_driver_sql("SELECT CONNECTION_ID()").scalar_one()

    @override
    def cancel(self) -> None:
        if not self._drivers:
            return
        engine = self.database.engine
        pool = engine.pool.recreate()  # the application's pool may have no free connection
        with suppress(ServiceUnavailableError, engine.dialect.loaded_dbapi.Error), closing(pool.connect()) as other:
            if self._drivers:
                other.cursor().execute(f"KILL QUERY {self._connection_id:d}")
        pool.dispose()

    @override
    def columns(self, connection: Connection) -> Mapping[str, QueryColumn]:
        if connection.dialect.driver != "pymysql":
            return super().columns(connection)
        with self._describe(connection) as cursor:
            # The public `description` tells neither texts from bytes, nor the digits of a decimal from its sign.
            return index_columns((field.name, _describe_field(field)) for field in cursor._result.fields)  # noqa: SLF001

    @override
    def _select(self, connection: Connection, table: TableSchema) -> list[Selection]:
        with self._describe(connection) as cursor:
            sent = {column[0].casefold(): column for column in cursor.description}
        if gone := [name for name in table.columns if name.casefold() not in sent]:
            raise MissingColumnError(gone[0])
        return [_select_column(table, name, sent[name.casefold()]) for name in table.columns]

    @contextmanager
    def _describe(self, connection: Connection) -> Iterator[Any]:
        with closing(connection.connection.cursor()) as cursor:
            cursor.execute(f"SELECT * FROM ({self.sql}\n) source LIMIT 0")
            cursor.fetchall()
            yield cursor


def _describe_field(field: Any) -> QueryColumn:
    kind = field.type_code
    is_unsigned = bool(field.flags & _UNSIGNED_FLAG)
    if kind == _Type.DECIMAL:  # its length counts the point and the sign
        return describe_decimal(field.length - (field.scale > 0) - (not is_unsigned), field.scale)
    if field.length == 1 and (kind == _Type.BIT or (kind == _Type.TINYINT and not is_unsigned)):
        return QueryColumn(DataType.parse("boolean"))
    if kind in _TYPES:
        return QueryColumn(DataType.parse("ubigint" if (kind, field.length) == (_Type.BIT, 64) else _TYPES[kind]))
    if field.charsetnr == _BINARY_CHARSET and field.length:  # a bare NULL has no length
        return QueryColumn(None, BYTES, is_refused=True)
    # MariaDB sends UUID, INET4 and INET6 as unsigned texts, whose length is in bytes.
    return QueryColumn(DataType.parse("uuid") if is_unsigned and field.length % _UUID_CHARS == 0 else VARCHAR)


def _select_column(table: TableSchema, name: str, description: Sequence[Any]) -> Selection:
    sql = f"`{name.replace('`', '``')}`"
    kind = description[1]
    scale = description[5]
    family = table.columns[name].type.family
    convert: Callable[[Any], object] | None = read_truth_value if family == "boolean" else None
    if kind in (_Type.BIT, _Type.YEAR):
        sql = f"CAST({sql} AS UNSIGNED)"
    elif kind == _Type.FLOAT and scale not in range(_NO_FIXED_SCALE):
        # the server would send only six digits
        sql = f"{sql} + 0e0"
        convert = _shorten_float
    elif kind == _Type.TIMESTAMP and family == "zoned":  # it would be in the time zone of the session
        sql = f"TIMESTAMP '1970-01-01 00:00:00' + INTERVAL NULLIF(UNIX_TIMESTAMP({sql}), 0) SECOND"

    def read_time(value: str) -> str:
        if not _TIME_OF_DAY.match(value):
            raise InvalidRowsError(table.name, [RowProblem(0, name, f"the duration {value} is not a time of day")])
        return value

    if kind in _TYPES.keys() | {_Type.DECIMAL} and family == "text":
        return Selection(f"CAST({sql} AS CHAR)")
    if kind in (_Type.DATE, _Type.DATETIME, _Type.TIMESTAMP, _Type.TIME):
        return Selection(f"CAST({sql} AS CHAR)", read_time if kind == _Type.TIME else _read_date)
    return Selection(sql, convert)


def _read_date(value: str) -> str | None:
    return None if _ZERO_DATE.fullmatch(value) else value


def _shorten_float(value: float) -> float:
    """Return a FLOAT as it was probably written: without the digits that only its conversion to a double has added.

    >>> _shorten_float(1.100000023841858), _shorten_float(123456792.0)
    (1.1, 123456792.0)
    """
    stored = _FLOAT.pack(value)
    precisions = (6,) if value.is_integer() else (6, 7, 8, 9)
    for digits in precisions:
        if _FLOAT.pack(short := float(f"{value:.{digits}g}")) == stored:
            return short
    return value
