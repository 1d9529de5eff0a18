"""Payloads of any size in messages."""

from __future__ import annotations

import pytest

from app_framework.messaging.messenger import Messenger
from app_framework.messaging.packing import Packing
from tests.messaging.conftest import Wire


@pytest.mark.slow
@pytest.mark.parametrize("packing", [Packing(ticket=b"\1", inline=b"\0"), Packing(ticket=b"ticket ")])
def test_small_payloads_are_in_the_message_and_large_ones_are_downloaded(wire: Wire, packing: Packing) -> None:
    async def talk(a: Messenger, b: Messenger) -> None:
        for pieces in ([], [b"", b"small"], [b"x" * 1_000] * 3_000, [b"y" * 3_000_000]):
            message = await packing.pack(a, pieces)
            await a.flush()  # a message over the same connection would arrive after the first service for downloads
            assert len(message) < 1_000
            assert message.startswith(packing.ticket) == (sum(map(len, pieces)) > packing.inline_bytes_max)
            assert b"".join([piece async for piece in packing.unpack(b, message)]) == b"".join(pieces)

    wire.run(talk)
