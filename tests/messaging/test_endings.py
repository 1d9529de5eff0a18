"""How services and messengers end, and what is counted meanwhile: in memory and on NATS."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from app_framework.errors import UserError
from app_framework.messaging.errors import (
    DeadlineExceededError,
    DisconnectedError,
    NoRespondersError,
    RemoteError,
)
from app_framework.messaging.memory import MemoryNetwork
from app_framework.messaging.messenger import Call, Messenger, MessengerLimits
from app_framework.messaging.rpc import TooManyRequestsError
from app_framework.testing.virtual_time import until
from tests.messaging.conftest import Wire
from tests.messaging.handlers import Held, echo

pytestmark = pytest.mark.slow


def test_a_service_that_is_given_up_finishes_its_calls(wire: Wire) -> None:
    async def talk(a: Messenger, b: Messenger) -> None:
        held = Held()
        service = await b.serve("held", held)
        await b.flush()
        asking = asyncio.ensure_future(a.request("held", b"kept", timeout_s=20))
        await until(lambda: held.begun == 1)
        ending = asyncio.ensure_future(service.unsubscribe())
        held.go.set()
        await ending
        assert (await asking).data == b"kept"
        with pytest.raises(NoRespondersError):
            await a.request("held", timeout_s=20)

    wire.run(talk)


def test_a_handler_may_end_its_own_service(wire: Wire) -> None:
    async def talk(a: Messenger, b: Messenger) -> None:
        async def last(call: Call) -> bytes:
            await service.unsubscribe()
            return b"the last"

        service = await b.serve("last", last)
        await b.flush()
        assert (await a.request("last", timeout_s=30)).data == b"the last"

    wire.run(talk)


def test_draining_serves_pending_requests_and_then_closes(wire: Wire) -> None:
    async def talk(a: Messenger, b: Messenger) -> None:
        held = Held()
        await b.serve("held", held, concurrency_max=1)
        await b.flush()
        asked = [asyncio.ensure_future(a.request("held", b"%d" % n, timeout_s=20)) for n in range(3)]
        await until(lambda: b.calls_open == 3)
        draining = asyncio.ensure_future(b.drain(10))
        held.go.set()
        assert [(await answer).data for answer in asked] == [b"0", b"1", b"2"]
        await draining
        assert not b.connected

    wire.run(talk)


def test_draining_does_not_wait_for_ever(wire: Wire) -> None:
    async def talk(a: Messenger, b: Messenger) -> None:
        held = Held()
        await b.serve("held", held)
        await b.flush()
        asking = asyncio.ensure_future(a.request("held", timeout_s=20))
        await until(lambda: held.begun == 1)
        with pytest.raises(DeadlineExceededError):
            await b.drain(0.05)
        with pytest.raises(RemoteError, match="UNAVAILABLE: node 'b' is closing"):
            await asking

    wire.run(talk)


def test_closing_notifies_callers_on_both_sides(wire: Wire) -> None:
    """Callers of this node learn that it goes away, and its own requests end."""

    async def talk(a: Messenger, b: Messenger) -> None:
        held = Held()
        await b.serve("held", held)
        await a.serve("held.too", held)
        await a.flush()
        await b.flush()
        asking = asyncio.ensure_future(a.request("held", timeout_s=20))
        own = asyncio.ensure_future(b.request("held.too", timeout_s=20))
        await until(lambda: held.begun == 2)
        await b.close()
        with pytest.raises(RemoteError, match="UNAVAILABLE"):
            await asking
        with pytest.raises(DisconnectedError, match="closed while an answer was awaited"):
            await own
        with pytest.raises(DisconnectedError):
            await b.request("held.too", timeout_s=20)

    wire.run(talk)


def test_closing_also_notifies_callers_whose_calls_still_wait(wire: Wire) -> None:
    async def talk(a: Messenger, b: Messenger) -> None:
        held = Held()
        await b.serve("held", held, concurrency_max=1)
        await b.flush()
        asked = [asyncio.ensure_future(a.request("held", timeout_s=20)) for _ in range(3)]
        await until(lambda: b.calls_open == 3)
        await b.close()
        for answer in asked:
            with pytest.raises(RemoteError, match="UNAVAILABLE"):
                await answer
        assert held.begun == 1

    wire.run(talk)


def test_traffic_is_counted(wire: Wire) -> None:
    async def talk(a: Messenger, b: Messenger) -> None:
        async def refuse(call: Call) -> bytes:
            raise UserError("no")

        await b.serve("echo", echo)
        await b.serve("refuse", refuse)
        await b.flush()
        await a.request("echo", b"12345", timeout_s=30)
        with pytest.raises(RemoteError):
            await a.request("refuse", timeout_s=30)
        assert (a.traffic.messages_sent, a.traffic.messages_received, a.traffic.bytes_sent) == (2, 2, 5)
        assert (a.traffic.errors, b.traffic.errors, b.traffic.bytes_received) == (1, 1, 5)

    wire.run(talk)


def test_a_messenger_waits_for_so_many_responses_and_no_more() -> None:
    async def talk() -> None:
        network = MemoryNetwork()
        held = Held()
        limits = MessengerLimits(requests_open_max=2)
        async with Messenger(network.bus("a"), limits=limits) as a, Messenger(network.bus("b")) as b:
            await b.serve("held", held)
            asked = [asyncio.ensure_future(a.request("held", timeout_s=30)) for _ in range(2)]
            await until(lambda: held.begun == 2)
            with pytest.raises(TooManyRequestsError, match=r"messaging\.max-requests"):
                await a.request("held", timeout_s=30)
            held.go.set()
            await asyncio.gather(*asked)

    asyncio.run(talk())


def test_a_call_that_arrives_during_the_end_is_refused(wire: Wire) -> None:
    """It would run on in a node that has closed everything else."""

    async def talk(a: Messenger, b: Messenger) -> None:
        begun: list[bytes] = []
        tidying, refused = asyncio.Event(), asyncio.Event()

        async def tidy(call: Call) -> bytes:
            begun.append(call.data)
            try:
                await asyncio.Event().wait()
            finally:
                tidying.set()
                await refused.wait()
            return b""

        await b.serve("tidy", tidy)
        await b.flush()
        running = asyncio.ensure_future(a.request("tidy", b"first", timeout_s=30))
        await until(lambda: begun)
        closing = asyncio.ensure_future(b.close())
        await tidying.wait()
        with pytest.raises(RemoteError, match="is closing"):
            await a.request("tidy", b"second", timeout_s=30)
        refused.set()
        await closing
        with pytest.raises(RemoteError, match="is closing"):
            await running
        assert begun == [b"first"]

    wire.run(talk)


@pytest.mark.parametrize("direct", [False, True])
def test_draining_finishes_a_running_download(wire: Wire, direct: bool) -> None:
    """As the last response of a node that stops, which may be large."""

    async def talk(a: Messenger, b: Messenger) -> None:
        begun = asyncio.Event()

        async def chunks() -> AsyncIterator[bytes]:
            for _ in range(5):
                yield b"x" * 100_000
                begun.set()
                await asyncio.sleep(0.1)

        async def download(ticket: bytes) -> int:
            return sum([len(chunk) async for chunk in a.claim(ticket, timeout_s=20)])

        ticket = await b.offer(chunks())
        await b.flush()
        downloading = asyncio.ensure_future(download(ticket))
        await begun.wait()
        await b.drain(10)
        assert await downloading == 500_000

    wire.run(talk, direct=direct)
