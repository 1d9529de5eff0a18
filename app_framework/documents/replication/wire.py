"""Pages of changes as lines of JSON, for the messages between replicas.

The first line has the positions, each further line one document or revision, and the last line their number. So a page
that was cut off is recognised. A page for a replica continues with its receipts, in the same form.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any

from app_framework.documents.model.change_vector import ChangeVector
from app_framework.documents.model.restarts import Restarts
from app_framework.documents.model.versions import Version
from app_framework.documents.storage.database_file import ChangedDocument, Item, Page, Pull, Revision
from app_framework.documents.storage.receipts import Receipt
from app_framework.errors import FrameworkError

CHUNK_BYTES = 256 << 10
RESTARTS = "@restarts"
"""The key of the restarts among the cursors of a request."""
RECEIPTS = "receipts"
"""The word in the first line of a page that announces receipts. Readers that do not know it stop before them."""
_encode = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode  # `json.dumps` makes a new one each time


class BrokenPageError(FrameworkError):
    """Raised when a page of changes is not complete."""


def pull_bytes(pull: Pull) -> bytes:
    """Return a request for changes as bytes."""
    restarts = {} if pull.restarts is None else {RESTARTS: str(pull.restarts)}
    return _line([pull.node, pull.log, {**pull.cursors, **restarts}, str(pull.seen)])


def read_pull(data: bytes) -> Pull:
    """Return the request that another node sent."""
    node, log, cursors, seen = json.loads(data)
    restarts = Restarts.parse(cursors.pop(RESTARTS)) if RESTARTS in cursors else None
    return Pull(node, log, cursors, ChangeVector.parse(seen), restarts)


def page_chunks(page: Page) -> Iterator[bytes]:
    """Yield a page as bytes. A chunk ends after `CHUNK_BYTES`, but never within a line."""
    beginning: list[object] = [page.log, page.end, str(page.seen)]
    lines = _encode_section(map(_encode_item, page.items))
    if page.restarts is not None:
        beginning.append(str(page.restarts))
        if page.receipts is not None:
            beginning.append(RECEIPTS)
            lines = chain(lines, _encode_section(["w", *receipt.as_row()] for receipt in page.receipts))
    chunk = bytearray(_line(beginning))
    for line in lines:
        if len(chunk) >= CHUNK_BYTES:
            yield bytes(chunk)
            chunk.clear()
        chunk += line
    yield bytes(chunk)


def _encode_section(entries: Iterable[list[Any]]) -> Iterator[bytes]:
    count = 0
    for entry in entries:
        count += 1
        yield _line(entry)
    yield _line(["end", count])


def read_page(lines: Iterable[bytes]) -> Page:
    """Return the page of some lines. Its items are read from the lines one by one.

    Raises:
        BrokenPageError: the end is missing. The iterator of the items raises it, too.
    """
    remaining = iter(lines)
    try:
        log, end, seen, *more = json.loads(next(remaining))
    except StopIteration, ValueError:
        raise BrokenPageError("a page of changes has no beginning") from None
    items = map(_decode_item, _decode_section(remaining))
    restarts = Restarts.parse(more[0]) if more else None
    receipts = (Receipt.from_row(entry[1:]) for entry in _decode_section(remaining)) if RECEIPTS in more[1:] else None
    return Page(log, end, ChangeVector.parse(seen), items, restarts, receipts)


def _decode_section(lines: Iterator[bytes]) -> Iterator[list[Any]]:
    count = 0
    for line in lines:
        entry = json.loads(line.decode())  # bytes would be searched for their encoding
        if entry[0] == "end":
            if entry[1] != count:
                break
            return
        count += 1
        yield entry
    raise BrokenPageError(f"a page of changes ends after {count:,} items")


def _decode_item(entry: list[Any]) -> Item:
    kind, *parts = entry
    if kind == "d":
        return ChangedDocument(parts[0], tuple(_decode_version(encoded) for encoded in parts[1]))
    return Revision(parts[0], _decode_version(parts[1]), ChangeVector.parse(parts[2]), parts[3])


def _encode_item(item: Item) -> list[Any]:
    if isinstance(item, Revision):
        return ["r", item.key, _encode_version(item.version), str(item.origin), item.reason]
    return ["d", item.key, [_encode_version(version) for version in item.versions]]


def _encode_version(version: Version) -> list[Any]:
    return [str(version.vector), version.modified_ms, version.collection, version.body, version.metadata]


def _decode_version(parts: list[Any]) -> Version:
    vector, modified_ms, collection, body, metadata = parts
    return Version(ChangeVector.parse(vector), body, modified_ms, collection, metadata)


def _line(value: object) -> bytes:
    return _encode(value).encode() + b"\n"
