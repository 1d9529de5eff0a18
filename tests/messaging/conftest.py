"""A real nats-server, and the buses that every contract test runs on."""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache
from pathlib import Path

import pytest

from app_framework.messaging.bus import Bus
from app_framework.messaging.credentials import NatsCredentials
from app_framework.messaging.direct import DirectStreams
from app_framework.messaging.memory import MemoryNetwork
from app_framework.messaging.messenger import Messenger, MessengerLimits
from app_framework.messaging.nats_bus import NatsBus
from app_framework.messaging.server import NatsServer
from app_framework.messaging.server_binary import find_binary
from app_framework.messaging.server_config import NatsServerSettings
from tests.tools import SERVER_FOLDERS

PATIENCE_S = 120.0
"""The time after which a conversation counts as stuck."""

Talk = Callable[[Messenger, Messenger], Awaitable[None]]
BusTalk = Callable[[Bus, Bus], Awaitable[None]]


class Wire:
    """One kind of bus, and a way to run a conversation of two nodes on it.

    Args:
        bus: connects a node, given its name.
    """

    def __init__(self, bus: Callable[[str], Awaitable[Bus]]) -> None:
        self.bus = bus

    def run(self, talk: Talk, *, direct: bool = False, limits: MessengerLimits | None = None) -> None:
        """Run a conversation between two messengers and close them."""

        async def converse() -> None:
            async with (
                Messenger(await self.bus("a"), direct=DirectStreams() if direct else None, limits=limits) as a,
                Messenger(await self.bus("b"), direct=DirectStreams() if direct else None, limits=limits) as b,
            ):
                await talk(a, b)

        asyncio.run(asyncio.wait_for(converse(), PATIENCE_S))

    def run_buses(self, talk: BusTalk) -> None:
        """Run a conversation between two bare buses and close them."""

        async def converse() -> None:
            a, b = await self.bus("a"), await self.bus("b")
            try:
                await talk(a, b)
            finally:
                await a.close()
                await b.close()

        asyncio.run(asyncio.wait_for(converse(), PATIENCE_S))


def find_old_binary() -> Path:
    """Return Debian's nats-server, which is too old for a cluster."""
    if not (program := shutil.which("nats-server", path=os.pathsep.join(SERVER_FOLDERS))):
        pytest.skip("needs Debian's NATS server: apt-get install nats-server")
    return Path(program)


def start_server(folder: Path, name: str, credentials: NatsCredentials | None = None) -> NatsServer:
    """Start a server of its own for one test; whoever starts it ends it."""
    server = NatsServer(NatsServerSettings(name, folder, credentials or NatsCredentials.generate()), find_binary())
    asyncio.run(server.start())
    return server


@contextmanager
def run_server(folder: Path, program: Path) -> Iterator[NatsServer]:
    server = NatsServer(NatsServerSettings("wire", folder, NatsCredentials.generate()), program)
    asyncio.run(server.start())
    try:
        yield server
    finally:
        asyncio.run(server.stop())


@contextmanager
def serve_nats(folder: Path, program: Path) -> Iterator[Wire]:
    with run_server(folder, program) as server:
        yield Wire(lambda name: NatsBus.connect(server.connection(), name=name))


SERVED = {
    "nats": lambda folder: serve_nats(folder, find_binary()),
    "old_nats": lambda folder: serve_nats(folder, find_old_binary()),
}
"""The kinds of buses that need a server, each with the function that runs it."""


@pytest.fixture(scope="session")
def shared_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NatsServer]:
    """One server for all tests that do not break it."""
    server = start_server(tmp_path_factory.mktemp("nats"), "shared")
    yield server
    asyncio.run(server.stop())


@pytest.fixture(scope="session")
def served(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[[str], Wire]]:
    """The wire of a kind of bus, whose server is started once."""
    with ExitStack() as stack:

        @cache
        def started(kind: str) -> Wire:
            return stack.enter_context(SERVED[kind](tmp_path_factory.mktemp(kind)))

        yield started


@pytest.fixture(
    params=[
        "in_memory",
        *(pytest.param(each, marks=pytest.mark.slow) if each == "old_nats" else each for each in SERVED),
    ]
)
def wire(request: pytest.FixtureRequest, served: Callable[[str], Wire]) -> Wire:
    """Each kind of bus in turn."""
    if request.param != "in_memory":
        return served(request.param)
    network = MemoryNetwork()

    async def bus(name: str) -> Bus:
        return network.bus(name)

    return Wire(bus)
