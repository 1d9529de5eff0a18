"""The nats-server of Debian 12, which is version 2.9. The tests of all buses also run on it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from app_framework.cluster.backends.external import ExternalBackend
from app_framework.cluster.identity import NodeIdentity
from app_framework.messaging import Messenger, NatsServerTooOldError
from app_framework.messaging.credentials import NatsCredentials
from app_framework.messaging.nats_bus import NatsBus
from app_framework.messaging.server import NatsServer
from app_framework.messaging.server_config import NatsServerSettings
from tests.messaging.conftest import Wire, find_old_binary
from tests.messaging.test_messaging_autoconfigure import answer, on_nats

pytestmark = pytest.mark.slow


@contextmanager
def run_server(folder: Path) -> Iterator[NatsServer]:
    server = NatsServer(NatsServerSettings("old", folder, NatsCredentials.generate()), find_old_binary())
    asyncio.run(server.start())
    try:
        yield server
    finally:
        asyncio.run(server.stop())


@contextmanager
def shared_wire(folder: Path) -> Iterator[Wire]:
    """Run the server on which the tests of all buses try this one."""
    with run_server(folder) as server:
        yield Wire(lambda name: NatsBus.connect(server.connection(), name=name))


def test_a_node_runs_the_old_program_for_plain_messaging(tmp_path: Path) -> None:
    with on_nats(tmp_path, f"nats: {{binary: {find_old_binary()}}}").run() as context:
        assert context.call(answer(context[Messenger]))


def test_an_old_server_carries_messages_but_no_cluster(tmp_path: Path) -> None:
    with run_server(tmp_path / "server") as server:
        user = server.settings.credentials.app
        settings = {"nats.servers": [server.client_url], "nats.user": user.name, "nats.password": user.password}
        with on_nats(tmp_path).properties(settings).run() as context:
            assert context.call(answer(context[Messenger]))
        with pytest.raises(NatsServerTooOldError, match=r"at least 2\.15\.0 is needed"):
            asyncio.run(ExternalBackend(server.connection()).enter(NodeIdentity("a", "a"), ()))
