"""The nats-server of Debian 12, which is version 2.9. The tests of all buses also run on it."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from app_framework.cluster.backends.external import ExternalBackend
from app_framework.cluster.identity import NodeIdentity
from app_framework.messaging import Messenger, NatsServerTooOldError
from tests.messaging.applications import answer, on_nats
from tests.messaging.conftest import find_old_binary, run_server

pytestmark = pytest.mark.slow


def test_a_node_runs_the_old_program_for_plain_messaging(tmp_path: Path) -> None:
    with on_nats(tmp_path, f"nats: {{binary: {find_old_binary()}}}").run() as context:
        assert context.call(answer(context[Messenger]))


def test_an_old_server_carries_messages_but_no_cluster(tmp_path: Path) -> None:
    with run_server(tmp_path / "server", find_old_binary()) as server:
        user = server.settings.credentials.app
        settings = {"nats.servers": [server.client_url], "nats.user": user.name, "nats.password": user.password}
        with on_nats(tmp_path).properties(settings).run() as context:
            assert context.call(answer(context[Messenger]))
        with pytest.raises(NatsServerTooOldError, match=r"at least 2\.15\.0 is needed"):
            asyncio.run(ExternalBackend(server.connection()).enter(NodeIdentity("a", "a"), ()))
