"""Record of a subscription in the consensus store: its query, its worker, and the documents that were processed.

Every node of the database can continue a subscription, so its progress must not depend on the order in which one node
received the documents. For each range of ids, the progress has a change vector: every change in it is processed.

>>> progress = ReadDocuments.begin()
>>> progress = progress.after("users/5", ChangeVector.parse("A:7"))  # the first batch ended there, when A was at 7
>>> [progress.covers(id_, ChangeVector.parse("A:3")) for id_ in ("users/1", "users/9")]
[True, False]
>>> progress.after(None, ChangeVector.parse("A:9")).spans
(IdRange(last=None, known=<ChangeVector A:9>),)

This module does no I/O. Every change returns a new record, which is written by compare-and-set.
"""

from __future__ import annotations

import base64
import binascii
import functools
import itertools
import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from decimal import Decimal
from typing import Any, Self

from app_framework._internal.text.json_text import parse, write
from app_framework.documents.errors import SubscriptionBatchError
from app_framework.documents.model.change_vector import EMPTY, ChangeVector, InvalidVectorError

FORMAT = 1
PREFIX = "documents.subscriptions"
"""The prefix of the keys of all records. The id of the database and the name of the subscription follow."""

SPANS_MAX = 32
"""The number of ranges of ids that a progress has. Beyond it, some documents are delivered twice."""
TOKEN_CHARS_MAX = 200_000


@dataclass(frozen=True, slots=True)
class IdRange:
    """A range of ids, which begins after the range before it."""

    last: str | None  # the last id of the range; None for all that follow
    known: ChangeVector  # every change that is processed in this range


@dataclass(frozen=True, slots=True)
class ReadDocuments:
    """The documents of a subscription that were processed.

    Args:
        spans: ranges of ids in their order. The last one has no end.
        start: the id after which the search for the newest changes goes on; empty for the first id.
    """

    spans: tuple[IdRange, ...]
    start: str = ""

    @classmethod
    def begin(cls, known: ChangeVector = EMPTY) -> ReadDocuments:
        """Return the progress of a new subscription, to which the changes in a vector do not belong."""
        return cls((IdRange(None, known),))

    @property
    def known(self) -> ChangeVector:
        """Every change that is processed, whatever the id of its document is."""
        return functools.reduce(ChangeVector.common, (span.known for span in self.spans))

    @property
    def horizon(self) -> ChangeVector:
        """Every change that is processed in at least one range."""
        return EMPTY.merge(*(span.known for span in self.spans))

    def covers(self, id_: str, vector: ChangeVector) -> bool:
        """Return whether a version of a document is processed."""
        span = next(candidate for candidate in self.spans if candidate.last is None or id_ <= candidate.last)
        return span.known.covers(vector)

    def after(self, last: str | None, known: ChangeVector, *, first: str = "") -> ReadDocuments:
        """Return the progress after some changes of the documents in a range of ids were processed.

        Args:
            last: the last id of the range; None for all that follow.
            known: the changes.
            first: the id before the range; empty for a range from the beginning.
        """
        spans = []
        for span in _split(_split(self.spans, first), last):
            has_begun = span.last is None or span.last > first
            has_ended = last is not None and (span.last is None or span.last > last)
            is_processed = has_begun and not has_ended
            spans.append(IdRange(span.last, span.known.merge(known)) if is_processed else span)
        return replace(self, spans=tuple(_joined(spans)))

    def after_sweep(self, last: str | None, known: ChangeVector) -> ReadDocuments:
        """Return the progress after the documents from `start` on were processed, as a node had them at one moment.

        Args:
            last: the last id, which is not above `start` if the sweep has wrapped around; None for all documents.
            known: every change that the node knew at this moment.
        """
        if last is None:
            return replace(self.after(None, known), start="")
        if last > self.start:
            return replace(self.after(last, known, first=self.start), start=last)
        return replace(self.after(None, known, first=self.start).after(last, known), start=last)

    def list_ranges(self) -> list[tuple[str, IdRange]]:
        """Return the ranges from `start` on and then those before it, each with the id that precedes it."""
        spans = _split(self.spans, self.start)
        ranges = list(zip(["", *(span.last or "" for span in spans)], spans, strict=False))
        return sorted(ranges, key=lambda found: found[0] < self.start)

    def map_known(self, change: Callable[[ChangeVector], ChangeVector]) -> ReadDocuments:
        """Return the progress with another vector in each range."""
        return replace(self, spans=tuple(IdRange(span.last, change(span.known)) for span in self.spans))

    def as_json(self) -> list[list[str | None]]:
        """Return the progress for a record or a token.

        An empty range marks `start`. This form is stored, and nodes refuse a further field.
        """
        document: list[list[str | None]] = []
        for span in _split(self.spans, self.start):
            document.append([span.last, str(span.known)])
            if span.last == self.start:
                document.append([span.last, str(span.known)])
        return document

    @classmethod
    def of(cls, document: Iterable[Iterable[str | None]]) -> ReadDocuments:
        """Return the progress that `as_json` has returned."""
        spans = [IdRange(last, ChangeVector.parse(known or "")) for last, known in document]
        starts = (span.last for span, following in itertools.pairwise(spans) if span == following)
        return cls(tuple(_joined(spans)), next(starts, None) or "")


def _split(spans: Sequence[IdRange], last: str | None) -> Sequence[IdRange]:
    """Return the same progress with a range that ends at an id, if there is an id."""
    if not last:
        return spans
    place = next(number for number, span in enumerate(spans) if span.last is None or span.last >= last)
    if spans[place].last == last:
        return spans
    return [*spans[:place], IdRange(last, spans[place].known), *spans[place:]]


def _joined(spans: Iterable[IdRange]) -> list[IdRange]:
    """Join neighbours with the same vector, and then others until there are at most `SPANS_MAX`."""
    joined: list[IdRange] = []
    for span in spans:
        if joined and joined[-1].known == span.known:
            joined.pop()
        joined.append(span)
    while len(joined) > SPANS_MAX:
        first, second = joined[:2]
        joined[:2] = [IdRange(second.last, first.known.common(second.known))]
    return joined


class ProgressRecord:
    """Base class of records with the documents that were processed. Their other fields have a form in JSON."""

    __slots__ = ()

    def to_bytes(self) -> bytes:
        """Return the value for the consensus store."""
        stored = {attr.name: getattr(self, attr.name) for attr in fields(self) if attr.name != "revision"}  # type: ignore[arg-type]
        return write({"format": FORMAT, **stored, "progress": stored["progress"].as_json()}).encode()

    @classmethod
    def from_bytes(cls, value: bytes, revision: int) -> Self:
        """Return the record of a value in the consensus store."""
        stored = parse(value)
        del stored["format"]
        return cls(**stored | {"progress": ReadDocuments.of(stored["progress"]), "revision": revision})


@dataclass(frozen=True, slots=True)
class SubscriptionState(ProgressRecord):
    """A subscription of a database.

    Args:
        name: its name.
        query: the documents that belong to it: ``collection``, ``where`` and ``any`` as in queries.
        silence_ms: the time without a request after which a worker is replaced by a waiting one.
        progress: the processed documents.
        batches: the number of acknowledged batches.
        documents: the number of documents in them.
        acknowledged: the time of the last acknowledgement in ISO 8601; empty before it.
        worker: the worker that receives the batches; empty without one.
        asked: set by a waiting worker, and removed with the next request of the present one. If it stays, the present
            worker is gone.
        revision: the revision of the record in the consensus store.
    """

    name: str
    query: Mapping[str, Any]
    silence_ms: int
    progress: ReadDocuments = field(default_factory=ReadDocuments.begin)
    batches: int = 0
    documents: int = 0
    acknowledged: str = ""
    worker: str = ""
    asked: str = ""
    revision: int = 0

    @property
    def silence_s(self) -> float:
        """The time without a request after which a worker is replaced by a waiting one."""
        return self.silence_ms / 1000

    def token(self, progress: ReadDocuments, documents: int) -> str:
        """Return the text with which a worker acknowledges its next batch."""
        content = [self.batches, documents, progress.as_json()]
        return base64.urlsafe_b64encode(json.dumps(content, separators=(",", ":")).encode()).decode().rstrip("=")

    def acknowledge(self, token: str, now: str) -> SubscriptionState:
        """Return the record after a batch was processed. A token that is sent twice counts once.

        Raises:
            SubscriptionBatchError: the batch is not the last one that was delivered.
        """
        try:
            if len(token) > TOKEN_CHARS_MAX:
                raise ValueError
            batches, documents, spans = json.loads(base64.urlsafe_b64decode(token + "=" * (-len(token) % 4)))
            progress = ReadDocuments.of(spans)
            if progress.spans[-1].last is not None or int(documents) < 0:
                raise ValueError
        except ValueError, TypeError, IndexError, binascii.Error, InvalidVectorError:
            raise SubscriptionBatchError(self.name, "it is not the `batch` of an answer") from None
        if batches == self.batches - 1:
            return self
        if batches != self.batches:
            raise SubscriptionBatchError(self.name, "others were delivered since")
        return replace(
            self,
            progress=progress,
            batches=self.batches + 1,
            documents=self.documents + documents,
            acknowledged=now,
        )

    def as_answer(self) -> dict[str, Any]:
        """Return the subscription as clients receive it."""
        return {
            "name": self.name,
            **self.query,
            "silence": Decimal(self.silence_ms) / 1000,
            "worker": self.worker or None,
            "batches": self.batches,
            "documents": self.documents,
            "lastAcknowledged": self.acknowledged or None,
        }
