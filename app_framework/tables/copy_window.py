"""Flow control for nodes that copy a table: a limit on the bytes that all of its partitions have on their way.

Without it, the pages of 64 partitions would arrive as one message, behind which writes and heartbeats wait.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import NamedTuple

WINDOW_BYTES = 4 << 20
LARGE_BYTES = 64 << 10
"""The size from which a page counts. Smaller ones are simply sent again when a follower retries its request."""
LOST_AFTER_S = 5.0


class _Page(NamedTuple):
    position: object  # what the follower had when it asked
    size: int
    sent_s: float


class CopyWindow:
    """The large pages of a table that followers which are not active have yet to confirm."""

    def __init__(self) -> None:
        self._pages: dict[tuple[Hashable, Hashable], _Page] = {}

    def admits(self, follower: Hashable, partition: Hashable, position: object, now_s: float) -> bool:
        """Return whether the page after a position may be sent now. A new position confirms the page before."""
        key = follower, partition
        self._pages = {page_key: page for page_key, page in self._pages.items() if now_s - page.sent_s < LOST_AFTER_S}
        if key in self._pages and self._pages[key].position == position:
            return False
        self._pages.pop(key, None)
        return sum(page.size for (receiver, _), page in self._pages.items() if receiver == follower) < WINDOW_BYTES

    def add(self, follower: Hashable, partition: Hashable, position: object, size: int, now_s: float) -> None:
        """Count a page that is being sent."""
        if size >= LARGE_BYTES:
            self._pages[follower, partition] = _Page(position, size, now_s)
