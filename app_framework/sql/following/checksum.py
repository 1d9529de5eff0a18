"""A count and a checksum of rows, which PostgreSQL and the analytic database compute alike, each where its rows are.

Both write each row as the same text, and add up 60 bits of its SHA-256. The order of the rows does not matter.
"""

# ruff: noqa: S608 - names are quoted, and the query is the user's

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import quote
from app_framework.database.model.schema import TableSchema
from app_framework.sql.copying.table_query import QueryColumn


@dataclass(frozen=True, slots=True)
class ChecksumQueries:
    """Two queries that return the same row if a table has the rows of its source."""

    source: str  # for PostgreSQL
    table: str  # for the analytic database


def write_checksums(sql: str, sent: Mapping[str, QueryColumn], table: TableSchema) -> ChecksumQueries | None:
    """Return the queries for a table that copies a query; None if a column has no text that both databases write.

    Args:
        sql: the query.
        sent: its columns.
        table: the table.
    """
    if table.parts is not None:  # PostgreSQL does not know the parts, so the rows themselves are compared
        return None
    there = []
    here = []
    for name, column in table.columns.items():
        texts = _write_column(quote(name), sent[name], column.type) if name in sent else None
        if texts is None:
            return None
        there.append(f"coalesce({texts[0]}, '')")
        here.append(f"coalesce({texts[1]}, '')")
    row = f"array_to_string(ARRAY[{', '.join(there)}], ',')"  # a function takes only 100 arguments
    bits = f"('x' || left(encode(sha256(convert_to({row}, 'UTF8')), 'hex'), 15))::bit(60)::bigint"
    own_bits = f"('0x' || left(sha256(concat_ws(',', {', '.join(here)})), 15))::BIGINT"
    return ChecksumQueries(
        f"SELECT count(*), coalesce(sum({bits}), 0)::text FROM ({sql}\n) AS source",
        f"SELECT count(*), coalesce(sum({own_bits}), 0)::VARCHAR FROM {quote(table.name)}",
    )


def _write_column(name: str, sent: QueryColumn, stored: DataType) -> tuple[str, str] | None:
    if sent.is_padded and stored.family == "text":
        return _add_quotes(f'{name}::text COLLATE "C"'), _add_quotes(f"{name}::VARCHAR")
    return _write_value(name, sent.type, stored)


def _write_value(name: str, sent: DataType | None, stored: DataType) -> tuple[str, str] | None:
    """Return the SQL for the text of a value in PostgreSQL and in DuckDB. It is null only for null."""
    family = "decimal" if sent is None else sent.family
    if stored.family == "text" and (sent is None or family in ("text", "uuid")):
        # `concat` writes what COPY sends. A cast would add the mask of an inet.
        sent_text = f'CASE WHEN num_nulls({name}) = 0 THEN concat({name}) COLLATE "C" END'
        return _add_quotes(sent_text), _add_quotes(f"{name}::VARCHAR")
    if family in ("integer", "decimal") and stored.family in ("integer", "decimal"):
        digits = f"rtrim(rtrim({name}::VARCHAR, '0'), '.')" if stored.scale else f"{name}::VARCHAR"
        whole = f"{name}::bigint" if family == "integer" else f"trim_scale({name})"
        return _strip_leading_zero(f"{whole}::text"), _strip_leading_zero(digits)
    if stored.family == "float" and family in ("integer", "decimal", "float"):
        return _write_bits(name, stored)
    if family in ("date", "timestamp", "zoned") and stored.family in ("date", "timestamp", "zoned"):
        there = f"CASE WHEN isfinite({name}) THEN {_write_microseconds(name)} ELSE {name}::text END"
        return there, f"CASE WHEN isfinite({name}) THEN epoch_us({name})::VARCHAR ELSE {name}::VARCHAR END"
    if family == stored.family == "time":
        return _write_microseconds(name), f"epoch_us({name})::VARCHAR"
    if family == stored.family and family in ("boolean", "uuid"):
        return f"{name}::text", f"{name}::VARCHAR"
    if sent is not None and family == stored.family == "array":
        return _write_array(name, sent.element, stored.element)
    return None


def _write_bits(name: str, stored: DataType) -> tuple[str, str]:
    """Return the bits of a floating-point number, because the two databases write its digits in different ways."""
    size = 4 if stored.sql == "FLOAT" else 8
    there = f"{name}::float{size}"
    bits = f"('x' || encode(float{size}send({there}), 'hex'))::bit({size * 8})::text"
    return (
        f"CASE {there} WHEN 'NaN' THEN 'NaN' WHEN 0 THEN '0' ELSE {bits} END",
        f"CASE WHEN isnan({name}) THEN 'NaN' WHEN {name} = 0 THEN '0' ELSE {name}::BIT::VARCHAR END",
    )


def _write_array(name: str, sent: DataType, stored: DataType) -> tuple[str, str] | None:
    element = _write_value("element", sent, stored)
    if element is None:
        return None
    there = f"array_to_string(ARRAY(SELECT coalesce({element[0]}, '') FROM unnest({name}) AS element), ';')"
    here = f"coalesce(array_to_string(list_transform({name}, lambda element: coalesce({element[1]}, '')), ';'), '')"
    return f"cardinality({name}) || '[' || {there}", f"len({name}) || '[' || {here}"


def _strip_leading_zero(digits: str) -> str:
    """Return a number as DuckDB writes it if its type has no digit before the point: ``-.5``."""
    return f"'#' || replace(ltrim({digits}, '0'), '-0.', '-.')"


def _write_microseconds(name: str) -> str:
    return f"trunc(extract(epoch FROM {name}) * 1000000)::text"


def _add_quotes(value: str) -> str:
    return f"""'"' || replace({value}, '"', '""') || '"'"""
