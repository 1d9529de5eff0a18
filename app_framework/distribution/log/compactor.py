"""Keeps the log short: a snapshot replaces the entries before it. Writes go on meanwhile."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING

from app_framework.database.feeding.table_feed import TableFeed
from app_framework.distribution.log.records import Head, Part, Snapshot, list_lacking
from app_framework.distribution.log.table_history import read_history

if TYPE_CHECKING:
    from app_framework.distribution.log.follower import LogFollower

_logger = logging.getLogger(__name__)

COMPACT_ENTRIES = 500
COMPACT_BYTES = 8 << 20
"""The size by which the entries may outweigh the parts that they change."""
RETAINED_SHARE = 16
"""A compaction keeps this part of `COMPACT_ENTRIES`, so that a running node that lags a little need not load tables."""
RETRY_S = 10.0


class LogCompactor:
    """Compacts the log. The parts of unchanged tables are reused."""

    def __init__(self, follower: LogFollower) -> None:
        self._follower = follower
        self._copy = follower.copy
        self._log = follower.log
        self._due = asyncio.Event()

    def note_append(self, head: Head) -> None:
        """Compact soon if an append of this node has made the log long."""
        if _is_long(head):
            self._due.set()

    async def run(self) -> None:
        """Compact whenever that is due, until cancelled."""
        while True:
            await self._due.wait()
            self._due.clear()
            try:
                await self._compact()
            except TableFeed.expected as error:
                _logger.warning("the log of the written tables is compacted later: %s", error)
                await asyncio.sleep(RETRY_S)

    async def _compact(self) -> None:
        await self._follower.follow()
        began = self._follower.head
        if began is None or not _is_long(began) or (written := await self._write_snapshot(began)) is None:
            return
        covered, snapshot = written
        retained = 0 if covered.size > COMPACT_BYTES else COMPACT_ENTRIES // RETAINED_SHARE
        while (head := (await self._log.read_head())[0]) and await self._continues(head, covered):
            removed = max(head.removed, covered.number - retained)
            if new := await self._log.set_snapshot(head, snapshot, removed, head.size - covered.size):
                await self._log.remove_unused(new)
                _logger.debug("the log of the written tables was compacted at entry %d", covered.number)
                return

    async def _write_snapshot(self, began: Head) -> tuple[Head, Snapshot] | None:
        """Store the rows at a head, or at a later one. Return that head with its snapshot."""
        position, exported = await self._copy.export(
            [name for name in _list_changed(began) if name in self._copy.tables]
        )
        head = self._follower.recent_heads.get(position.id) if position else None
        if position is None or head is None or head.snapshot != began.snapshot:
            return None
        parts = {name: part for name, part in head.snapshot.parts.items() if name in head.tables}
        for name in _list_changed(head):
            rows = exported.pop(name, None)
            has_all = name in position.tables and not list_lacking(self._copy.columns[name], head.tables[name].columns)
            if rows is None or not has_all:
                rows = await (await read_history(self._log, head, name)).rebuild(self._copy.database)
            parts[name] = Part(await self._log.store_blob(head.number, rows.pack().data), rows.size)
        return head, Snapshot(head.number, parts, head.branches)

    async def _continues(self, head: Head, covered: Head) -> bool:
        """Return whether a head follows another one, without a compaction or a restore between them."""
        if head.snapshot != covered.snapshot or head.number < covered.number or head.removed != covered.removed:
            return False
        return bool(await self._log.read_entries(covered.number - 1, covered))


def _list_changed(head: Head) -> list[str]:
    return [name for name, state in head.tables.items() if state.number > head.snapshot.number]


def _is_long(head: Head) -> bool:
    parts = head.snapshot.parts
    replaced = sum(parts[name].size for name in _list_changed(head) if name in parts)
    return head.number - head.snapshot.number >= COMPACT_ENTRIES or head.size > replaced + COMPACT_BYTES
