"""Whether a query cube takes part on its node. A decision to stop is stored, so that it outlasts restarts."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Literal

from app_framework.cluster.store.records import change_record
from app_framework.distribution.discovery.required_data_cubes import QueryCubeRecord

if TYPE_CHECKING:
    from app_framework.cluster.store.interface import ConsensusStore, Entry

QueryCubeState = Literal["closed", "started", "stopped"]


class Participation:
    """Changes the state of a query cube, one change at a time. `QueryCube` describes the changes and their errors.

    Args:
        store: has the record of the query cube.
        make_record: returns the key and the record for a state.
        start: makes it answer queries.
        end: makes it stop.
    """

    def __init__(
        self,
        store: ConsensusStore,
        make_record: Callable[[str], tuple[str, QueryCubeRecord]],
        start: Callable[[], Awaitable[None]],
        end: Callable[[], Awaitable[None]],
    ) -> None:
        self.state: QueryCubeState = "closed"
        self._store = store
        self._make_record = make_record
        self._start = start
        self._end = end
        self._changing = asyncio.Lock()

    async def open(self) -> None:
        """Start, unless a stop is stored."""
        async with self._changing:
            if self.state != "closed":
                return
            if await self._store_state(None) == "stopped":
                self.state = "stopped"
            else:
                await self._start()
                self.state = "started"

    async def rejoin(self) -> None:
        """Store the record again, which was removed with the node."""
        async with self._changing:
            if self.state == "started":
                await self._store_state(None)

    async def close(self) -> None:
        """Stop until the next `open`."""
        async with self._changing:
            await self._end()
            self.state = "closed"

    async def start(self) -> None:
        """Store the decision to take part, and start."""
        async with self._changing:
            if self.state != "started":
                await self._store_state("started")
                await self._start()
                self.state = "started"

    async def stop(self) -> None:
        """Store the decision not to take part, and stop."""
        async with self._changing:
            await self._store_state("stopped")
            if self.state != "closed":  # `open` reads the record
                await self._end()
                self.state = "stopped"

    async def _store_state(self, decision: QueryCubeState | None) -> QueryCubeState:
        """Store a state and return it. Without a decision, a stored stop remains, and anything else is a start."""
        state: QueryCubeState = "started"

        def write_record(stored: Entry | None) -> bytes:
            nonlocal state
            was_stopped = not decision and stored is not None and QueryCubeRecord.parse(stored.value).state == "stopped"
            state = decision or ("stopped" if was_stopped else "started")
            _, record = self._make_record(state)
            return record.to_bytes()

        key, _ = self._make_record(state)
        await change_record(self._store, key, write_record)
        return state
