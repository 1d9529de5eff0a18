"""The check of operations, for HTTP and for Python. Each field has its effect, or is refused."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from decimal import Decimal
from itertools import islice
from math import isfinite
from reprlib import repr as shorten
from typing import Any

from app_framework._internal.text.durations import parse_seconds
from app_framework.errors import near_matches
from app_framework.tables.errors import InvalidOperationError
from app_framework.tables.operations import explain_invalid_key, text_of

BODY_BYTES_MAX = 2 << 20
TAGS_MAX = 100
TAG_CHARS_MAX = 200
KEYS_MAX = 10_000
OPERATIONS_MAX = 1_000
REQUEST_ID_CHARS_MAX = 200
ERRORS_MAX = 20

_EXPIRY = ("expiresIn", "expiresAt")
_CONTENT = ("value", "encoding", "tags", *_EXPIRY)
FIELDS: Mapping[str, Sequence[str]] = {
    "get": (),
    **dict.fromkeys(("put", "insert", "update"), _CONTENT),
    "remove": ("expected", "encoding"),
    "cas": ("expected", *_CONTENT),
    "add": ("value", *_EXPIRY),
    "expire": _EXPIRY,
    "tag": ("tags",),
}
"""The fields of each operation beside ``do`` and ``key``."""

_NEEDS = {
    **dict.fromkeys(("put", "insert", "update", "add"), ("value",)),
    "cas": ("expected", "value"),
    "tag": ("tags",),
}
_SENT_AS = {"expiresIn": "expires-in", "expiresAt": "expires-at"}
"""The names between nodes. Callers of `KeyedTables` may use them, too."""
_PREPARED = {do: frozenset({"do", "key", *(_SENT_AS.get(name, name) for name in FIELDS[do])}) for do in FIELDS}


def prepare_request(body: object) -> list[dict[str, Any]]:
    """Return the prepared operations of a request ``{"operations": […]}``."""
    fields = body if isinstance(body, Mapping) else {}
    for name in fields:
        if name != "operations":
            raise InvalidOperationError(f"there is no field {shorten(name)}", name, near_matches(name, ["operations"]))
    operations = fields.get("operations")
    if not isinstance(operations, list) or not 0 < len(operations) <= OPERATIONS_MAX:
        raise InvalidOperationError(f"operations is a list of 1 to {OPERATIONS_MAX:,} objects", "operations")
    prepared = []
    errors = []
    for at, operation in enumerate(operations):
        try:
            prepared.append(prepare_operation(operation, f"operations.{at}."))
        except InvalidOperationError as error:
            errors += list(error.problems or [error])
            if len(errors) >= ERRORS_MAX:
                break
    if errors:
        raise InvalidOperationError.of(errors[:ERRORS_MAX])
    return prepared


def prepare_operation(operation: object, place: str = "") -> dict[str, Any]:
    """Return an operation in the form in which nodes send it: its values are JSON texts.

    >>> prepare_operation({"do": "put", "key": "a", "value": [1, None], "expiresIn": "1m"})
    {'do': 'put', 'key': 'a', 'value': '[1,null]', 'expires-in': 60.0}

    Raises:
        InvalidOperationError: it has errors. Their fields begin with `place`.
    """
    if not isinstance(operation, Mapping):
        raise InvalidOperationError(
            f"an operation is an object with do and key, and not {shorten(operation)}", place[:-1]
        )
    if not isinstance(do := operation.get("do"), str) or do not in FIELDS:
        raise InvalidOperationError(f"there is no operation {shorten(do)}; there are {', '.join(FIELDS)}", f"{place}do")
    prepared: dict[str, Any] = {"do": do}
    errors: list[InvalidOperationError] = []
    for name, value in islice(operation.items(), ERRORS_MAX):
        sent_as = _SENT_AS.get(name, name)
        if name == "do" or (
            value is None and name in _READERS and name not in ("key", "expected", *_NEEDS.get(do, ()))
        ):
            continue
        if sent_as not in _PREPARED[do]:
            errors.append(_refuse_field(do, name, ("key", *FIELDS[do]), place))
        elif sent_as.startswith("expires") and ("expires-in" in prepared or "expires-at" in prepared):
            errors.append(InvalidOperationError("an entry has one expiry: give expiresIn or expiresAt", place + name))
        else:
            try:
                prepared[sent_as] = _READERS[name](value)
            except InvalidOperationError as error:
                errors.append(InvalidOperationError(str(error), place + name))
            except ValueError, TypeError, OverflowError:
                errors.append(
                    InvalidOperationError(f"{name} is {_KINDS[name]}, and not {shorten(value)}", place + name)
                )
    for name in ("key", *_NEEDS.get(do, ())):
        if name not in operation and not any(name in earlier.near for earlier in errors):  # else it is only misspelled
            errors.append(InvalidOperationError(f"{name} is missing", place + name))
    if errors:
        raise InvalidOperationError.of(errors)
    _check_value(operation, place)
    return prepared


def check_prepared(operations: Sequence[Mapping[str, Any]]) -> None:
    """Refuse fields that the owner of a partition would ignore."""
    if not operations:
        raise InvalidOperationError("there must be at least one operation", "operations")
    for operation in operations:
        if (known := _PREPARED.get(operation["do"])) and not known.issuperset(operation):
            raise _refuse_field(operation["do"], min(operation.keys() - known), sorted(known - {"do"}), "")


def _refuse_field(do: str, name: object, known: Sequence[str], place: str) -> InvalidOperationError:
    text = f"there is no field {shorten(name)} in {do}; it has {', '.join(known)}"
    return InvalidOperationError(text, f"{place}{name}", near_matches(str(name), known))


def _check_value(operation: Mapping[str, Any], place: str) -> None:
    name = "expected" if operation["do"] == "remove" else "value"
    value = operation.get(name)
    if operation["do"] == "add" and (not isinstance(value, int) or isinstance(value, bool)):
        text = f"{text_of(value)[:80]} cannot be added to entry {operation['key']!r}, because it is not an integer"
        raise InvalidOperationError(text, place + name)
    if operation.get("encoding"):
        try:
            b64decode(value, validate=True)  # type: ignore[arg-type]  # refuses other types
        except TypeError, ValueError:
            raise InvalidOperationError(f"encoding is base64, but {name} is not valid base64", place + name) from None


def _read_key(key: Any) -> object:
    if problem := explain_invalid_key(key):
        raise InvalidOperationError(problem)
    if not key.isascii():
        text_of(key)
    return key


def _read_encoding(encoding: object) -> object:
    if encoding != "base64":
        raise ValueError
    return encoding


def _read_tags(tags: Any) -> list[str]:
    if isinstance(tags, str | Mapping) or len(tags) > TAGS_MAX:
        raise ValueError
    if not all(isinstance(tag, str) and len(tag) <= TAG_CHARS_MAX and tag.encode() for tag in tags):
        raise ValueError
    return [*tags]


def _read_moment(moment: Any) -> int:
    """Return a time with its zone in milliseconds since 1970."""
    found = moment if isinstance(moment, datetime) else datetime.fromisoformat(moment)
    if found.tzinfo is None:
        raise ValueError
    return int(found.timestamp() * 1000)


def _read_number(number: Any) -> object:
    if isinstance(number, bool) or not isfinite(number) or abs(number) > 2**50:
        raise ValueError
    return float(number) if isinstance(number, Decimal) else number


_READERS: Mapping[str, Callable[[Any], object]] = {
    "key": _read_key,
    "value": text_of,
    "expected": text_of,
    "encoding": _read_encoding,
    "tags": _read_tags,
    "expiresIn": parse_seconds,
    "expiresAt": _read_moment,
    "expires-in": _read_number,
    "expires-at": _read_number,
}
_KINDS = {
    "encoding": "base64",
    "tags": f"a list of at most {TAGS_MAX} texts of 1 to {TAG_CHARS_MAX} characters",
    "expiresIn": "a time such as 500ms",
    "expiresAt": "a time with its zone such as 2030-01-01T00:00:00Z",
    "expires-in": "a number of seconds",
    "expires-at": "a number of milliseconds since 1970",
}
