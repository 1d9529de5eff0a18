"""Reads strings and the values of parameters as values of a type, as PostgreSQL does."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import datetime, timedelta
from decimal import Decimal

import pyarrow as pa

from app_framework.sql_endpoint.errors import INVALID_TEXT, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node
from app_framework.sql_endpoint.typing.sql_types import (
    BOOL,
    DIGITS_MAX,
    INEXACT,
    INT4,
    INT8,
    INTEGERS,
    MOMENTS,
    SCALE_MAX,
    SqlType,
    numeric,
)
from app_framework.sql_endpoint.typing.time_zones import read_zone
from app_framework.sql_endpoint.typing.values import TypedValue

_INTEGER = re.compile(r"[+-]?[0-9]{1,19}")
_NUMBER = re.compile(r"[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]{1,4})?")
_TRUE = ("t", "true", "y", "yes", "on", "1")
_FALSE = ("f", "false", "n", "no", "off", "0")
_MOMENT = re.compile(
    r"""(?P<date>\d{4}[-/]\d\d?[-/]\d\d? | \d{8} | \d\d?/\d\d?/\d{4}
            | [a-z]{3,9}\ \d\d?,?\ \d{4} | \d\d?[ -][a-z]{3,9}[ -]\d{4})
        (?:[ T]+(?P<time>\d\d?:\d\d(?::\d\d(?:\.\d+)?)?))?
        (?:\ ?(?P<half>[ap]m))?
        \ ?(?P<zone>[+-]\d\d?(?::?\d\d){0,2} | [a-z]{1,4})?""",
    re.IGNORECASE | re.VERBOSE,
)
_DATE_FORMATS = ("%Y %m %d", "%Y%m%d", "%m %d %Y", "%b %d %Y", "%B %d %Y", "%d %b %Y", "%d %B %Y")
_RELATIVE = {"now": 0, "today": 0, "yesterday": -1, "tomorrow": 1}
_ISO_INTERVAL = re.compile(
    r"P(?:(?P<years>\d+)Y)?(?:(?P<months>\d+)M)?(?:(?P<weeks>\d+)W)?(?:(?P<days>\d+)D)?"
    r"(?:T(?:(?P<hours>\d+)H)?(?:(?P<minutes>\d+)M)?(?:(?P<seconds>[\d.]+)S)?)?"
)
_SHOWN_MAX = 100


def read_number(written: str) -> TypedValue:
    """Return a number of the statement in the smallest type that PostgreSQL would give it."""
    if _INTEGER.fullmatch(written) and -(2**63) <= (value := int(written)) < 2**63:
        return TypedValue(tree.number(value), INT4 if -(2**31) <= value < 2**31 else INT8, str(value))
    return _read_numeric(written)


def _read_numeric(written: str) -> TypedValue:
    if not _NUMBER.fullmatch(written):
        raise _build_invalid_error(written, INEXACT)
    value = Decimal(written)
    scale = max(0, -int(value.as_tuple().exponent))
    if scale > SCALE_MAX or value.adjusted() + 1 + scale > DIGITS_MAX:
        return TypedValue(tree.cast(tree.text(written), "DOUBLE"), INEXACT, written)
    plain = f"{value:f}"
    kind = numeric(scale)
    return TypedValue(tree.number(plain) if scale else tree.cast(tree.text(plain), kind.node()), kind, plain)


def read_literal(written: str, kind: SqlType) -> TypedValue:
    """Return a string as a value of a type that is no array. A numeric gets the scale that the string has.

    Raises:
        SqlError: it is no such value.
    """
    family = kind.family
    text = written.strip()
    if family == "text":
        return TypedValue(tree.text(written), kind, written)
    if family == "numeric":
        return _read_numeric(text)
    if family == "bool":
        if text.lower() not in (*_TRUE, *_FALSE):
            raise _build_invalid_error(written, kind)
        return TypedValue(tree.boolean(text.lower() in _TRUE), BOOL)
    if family in INTEGERS:
        if not _INTEGER.fullmatch(text):
            raise _build_invalid_error(written, kind)
        return TypedValue(tree.cast(tree.number(int(text)), kind.node(), keeps_value=True), kind, str(int(text)))
    if family in (*MOMENTS, "time") and text.lower() in _RELATIVE:
        return TypedValue(tree.cast(_build_relative_moment(text.lower(), family), kind.node()), kind)
    if family in MOMENTS:
        text = _format_iso_moment(text, family)
    elif family == "time" and (found := re.fullmatch(r"(\d\d?(?::[\d:.]+)?) ?([ap]m)", text, re.IGNORECASE)):
        text = _convert_to_24_hours(found[1], found[2])
    elif family == "interval":
        text = _translate_iso_interval(text)
    elif family == "bytea" and text.startswith("\\x"):
        text = re.sub("..", r"\\x\g<0>", text[2:])
    return TypedValue(tree.cast(tree.text(text), kind.node()), kind)


def _build_relative_moment(word: str, family: str) -> Node:
    now = tree.call("now")
    if word == "now":
        return now if family == "timestamptz" else tree.cast(now, "TIMESTAMP")
    return tree.call("+", arguments=[tree.cast(now, "DATE"), tree.number(_RELATIVE[word])])


def _format_iso_moment(text: str, family: str) -> str:
    """Return a date or a timestamp in ISO format, without the parts that its type ignores."""
    match = _MOMENT.fullmatch(text)
    if match is None:
        return text
    day = match["date"]
    for form in _DATE_FORMATS:
        with suppress(ValueError):
            day = datetime.strptime(re.sub(r"[-/, ]+", " ", match["date"]), form).date().isoformat()  # noqa: DTZ007
            break
    if (match["zone"] or "").lower() == "bc":
        return f"{day} (BC) {match['time'] or '00:00'}"
    if family == "date":
        return day
    time = match["time"] or "00:00"
    if match["half"]:
        time = _convert_to_24_hours(time, match["half"])
    zone = match["zone"] if family == "timestamptz" and match["zone"] else ""
    if zone.isalpha():  # DuckDB takes CET for a place, which has daylight saving time
        zone = f"{known // 3600:+03}" if isinstance(known := read_zone(zone), int) else f" {known}"
    return f"{day} {time}{':00' * (2 - time.count(':'))}{re.sub(r'(?<=[+-])(?=[0-9](:|$))', '0', zone)}"


def _convert_to_24_hours(time: str, half: str) -> str:
    hour, _, rest = time.partition(":")
    if int(hour) > 12:
        raise _build_invalid_error(f"{time} {half}", SqlType("time"))
    return f"{int(hour) % 12 + 12 * (half.lower() == 'pm')}:{rest or '00'}"


def _translate_iso_interval(text: str) -> str:
    """Return an interval in the words that DuckDB reads."""
    if match := _ISO_INTERVAL.fullmatch(text):
        return " ".join(f"{count} {unit}" for unit, count in match.groupdict().items() if count)
    text = re.sub(r"^(\d+)-(\d+)(?!\S)", r"\1 years \2 months", text)
    return re.sub(r"\+\s*|(?<=-)\s+", "", text)  # it reads no plus, and no space behind a minus


def write_literal(value: object) -> str:
    """Return the text of a parameter's value."""
    if isinstance(value, timedelta):
        value = pa.MonthDayNano([0, value.days, (value.seconds * 1_000_000 + value.microseconds) * 1000])
    if isinstance(value, pa.MonthDayNano):
        return f"{value.months} months {value.days} days {value.nanoseconds // 1000} microseconds"
    if isinstance(value, bytes):
        return f"\\x{value.hex()}"
    return str(value).lower() if isinstance(value, bool) else str(value)


def _build_invalid_error(written: str, kind: SqlType) -> SqlError:
    return SqlError(f"{written[:_SHOWN_MAX]!r} is not a valid value of type {kind}.", INVALID_TEXT)
