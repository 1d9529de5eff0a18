"""The servers of a node are started again until they run."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path
from typing import Any

import nats
import pytest

from app_framework.cluster.backends import servers
from app_framework.cluster.backends.servers import ServerSet
from app_framework.messaging.credentials import NatsCredentials
from app_framework.messaging.errors import NatsServerError
from app_framework.messaging.server_binary import find_binary
from app_framework.messaging.server_config import NatsServerSettings
from app_framework.testing.virtual_time import run_virtually, until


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


@pytest.mark.processes
def test_the_messenger_reaches_jetstream_after_a_new_certificate(tmp_path: Path) -> None:
    async def main() -> None:
        servers, credentials = (
            ServerSet(tmp_path, find_binary(), "127.0.0.1", "127.0.0.1", {}),
            NatsCredentials.generate(),
        )
        routes, log = [servers.route("voter"), servers.route("witness")], tmp_path / "messenger" / "nats.log"

        async def list_streams() -> None:
            url, user = f"nats://127.0.0.1:{servers.ports['messenger.client']}", credentials.app
            async with asyncio.timeout(60), await nats.connect(url, user=user.name, password=user.password) as client:
                while True:
                    with suppress(nats.errors.Error):  # the servers are still connecting
                        await client.jetstream(timeout=1).streams_info()
                        return
                    await asyncio.sleep(0.05)

        try:
            for slot in ("voter", "witness", "messenger"):
                await servers.run(
                    slot, slot, cluster="c", credentials=credentials, routes=routes, jetstream=slot != "messenger"
                )
            await list_streams()
            servers.reload()
            await until(lambda: "Reloaded server" in log.read_text() or log.read_text().count("is ready") > 1)
            await list_streams()
        finally:
            await servers.close()

    asyncio.run(main())
