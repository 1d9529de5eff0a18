"""Lets concurrent calls of one node share the sentinel that confirms what they have read.

JetStream checks one message about a subject at a time and refuses the others. So hundreds of calls that each sent their
own sentinel would run out of time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from weakref import WeakValueDictionary


@dataclass
class _Callers:
    """The calls that have read the same revision of a subject."""

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    arrived: int = 0  # their number
    served: int = 0  # the number that had arrived before the last confirmation was sent
    result: int = 0  # the result of that confirmation


class SharedConfirmations:
    """Runs one confirmation of a revision at a time. The calls that arrive meanwhile share the next one."""

    def __init__(self) -> None:
        self._callers: WeakValueDictionary[tuple[str, int], _Callers] = WeakValueDictionary()

    async def confirm(self, subject: str, revision: int, send: Callable[[], Awaitable[int]]) -> int:
        """Return the result of a confirmation that was sent after this call began. Errors are not shared."""
        callers = self._callers.setdefault((subject, revision), _Callers())
        callers.arrived += 1
        number = callers.arrived
        async with callers.lock:
            if number > callers.served:
                arrived = callers.arrived
                callers.result = await send()
                callers.served = arrived
            return callers.result
