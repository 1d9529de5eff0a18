"""Each timeout and limit of `messaging` and `nats` acts when it is set in the configuration."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from dataclasses import dataclass
from pathlib import Path

import pytest

from app_framework.boot import ApplicationContext
from app_framework.cluster.autoconfigure import ClusterAutoConfiguration
from app_framework.errors import FrameworkError, UserError
from app_framework.messaging import Messages, Messenger, RemoteError, message
from app_framework.messaging.errors import DeadlineExceededError, StreamBrokenError
from app_framework.messaging.service import Call
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import until
from tests.messaging.applications import RUNNER, on_nats

pytestmark = pytest.mark.slow
Scenario = Callable[[ApplicationContext], Awaitable[None]]


def run(scenario: Scenario, settings: dict[str, object], runner: ContextRunner = RUNNER) -> None:
    async def run_node() -> None:
        async with runner.properties({"messaging.drain-timeout": "10ms", **settings}).start() as context:
            await asyncio.wait_for(scenario(context), 20)  # less than the default timeouts

    asyncio.run(run_node())


async def hang(_: Call) -> bytes:
    return await asyncio.Future[bytes]()


async def stall(_: Call) -> AsyncIterator[bytes]:
    yield b"first"
    await asyncio.Future()


@pytest.mark.parametrize(
    ("settings", "refusal"),
    [
        ({"messaging.max-requests": 3}, r"3 answers already \(`messaging.max-requests`\)"),
        ({"messaging.concurrency": 1, "messaging.queue-size": 2}, "2 calls"),
    ],
)
def test_the_fourth_request_is_refused(settings: dict[str, object], refusal: str) -> None:
    async def scenario(context: ApplicationContext) -> None:
        await context[Messenger].serve("hang", hang)
        calls = [asyncio.create_task(context[Messenger].request("hang", timeout_s=60)) for _ in range(4)]
        (refused,), waiting = await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
        for call in waiting:
            call.cancel()
        with pytest.raises((FrameworkError, RemoteError), match=refusal):
            refused.result()

    run(scenario, settings)


def test_a_request_without_a_timeout_has_that_of_the_settings() -> None:
    @message("prices.find")
    @dataclass
    class FindPrice:
        item: str

    async def scenario(context: ApplicationContext) -> None:
        await context[Messenger].serve("prices.find", hang)
        with pytest.raises(DeadlineExceededError, match=r"0\.05 s"):
            await context[Messages].request(FindPrice(item="tea"), int)

    run(scenario, {"messaging.request-timeout": "50ms"})


def test_a_call_that_names_no_timeout_is_served_for_that_of_the_settings() -> None:
    async def scenario(context: ApplicationContext) -> None:
        async def report(call: Call) -> bytes:
            return b"%f" % call.remaining_s

        await context[Messenger].serve("time", report)
        assert 3000 < float((await context[Messenger].ask("time", timeout_s=60)).data) <= 3600

    run(scenario, {"messaging.request-timeout": "1h"})


def test_messages_beyond_the_pending_ones_are_dropped() -> None:
    async def scenario(context: ApplicationContext) -> None:
        messenger, received, may_go_on = context[Messenger], list[bytes](), asyncio.Event()

        async def receive(event: Call) -> None:
            received.append(event.data)
            await may_go_on.wait()

        await messenger.subscribe("news", receive)
        await messenger.publish("news", b"0")
        await until(lambda: received)
        for number in range(1, 6):
            await messenger.publish("news", b"%d" % number)
        await until(lambda: messenger.traffic.errors == 3)
        may_go_on.set()
        await until(lambda: received == [b"0", b"1", b"2"])

    run(scenario, {"messaging.max-pending": 2})


def test_a_second_stream_is_refused() -> None:
    async def scenario(context: ApplicationContext) -> None:
        await context[Messenger].serve("stall", stall)
        async with aclosing(context[Messenger].stream("stall", timeout_s=60)) as first:
            assert await anext(first) == b"first"
            with pytest.raises(FrameworkError, match=r"1 answers already \(`messaging.max-streams`\)"):
                await anext(context[Messenger].stream("stall", timeout_s=60))

    run(scenario, {"messaging.max-streams": 1})


def test_a_silent_stream_fails() -> None:
    async def scenario(context: ApplicationContext) -> None:
        await context[Messenger].serve("stall", stall)
        with pytest.raises(StreamBrokenError, match=r"nothing was received for 0\.05 s"):
            _ = [chunk async for chunk in context[Messenger].stream("stall", timeout_s=60)]

    run(scenario, {"messaging.stream-idle": "50ms"})


def test_a_sender_stays_within_the_window() -> None:
    async def scenario(context: ApplicationContext) -> None:
        produced, leads = 0, []

        async def produce(_: Call) -> AsyncIterator[bytes]:
            nonlocal produced
            for _number in range(50):
                produced += 1
                yield bytes(10_000)

        await context[Messenger].serve("large", produce)
        async for _ in context[Messenger].stream("large", timeout_s=60):
            for _turn in range(100):  # lets the sender get as far as it may
                await asyncio.sleep(0)
            leads.append(produced - len(leads))
        assert (len(leads), 3 <= max(leads) <= 7) == (50, True), leads

    run(scenario, {"messaging.stream-window": "45KB"})


@pytest.mark.parametrize("way", ["in-memory", pytest.param("direct", marks=pytest.mark.acceptance)])
def test_tickets_are_limited_and_expire(way: str, tmp_path: Path) -> None:
    async def scenario(context: ApplicationContext) -> None:
        messenger = context[Messenger]
        ticket = await messenger.offer(b"payload")
        with pytest.raises(FrameworkError, match=r"1 downloads are waiting already \(`messaging.direct.max-tickets`\)"):
            await messenger.offer(b"another")
        await asyncio.sleep(0.1)  # the timer of the ticket is due before this one
        with pytest.raises((StreamBrokenError, RemoteError), match=r"is too old|is used up"):
            await anext(messenger.claim(ticket))
        await messenger.offer(b"another")

    settings = {"messaging.direct.max-tickets": 1, "messaging.direct.ticket-lifetime": "50ms"}
    run(scenario, settings, on_nats(tmp_path) if way == "direct" else RUNNER)


@pytest.mark.acceptance
def test_the_own_server_has_a_largest_message(tmp_path: Path) -> None:
    async def scenario(context: ApplicationContext) -> None:
        await context[Messenger].publish("news", bytes(1_500_000))
        with pytest.raises((UserError, FrameworkError), match="2,000,000"):
            await context[Messenger].publish("news", bytes(2_000_001))

    run(scenario, {"nats.max-message-size": "2MB"}, on_nats(tmp_path))


@pytest.mark.acceptance
@pytest.mark.parametrize("more", ["", "cluster: {node: {name: a}}"], ids=["alone", "cluster"])
def test_the_own_server_has_a_time_for_its_start(more: str, tmp_path: Path) -> None:
    runner = on_nats(tmp_path, more).auto(ClusterAutoConfiguration, SecurityAutoConfiguration)
    assert "0.001 s" in runner.properties({"nats.start-timeout": "1ms"}).fails().description


@pytest.mark.acceptance
@pytest.mark.parametrize("more", ["", "cluster: {node: {name: a}}"], ids=["alone", "cluster"])
def test_the_first_connection_has_a_timeout(more: str, tmp_path: Path) -> None:
    runner = on_nats(tmp_path, more).auto(ClusterAutoConfiguration, SecurityAutoConfiguration)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        settings = {"nats.servers": [f"127.0.0.1:{silent.getsockname()[1]}"], "nats.connect-timeout": "200ms"}
        assert "0.2 s" in runner.properties(settings).fails().description


@pytest.mark.parametrize(
    ("is_external", "more", "unused"),
    [
        (False, "", []),
        (False, "cluster: {node: {name: a}}", ["nats.max-message-size", "nats.port"]),
        (True, "", ["nats.max-message-size", "nats.start-timeout"]),
        (True, "cluster: {node: {name: a}}", ["nats.max-message-size", "nats.start-timeout"]),
    ],
    ids=["own server", "servers of a cluster", "existing servers", "cluster on existing servers"],
)
def test_a_setting_that_the_servers_do_not_follow_is_named(is_external, more, unused, tmp_path, caplog) -> None:
    runner = on_nats(tmp_path, more).auto(ClusterAutoConfiguration, SecurityAutoConfiguration)
    with socket.create_server(("127.0.0.1", 0)) as silent:  # the start ends soon after the warnings
        port = silent.getsockname()[1]
        server = {"nats.servers": [f"127.0.0.1:{port}"]} if is_external else {"nats.port": port}
        limits = {"nats.max-message-size": "2MB", "nats.start-timeout": "1ms", "nats.connect-timeout": "10ms"}
        runner.properties(server | limits).fails()

    assert [each.split()[0] for each in caplog.messages if "has no effect" in each] == unused


@pytest.mark.promise
@pytest.mark.parametrize(
    ("settings", "refused"),
    [
        ({"messaging.concurrency": 0}, "messaging.concurrency"),  # no call would ever run
        ({"nats.streams.LOG": {"subjects": ["log"], "max-age": "90s"}}, "max-age"),  # ids count for two minutes
    ],
)
def test_a_limit_that_is_too_low_to_work_stops_the_start(settings: dict[str, object], refused: str) -> None:
    with pytest.raises(FrameworkError, match=refused):
        RUNNER.properties(settings).prepare().check()
