"""Spark: its SQL for what DuckDB computes, and its client for Spark Connect."""

from __future__ import annotations

import json
import re
import warnings
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from datetime import datetime
from threading import Event, Lock, Timer
from typing import TYPE_CHECKING, Any, override
from urllib.parse import quote
from uuid import uuid4

from sqlglot import exp

from app_framework._internal.tabular.errors import EngineError
from app_framework.database.engine.result_size import check_size, find_transfer_limit
from app_framework.database.errors import QueryTimeoutError
from app_framework.engines.conversions import TEXTS
from app_framework.engines.engine import CellEngine, EngineSettings
from app_framework.engines.errors import EngineAwayError, EngineFailedError, InexactError, UntranslatableError
from app_framework.engines.number_types import FLOATS, WHOLE, has_type
from app_framework.engines.sent_tables import ZONED, SentTable
from app_framework.engines.translation import (
    KEY,
    EngineQuery,
    Translator,
    as_it_is,
    call,
    common_rules,
    discrete_quantile,
    filtered,
    named,
    of_several,
    parse_table_name,
    shown_in_utc,
)

if TYPE_CHECKING:
    import pyarrow as pa
    from pyspark.sql import DataFrame, SparkSession

# The client warns whenever one of its modules is imported. Cells are read as Arrow, without pandas.
warnings.filterwarnings("ignore", "PySpark does not yet fully support pandas", FutureWarning)

SILENCE_S = 30
RETRIES = 3
"""Attempts to reach a server again that does not respond. The client waits some milliseconds, then longer."""
LIKE_DUCKDB = {
    "spark.sql.ansi.enabled": "true",  # an overflow is an error
    "spark.sql.decimalOperations.allowPrecisionLoss": "false",
}
VALUE_DOES_NOT_FIT = ("ARITHMETIC_OVERFLOW", "NUMERIC_VALUE_OUT_OF_RANGE", "CAST_", "DATETIME_FIELD_OUT_OF_BOUNDS")
"""The beginnings of the names of errors about values."""
PARTS = {
    exp.Year: "year", exp.Quarter: "quarter", exp.Month: "month", exp.Day: "day", exp.DayOfMonth: "day",
    exp.Hour: "hour", exp.Minute: "minute", exp.DayOfYear: "dayofyear", exp.Week: "weekofyear",
    exp.WeekOfYear: "weekofyear", exp.Length: "char_length", exp.StartsWith: "startswith", exp.EndsWith: "endswith",
}  # fmt: skip
PERIODS = {unit: ["date_trunc", unit] for unit in ("YEAR", "QUARTER", "MONTH", "WEEK", "DAY", "HOUR", "MINUTE")}
ALIKE = (
    exp.Min, exp.Max, exp.Count, exp.Abs, exp.Sum, exp.StddevSamp, exp.StddevPop, exp.Variance,
    exp.VariancePop, exp.DateFromParts,
)  # fmt: skip
_TYPES = {
    "tinyint": "TINYINT", "smallint": "SMALLINT", "int": "INTEGER", "bigint": "BIGINT", "float": "FLOAT",
    "double": "DOUBLE", "string": "VARCHAR", "date": "DATE", "boolean": "BOOLEAN", "timestamp_ntz": "TIMESTAMP",
    "timestamp": "TIMESTAMP WITH TIME ZONE",
}  # fmt: skip
_SENT = {ours: theirs for theirs, ours in _TYPES.items()} | {ZONED: "bigint"}


def _calculated(node: exp.Binary) -> exp.Expr:
    numbers = WHOLE | {"DECIMAL", "DOUBLE", "FLOAT"}
    if not all(has_type(operand, numbers) for operand in (node.this, node.expression)):
        raise UntranslatableError("a calculation with other values than numbers")
    return node


def _quotient(node: exp.Div) -> exp.Expr:
    sides = [exp.cast(operand, "DOUBLE") for operand in (node.this, node.expression)]
    return exp.Div(this=sides[0], expression=call("nullif", sides[1], 0), typed=True, safe=False)


def _remainder(node: exp.Mod) -> exp.Expr:
    if not all(has_type(operand, WHOLE) for operand in (node.this, node.expression)):
        raise UntranslatableError("%")
    return exp.Mod(this=node.this, expression=call("nullif", node.expression, 0))


def _cast(node: exp.Cast) -> exp.Expr:
    kind = node.to.this.name
    if kind in ("INT128", "UINT128"):
        raise UntranslatableError("cast to 128 bits")
    if isinstance(node.this, exp.Null):
        return node
    if kind in WHOLE and not has_type(node.this, WHOLE | {"BOOLEAN"}):
        raise InexactError("a cast to a whole number")
    if kind == "DECIMAL" and has_type(node.this, FLOATS):  # Spark rounds its shortest text: 1.005 becomes 1.01
        raise InexactError("a cast of a double to decimal")
    if kind in ("TEXT", "VARCHAR") and not has_type(node.this, TEXTS | WHOLE | {"DATE", "BOOLEAN"}):
        raise InexactError("a cast to text")
    return node


def _begin_of_period(node: exp.TimestampTrunc | exp.DateTrunc) -> exp.Expr:
    """Return `date_trunc`. Spark's function gives every time a zone, which moves those that the clocks skip."""
    zoned = _COMMON[type(node)](node.copy())
    unit = node.args["unit"].name.upper()
    if not has_type(node.this, {"DATE", "TIMESTAMP", "TIMESTAMPNTZ"}):
        return zoned
    value = exp.cast(node.this, "TIMESTAMPNTZ")
    day = exp.cast(value, "DATE")
    if unit not in ("HOUR", "MINUTE"):
        return exp.cast(day if unit == "DAY" else call("trunc", day, unit), "TIMESTAMPNTZ")
    minute = call("minute", value.copy()) if unit == "MINUTE" else 0
    parts = [call(name, value.copy()) for name in ("year", "month", "day", "hour")]
    return call("make_timestamp_ntz", *parts, minute, 0)


def _end(name: str) -> Any:
    """Return the rule for the first or last letters. Spark knows no negative number of them."""

    def rule(node: exp.Expr) -> exp.Expr:
        if not isinstance(node.expression, exp.Literal):
            raise UntranslatableError(name)
        return call(name, node.this, node.expression)

    return rule


def _nth_value(value: exp.Expr, fraction: str) -> exp.Expr:
    """Return a discrete quantile. Spark's own function takes only numbers, and returns a double."""
    position = call("ceil", exp.Mul(this=exp.Literal.number(fraction), expression=call("count", value.copy())))
    values = call("array_sort", call("collect_list", value.copy()))
    return call("try_element_at", values, exp.cast(call("greatest", position, 1), "INT"))


def _quantile(node: exp.Median | exp.PercentileCont) -> exp.Expr:
    """Return an interpolated quantile. Between minus infinity and a finite value, Spark's is NaN."""
    fraction = exp.cast(exp.convert(0.5) if isinstance(node, exp.Median) else node.expression, "DOUBLE")
    if not has_type(node.this, FLOATS):
        return node if isinstance(node, exp.Median) else call("percentile", node.this, node.expression)

    def build(value: exp.Expr) -> exp.Expr:
        upper_place = call("ceil", (call("count", value.copy()) - 1) * fraction)
        is_finite = upper_place < call("count_if", exp.paren(value) < call("double", "Infinity"))
        instead = call("if", is_finite, call("double", "-Infinity"), call("double", "NaN"))
        return call("nanvl", call("percentile", value.copy(), fraction.copy()), instead)

    return of_several(build, node.this)


def _grouping(node: exp.Grouping) -> exp.Expr:
    """Return the bits of several columns. Spark has a function for one."""
    found: exp.Expr = exp.convert(0)
    for argument in node.expressions:
        found = found * 2 + call("grouping", argument)
    return found


def _joined_table(node: exp.Join) -> exp.Expr:
    if node.method:
        raise UntranslatableError("latest(…)")
    return node


def _key(node: exp.Anonymous) -> exp.Expr:
    """Return `KEY`. The text of a time would be the same in two hours when the clocks go back."""
    values = [
        call("unix_micros", argument) if has_type(argument, {"TIMESTAMPTZ"}) else argument
        for argument in node.expressions
    ]
    return call("to_json", call("array", *(exp.cast(value, "TEXT") for value in values)))


def _convert_to_utc(moment: exp.Expr) -> exp.Expr:
    """Return a moment as a time without a zone. Spark's conversions pass through the local time, which may repeat."""
    epoch = call("make_timestamp_ntz", 1970, 1, 1, 0, 0, 0)
    return call("timestampadd", exp.var("MICROSECOND"), call("unix_micros", moment), epoch)


def _kind(value: object) -> str:
    """Return the type of a value that is bound as text. The client would read a time in the zone of this process."""
    if isinstance(value, list | tuple):
        return next((f"ARRAY<{kind}>" for kind in map(_kind, value) if kind), "")
    if isinstance(value, datetime):
        return "TIMESTAMP" if value.tzinfo else "TIMESTAMP_NTZ"
    return ""


def _bind(value: object) -> object:
    if isinstance(value, list | tuple):
        return [*map(_bind, value)]
    return value.isoformat() if isinstance(value, datetime) else value


def _placeholder(node: exp.Placeholder) -> exp.Expr:
    return exp.cast(exp.Placeholder(this=node.name), node.text("kind"), dialect="spark") if node.text("kind") else node


_COMMON = common_rules("upper", "lower", "translate", lambda value: call("any_value", value, True), PERIODS)
RULES: Mapping[type[exp.Expr], Any] = {
    **_COMMON,
    **dict.fromkeys((exp.TimestampTrunc, exp.DateTrunc), _begin_of_period),
    **dict.fromkeys(ALIKE, as_it_is),
    **{kind: named(name) for kind, name in PARTS.items()},
    **dict.fromkeys((exp.Add, exp.Sub, exp.Mul), _calculated),
    exp.Stddev: named("stddev_samp"),
    **dict.fromkeys((exp.Median, exp.PercentileCont), _quantile),
    exp.PercentileDisc: discrete_quantile(_nth_value),
    exp.Filter: filtered,
    exp.Avg: lambda node: exp.Avg(this=exp.cast(node.this, "DOUBLE")),
    exp.ArgMin: named("min_by"),
    exp.ArgMax: named("max_by"),
    exp.ApproxDistinct: named("approx_count_distinct"),
    exp.Grouping: _grouping,
    exp.Join: _joined_table,
    exp.Left: _end("left"),
    exp.Right: _end("right"),
    exp.Placeholder: _placeholder,
    exp.Cast: _cast,
    exp.Div: _quotient,
    exp.Mod: _remainder,
    exp.DayOfWeekIso: lambda node: exp.Add(this=call("weekday", node.this), expression=exp.convert(1)),
    exp.Monthname: lambda node: call("date_format", node.this, "MMMM"),
    exp.Dayname: lambda node: call("date_format", node.this, "EEEE"),
    exp.Contains: named("contains"),
    exp.Explode: named("explode"),
}
FUNCTIONS: Mapping[str, Any] = {
    KEY: _key,
    "timezone": shown_in_utc(_convert_to_utc),
    "isoyear": lambda node: call("date_part", "YEAROFWEEK", *node.expressions),
    "row": lambda node: call("struct", *node.expressions),
}


class Spark(CellEngine):
    """A cluster of Spark that has a Connect server."""

    translator = Translator("spark", RULES, _kind, FUNCTIONS)
    sent_types = frozenset(_SENT)

    def __init__(self, settings: EngineSettings) -> None:
        super().__init__(settings)
        self._sessions: dict[str, SparkSession] = {}
        self._opening = Lock()

    def run(self, query: EngineQuery, timeout_s: float, time_zone: str) -> pa.Table:
        """Return the rows of a query, whose calendar is that of a time zone."""
        values = {name: _bind(value) for name, value in query.values.items()}
        found = self._ask(lambda it: _read_cells(it.sql(query.text, args=values)), timeout_s, time_zone)
        self._check_types(query, duckdb_type)
        return found

    def columns(self, table: str) -> Mapping[str, str]:
        """Return the columns of a table with DuckDB's types."""
        return {name: duckdb_type(kind) for name, kind in self.read_types(table).items()}

    @override
    def read_types(self, table: str) -> Mapping[str, str]:
        return dict(self._ask(lambda session: session.table(parse_table_name(table, "spark").sql("spark")).dtypes))

    @override
    def write_table(self, table: SentTable, bind: Callable[[object], str]) -> str:
        rows = bind(json.dumps([*zip(*(column.texts for column in table.values()), strict=True)]))
        columns = []
        for number, (name, column) in enumerate(table.items()):
            value = f"CAST(col[{number}] AS {_SENT.get(column.type, column.type)})"
            value = f"timestamp_micros({value})" if column.type == ZONED else value
            columns.append(f"{value} AS {exp.to_identifier(name, quoted=True).sql('spark')}")
        return f"SELECT {', '.join(columns)} FROM explode(from_json(:{rows}, 'array<array<string>>'))"  # noqa: S608

    def ping(self) -> None:
        """Check that the engine responds."""
        self._ask(lambda session: session.conf.get("spark.sql.session.timeZone"))

    def close(self) -> None:
        """Close all connections."""
        from pyspark.errors import PySparkException

        for session in self._sessions.values():
            with suppress(PySparkException):  # the server may be away
                session.stop()

    def _ask[T](self, ask: Callable[[SparkSession], T], timeout_s: float = SILENCE_S, time_zone: str = "UTC") -> T:
        """Return the result from Spark. Its queries end when they time out.

        Servers forget the sessions that they have not heard of for long, and all of them when they start.
        """
        from pyspark.errors import PySparkAssertionError, PySparkException

        known = self._sessions.get(time_zone)
        try:
            session = self._session(time_zone)
            with _ending(session, timeout_s):
                return ask(session)
        except PySparkException as error:
            reason = str(error).strip().split("\n")[0][:500]
            kind = error.getCondition() or ""
            if kind.startswith("INVALID_HANDLE") or isinstance(error, PySparkAssertionError):
                with self._opening:
                    self._sessions.pop(time_zone, None)
                if known is not None:
                    return self._ask(ask, timeout_s, time_zone)
            if kind.startswith(VALUE_DOES_NOT_FIT):
                raise EngineError(f"engine {self.settings.name!r}", reason, "value") from error
            if away := re.search(r'details = "(?:.*: )?([^"]*)"', str(error)):
                raise EngineAwayError(self.settings.name, away[1]) from error
            raise EngineFailedError(self.settings.name, reason) from error

    def _session(self, time_zone: str) -> SparkSession:
        """Return the session of a time zone, which is a setting of the session."""
        from pyspark.sql.connect.client.retries import DefaultPolicy
        from pyspark.sql.connect.session import SparkSession

        with self._opening:
            if time_zone not in self._sessions:
                address = self.settings.url.replace("spark:", "sc:", 1)
                if self.settings.password:
                    address += f"{'' if '/;' in address else '/'};token={quote(self.settings.password, safe='')}"
                session = SparkSession.builder.remote(address).create()
                session.client.set_retry_policies([DefaultPolicy(max_retries=RETRIES)])
                for name, value in {**LIKE_DUCKDB, "spark.sql.session.timeZone": time_zone}.items():
                    session.conf.set(name, value)
                self._sessions[time_zone] = session
            return self._sessions[time_zone]


def _read_cells(frame: DataFrame) -> pa.Table:
    """Return the rows of a query. Those for a viewer are counted while they arrive, which `toArrow` cannot do."""
    import pyarrow as pa
    from pyspark.sql.pandas.types import to_arrow_schema

    bytes_max = find_transfer_limit()
    if bytes_max is None:
        return frame.toArrow()
    client = frame.sparkSession.client
    pieces = []
    size = 0
    with closing(client.to_table_as_iterator(frame._plan.to_proto(client), {})) as arriving:  # noqa: SLF001
        for piece in arriving:
            if isinstance(piece, pa.Table):
                size += piece.nbytes
                check_size(size, bytes_max)
                pieces.append(piece)
    schema = to_arrow_schema(frame.schema, timezone="UTC")
    return pa.concat_tables(pieces).cast(schema) if pieces else schema.empty_table()


@contextmanager
def _ending(session: SparkSession, timeout_s: float) -> Iterator[None]:
    """End the queries of this thread in Spark when their time is over."""
    from pyspark.errors import PySparkException

    tag = uuid4().hex
    is_over = Event()

    def end() -> None:
        is_over.set()
        with suppress(PySparkException):  # the server may be away
            session.interruptTag(tag)

    timer = Timer(timeout_s, end)
    session.addTag(tag)
    timer.start()
    try:
        yield
    except PySparkException as error:
        if is_over.is_set():
            raise QueryTimeoutError(timeout_s) from error
        raise
    finally:
        timer.cancel()
        session.removeTag(tag)


def duckdb_type(kind: str) -> str:
    """Return DuckDB's name of a type, "" for types that cubes cannot use.

    >>> duckdb_type("decimal(15,2)")
    'DECIMAL(15,2)'
    """
    return kind.upper() if kind.startswith("decimal(") else _TYPES.get(kind, "")
