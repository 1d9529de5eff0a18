"""Keeps a node's tables of one stream equal to the newest message of each key.

They share the reader and each commit, so that no message of one table overtakes those of another. The positions are in
that commit, and the server keeps nothing. So a restored file, an empty disk and a further copy all continue rightly.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial

from app_framework._internal.backoff import backoff_delay
from app_framework._internal.concurrency.background import BackgroundTasks, loop_time_s, wait_briefly
from app_framework.database.database import Database
from app_framework.database.streams.stream_commit import TableStep, commit_steps
from app_framework.feeds.streams.table_feed import StreamTableFeed
from app_framework.messaging.jetstream.client import StreamClient, StreamError
from app_framework.messaging.jetstream.reader import (
    StreamGapError,
    StreamMessage,
    StreamPosition,
    StreamReader,
    check_position,
    is_same_stream,
    skip_gap,
)

_logger = logging.getLogger(__name__)

BACKOFF_S = (0.05, 2.0)


class StreamCopy:
    """Reads one stream for its tables.

    Attributes:
        is_found: whether the stream existed at the start.
        end: the number of the last message of the stream, as far as it is known; None while it cannot be read.
    """

    def __init__(self, client: StreamClient, database: Database) -> None:
        self.client = client
        self.is_found = False
        self.end: int | None = None
        self._database = database
        self._feeds: Sequence[StreamTableFeed] = ()
        self._tasks = BackgroundTasks(f"stream {client.stream}")
        self._failures = 0
        self._error: Exception | None = None  # the failure that the tables report
        self._is_position_known = True
        self._version = 0  # that of the database after the last commit
        self._advanced = asyncio.Event()
        self._wanted = asyncio.Event()

    async def start(self, feeds: Sequence[StreamTableFeed]) -> None:
        """Begin to read for tables that have loaded their positions."""
        self._feeds = feeds
        with suppress(StreamError):  # the reader reports it
            await self.client.describe()
            self.is_found = True
        self._tasks.start(self._run(), "reader")

    async def stop(self) -> None:
        """Stop reading."""
        await self._tasks.stop()

    async def await_end(self) -> None:
        """Wait until the tables have all messages that are acknowledged now.

        Raises:
            StreamError: the stream cannot be read.
        """
        end = (await check_position(self.client, self._position)).last
        while self._position.sequence < end or not all(feed.state.is_complete for feed in self._feeds):
            if self.is_stopped:
                raise StreamError(f"the tables of stream {self.client.stream} have stopped")
            self._advanced.clear()
            self._wanted.set()
            await self._advanced.wait()

    @property
    def is_stopped(self) -> bool:
        """Whether the last attempt has met a gap or a failing commit, and not only an outage."""
        return self._error is not None and not (isinstance(self._error, StreamError) and self._error.retryable)

    @property
    def _position(self) -> StreamPosition:
        """The earliest position. A table that was added later has another one until it has caught up."""
        return min((feed.position for feed in self._feeds), key=lambda position: position.sequence)

    async def _run(self) -> None:
        while True:
            try:
                await self._follow()
            except Exception as error:
                self._note_failure(error)
            await asyncio.sleep(backoff_delay(*BACKOFF_S, retries=self._failures - 1))

    async def _follow(self) -> None:
        """Commit batches until something fails."""
        if not self._is_position_known:
            for feed in self._feeds:
                await feed.load()
            self._is_position_known = True
        await self._check_positions()
        every_s = min(feed.source.every_s for feed in self._feeds)
        async with StreamReader(self.client, self._position) as reader:
            if not reader.waiting:
                await self._take([], reader.position, is_at_end=True)
            while True:
                self.end = reader.position.sequence + reader.waiting
                batch = await reader.read()
                self.end = reader.position.sequence + reader.waiting
                due_s = loop_time_s() + every_s
                self._wanted.clear()
                await self._take(batch, reader.position, is_at_end=reader.is_at_end)
                if batch and reader.is_at_end:  # a commit costs as much as hundreds of messages, so they share one
                    await wait_briefly(self._wanted, due_s - loop_time_s())

    async def _check_positions(self) -> None:
        """Make sure that the stream continues each table, or that the configuration accepts its gap.

        Raises:
            StreamGapError: it does not. The error has the settings that would accept this.
        """
        refused: dict[StreamTableFeed, str] = {}
        for feed in self._feeds:
            try:
                await self._check_position(feed)
            except StreamGapError as error:
                if feed.source.accept_gap_after != feed.position.sequence:
                    refused[feed] = str(error)
                    continue
                _logger.warning("table %r goes on, because of `accept-gap-after`: %s", feed.table, error)
                await self._commit({feed: feed.plan_skip(await skip_gap(self.client, feed.position))})
        if refused:
            raise StreamGapError(_explain_gaps(refused))

    async def _check_position(self, feed: StreamTableFeed) -> None:
        if feed.is_redeclared:
            if not (feed.table in self._database.discarded or await self._can_repeat(feed)):
                raise StreamGapError(
                    f"the declaration of table {feed.table!r} has changed, and stream {self.client.stream} no longer"
                    " has all of its messages. Change it back, or give up its rows with `database.discard`"
                )
            _logger.info("table %r reads its stream again, because its declaration has changed", feed.table)
            feed.begin_again()
        await check_position(self.client, feed.position)

    async def _can_repeat(self, feed: StreamTableFeed) -> bool:
        """Return whether the stream still has all messages from which the rows of a table were made."""
        assert feed.stored is not None
        state = await self.client.describe()
        is_whole = state.count == state.last and not feed.stored.position.has_gap
        return is_whole and await is_same_stream(self.client, state, feed.position)

    async def _take(self, batch: Sequence[StreamMessage], end: StreamPosition, *, is_at_end: bool) -> None:
        """Commit a batch, and update the status of the tables."""
        has_expired = self._database.version != self._version and any(feed.has_keep for feed in self._feeds)
        if batch or (is_at_end and (has_expired or any(feed.needs_commit for feed in self._feeds))):

            def plan() -> dict[StreamTableFeed, TableStep]:
                return {feed: feed.plan_step(batch, end, is_at_end=is_at_end) for feed in self._feeds}

            if batch:
                for feed in self._feeds:
                    feed.note_backlog()
            await self._commit(await asyncio.to_thread(plan))
        if batch or is_at_end:
            self._failures = 0
            self._error = None
        if is_at_end:
            for feed in self._feeds:
                feed.note_end()
        self._advanced.set()

    async def _commit(self, steps: Mapping[StreamTableFeed, TableStep]) -> None:
        self._is_position_known = False
        commit = partial(commit_steps, self._database, steps=[*steps.values()])
        results = await self._database.submit_commit_job(commit).wait()
        for (feed, step), progress in zip(steps.items(), results, strict=True):
            feed.note_commit(step, progress)
        self._is_position_known = True
        self._version = self._database.version

    def _note_failure(self, error: Exception) -> None:
        self._failures += 1
        if self._failures == 1 and isinstance(error, StreamError):
            return  # a new consumer repairs a lost message or a change of leader, and names a gap exactly
        self._error = error
        self.end = None
        for feed in self._feeds:
            feed.note_failure(error, str(error) if isinstance(error, StreamGapError) else "")
        self._advanced.set()


def _explain_gaps(refused: Mapping[StreamTableFeed, str]) -> str:
    settings = (f"--database.tables.{feed.table}.source.accept-gap-after={feed.position.sequence}" for feed in refused)
    causes = "; ".join(dict.fromkeys(refused.values()))
    return f"{causes}. To keep the present rows and go on without those messages, restart with {' '.join(settings)}"
