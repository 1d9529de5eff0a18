"""Errors that users of document databases meet, in a client and inside a node."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from app_framework.client.errors import UnreachableError
from app_framework.errors import ServiceUnavailableError, UserError


@dataclass(frozen=True, slots=True)
class ConflictingVersion:
    """One version of a document that was changed on several nodes at the same time.

    Args:
        change_vector: the changes that the version builds on.
        last_modified: the time of the change in ISO 8601.
        node: the node that made the change; None if it is not known any more.
        document: the content; None if the document was deleted there.
    """

    change_vector: str
    last_modified: str
    node: str | None
    document: Mapping[str, Any] | None

    @classmethod
    def of(cls, entry: Mapping[str, Any]) -> ConflictingVersion:
        """Return the version of an entry of `GET /databases/{db}/conflicts`."""
        return cls(
            str(entry.get("changeVector", "")),
            str(entry.get("lastModified", "")),
            entry.get("node"),
            entry.get("document"),
        )

    def as_json(self) -> dict[str, Any]:
        """Return the entry of `GET /databases/{db}/conflicts`."""
        return {
            "changeVector": self.change_vector,
            "lastModified": self.last_modified,
            "node": self.node,
            "document": self.document,
        }


class DocumentExistsError(UserError):
    """Raised when a document to be created exists already.

    Attributes:
        id: the id of the document.
    """

    code = "ALREADY_EXISTS"

    def __init__(self, id_: str) -> None:
        self.id = id_
        super().__init__(id_)

    @property
    def document(self) -> Mapping[str, str]:
        """The id, as a problem contains it."""
        return {"id": self.id}

    def __str__(self) -> str:
        return f"document {self.id!r} exists already; write it with PUT to replace it"


class ConcurrencyError(UserError):
    """Raised when a document was changed since the caller read it. Nothing was written.

    Attributes:
        id: the id of the document.
        expected: the change vector that the caller gave; empty if the document was expected not to exist.
        found: the present change vector; empty if the document does not exist.
    """

    code = "CONCURRENCY"

    def __init__(self, id_: str, expected: str, found: str) -> None:
        self.id = id_
        self.expected = expected
        self.found = found
        super().__init__(id_, expected, found)

    @property
    def document(self) -> Mapping[str, str]:
        """The id and both change vectors, as a problem contains them."""
        return {"id": self.id, "expected": self.expected, "found": self.found}

    def __str__(self) -> str:
        if not self.expected:
            return f"document {self.id!r} exists already, at {self.found}; load it before you change or replace it"
        now = f"it is at {self.found} now" if self.found else "it no longer exists"
        return f"document {self.id!r} was changed since it was read at {self.expected}: {now}"


class DocumentConflictError(UserError):
    """Raised when a document has several versions and its collection no strategy that chooses between them.

    Attributes:
        id: the id of the document.
        versions: all versions.
        reason: why the strategy of the collection did not choose; empty if there is none.
        change_vector: a change vector that covers all versions.
    """

    code = "CONFLICT"

    def __init__(
        self, id_: str, versions: Sequence[ConflictingVersion], reason: str = "", change_vector: str = ""
    ) -> None:
        self.id = id_
        self.versions = tuple(versions)
        self.reason = reason
        self.change_vector = change_vector
        super().__init__(id_, self.versions, reason, change_vector)

    def __str__(self) -> str:
        suffix = f" ({self.reason})" if self.reason else ""
        return (
            f"document {self.id!r} was changed on several nodes at the same time and has {len(self.versions)} versions"
            f"{suffix}; write the right content with PUT to resolve the conflict"
        )


class ReplicationTimeoutError(ServiceUnavailableError):
    """Raised when too few replicas have confirmed a change in time. The change itself is stored and stays.

    Attributes:
        database: the name of the database.
        wanted: the number of further replicas that should have it.
        confirmed: the number of those that do.
        timeout_s: how long the database waited.
        vectors: the change vectors of the stored documents.
        copies: the number of nodes that the database is on; None if the node does not say it.
    """

    code = "TIMEOUT"
    retryable = False

    def __init__(
        self,
        database: str,
        wanted: int,
        confirmed: int,
        timeout_s: float,
        vectors: Sequence[str] = (),
        copies: int | None = None,
    ) -> None:
        self.database = database
        self.wanted = wanted
        self.confirmed = confirmed
        self.timeout_s = timeout_s
        self.vectors = tuple(vectors)
        self.copies = copies
        super().__init__(database, wanted, confirmed, timeout_s, self.vectors, copies)

    @property
    def replicas(self) -> Mapping[str, object]:
        """The attributes, as a problem contains them."""
        return {
            "database": self.database,
            "wanted": self.wanted,
            "confirmed": self.confirmed,
            "timeout": self.timeout_s,
            "vectors": list(self.vectors),
            "copies": self.copies,
        }

    def __str__(self) -> str:
        if self.copies is not None and self.copies <= self.wanted:
            return (
                f"the change is stored on this node, but {self.wanted} further copies cannot confirm it: database "
                f"{self.database!r} is on {self.copies} {'node' if self.copies == 1 else 'nodes'} only"
            )
        return (
            f"the change is stored on this node, but only {self.confirmed} of {self.wanted} further copies of database "
            f"{self.database!r} confirmed it within {self.timeout_s:g} s; it reaches the others when they are back"
        )


class DocumentTypeError(UserError):
    """Raised when an object cannot be stored as a document, or when a document does not fit a class."""


class SessionError(UserError):
    """Raised when a session or a store is used in a way that it cannot serve. The message says how to use it."""


class AllNodesDownError(UnreachableError):
    """Raised when no node of a database responds.

    Attributes:
        database: the name of the database.
        tried: the URL of each node with the reason of its failure.
    """

    def __init__(self, database: str, tried: Sequence[tuple[str, str]]) -> None:
        super().__init__(tried)
        self.database = database
        self.args = (database, self.tried)

    def __str__(self) -> str:
        reasons = "; ".join(f"{url}: {reason}" for url, reason in self.tried)
        return f"no node of database {self.database!r} answers: {reasons}"
