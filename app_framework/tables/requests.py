"""Requests between the nodes of a keyed table. Large ones are downloaded by the receiver."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from app_framework.messaging.messenger import Messenger
from app_framework.messaging.packing import Packing

MESSAGES = Packing(ticket=b"ticket ")
_OWNER_HEADER = "Key-Owner"


class TableRequest(NamedTuple):
    """Prepared operations on one partition, for the node that runs them."""

    table: str  # the name of the table
    number: int  # the number of the partition
    operations: Sequence[Mapping[str, Any]]
    id: str = ""  # the idempotency key; empty without one
    owner: str = ""  # the user to whom that key belongs, see `identify_user`

    @property
    def headers(self) -> Mapping[str, str]:
        """The headers of its message. The previous release would refuse a further field."""
        return {_OWNER_HEADER: self.owner} if self.owner else {}

    def to_bytes(self) -> bytes:
        """Return the request as a message."""
        return json.dumps((self.table, self.number, self.operations, self.id)).encode()

    @classmethod
    def from_bytes(cls, data: bytes, headers: Mapping[str, str]) -> TableRequest:
        """Return the request of a message."""
        return cls(*json.loads(data))._replace(owner=headers.get(_OWNER_HEADER, ""))


async def pack(messenger: Messenger, data: bytes) -> bytes:
    """Return a message for some data: the data, or a ticket with which the receiver downloads it."""
    return await MESSAGES.pack(messenger, [data])


async def unpack(messenger: Messenger, message: bytes) -> bytes:
    """Return the data of such a message."""
    return b"".join([piece async for piece in MESSAGES.unpack(messenger, message)])
