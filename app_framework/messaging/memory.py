"""Messengers without a server: a network in memory that several nodes of one process share.

It has the same guarantees as NATS: only bytes are sent, `publish` never calls a handler itself, messages arrive at most
once, queues are bounded, and requests without a subscriber get a response. Tests can delay, drop, duplicate, reorder
and hold messages, and split the network. The same seed gives the same faults.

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
import itertools
from collections.abc import Collection, Mapping
from typing import ClassVar

from app_framework.messaging import defaults
from app_framework.messaging.base_bus import BaseBus
from app_framework.messaging.bus import NO_HEADERS, Handler, Message
from app_framework.messaging.errors import DisconnectedError
from app_framework.messaging.memory_router import (
    ANY_NODE,
    NO_FAULTS,
    Faults,
    MemoryLink,
    MemoryRouter,
    MemorySubscription,
    TranscriptEntry,
)
from app_framework.messaging.subject import (
    clean_headers,
)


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
        self._router = MemoryRouter(seed, transcript_max)

    def bus(self, name: str) -> MemoryBus:
        """Return a new connection of a node. Faults apply to all connections with the same name."""
        bus = MemoryBus(self, name)
        with self._router.lock:
            self._router.buses.setdefault(name, []).append(bus)
        return bus

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of nodes that have a connection."""
        return tuple(self._router.buses)

    @property
    def transcript(self) -> tuple[TranscriptEntry, ...]:
        """The last messages with their outcome, the oldest first."""
        return tuple(itertools.starmap(TranscriptEntry, tuple(self._router.transcript)))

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
        with self._router.lock:
            for direction in _list_directions(a, b, one_way=one_way):
                self._router.faults[direction] = faults
                if faults == NO_FAULTS and ANY_NODE not in direction:
                    del self._router.faults[direction]

    def hold(self, a: str, b: str, *, one_way: bool = False) -> None:
        """Hold messages between two nodes until `release`."""
        with self._router.lock:
            for direction in _list_directions(a, b, one_way=one_way):
                self._router.links.setdefault(direction, MemoryLink(self._router.lock)).is_held = True

    def release(self, a: str, b: str) -> None:
        """Deliver the held messages between two nodes in their order, and let later ones pass."""
        with self._router.lock:
            for direction in _list_directions(a, b, one_way=False):
                for deliver in self._router.links.setdefault(direction, MemoryLink(self._router.lock)).release():
                    deliver()

    def forget(self, name: str) -> None:
        """Drop the held messages from and to a node, as if its process had ended. Later messages pass."""
        self._router.drop_held(name)

    def split(self, *groups: Collection[str], silent: bool = False) -> None:
        """Split the network into groups of nodes that cannot reach each other. Nodes not listed form one more group.

        Args:
            groups: the names of the nodes in each group.
            silent: whether a request to another group runs into its deadline. Otherwise it fails at once, because it
                finds no subscriber.
        """
        with self._router.lock:
            self._router.group_of = {name: number for number, group in enumerate(groups) for name in group}
            self._router.is_split = bool(groups)
            self._router.is_silent = silent

    def heal(self) -> None:
        """Undo `split`."""
        self.split()

    def disconnect(self, name: str) -> None:
        """Disconnect all connections of a node. They buffer outgoing messages until `reconnect`."""
        for bus in tuple(self._router.buses.get(name, ())):
            bus.disconnect()

    def reconnect(self, name: str) -> None:
        """Reconnect the connections of a node. Its subscriptions still exist."""
        for bus in tuple(self._router.buses.get(name, ())):
            bus.reconnect()

    def reaches(self, a: str, b: str) -> bool:
        """Return whether messages from one node reach another now: both connected, not split, and none held."""
        return self._router.reaches(a, b)

    def __repr__(self) -> str:
        router = self._router
        faults = f", {len(router.faults)} faulty directions" if router.faults else ""
        split = ", split" if router.is_split else ""
        return f"<MemoryNetwork {', '.join(router.buses) or 'without nodes'}{faults}{split}>"


def router_of(network: MemoryNetwork) -> MemoryRouter:
    """Return the state of a network, for its buses and for simulated clusters."""
    return network._router  # noqa: SLF001


def _list_directions(a: str, b: str, *, one_way: bool) -> tuple[tuple[str, str], ...]:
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
        self._router = router_of(network)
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
            self._router.route(self, message)
        else:
            if self._buffer_bytes + size > BUFFER_BYTES_MAX:
                raise DisconnectedError(self.name, f"{BUFFER_BYTES_MAX:,} bytes wait already for it to come back")
            self._buffer.append(message)
            self._buffer_bytes += size
        self._turn += 1
        if self._turn % TURN_MESSAGES == 0:
            await asyncio.sleep(0)

    async def subscribe(
        self, subject: str, handler: Handler, *, queue: str = "", pending_max: int = defaults.PENDING_MAX
    ) -> MemorySubscription:
        """Call a handler with every message on a subject, on the event loop that is running now."""
        self._check_subscription(subject, queue)
        subscription = MemorySubscription(self._router, self, subject, handler, queue, pending_max)
        subscription.visible_at_s += self.network.interest_delay_s
        self.subscriptions.add(subscription)
        self._router.add_subscription(subscription)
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
        """Return a unique subject for responses."""
        return f"_INBOX.{next(self._router.inboxes)}"

    def disconnect(self) -> None:
        """Disconnect this connection, as if its server had failed. Other connections of the node stay connected."""
        if self._connected:
            self._connected = False
            self.emit("disconnected")

    def reconnect(self) -> None:
        """Connect again, and send the buffered messages."""
        if self._connected or self._closed:
            return
        self._connected = True
        buffered, self._buffer, self._buffer_bytes = self._buffer, [], 0
        for message in buffered:
            self._router.route(self, message)
        self.emit("reconnected")

    def cut_off(self) -> None:
        """End the connection of a killed node without running any of its code."""
        self._connected = False
        for subscription in self.subscriptions:
            self._router.remove_subscription(subscription)

    async def close(self) -> None:
        """Close at once, and cancel the handlers."""
        if self._closed:
            return
        self._closed = True
        self._connected = False
        self._router.remove_bus(self)
        subscriptions, self.subscriptions = self.subscriptions, set()
        for subscription in subscriptions:
            self._router.remove_subscription(subscription)
            subscription.stop()
        self.emit("closed")
        await asyncio.sleep(0)

    def __repr__(self) -> str:
        if self._closed:
            state = "closed"
        elif self._connected:
            state = "connected"
        else:
            state = "disconnected"
        return f"<MemoryBus {self.name!r} {state}, {len(self.subscriptions)} subscriptions>"
