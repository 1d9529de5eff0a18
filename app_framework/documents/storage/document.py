"""Documents as users see them: a JSON object with `@metadata`.

>>> change = change_of("users/1", '{"Name": "Ada", "@metadata": {"team": "engines"}}')
>>> change.body, change.collection, change.metadata
('{"Name":"Ada"}', 'Users', '{"team":"engines"}')
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from app_framework._internal.text.json_text import NESTING_MAX, is_too_deep, parse, quoted, without_escapes, write
from app_framework.documents.errors import DocumentTooLargeError, InvalidDocumentError
from app_framework.documents.model.change_vector import ChangeVector
from app_framework.documents.model.versions import Version
from app_framework.documents.storage.database_file import Change

ID_BYTES_MAX = 512
METADATA = "@metadata"
OWN_METADATA = ("@id", "@collection", "@change-vector", "@last-modified", "@attachments")
"""The fields of `@metadata` that the database sets. In a written document only `@collection` has a meaning."""

NO_COLLECTION = "@empty"


def change_of(
    id_: str,
    text: str | bytes,
    *,
    size_max: int = 32 << 20,
    expected: ChangeVector | None = None,
    is_new: bool = False,
    is_patch: bool = False,
) -> Change:
    """Return the change that writes a document.

    Args:
        id_: the id of the document.
        text: its JSON object. The fields of `@metadata` that do not begin with ``@`` are preserved.
        size_max: the largest number of bytes.
        expected: see `Change`.
        is_new: see `Change`.
        is_patch: see `Change`.

    Raises:
        InvalidDocumentError: the id or the text is not valid.
        DocumentTooLargeError: the document is too large.
    """
    check_id(id_)
    try:
        data = text.encode() if isinstance(text, str) else bytes(text)
        if len(data) > size_max:
            raise DocumentTooLargeError(id_, len(data), size_max)
        body = without_escapes(data.decode())
        value = parse(body)
    except ValueError as error:  # also bytes that are not UTF-8
        raise InvalidDocumentError(f"document {id_!r} is not JSON: {error}") from None
    if not isinstance(value, dict):
        raise InvalidDocumentError(f'document {id_!r} is not a JSON object, such as {{"Name": "Ada"}}')
    if METADATA in value:
        return change_of_object(id_, value, size_max=size_max, expected=expected, is_new=is_new, is_patch=is_patch)
    if body.count("{") + body.count("[") > NESTING_MAX and is_too_deep(value):
        raise InvalidDocumentError(f"document {id_!r} cannot be stored: it is nested more than {NESTING_MAX} deep")
    collection = "" if is_patch else collection_for(id_)
    return Change(id_, body.strip(), collection, "", expected, is_new, is_patch, patched_size_max=size_max)


def change_of_object(
    id_: str,
    value: dict[str, Any],
    *,
    size_max: int = 32 << 20,
    expected: ChangeVector | None = None,
    is_new: bool = False,
    is_patch: bool = False,
) -> Change:
    """Return the change that writes a document, given as the result of `parse`. See `change_of`.

    Raises:
        InvalidDocumentError: the id or the metadata is not valid.
        DocumentTooLargeError: the document is too large.
    """
    metadata = value.get(METADATA, {})
    if not isinstance(metadata, dict):
        raise InvalidDocumentError(f"{METADATA} of document {check_id(id_)!r} is not a JSON object")
    collection, own = _split_metadata(check_id(id_), metadata)
    try:
        body = write(
            {name: field_value for name, field_value in value.items() if name != METADATA}
            if METADATA in value
            else value
        )
    except ValueError as error:  # it is nested too deep
        raise InvalidDocumentError(f"document {id_!r} cannot be stored: {error}") from None
    if len(body) > size_max // 4 and len(body.encode()) > size_max:
        raise DocumentTooLargeError(id_, len(body.encode()), size_max)
    collection = collection or ("" if is_patch else collection_for(id_))
    return Change(id_, body, collection, own, expected, is_new, is_patch, patched_size_max=size_max)


def check_id(id_: str) -> str:
    """Return a valid id unchanged.

    Raises:
        InvalidDocumentError: the id is empty, too long, or has control characters.
    """
    if not id_ or len(id_) > ID_BYTES_MAX or len(id_.encode(errors="replace")) > ID_BYTES_MAX:
        raise InvalidDocumentError(f"the id of a document has 1 to {ID_BYTES_MAX} bytes, such as users/1")
    if not id_.isprintable() or id_ != id_.strip():
        raise InvalidDocumentError(f"the id {id_!r} has control characters, or spaces at its ends")
    return id_


def collection_for(id_: str) -> str:
    """Return the collection of a document that names none.

    >>> collection_for("users/1"), collection_for("config")
    ('Users', '@empty')
    """
    prefix, slash, _ = id_.partition("/")
    return prefix[:1].upper() + prefix[1:] if slash and prefix else NO_COLLECTION


def document_text(id_: str, version: Version) -> str:
    """Return a document with its `@metadata` as JSON text. Its numbers keep all their digits."""
    assert version.body is not None, "a deleted document has no text"
    metadata = metadata_text(id_, version.collection, str(version.vector), version.modified_ms, version.metadata)
    return with_metadata(version.body, metadata)


def metadata_text(id_: str, collection: str, vector: str, modified_ms: int, own: str) -> str:
    """Return `@metadata` as JSON text.

    Args:
        id_: the id of the document.
        collection: its collection.
        vector: its change vector.
        modified_ms: the time of its last change.
        own: the user's own metadata as a JSON object; empty without any.
    """
    text = (
        f'{{"@id":{quoted(id_)},"@collection":{quoted(collection)},"@change-vector":"{vector}",'
        f'"@last-modified":"{time_text(modified_ms)}"'
    )
    return f"{text},{own[1:]}" if own else f"{text}}}"


def with_metadata(body: str, metadata: str) -> str:
    """Return the text of a JSON object with `@metadata` as its last field."""
    body = body.rstrip()
    separator = "" if _EMPTY.match(body) else ","
    return f'{body[:-1]}{separator}"{METADATA}":{metadata}}}'


_EMPTY = re.compile(r"\{\s*\}")


def time_text(time_ms: int) -> str:
    """Return a time in ISO 8601 with milliseconds.

    >>> time_text(1_700_000_000_123)
    '2023-11-14T22:13:20.123Z'
    """
    return datetime.fromtimestamp(time_ms / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _split_metadata(id_: str, metadata: Mapping[str, Any]) -> tuple[str, str]:
    """Return the collection and the user's own metadata as JSON text."""
    collection = metadata.get("@collection", "")
    if not isinstance(collection, str) or len(collection) > ID_BYTES_MAX or not (collection or "x").isprintable():
        raise InvalidDocumentError(f"@collection of document {id_!r} is not a name")
    unknown = [name for name in metadata if name.startswith("@") and name not in OWN_METADATA]
    if unknown:
        raise InvalidDocumentError(
            f"{unknown[0]!r} in {METADATA} of document {id_!r} is not known; names of your own do not begin with @"
        )
    own = {name: value for name, value in metadata.items() if not name.startswith("@")}
    return collection, write(own) if own else ""
