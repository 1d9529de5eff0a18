"""The documents of a session, and what has changed in them. This module does no I/O."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, MutableMapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from app_framework._internal.text.json_text import write
from app_framework.client.documents.access import METADATA, Document, DocumentWrite
from app_framework.client.documents.errors import DocumentTypeError, SessionError
from app_framework.client.documents.ids import new_id
from app_framework.client.documents.models import (
    collection_of,
    document_of,
    has_id,
    is_model,
    is_same,
    merged,
    object_of,
)

ID = "@id"
COLLECTION = "@collection"
VECTOR = "@change-vector"
LAST_MODIFIED = "@last-modified"


@dataclass(eq=False, slots=True)
class Tracked:
    """A document of a session."""

    id: str
    entity: Any  # the object that users change
    metadata: dict[str, Any]  # its metadata, of which users may change their own fields
    vector: str = ""  # the change vector that the session knows; empty for a new document
    stored: Mapping[str, Any] | None = None  # its fields in the database; None if the session created it
    before: Mapping[str, Any] = field(default_factory=dict)  # the fields of the object when it was loaded or saved
    metadata_before: Mapping[str, Any] = field(default_factory=dict)  # the metadata at the same time
    # The change vector that the document must still have when it is saved; None if users demand none.
    expected: str | None = None
    replaces_any: bool = False  # whether the session has deleted the document by its id, without loading it


class ProjectedDocument(dict[str, Any]):
    """Some fields of a document that a query found. The session does not save them.

    Attributes:
        metadata: the metadata of the document.
    """

    def __init__(self, document: Document) -> None:
        super().__init__({name: value for name, value in document.items() if name != METADATA})
        self.metadata = dict(document[METADATA])


@dataclass(frozen=True, slots=True)
class Pending:
    """A change that is being saved."""

    write: DocumentWrite  # the change
    tracked: Tracked | None = None  # its document; None for a deletion and a patch
    fields: Mapping[str, Any] = field(default_factory=dict)  # the new fields of the document
    now: Mapping[str, Any] = field(default_factory=dict)  # the fields of the object


class UnitOfWork:
    """The documents of a session by id. Each id has one object.

    Args:
        optimistic_concurrency: whether documents are written only if nobody has changed them since they were loaded.
    """

    def __init__(self, *, optimistic_concurrency: bool) -> None:
        self.optimistic_concurrency = optimistic_concurrency
        self._tracked: dict[str, Tracked] = {}
        self._by_object: dict[int, Tracked] = {}
        self._deleted: dict[str, str] = {}
        self._guards: dict[str, str] = {}
        self._conflicted: dict[str, str] = {}
        self._patches: list[DocumentWrite] = []

    def knows(self, id_: str) -> bool:
        """Return whether the session has loaded, created or deleted a document."""
        return id_ in self._tracked or id_ in self._deleted

    def find[T](self, id_: str, kind: type[T] | None) -> T | Any | None:
        """Return the object of a document that the session knows; None if it was deleted.

        Raises:
            SessionError: the session has it as an object of another class.
        """
        found = self._tracked.get(id_)
        if found is None:
            return None
        if kind is not None and not isinstance(found.entity, kind):
            raise SessionError(
                f"this session has document {id_!r} as {type(found.entity).__name__}; load it as "
                f"{kind.__name__} in another session"
            )
        return found.entity

    def track[T](self, document: Document, kind: type[T] | None) -> T | Any | None:
        """Return the object for a document that was read. A document that the session knows keeps its object."""
        fields = dict(document)
        metadata = dict(fields.pop(METADATA))
        id_ = str(metadata[ID])
        if self.knows(id_):
            return self.find(id_, kind)
        entity = object_of(fields, kind, id_)
        before = document_of(entity)
        stored = before if isinstance(entity, dict) else fields
        self._add(Tracked(id_, entity, metadata, str(metadata[VECTOR]), stored, before, dict(metadata)))
        return entity

    def note_conflict(self, id_: str, vector: str) -> None:
        """Remember the versions that a reader has seen, so that the next write may replace exactly these."""
        self._conflicted[id_] = vector

    def store(self, entity: object, id_: str | None, collection: str | None, expected: str | None) -> str:
        """Add an object, or the changed one of a document. Returns the id. See `Session.store`."""
        known = self._by_object.get(id(entity))
        if known is not None and id_ in (None, known.id):
            known.expected = known.expected if expected is None else expected
            return known.id
        given: MutableMapping[str, Any] = {}
        if isinstance(entity, Mapping):
            given = dict(entity.get(METADATA) or {})
        elif has_id(type(entity)) and id_ is None:
            id_ = getattr(entity, "id", None)
        id_ = id_ or given.get(ID)
        name = collection or given.get(COLLECTION) or (collection_of(type(entity)) if is_model(type(entity)) else "")
        if not id_ and not name:
            raise SessionError('a new dictionary needs an id or a collection: session.store(user, collection="Users")')
        id_ = str(id_ or new_id(name))
        document_of(entity)  # an object that cannot be stored is refused here, and not when everything is saved
        replaces_any = self._deleted.get(id_) == ""
        vector = self._deleted.pop(id_, "") or self._conflicted.pop(id_, "")
        self._guards.pop(id_, None)
        if (replaced := self._tracked.pop(id_, None)) is not None:
            del self._by_object[id(replaced.entity)]
            vector = replaced.vector
            replaces_any = replaced.replaces_any
        if not vector and given.get(ID) == id_:  # it was read elsewhere, such as from a subscription
            vector = str(given.get(VECTOR) or "")
        metadata = {name: value for name, value in given.items() if not name.startswith("@")}
        if name:
            metadata[COLLECTION] = name
        self._add(Tracked(id_, entity, metadata, vector, expected=expected, replaces_any=replaces_any))
        if has_id(type(entity)):
            _set_id(entity, id_)
        return id_

    def _add(self, tracked: Tracked) -> None:
        self._tracked[tracked.id] = tracked
        self._by_object[id(tracked.entity)] = tracked  # `tracked` keeps the object, so its number is not used again

    def delete(self, target: object, expected: str | None) -> None:
        """Delete a document, which is named by its id or its object."""
        known = self._tracked.get(target) if isinstance(target, str) else self.of(target)
        if known is not None and (tracked := self._tracked.pop(known.id, None)) is not None:
            del self._by_object[id(tracked.entity)]
        if known is None or known.vector or isinstance(target, str):
            id_ = known.id if known else str(target)
            self._deleted[id_] = known.vector if known else ""
            self._patches = [patch for patch in self._patches if patch.id != id_]
            if expected is not None:
                self._guards[id_] = expected

    def patch(self, id_: str, fields: Mapping[str, Any], expected: str | None) -> None:
        """Change some fields of a document that the session has not loaded."""
        if self.knows(id_):
            raise SessionError(f"this session has document {id_!r}; change its object instead of sending a patch")
        self._patches.append(DocumentWrite(id_, write(document_of(fields)), expected, is_patch=True))

    def of(self, entity: object) -> Tracked:
        """Return the document of an object.

        Raises:
            SessionError: the session has no such object.
        """
        found = self._by_object.get(id(entity))
        if found is None and isinstance(entity, ProjectedDocument):
            return Tracked(str(entity.metadata[ID]), entity, entity.metadata, str(entity.metadata[VECTOR]))
        if found is None:
            raise SessionError(f"this session has not loaded or stored this {type(entity).__name__}")
        return found

    def changes(self) -> list[Pending]:
        """Return everything that has changed, in the order in which it was loaded or stored."""
        return [*self._changed_documents(), *self._other_changes()]

    def _changed_documents(self) -> Iterator[Pending]:
        for tracked in self._tracked.values():
            now = document_of(tracked.entity)
            if tracked.stored is not None and is_same(
                [now, tracked.metadata], [tracked.before, tracked.metadata_before]
            ):
                continue
            fields = dict(now if tracked.stored is None else merged(tracked.stored, tracked.before, now))
            fields.pop(METADATA, None)
            own = {name: value for name, value in tracked.metadata.items() if name not in (ID, VECTOR, LAST_MODIFIED)}
            try:
                text = write({**fields, METADATA: own} if own else fields)
            except (TypeError, ValueError) as error:
                raise DocumentTypeError(f"document {tracked.id!r} cannot be stored: {error}") from None
            expected = tracked.expected if tracked.replaces_any else self._expected(tracked.vector, tracked.expected)
            yield Pending(DocumentWrite(tracked.id, text, expected), tracked, fields, now)

    def _expected(self, vector: str, demanded: str | None) -> str | None:
        """Return the change vector with which a document is written."""
        return vector if demanded is None and self.optimistic_concurrency else demanded

    def _other_changes(self) -> Iterator[Pending]:
        for id_, vector in self._deleted.items():
            # Without a known vector, the document is deleted whatever it is.
            yield Pending(DocumentWrite(id_, None, self._expected(vector, self._guards.get(id_)) or None))
        yield from map(Pending, self._patches)

    def saved(self, changes: Sequence[Pending], vectors: Sequence[str]) -> None:
        """Take over the state after everything was written."""
        for change, vector in zip(changes, vectors, strict=True):
            tracked = change.tracked
            if tracked is None:
                self._deleted.pop(change.write.id, None)
                self._guards.pop(change.write.id, None)
                continue
            tracked.metadata |= {ID: tracked.id, VECTOR: vector}
            tracked.stored, tracked.before = change.fields, change.now
            tracked.metadata_before = dict(tracked.metadata)
            tracked.vector = vector
            tracked.expected = None
            tracked.replaces_any = False

        self._patches = [patch for patch in self._patches if not any(change.write is patch for change in changes)]

    def clear(self) -> None:
        """Forget all documents and changes."""
        for collection in (
            self._tracked,
            self._by_object,
            self._deleted,
            self._guards,
            self._conflicted,
            self._patches,
        ):
            collection.clear()


def _set_id(entity: object, id_: str) -> None:
    """Set the id of an object, unless its class does not allow changes."""
    if getattr(entity, "id", None) != id_:
        try:
            entity.id = id_  # type: ignore[attr-defined]
        except AttributeError, ValueError:  # a frozen dataclass, or a frozen pydantic model
            return
