"""The servers of a node are started again until they run."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from app_framework.cluster.backends import servers
from app_framework.cluster.backends.servers import ServerSet
from app_framework.messaging.credentials import NatsCredentials
from app_framework.messaging.errors import NatsServerError
from app_framework.messaging.server_config import NatsServerSettings
from app_framework.testing.virtual_time import run_virtually


class SimulatedServer:
    """A server without a process. Its next starts fail as often as a test says."""

    failures = 0
    pid = 1

    def __init__(self, settings: NatsServerSettings, _: Path) -> None:
        self.settings = settings
        self.running = False
        self.reason = ""
        self._ended = asyncio.Event()

    async def start(self, _: float = 20.0) -> None:
        if SimulatedServer.failures:
            SimulatedServer.failures -= 1
            raise NatsServerError(self.settings.name, "not ready within 20 s")
        self.running = True
        self._ended.clear()

    async def stop(self) -> None:
        self.running = False
        self._ended.set()

    async def exited(self) -> None:
        await self._ended.wait()


def test_a_server_that_does_not_restart_at_once_is_tried_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the cluster would lack a voter until the node is restarted."""
    simulated: Any = SimulatedServer
    monkeypatch.setattr(servers, "NatsServer", simulated)

    async def scenario() -> None:
        own = ServerSet(tmp_path, tmp_path, "127.0.0.1", "127.0.0.1", {"voter.client": 1, "voter.route": 2})
        credentials = NatsCredentials.derive(b"0123456789abcdef")
        await own.run("voter", "a-1", cluster="c", credentials=credentials, routes=(), jetstream=True)
        SimulatedServer.failures = 12  # such as a disk that is full for minutes
        with pytest.raises(NatsServerError):
            await own.restart("voter")
        await asyncio.sleep(600)
        assert own["voter"].running
        await own.close()

    run_virtually(scenario)
