"""Receives the events of other services, directly or from JetStream. Each is acknowledged after its commit."""

from __future__ import annotations

import asyncio
import json
import logging
from functools import partial
from typing import Any
from urllib.parse import quote

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework.errors import FrameworkError
from app_framework.messaging.bus import Message
from app_framework.messaging.denials import describe_denials
from app_framework.messaging.errors import MessengerError, RemoteError
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.properties import MessagingProperties
from app_framework.messaging.service import Call
from app_framework.messaging.typed.headers import ID_CHARS_MAX, ID_HEADER, TYPE_HEADER, read_event_id
from app_framework.messaging.typed.message_type import InvalidMessageError
from app_framework.outbox.publisher import NoListenerError, Outbox
from app_framework.outbox.tables import make_digest
from app_framework.outbox.targets import raise_jetstream_error

_logger = logging.getLogger(__name__)

ACK_WAIT_S = 10.0
"""The longest time until JetStream sends a message again, and the interval at which consumers are restored."""
_RETRY_IN_A_SECOND = b'-NAK {"delay": 1000000000}'


def name_inbox(application: str) -> str:
    """Return the subject on which an application receives durable events."""
    return f"af.inbox.{_escape(application)}"


class Inbox:
    """The subscriptions of an application with durable listeners."""

    def __init__(self, outbox: Outbox, messenger: Messenger, properties: MessagingProperties) -> None:
        self._outbox = outbox
        self._messenger = messenger
        self._properties = properties
        self._name = _escape(outbox.application)
        self._subscriptions: list[Any] = []
        self._tasks = BackgroundTasks("the inbox")

    async def start(self) -> None:
        """Subscribe, and create a durable consumer of each stream.

        Raises:
            FrameworkError: when a stream cannot be read.
        """
        messenger = self._messenger
        keep = self._subscriptions.append
        subject = name_inbox(self._outbox.application)
        concurrency = self._properties.durable.concurrency
        keep(await messenger.serve(subject, self._receive, queue=self._name, concurrency_max=concurrency))
        for stream in self._properties.streams:
            subject = f"af.stream.{stream}.{self._name}"
            # Messages keep their original subject, so each stream needs a queue group of its own.
            keep(await messenger.subscribe(subject, partial(self._read, stream), queue=subject))
            await self._create_consumer(stream, subject)
            self._tasks.start(self._keep_consumer(stream, subject), f"consumer of {stream}")

    async def stop(self) -> None:
        """Store the events that have arrived, and unsubscribe."""
        await self._tasks.stop()
        await self._messenger.end_handlers(self._properties.drain_timeout.total_seconds(), self._subscriptions)

    async def count_unread(self) -> int:
        """Return the number of messages in the streams that are not stored here yet."""
        unread = 0
        for stream in self._properties.streams:
            api = f"$JS.API.CONSUMER.INFO.{stream}.{self._name}"
            raise_jetstream_error(api, response := (await self._messenger.ask(api, timeout_s=ACK_WAIT_S)).data)
            unread += sum(json.loads(response)[name] for name in ("num_pending", "num_ack_pending"))
        return unread

    async def _receive(self, call: Call) -> bytes:
        if ID_HEADER not in call.headers or TYPE_HEADER not in call.headers:
            raise InvalidMessageError(f"a durable event needs the headers {ID_HEADER} and {TYPE_HEADER}")
        await self._outbox.accept(read_event_id(call.headers), call.headers[TYPE_HEADER], call.data)
        return b"{}"

    async def _read(self, stream: str, arrived: Message) -> None:
        words = arrived.reply.split(".")
        if words[:2] != ["$JS", "ACK"]:  # a status message
            return
        position, _, stored_ns = (
            words[5:8] if len(words) == 9 else words[7:10]
        )  # the longer form has domain and account
        event = read_event_id(arrived.headers) or f"{stream}.{position}.{stored_ns}"
        subject = arrived.headers.get(TYPE_HEADER, arrived.subject)
        try:
            await self._outbox.accept(
                event if len(event) <= ID_CHARS_MAX else make_digest(event), subject, arrived.data
            )
        except NoListenerError as error:  # a stream also has the events for other services
            _logger.info("a message of stream %s is skipped: %s", stream, error)
        except Exception:
            await self._messenger.publish(arrived.reply, _RETRY_IN_A_SECOND)
            raise
        await self._messenger.publish(arrived.reply, b"+ACK")

    async def _create_consumer(self, stream: str, subject: str) -> None:
        config = {
            "durable_name": self._name,
            "deliver_subject": subject,
            "deliver_group": subject,
            "ack_policy": "explicit",
            "ack_wait": int(min(ACK_WAIT_S, self._properties.durable.timeout.total_seconds()) * 1e9),
            "max_ack_pending": 1,  # for the order
        }
        api = f"$JS.API.CONSUMER.CREATE.{stream}.{self._name}"
        body = json.dumps({"stream_name": stream, "config": config})
        try:
            raise_jetstream_error(api, (await self._messenger.ask(api, body.encode(), timeout_s=ACK_WAIT_S)).data)
        except (MessengerError, RemoteError) as error:
            reason = "; ".join(
                filter(None, (str(getattr(error, "detail", error)), describe_denials(self._messenger.bus)))
            )
            raise FrameworkError(
                f"the stream {stream!r} of messaging.streams cannot be read: {reason}. Create it on servers with "
                "JetStream, and allow this user to publish to $JS.API.> and $JS.ACK.>. If it is in another JetStream "
                "domain, behind a leaf node, name the servers of that domain in nats.servers"
            ) from None

    async def _keep_consumer(self, stream: str, subject: str) -> None:
        """Create the consumer again if it was removed, of which the server gives no notice."""
        while True:
            await asyncio.sleep(ACK_WAIT_S)
            try:
                await self._create_consumer(stream, subject)
            except FrameworkError as error:
                _logger.warning("%s", error)


def _escape(name: str) -> str:
    """Return a name as one word of a subject."""
    return quote(name, safe="").replace(".", "%2E")
