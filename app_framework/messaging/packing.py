"""Payloads of any size in messages: small ones are sent as they are, large ones are downloaded by the receiver."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Iterator
from contextlib import aclosing
from dataclasses import dataclass
from itertools import chain
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from app_framework.messaging.messenger import Messenger


@dataclass(frozen=True, slots=True)
class Packing:
    """The form of the messages of one service. Its prefixes never change, because nodes of other releases read them."""

    ticket: bytes  # begins a message with a ticket for the download
    inline: bytes = b""  # begins a message with the payload itself
    inline_bytes_max: int = 256 << 10  # the size beyond which a payload is downloaded

    async def pack(self, messenger: Messenger, pieces: Iterable[bytes]) -> bytes:
        """Return the message for a payload. Of a large one, the pieces are produced while they are downloaded.

        Raises:
            TooManyTicketsError: too many payloads wait for their download.
        """
        following = iter(pieces)
        begun: list[bytes] = []
        size = 0
        while size <= self.inline_bytes_max:
            piece = next(following, None)
            if piece is None:
                return self.inline + b"".join(begun)
            begun.append(piece)
            size += len(piece)
        return self.ticket + await messenger.offer(_iterate_pieces(chain(begun, following)))

    async def unpack(self, messenger: Messenger, message: bytes, *, timeout_s: float = 30.0) -> AsyncGenerator[bytes]:
        """Yield the payload of a message in pieces.

        Raises:
            MessengerError, BadTicketError: the download failed.
        """
        if not message.startswith(self.ticket):
            yield message.removeprefix(self.inline)
            return
        async with aclosing(messenger.claim(message.removeprefix(self.ticket), timeout_s=timeout_s)) as coming:
            async for piece in coming:
                yield piece


async def _iterate_pieces(pieces: Iterator[bytes]) -> AsyncIterator[bytes]:
    for piece in pieces:
        yield piece
