"""The delivery of messages on a network in memory, with its faults."""

from __future__ import annotations

import asyncio
import contextvars
import itertools
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from random import Random
from typing import Any, Literal, Protocol

from app_framework.messaging.base_bus import NO_RESPONDERS, BaseBus, QueuedSubscription, running_loop
from app_framework.messaging.bus import Handler, Message
from app_framework.messaging.subject import (
    literal_prefix,
    words_match,
)

ANY_NODE = "*"
SUBJECTS_MAX = 1_024


class MemoryRouter:
    """Everything behind a `MemoryNetwork`. Get it with `router_of`. It is not exported, so its members can change."""

    def __init__(self, seed: int, transcript_max: int) -> None:
        self._random = Random(seed)  # noqa: S311 - random choices of tests, not a secret
        self.transcript: deque[tuple[float, DeliveryOutcome, str, str, str, int]] = deque(maxlen=transcript_max)
        """The fields of each entry. Tuples take a fraction of the time, and few are ever read."""
        self._matching: dict[str, list[MemorySubscription]] = {}
        """The subscriptions of recent subjects."""
        self.lock = threading.RLock()
        self.interest: dict[str, list[MemorySubscription]] = {}
        self.buses: dict[str, list[RoutedBus]] = {}
        self.faults: dict[tuple[str, str], Faults] = {}
        self.links: dict[tuple[str, str], MemoryLink] = {}
        self.group_of: dict[str, int] = {}
        self.is_split = self.is_silent = False
        self.cuts: set[tuple[str, str]] = set()
        """The directions in which everything is lost silently."""
        self.inboxes = itertools.count(1)
        self.latency = NO_FAULTS
        """The delay between two different nodes that have no other one."""
        self.on_message: Callable[[str, Message], None] | None = None

    def reaches(self, a: str, b: str) -> bool:
        """Return whether messages from one node reach another now."""
        there = all(any(bus.connected for bus in self.buses.get(name, ())) for name in (a, b))
        link = self.links.get((a, b))
        there = there and (a, b) not in self.cuts
        return there and (not self.is_split or self.are_together(a, b)) and not (link is not None and link.is_held)

    def are_together(self, a: str, b: str) -> bool:
        """Return whether two nodes are on the same side of a split."""
        return self.group_of.get(a, -1) == self.group_of.get(b, -1)

    def drop_held(self, name: str) -> None:
        """Drop the held messages from and to a node."""
        with self.lock:
            for direction, link in self.links.items():
                if name in direction:
                    link.drop_held()

    def cut_off(self, name: str, *, loses_sent: bool = False) -> None:
        """End the connections of a killed node without running any of its code.

        Args:
            name: the name of the node.
            loses_sent: whether its messages that are under way are lost, as if they were still in its buffers.
        """
        for bus in self.buses.pop(name, ()):
            bus.cut_off()
        self.drop_held(name)
        for (sender, _), link in self.links.items():
            if loses_sent and sender == name:
                link.drop_delayed()

    def find_passage(self, a: str, b: str) -> Literal["open", "refused", "blocked"]:
        """Return what happens to the packets of a connection from one node to another."""
        if self.is_split and not self.are_together(a, b):
            return "blocked" if self.is_silent else "refused"
        link = self.links.get((a, b))
        drop = self._faults_between(a, b).drop
        is_blocked = (link is not None and link.is_held) or (drop and self._random.random() < drop)
        return "blocked" if is_blocked or (a, b) in self.cuts else "open"

    def draw_delay_s(self, a: str, b: str) -> float:
        """Return the time that a packet takes from one node to another."""
        return self._faults_between(a, b).delay(self._random)

    def add_subscription(self, subscription: MemorySubscription) -> None:
        """Deliver the messages of a subject from now on."""
        with self.lock:
            self._matching.clear()
            self.interest.setdefault(literal_prefix(subscription.subject), []).append(subscription)

    def remove_subscription(self, subscription: MemorySubscription) -> None:
        """Deliver no more messages to a subscription."""
        with self.lock:
            self._matching.clear()
            prefix = literal_prefix(subscription.subject)
            there = self.interest.get(prefix, [])
            if subscription in there:
                there.remove(subscription)
            if not there:
                self.interest.pop(prefix, None)

    def remove_bus(self, bus: RoutedBus) -> None:
        """Forget a connection that was closed."""
        with self.lock:
            buses = self.buses.get(bus.name, [])
            if bus in buses:
                buses.remove(bus)

    def route(self, sender: RoutedBus, message: Message, inbox: str = "") -> None:
        """Deliver a message to the subscribers of its subject. If there are none, respond to the sender.

        With an `inbox`, the subscribers of that get it, as they get the messages of a stream.
        """
        with self.lock:
            now_s = asyncio.get_running_loop().time()
            self._note(now_s, "sent", sender.name, "", message)
            if self.on_message is not None:
                self.on_message(sender.name, message)
            receivers = self._receivers(sender, inbox or message.subject, now_s)
            for receiver in receivers:
                self._send(sender, receiver, message, now_s)
            if not receivers and message.reply and not inbox:
                response = Message(message.reply, b"", NO_RESPONDERS)
                for receiver in self._receivers(sender, response.subject, now_s):
                    receiver.offer(response)

    def _receivers(self, sender: RoutedBus, subject: str, now_s: float) -> list[MemorySubscription]:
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
            yield from self.interest.get(".".join(words[:length]), ())

    def _knows(self, sender: RoutedBus, receiver: MemorySubscription, now_s: float) -> bool:
        if sender.name == receiver.bus.name:
            return receiver.bus.connected
        if not receiver.bus.connected or now_s < receiver.visible_at_s:
            return False
        return not self.is_split or self.is_silent or self.are_together(sender.name, receiver.bus.name)

    def _send(self, sender: RoutedBus, receiver: MemorySubscription, message: Message, now_s: float) -> None:
        a = sender.name
        b = receiver.bus.name
        deliver = partial(self._deliver, a, receiver, message)
        link = self.links.get((a, b))
        faults = self._faults_between(a, b)
        if (self.is_split and not self.are_together(a, b)) or (a, b) in self.cuts:
            self._note(now_s, "lost", a, b, message)
        elif faults is NO_FAULTS and (link is None or link.is_idle):
            deliver()
        elif faults.drop and self._random.random() < faults.drop:
            self._note(now_s, "dropped", a, b, message)
        else:
            link = link or self.links.setdefault((a, b), MemoryLink(self.lock))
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
        usual = NO_FAULTS if a == b else self.latency
        if self.faults:
            for rule in ((a, b), (a, ANY_NODE), (ANY_NODE, b), (ANY_NODE, ANY_NODE)):
                if (faults := self.faults.get(rule)) is not None:
                    return faults if faults.delay_s or usual is NO_FAULTS else replace(faults, delay_s=usual.delay_s)
        return usual

    def _deliver(self, sender: str, receiver: MemorySubscription, message: Message) -> None:
        """Complete a delivery. The message is lost if its node has left or the network was split in the meantime."""
        loop = running_loop()
        now_s = loop.time() if loop is not None else time.monotonic()
        cut = self.is_split and not self.are_together(sender, receiver.bus.name)
        arrives = receiver.bus.connected and not cut
        self._note(now_s, "delivered" if arrives else "lost", sender, receiver.bus.name, message)
        if arrives:
            receiver.offer(message)

    def _note(self, time_s: float, outcome: DeliveryOutcome, sender: str, receiver: str, message: Message) -> None:
        self.transcript.append((time_s, outcome, sender, receiver, message.subject, len(message.data)))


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


class MemorySubscription(QueuedSubscription):
    """A subscription on a `MemoryNetwork`."""

    def __init__(
        self, router: MemoryRouter, bus: BaseBus[Any], subject: str, handler: Handler, queue: str, pending_max: int
    ) -> None:
        super().__init__(bus, subject, handler, queue, pending_max)
        self.words = tuple(subject.split("."))
        self._router = router
        self.visible_at_s = self._loop.time()
        """The time from which other nodes know of it."""

    async def _leave(self) -> None:
        self._router.remove_subscription(self)


class RoutedBus(Protocol):
    """A connection of a node, as the router uses it."""

    @property
    def name(self) -> str:
        """The name of the node."""

    @property
    def connected(self) -> bool:
        """True while messages can be sent."""

    def disconnect(self) -> None:
        """Disconnect, as if the server had failed."""

    def reconnect(self) -> None:
        """Connect again."""

    def cut_off(self) -> None:
        """End the connection without running any code of the node."""
