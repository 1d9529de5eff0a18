"""Limits on the values and the rows that a statement computes."""

from __future__ import annotations

from collections.abc import Iterator

import duckdb
import pyarrow as pa

from app_framework.database.bounds.values import BATCH_ROWS, RunTimeCheck, check_values
from app_framework.sql_endpoint.errors import TOO_LARGE, SqlError
from app_framework.sql_endpoint.limits.statements import bound_errors
from app_framework.sql_endpoint.relations import SCHEMAS
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node, arguments_of, limited_nesting
from app_framework.sql_endpoint.types import rename_zone
from app_framework.sql_endpoint.typing.dialect import sql_of

REFUSAL = "A limit is exceeded: "
"""The beginning of the errors that checks raise inside DuckDB."""

_REASONS = {
    "count": "the count of {function} is above {limit:,}, the most for this statement.",
    "bytes": "a value of {function} has more than {limit:,} bytes, the most for this statement.",
    "series": "generate_series returns more than {limit:,} values here. In FROM, it has no limit.",
}


def bounded_sql(connection: duckdb.DuckDBPyConnection, statement: Node) -> str:
    """Return the text of a tree whose names are bound, with checks of the sizes that are known only when it runs.

    Raises:
        SqlError: its values can take too much memory.
    """
    with limited_nesting(), bound_errors():
        checks = check_values(statement["statements"][0]["node"])
    originals: list[tuple[Node, Node]] = []
    try:
        for check in checks:
            node = _choose_checked_node(check)
            originals.append((node, dict(node)))
            wrapped = tree.replaced(node, _wrap_in_check(check, {**node, "alias": ""}))
            node.clear()
            node.update(wrapped)
        return sql_of(connection, statement)
    finally:  # the caller may use parts of the tree again
        for node, original in reversed(originals):
            node.clear()
            node.update(original)


def check_sizes(statement: Node) -> None:
    """Refuse a tree whose values are too large by the constants in it.

    Raises:
        SqlError: its values can take too much memory.
    """
    with limited_nesting(), bound_errors():
        check_values(statement["statements"][0]["node"])


def _choose_checked_node(check: RunTimeCheck) -> Node:
    """Return the node to wrap. A series is checked in an argument, because DuckDB computes constant calls early."""
    if check.kind != "series":
        return check.node
    arguments = arguments_of(check.node)
    return next((argument for argument in arguments if tree.text_of(argument) is None), arguments[0])


def _wrap_in_check(check: RunTimeCheck, value: Node) -> Node:
    reason = tree.text(REFUSAL + _REASONS[check.kind].format(function=check.function, limit=check.limit))
    arguments = [value, tree.number(check.limit), reason]
    if check.kind == "series":
        arguments += [{**argument} for argument in (*arguments_of(check.node), tree.number(1))[:3]]
    return tree.call(SCHEMAS["pg_catalog"], f"limited_{check.kind}", arguments=arguments)


def read_rows(connection: duckdb.DuckDBPyConnection, sql: str, bytes_max: int, rows_max: int | None = None) -> pa.Table:
    """Return the rows of a statement. It is stopped as soon as they exceed a limit.

    Raises:
        SqlError: there are too many.
    """
    batches = []
    size = 0
    count = 0
    with connection.sql(sql).to_arrow_reader(BATCH_ROWS) as reader:
        for batch in _read_batches(reader):
            batches.append(batch)
            size = size + batch.nbytes
            count = count + batch.num_rows
            if size > bytes_max:
                text = f"The result has more than {bytes_max:,} bytes (sql-endpoint.max-result-size)."
                raise SqlError(text, TOO_LARGE, "Read fewer rows or columns.")
            if rows_max is not None and count > rows_max:
                text = f"A subquery in a condition on a cube returns more than {rows_max:,} rows."
                raise SqlError(text, TOO_LARGE, "Use a join instead.")
        rows = pa.Table.from_batches(batches, reader.schema)
    for place, kind in enumerate(rows.schema.types):
        if (renamed := rename_zone(kind)) != kind:
            rows = rows.set_column(place, rows.field(place).with_type(renamed), rows.column(place).cast(renamed))
    return rows


def _read_batches(reader: pa.RecordBatchReader) -> Iterator[pa.RecordBatch]:
    """Yield the batches of a result. Arrow passes on only the text of an error, so its class is restored."""
    try:
        yield from reader
    except OSError as error:
        raise _ERRORS.get(str(error).partition(" Error: ")[0], duckdb.Error)(str(error)) from error


_ERRORS = {
    "Conversion": duckdb.ConversionException,
    "INTERRUPT": duckdb.InterruptException,
    "Out of Memory": duckdb.OutOfMemoryException,
    "Out of Range": duckdb.OutOfRangeException,
}
