"""Keeps a log short: all rows become a new base, which replaces the entries before it. Writes go on meanwhile."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING

from app_framework.distribution.written.records import Base, Head, holds

if TYPE_CHECKING:
    from app_framework.distribution.written.follower import LogFollower

_logger = logging.getLogger(__name__)

COMPACT_ENTRIES = 500
COMPACT_BYTES = 8 << 20
"""The size by which the entries may outweigh the base."""
RETRY_S = 10.0


class LogCompactor:
    """Compacts the log of one table. Only a node with all its columns, in types as wide, has all its values."""

    def __init__(self, follower: LogFollower) -> None:
        self._follower = follower
        self._stored = follower.stored
        self._log = follower.log
        self._due = asyncio.Event()
        self._has_warned = False
        follower.on_reading = self._note_reading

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
            except self._follower.expected as error:
                _logger.warning("the log of table %r is compacted later: %s", self._stored.name, error)
                await asyncio.sleep(RETRY_S)

    def _note_reading(self, head: Head) -> None:
        """Compact soon if the log is far too long, because the appending node lacks a column."""
        if _is_long(head, times=2) and not self._list_lacking(head):
            self._due.set()
        elif _is_long(head, times=4) and not self._has_warned:
            self._has_warned, lacking = True, ", ".join(self._list_lacking(head))
            text = "the log of table %r keeps growing, because no node has all its columns. Declare these again: %s"
            _logger.warning(text, self._stored.name, lacking)

    async def _compact(self) -> None:
        began, _ = await self._log.read_head()
        if began is None or not _is_long(began) or self._list_lacking(began):
            return
        await self._follower.catch_up()
        position, rows = await self._stored.pack()
        if position is None or position.number < began.number:
            return
        base = await self._log.store_base(position.number, position.id, rows)
        del rows
        while (head := (await self._log.read_head())[0]) and head.base == began.base and await self._fits(base, head):
            if await self._log.set_base(head, base, head.size - began.size):
                await self._log.remove_before(base)
                _logger.debug("the log of table %r was compacted at entry %d", self._stored.name, base.number)
                return

    async def _fits(self, base: Base, head: Head) -> bool:
        """Return whether a base has all values up to an entry of the log, which a restore may have replaced."""
        if not head.base.number < base.number <= head.number or self._list_lacking(head):
            return False
        (entry,) = await self._log.read_entries(base.number - 1, base.number)
        return entry.id == base.after

    def _list_lacking(self, head: Head) -> list[str]:
        own = self._stored.columns
        return [
            f"{name}: {kind}" for name, kind in head.columns.items() if name not in own or not holds(own[name], kind)
        ]


def _is_long(head: Head, times: int = 1) -> bool:
    return head.number - head.base.number >= times * COMPACT_ENTRIES or head.size > times * (
        head.base.size + COMPACT_BYTES
    )
