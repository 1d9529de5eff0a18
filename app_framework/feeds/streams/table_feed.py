"""The state of one table that follows a stream. A `StreamCopy` reads the messages for all tables of that stream."""

from __future__ import annotations

import secrets
from collections.abc import Mapping, Sequence
from dataclasses import asdict, replace
from datetime import UTC, datetime
from functools import partial
from typing import Any, Protocol, override

from app_framework.database.database import Database
from app_framework.database.feeding.table_feed import GRACE_S, TableFeed
from app_framework.database.properties import TableProperties
from app_framework.database.streams.key_records import KeyRecords, RejectedMessage
from app_framework.database.streams.keyed_changes import ChangeRules
from app_framework.database.streams.position import STREAM_POSITION, TablePosition
from app_framework.database.streams.stream_commit import TableProgress, TableStep, list_left_out, read_progress
from app_framework.feeds.streams.declaration import hash_declaration, map_previous_names
from app_framework.feeds.streams.messages import ChangeReader
from app_framework.messaging.jetstream.reader import StreamMessage, StreamPosition


class SharedReading(Protocol):
    """What a table needs of the reader of its stream."""

    is_found: bool
    end: int | None

    async def await_end(self) -> None:
        """Wait until the tables have all messages that are acknowledged now."""


class StreamTableFeed(TableFeed):
    """Has the position and the status of a table.

    Attributes:
        source: the settings of its source.
        stored: the last commit; None if there is none from this stream.
    """

    _is_polled = False
    _is_pushed = True

    def __init__(
        self, rules: ChangeRules, declared: TableProperties, reading: SharedReading, database: Database
    ) -> None:
        assert declared.source is not None
        name = rules.table.name
        super().__init__(name, f"the messages of {declared.source.stream}", STREAM_POSITION.format(name), database)
        self.source = declared.source
        self.stored: TableProgress | None = None
        self._rules = rules
        self._reading_of_stream = reading
        self._declaration = hash_declaration(rules, declared)
        self._keep = ", ".join(f"{column}: {period}" for column, period in declared.keep.items())
        self._previous_names = map_previous_names(name, declared)
        self._changes = ChangeReader(rules.table.of_source, declared.source, self._previous_names)
        self._begins = True  # whether the next commit replaces all rows
        self._outdated = 0

    @property
    @override
    def is_possible(self) -> bool:
        return self._reading_of_stream.is_found

    @property
    @override
    def lag(self) -> int | None:
        end = self._reading_of_stream.end
        return None if end is None else max(0, end - self.position.sequence)

    @property
    @override
    def source_name(self) -> Mapping[str, str]:
        return {"stream": self.source.stream}

    @property
    def position(self) -> StreamPosition:
        """The place after the last message that the table has."""
        if self._begins or self.stored is None:
            return StreamPosition()
        stored = self.stored.position
        return StreamPosition(stored.sequence, stored.time_ns, stored.created)

    @property
    def is_redeclared(self) -> bool:
        """Whether the rows come from other settings, and it is not decided yet whether the stream is read again."""
        if self._begins or self.stored is None:
            return False
        return not self.stored.position.fits(self._declaration, self._previous_names)

    @property
    def needs_commit(self) -> bool:
        """Whether a commit at the end of the stream is due even without a message."""
        return self._begins or self.stored is None or not self.stored.position.is_complete

    @property
    def has_keep(self) -> bool:
        """Whether other commits may move the boundary of the retained rows."""
        return bool(self._rules.period)

    def begin_again(self) -> None:
        """Let the next commit replace all rows with the first messages."""
        self._begins = True

    async def load(self) -> None:
        """Read the position, behind a commit whose outcome may be unknown."""
        stored = await self._database.submit_commit_job(partial(read_progress, self._database, table=self.table)).wait()
        if stored is not None:
            self.state.left_out = list_left_out(self.table, self.state, stored.position)
        self.stored = stored
        self._begins = stored is None or stored.position.stream != self.source.stream

    def plan_step(self, batch: Sequence[StreamMessage], end: StreamPosition, *, is_at_end: bool) -> TableStep:
        """Return the part of the commit of some messages. The table may have them already. Any thread may call this."""
        own = self.position
        changes, dismissals = self._changes.read([message for message in batch if message.sequence > own.sequence])
        step = self._plan_move(end if end.sequence >= own.sequence else own)
        position = replace(step.position, is_complete=is_at_end or step.position.is_complete)
        return replace(step, position=position, changes=changes, dismissals=dismissals)

    def plan_skip(self, end: StreamPosition) -> TableStep:
        """Return the commit that accepts a gap, or other settings for the present rows."""
        step = self._plan_move(end)
        return replace(step, position=replace(step.position, has_gap=True))

    def _plan_move(self, end: StreamPosition) -> TableStep:
        before = None if self._begins else self.stored
        forgets_boundary = False
        if before is None and self.stored is not None:
            # A boundary in days follows only from its period, and one in values from the rows.
            forgets_boundary = self.stored.position.keep != self._keep or self._rules.retained_values is not None
        if before is None:
            rejected = self.stored.position.rejected if self.stored else ()  # older versions can still be read
            position = TablePosition(self.source.stream, "", secrets.token_hex(8), rejected=rejected)
        else:
            position = before.position
        # Key records outlast new names for the columns of the key, and another order of them.
        key = tuple(self._previous_names.get(name.casefold(), name) for name in position.key)
        position = replace(position, key=key if {*key} == {*self._rules.table.key} else tuple(self._rules.table.key))
        names = tuple(self._previous_names)
        position = replace(
            position, declaration=self._declaration, keep=self._keep, previous_names=names, **asdict(end)
        )
        records_max = self.source.max_tombstones
        return TableStep(self._rules, self.state, records_max, before, position, forgets_boundary=forgets_boundary)

    def note_commit(self, step: TableStep, progress: TableProgress) -> None:
        """Take over the result of a commit."""
        self.stored = progress
        self._begins = False
        self._outdated += progress.outdated
        self.state.taken += len(step.changes)
        self.state.rejected += progress.rejected
        self.state.rejects = str(progress.rejects or self.state.rejects)
        if progress.has_version:
            self.state.commits += 1
            self.state.last_commit = datetime.now(UTC)

    def note_backlog(self) -> None:
        """Record that messages have arrived. The table is behind unless it reaches the end of the stream soon."""
        self._refreshes.obstacle = ""
        if self.state.is_quiet:
            self._end_quiet()
            self._set_deadline(self.source.every_s + GRACE_S)
        elif not self.state.is_complete:
            self._refuse_reads()
            self._set_error("")

    def note_end(self) -> None:
        """Record that the table has all messages."""
        self._refreshes.obstacle = ""
        self._complete()
        self.state.is_caught_up = True
        self._report("")

    def note_failure(self, error: Exception, obstacle: str) -> None:
        """Record why the table gets no messages. An `obstacle` needs an operator, and every client may read it."""
        self._failures += 1
        self._handle(error)
        self._refreshes.obstacle = obstacle
        if self.state.is_complete:
            self._ready.set()
        else:
            self.state.refusal = obstacle or f"{self.followed} cannot be read now. The health of the node has the cause"

    async def list_rejected(self, limit: int) -> list[RejectedMessage]:
        """Return the first rejected changes that the table lacks."""
        if self._begins or self.stored is None:
            return []
        edition = self.stored.position.edition
        return await self._database.submit_job(lambda cursor: KeyRecords(cursor, edition).list_rejected(limit)).wait()

    @override
    def report(self) -> dict[str, object]:
        counts = (self.stored or TableProgress(TablePosition("", "", ""))).counts
        numbers = {
            "position": self.position.sequence,
            "outdated": self._outdated,
            "tombstones": counts.tombstones,
            "leftOut": counts.rejected,
        }
        ignored = sorted(self._changes.ignored_fields)
        return {**super().report(), **numbers, **({"fieldsWithoutColumn": ignored} if ignored else {})}

    @override
    async def _restore(self) -> None:
        await self.load()
        if self._continue(self.stored):
            self._complete()
            self._set_error("the messages since the last run are being read")
            self._ready.clear()  # the start waits for them
        else:
            self._refuse_reads()

    @override
    def _continue(self, position: Any) -> bool:
        return not (self.needs_commit or self.is_redeclared)

    @override
    async def _run(self) -> None:
        await self._refreshes.serve(self._read_source, self.expected)

    @override
    async def _read_source(self) -> None:
        await self._reading_of_stream.await_end()
