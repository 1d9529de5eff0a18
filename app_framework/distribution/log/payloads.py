"""The rows in a log. They are typed values, never SQL or filters, so that every node makes the same change."""
# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, cast

import pyarrow as pa

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.errors import EngineError
from app_framework._internal.tabular.quoting import quote
from app_framework.database.commits.request import FEW_ROWS, CheckedRows, check_few_rows
from app_framework.database.commits.staging import BATCH, ROW, explain_unreadable, try_insert
from app_framework.database.model.changes import Condition, Delete, Insert
from app_framework.database.model.keys import FEW_KEYS, with_keys
from app_framework.distribution.log.records import Columns, Payload
from app_framework.errors import UserError

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.schema import TableSchema

VALUE_BYTES = 8
_BATCH_ROWS = 65_536
_COUNT = "#count"
_PLAIN_TYPES = {
    "BOOLEAN": pa.bool_(),
    "SMALLINT": pa.int16(),
    "INTEGER": pa.int32(),
    "BIGINT": pa.int64(),
    "DOUBLE": pa.float64(),
    "VARCHAR": pa.string(),
}


def list_columns(table: TableSchema) -> Columns:
    """Return the columns of a table as a log names them."""
    return {name.casefold(): column.type.sql for name, column in table.columns.items()}


def measure_rows(cursor: Cursor, table: TableSchema, rows: str, parameters: Sequence[object] = ()) -> int:
    """Return the size of rows: 8 bytes for each value and each element of an array, and the bytes of texts."""
    sums = [f"count(*) * {VALUE_BYTES * len(table.columns)}"]
    for name, column in table.columns.items():
        if column.type.family == "array":
            sums.append(f"sum(len({quote(name)})) * {VALUE_BYTES}")
        elif column.type.family == "text":
            sums.append(f"sum(strlen(CAST({quote(name)} AS VARCHAR)))")
    return cursor.count(f"SELECT CAST(list_sum([{', '.join(sums)}]) AS BIGINT) FROM {rows}", parameters)


def pack_rows(cursor: Cursor, table: TableSchema, rows: str, order: str = "") -> Payload:
    """Return the payload that inserts rows.

    Raises:
        InvalidRowsError: an integer has more than the 38 digits of Arrow.
    """
    values = ", ".join(
        f"CAST({quote(name)} AS {_find_packed_type(column.type).sql}) AS {quote(name.casefold())}"
        for name, column in table.columns.items()
    )
    try:
        found = cast("pa.Table", cursor.arrow(f"SELECT {values} FROM {rows} {order}"))
    except EngineError as error:
        if error.kind != "value":
            raise
        raise explain_unreadable(table.name, error) from error
    columns = {name: kind for name, kind in list_columns(table).items() if found[name].null_count < len(found)}
    return Payload(_write_stream(found), columns, measure_rows(cursor, table, rows) if len(found) else 0, len(found))


def pack_insert(cursor: Cursor, table: TableSchema, insert: Insert) -> Payload:
    """Return the payload of an insert whose rows are valid by themselves.

    Raises:
        InvalidRowsError: they are not.
    """
    with try_insert(cursor, table, (), "", insert):
        return pack_rows(cursor, table, BATCH, f"ORDER BY {ROW}")


def fit_rows(table: TableSchema, data: bytes) -> bytes:
    """Return the rows of a payload as the body of a write: only the columns of a table that have a value."""
    rows = _read_stream(data)
    filled = _select_filled(table, rows) or {next(iter(table.columns)): pa.nulls(len(rows))}
    return _write_stream(pa.table(filled))


def pack_delete(
    cursor: Cursor, table: TableSchema, rows: str, condition: Condition, filtered: Collection[str], *, is_measured: bool
) -> Payload:
    """Return the payload of a delete that filters some columns. If it `is_measured`, it has the size of its rows.

    It lists their keys. Without a key, it lists their values in the filtered columns, which no other row can have.
    """
    by = (table.key or tuple(filtered)) if filtered else ()
    texts = "".join(f"CAST({quote(name)} AS VARCHAR) AS {quote(name.casefold())}, " for name in by)
    matching = f"FROM {rows} AS {quote(table.name)} WHERE {condition.sql}"
    sql = f"SELECT {texts}count(*) AS {quote(_COUNT)} {matching} GROUP BY ALL"
    found = cast("pa.Table", cursor.arrow(sql, condition.parameters))
    columns = {name.casefold(): table.columns[name].type.sql for name in by}
    listed = found.select([*columns])
    size = measure_rows(cursor, table, f"({matching})", condition.parameters) if is_measured else listed.nbytes
    return Payload(_write_stream(listed), columns, size, sum(found[_COUNT].to_pylist()))


def unpack_change(table: TableSchema, data: bytes, deletes_by: Columns | None) -> Insert | Delete:
    """Return the change of a payload. It leaves out the columns that the table lacks.

    Raises:
        UserError: a delete needs such a column.
    """
    rows = _read_stream(data)
    own = {name.casefold(): name for name in table.columns}
    if deletes_by is None:
        filled = _select_filled(table, rows)
        return Insert(table.name, pa.table(filled) if filled else [{}] * len(rows))
    if lacking := deletes_by.keys() - own.keys():
        raise UserError(f"a delete compares column {min(lacking)!r}, which this node lacks")
    types = {own[name]: DataType.of_engine(kind) for name, kind in deletes_by.items()}
    return Delete(table.name, _match_values(table, types, [rows[name].to_pylist() for name in deletes_by]))


def check_plain_rows(table: TableSchema, change: Insert | Delete) -> Insert | Delete | CheckedRows:
    """Return an unpacked insert as checked rows if they are few, and Python has their exact values.

    The writer applies these with a third of the statements.
    """
    if not isinstance(change, Insert) or not isinstance(rows := change.rows, pa.Table) or len(rows) > FEW_ROWS:
        return change
    if any(_PLAIN_TYPES.get(table.columns[column.name].type.sql) != column.type for column in rows.schema):
        return change
    (checked,) = check_few_rows({table.name: table}, [Insert(table.name, rows.to_pylist())])
    return checked if isinstance(checked, CheckedRows) else change


def _select_filled(table: TableSchema, rows: pa.Table) -> dict[str, Any]:
    """Return the columns of a table that have a value in some rows. The others may have any type on this node."""
    own = {name.casefold(): name for name in table.columns}
    return {own[name]: rows[name] for name in rows.column_names if name in own and rows[name].null_count < len(rows)}


def _match_values(table: TableSchema, types: dict[str, DataType], values: list[list[str | None]]) -> Condition:
    """Return the condition for the rows with some values, which are texts of the types of the appending node."""
    if not types:
        return Condition("true")
    is_key = tuple(types) == table.key and all(table.columns[name].type == kind for name, kind in types.items())
    if is_key and len(values[0]) <= FEW_KEYS:
        return with_keys(table, [*zip(*values, strict=True)])
    listed = ", ".join(
        f"CAST(unnest(CAST(CAST(? AS JSON) AS VARCHAR[])) AS {kind.sql}) AS {quote(name)}"
        for name, kind in types.items()
    )
    same = " AND ".join(
        f'"#gone".{quote(name)} IS NOT DISTINCT FROM {quote(table.name)}.{quote(name)}' for name in types
    )
    return Condition(f'EXISTS (SELECT 1 FROM (SELECT {listed}) AS "#gone" WHERE {same})', [*map(json.dumps, values)])


def _find_packed_type(kind: DataType) -> DataType:
    """Return the type of a column in Arrow. The engine would turn large integers of 128 bits into other numbers."""
    return kind.answered if kind.name.startswith(("int128", "uint128")) else kind


def _read_stream(data: bytes) -> pa.Table:
    return pa.ipc.open_stream(data).read_all() if data else pa.table({})


def _write_stream(rows: pa.Table) -> bytes:
    sink = pa.BufferOutputStream()
    options = pa.ipc.IpcWriteOptions(compression="zstd", use_threads=False)
    with pa.ipc.new_stream(sink, rows.schema, options=options) as writer:
        writer.write_table(rows, max_chunksize=_BATCH_ROWS)
    return cast("bytes", sink.getvalue().to_pybytes())
