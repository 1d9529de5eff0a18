"""Consensus store of another node, over the messenger.

The members of a small cluster use the SQLite store of the node that holds it. The caller gets the same errors as the
holder. If the holder does not respond, there is no quorum.
"""

from __future__ import annotations

import asyncio
import contextvars
import logging
import secrets
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import Any, override

from app_framework._internal.backoff import backoff_delay
from app_framework.cluster.errors import (
    ConflictError,
    NoAnswerError,
    NoQuorumError,
    NotSentError,
    StoreMovedError,
    StoreWriteError,
    UnknownOutcomeError,
)
from app_framework.cluster.store.interface import Change, ConsensusStore, Entry, check_key
from app_framework.cluster.store.retry_backoff import NOT_SENT_WAIT_S, RetryBackoff
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.cluster.store.watch import StoreWatch
from app_framework.cluster.store.wire import (
    REPORTED_ERRORS,
    Record,
    checked,
    entry_of,
    reaching,
    record_of,
    records,
    refusal,
)
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.service import Call, Service

logger = logging.getLogger("app_framework.cluster.remote_store")

TIMEOUT_S = 5.0
"""The time after which a call gives up."""
HEARD_S = 0.02
"""The time after a response in which a write does not ask first whether the holder is there."""
LISTING_S = 3.0
WATCH_S = 3600.0
"""The longest time of one watch. Then it begins again, because a stream over the messenger has an end."""
WATCHES_MAX = 256
CALLS_MAX = 64
"""The number of calls that the holder handles at once. Further calls wait."""
BACKOFF_S = (0.05, 1.0)
"""The first and the longest delay between two attempts to watch. Each delay is twice the one before."""


class StoreService:
    """The endpoints through which other nodes use a node's store."""

    def __init__(self, store: ConsensusStore, calls: Service, watches: Service) -> None:
        self._store = store
        self._calls = calls
        self._watches = watches

    async def unsubscribe(self) -> None:
        """Finish the waiting calls, accept no more, and end the watches."""
        endings = [asyncio.ensure_future(subscription.unsubscribe()) for subscription in (self._calls, self._watches)]
        while not endings[1].done():
            await self._watches.stop()
            await asyncio.wait(endings[1:], timeout=0.05)
        await asyncio.gather(*endings)

    def __repr__(self) -> str:
        return f"<StoreService of {self._store!r}>"


async def serve_store(store: LocalConsensusStore, messenger: Messenger, node_id: str) -> StoreService:
    """Serve a store to other nodes, which use it through `RemoteConsensusStore`.

    Args:
        store: the store. It is called in the messenger's event loop.
        messenger: the messenger of this node.
        node_id: the id under which other nodes find it, without dots.
    """
    endpoints = _StoreEndpoints(store)
    calls = await messenger.serve(_subject(node_id, "call"), endpoints.handle, concurrency_max=CALLS_MAX)
    watches = await messenger.serve(
        _subject(node_id, "watch"), endpoints.watch, concurrency_max=WATCHES_MAX, waiting_max=0
    )
    return StoreService(store, calls, watches)


class RemoteConsensusStore(ConsensusStore):
    """The consensus store that another node serves.

    Args:
        messenger: the messenger of this node.
        node_id: the id that the holder gave to `serve_store`.
        name: the name of the holder for people, by default its id.
        timeout_s: the time after which a call gives up.
        gate: called before every operation. It may refuse by raising `NoQuorumError`.
    """

    def __init__(
        self,
        messenger: Messenger,
        node_id: str,
        *,
        name: str = "",
        timeout_s: float = TIMEOUT_S,
        gate: Callable[[], None] | None = None,
    ) -> None:
        self.node_id = node_id
        self._gate = gate
        self._name = name or node_id
        self.timeout_s = timeout_s
        self._messenger = messenger
        self._watches: set[StoreWatch] = set()
        self._heard_s = float("-inf")
        """The time at which this node sent the last call that the holder has responded to."""
        self._closed = False

    @override
    async def get(self, key: str) -> Entry | None:
        return entry_of(await self._request({"do": "get", "key": check_key(key)}))

    @override
    async def entries(self, prefix: str = "") -> tuple[Entry, ...]:
        records = await self._list_records({"do": "entries", "prefix": check_key(prefix) if prefix else ""})
        return tuple(entry for record in records if (entry := entry_of(record)))

    @override
    async def watch(self, prefix: str = "", *, after: int = 0) -> AsyncGenerator[Change]:
        # A watch ends with `StoreMovedError` when the cluster metadata has moved to another store.
        if prefix:
            check_key(prefix)
        self._check_open()
        watch = StoreWatch(prefix, after)
        self._watches.add(watch)
        # In its own context, so that a watch from a handler does not end with the deadline of that call.
        following = asyncio.create_task(
            self._follow(prefix, after, watch), name=f"watch-{self.node_id}", context=contextvars.Context()
        )
        try:
            async for change in watch:
                yield change
        finally:
            self._watches.discard(watch)
            following.cancel()
            with suppress(asyncio.CancelledError):
                await following

    @override
    async def barrier(self) -> int:
        return int((await self._request({"do": "barrier"})).head["revision"])

    async def continue_after(self, revision: int) -> None:
        """Give later writes larger revisions than this one."""
        await self._request({"do": "continue", "revision": revision})

    @override
    async def read(self, keys: Sequence[str]) -> tuple[Entry | None, ...]:
        records = await self._list_records({"do": "read", "keys": [check_key(key) for key in keys]})
        return tuple(entry_of(record) for record in records)

    async def close(self) -> None:
        """End all watches; further calls raise."""
        self._closed = True
        for watch in self._watches:
            watch.close()

    def __repr__(self) -> str:
        return f"<RemoteConsensusStore of node {self.node_id!r}{' closed' if self._closed else ''}>"

    # -- calls ---------------------------------------------------------------------------------------------------------

    @override
    async def _write(self, action: str, key: str, value: bytes | None, revision: int, op_id: str) -> int:
        # The attempt is retried until its result is known. The holder recognises retried attempts by the op_id.
        head = {"do": action, "key": check_key(key), "revision": revision, "op_id": op_id or secrets.token_hex(8)}
        request = Record(head, value).encoded()
        backoff = self._backoff()
        doubtful = False
        if asyncio.get_running_loop().time() > self._heard_s + HEARD_S:
            # A holder that stands still would find the write later, and make it although the caller has given up.
            payload = Record({"do": "get", "key": key}).encoded()
            await backoff.retry(lambda: self._ask(payload, backoff))
        while True:
            try:
                return int((await self._ask(request, backoff)).head["revision"])
            except NoAnswerError:
                doubtful = True
                await backoff.wait(UnknownOutcomeError(key))
            except (NotSentError, ConflictError, NoQuorumError, StoreMovedError, StoreWriteError) as error:
                # An earlier attempt without a response may still be executed, so the result is unknown.
                failure = UnknownOutcomeError(key) if doubtful else error
                if not isinstance(error, NotSentError):
                    raise failure from error
                await backoff.wait(failure, None if doubtful else NOT_SENT_WAIT_S)

    async def _request(self, head: Mapping[str, object]) -> Record:
        request = Record(head).encoded()
        backoff = self._backoff()
        return await backoff.retry(lambda: self._ask(request, backoff))

    async def _list_records(self, head: Mapping[str, object]) -> list[Record]:
        request = Record(head).encoded()
        return await self._backoff().retry(lambda: self._collect(request))

    async def _ask(self, request: bytes, backoff: RetryBackoff) -> Record:
        self._check_open()
        sent_s = asyncio.get_running_loop().time()
        with reaching(self._messenger, self._name):
            reply = await self._messenger.request(_subject(self.node_id, "call"), request, timeout_s=backoff.attempt_s)
        self._heard_s = sent_s
        return checked(next(records(bytearray(reply.data))))

    async def _collect(self, request: bytes) -> list[Record]:
        self._check_open()
        return [record async for record in self._stream("call", request, LISTING_S)]

    async def _follow(self, prefix: str, after: int, watch: StoreWatch) -> None:
        """Pass on the changes from the holder. After an interruption, begin again after the last one."""
        retries = 0
        while True:
            request = Record({"do": "watch", "prefix": prefix, "after": after}).encoded()
            try:
                async with aclosing(self._stream("watch", request, WATCH_S)) as records:
                    async for record in records:
                        change = Change(record.head["key"], record.value, int(record.head["revision"]))
                        watch.put(change)
                        after = change.revision
                        retries = 0
            except StoreMovedError as error:
                return watch.close(error)
            except (NotSentError, NoAnswerError, NoQuorumError) as error:
                logger.debug("resubscribing to the store of node %s: %s", self.node_id, error)
            await asyncio.sleep(backoff_delay(*BACKOFF_S, retries=retries))
            retries += 1

    async def _stream(self, endpoint: str, request: bytes, timeout_s: float) -> AsyncGenerator[Record]:
        arrived = bytearray()
        with reaching(self._messenger, self._name):
            chunks = self._messenger.stream(_subject(self.node_id, endpoint), request, timeout_s=timeout_s)
            async with aclosing(chunks):
                async for chunk in chunks:
                    arrived += chunk
                    for record in records(arrived):
                        yield checked(record)

    def _backoff(self) -> RetryBackoff:
        return RetryBackoff(self.timeout_s, f"node {self.node_id!r}, which holds the decisions")

    def _check_open(self) -> None:
        if self._closed:
            raise NoQuorumError("this store is closed")
        if self._gate is not None:
            self._gate()


class _StoreEndpoints:
    """Handles the requests of other nodes on the holder."""

    def __init__(self, store: LocalConsensusStore) -> None:
        self._store = store

    def handle(self, call: Call) -> Awaitable[bytes] | AsyncIterator[bytes]:
        """Handle a request: a listing as a stream, anything else in one message."""
        request = next(records(bytearray(call.data)))
        return self._list(request.head) if request.head["do"] in ("entries", "read") else self._do(request)

    async def watch(self, call: Call) -> AsyncIterator[bytes]:
        """Send changes until the reader ends the stream."""
        head = next(records(bytearray(call.data))).head
        changes = self._store.watch(str(head["prefix"]), after=int(head["after"]))
        try:
            async for change in changes:
                yield Record({"key": change.key, "revision": change.revision}, change.value).encoded()
        except REPORTED_ERRORS as error:
            yield refusal(error).encoded()
        finally:
            if isinstance(changes, AsyncGenerator):
                await changes.aclose()

    async def _do(self, request: Record) -> bytes:
        head = request.head
        store = self._store
        op_id = str(head.get("op_id", ""))
        try:
            match head["do"]:
                case "get":
                    return record_of(await store.get(head["key"])).encoded()
                case "create":
                    revision = await store.create(head["key"], request.value or b"", op_id=op_id)
                case "update":
                    revision = await store.update(head["key"], request.value or b"", head["revision"], op_id=op_id)
                case "delete":
                    revision = await store.delete(head["key"], head["revision"], op_id=op_id)
                case "barrier":
                    revision = await store.barrier()
                case "continue":
                    revision = int(head["revision"])
                    await store.continue_after(revision)
                case other:
                    raise ValueError(f"a store cannot {other!r}")
        except REPORTED_ERRORS as error:
            return refusal(error).encoded()
        return Record({"revision": revision}).encoded()

    async def _list(self, head: Mapping[str, Any]) -> AsyncIterator[bytes]:
        try:
            found: Sequence[Entry | None] = (
                await self._store.read(head["keys"])
                if head["do"] == "read"
                else await self._store.entries(head["prefix"])
            )
        except REPORTED_ERRORS as error:
            yield refusal(error).encoded()
            return
        for entry in found:
            yield record_of(entry).encoded()


def _subject(node_id: str, endpoint: str) -> str:
    return f"af.store.{node_id}.{endpoint}"
