"""ClickHouse: its SQL for what DuckDB computes, and its official client."""

from __future__ import annotations

import logging
import math
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import date, datetime, time
from decimal import Decimal
from threading import Lock
from typing import Any

import clickhouse_connect
import pyarrow as pa
from clickhouse_connect.driver.exceptions import ClickHouseError, OperationalError
from sqlglot import exp

from app_framework.database.errors import EngineError, QueryTimeoutError
from app_framework.engines.engine import CellEngine, EngineSettings
from app_framework.engines.errors import EngineAwayError, EngineUnavailableError, RowsReadError, UntranslatableError
from app_framework.engines.translation import (
    ENCODED,
    TEXTS,
    EngineQuery,
    Translator,
    as_it_is,
    call,
    common_rules,
    discrete_quantile,
    filtered,
    has_type,
    named,
)

logging.getLogger("clickhouse_connect").addHandler(logging.NullHandler())  # commands print what it raises
LIKE_DUCKDB = {
    "aggregate_functions_null_for_empty": 1,
    "cast_keep_nullable": 1,
    "join_use_nulls": 1,
    "output_format_arrow_string_as_string": 1,
    "output_format_arrow_low_cardinality_as_dictionary": 0,
    "decimal_check_overflow": 1,
    "prefer_column_name_to_alias": 1,
    "enable_extended_results_for_datetime_functions": 1,  # the first days of months before 1970
}
"""Settings with which a missing value is null, as in DuckDB, and not an empty text or 0."""
SILENCE_S = 60
"""The seconds after which a server that sends nothing is away. It reports the progress of a query more often."""
PING_S = 5
TIME_IS_OVER = {159, 160}
TOO_MANY_ROWS = 158
VALUE_DOES_NOT_FIT = {69, 70, 321, 395, 407}
"""Codes of errors in ClickHouse."""
INTEGERS = {"TINYINT", "SMALLINT", "INT", "BIGINT", "UTINYINT", "USMALLINT", "UINT", "UBIGINT", "INT128", "UINT128"}
EXACT = "DECIMAL(38, 0)"
"""The type in which whole numbers are calculated, because ClickHouse does not notice that an integer overflows."""
DIGITS_MAX = 38  # of decimals in DuckDB
PARTS = {
    exp.Year: "toYear", exp.Quarter: "toQuarter", exp.Month: "toMonth", exp.Day: "toDayOfMonth",
    exp.DayOfMonth: "toDayOfMonth", exp.Hour: "toHour", exp.Minute: "toMinute", exp.DayOfYear: "toDayOfYear",
    exp.DayOfWeekIso: "toDayOfWeek", exp.Week: "toISOWeek", exp.WeekOfYear: "toISOWeek",
    exp.Left: "leftUTF8", exp.Right: "rightUTF8",
    exp.Length: "lengthUTF8", exp.StartsWith: "startsWith", exp.EndsWith: "endsWith",
}  # fmt: skip
PERIODS = {
    "YEAR": ["toStartOfYear"], "QUARTER": ["toStartOfQuarter"], "MONTH": ["toStartOfMonth"], "WEEK": ["toMonday"],
    "DAY": ["toStartOfDay"], "HOUR": ["toStartOfHour"], "MINUTE": ["toStartOfMinute"],
}  # fmt: skip
TIMES = {"TIMESTAMP", "TIMESTAMPNTZ", "TIMESTAMPTZ"}
WRITTEN_ALIKE = {"UUID", "DATE", "BOOLEAN"}
"""Types whose values are the same texts as in DuckDB."""
AGGREGATES = (exp.Min, exp.Max, exp.Count, exp.Grouping)


def _quantile(node: exp.Expr) -> exp.Expr:
    fraction = exp.convert(0.5) if isinstance(node, exp.Median) else node.expression
    return exp.ParameterizedAgg(this="quantileExactInclusiveOrNull", expressions=[fraction], params=[node.this])


def _nth_value(value: exp.Expr, fraction: str) -> exp.Expr:
    """Return a discrete quantile. The functions of ClickHouse round the position in other ways."""
    count = call("count", value.copy())
    position = call("toInt64", call("ceil", call("multiply", call("toDecimal128", fraction, 17), count.copy())))
    values = call("arraySort", call("groupArray", value.copy()))
    return call("if", call("equals", count, 0), exp.null(), call("arrayElement", values, call("greatest", position, 1)))


def _spread(name: str) -> Any:
    return lambda node: _finite(call(name, node.this))


def _finite(value: exp.Expr) -> exp.Expr:
    """Return null for the spread of a single value, as DuckDB does. ClickHouse has no number for it."""
    return call("if", call("isFinite", value), value.copy(), exp.null())


def _filtered(node: exp.Filter) -> exp.Expr:
    """Move a condition on rows into `_finite`, to the aggregation."""
    if (own := filtered(node)) is not node:
        return own
    if isinstance(node.this, exp.Anonymous) and node.this.name == "if":
        return _finite(exp.Filter(this=node.this.expressions[1], expression=node.expression))
    return node


def _cast(node: exp.Cast) -> exp.Expr:
    kind = node.to.this.name
    if kind == "ARRAY":
        return node  # `_unnested` casts each value
    if isinstance(node.this, exp.Null):
        return exp.cast(node.this, node.to)
    if kind == "DATE":
        return call("toDate32", node.this)
    if kind in ("TIMESTAMP", "TIMESTAMPNTZ", "TIMESTAMPTZ"):
        return call("toDateTime64", node.this, 6, call("timeZone"))
    if kind in INTEGERS:
        if has_type(node.this, {"BOOLEAN"}):
            return call("toInt64", node.this)
        if not _is_whole(node.this):
            raise UntranslatableError("cast to a whole number")
        return exp.cast(node.this, EXACT)  # the node casts it to the narrower type, and notices an overflow
    if kind in ("TEXT", "VARCHAR") and not has_type(node.this, TEXTS):
        if not has_type(node.this, WRITTEN_ALIKE) and not _is_whole(node.this):
            raise UntranslatableError("cast to text")
        return call("toString", node.this)
    return node


def _column(node: exp.Column) -> exp.Expr:
    """Return a column.

    ClickHouse has a calendar for each column, and DuckDB one for each query. In totals, members are null only if their
    column can be. The setting `group_by_use_nulls` would also do this, but mixes columns of two tables that have the
    same name. In conditions, a converted column would not be looked up by the primary key.
    """
    found: exp.Expr = node
    if has_type(node, {"TIMESTAMPTZ"}):
        found = call("toDateTime64", node.copy(), 6, call("timeZone"))
    if has_type(node, {"ENUM"}):
        found = call("toString", node.copy())
    if _is_shown(node):
        found = call("toNullable", found.copy())
    if has_type(node, {"ENUM"}):
        found.type = exp.DataType.build("TEXT")
    return exp.alias_(found, node.name, quoted=True) if isinstance(node.parent, exp.Select) else found


def _is_shown(node: exp.Expr) -> bool:
    """Return whether an expression is one of a level, not of a condition or measure."""
    place = node.find_ancestor(exp.Where, exp.Join, exp.AggFunc)
    return place is None or isinstance(place, exp.Grouping)


def _never_null(node: exp.Expr) -> exp.Expr:
    """Return an expression without missing values. In totals, it has one."""
    return call("toNullable", node.copy()) if _is_shown(node) else node


def _calculated(node: exp.Binary) -> exp.Expr:
    """Return a sum, difference or product that is right, or an error if it does not fit.

    ClickHouse does not notice that a product of integers or large decimals overflows.
    """
    sides = (node.this, node.expression)
    if any(each.type is None or has_type(each, {"UNKNOWN"}) for each in sides):
        raise UntranslatableError("a calculation with values of an unknown type")
    if any(has_type(each, TIMES) for each in sides):
        raise UntranslatableError("a calculation with times")
    if isinstance(node, exp.Sub) and all(has_type(each, {"DATE"}) for each in sides):
        return call("dateDiff", "day", sides[1], sides[0])
    if all(has_type(each, INTEGERS) for each in sides):
        return call("toInt64", type(node)(this=exp.cast(sides[0], EXACT), expression=exp.cast(sides[1], EXACT)))
    if any(map(_is_large_decimal, sides)) and all(_is_whole(each) or _is_decimal(each) for each in sides):
        return type(node)(this=_widened(sides[0]), expression=sides[1])
    return node


def _negative(node: exp.Neg) -> exp.Expr:
    if isinstance(node.this, exp.Literal) or not has_type(node.this, INTEGERS):
        return node
    return call("toInt64", exp.Neg(this=exp.cast(node.this, EXACT)))


def _widened(node: exp.Expr) -> exp.Expr:
    """Return a decimal in a type with room for 76 digits, and with the same scale."""
    return exp.Mul(this=node, expression=call("toDecimal256", 1, 0))


def _sum(node: exp.Sum) -> exp.Expr:
    if _is_large_decimal(node.this):
        return exp.Sum(this=_widened(node.this))
    return exp.Sum(this=exp.cast(node.this, EXACT)) if _is_whole(node.this) else node


def _average(node: exp.Avg) -> exp.Expr:
    """Return an average, whose sum ClickHouse keeps in the type of the values."""
    is_large = _is_whole(node.this) or _is_large_decimal(node.this)
    return exp.Avg(this=call("toFloat64", node.this)) if is_large else node


def _included(node: exp.In) -> exp.Expr:
    """Return whether a list has a value. This is unknown for further values if the list has a null."""
    values = [each for each in node.expressions if not isinstance(each, exp.Null)]
    if len(values) == len(node.expressions):
        return node
    return exp.paren(exp.Or(this=exp.In(this=node.this, expressions=values), expression=exp.null()))


def _quotient(node: exp.Div) -> exp.Expr:
    divisor = call("nullIf", call("toFloat64", node.expression), 0)
    return exp.Div(this=call("toFloat64", node.this), expression=divisor)


def _remainder(node: exp.Mod) -> exp.Expr:
    if not (_is_whole(node.this) and _is_whole(node.expression)):
        raise UntranslatableError("%")
    return call("moduloOrNull", call("toInt64", node.this), call("toInt64", node.expression))


def _date(node: exp.DateFromParts) -> exp.Expr:
    """Return a date, and an error for days that do not exist. ClickHouse would return another day."""
    found = named("makeDate32")(node)
    parts = exp.or_(
        exp.NEQ(this=call("toDayOfMonth", found), expression=node.args["day"].copy()),
        exp.NEQ(this=call("toMonth", found.copy()), expression=node.args["month"].copy()),
    )
    return call("if", call("throwIf", call("ifNull", parts, 0), "there is no such day"), exp.null(), found.copy())


def _unnested(node: exp.Explode) -> exp.Expr:
    """Return the values of a list. Each one is cast like a single value."""
    if not isinstance(node.this, exp.Cast):
        return call("arrayJoin", node.this)
    (kind,) = node.this.to.expressions
    value = call("arrayJoin", node.this.this)
    value.type = kind
    return value if _is_whole(value) else _cast(exp.cast(value, kind))


def _is_whole(node: exp.Expr) -> bool:
    return node.type is not None and (node.type.this.name in INTEGERS or node.type.sql("duckdb") == "DECIMAL(38, 0)")


def _is_decimal(node: exp.Expr) -> bool:
    return has_type(node, {"DECIMAL"})


def _is_large_decimal(node: exp.Expr) -> bool:
    """Return whether a decimal may have more digits than an integer of 64 bits, whose overflows are noticed."""
    if not _is_decimal(node) or node.type is None:
        return False
    return not isinstance(node, exp.Column) or int(node.type.expressions[0].name) > 18


def _kind(value: object) -> str:
    """Return ClickHouse's type for a bound value."""
    if isinstance(value, list | tuple):
        kinds = {_kind(each) for each in value if each is not None} or {"String"}
        return f"Array(Nullable({max(kinds, key=len)}))"
    if isinstance(value, Decimal):
        scale = max(0, -int(value.as_tuple().exponent))
        return f"Decimal(38, {scale})"
    found = {bool: "Bool", int: "Int128", float: "Float64", datetime: "DateTime64(6)", date: "Date32", time: "String"}
    return found.get(type(value), "String")


RULES: Mapping[type[exp.Expr], Any] = {
    **common_rules("upperUTF8", "lowerUTF8", "translateUTF8", lambda value: call("any", value), PERIODS),
    **{kind: named(name) for kind, name in PARTS.items()},
    **dict.fromkeys(AGGREGATES, as_it_is),
    exp.ArgMin: named("argMin"),
    exp.ArgMax: named("argMax"),
    exp.ApproxDistinct: named("uniqCombined64"),
    exp.Median: _quantile,
    exp.PercentileCont: _quantile,
    exp.PercentileDisc: discrete_quantile(_nth_value),
    exp.StddevSamp: _spread("stddevSampStable"),
    exp.Stddev: _spread("stddevSampStable"),
    exp.Variance: _spread("varSampStable"),
    exp.StddevPop: named("stddevPopStable"),
    exp.VariancePop: named("varPopStable"),
    exp.Cast: _cast,
    exp.Column: _column,
    exp.Filter: _filtered,
    exp.Sum: _sum,
    exp.Avg: _average,
    exp.In: _included,
    exp.Add: _calculated,
    exp.Sub: _calculated,
    exp.Mul: _calculated,
    exp.Neg: _negative,
    exp.Div: _quotient,
    exp.Mod: _remainder,
    exp.Abs: as_it_is,
    **dict.fromkeys((exp.Coalesce, exp.Case, exp.Is, exp.NullSafeEQ, exp.NullSafeNEQ), _never_null),
    exp.DateFromParts: _date,
    exp.Monthname: lambda node: call("dateName", "month", node.this),
    exp.Dayname: lambda node: call("dateName", "weekday", node.this),
    exp.Explode: _unnested,
}
FUNCTIONS: Mapping[str, Any] = {
    "isoyear": lambda node: call("toISOYear", *node.expressions),
    "row": lambda node: call("tuple", *[call("assumeNotNull", each) for each in node.expressions]),
}


class ClickHouse(CellEngine):
    """A ClickHouse server."""

    translator = Translator("clickhouse", RULES, _kind, FUNCTIONS)

    def __init__(self, settings: EngineSettings) -> None:
        super().__init__(settings)
        self._client: Any = None
        self._opening = Lock()

    def run(self, query: EngineQuery, timeout_s: float, time_zone: str) -> pa.Table:
        """Return the rows of a query, whose calendar is that of a time zone."""
        limits: dict[str, object] = {
            "max_execution_time": max(1, math.ceil(timeout_s)),
            "session_timezone": time_zone,
        }
        if self.settings.rows_read_max:
            limits["max_rows_to_read"] = self.settings.rows_read_max
        with self._errors(timeout_s) as client:
            found = client.query_arrow(query.text, parameters=dict(query.values), settings=LIKE_DUCKDB | limits)
            return _with_narrow_decimals(found)

    def columns(self, table: str) -> Mapping[str, str]:
        """Return the columns of a table with DuckDB's types."""
        name = exp.to_table(table, dialect="clickhouse").sql("clickhouse", identify=True)
        with self._errors() as client:
            return {str(row[0]): duckdb_type(str(row[1])) for row in client.query(f"DESCRIBE TABLE {name}").result_rows}

    def ping(self) -> None:
        """Check that the engine answers."""
        with self._errors() as client:
            if not client.ping(PING_S):
                raise OperationalError("no answer to a ping")

    def close(self) -> None:
        """Close all connections."""
        if self._client is not None:
            self._client.close()

    @contextmanager
    def _errors(self, timeout_s: float = SILENCE_S) -> Iterator[Any]:
        """Yield the client, and turn its errors into ours."""
        name = self.settings.name
        try:
            yield self._connected()
        except (ClickHouseError, OSError, pa.ArrowInvalid) as error:
            reason, code = _reason(error), getattr(error, "code", None)
            if code in TIME_IS_OVER:
                raise QueryTimeoutError(timeout_s) from error
            if code == TOO_MANY_ROWS:
                raise RowsReadError(name, self.settings.rows_read_max) from error
            if code in VALUE_DOES_NOT_FIT or isinstance(error, pa.ArrowInvalid):
                raise EngineError(f"engine {name!r}", reason, "value") from error
            if isinstance(error, OperationalError | OSError) and code is None:
                raise EngineAwayError(name, reason) from error
            raise EngineUnavailableError(f"engine {name!r}: {reason}") from error

    def _connected(self) -> Any:
        with self._opening:
            if self._client is None:
                options: dict[str, Any] = {
                    "password": self.settings.password,
                    "secure": self.settings.url.startswith("clickhouses:"),
                    "autogenerate_session_id": False,  # a session would answer one query at a time
                    "form_encode_query_params": True,  # long lists in filters do not fit into an address
                    "send_receive_timeout": SILENCE_S,
                }
                is_server = self.settings.url.startswith("clickhouse")
                self._client = clickhouse_connect.get_client(dsn=self.settings.url, **options if is_server else {})
            return self._client


def _with_narrow_decimals(rows: pa.Table) -> pa.Table:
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
    for wrapper in ("LowCardinality(", "Nullable("):
        kind = kind[len(wrapper) : -1] if kind.startswith(wrapper) else kind
    name, _, rest = kind.partition("(")
    if name == "Decimal":
        width, scale = rest.rstrip(")").split(",")
        return f"DECIMAL({width},{scale.strip()})" if int(width) <= 38 else ""
    if name == "DateTime64" or name == "DateTime":
        return "TIMESTAMP WITH TIME ZONE"
    return _TYPES.get(name, "")


_TYPES = {
    "Int8": "TINYINT", "Int16": "SMALLINT", "Int32": "INTEGER", "Int64": "BIGINT", "UInt8": "UTINYINT",
    "UInt16": "USMALLINT", "UInt32": "UINTEGER", "UInt64": "UBIGINT", "Float32": "FLOAT", "Float64": "DOUBLE",
    "String": "VARCHAR", "FixedString": ENCODED, "Enum8": ENCODED, "Enum16": ENCODED, "Date": "DATE",
    "Date32": "DATE", "Bool": "BOOLEAN", "UUID": "UUID",
}  # fmt: skip


def _reason(error: Exception) -> str:
    """Return the cause without the query, the values and the address of the server, which may have credentials."""
    found = re.search(r"\[Errno [^]]*\] ([^'\")]+)|Read timed out|certificate verify failed[^(]*", str(error))
    if found and isinstance(error, OperationalError):
        return (found[1] or found[0]).strip()
    return re.split(r"\n|\(for url|: In scope |: while executing ", str(error), maxsplit=1)[0].strip()[:500]
