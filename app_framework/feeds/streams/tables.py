"""All tables of a node that follow streams."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import partial
from typing import override

from app_framework.database.autoconfigure import TableFeeds
from app_framework.database.database import Database
from app_framework.database.errors import ModelError, ModelProblem
from app_framework.database.feeding.table_feed import FIRST_COPY_S
from app_framework.database.properties import TableProperties
from app_framework.database.streams.key_records import RejectedMessage
from app_framework.errors import UserError, near_matches
from app_framework.feeds.streams.declaration import read_rules
from app_framework.feeds.streams.messages import DISMISSED
from app_framework.feeds.streams.stream_copy import StreamCopy
from app_framework.feeds.streams.table_feed import StreamTableFeed
from app_framework.messaging.jetstream.client import StreamClient
from app_framework.messaging.jetstream.streams import UnknownStreamError
from app_framework.messaging.messenger import Messenger

REJECTED_LISTED = 1_000


class StreamTables(TableFeeds):
    """Keeps tables equal to their streams, and has the messages that they have rejected.

    Raises:
        ModelError: the declaration of a table has errors.
    """

    phase = 500
    feeds: tuple[StreamTableFeed, ...]

    def __init__(self, declared: Mapping[str, TableProperties], messenger: Messenger, database: Database) -> None:
        self._database = database
        self._copies: dict[str, StreamCopy] = {}
        feeds = []
        problems: list[ModelProblem] = []
        for name, table in declared.items():
            assert table.source is not None
            stream = table.source.stream
            if stream not in self._copies:
                self._copies[stream] = StreamCopy(StreamClient(messenger, stream), database)
            read = partial(read_rules, table=database.tables[name], declared=table, references=database.references)
            try:
                feeds.append(StreamTableFeed(database.look_up(read), table, self._copies[stream], database))
            except ModelError as error:
                problems += error.problems
        if problems:
            raise ModelError(problems)
        super().__init__(feeds)

    def list_tables(self, stream: str) -> list[str]:
        """Return the tables that follow a stream.

        Raises:
            UserError: there is none.
        """
        self._get_copy(stream)
        return [feed.table for feed in self.feeds if feed.source.stream == stream]

    def list_positions(self) -> dict[str, int | None]:
        """Return the last message that the tables have of each stream; None while they are behind.

        Streams that wait for an operator are left out, and so are those of which this node has no copy.
        """
        positions = {}
        for stream, copy in self._copies.items():
            if (feeds := self._list_stored(stream)) and not copy.is_stopped:
                is_behind = any(feed.state.error or not feed.state.is_complete for feed in feeds)
                positions[stream] = None if is_behind else min(feed.position.sequence for feed in feeds)
        return positions

    async def list_rejected(self, stream: str) -> dict[str, list[RejectedMessage]]:
        """Return the first 1,000 messages that each of this node's tables of a stream lacks, by table.

        Raises:
            UserError: no table follows the stream.
        """
        self._get_copy(stream)
        return {feed.table: await feed.list_rejected(REJECTED_LISTED) for feed in self._list_stored(stream)}

    async def dismiss(self, stream: str, first: int, last: int | None = None) -> int:
        """Give up the rejected changes of one message, or of those from `first` to `last`.

        This publishes a message and returns its number. So it holds on all nodes, also for later copies.

        Raises:
            UserError: no table follows the stream, or it has no such messages.
            ServiceUnavailableError: the stream does not take the message now.
        """
        client = self._get_copy(stream).client
        last = first if last is None else last
        state = await client.describe()
        known = [rejected.sequence for found in (await self.list_rejected(stream)).values() for rejected in found]
        newest = max([state.last, *known])  # a table may have rejected messages of a former stream
        if not 1 <= first <= last <= newest:
            raise UserError(f"Stream {stream} has had the messages 1 to {newest}, so not all from {first} to {last}.")
        if not (subjects := state.config.get("subjects")):
            raise UserError(f"Stream {stream} has no subject of its own, so it cannot take a dismissal.")
        subject = min(subjects).replace("*", "dismissed").replace(">", "dismissed")
        return await client.publish(subject, b"[]", {DISMISSED: f"{first}-{last}"})

    @override
    async def start(self) -> None:
        for feed in self.feeds:
            await feed.start()
        for stream, copy in self._copies.items():
            if feeds := self._list_stored(stream):
                await copy.start(feeds)
        await asyncio.gather(*(feed.wait(FIRST_COPY_S) for feed in self.feeds if feed.is_possible))

    @override
    async def stop(self) -> None:
        for copy in self._copies.values():
            await copy.stop()
        await super().stop()

    def _get_copy(self, stream: str) -> StreamCopy:
        if stream not in self._copies:
            raise UnknownStreamError(stream, near_matches(stream, self._copies))
        return self._copies[stream]

    def _list_stored(self, stream: str) -> list[StreamTableFeed]:
        """Return the tables of a stream of which this node has a copy."""
        feeds = (feed for feed in self.feeds if feed.source.stream == stream)
        return [feed for feed in feeds if not self._database.tables[feed.table].is_elsewhere]
