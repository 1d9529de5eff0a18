"""The replicas of a keyed table on one node. Events of all partitions that arrive together share one transaction."""

from __future__ import annotations

import asyncio
import itertools
import math
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from concurrent.futures import Executor
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.files.disk import diagnose_disk
from app_framework.storage.errors import DatabaseWriteError, TooManyWritesError
from app_framework.storage.soundness import DamagedFileError
from app_framework.tables.copy_window import CopyWindow
from app_framework.tables.file import TableFile
from app_framework.tables.history import ReplicaId
from app_framework.tables.partition import (
    ANNOUNCED_S,
    LEASE_S,
    ClientReply,
    Effect,
    FeedPosition,
    FetchRecord,
    PartitionRecord,
    PartitionReplica,
    PartitionState,
    Propose,
    ReplaceFile,
    Row,
    Send,
    Work,
)
from app_framework.tables.partition_messages import Addressed

TICK_S = 0.25
WATCH_S = 0.9
"""The time between two checks of a table whose partitions are all quiescent."""
LEASE_WAIT_S = 0.5
"""The time that a list waits for leases, before it goes on with the partitions that have one."""
EVENTS_MAX = 1_024
WAITING_MAX = 10_000
ROOM_BYTES = 16 << 20
"""The free space with which a node whose disk was full has copies again."""

Outcome = tuple[str, Any]
Event = tuple[int, str, tuple[Any, ...]]
"""The number of a partition, and a method of `PartitionReplica` with its arguments."""


class Serving(NamedTuple):
    """The reads that an owner may serve without asking the other replicas.

    Args:
        from_s: the time from which it may.
        until_s: the time at which its lease ends.
        committed: the largest number of a row that every active replica has.
    """

    from_s: float
    until_s: float
    committed: int


class StoredPartitions:
    """The replicas of all partitions of a table, and the file that has them.

    There is no network and no clock here, so tests run the same code in simulated time.

    Args:
        node: the node that has them.
        file: the file.
        partitions: the number of partitions.
        now_s: see `PartitionReplica`, also for the options.
    """

    def __init__(self, node: str, file: TableFile, partitions: int, now_s: float, **options: Any) -> None:
        self.file = file
        self.is_full = False
        self.id = (node, file.id)
        self.partitions = self._replicas(partitions, now_s, **options)
        self._lasting_options = {name: value for name, value in options.items() if name == "announced_s"}
        self._serving: dict[int, Serving] = {}
        """For each partition that this node owns, which reads it may serve at once."""

    def _replicas(self, partitions: int, now_s: float, **options: Any) -> list[PartitionReplica]:
        """Return replicas with the state that the file has."""
        file = self.file
        stored = self.file.states()
        window = CopyWindow()
        return [
            PartitionReplica(
                self.id,
                file.rows(number),
                stored.get(number) or PartitionState(),
                now_s,
                numbers_after=file.numbers_after,
                window=window,
                **options,
            )
            for number in range(partitions)
        ]

    @staticmethod
    def found(file: TableFile, partitions: int) -> None:
        """Make an empty file the first copy of a new table."""
        with file.transaction():
            for number in range(partitions):
                file.save(number, PartitionState(copying=None, is_whole=True))
            file.remove_mark()  # the next opening is the first one in which changes get numbers

    def only_confirm(self, events: Sequence[Event]) -> bool:
        """Return whether events only confirm what the owner has sent. Then there is nothing to write."""
        return all(
            method == "receive" and self.partitions[number].is_confirmed_by(*arguments)
            for number, method, arguments in events
        )

    def handle(self, events: Sequence[Event], now_s: float) -> list[tuple[int, Effect]]:
        """Handle events, in one transaction if they may change the file, and return their effects."""
        numbers = {number for number, _, _ in events}
        if self.only_confirm(events):
            effects = self._effects(events, now_s)
        else:
            with self.file.transaction():
                effects = self._effects(events, now_s)
                if not self.is_full:
                    self.file.tidy()
                for number in numbers:
                    self.file.save(number, self.partitions[number].state)
        for number in numbers:
            replica = self.partitions[number]
            if replica.is_owner:
                serving = Serving(replica.serves_after_s, replica.lease_until_s(), replica.committed())
                self._serving[number] = serving
            else:
                self._serving.pop(number, None)
        return effects

    def _effects(self, events: Sequence[Event], now_s: float) -> list[tuple[int, Effect]]:
        return [
            (number, effect)
            for number, method, arguments in events
            for effect in getattr(self.partitions[number], method)(*arguments, now_s)
        ]

    def read_at(self, number: int, key: str, now_s: float) -> Row | None:
        """Return a row at once, if this node may do that without asking the other replicas.

        Raises:
            LookupError: it may not. `PartitionReplica.execute` finds out what the row is.
        """
        serving = self._serving.get(number)
        if serving is None or not serving.from_s <= now_s < serving.until_s:
            raise LookupError(number)
        self.partitions[number].used_s = now_s
        row = self.file.read(number, key)
        if row is not None and row.sequence > serving.committed:
            raise LookupError(number)  # another replica may lack it, and would respond differently after a failure
        return row

    def recover(self, now_s: float) -> None:
        """Begin again from what the file has, because the replicas in memory are ahead of it."""
        former = self.partitions
        # No other node can take over a partition without further active replicas, so its reads go on.
        self._serving = {number: serving for number, serving in self._serving.items() if serving.until_s == math.inf}
        self.partitions = self._replicas(len(former), now_s, **self._lasting_options)
        for replica, before in zip(self.partitions, former, strict=True):
            replica.met = before.met
            replica.is_ahead = before.is_ahead
            replica.is_current = before.is_current
        for number, serving in self._serving.items():
            self.partitions[number].serves_after_s = serving.from_s


class TableReplicas(StoredPartitions):
    """The replicas of a table on this node. It belongs to one event loop.

    Args:
        node: the name of this node.
        file: the file with the replicas.
        partitions: the number of partitions.
        threads: the threads that write.
        send: sends messages to another node.
        propose: writes a new record of a partition into the consensus store.
        fetch: reads the records again.
        replace: opens the file again as an older copy of itself.
        starting_s: see `PartitionReplica`.
        is_ahead: see `PartitionReplica`.
        announced_s: see `PartitionReplica`.

    Attributes:
        is_quiescent: whether all partitions are quiescent.
        is_full: whether the disk accepts no changes. Meanwhile, other nodes go on without this one.
    """

    def __init__(
        self,
        node: str,
        file: TableFile,
        partitions: int,
        *,
        threads: Executor | None,
        send: Callable[[str, list[Addressed]], object],
        propose: Callable[[int, PartitionRecord], object],
        fetch: Callable[[], object],
        replace: Callable[[], object],
        starting_s: float = 0.0,
        is_ahead: bool = False,
        announced_s: Callable[[ReplicaId], float] = lambda replica: -math.inf,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        super().__init__(
            node, file, partitions, self._loop.time(), starting_s=starting_s, is_ahead=is_ahead, announced_s=announced_s
        )
        self._announced_s = announced_s
        self._threads = threads
        self._send = send
        self._propose = propose
        self._fetch = fetch
        self._replace = replace
        self.is_quiescent = False
        self._records: Sequence[PartitionRecord] = ()
        self._peers: Collection[ReplicaId] = ()
        """The other active replicas of all partitions."""
        self._stirred = asyncio.Event()
        """Set after events, which may have ended a quiescence."""
        self._listeners: list[asyncio.Event] = []
        self._events: list[Event] = []
        self._running: asyncio.Future[list[tuple[int, Effect]]] | None = None
        self._waiting: dict[int, asyncio.Future[Outcome]] = {}
        self._requests = itertools.count(1)
        self._tasks = BackgroundTasks(f"table file {file.path.stem}")
        self._tasks.start(self._tick(), "partitions")

    def serves(self, number: int) -> bool:
        """Return whether no other node can own a partition now."""
        serving = self._serving.get(number)
        return serving is not None and serving.from_s <= self._loop.time() < serving.until_s

    def accepts(self, number: int) -> bool:
        """Return whether this node owns a partition, and waits for no former owner."""
        serving = self._serving.get(number)
        return serving is not None and serving.from_s <= self._loop.time() and self.partitions[number].has_met

    async def renew_leases(self, numbers: Sequence[int]) -> None:
        """Wait a moment for leases of partitions that this node owns, unless they have ones that last a while."""
        soon_s = self._loop.time() + LEASE_S / 3
        ending = [number for number in numbers if (serving := self._serving.get(number)) and serving.until_s < soon_s]
        if renewals := [self._request(number, "renew_lease") for number in ending[: WAITING_MAX - len(self._waiting)]]:
            await asyncio.wait([asyncio.gather(*renewals, return_exceptions=True)], timeout=LEASE_WAIT_S)

    def execute(self, number: int, work: Work) -> asyncio.Future[Outcome]:
        """Run work on a partition. The future has the outcome with its result; see `ClientReply`.

        Raises:
            TooManyWritesError: too many requests wait.
        """
        return self._request(number, "execute", work)

    def read_changes(self, number: int, after: FeedPosition) -> asyncio.Future[Outcome]:
        """Read the changes of a partition; see `PartitionReplica.read_changes`."""
        return self._request(number, "read_changes", after)

    def has_changes(self, number: int, after: FeedPosition) -> bool:
        """Return whether this node may serve a partition that may have changed since a position."""
        serving = self._serving.get(number)
        if serving is None or self._loop.time() < serving.from_s:
            return False
        return after.epoch < 0 or serving.committed != after.sequence

    def ends(self) -> dict[int, int]:
        """Return the number of the last change of each partition that this node owns."""
        return {number: self.partitions[number].state.end for number in tuple(self._serving)}

    @contextmanager
    def news(self) -> Iterator[asyncio.Event]:
        """Return an event that is set after each transaction."""
        event = asyncio.Event()
        self._listeners.append(event)
        try:
            yield event
        finally:
            self._listeners.remove(event)

    def _request(self, number: int, method: str, *arguments: Any) -> asyncio.Future[Outcome]:
        if len(self._waiting) >= WAITING_MAX:
            raise TooManyWritesError(WAITING_MAX)
        request = next(self._requests)
        waiter: asyncio.Future[Outcome] = self._loop.create_future()
        if not 0 <= number < len(self.partitions):  # another node has the record of a former table with this name
            waiter.set_result(("refused", None))
            return waiter
        self._waiting[request] = waiter
        self._add(number, method, request, *arguments)
        return waiter

    def leave(self) -> None:
        """Let other nodes take over all partitions."""
        for number in range(len(self.partitions)):
            self._add(number, "leave")

    def read(self, number: int, key: str) -> Row | None:
        """Return a row at once, if this node may do that without asking the other replicas.

        Raises:
            LookupError: it may not. `execute` finds out what the row is.
        """
        return self.read_at(number, key, self._loop.time())

    def receive(self, messages: Iterable[Addressed]) -> None:
        """Handle messages of another node."""
        for number, message in messages:
            if 0 <= number < len(self.partitions):
                self._add(number, "receive", message)

    def receive_records(self, records: Sequence[PartitionRecord]) -> None:
        """Take over the records of all partitions."""
        self._records = records
        self._peers = {replica for partition in records for replica in partition.active} - {self.id}
        for number, record in enumerate(records):
            known = self.partitions[number].state.record
            if known is None or record.order > known.order:
                self._add(number, "receive_record", record)

    async def close(self) -> None:
        """Stop after the present transaction."""
        await self._tasks.stop()
        self._events.clear()
        if self._running is not None:
            await asyncio.wait((self._running,))
        for waiter in self._waiting.values():
            if not waiter.done():
                waiter.set_result(("unknown", None))
        self.file.close()

    async def _tick(self) -> None:
        while True:
            if self.is_full:
                self._leave_if(bool(await asyncio.to_thread(diagnose_disk, self.file.path.parent, ROOM_BYTES)))
                self.receive_records(self._records)  # the file may lack some
            now_s = self._loop.time()
            for number in (due := self._due_partitions(now_s)):
                self._add(number, "tick")
            if due or self.is_full or self._running is not None or self._events:
                await asyncio.sleep(TICK_S)
            else:
                await self._quiesce(
                    min(
                        (partition.quiescent_until_s for partition in self.partitions if partition.state.record),
                        default=now_s,
                    )
                )

    def _due_partitions(self, now_s: float) -> list[int]:
        """Return the partitions that are not quiescent. One transaction is also due while the file has work left."""
        if self._are_announced(now_s) and not self.is_full:
            due = [
                n
                for n, partition in enumerate(self.partitions)
                if partition.quiescent_until_s <= now_s and partition.state.record
            ]
        else:
            due = [number for number, partition in enumerate(self.partitions) if not partition.is_quiescent(now_s)]
        return due or [0] * self.file.is_untidy

    def _are_announced(self, now_s: float) -> bool:
        return all(now_s - self._announced_s(peer) <= ANNOUNCED_S for peer in self._peers)

    async def _quiesce(self, until_s: float) -> None:
        """Wait until a time, an event, or the silence of another node."""
        timer: asyncio.TimerHandle

        def watch() -> None:
            nonlocal timer
            if (now_s := self._loop.time()) < until_s and self._are_announced(now_s):
                timer = self._loop.call_later(WATCH_S, watch)
            else:
                self._stirred.set()

        self._stirred.clear()
        self.is_quiescent = True
        timer = self._loop.call_later(WATCH_S, watch)
        try:
            await self._stirred.wait()
        finally:
            timer.cancel()
            self.is_quiescent = False

    def _leave_if(self, is_full: bool) -> None:
        self.is_full = is_full
        for replica in self.partitions:
            replica.is_leaving = is_full

    def _add(self, number: int, method: str, *arguments: Any) -> None:
        self._events.append((number, method, arguments))
        if self._running is None and len(self._events) == 1:
            self._stirred.set()
            self._loop.call_soon(self._begin)  # with all events that arrive until then

    def _begin(self) -> None:
        if self._running is not None or not self._events or self.file.soundness.damage:
            return
        events = self._events[:EVENTS_MAX]
        self._events = self._events[EVENTS_MAX:]
        if self.only_confirm(events):  # the way to a thread and back would take longer than the work
            try:
                effects = self.handle(events, self._loop.time())
            except Exception as error:  # a file that cannot be read
                self._fail(error, events)
            else:
                self._follow(effects)
            return
        self._running = self._loop.run_in_executor(self._threads, self.handle, events, self._loop.time())
        self._running.add_done_callback(lambda running: self._ended(running, events))

    def _ended(self, running: asyncio.Future[list[tuple[int, Effect]]], events: Sequence[Event]) -> None:
        self._running = None
        if (error := running.exception()) is not None:
            self._fail(error, events)
        else:
            self._follow(running.result())

    def _follow(self, effects: Sequence[tuple[int, Effect]]) -> None:
        """Send the responses and messages that follow from events, and begin with the next events."""
        messages: defaultdict[str, list[Addressed]] = defaultdict(list)
        for number, effect in effects:
            if isinstance(effect, ClientReply):
                if (waiter := self._waiting.pop(effect.request, None)) is not None and not waiter.done():
                    waiter.set_result((effect.outcome, effect.result))
            elif isinstance(effect, Send):
                messages[effect.node].append((number, effect.message))
            elif isinstance(effect, Propose):
                self._propose(number, effect.record)
            elif isinstance(effect, FetchRecord):
                self._fetch()
            elif isinstance(effect, ReplaceFile):
                self._replace()
        for node, listed in messages.items():
            self._send(node, listed)
        for event in self._listeners:
            event.set()
        self._begin()

    def _fail(self, error: BaseException, events: Sequence[Event]) -> None:
        """Begin again from what the file has, because the replicas in memory are ahead of it."""
        with suppress(DamagedFileError):
            self.file.soundness.diagnose(error)
        if self.file.soundness.damage:  # the file is about to be closed, which completes all requests
            self._serving.clear()
            return
        self.recover(self._loop.time())
        failed = _collect_requests(events)
        queued = _collect_requests(self._events)
        for request in self._waiting.keys() - queued:
            waiter = self._waiting.pop(request)
            if waiter.done():
                continue
            if request in failed:
                waiter.set_exception(error)
            else:  # an earlier transaction has written it, and not all copies had it
                waiter.set_result(("unknown", None))
        if isinstance(error, DatabaseWriteError):
            self._leave_if(True)
        else:
            self._loop.call_exception_handler(
                {"message": "a keyed table could not handle its events", "exception": error}
            )
        self._begin()


def _collect_requests(events: Sequence[Event]) -> set[int]:
    """Return the numbers of the requests of clients among some events."""
    return {arguments[0] for _, method, arguments in events if method in ("execute", "read_changes", "renew_lease")}
