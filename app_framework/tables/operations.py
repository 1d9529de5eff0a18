"""Operations on the rows of a keyed table. The owner of a partition runs them inside a transaction.

Nodes forward an operation to the owner as a JSON object: ``{"do": "put", "key": "a", "value": 7}``. With
``expires-in``, the entry expires after this number of seconds on the clock of the owner, with ``expires-at`` at a time
in milliseconds since 1970. The ``encoding`` of bytes is ``base64``.

Values travel and are stored as JSON text, so their numbers keep all digits, and nobody parses what nobody compares.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from typing import Any
from zlib import crc32

from app_framework._internal.text.json_text import NESTING_MAX, is_equal, is_too_deep, parse, write
from app_framework.tables.errors import InvalidOperationError
from app_framework.tables.partition import Row, RowStore, Work

NUMBER_MAX = 2**63 - 1
KEY_BYTES_MAX = 1_024
REQUEST_PREFIX = "\x01"
"""The first character of rows that remember a request. Keys of entries cannot begin with it."""
RESTORING = f"{REQUEST_PREFIX}{REQUEST_PREFIX}restore"
"""The key of a row that a table has while its entries are restored. Users do not see it."""
LAST_REQUEST = REQUEST_PREFIX + chr(sys.maxunicode)
REQUEST_RETENTION_MS = 300_000
"""The time in which a request with an idempotency key can be sent again."""
_parse = json.JSONDecoder(parse_float=Decimal).decode
"""Parses stored texts. They were checked when they arrived."""
_fast_text = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


class EntryRow:
    """An entry of a table, as its row has it.

    Args:
        text: the stored JSON object. Nothing is parsed before it is needed.
    """

    __slots__ = ("_fields", "text")

    def __init__(self, text: str) -> None:
        self.text = text
        self._fields: Mapping[str, Any] | None = None

    @classmethod
    def of(cls, row: Row | None) -> EntryRow | None:
        """Return the entry of a row; None for a removed one."""
        return None if row is None or row.value is None else cls(row.value)

    @classmethod
    def create(
        cls, value: str, *, expires_ms: int | None = None, tags: Sequence[str] = (), encoding: str | None = None
    ) -> EntryRow:
        """Return a new entry. Its value is a JSON text."""
        text = f'{{"value":{value}'
        if expires_ms is not None:
            text += f',"expires":{expires_ms}'
        if tags:
            text += f',"tags":{_fast_text(tags)}'
        if encoding:
            text += f',"encoding":{_fast_text(encoding)}'
        return cls(text + "}")

    @property
    def fields(self) -> Mapping[str, Any]:
        """The parsed object."""
        if self._fields is None:
            self._fields = _parse(self.text)
        return self._fields

    @property
    def value(self) -> Any:
        """The value. Bytes are their base64 text."""
        return self.fields["value"]

    @property
    def encoding(self) -> str | None:
        """``base64`` for bytes; None for JSON."""
        return self.fields.get("encoding") if '"encoding":' in self.text else None

    @property
    def expires_ms(self) -> int | None:
        """The time at which the entry expires, in milliseconds since 1970; None for never."""
        return self.fields.get("expires") if '"expires":' in self.text else None

    @property
    def tags(self) -> tuple[str, ...]:
        """The tags, sorted."""
        return tuple(self.fields.get("tags", ())) if '"tags":' in self.text else ()

    def replaced(self, **changes: Any) -> EntryRow:
        """Return the same value with another expiry or other tags."""
        present: dict[str, Any] = {"expires_ms": self.expires_ms, "tags": self.tags, "encoding": self.encoding}
        return EntryRow.create(encoded(self.value), **(present | changes))

    def has_value(self, operation: Mapping[str, Any]) -> bool:
        """Return whether the entry has the value that an operation expects. Bytes are compared as base64."""
        return is_equal(self.value, parse(operation["expected"]))


class EntryRefusedError(Exception):
    """Raised when an operation cannot be done on the present entry. Nothing of its request is written.

    Attributes:
        code: the code of the problem.
        detail: what is wrong.
        entry: the present entry.
    """

    def __init__(self, code: str, detail: str, entry: EntryRow | None = None) -> None:
        self.code = code
        self.detail = detail
        self.entry = entry
        super().__init__(code, detail)


Change = Callable[[Mapping[str, Any], EntryRow | None, "int | None"], "EntryRow | None"]
"""Returns the new entry for an operation, the present entry, and the time at which the new one expires."""


def _get(operation: Mapping[str, Any], entry: EntryRow | None, expires_ms: int | None) -> EntryRow | None:
    return entry


def _put(operation: Mapping[str, Any], entry: EntryRow | None, expires_ms: int | None) -> EntryRow:
    return EntryRow.create(
        operation["value"],
        expires_ms=expires_ms,
        tags=_choose_tags(operation, entry),
        encoding=operation.get("encoding"),
    )


def _insert(operation: Mapping[str, Any], entry: EntryRow | None, expires_ms: int | None) -> EntryRow:
    if entry is not None:
        raise EntryRefusedError("ALREADY_EXISTS", f"entry {operation['key']!r} exists already", entry)
    return _put(operation, entry, expires_ms)


def _update(operation: Mapping[str, Any], entry: EntryRow | None, expires_ms: int | None) -> EntryRow:
    return _put(operation, _require_entry(operation, entry), expires_ms)


def _remove(operation: Mapping[str, Any], entry: EntryRow | None, expires_ms: int | None) -> None:
    if "expected" in operation and not _require_entry(operation, entry).has_value(operation):
        raise EntryRefusedError("CONCURRENCY", f"entry {operation['key']!r} has another value", entry)


def _swap(operation: Mapping[str, Any], entry: EntryRow | None, expires_ms: int | None) -> EntryRow:
    """Replace the value if it is the expected one."""
    if not _require_entry(operation, entry).has_value(operation):
        raise EntryRefusedError("CONCURRENCY", f"entry {operation['key']!r} has another value", entry)
    return _put(operation, entry, expires_ms)


def _add(operation: Mapping[str, Any], entry: EntryRow | None, expires_ms: int | None) -> EntryRow:
    """Add an integer. A missing entry counts as 0."""
    value = entry.value if entry is not None else 0
    total = value + int(operation["value"]) if isinstance(value, int) and not isinstance(value, bool) else None
    if total is None or abs(total) > NUMBER_MAX:
        reason = "is not an integer" if total is None else "would exceed 64 bits"
        raise EntryRefusedError("CONFLICT", f"entry {operation['key']!r} {reason}", entry)
    if entry is None:
        return EntryRow.create(str(total), expires_ms=expires_ms)
    return EntryRow.create(str(total), expires_ms=entry.expires_ms, tags=entry.tags)


def _expire(operation: Mapping[str, Any], entry: EntryRow | None, expires_ms: int | None) -> EntryRow:
    return _require_entry(operation, entry).replaced(expires_ms=expires_ms)


def _tag(operation: Mapping[str, Any], entry: EntryRow | None, expires_ms: int | None) -> EntryRow:
    return _require_entry(operation, entry).replaced(tags=_choose_tags(operation, entry))


OPERATIONS: Mapping[str, Change] = {
    "get": _get,
    "put": _put,
    "insert": _insert,
    "update": _update,
    "remove": _remove,
    "cas": _swap,
    "add": _add,
    "expire": _expire,
    "tag": _tag,
}


PURGE = "purge"
"""Removes the entries with larger keys than `key`. Only nodes send it to each other; see `KeyedTables.purge`."""
PURGED_AT_ONCE = 1_000


def explain_invalid_key(key: object) -> str:
    """Return what is wrong with the key of an entry; empty for a valid one."""
    if not isinstance(key, str) or not 0 < len(key.encode(errors="replace")) <= KEY_BYTES_MAX:
        return f"a key is a text of 1 to {KEY_BYTES_MAX:,} bytes"
    if key.startswith(REQUEST_PREFIX) or "\0" in key:
        return f"the key {key[:80]!r} has the control character NUL, or begins with {REQUEST_PREFIX!r}"
    return ""


def text_of(value: object) -> str:
    """Return a value as JSON text.

    Raises:
        InvalidOperationError: it cannot be stored.
    """
    try:
        text = encoded(value)
        if not text.isascii():
            text.encode()
        if text.count("[") + text.count("{") > NESTING_MAX and is_too_deep(value):
            raise ValueError(f"it is nested more than {NESTING_MAX} deep")
    except (ValueError, TypeError, RecursionError) as error:
        raise InvalidOperationError(f"a value cannot be stored: {error}") from None
    return text


def encoded(value: object) -> str:
    """Return a stored value as JSON text again. Earlier versions also stored what `text_of` refuses."""
    try:
        return _fast_text(value)
    except TypeError:
        return write(value)  # it has decimals


def work_of(operations: Sequence[Mapping[str, Any]], now_ms: int, request_id: str = "", owner: str = "") -> Work:
    """Return the work that runs prepared operations on one partition in one transaction.

    Its result is a list of ``{"entry", "before", "version"}``, or one ``{"code", "detail", "entry", "at"}`` if an
    operation was refused. Then nothing is written, except that expired entries are removed. Entries are their stored
    texts.

    Args:
        operations: the operations.
        now_ms: the present time, which decides what has expired.
        request_id: the idempotency key of the request. The same request is done once, and gets the same result again.
        owner: the user to whom that key belongs; empty if the key counts for everybody.
    """
    if operations[0]["do"] == PURGE:
        return _purge_after(operations[0]["key"])

    def work(rows: RowStore, end: int) -> tuple[list[Row], Any, int]:
        changed: dict[str, Row] = {}
        results: list[dict[str, Any]] = []
        expired: list[str] = []
        depends_on = 0
        began = end
        request_key, done = _find_request(rows, request_id, owner, now_ms) if request_id else ("", None)
        if done:
            return [], _recall_result(done, operations, request_id), end
        for place, operation in enumerate(operations):
            key = operation["key"]
            row = changed.get(key)
            if row is None and (row := rows.get(key)) is not None:
                depends_on = max(depends_on, row.sequence)  # a refusal must not wait for numbers that it never writes
            entry = EntryRow.of(row)
            if entry is not None and entry.expires_ms is not None and entry.expires_ms <= now_ms:
                # The removal is stored before anybody is notified of it, so another clock cannot bring the entry back.
                end += 1
                row = changed[key] = Row(key, end, None)
                entry = None
                expired.append(key)
            try:
                new = _apply(operation, entry, now_ms)
            except EntryRefusedError as refusal:
                shown = refusal.entry.text if refusal.entry is not None else None
                result = {"code": refusal.code, "detail": refusal.detail, "entry": shown, "at": place}
                return [Row(key, began + number, None) for number, key in enumerate(expired, 1)], result, depends_on
            if (new and new.text) != (entry and entry.text):
                end += 1
                row = changed[key] = Row(key, end, new.text if new is not None else None)
            version = row.sequence if row is not None and new is not None else 0
            results.append({"entry": new and new.text, "before": entry and entry.text, "version": version})
        if request_id and changed:
            value = encoded([_hash_operations(operations), results])
            remembered = EntryRow.create(value, expires_ms=now_ms + REQUEST_RETENTION_MS, tags=[owner] if owner else ())
            changed[REQUEST_PREFIX] = Row(request_key, end + 1, remembered.text)
        rows_ = list(changed.values())
        return rows_ if len(rows_) < 2 else sorted(rows_, key=_get_sequence), results, depends_on

    return work


def _find_request(rows: RowStore, request_id: str, owner: str, now_ms: int) -> tuple[str, EntryRow | None]:
    """Return the key of the row that remembers a user's request, and that row if the request was done.

    The first user of an idempotency key gets the row of that key, with a tag that names the user. A row that release
    0.8 has stored has no tag, and counts for everybody. Further users get rows of their own.
    """

    def read(key: str) -> EntryRow | None:
        entry = EntryRow.of(rows.get(key))
        return entry if entry and (entry.expires_ms or 0) > now_ms else None

    first_key = REQUEST_PREFIX + request_id
    first = read(first_key)
    if not owner or (first and owner in first.fields.get("tags", [owner])):
        return first_key, first
    own_key = f"{REQUEST_PREFIX}{REQUEST_PREFIX}{owner}{request_id}"
    own = read(own_key)
    return own_key if first or own else first_key, own


def _apply(operation: Mapping[str, Any], entry: EntryRow | None, now_ms: int) -> EntryRow | None:
    """Return the entry after an operation.

    Raises:
        EntryRefusedError: the operation cannot be done. Any other error would fail all requests of the transaction.
    """
    try:
        return OPERATIONS[operation["do"]](operation, entry, _compute_expiry_ms(operation, now_ms))
    except (ValueError, TypeError, ArithmeticError, LookupError) as error:
        raise EntryRefusedError("INVALID_REQUEST", f"entry {operation['key']!r}: {error}", entry) from None


def _purge_after(after_key: str) -> Work:
    """Return the work that removes the next entries.

    Its result is their number, and the last key if more may follow.
    """

    def work(rows: RowStore, end: int) -> tuple[list[Row], Any, int]:
        keys = rows.keys(max(after_key, LAST_REQUEST), PURGED_AT_ONCE)
        result = [len(keys), keys[-1] if len(keys) == PURGED_AT_ONCE else None]
        return [Row(key, end + place, None) for place, key in enumerate(keys, 1)], result, end

    return work


def _get_sequence(row: Row) -> int:
    return row.sequence


def _recall_result(done: EntryRow, operations: Sequence[Mapping[str, Any]], request_id: str) -> Any:
    """Return the result of a request that was done before."""
    fingerprint, results = done.value
    if fingerprint == _hash_operations(operations):
        return results
    return {"code": "CONFLICT", "detail": f"another request had the key {request_id!r}", "entry": None, "at": 0}


def _hash_operations(operations: Sequence[Mapping[str, Any]]) -> int:
    return crc32(json.dumps(operations, sort_keys=True).encode())


def _compute_expiry_ms(operation: Mapping[str, Any], now_ms: int) -> int | None:
    if "expires-at" in operation:
        return int(operation["expires-at"])
    return now_ms + int(operation["expires-in"] * 1000) if "expires-in" in operation else None


def read_result(row: Row | None, now_ms: int) -> list[dict[str, Any]]:
    """Return the result of the operation ``get`` for a row.

    Raises:
        LookupError: the entry has expired, so `work_of` has to remove it first.
    """
    entry = EntryRow.of(row)
    if entry is None or row is None:
        return [{"entry": None, "before": None, "version": 0}]
    if entry.expires_ms is not None and entry.expires_ms <= now_ms:
        raise LookupError(row)
    return [{"entry": entry.text, "before": entry.text, "version": row.sequence}]


def result_of(row: Row | None, now_ms: int) -> list[dict[str, Any]]:
    """Return the result of the operation ``get`` for a row that nobody removes if it has expired."""
    with suppress(LookupError):
        return read_result(row, now_ms)
    return read_result(None, now_ms)


def matching(rows: Sequence[Row], prefix: str, tag: str, now_ms: int) -> list[tuple[str, int]]:
    """Return keys and versions of the entries with a prefix and a tag, by key."""
    found = []
    for row in sorted(rows, key=lambda row: row.key):
        entry = EntryRow.of(row)
        if entry is None or not row.key.startswith(prefix) or row.key.startswith(REQUEST_PREFIX):
            continue
        is_there = entry.expires_ms is None or entry.expires_ms > now_ms
        if is_there and (not tag or tag in entry.tags):
            found.append((row.key, row.sequence))
    return found


def shown(result: Any) -> Any:
    """Return a result with parsed entries: ``{"value", "expires", "tags"}``, and ``encoding`` for bytes."""
    if isinstance(result, list):
        return [
            {**outcome, "entry": show_entry(outcome["entry"]), "before": show_entry(outcome["before"])}
            for outcome in result
        ]
    return {**result, "entry": show_entry(result["entry"])}


def show_entry(text: str | None) -> dict[str, Any] | None:
    """Return a stored entry as callers receive it."""
    if text is None:
        return None
    fields = _parse(text)
    found = {"value": fields["value"], "expires": fields.get("expires"), "tags": fields.get("tags", [])}
    if encoding := fields.get("encoding"):
        found["encoding"] = encoding
    return found


def _require_entry(operation: Mapping[str, Any], entry: EntryRow | None) -> EntryRow:
    if entry is None:
        raise EntryRefusedError("NOT_FOUND", f"there is no entry {operation['key']!r}")
    return entry


def _choose_tags(operation: Mapping[str, Any], entry: EntryRow | None) -> tuple[str, ...]:
    if "tags" in operation:
        return tuple(sorted(set(operation["tags"])))
    return entry.tags if entry is not None else ()
