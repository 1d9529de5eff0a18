"""Consensus store of several voters: one replicated stream of NATS JetStream with one message for each entry.

The servers implement Raft. This module interprets their responses: which failures mean that nothing was written, which
leave that open, and how a retried call finds its result. Responses of the stream's leader alone may be outdated,
because a leader without followers still responds for a while, even beside its successor. So the majority confirms the
result of `read`, a conflict, and the starts by which replicas are checked.
"""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import AsyncGenerator, Awaitable, Collection, Coroutine, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any, override

from app_framework.cluster.errors import (
    ConflictError,
    NoAnswerError,
    NoQuorumError,
    NotSentError,
    UnknownOutcomeError,
    UnstableError,
    ValueTooLargeError,
)
from app_framework.cluster.store.interface import VALUE_BYTES_MAX, Change, ConsensusStore, Entry, check_key, check_value
from app_framework.cluster.store.jetstream_api import (
    DELETION,
    DUPLICATE_IN_PROCESS,
    EXPECTED,
    EXPECTED_SUBJECT,
    HISTORY,
    MAX_BYTES_REQUIRED,
    MAYBE_WRONG_LAST_SEQUENCE,
    MESSAGE_ID,
    STREAM_EXISTS,
    TTL,
    WRONG_LAST_SEQUENCE,
    Ack,
    JetStreamApi,
    RefusedError,
    Stored,
    group_members,
)
from app_framework.cluster.store.jetstream_write import WriteCall, operation_id
from app_framework.cluster.store.replica_check import ReplicaCheck
from app_framework.cluster.store.retry_backoff import NOT_SENT_WAIT_S, RetryBackoff
from app_framework.cluster.store.shared_confirmations import SharedConfirmations
from app_framework.cluster.store.snapshot import VOTER_STARTS
from app_framework.cluster.store.stream_follower import StreamFollower, WatchProgress
from app_framework.messaging.errors import PayloadTooLargeError
from app_framework.messaging.messenger import Messenger

STREAM = "af_consensus"
PREFIX = "af.consensus"
TIMEOUT_S = 5.0
"""The time after which a call gives up."""
DUPLICATE_WINDOW_S = 120
DELETIONS_RETAINED_S = 24 * 3600
"""Time for which deletions are retained. A watcher that was away for longer finds them by its next listing."""
RELIST_S = 300.0
CONFIRMED_S = 0.02
"""The time after a confirmed write in which the next one does not ask for the majority first."""
PROBE_S = 0.3
ADMIN_TIMEOUT_S = 5.0
RESERVED_BYTES = (256 << 20, 64 << 20, 16 << 20)
"""The sizes to try for the stream in an account that requires one."""
READS_IN_FLIGHT = 32
KNOWN_MAX = 4096
"""The number of entries whose earlier writes are cached. For others they are read before a write."""

_SECOND_NS = 1_000_000_000
_WRONG = (WRONG_LAST_SEQUENCE, MAYBE_WRONG_LAST_SEQUENCE)


@dataclass(frozen=True, slots=True)
class StreamInfo:
    """State of the stream, as its leader reports it."""

    replicas: int  # the configured number of copies
    leader: str  # the name of its leading server
    group: Mapping[str, bool]  # the name of every server with a copy, and whether that copy is current
    last_revision: int  # the newest revision


class JetStreamConsensusStore(ConsensusStore):
    """The consensus store on a group of servers, for one node. It belongs to the messenger's event loop.

    Args:
        messenger: the node's connection.
        stream: the name of the stream.
        prefix: the first tokens of its subjects.
        timeout_s: the time after which a call gives up.
        deletions_retained_s: how long the stream keeps the tombstone of a deleted entry.
        relist_s: how often a watch compares its reported changes with a full listing.
    """

    def __init__(
        self,
        messenger: Messenger,
        *,
        stream: str = STREAM,
        prefix: str = PREFIX,
        timeout_s: float = TIMEOUT_S,
        deletions_retained_s: int = DELETIONS_RETAINED_S,
        relist_s: float = RELIST_S,
    ) -> None:
        self.stream = stream
        self.prefix = prefix
        self.timeout_s = timeout_s
        self.deletions_retained_s = deletions_retained_s
        self.relist_s = relist_s
        self._api = JetStreamApi(messenger, stream)
        self._entries = f"{prefix}.entry."
        self._sentinel_subject = f"{prefix}.mark"
        self._followers: set[StreamFollower] = set()
        self._replica_check = ReplicaCheck(self._subject(VOTER_STARTS), self._read_from_leader, self._read_confirmed)
        self._confirmations = SharedConfirmations()
        self._known: dict[str, _Known] = {}
        self._confirmed_s = float("-inf")
        """The time at which this node sent the last message that a majority has stored."""
        self._closed = False

    # -- the contract --------------------------------------------------------------------------------------------------

    @override
    async def get(self, key: str) -> Entry | None:
        return self._entry(key, await self._last(self._subject(key), self._backoff()))

    @override
    async def entries(self, prefix: str = "") -> tuple[Entry, ...]:
        # All entries are of one moment after the call began.
        listing, _ = await self._listing(prefix, await self.barrier())
        return tuple(
            Entry(key, message.data, message.revision)
            for key, message in sorted(listing.items())
            if not message.is_deletion
        )

    @override
    async def watch(self, prefix: str = "", *, after: int = 0) -> AsyncGenerator[Change]:
        # A regular full listing finds changes that the subscription missed.
        self._check_open()
        follower = self._follower(self._subjects(prefix), after)
        progress = WatchProgress(after)
        self._followers.add(follower)
        loop = asyncio.get_running_loop()
        relist_at_s = loop.time() + self.relist_s
        try:
            async with aclosing(follower.messages()) as messages:
                async for stored in messages:
                    if stored is not None:
                        if self._is_below(prefix, stored.subject):
                            self._learn(stored)
                            for change in progress.took(self._key(stored.subject), stored):
                                yield change
                    elif loop.time() >= relist_at_s:
                        relist_at_s = loop.time() + self.relist_s
                        missed = asyncio.create_task(self._missed(prefix, progress), context=contextvars.Context())
                        for change in await missed:
                            yield change
        finally:
            self._followers.discard(follower)

    @override
    async def barrier(self) -> int:
        return await self._write_sentinel(self._backoff())

    @override
    async def read(self, keys: Sequence[str]) -> tuple[Entry | None, ...]:
        distinct = [*dict.fromkeys(keys)]
        found = dict(zip(distinct, await self._read_confirmed([self._subject(key) for key in distinct]), strict=True))
        return tuple(self._entry(key, found[key]) for key in keys)

    async def close(self) -> None:
        """End all watches; further calls raise."""
        self._closed = True
        for follower in tuple(self._followers):
            follower.close()

    # -- the stream ----------------------------------------------------------------------------------------------------

    async def create_stream(self, replicas: int, first_revision: int) -> None:
        """Create the stream, with this revision for its first write. Does nothing if it exists.

        Raises:
            NoQuorumError: the servers have no leader yet.
            UnstableError: there are not enough servers yet, or JetStream refuses for another reason (`number`).
        """
        await self._admin("INFO", timeout_s=PROBE_S)  # without a leader the next request would wait in vain
        config = {
            "name": self.stream,
            "subjects": [f"{self.prefix}.>"],
            "storage": "file",
            "num_replicas": replicas,
            "first_seq": first_revision,
            "max_msgs_per_subject": 1,
            "retention": "limits",
            "discard": "new",
            "duplicate_window": DUPLICATE_WINDOW_S * _SECOND_NS,
            "allow_msg_ttl": True,
            "deny_delete": True,
            "deny_purge": True,
        }
        try:
            await self._create(config)
        except RefusedError as error:
            if error.number != MAX_BYTES_REQUIRED:
                raise
            await self._create_with_limit(config)

    async def _create_with_limit(self, config: Mapping[str, object]) -> None:
        """Create the stream with the largest size that the account can still reserve."""
        for size in RESERVED_BYTES:
            try:
                return await self._create({**config, "max_bytes": size})
            except (RefusedError, NotSentError) as error:
                refusal = error
        reason = f"the account has max_bytes_required, and cannot reserve {size >> 20} MiB: {refusal.reason}"
        raise UnstableError(reason)

    async def _create(self, config: Mapping[str, object]) -> None:
        try:
            await self._admin(f"STREAM.CREATE.{self.stream}", config)
        except RefusedError as error:
            if error.number != STREAM_EXISTS:
                raise

    async def info(self, servers: Collection[str] = ()) -> StreamInfo:
        """Return the state of the stream.

        Args:
            servers: names of servers that may have a copy; see `group_members`.

        Raises:
            NoQuorumError: the stream has no leader or does not exist.
        """
        response = await self._admin(f"STREAM.INFO.{self.stream}")
        cluster = response.get("cluster") or {}
        leader = str(cluster.get("leader") or "")
        if not leader:
            raise NoQuorumError("the stream has no leader")
        group = group_members(cluster, servers)
        return StreamInfo(int(response["config"]["num_replicas"]), leader, group, int(response["state"]["last_seq"]))

    async def scale(self, replicas: int) -> None:
        """Change the number of copies of the stream. Does nothing if it has that number.

        Raises:
            NoQuorumError: the servers have no leader.
            UnstableError: there are not enough servers yet (10005). Try again later.
        """
        config = dict((await self._admin(f"STREAM.INFO.{self.stream}"))["config"])
        if config["num_replicas"] != replicas:
            await self._admin(f"STREAM.UPDATE.{self.stream}", {**config, "num_replicas": replicas})

    async def move_leader(self, server: str) -> None:
        """Request that a server with a copy of the stream leads its group.

        Raises:
            NoQuorumError: the servers have no leader.
            UnstableError: the server is not ready for it. Try again later.
        """
        await self._admin(f"STREAM.LEADER.STEPDOWN.{self.stream}", {"placement": {"preferred": server}})

    def __repr__(self) -> str:
        return f"<JetStreamConsensusStore {self.stream!r}{' closed' if self._closed else ''}>"

    # -- writing -------------------------------------------------------------------------------------------------------

    @override
    async def renew(self, key: str, value: bytes, revision: int) -> int:
        # It needs no sentinel before it, which would double the writes of an idle cluster.
        return await self._write("renew", key, check_value(key, value), revision, "")

    @override
    async def _write(self, action: str, key: str, value: bytes | None, expected: int, op_id: str) -> int:
        # The attempt is retried until its result is known.
        call = WriteCall(key, expected, operation_id(action, key, expected, op_id), last=expected)
        subject = self._subject(key)
        backoff = self._backoff()
        if action != "create" and expected < 1:
            raise ConflictError(key, expected)
        headers = {} if value is not None else {DELETION: "1", TTL: f"{self.deletions_retained_s}s"}
        before = await self._before(call, subject, backoff)
        if expected and before.is_deletion:
            raise ConflictError(key, expected)  # the stream would accept it, but the entry is gone
        headers |= {MESSAGE_ID: call.operation, HISTORY: before.history}
        while True:
            is_confirmed = asyncio.get_running_loop().time() <= self._confirmed_s + CONFIRMED_S
            if not (is_confirmed or call.is_doubtful or action == "renew"):
                # A leader that has just lost its followers would keep the write, and make it when they are back.
                await self._write_sentinel(backoff)
            try:
                ack = await self._publish(subject, value or b"", {**headers, EXPECTED: str(call.last)}, backoff)
                if not ack.duplicate:
                    self._learn(Stored(subject, ack.revision, headers, b""))
                return ack.revision
            except PayloadTooLargeError as error:
                raise ValueTooLargeError(key, len(value or b""), min(error.limit_bytes, VALUE_BYTES_MAX)) from error
            except NoAnswerError:
                call.is_doubtful = True
                await backoff.wait(UnknownOutcomeError(key))
            except NotSentError as error:
                await backoff.wait(call.failure(error), None if call.is_doubtful else NOT_SENT_WAIT_S)
            except RefusedError as error:
                if error.number in _WRONG:
                    written = await self._resolve(call, subject, backoff)
                    if written is not None:
                        return written
                    headers[HISTORY] = (await self._before(call, subject, backoff)).history
                elif error.number == DUPLICATE_IN_PROCESS:
                    await backoff.wait(UnknownOutcomeError(key))
                else:
                    raise call.failure(NoQuorumError(error.reason)) from error

    async def _write_sentinel(self, backoff: RetryBackoff) -> int:
        """Write a sentinel through the majority, and return its revision."""
        return (await backoff.retry(lambda: self._publish(self._sentinel_subject, b"", {}, backoff))).revision

    async def _resolve(self, call: WriteCall, subject: str, backoff: RetryBackoff) -> int | None:
        """Find out why the subject has another revision than the call expected.

        Returns the revision that an earlier attempt of this call has written; None if the call may be tried again.

        Raises:
            ConflictError: it is a conflict.
        """
        try:
            found = await self._read_for_write(call, subject, backoff)
        except NoQuorumError as error:
            raise UnknownOutcomeError(call.key) from error
        written = found.revision_of(call.operation) if found else None
        if written is not None:
            return written
        if not call.agrees_with(found):
            raise call.failure(call.conflict(found))
        now = found.revision if found else 0
        if now == call.last:  # an earlier write of the entry is still being removed
            await backoff.wait(call.failure(NoQuorumError(f"the last write of {call.key!r} is still under way")))
        call.last = now
        return None

    async def _read_for_write(self, call: WriteCall, subject: str, backoff: RetryBackoff) -> Stored | None:
        """Return the last message of a subject. If it conflicts with the call, the conflict is certain.

        A former leader may refuse a write that its successor stores, and report the entry as it was before. So a
        sentinel confirms the conflict. A busy entry needs none, so its writers are not held up: a revision after the
        expected one rules out the write, and a revision that grows between two reads comes from the real leader.
        """
        earlier = call.expected or None
        while True:
            found = await self._last(subject, backoff)
            revision = found.revision if found else 0
            if call.agrees_with(found) or (found and found.revision_of(call.operation)):
                return found
            if (earlier is not None and revision > earlier) or await self._confirm(subject, found, backoff):
                return found
            earlier = revision
            await backoff.wait(NoQuorumError("the voting servers do not confirm the conflict"))

    async def _before(self, call: WriteCall, subject: str, backoff: RetryBackoff) -> _Known:
        """Return the cached facts about the message that a write will replace."""
        revision = call.last
        if revision == 0:
            return _NOT_KNOWN
        known = self._known.get(subject)
        if known is None or known.revision != revision:
            try:
                self._learn(await self._read_for_write(call, subject, backoff))
            except NoQuorumError:
                return _NOT_KNOWN  # the write will find the conflict
            known = self._known.get(subject)
        return known if known is not None and known.revision == revision else _NOT_KNOWN

    def _learn(self, stored: Stored | None) -> None:
        if stored is not None:
            self._known.pop(stored.subject, None)
            self._known[stored.subject] = _Known(stored.revision, stored.history, stored.is_deletion)
            if len(self._known) > KNOWN_MAX:
                del self._known[next(iter(self._known))]

    async def _publish(self, subject: str, data: bytes, headers: Mapping[str, str], backoff: RetryBackoff) -> Ack:
        self._check_open()
        sent_s = asyncio.get_running_loop().time()
        ack = await self._api.publish(subject, data, headers, timeout_s=backoff.attempt_s)
        self._confirmed_s = sent_s
        return ack

    # -- reading -------------------------------------------------------------------------------------------------------

    async def _last(self, subject: str, backoff: RetryBackoff) -> Stored | None:
        """Return the last message of a subject from the leader. It may be outdated."""

        def attempt() -> Awaitable[Stored | None]:
            self._check_open()
            return self._api.last(subject, timeout_s=backoff.attempt_s)

        try:
            found = await backoff.retry(attempt)
        except RefusedError as error:
            raise NoQuorumError(error.reason) from error
        self._learn(found)
        return found

    async def _read_from_leader(self, subjects: Sequence[str]) -> list[Stored | None]:
        backoff = self._backoff()
        return await _gather_results([self._last(subject, backoff) for subject in subjects])

    async def _read_confirmed(self, subjects: Sequence[str]) -> list[Stored | None]:
        """Return the last messages of different subjects as they were at one moment after the call began."""
        # A sentinel confirms the leader's response. It is a message that the majority accepts only if the entry still
        # has the revision that was read. So the result does not depend on which server leads, or believes to lead. With
        # several keys, all sentinels come after all reads. Just before the first sentinel, every entry had the returned
        # revision.
        backoff = self._backoff()
        while True:
            found = await _gather_results([self._last(subject, backoff) for subject in subjects])
            sentinels = await _gather_results(
                [self._confirm(subject, message, backoff) for subject, message in zip(subjects, found, strict=True)]
            )
            newest = max((message.revision for message in found if message), default=0)
            if all(sentinel > newest for sentinel in sentinels):
                return found
            await backoff.wait(NoQuorumError("the entries change faster than they can be read"))

    async def _confirm(self, subject: str, found: Stored | None, backoff: RetryBackoff) -> int:
        """Write a sentinel that is accepted only if a subject still has the message that was read.

        Returns 0 if it has another one.
        """
        revision = found.revision if found else 0
        return await self._confirmations.confirm(
            subject, revision, lambda: self._send_confirmation(subject, revision, backoff)
        )

    async def _send_confirmation(self, subject: str, revision: int, backoff: RetryBackoff) -> int:
        headers = {EXPECTED: str(revision), EXPECTED_SUBJECT: subject}
        while True:
            try:
                return (
                    await backoff.retry(lambda: self._publish(self._sentinel_subject, b"", headers, backoff))
                ).revision
            except RefusedError as error:
                if error.number == WRONG_LAST_SEQUENCE:
                    return 0
                # Another sentinel for the same entry is being written. Without a majority that does not end.
                await backoff.wait(NoQuorumError("the voting servers do not confirm what was read"))

    async def _listing(self, prefix: str, sentinel: int) -> tuple[dict[str, Stored], int]:
        """Return the newest message of every key at one moment not before a sentinel, and the position of that moment.

        Any replica with the history of the leader may respond. The listing is complete at the end of its stream, and
        new enough when it contains the sentinel.
        """
        found: dict[str, Stored] = {}
        follower = self._follower((*self._subjects(prefix), self._sentinel_subject), finds_end=True)
        try:
            async with asyncio.timeout(self.timeout_s), aclosing(follower.messages()) as messages:
                async for stored in messages:
                    if stored is not None:
                        if self._is_below(prefix, stored.subject):
                            found[self._key(stored.subject)] = stored
                    elif follower.last >= sentinel:
                        if follower.is_at_end:
                            break
                        await self.barrier()  # the next batch needs a message to find the end
        except TimeoutError:
            raise NoQuorumError(f"the entries could not be listed within {self.timeout_s:g} s") from None
        return found, follower.last

    async def _missed(self, prefix: str, progress: WatchProgress) -> tuple[Change, ...]:
        """Return the changes that a watch has missed, by comparing with a full listing.

        Without a majority there are none now, and the next listing finds them.
        """
        try:
            listing, position = await self._listing(prefix, await self.barrier())
        except NoQuorumError:
            return ()
        return progress.missed(listing, position)

    def _entry(self, key: str, stored: Stored | None) -> Entry | None:
        return None if stored is None or stored.is_deletion else Entry(key, stored.data, stored.revision)

    # -- internals -----------------------------------------------------------------------------------------------------

    def _subject(self, key: str) -> str:
        return self._entries + check_key(key)

    def _key(self, subject: str) -> str:
        return subject[len(self._entries) :]

    def _follower(self, subjects: Sequence[str], after: int = 0, *, finds_end: bool = False) -> StreamFollower:
        return StreamFollower(
            self._api, subjects, after, all_subjects=f"{self.prefix}.>", check=self._replica_check, finds_end=finds_end
        )

    def _is_below(self, prefix: str, subject: str) -> bool:
        """Return whether a subject is that of an entry whose key is the prefix or begins with it."""
        return f"{subject}.".startswith(f"{self._subject(prefix)}." if prefix else self._entries)

    def _subjects(self, prefix: str) -> tuple[str, ...]:
        return (self._subject(prefix), f"{self._subject(prefix)}.>") if prefix else (f"{self._entries}>",)

    def _backoff(self) -> RetryBackoff:
        return RetryBackoff(self.timeout_s, "no voting server responds")

    def _check_open(self) -> None:
        if self._closed:
            raise NoQuorumError("this store is closed")

    async def _admin(
        self, operation: str, body: Mapping[str, object] | None = None, *, timeout_s: float = ADMIN_TIMEOUT_S
    ) -> Mapping[str, Any]:
        self._check_open()
        try:
            return await self._api.request(operation, body, timeout_s=timeout_s)
        except NoAnswerError as error:
            raise NoQuorumError(f"no voting server responds ({error})") from error


@dataclass(frozen=True, slots=True)
class _Known:
    """Cached facts about the newest message of a subject."""

    revision: int
    history: str
    is_deletion: bool


_NOT_KNOWN = _Known(0, "", is_deletion=False)


async def _gather_results[T](work: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
    """Return the results of several coroutines, a limited number of them at once.

    When one fails, the others are cancelled.
    """
    gate = asyncio.Semaphore(READS_IN_FLIGHT)

    async def gated(coroutine: Coroutine[Any, Any, T]) -> T:
        async with gate:
            return await coroutine

    tasks = [asyncio.ensure_future(gated(coroutine)) for coroutine in work]
    try:
        return await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
