"""Link to another replica: pulls its changes as soon as it has some, and confirms them with the next pull."""

from __future__ import annotations

import asyncio
import logging
import random
import tempfile
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from app_framework._internal.backoff import backoff
from app_framework._internal.concurrency.background import BackgroundTasks, wait_briefly
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.errors import OutdatedReplicaError
from app_framework.documents.replication.wire import CHUNK_BYTES, BrokenPageError, pull_bytes, read_page
from app_framework.documents.storage.attachments import hashes_in
from app_framework.documents.storage.database_file import Page, Pull
from app_framework.documents.storage.number_gaps import NO_GAPS, NumberGaps
from app_framework.errors import ServiceUnavailableError
from app_framework.messaging.errors import MessengerError, RemoteError
from app_framework.messaging.messenger import Messenger
from app_framework.storage.subjects import subject_of

_logger = logging.getLogger("app_framework.documents.link")

PULL_TIMEOUT_S = 600.0
"""The time for one page. After a long outage it may have millions of documents."""
IDLE_S = 10.0
MEMORY_BYTES = 8 << 20
"""A larger page waits in a temporary file until it is complete."""
RETRY_S = (0.1, 5.0)
"""The shortest and the longest backoff after a failure."""
LOGGED_FROM_S = 1.0
"""A failure is logged once the backoff has grown to this. A replica that is being created does not respond at first."""


@dataclass(slots=True)
class LinkState:
    """The state of a link, for people."""

    source: str  # the node from which the changes come
    position: int = 0  # the position in its log up to which they are here
    source_end: int = 0  # the end of its log, as far as this node knows
    source_gaps: NumberGaps = NO_GAPS  # the newest numbers that it has left out
    documents: int = 0  # the number of documents that the link has changed since the start
    failure: str = ""  # why the last attempt failed; empty if it did not
    log: str = ""  # the log to which the positions belong; empty for any

    @property
    def lag(self) -> int:
        """The number of changes that are not here yet."""
        return max(0, self.source_gaps.count(self.position, self.source_end))


class Link:
    """Follows one other replica of a database.

    Args:
        database: the replica of this node.
        source: the node of the other one.
        log: the id of its log. If its file is replaced, the new one has another log and needs another link.
        messenger: sends the requests.
        spool: the folder for large pages that are on their way.
        outdated: called when this replica has to copy everything again.
    """

    def __init__(
        self,
        database: DocumentDatabase,
        source: str,
        log: str,
        messenger: Messenger,
        spool: Path,
        outdated: Callable[[], Awaitable[object]],
    ) -> None:
        self.state = LinkState(source, database.file.cursors().get(log, 0), log=log)
        self.log = log
        self._database = database
        self._messenger = messenger
        self._spool = spool
        self._outdated = outdated
        self._logged = ""
        self._wake = asyncio.Event()
        self._wake.set()
        self._tasks = BackgroundTasks(f"database {database.name!r}")
        self._tasks.start(self._run(), f"changes from {source}")

    def changed(self, log: str, end: int, gaps: str = "") -> None:
        """Record that the other replica has changes up to a position, and which numbers before it no change has."""
        if log == self.log:
            self.state.source_gaps = NumberGaps.parse(gaps)
            self.state.source_end = max(self.state.source_end, end)
            if end > self.state.position or self.state.position > self._database.file.known[log]:
                self._wake.set()

    def pull_now(self) -> None:
        """Pull although the other replica has announced nothing."""
        self._wake.set()

    async def close(self) -> None:
        """Stop following."""
        await self._tasks.stop()

    async def _run(self) -> None:
        delays = backoff(*RETRY_S)
        while True:
            await self._wake.wait()
            self._wake.clear()
            try:
                while await self._pull():
                    pass
                delays = backoff(*RETRY_S)
                self.state.failure = self._logged = ""
            except (MessengerError, RemoteError, BrokenPageError, ServiceUnavailableError) as error:
                self.state.failure = str(error)
                delay_s = next(delays)
                if delay_s >= LOGGED_FROM_S:
                    self._log_failure()
                if getattr(error, "code", "") == OutdatedReplicaError.code:
                    await self._outdated()
                await self._back_off(delay_s)
            except Exception as error:
                _logger.exception("the changes of database %r on %s cannot be taken over", self._database.name, self)
                self.state.failure = str(error) or type(error).__name__
                await self._back_off(RETRY_S[1])

    async def _back_off(self, seconds: float) -> None:
        """Wait before the next attempt. News of the other replica ends the backoff, because it is there again."""
        await wait_briefly(self._wake, seconds * (0.5 + random.random()))  # noqa: S311 (spreads the attempts)
        self._wake.set()

    async def _pull(self) -> bool:
        return await pull_page(self._database, self.state, self._messenger, self._spool)

    def _log_failure(self) -> None:
        if self.state.failure != self._logged:
            self._logged = self.state.failure
            _logger.info("database %r cannot replicate from node %s: %s", self._database.name, self, self._logged)

    def __str__(self) -> str:
        return self.state.source


async def pull_page(database: DocumentDatabase, state: LinkState, messenger: Messenger, spool_folder: Path) -> bool:
    """Pull all changes that another replica has now, and take them over in one transaction.

    Returns:
        Whether there was anything, so that another pull has to confirm it.
    """
    pull = database.pull()
    hashes = set[str]()
    async with received_page(messenger, state.source, database.record.id, pull, spool_folder, hashes) as page:
        if hashes:
            await _fetch_content(database, state.source, messenger, hashes)
        is_news = page.end != pull.cursors.get(page.log, 0) or not pull.seen.covers(page.seen)
        is_news = is_news or (pull.restarts is not None and pull.restarts.merge(page.restarts) != pull.restarts)
        if is_news:
            state.documents += await database.apply(page)
        if state.log in ("", page.log):  # the node may still have the former file, whose numbers say nothing here
            if page.end < state.position:  # the source has an earlier disk, and gives out numbers again
                state.source_end = page.end
            state.position = page.end
            state.source_end = max(state.source_end, page.end)
        return is_news


async def _fetch_content(database: DocumentDatabase, source: str, messenger: Messenger, hashes: set[str]) -> None:
    """Fetch the attachments that are missing here, so that each document arrives with its attachments."""
    for digest in await database.missing_content(sorted(hashes)):
        request = f"{database.record.id}\n{digest}".encode()
        stream = messenger.stream(subject_of(source, "attachment"), request, timeout_s=PULL_TIMEOUT_S, idle_s=IDLE_S)
        async with aclosing(stream) as chunks:
            await database.store_content(chunks, expected=digest)


@asynccontextmanager
async def received_page(
    messenger: Messenger,
    source: str,
    database_id: str,
    pull: Pull,
    spool_folder: Path,
    hashes: set[str] | None = None,
) -> AsyncGenerator[Page]:
    """Receive all changes that a replica of another node has now. A large page waits in a temporary file.

    Args:
        messenger: sends the request.
        source: the other node.
        database_id: the id of the database.
        pull: the position of the caller.
        spool_folder: the folder for the temporary file.
        hashes: gets the hashes of the attachments to which the page refers.
    """
    request = database_id.encode() + b"\n" + pull_bytes(pull)
    with tempfile.SpooledTemporaryFile(MEMORY_BYTES, dir=str(spool_folder)) as spool:
        # Most pages are short. A stream opens a connection of its own, which takes longer than such a page.
        spool.write((await messenger.request(subject_of(source, "news"), request, timeout_s=IDLE_S)).data)
        if not spool.tell():
            stream = messenger.stream(subject_of(source, "pull"), request, timeout_s=PULL_TIMEOUT_S, idle_s=IDLE_S)
            async with aclosing(stream) as chunks:
                spool.write(await _read_first_chunk(chunks))
                async for chunk in chunks:
                    spool.write(chunk)
        if hashes is not None:
            is_large = spool.tell() > CHUNK_BYTES  # reading it would hold up heartbeats
            hashes |= await asyncio.to_thread(_find_hashes, spool) if is_large else _find_hashes(spool)
        spool.seek(0)
        yield read_page(_lines(spool))


async def _read_first_chunk(chunks: AsyncGenerator[bytes]) -> bytes:
    """Return the first part of a page. When the network splits, a request may be lost without an error."""
    try:
        async with asyncio.timeout(IDLE_S):
            return await anext(chunks, b"")
    except TimeoutError:
        raise BrokenPageError(f"no response for {IDLE_S:g} s") from None


def _find_hashes(spool: IO[bytes]) -> set[str]:
    spool.seek(0)
    return {digest for line in spool for digest in hashes_in(line)}


def _lines(spool: IO[bytes]) -> Iterator[bytes]:
    yield from spool
