"""Tells apart the two reasons for which JetStream calls a forwarded event a duplicate.

A stream recognizes an id on all of its subjects. So it may have the event from an earlier attempt for this receiver, or
for another receiver. In the latter case, the event is sent again with an id that includes the subject. The plain id
always comes first, because earlier attempts may have used it, also those of 0.9.
"""

from __future__ import annotations

import base64
import json
import math
import time
from dataclasses import dataclass
from typing import Any

from app_framework.messaging.denials import describe_denials
from app_framework.messaging.errors import DeadlineExceededError, NoRespondersError
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.properties import MessagingProperties

LOOKUP_S = 5.0
LOOKUP_AGAIN_S = 60.0
"""The time for which a stream is not asked again after it has not responded."""


@dataclass(frozen=True, slots=True)
class StreamReceipt:
    """The response of a receiver. Only that of JetStream has content."""

    stream: str = ""
    sequence: int = 0  # the number of the message in the stream that has the id
    is_duplicate: bool = False  # whether that message is an earlier one, so that nothing was stored

    @classmethod
    def parse(cls, response: bytes) -> StreamReceipt:
        """Return the receipt in a response."""
        match _parse_json(response):
            case {"stream": str(stream), "seq": int(sequence), **rest}:
                return cls(stream, sequence, rest.get("duplicate") is True)
        return cls()


class StreamDuplicates:
    """Looks up on which subject a stream has an event. The configuration cannot tell, because it may have changed."""

    def __init__(self, messenger: Messenger, properties: MessagingProperties) -> None:
        self._messenger = messenger
        self._lookup_s = min(LOOKUP_S, properties.durable.timeout.total_seconds() / 3)
        self._silent_until_s: dict[str, float] = {}  # by stream

    async def is_stored(self, receipt: StreamReceipt, subject: str, event: str) -> bool:
        """Return whether a receiver surely has an event. In doubt, a second copy is better than none."""
        return not receipt.is_duplicate or await self._find_subject(receipt, event) == subject

    async def _find_subject(self, receipt: StreamReceipt, event: str) -> str | None:
        """Return the subject on which a stream has an event; None if it has removed the message, or does not tell."""
        if time.monotonic() < self._silent_until_s.get(receipt.stream, -math.inf):
            return None
        api = f"$JS.API.STREAM.MSG.GET.{receipt.stream}"
        request = json.dumps({"seq": receipt.sequence}).encode()
        try:
            response = await self._messenger.ask(api, request, timeout_s=self._lookup_s)
        except NoRespondersError:
            return None
        except DeadlineExceededError:
            # Each denied request would turn the health to DOWN for another minute.
            is_denied = api in describe_denials(self._messenger.bus)
            self._silent_until_s[receipt.stream] = math.inf if is_denied else time.monotonic() + LOOKUP_AGAIN_S
            return None
        match _parse_json(response.data):
            case {"message": {"subject": str(subject), "hdrs": str(headers)}}:
                # A stream of the same name in another domain may have responded.
                return subject if event.encode() in base64.b64decode(headers) else None
        return None


def _parse_json(content: bytes) -> Any:
    try:
        return json.loads(content)
    except ValueError:
        return None
