"""Webhooks: send the documents of a query to an address by POST, in batches of JSON.

An address that does not respond, or that refuses every request, keeps the task waiting. A single document that the
receiver refuses is quarantined, so that the others arrive.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from urllib.parse import unquote, urlsplit

from app_framework._internal.text.json_text import parse, quoted
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.errors import DocumentConflictError
from app_framework.documents.model.query import DocumentQuery
from app_framework.documents.search.results import in_query_thread
from app_framework.documents.storage.document import document_text, metadata_text, with_metadata
from app_framework.documents.tasks.dead_letters import RefusedDocument
from app_framework.documents.tasks.definition import HIDDEN, WebhookTarget
from app_framework.documents.tasks.errors import DeliveryError
from app_framework.documents.tasks.outgoing_http import HttpResponse, OutgoingHttp
from app_framework.documents.tasks.record import TaskRecord
from app_framework.documents.tasks.subscription_reader import DELETED, read_batch

CHARS_MAX = 4 << 20
"""The total size of documents at which a request is full. A request always has at least one document."""
READING_S = 2.0
KEY_CHARS_MIN = 10
_BUSY = frozenset({408, 425, 429, 502, 503, 504})
"""Status codes of a receiver that is unavailable or overloaded. They say nothing about the documents."""
_OF_THE_ADDRESS = frozenset({401, 402, 403, 404, 405, 407, 410, 421, 426, 451, 511})
"""Status codes that every request to the address would get, whatever its documents."""
REASON_CHARS_MAX = 200


@dataclass(frozen=True, slots=True)
class WebhookStep:
    """The result of one request."""

    record: TaskRecord  # the record after it
    is_last: bool  # whether there are no further documents
    refused: tuple[str, RefusedDocument] | None = None  # the document that is quarantined, and why


@dataclass(eq=False, repr=False)
class WebhookSender:
    """Sends documents to an address."""

    target: WebhookTarget  # the address
    query: DocumentQuery  # the documents
    http: OutgoingHttp  # sends the requests
    _failures: int = field(default=0, init=False)
    _singles: int = field(default=0, init=False)  # the number of documents that are sent alone, to find a refused one

    async def send(self, database: DocumentDatabase, record: TaskRecord, now: str) -> WebhookStep:
        """Send the next documents.

        Raises:
            DeliveryError: the receiver accepts no documents now.
        """
        size = 1 if self._singles else self.target.size
        await database.confirm_new_changes()
        batch = await in_query_thread(
            read_batch,
            database.file,
            self.query,
            record.progress,
            size=size,
            chars_max=CHARS_MAX,
            time_s=READING_S,
            wanted="deletions",
        )
        count = len(batch.documents)
        if not count:
            return WebhookStep(record.sent(batch.progress, 0, now), batch.is_last)
        response = await self._post(database.name, record.name, batch.documents)
        if not response.is_success:
            self._check(response)
            if count > 1:
                self._singles = count
                return WebhookStep(record, is_last=False)
        else:
            self._failures = 0
        self._singles = max(0, self._singles - count)
        if response.is_success:
            return WebhookStep(record.sent(batch.progress, count, now), batch.is_last)
        id_ = str(parse(batch.documents[0])["@metadata"]["@id"])
        return WebhookStep(record.sent(batch.progress, 0, now), batch.is_last, (id_, _build_refusal(response, now)))

    async def send_again(
        self, database: DocumentDatabase, record: TaskRecord, id_: str, now: str
    ) -> RefusedDocument | None:
        """Send the present version of a document that was quarantined. Return why it is refused; None if it is not.

        Raises:
            DeliveryError: the receiver accepts no documents now.
        """
        try:
            text = _read_document_text(database, id_)
        except DocumentConflictError as error:
            return RefusedDocument(str(error)[:REASON_CHARS_MAX], now)
        response = await self._post(database.name, record.name, [text])
        if response.is_success:
            return None
        if response.status in _BUSY | _OF_THE_ADDRESS:
            raise DeliveryError(f"{self.target.shown_url}: {response}")
        return _build_refusal(response, now)

    def _check(self, response: HttpResponse) -> None:
        """Decide whether the documents are the cause of an error response.

        Raises:
            DeliveryError: they are not, or the receiver gets another attempt.
        """
        is_endpoint_error = response.status in _BUSY | _OF_THE_ADDRESS or response.status < 400
        if not is_endpoint_error and response.status >= 500:
            self._failures += 1
            is_endpoint_error = self._failures < self.target.attempts
        if is_endpoint_error:
            raise DeliveryError(f"{self.target.shown_url}: {response}")

    async def _post(self, database: str, task: str, documents: Sequence[str]) -> HttpResponse:
        """Send documents. The same documents have the same key, by which a receiver recognises a retry."""
        content = (
            f'{{"database":{quoted(database)},"task":{quoted(task)},"documents":[{",".join(documents)}]}}'.encode()
        )
        headers = {
            **self.target.headers,
            "Content-Type": "application/json",
            "Idempotency-Key": hashlib.sha256(content).hexdigest()[:32],
        }
        url = self.target.urls[0]
        response = await self.http.send("POST", url, content=content, headers=headers)
        return response if response.is_success else HttpResponse(response.status, _hide_address(response.content, url))


def _hide_address(content: bytes, url: str) -> bytes:
    """Remove possible secrets from an error page. Such pages often repeat the address, and readers see them."""
    parts = urlsplit(url)
    pieces = [*parts.path.split("/"), *(parameter.split("=", 1)[-1] for parameter in parts.query.split("&"))]
    for piece in sorted({*pieces, *map(unquote, pieces)} - {""}, key=len, reverse=True):
        # A short piece may be an ordinary word, so it counts only within an address.
        lookbehind = b"" if len(piece) >= KEY_CHARS_MIN else b"(?<=[/?=])"
        content = re.sub(lookbehind + re.escape(piece.encode()), HIDDEN.encode(), content)
    return content


def _build_refusal(response: HttpResponse, now: str) -> RefusedDocument:
    return RefusedDocument(str(response)[:REASON_CHARS_MAX], now)


def _read_document_text(database: DocumentDatabase, id_: str) -> str:
    """Return a document as JSON text; only its `@metadata` if it was deleted.

    Raises:
        DocumentConflictError: it has an open conflict.
    """
    if database.read(id_) is None:
        vector = str(database.file.vector_of(id_))
        return with_metadata("{}", metadata_text(id_, "", vector, 0, DELETED))
    return document_text(id_, database.load(id_))
