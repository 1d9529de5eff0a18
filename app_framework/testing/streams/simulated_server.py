"""A NATS server with JetStream on the simulated network and clock.

It speaks the part of JetStream's protocol that tables use. So nodes run their real reader, and the faults of the
network hit its requests and messages.
"""

from __future__ import annotations

import asyncio
import copy
import json
from collections.abc import Callable, Coroutine, Mapping
from contextvars import Context
from dataclasses import dataclass
from typing import Any, cast

from app_framework.messaging.bus import Message, Subscription
from app_framework.messaging.jetstream.client import NANOSECONDS, NO_MESSAGE, STREAM_NOT_FOUND
from app_framework.messaging.memory import MemoryBus, MemoryNetwork, router_of
from app_framework.messaging.subject import matches
from app_framework.testing.streams import STREAM_SERVER
from app_framework.testing.streams.stored_stream import DEFAULTS, ApiError, StoredStream, write_time

_API = "$JS.API."
_PULL = f"{_API}CONSUMER.MSG.NEXT."
_PENDING_MAX = 100_000


@dataclass(slots=True)
class _Pull:
    """A request for a batch, which waits for its first message."""

    inbox: str
    count: int
    size: int
    expiry: asyncio.TimerHandle


@dataclass(slots=True)
class _Consumer:
    stream: str
    next: int
    sent: int = 0
    pull: _Pull | None = None


class SimulatedStreamServer:
    """See `StreamServer`.

    Args:
        network: the network of the nodes.
        run: runs a coroutine in their event loop, and returns its result.
        read_time_s: returns the virtual time since 1970.
    """

    def __init__(
        self, network: MemoryNetwork, run: Callable[[Coroutine[Any, Any, Any]], Any], read_time_s: Callable[[], float]
    ) -> None:
        self._network = network
        self._run = run
        self._read_time_s = read_time_s
        self._time_ns = 0
        self._bus: MemoryBus | None = None
        self._streams: dict[str, StoredStream] = {}
        self._consumers: dict[str, _Consumer] = {}
        self._subscriptions: dict[str, Subscription] = {}
        self.start()

    @property
    def is_running(self) -> bool:
        """Whether the server runs."""
        return self._bus is not None

    def request(self, subject: str, data: bytes, headers: Mapping[str, str]) -> Mapping[str, Any]:
        """Return the response to a request of the test, which no fault of the network hits."""
        return cast("Mapping[str, Any]", self._run(self._respond(Message(subject, data, headers))))

    def kill(self) -> None:
        """End the server."""
        assert self._bus is not None
        bus, self._bus = self._bus, None
        self._drop_consumers(lambda _: True)
        self._subscriptions.clear()
        self._run(bus.close())

    def start(self) -> None:
        """Start the server."""
        self._bus = self._network.bus(STREAM_SERVER)
        self._run(self._update_subscriptions())

    def copy_stream(self, name: str) -> object:
        """Return a copy of a stream."""
        return copy.deepcopy(self._streams[name])

    def restore_stream(self, name: str, stored: object) -> None:
        """Replace a stream with a copy."""
        self._streams[name] = copy.deepcopy(cast("StoredStream", stored))

    def close(self) -> None:
        """Do nothing, because the server ends with the event loop."""

    async def _update_subscriptions(self) -> None:
        """Receive the subjects of all streams and no others, whose senders must notice that nobody responds."""
        assert self._bus is not None
        wanted = {f"{_API}>", *(subject for stream in self._streams.values() for subject in stream.config["subjects"])}
        for subject in sorted(wanted - self._subscriptions.keys()):
            subscribing = self._bus.subscribe(subject, self._receive, pending_max=_PENDING_MAX)
            self._subscriptions[subject] = await asyncio.create_task(subscribing, context=Context())  # no node owns it
        for subject in sorted(self._subscriptions.keys() - wanted):
            await self._subscriptions.pop(subject).unsubscribe()

    async def _receive(self, message: Message) -> None:
        if message.subject.startswith(_PULL):
            self._begin_pull(message)
            return
        response = await self._respond(message)
        if message.reply:
            self._send(message.reply, Message(message.reply, json.dumps(response).encode()))

    async def _respond(self, message: Message) -> Mapping[str, object]:
        for stream in self._streams.values():
            stream.expire(self._tick())
        try:
            if not message.subject.startswith(_API):
                return self._store(message)
            response = self._operate(message.subject.removeprefix(_API), json.loads(message.data or "{}"))
        except ApiError as error:
            return {"error": {"err_code": error.args[0], "description": error.args[1]}}
        await self._update_subscriptions()
        return response

    def _store(self, message: Message) -> Mapping[str, object]:
        for name, stream in self._streams.items():
            if any(matches(pattern, message.subject) for pattern in stream.config["subjects"]):
                acknowledgement = stream.append(message.subject, message.data, message.headers, self._tick())
                for consumer_name, consumer in self._consumers.items():
                    if consumer.stream == name:
                        self._deliver(consumer_name, consumer)
                return acknowledgement
        raise ApiError(STREAM_NOT_FOUND, "stream not found")

    def _operate(self, operation: str, body: dict[str, Any]) -> Mapping[str, object]:
        match operation.split("."):
            case ["STREAM", "CREATE", name]:
                config = {**DEFAULTS, **body}
                if self._streams.setdefault(name, StoredStream(config, self._tick())).config != config:
                    raise ApiError(10058, "stream name already in use with a different configuration")
                return self._streams[name].describe()
            case ["STREAM", "UPDATE", name]:
                self._get_stream(name).config = {**DEFAULTS, **body}
            case ["STREAM", "INFO", name]:
                return self._get_stream(name).describe()
            case ["STREAM", "DELETE", name]:
                self._get_stream(name)
                del self._streams[name]
                self._drop_consumers(lambda consumer: consumer.stream == name)
            case ["STREAM", "PURGE", name]:
                for sequence in [*self._get_stream(name).messages]:
                    self._streams[name].remove(sequence)
            case ["STREAM", "MSG", "DELETE", name]:
                self._get_stream(name).remove(body["seq"])
            case ["STREAM", "MSG", "GET", name] if body.get("next_by_subj") == ">":
                if (found := self._get_stream(name).find_next(body["seq"])) is None:
                    raise ApiError(NO_MESSAGE, "no message found")
                return {"message": {"subject": found.subject, "seq": found.sequence, "time": write_time(found.time_ns)}}
            case ["CONSUMER", "CREATE", name, consumer_name] if body["config"].get("ack_policy") == "none":
                self._get_stream(name)
                self._consumers.setdefault(consumer_name, _Consumer(name, body["config"]["opt_start_seq"]))
            case ["CONSUMER", "DELETE", _, consumer_name]:
                self._drop_consumers(lambda consumer: consumer is self._consumers.get(consumer_name))
            case _:
                raise ApiError(10003, f"{operation} is not simulated; use real nodes")
        return {"success": True}

    def _get_stream(self, name: str) -> StoredStream:
        if name not in self._streams:
            raise ApiError(STREAM_NOT_FOUND, "stream not found")
        return self._streams[name]

    def _drop_consumers(self, is_dropped: Callable[[_Consumer], bool]) -> None:
        for name in [name for name, consumer in self._consumers.items() if is_dropped(consumer)]:
            self._end_pull(self._consumers.pop(name), "409", "Consumer Deleted")

    def _begin_pull(self, message: Message) -> None:
        name = message.subject.rpartition(".")[2]
        if (consumer := self._consumers.get(name)) is None:
            self._send(message.reply, Message(message.reply, headers={"Status": "503"}))
            return
        self._end_pull(consumer, "408", "Request Timeout")
        body = json.loads(message.data)
        expires_s = body["expires"] / NANOSECONDS
        expiry = asyncio.get_running_loop().call_later(expires_s, self._end_pull, consumer, "408", "Request Timeout")
        consumer.pull = _Pull(message.reply, body["batch"], body["max_bytes"], expiry)
        self._deliver(name, consumer)

    def _deliver(self, name: str, consumer: _Consumer) -> None:
        """Send what the stream has for a waiting request, and end that if it has got a message."""
        stream = self._streams[consumer.stream]
        pull = consumer.pull
        if pull is None or stream.find_next(consumer.next) is None:
            return
        while found := stream.find_next(consumer.next):
            if len(found.data) > pull.size:
                self._end_pull(consumer, "409", "Message Size Exceeds MaxBytes")
                return
            consumer.next = found.sequence + 1
            consumer.sent += 1
            place = f"{found.sequence}.{consumer.sent}.{found.time_ns}.{stream.last - found.sequence}"
            reply = f"$JS.ACK.{consumer.stream}.{name}.1.{place}"
            self._send(pull.inbox, Message(found.subject, found.data, found.headers, reply))
            pull.size -= len(found.data)
            pull.count -= 1
            if not pull.count:
                self._end_pull(consumer, "409", "Batch Completed")
                return
        self._end_pull(consumer, "404", "No Messages")

    def _end_pull(self, consumer: _Consumer, status: str, description: str) -> None:
        pull, consumer.pull = consumer.pull, None
        if pull is not None:
            pull.expiry.cancel()
            self._send(pull.inbox, Message(pull.inbox, headers={"Status": status, "Description": description}))

    def _send(self, inbox: str, message: Message) -> None:
        if self._bus is not None:
            router_of(self._network).route(self._bus, message, inbox)

    def _tick(self) -> int:
        """Return the time. No two messages have the same, although the virtual clock may stand still."""
        self._time_ns = max(self._time_ns + 1, round(self._read_time_s() * 1_000) * 1_000_000)
        return self._time_ns
