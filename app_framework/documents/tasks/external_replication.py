"""External replication: sends the documents of a database to another database, usually of another cluster.

The documents arrive with their change vectors, deletions, conflicts, revisions and attachments, as a replica of the
same cluster gets them. So the other side finds conflicts, and resolves them by its own settings. What it knows already
is not sent, so two databases can replicate to each other.

The destination stores each request in one transaction. So it shows whole transactions as long as one request has
everything that it lacks.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

from app_framework.documents.database import DocumentDatabase
from app_framework.documents.model.change_vector import EMPTY, ChangeVector
from app_framework.documents.model.query import DocumentQuery
from app_framework.documents.model.restarts import AFTER, Restarts, remove_markers, select_markers
from app_framework.documents.replication.wire import page_chunks
from app_framework.documents.search.results import QUERY_THREADS
from app_framework.documents.storage.database_file import ChangedDocument, DatabaseFile, Item, Page, Pull
from app_framework.documents.tasks.definition import ReplicationTarget
from app_framework.documents.tasks.errors import DeliveryError
from app_framework.documents.tasks.outgoing_http import HttpResponse, OutgoingHttp
from app_framework.documents.tasks.record import TaskRecord
from app_framework.documents.tasks.subscription import ReadDocuments
from app_framework.documents.tasks.subscription_reader import NewDocuments, Wanted

NEEDS_NEW_DESTINATION = (
    "nodes with earlier disks have used the numbers of changes that the destination already has, "
    "so it would skip the new ones; replicate into a new database"
)
"""The error of a task that has stopped for good. Other nodes recognise it by this text."""
DOCUMENTS_MAX = 5_000
CHARS_MAX = 8 << 20
"""The number and the size of the documents in one request."""
WHOLE_FACTOR = 8
"""The factor by which a request may exceed both limits, so that a destination with whole transactions keeps them."""
REVISIONS_MAX = 10_000
"""The number of revisions of one document that are sent."""


@dataclass(frozen=True, slots=True)
class ReplicationBatch:
    """Documents for another database."""

    content: bytes  # the page, as replicas get it
    documents: int
    progress: ReadDocuments  # the progress when they are stored there
    is_last: bool  # whether there are no further ones
    restarts: Restarts  # those that the file knew
    seen: ChangeVector  # every change that the file knew
    is_oversized: bool = False  # whether it exceeds the usual limits, see `WHOLE_FACTOR`


@dataclass(frozen=True, slots=True)
class DestinationState:
    """The state that the replica at the destination reports."""

    url: str  # the node that responded
    replica: str  # the log id of the replica
    known: ChangeVector  # every change that it knows


@dataclass(frozen=True, slots=True)
class NextBatch:
    """Documents that are being read."""

    file: DatabaseFile
    progress: ReadDocuments  # the progress after which they come
    replica: str  # the log id of the replica that gets them
    content: asyncio.Future[ReplicationBatch]


@dataclass(eq=False, repr=False)
class ReplicationSender:
    """Sends documents to another database, one batch at a time. While one is on its way, the next one is read."""

    target: ReplicationTarget  # the database
    query: DocumentQuery  # the documents; an empty query for all
    http: OutgoingHttp  # sends the requests
    _position: DestinationState | None = field(default=None, init=False)
    _next: NextBatch | None = field(default=None, init=False)
    _may_exceed: bool = field(default=True, init=False)  # false after an oversized batch has failed

    async def send(self, database: DocumentDatabase, record: TaskRecord, now: str) -> tuple[TaskRecord, bool]:
        """Send the next documents. Returns the record after them, and whether these were all.

        Raises:
            DeliveryError: no node of the destination takes them.
        """
        position = self._position or await self._find()
        self._position = None  # after a failure, another node may respond
        await database.admit(Pull("", "", {}, position.known))  # notices that this file is an older copy of itself
        progress, former, self._next = self._continued(record, position), self._next, None
        if former is None or (former.file, former.progress, former.replica) != (
            database.file,
            progress,
            position.replica,
        ):
            former = self._read(database.file, progress, position)
        batch = await former.content
        markers = EMPTY.merge(*(select_markers(span.known) for span in record.progress.spans))
        restarts = Restarts.of_markers(markers)
        if any(batch.restarts.find_reused(span.known) for span in record.progress.spans):
            raise DeliveryError(NEEDS_NEW_DESTINATION)
        # The progress may have gone back with the same disks. Then only the destination shows what was sent.
        markers = markers.merge(batch.restarts.mark_doubts(restarts, position.known))
        if any(batch.seen[log] and not position.known[log] for log in batch.restarts.list_lost_logs(markers)):
            raise DeliveryError(NEEDS_NEW_DESTINATION)
        if restarts.forks(batch.restarts, batch.seen, own=database.file.log):
            raise DeliveryError(
                "nodes that were started from older copies of their disks have reused change numbers of this node, "
                "so it sends nothing until it has met one of them"
            )
        if not batch.is_last:
            self._next = self._read(database.file, batch.progress, position)
        known = batch.progress.known if self.query == DocumentQuery() else EMPTY
        if batch.documents or not position.known.covers(known):
            if batch.is_oversized:
                self._may_exceed = False  # if it fails, a proxy may refuse its size, or the network be too slow for it
            response = await self._store(database, position, batch.content)
            position = DestinationState(position.url, position.replica, ChangeVector.parse(str(response["known"])))
        # While there is more, its response is the newest position. Later, others may have sent the same documents.
        self._position = None if batch.is_last else position
        if batch.is_last:
            self._may_exceed = True
        # A replica that has been away may not know all restarts yet.
        markers = markers.only(key for key, _ in markers if AFTER not in key).merge(
            restarts.merge(batch.restarts).as_markers()
        )
        progress = batch.progress.map_known(
            lambda known_vector: batch.restarts.mark(known_vector).merge(markers) if known_vector else known_vector
        )
        return record.sent(progress, batch.documents, now, replica=position.replica), batch.is_last

    def _read(self, file: DatabaseFile, progress: ReadDocuments, position: DestinationState) -> NextBatch:
        """Begin to read documents. What the destination gets meanwhile is at most sent twice."""
        is_whole = len(progress.spans) == 1 and bool(
            progress.known
        )  # neither the first copy nor a backlog is under way
        factor = WHOLE_FACTOR if is_whole and self._may_exceed else 1
        content = asyncio.get_running_loop().run_in_executor(
            QUERY_THREADS, read_for_replica, file, self.query, progress, position.known, factor
        )
        content.add_done_callback(lambda read: read.cancelled() or read.exception())  # it may not be needed any more
        return NextBatch(file, progress, position.replica, content)

    def _continued(self, record: TaskRecord, position: DestinationState) -> ReadDocuments:
        """Return the progress from which to continue.

        A replica may lack documents that another one of its database had accepted, before it was lost.
        """
        progress = record.progress.map_known(remove_markers)
        if self.query != DocumentQuery():
            return progress
        known = progress.known
        if position.known.covers(known) and position.replica == record.replica:
            return progress
        return ReadDocuments.begin(known.common(position.known))

    async def _find(self) -> DestinationState:
        """Return the position of the first node that responds."""
        reasons = []
        for url in self.target.urls:
            try:
                response = await self._request("GET", url, "")
                found = _read_response(url, response)
                return DestinationState(url, str(found["replica"]), ChangeVector.parse(str(found["known"])))
            except (DeliveryError, KeyError) as error:
                reasons.append(str(error) if isinstance(error, DeliveryError) else f"{url} is not a node")
        raise DeliveryError("; ".join(reasons))

    async def _store(self, database: DocumentDatabase, position: DestinationState, content: bytes) -> Mapping[str, Any]:
        """Write a page of changes into the other database, after the attachments that it does not have yet."""
        path = f"?replica={quote(position.replica, safe='')}"
        response = _read_response(position.url, await self._request("POST", position.url, path, content))
        sent: set[str] = set()
        while missing := set(map(str, response.get("missing", ()))) - sent:  # one response names only some of them
            for digest in missing:
                place = f"/attachments/{quote(digest, safe='')}"
                late = DeliveryError("the content of an attachment has not arrived on this node yet")
                parts = database.stream_content(digest, if_missing=late)
                _read_response(position.url, await self._request("PUT", position.url, place + path, parts))
            sent |= missing
            response = _read_response(position.url, await self._request("POST", position.url, path, content))
        if "known" not in response:
            raise DeliveryError(f"{position.url} lacks attachments, although they were sent")
        return response

    async def _request(
        self, method: str, url: str, path: str, content: bytes | AsyncIterator[bytes] = b""
    ) -> HttpResponse:
        target = self.target
        return await self.http.send(
            method,
            f"{url}/databases/{target.database}/replication{path}",
            content=content,
            headers={"Authorization": f"Bearer {target.token}"} if target.token else {},
            auth=(target.user, target.password) if target.user else None,
        )


def _read_response(url: str, response: HttpResponse) -> Mapping[str, Any]:
    """Return the content of a response.

    Raises:
        DeliveryError: the other side refuses.
    """
    if not response.is_success:
        raise DeliveryError(f"{url} refuses: {response}")
    return response.json()


def read_for_replica(
    file: DatabaseFile, query: DocumentQuery, progress: ReadDocuments, known_there: ChangeVector, factor: int = 1
) -> ReplicationBatch:
    """Return the next documents for another database. This reads the file, so call it in a thread.

    Args:
        file: the file of a replica.
        query: the documents.
        progress: the documents that were sent.
        known_there: every change that the other database knows.
        factor: multiplies the limits of the batch.
    """
    # Revisions and open conflicts may have content that does not fulfil the conditions.
    is_selective = bool(query.where or query.any)
    items: list[Item] = []
    count = 0
    chars = 0
    last = None
    is_full = False
    is_oversized = False
    with file.snapshot() as connection:
        wanted: Wanted = "deletions" if is_selective else "conflicts"
        reader = NewDocuments(connection, file.log, query, wanted=wanted, known=known_there)
        has_revisions = not is_selective and connection.execute("SELECT 1 FROM revisions").fetchone() is not None
        rows = (row for _, row in reader.rows(progress) if row is not None)
        for id_, versions in file.versions_in(connection, rows):
            count += 1
            items.append(ChangedDocument(id_, versions))
            chars += sum(len(version.body or "") for version in versions)
            if has_revisions:
                for revision in file.revisions(id_, limit=REVISIONS_MAX, chars_max=CHARS_MAX, connection=connection):
                    if not progress.covers(id_, revision.origin) and not known_there.covers(revision.origin):
                        items.append(revision)
                        chars += len(revision.version.body or "")
            if is_full:
                is_oversized = True
            is_full = count >= DOCUMENTS_MAX or chars >= CHARS_MAX
            if count >= factor * DOCUMENTS_MAX or chars >= factor * CHARS_MAX:
                last = id_
                break
        after = progress.after_sweep(last, reader.known)
        restarts = file.restarts_in(connection)
    seen = after.known if query == DocumentQuery() else EMPTY
    content = b"".join(page_chunks(Page(file.log, 0, seen, items)))
    return ReplicationBatch(
        content, count, after, is_last=last is None, restarts=restarts, seen=reader.known, is_oversized=is_oversized
    )
