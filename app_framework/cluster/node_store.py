"""Consensus store of the node's present cluster, for other packages and from any event loop.

The metadata may move while a node runs: from the founder's SQLite to a replicated stream, and to another store when
the node enters another cluster. Calls go to the present store. Watches and `known` read the node's copy of it.

The voting servers choose a new leader when theirs is gone, and also when a server returns that was cut off: it asks for
votes in a later term, which ends the present one. That takes 4 to 9 s. Calls wait for it while a majority is there.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, override

from app_framework.cluster.errors import NoQuorumError, StoreMovedError, UnknownOutcomeError
from app_framework.cluster.store.interface import Change, ConsensusStore, Entry, FollowedStore
from app_framework.cluster.store.watch import StoreWatch
from app_framework.errors import ServiceUnavailableError

if TYPE_CHECKING:
    from app_framework.cluster.node import ClusterNode


RETRY_DELAY_S = 0.1
MOVE_S = 5.0
"""The time in which a moved store is found."""
ELECTION_S = 15.0
"""The time for which a call waits for the voting servers while they choose a leader. A second election may follow."""


class NodeConsensusStore(FollowedStore):
    """Consensus store of the cluster that a node belongs to; see `ConsensusStore`."""

    def __init__(self, node: ClusterNode) -> None:
        self._node = node
        self._is_closed = False
        self._watches: set[StoreWatch] = set()

    @override
    async def get(self, key: str) -> Entry | None:
        return await self._with(lambda store: store.get(key))

    @override
    def known(self, prefix: str = "") -> Sequence[Entry]:
        # Without a cluster there are none.
        copy = self._node.store_copy
        return copy.entries(prefix) if copy is not None else ()

    @override
    async def entries(self, prefix: str = "") -> tuple[Entry, ...]:
        return await self._with(lambda store: store.entries(prefix))

    @override
    async def barrier(self) -> int:
        return await self._with(lambda store: store.barrier())

    @override
    async def read(self, keys: Sequence[str]) -> tuple[Entry | None, ...]:
        return await self._with(lambda store: store.read(keys))

    async def watch(self, prefix: str = "", *, after: int = 0) -> AsyncGenerator[Change]:
        """Yield the changes of the node's copy of the store; see `StoreFollower.watch`.

        In another cluster the watch begins again, because that store has its own revisions.
        """
        while not self._is_closed:
            if (copy := self._node.store_copy) is not None:
                watch = copy.watch(prefix, after=after)
                self._watches.add(watch)
                try:
                    async for change in watch:
                        yield change
                        await asyncio.sleep(0)  # thousands of changes at the start do not block this event loop
                finally:
                    watch.close()
                    self._watches.discard(watch)
                after = 0
            await asyncio.sleep(RETRY_DELAY_S)

    async def close(self) -> None:
        """End all watches. The store of the cluster stays open."""
        self._is_closed = True
        for watch in self._watches:
            watch.close()

    @override
    async def _write(self, action: str, key: str, value: bytes | None, revision: int, op_id: str) -> int:
        # The node's copy takes the entry over before others do.
        op_id = op_id or secrets.token_hex(8)

        async def written(store: ConsensusStore) -> int:
            copy = self._node.store_copy  # read before the write, after which the node may be in another cluster
            new = await store._write(action, key, value, revision, op_id)  # noqa: SLF001
            if copy is not None:
                copy.take(Change(key, value, new))
            return new

        return await self._with(written, is_read=False)

    async def _with[T](self, work: Callable[[ConsensusStore], Awaitable[T]], *, is_read: bool = True) -> T:
        """Run a function with the present store, again if the store has moved or its servers choose a leader.

        Writes have an id, by which the store recognises one that was done although its response was lost.
        """
        loop = asyncio.get_running_loop()
        began_s = loop.time()
        unclear = None
        while True:
            self._check_open()
            try:
                return await self._node.with_store(work, is_read=is_read)
            except StoreMovedError:
                failure: ServiceUnavailableError = NoQuorumError("the decisions move to another store")
                may_wait = loop.time() < began_s + MOVE_S
            except (NoQuorumError, UnknownOutcomeError) as error:
                unclear = error if isinstance(error, UnknownOutcomeError) else unclear
                failure = unclear or error
                may_wait = loop.time() < began_s + ELECTION_S and self._node.expects_decisions()
            if not may_wait:
                raise failure
            await asyncio.sleep(RETRY_DELAY_S)

    def _check_open(self) -> None:
        if self._is_closed:
            raise NoQuorumError("this store is closed")

    def __repr__(self) -> str:
        return f"<NodeConsensusStore of {self._node!r}>"
