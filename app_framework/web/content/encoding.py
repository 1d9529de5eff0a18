"""JSON of requests and responses. Decimals keep their scale, values that JSON lacks become null, UTC times end in Z.

>>> dumps({"a": Decimal("1.50"), "b": float("nan"), "at": datetime(2013, 1, 1, tzinfo=UTC)})
b'{"a":1.50,"b":null,"at":"2013-01-01T00:00:00Z"}'
"""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import fields, is_dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import TYPE_CHECKING, cast

import orjson

from app_framework._internal.text.json_text import has_more_values
from app_framework.web.errors import BodyTooLargeError, InvalidBodyError, TooManyValuesError

if TYPE_CHECKING:
    from starlette.requests import Request

VALUES_MAX = 250_000
"""The most lists, objects and values in a JSON body. A body with more is refused before it is parsed, as each needs
many times its bytes in memory."""

NESTING_MAX = 100
NUMBER_CHARS_MAX = 1_000
CELLS_AT_ONCE = 100_000
"""The number of cells that are encoded in one piece. Other requests are served between two pieces."""

# Rows contain only times in UTC, which orjson writes in the documented form without calling `_plain` for each.
_ROW_OPTIONS = orjson.OPT_UTC_Z
_OPTIONS = orjson.OPT_NON_STR_KEYS | orjson.OPT_PASSTHROUGH_DATETIME


def dumps(value: object, *, indent: bool = False) -> bytes:
    """Return a value as JSON.

    Raises:
        TypeError: if a value inside has no JSON form.
    """
    return _dump_json(value, _OPTIONS | orjson.OPT_INDENT_2 if indent else _OPTIONS)


def json_text(text: str | None) -> object:
    """Return a value for `dumps` that stands for a JSON text, so that its numbers keep their digits.

    >>> dumps({"document": json_text('{"price": 1.10}'), "deleted": json_text(None)})
    b'{"document":{"price": 1.10},"deleted":null}'
    """
    return None if text is None else orjson.Fragment(text)


def loads(body: bytes, values_max: int = VALUES_MAX) -> object:
    """Return the parsed JSON.

    Raises:
        ValueError: if it is not JSON; the message has line and column.
        TooManyValuesError: if it contains more values than the limit.
    """
    if len(body) > values_max and has_more_values(body, values_max, ",[{"):
        raise TooManyValuesError(values_max)
    value: object = orjson.loads(body)
    if body.count(b"[") + body.count(b"{") > NESTING_MAX and _is_deeper(value, NESTING_MAX):
        raise ValueError(f"it is nested more than {NESTING_MAX} deep")
    return value


def _is_deeper(value: object, levels: int) -> bool:
    """Return whether lists and objects are nested in more than this number of levels."""
    level = [value]
    for _ in range(levels + 1):
        inner = [item.values() if isinstance(item, dict) else item for item in level if isinstance(item, list | dict)]
        level = [item for values in inner for item in values]
    return bool(level)


def loads_exact(body: bytes) -> object:
    """Return the parsed JSON without loss of digits: numbers with a point or an exponent become decimals.

    >>> loads_exact(b'[12345678901234567.89, 7]')
    [Decimal('12345678901234567.89'), 7]

    Raises:
        ValueError: if it is not JSON; the message has line and column.
        TooManyValuesError: if it contains more values than the limit.
    """
    value = loads(body)
    return _EXACT.decode(body.decode()) if _MAY_BE_INEXACT.search(body) else value


async def read_body(request: Request, bytes_max: int) -> bytes:
    """Return the body of a request to an endpoint with a limit of its own.

    Raises:
        BodyTooLargeError: if it is larger.
    """
    body = bytearray()
    async for piece in request.stream():
        body += piece
        if len(body) > bytes_max:
            raise BodyTooLargeError(bytes_max, "the limit of this endpoint")
    return bytes(body)


def read_json(body: bytes, parse: Callable[[bytes], object] = loads_exact) -> object:
    """Return the parsed body of a request, whatever its media type is.

    Raises:
        InvalidBodyError: it is not JSON.
    """
    try:
        return parse(body)
    except ValueError as error:
        raise InvalidBodyError(f"the body is not JSON: {error}") from None


def _parse_decimal(text: str) -> Decimal:
    if len(text) > NUMBER_CHARS_MAX:
        raise ValueError(f"a number has more than {NUMBER_CHARS_MAX:,} digits")
    return Decimal(text)


_EXACT = json.JSONDecoder(parse_float=_parse_decimal)
_MAY_BE_INEXACT = re.compile(rb"[0-9][.eE]|[0-9]{16}")
"""Numbers that may change when orjson reads them as doubles."""


def dump_answer(answer: Mapping[str, object], *, as_texts: bool = False) -> bytes:
    """Return an answer as JSON, or a message about one, which may have no ``rows``.

    Args:
        answer: the answer.
        as_texts: whether to write numbers as texts if a browser, which reads all numbers as doubles, would round them.

    >>> dump_answer({"rows": [("R", Decimal("1.0")), (None, Decimal("2.5"))]})
    b'{"rows":[["R",1.0],[null,2.5]]}'
    >>> dump_answer({"rows": [(0.5, 2**60, Decimal("12345678901234567.89"))]}, as_texts=True)
    b'{"rows":[[0.5,"1152921504606846976","12345678901234567.89"]]}'
    """
    if as_texts:
        rows = answer["rows"]
        assert isinstance(rows, Sequence), "an answer has rows"
        answer = {**answer, "rows": _convert_rounded_to_text(rows)}
    return _dump_json(answer, _ROW_OPTIONS)


def _convert_rounded_to_text(rows: Sequence[object]) -> list[list[object]]:
    return [
        [str(value) if _is_rounded(value) else value for value in row] for row in cast("list[tuple[object, ...]]", rows)
    ]


def _is_rounded(value: object) -> bool:
    """Return whether a value changes when it is read as a double."""
    if isinstance(value, Decimal):
        return value.is_finite() and Decimal(repr(float(value))) != value
    return isinstance(value, int) and not -(2**53) <= value <= 2**53


def rows_at_once(columns: int) -> int:
    """Return how many rows of an answer are encoded in one piece."""
    return max(1, CELLS_AT_ONCE // max(1, columns))


async def stream_answer(
    answer: Mapping[str, object], rows_each: int | None = None, *, as_texts: bool = False
) -> AsyncIterator[bytes]:
    """Yield the bytes of `dump_answer` in pieces. The event loop serves other requests between two pieces."""
    rows = answer["rows"]
    assert isinstance(rows, Sequence), "an answer has rows"
    rows_each = rows_each or rows_at_once(len(rows[0]) if rows else 0)
    before, _, after = dump_answer({**answer, "rows": []}).partition(b'"rows":[]')
    yield before + b'"rows":['
    for start in range(0, len(rows), rows_each):
        part = rows[start : start + rows_each]
        piece = _dump_json(_convert_rounded_to_text(part) if as_texts else part, _ROW_OPTIONS)[1:-1]
        yield b"," + piece if start else piece
        await asyncio.sleep(0)
    yield b"]" + after


def row_pieces(
    head: Mapping[str, object], pieces: Iterable[Sequence[object]], *, as_texts: bool = False
) -> Iterator[bytes]:
    """Yield a JSON object whose last member is ``rows``, while the rows are still being read.

    >>> b"".join(row_pieces({"count": 2}, [[(1,)], [(None,)]]))
    b'{"count":2,"rows":[[1],[null]]}'
    """
    yield dumps(head)[:-1] + b',"rows":['
    before = b""
    for rows in pieces:
        yield before + _dump_json(_convert_rounded_to_text(rows) if as_texts else rows, _ROW_OPTIONS)[1:-1]
        before = b","
    yield b"]}"


def _dump_json(value: object, options: int) -> bytes:
    try:
        text = orjson.dumps(value, _plain, options)
    except TypeError:
        # orjson refuses integers of more than 64 bits. They are rare, so they are replaced only after that error.
        text = orjson.dumps(_wrap_wide_integers(value), _plain, options)
    if not options & orjson.OPT_PASSTHROUGH_DATETIME and _SHORT_FRACTION.search(text):
        text = orjson.dumps(_wrap_wide_integers(value), _write_in_own_zone, options | orjson.OPT_PASSTHROUGH_DATETIME)
    # orjson's bytes keep the buffer that they were written to, which is up to nine times as long. The answer cache and
    # slow clients would hold all of it.
    return bytes(memoryview(text))


_SHORT_FRACTION = re.compile(rb':[0-9][0-9]\.[0-9]{5}"')
"""orjson drops the leading zero from the fraction of a time of day: 10:56:19.087379 becomes 10:56:19.87379."""


def _write_in_own_zone(value: object) -> object:
    return value.isoformat().replace("+00:00", "Z") if isinstance(value, datetime) else _plain(value)


def _wrap_wide_integers(value: object) -> object:
    if isinstance(value, int) and not isinstance(value, bool | Enum):
        return value if -(2**63) <= value < 2**63 else orjson.Fragment(str(value))
    if isinstance(value, Mapping):
        return {key: _wrap_wide_integers(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_wrap_wide_integers(item) for item in value]
    return value


def _plain(value: object) -> object:
    """Convert a value that orjson does not know."""
    if isinstance(value, Decimal):
        return orjson.Fragment(_format_number(value)) if value.is_finite() else None
    if isinstance(value, datetime):
        return _format_instant(value)
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, Set):
        return sorted(value, key=str)
    if is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in fields(value)}
    if isinstance(value, PurePath):
        return str(value)
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value).hex()
    raise TypeError(f"{type(value).__name__} is not JSON serializable")


def _format_number(value: Decimal) -> str:
    """Return a finite decimal without an exponent, unless it needs one: ``1E-999999999`` would have a billion zeros."""
    return format(value, "f") if abs(value.adjusted()) <= NUMBER_CHARS_MAX else str(value)


def _format_instant(value: datetime) -> str:
    if value.tzinfo is None:
        return value.isoformat()
    return value.astimezone(UTC).replace(tzinfo=None).isoformat() + "Z"
