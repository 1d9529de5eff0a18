"""Batches of changes as JSON: a list, or one line for each change.

An entry is a whole document as it is read, whose `@metadata` has the `@id`. Or it says what to do:

>>> batch = changes_of(b'[{"id": "users/1", "document": {"Name": "Ada"}}, {"id": "users/2", "delete": true}]')
>>> [(change.key, change.body) for change in batch]
[('users/1', '{"Name":"Ada"}'), ('users/2', None)]
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from app_framework._internal.text.json_text import parse, without_escapes
from app_framework.documents.errors import InvalidDocumentError
from app_framework.documents.model.change_vector import EMPTY, ChangeVector
from app_framework.documents.storage.database_file import Change
from app_framework.documents.storage.document import METADATA, change_of_object, check_id
from app_framework.errors import near_matches

ACTIONS = ("document", "patch", "delete")
FIELDS = ("id", *ACTIONS, "changeVector")


class InvalidEntryError(InvalidDocumentError):
    """Raised for a wrong entry of a batch. Nothing of the batch was written.

    Attributes:
        field: the place of the entry, such as ``[3].id``.
        near: the names that were probably meant.
    """

    def __init__(self, place: str, reason: str, near: tuple[str, ...] = ()) -> None:
        self.field = place
        self.near = near
        super().__init__(f"entry {place}: {reason}")


class TooManyChangesError(InvalidDocumentError):
    """Raised when a batch has more changes than one transaction may have."""

    code = "TOO_LARGE"

    def __init__(self, limit: int) -> None:
        self.limit = limit
        super().__init__(
            f"a batch is one transaction with at most {limit:,} changes (documents.limits.batch); send several batches"
        )


def changes_of(
    body: bytes, *, size_max: int = 32 << 20, changes_max: int = 10_000, first_line: int = 0
) -> list[Change]:
    """Return the changes of a batch.

    Args:
        body: a JSON list, or lines of JSON.
        size_max: the largest document.
        changes_max: the largest number of changes.
        first_line: the number of the first line, if the body is a part of longer lines of JSON.

    Raises:
        InvalidDocumentError: the body or an entry is not valid.
        DocumentTooLargeError: a document is too large.
        TooManyChangesError: there are too many changes.
    """
    changes: list[Change] = []
    for place, entry in _entries(body, first_line):
        if len(changes) >= changes_max:
            raise TooManyChangesError(changes_max)
        changes.append(_change(place, entry, size_max))
    return changes


def _entries(body: bytes, first_line: int) -> Iterator[tuple[str, Any]]:
    if not first_line and body.lstrip()[:1] == b"[":
        try:
            entries = parse(without_escapes(body.decode()))
        except ValueError as error:
            raise InvalidDocumentError(f"the batch is not JSON: {error}") from None
        for number, entry in enumerate(entries):
            yield f"[{number}]", entry
        return
    for number, line in enumerate(body.split(b"\n"), start=first_line or 1):
        if line.strip():
            try:
                yield f"line {number}", parse(without_escapes(line.decode()))
            except ValueError as error:
                raise InvalidEntryError(f"line {number}", f"it is not JSON: {error}") from None


def _change(place: str, entry: Any, size_max: int) -> Change:
    if not isinstance(entry, dict):
        raise InvalidEntryError(place, 'write an object, such as {"id": "users/1", "document": {"Name": "Ada"}}')
    metadata = entry.get(METADATA)
    if isinstance(metadata, Mapping):
        return change_of_object(_id(place, metadata.get("@id"), f"{METADATA}.@id"), entry, size_max=size_max)
    for name in entry:
        if name not in FIELDS:
            raise InvalidEntryError(
                f"{place}.{name}",
                f"there is no such field; an entry has id and one of {', '.join(ACTIONS)}, or is a document whose "
                f"{METADATA} has an @id",
                near_matches(name, FIELDS),
            )
    actions = [name for name in ACTIONS if name in entry]
    if len(actions) != 1:
        raise InvalidEntryError(place, f"write one of {', '.join(ACTIONS)}")
    (action,) = actions
    id_ = _id(place, entry.get("id"), "id")
    expected = _expected(place, entry)
    if action == "delete":
        if entry["delete"] is not True:
            raise InvalidEntryError(f"{place}.delete", "write true, or leave the entry out")
        return Change(check_id(id_), None, expected=expected)
    if not isinstance(entry[action], dict):
        raise InvalidEntryError(f"{place}.{action}", "it is not a JSON object")
    return change_of_object(id_, entry[action], size_max=size_max, expected=expected, is_patch=action == "patch")


def _id(place: str, id_: object, field: str) -> str:
    if not isinstance(id_, str):
        raise InvalidEntryError(f"{place}.{field}", "write the id of the document, such as users/1")
    return id_


def _expected(place: str, entry: Mapping[str, Any]) -> ChangeVector | None:
    vector = entry.get("changeVector")
    if vector is None:
        return None
    if not isinstance(vector, str):
        raise InvalidEntryError(f"{place}.changeVector", "it is not a text")
    return ChangeVector.parse(vector) if vector else EMPTY
