"""Messengers without a server: a network in memory that several nodes of one process share.

It has the same guarantees as NATS: only bytes are sent, `publish` never calls a handler itself, messages arrive at most
once, queues are bounded, and requests without a subscriber are answered. Tests can delay, drop, duplicate, reorder and
hold messages, and split the network. The same seed gives the same faults.

>>> async def talk() -> None:
...     network = MemoryNetwork()
...     async def show(message: Message) -> None:
...         print(message.data.decode())
...     subscription = await network.bus("b").subscribe("greetings", show)
...     await network.bus("a").publish("greetings", b"hello")
...     await subscription.unsubscribe()
>>> asyncio.run(talk())
hello
"""

from __future__ import annotations

import asyncio
import contextvars
import itertools
import threading
import time
from collections import deque
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from random import Random
from typing import ClassVar, Literal

from app_framework.messaging.base_bus import NO_RESPONDERS, BaseBus, QueuedSubscription, running_loop
from app_framework.messaging.bus import NO_HEADERS, Handler, Message
from app_framework.messaging.errors import DisconnectedError
from app_framework.messaging.subject import (
    clean_headers,
    literal_prefix,
    words_match,
)

ANY_NODE = "*"
SUBJECTS_MAX = 1_024


class MemoryNetwork:
    """The common network of all buses in one process, which takes the place of a server. Tests can add faults.

    Args:
        seed: the seed for random choices: members of queue groups, faults, delays.
        message_bytes_max: the maximum size of a message, including headers.
        transcript_max: the maximum number of messages in the transcript.
    """

    def __init__(self, *, seed: int = 0, message_bytes_max: int = 1 << 20, transcript_max: int = 10_000) -> None:
        self.message_bytes_max = message_bytes_max
        self.interest_delay_s = 0.0
        self._random = Random(seed)  # noqa: S311 - random choices of tests, not a secret
        self._transcript: deque[tuple[float, DeliveryOutcome, str, str, str, int]] = deque(maxlen=transcript_max)
        """The fields of each entry. Tuples take a fraction of the time, and few are ever read."""
        self._matching: dict[str, list[MemorySubscription]] = {}
        """The subscriptions of recent subjects."""
        self._lock = threading.RLock()
        self._interest: dict[str, list[MemorySubscription]] = {}
        self._buses: dict[str, list[MemoryBus]] = {}
        self._faults: dict[tuple[str, str], Faults] = {}
        self._links: dict[tuple[str, str], MemoryLink] = {}
        self._group_of: dict[str, int] = {}
        self._split = self._silent = False
        self._cuts: set[tuple[str, str]] = set()
        """The directions in which everything is lost silently."""
        self._inboxes = itertools.count(1)
        self._latency = NO_FAULTS
        """The delay between two different nodes that have no other one."""
        self._on_message: Callable[[str, Message], None] | None = None

    def bus(self, name: str) -> MemoryBus:
        """Return a new connection of a node. Faults apply to all connections with the same name."""
        bus = MemoryBus(self, name)
        with self._lock:
            self._buses.setdefault(name, []).append(bus)
        return bus

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of nodes that have a connection."""
        return tuple(self._buses)

    @property
    def transcript(self) -> tuple[TranscriptEntry, ...]:
        """The last messages with their outcome, the oldest first."""
        return tuple(itertools.starmap(TranscriptEntry, tuple(self._transcript)))

    def faults(
        self,
        a: str,
        b: str,
        *,
        delay_s: float | tuple[float, float] = 0.0,
        drop: float = 0.0,
        duplicate: float = 0.0,
        reorder: float = 0.0,
        one_way: bool = False,
    ) -> None:
        """Set the faults for messages from now on. Without any fault, the link works perfectly again.

        Args:
            a: the name of a node. ``*`` stands for every node without a more specific rule.
            b: the name of the other node.
            delay_s: the delay, see `Faults`.
            drop: the share of messages that is lost.
            duplicate: the share of messages that arrives twice.
            reorder: the share of messages that later ones overtake.
            one_way: whether the faults apply only to messages from `a` to `b`.
        """
        faults = Faults(delay_s, drop, duplicate, reorder)
        with self._lock:
            for direction in _directions(a, b, one_way=one_way):
                self._faults[direction] = faults
                if faults == NO_FAULTS and ANY_NODE not in direction:
                    del self._faults[direction]

    def hold(self, a: str, b: str, *, one_way: bool = False) -> None:
        """Hold messages between two nodes until `release`."""
        with self._lock:
            for direction in _directions(a, b, one_way=one_way):
                self._links.setdefault(direction, MemoryLink(self._lock)).is_held = True

    def release(self, a: str, b: str) -> None:
        """Deliver the held messages between two nodes in their order, and let later ones pass."""
        with self._lock:
            for direction in _directions(a, b, one_way=False):
                for deliver in self._links.setdefault(direction, MemoryLink(self._lock)).release():
                    deliver()

    def forget(self, name: str) -> None:
        """Drop the held messages from and to a node, as if its process had ended. Later messages pass."""
        with self._lock:
            for direction, link in self._links.items():
                if name in direction:
                    link.drop_held()

    def split(self, *groups: Collection[str], silent: bool = False) -> None:
        """Split the network into groups of nodes that cannot reach each other. Nodes not listed form one more group.

        Args:
            groups: the names of the nodes in each group.
            silent: whether a request to another group runs into its deadline. Otherwise it fails at once, because it
                finds no subscriber.
        """
        with self._lock:
            self._group_of = {name: number for number, group in enumerate(groups) for name in group}
            self._split, self._silent = bool(groups), silent

    def heal(self) -> None:
        """Undo `split`."""
        self.split()

    def disconnect(self, name: str) -> None:
        """Disconnect all connections of a node. They buffer outgoing messages until `reconnect`."""
        for bus in tuple(self._buses.get(name, ())):
            bus.disconnect()

    def reconnect(self, name: str) -> None:
        """Reconnect the connections of a node. Its subscriptions still exist."""
        for bus in tuple(self._buses.get(name, ())):
            bus.reconnect()

    def reaches(self, a: str, b: str) -> bool:
        """Return whether messages from one node reach another now: both connected, not split, and none held."""
        there = all(any(bus.connected for bus in self._buses.get(name, ())) for name in (a, b))
        link, there = self._links.get((a, b)), there and (a, b) not in self._cuts
        return there and (not self._split or self._together(a, b)) and not (link is not None and link.is_held)

    def __repr__(self) -> str:
        faults = f", {len(self._faults)} faulty directions" if self._faults else ""
        return f"<MemoryNetwork {', '.join(self._buses) or 'without nodes'}{faults}{', split' if self._split else ''}>"

    def _cut_off(self, name: str, *, loses_sent: bool = False) -> None:
        """End the connections of a killed node without running any of its code.

        Args:
            name: the name of the node.
            loses_sent: whether its messages that are under way are lost, as if they were still in its buffers.
        """
        for bus in self._buses.pop(name, ()):
            bus._connected = False
            for subscription in bus._subscriptions:
                self._remove(subscription)
        self.forget(name)
        for (sender, _), link in self._links.items():
            if loses_sent and sender == name:
                link.drop_delayed()

    def _passage(self, a: str, b: str) -> Literal["open", "refused", "blocked"]:
        """Return what happens to the packets of a connection from one node to another."""
        if self._split and not self._together(a, b):
            return "blocked" if self._silent else "refused"
        link, drop = self._links.get((a, b)), self._faults_between(a, b).drop
        is_blocked = (link is not None and link.is_held) or (drop and self._random.random() < drop)
        return "blocked" if is_blocked or (a, b) in self._cuts else "open"

    def _delay_s(self, a: str, b: str) -> float:
        """Return the time that a packet takes from one node to another."""
        return self._faults_between(a, b).delay(self._random)

    def _add(self, subscription: MemorySubscription) -> None:
        with self._lock:
            self._matching.clear()
            self._interest.setdefault(literal_prefix(subscription.subject), []).append(subscription)

    def _remove(self, subscription: MemorySubscription) -> None:
        with self._lock:
            self._matching.clear()
            prefix = literal_prefix(subscription.subject)
            there = self._interest.get(prefix, [])
            if subscription in there:
                there.remove(subscription)
            if not there:
                self._interest.pop(prefix, None)

    def _leave(self, bus: MemoryBus) -> None:
        with self._lock:
            buses = self._buses.get(bus.name, [])
            if bus in buses:
                buses.remove(bus)

    def _route(self, sender: MemoryBus, message: Message) -> None:
        """Deliver a message to the subscribers of its subject. If there are none, answer the sender."""
        with self._lock:
            now_s = asyncio.get_running_loop().time()
            self._note(now_s, "sent", sender.name, "", message)
            if self._on_message is not None:
                self._on_message(sender.name, message)
            receivers = self._receivers(sender, message.subject, now_s)
            for receiver in receivers:
                self._send(sender, receiver, message, now_s)
            if not receivers and message.reply:
                answer = Message(message.reply, b"", NO_RESPONDERS)
                for receiver in self._receivers(sender, answer.subject, now_s):
                    receiver.offer(answer)

    def _receivers(self, sender: MemoryBus, subject: str, now_s: float) -> list[MemorySubscription]:
        plain: list[MemorySubscription] = []
        groups: dict[str, list[MemorySubscription]] = {}
        if (matching := self._matching.get(subject)) is None:
            if len(self._matching) >= SUBJECTS_MAX:
                self._matching.clear()
            words = subject.split(".")
            matching = self._matching[subject] = [s for s in self._candidates(words) if words_match(s.words, words)]
        for candidate in matching:
            if not self._knows(sender, candidate, now_s):
                continue
            if candidate.queue:
                groups.setdefault(candidate.queue, []).append(candidate)
            else:
                plain.append(candidate)
        plain += map(self._random.choice, groups.values())
        return plain

    def _candidates(self, words: list[str]) -> Iterator[MemorySubscription]:
        """Yield the subscriptions that may match: only those with the same words before their first wildcard."""
        for length in range(len(words) + 1):
            yield from self._interest.get(".".join(words[:length]), ())

    def _knows(self, sender: MemoryBus, receiver: MemorySubscription, now_s: float) -> bool:
        if sender.name == receiver.bus.name:
            return receiver.bus.connected
        if not receiver.bus.connected or now_s < receiver.visible_at_s:
            return False
        return not self._split or self._silent or self._together(sender.name, receiver.bus.name)

    def _together(self, a: str, b: str) -> bool:
        return self._group_of.get(a, -1) == self._group_of.get(b, -1)

    def _send(self, sender: MemoryBus, receiver: MemorySubscription, message: Message, now_s: float) -> None:
        a, b = sender.name, receiver.bus.name
        deliver = partial(self._deliver, a, receiver, message)
        link = self._links.get((a, b))
        faults = self._faults_between(a, b)
        if (self._split and not self._together(a, b)) or (a, b) in self._cuts:
            self._note(now_s, "lost", a, b, message)
        elif faults is NO_FAULTS and (link is None or link.is_idle):
            deliver()
        elif faults.drop and self._random.random() < faults.drop:
            self._note(now_s, "dropped", a, b, message)
        else:
            link = link or self._links.setdefault((a, b), MemoryLink(self._lock))
            self._send_with_faults(link, deliver, faults, lambda outcome: self._note(now_s, outcome, a, b, message))

    def _send_with_faults(
        self, link: MemoryLink, deliver: Callable[[], None], faults: Faults, note: Callable[[DeliveryOutcome], None]
    ) -> None:
        copies = 2 if faults.duplicate and self._random.random() < faults.duplicate else 1
        if copies == 2:
            note("duplicated")
        for _ in range(copies):
            if link.is_held:
                note("held" if link.keep(deliver) else "lost")
            elif faults.reorder and self._random.random() < faults.reorder:
                note("reordered")
                late_s = faults.delay(self._random) + 1e-3 + faults.delay(self._random)
                asyncio.get_running_loop().call_later(late_s, deliver, context=contextvars.Context())
            else:
                link.schedule(deliver, faults.delay(self._random))

    def _faults_between(self, a: str, b: str) -> Faults:
        usual = NO_FAULTS if a == b else self._latency
        for rule in ((a, b), (a, ANY_NODE), (ANY_NODE, b), (ANY_NODE, ANY_NODE)) if self._faults else ():
            if (faults := self._faults.get(rule)) is not None:
                return faults if faults.delay_s or usual is NO_FAULTS else replace(faults, delay_s=usual.delay_s)
        return usual

    def _deliver(self, sender: str, receiver: MemorySubscription, message: Message) -> None:
        """Complete a delivery. The message is lost if its node has left or the network was split in the meantime."""
        loop = running_loop()
        now_s = loop.time() if loop is not None else time.monotonic()
        cut = self._split and not self._together(sender, receiver.bus.name)
        arrives = receiver.bus.connected and not cut
        self._note(now_s, "delivered" if arrives else "lost", sender, receiver.bus.name, message)
        if arrives:
            receiver.offer(message)

    def _note(self, time_s: float, outcome: DeliveryOutcome, sender: str, receiver: str, message: Message) -> None:
        self._transcript.append((time_s, outcome, sender, receiver, message.subject, len(message.data)))


def _directions(a: str, b: str, *, one_way: bool) -> tuple[tuple[str, str], ...]:
    return ((a, b),) if one_way or a == b else ((a, b), (b, a))


BUFFER_BYTES_MAX = 8 << 20
"""The maximum size of the messages that a bus buffers while it is disconnected."""
TURN_MESSAGES = 64
"""The number of consecutive messages after which a publisher lets other tasks run, as a socket would."""


class MemoryBus(BaseBus["MemorySubscription"]):
    """A connection of a node to a `MemoryNetwork`, created by `MemoryNetwork.bus`."""

    protocol: ClassVar[str] = "in-memory"

    def __init__(self, network: MemoryNetwork, name: str) -> None:
        super().__init__(name)
        self.network = network
        self._connected = True
        self._buffer: list[Message] = []
        self._buffer_bytes = 0
        self._turn = 0

    @property
    def message_bytes_max(self) -> int:
        """The maximum size of a message, including headers."""
        return self.network.message_bytes_max

    @property
    def connected(self) -> bool:
        """True while messages can be sent."""
        return self._connected

    async def publish(
        self, subject: str, data: bytes = b"", *, reply: str = "", headers: Mapping[str, str] = NO_HEADERS
    ) -> None:
        """Send a message to the subscribers on the network, or buffer it while the bus is disconnected."""
        size = self._check_message(subject, data, reply, headers)
        message = Message(subject, bytes(data), clean_headers(headers), reply)
        if self._connected:
            self.network._route(self, message)
        else:
            if self._buffer_bytes + size > BUFFER_BYTES_MAX:
                raise DisconnectedError(self.name, f"{BUFFER_BYTES_MAX:,} bytes wait already for it to come back")
            self._buffer.append(message)
            self._buffer_bytes += size
        self._turn += 1
        if self._turn % TURN_MESSAGES == 0:
            await asyncio.sleep(0)

    async def subscribe(
        self, subject: str, handler: Handler, *, queue: str = "", pending_max: int = 65_536
    ) -> MemorySubscription:
        """Call a handler with every message on a subject, on the event loop that is running now."""
        self._check_subscription(subject, queue)
        subscription = MemorySubscription(self, subject, handler, queue, pending_max)
        self._subscriptions.add(subscription)
        self.network._add(subscription)
        return subscription

    async def flush(self, timeout_s: float = 5.0) -> None:
        """Return at once, because messages leave immediately.

        Raises:
            DisconnectedError: when there is no connection.
        """
        if not self._connected:
            raise DisconnectedError(self.name, "it is closed" if self._closed else "")
        await asyncio.sleep(0)

    def new_inbox(self) -> str:
        """Return a unique subject for answers."""
        return f"_INBOX.{next(self.network._inboxes)}"

    def disconnect(self) -> None:
        """Disconnect this connection, as if its server had failed. Other connections of the node stay connected."""
        if self._connected:
            self._connected = False
            self._emit("disconnected")

    def reconnect(self) -> None:
        """Connect again, and send the buffered messages."""
        if self._connected or self._closed:
            return
        self._connected = True
        kept, self._buffer, self._buffer_bytes = self._buffer, [], 0
        for message in kept:
            self.network._route(self, message)
        self._emit("reconnected")

    async def close(self) -> None:
        """Close at once, and cancel the handlers."""
        if self._closed:
            return
        self._closed, self._connected = True, False
        self.network._leave(self)
        subscriptions, self._subscriptions = self._subscriptions, set()
        for subscription in subscriptions:
            self.network._remove(subscription)
            subscription.stop()
        self._emit("closed")
        await asyncio.sleep(0)

    def __repr__(self) -> str:
        state = "closed" if self._closed else "connected" if self._connected else "disconnected"
        return f"<MemoryBus {self.name!r} {state}, {len(self._subscriptions)} subscriptions>"


class MemorySubscription(QueuedSubscription):
    """A subscription on a `MemoryNetwork`."""

    def __init__(self, bus: MemoryBus, subject: str, handler: Handler, queue: str, pending_max: int) -> None:
        super().__init__(bus, subject, handler, queue, pending_max)
        self.network, self.words = bus.network, tuple(subject.split("."))
        self.visible_at_s = self._loop.time() + bus.network.interest_delay_s

    async def _leave(self) -> None:
        self.network._remove(self)


DeliveryOutcome = Literal["sent", "delivered", "dropped", "duplicated", "reordered", "held", "lost"]
Deliver = Callable[[], None]

HELD_MAX = 100_000
"""The maximum number of messages that a held link keeps. Further ones are lost, as in any real buffer."""


@dataclass(frozen=True, slots=True)
class Faults:
    """The faults of one direction between two nodes."""

    delay_s: float | tuple[float, float] = 0.0  # the delay of each message; for a pair, a random value between the two
    drop: float = 0.0  # the share of messages that is lost without an error
    duplicate: float = 0.0  # the share of messages that arrives twice
    reorder: float = 0.0  # the share of messages that later ones overtake

    def __post_init__(self) -> None:
        low, high = self.delay_s if isinstance(self.delay_s, tuple) else (self.delay_s, self.delay_s)
        if not 0 <= low <= high:
            raise ValueError(f"delay_s must be seconds, or a pair from low to high, not {self.delay_s!r}")
        for name in ("drop", "duplicate", "reorder"):
            if not 0 <= getattr(self, name) <= 1:
                raise ValueError(f"{name} must be a share between 0 and 1, not {getattr(self, name)!r}")

    def delay(self, random: Random) -> float:
        """Return the delay of one message."""
        return random.uniform(*self.delay_s) if isinstance(self.delay_s, tuple) else self.delay_s


NO_FAULTS = Faults()


@dataclass(frozen=True, slots=True)
class TranscriptEntry:
    """An entry in the transcript of a network."""

    time_s: float  # the time on the clock of the sender's event loop, which is virtual in some tests
    outcome: DeliveryOutcome  # what happened to the message
    sender: str  # the name of the sending node
    receiver: str  # the name of the receiving node; empty if there is none yet
    subject: str  # the subject of the message
    size_bytes: int  # the size of its payload

    def __str__(self) -> str:
        to = f" → {self.receiver}" if self.receiver else ""
        return f"{self.time_s:9.4f} {self.outcome:<10} {self.sender}{to} {self.subject} ({self.size_bytes} B)"


class MemoryLink:
    """The messages on their way from one node to another. They arrive in order, unless a fault reorders them.

    Args:
        lock: the lock of the network. Callers hold it, and the timer acquires it.
    """

    __slots__ = ("_due", "_held", "_lock", "_timer", "is_held")

    def __init__(self, lock: threading.RLock) -> None:
        self.is_held = False
        self._lock = lock
        self._held: deque[Deliver] = deque()
        self._due: deque[tuple[float, Deliver]] = deque()
        self._timer: asyncio.TimerHandle | None = None

    @property
    def is_idle(self) -> bool:
        """True while there are no messages here, so that one without faults can be delivered at once."""
        return not self.is_held and not self._due

    def keep(self, deliver: Deliver) -> bool:
        """Add a message to those held until `release`. Return False if there are too many."""
        if len(self._held) >= HELD_MAX:
            return False
        self._held.append(deliver)
        return True

    def release(self) -> deque[Deliver]:
        """Stop holding messages, and return the held ones that can be delivered now, in order.

        While earlier messages are still delayed, there are none: the held ones arrive after them.
        """
        self.is_held = False
        waited, self._held = self._held, deque()
        if not self._due:
            return waited
        last_s = self._due[-1][0]
        self._due.extend((last_s, deliver) for deliver in waited)
        return deque()

    def drop_held(self) -> None:
        """Stop holding messages, and drop the held ones."""
        self.is_held = False
        self._held.clear()

    def drop_delayed(self) -> None:
        """Drop the messages that are under way."""
        self._due.clear()

    def schedule(self, deliver: Deliver, delay_s: float) -> None:
        """Deliver a message after a delay, but not before those that were sent earlier."""
        loop = asyncio.get_running_loop()
        due_s = loop.time() + delay_s
        if self._due:
            due_s = max(due_s, self._due[-1][0])
        self._due.append((due_s, deliver))
        if self._timer is None:
            # Without the context variables of the sender, because a message outlives a simulated process.
            self._timer = loop.call_at(due_s, self._arrive, context=contextvars.Context())

    def _arrive(self) -> None:
        """Deliver the due messages. A link has only one timer, because several would not keep the order."""
        loop = asyncio.get_running_loop()
        with self._lock:
            while self._due and self._due[0][0] <= loop.time():
                self._due.popleft()[1]()
            self._timer = loop.call_at(self._due[0][0], self._arrive) if self._due else None
