"""PostgreSQL's SQL for the parts of times, their differences, and their sums with intervals."""

from __future__ import annotations

from sqlglot import exp

from app_framework.engines.conversions import TIMES
from app_framework.engines.errors import InexactError, UntranslatableError
from app_framework.engines.intervals import read_unit
from app_framework.engines.number_types import INTEGERS, has_type
from app_framework.engines.postgresql.fragments import CALENDAR, MARGIN, MARK, refuse, write
from app_framework.engines.translation import Rule

PERIODS = ("year", "quarter", "month", "week", "day", "hour", "minute")
_PER_YEAR = {"quarter": 4, "month": 12}
_SECONDS = {"hour": 3600, "minute": 60, "second": 1}
_TRUNCATED_TO = {
    "day": ("day",), "week": ("day",), "month": ("month",), "quarter": ("month", "quarter"), "year": ("month", "year"),
}  # fmt: skip
"""The periods to whose start DuckDB moves a time with a zone for a difference in each unit."""


def as_local(value: exp.Expr) -> exp.Expr:
    """Return a date as a time without a zone. PostgreSQL would give it the zone of the session."""
    return value if has_type(value, TIMES) else write("CAST({0} AS timestamp)", value)


def build_part_rule(name: str) -> Rule:
    """Return the rule for a numbered part of a time, such as its month."""
    return lambda node: _read_part(name, node.expressions[0] if isinstance(node, exp.Anonymous) else node.this)


def _read_part(name: str, value: exp.Expr) -> exp.Expr:
    found = write(f"CAST(date_part('{name}', {{0}}) AS int8)", as_local(value))
    if name in ("year", "isoyear"):  # the other parts of infinity are null anyway
        refusal = refuse("a year before Christ is not computed like in DuckDB", value, "int8")
        first_day = write("CAST('0001-01-01' AS date)") if has_type(value, {"DATE"}) else exp.convert("0001-01-01")
        template = "CASE WHEN NOT isfinite({0}) THEN NULL WHEN {0} < {1} THEN {2} ELSE {3} END"
        found = write(template, value, first_day, refusal, found)
    if isinstance(value, exp.Column):
        found.meta[CALENDAR] = (name, value)
    found.type = exp.DataType.build("BIGINT")
    return found


def start_of_period(node: exp.TimestampTrunc | exp.DateTrunc) -> exp.Expr:
    """Return `date_trunc`."""
    unit = node.args["unit"].name.lower()
    if unit not in PERIODS:
        raise UntranslatableError(f"date_trunc('{unit}')")
    found = write(f"date_trunc('{unit}', {{0}})", as_local(node.this))
    found.type = exp.DataType.build("TIMESTAMPTZ" if has_type(node.this, {"TIMESTAMPTZ"}) else "TIMESTAMP")
    if isinstance(node.this, exp.Column):
        found.meta[CALENDAR] = (f"start of {unit}", node.this)
    return found


def make_date(node: exp.DateFromParts) -> exp.Expr:
    """Return the date with a year, a month and a day."""
    parts = [node.args.get(name) for name in ("year", "month", "day")]
    if None in parts:
        raise UntranslatableError("make_date")
    return write("make_date(CAST({0} AS int4), CAST({1} AS int4), CAST({2} AS int4))", *filter(None, parts))


def subtract_times(node: exp.DateDiff) -> exp.Expr:
    """Return `date_diff`, the number of boundaries between two times. Of weeks, it counts whole ones."""
    end = node.this
    start = node.expression
    unit = read_unit(node.text("unit")) if isinstance(node.args.get("unit"), exp.Var) else ""
    if not unit or not all(has_type(time, {*TIMES, "DATE"}) for time in (start, end)):
        raise UntranslatableError("date_diff")
    if unit in _SECONDS:
        starts = [write(f"date_trunc('{unit}', CAST({{0}} AS timestamp))", time) for time in (start, end)]
        found = write(f"CAST(extract(epoch FROM {{1}} - {{0}}) / {_SECONDS[unit]} AS int8)", *starts)
    elif unit in ("day", "week"):
        days = "CAST(CAST({1} AS date) - CAST({0} AS date) AS int8)"
        found = write(days if unit == "day" else f"{days} / 7", start, end)
    else:
        found = write("{1} - {0}", _count_periods(unit, start), _count_periods(unit, end))
    found = write("CASE WHEN isfinite({0}) AND isfinite({1}) THEN {2} END", start, end, found)
    if not any(has_type(time, {"TIMESTAMPTZ"}) for time in (start, end)):
        return found
    if unit in _SECONDS:
        return _require_utc(node, f"date_diff('{unit}') of a time with a zone", found, "int8")
    return _require_midnight(node, unit, found)


def _count_periods(unit: str, time: exp.Expr) -> exp.Expr:
    """Return the number of the year, quarter or month of a time, which goes on from year to year."""
    year = _read_part("year", time)
    return year if unit == "year" else write(f"{{0}} * {_PER_YEAR[unit]} + {{1}}", year, _read_part(unit, time))


def shift(node: exp.Anonymous) -> exp.Expr:
    """Return a time plus months, days and seconds."""
    time, months, days, seconds = node.expressions
    if not has_type(time, {*TIMES, "DATE"}) or not all(has_type(part, INTEGERS) for part in (months, days, seconds)):
        raise InexactError("an interval that is not a whole number of units after a time")
    interval = "make_interval(0, CAST({1} AS int4), 0, CAST({2} AS int4)) + CAST({3} AS float8) * interval '1 second'"
    found = write(f"{{0}} + ({interval})", as_local(time), months, days, seconds)
    has_months, has_days, has_seconds = (not isinstance(part, exp.Literal) for part in (months, days, seconds))
    if not has_type(time, {"TIMESTAMPTZ"}) or not (has_months or has_days):
        return found
    if has_months and (has_days or has_seconds):  # DuckDB subtracts months last, but only from such a time
        raise InexactError("a time with a zone plus an interval of months and other units")
    # If the clocks go back at the resulting time, DuckDB chooses the first hour, and PostgreSQL the second.
    return _require_utc(node, "a time with a zone plus days or months", found, "timestamptz")


def _require_utc(node: exp.Expr, part: str, value: exp.Expr, kind: str) -> exp.Expr:
    """Return a value that fails in queries with another time zone than UTC."""
    _leave_levels_to_node(node, part)
    is_utc = write(f"CAST({MARK}{MARGIN}{MARK} AS text) = '0'")
    return _refuse_unless(is_utc, f"{part} is computed like in DuckDB only in UTC. Leave out `time-zone`", value, kind)


def _require_midnight(node: exp.DateDiff, unit: str, value: exp.Expr) -> exp.Expr:
    """Return a difference that fails if the clocks skip or repeat the start of a period. DuckDB may count one less."""
    _leave_levels_to_node(node, "date_diff of a time with a zone")
    times = (node.expression, node.this)
    tests = [_write_has_one_start(period, time) for period in _TRUNCATED_TO[unit] for time in times]
    # Some zones have skipped a whole day, which must not be between the times or next to them.
    offset = "date_part('timezone', {0}({{0}}, {{1}}) {1} interval '48 hours')"
    offsets = [write(offset.format(extreme, sign), *times) for extreme, sign in (("least", "-"), ("greatest", "+"))]
    tests.append(write("abs({0} - {1}) < 12 * 3600", *offsets))
    reason = "date_diff of a day whose clocks skip or repeat midnight is not computed like in DuckDB"
    return _refuse_unless(exp.and_(*tests), reason, value, "int8")


def _write_has_one_start(period: str, time: exp.Expr) -> exp.Expr:
    start = f"date_trunc('{period}', CAST({{0}} AS timestamp))"
    moment = f"CAST({start} AS timestamptz)"
    exists = f"CAST({moment} AS timestamp) = {start}"
    is_first = f"CAST({moment} - interval '1 hour' AS timestamp) < {start}"  # of two, PostgreSQL takes the second
    return write(f"{exists} AND {is_first}", time)


def _leave_levels_to_node(node: exp.Expr, part: str) -> None:
    """Refuse a part outside of measures. The node then computes the level, which works for all values."""
    if not node.find_ancestor(exp.AggFunc, exp.Filter):
        raise InexactError(part)


def _refuse_unless(condition: exp.Expr, reason: str, value: exp.Expr, kind: str) -> exp.Expr:
    template = f"CASE WHEN NOT {{0}} THEN CAST({{1}} AS {kind}) ELSE {{2}} END"
    return write(template, condition, refuse(reason, value, "text"), value)
