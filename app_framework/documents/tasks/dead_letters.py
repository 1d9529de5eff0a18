"""Documents that the receiver of a task has refused. They stay in a list until they are sent again, or removed.

This module does no I/O. Every change returns a new list, which is written by compare-and-set.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import asdict, dataclass, field, replace

from app_framework._internal.text.json_text import parse, write

PREFIX = "documents.undelivered"
"""The prefix of the keys of all lists. The id of the database and the name of the task follow."""
DOCUMENTS_MAX = 500
"""The length of a list. A task with a full list waits, so nothing is lost."""


@dataclass(frozen=True, slots=True)
class RefusedDocument:
    """A document that was refused."""

    reason: str  # the response of the receiver
    time: str  # the time of the last attempt in ISO 8601
    again: bool = False  # whether it is to be sent again


@dataclass(frozen=True, slots=True)
class Undelivered:
    """The refused documents of a task by id, in the order in which they were refused."""

    documents: Mapping[str, RefusedDocument] = field(default_factory=dict)
    revision: int = 0  # the revision of the list in the consensus store; 0 if there is none

    @property
    def is_full(self) -> bool:
        """Whether no further document can be refused."""
        return len(self.documents) >= DOCUMENTS_MAX

    @property
    def again(self) -> tuple[str, ...]:
        """The ids of the documents that are to be sent again."""
        return tuple(id_ for id_, refusal in self.documents.items() if refusal.again)

    def add(self, id_: str, refusal: RefusedDocument) -> Undelivered:
        """Return the list with a document."""
        return replace(self, documents={**self.documents, id_: refusal})

    def remove(self, ids: Collection[str]) -> Undelivered:
        """Return the list without some documents."""
        return replace(self, documents={id_: refused for id_, refused in self.documents.items() if id_ not in ids})

    def send_again(self, ids: Collection[str]) -> Undelivered:
        """Return the list with a request to send some documents again; all without any id."""
        return replace(
            self,
            documents={
                id_: replace(refused, again=True) if not ids or id_ in ids else refused
                for id_, refused in self.documents.items()
            },
        )

    def as_answer(self) -> list[dict[str, object]]:
        """Return the list as clients receive it."""
        return [{"id": id_, **asdict(refusal)} for id_, refusal in self.documents.items()]

    def to_bytes(self) -> bytes:
        """Return the value for the consensus store."""
        return write({id_: asdict(refusal) for id_, refusal in self.documents.items()}).encode()

    @classmethod
    def from_bytes(cls, value: bytes, revision: int) -> Undelivered:
        """Return the list of a value in the consensus store."""
        return cls({id_: RefusedDocument(**refusal) for id_, refusal in parse(value).items()}, revision)
