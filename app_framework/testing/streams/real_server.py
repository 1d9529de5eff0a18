"""A real nats-server with JetStream for a test, which all nodes of its cluster use."""

from __future__ import annotations

import asyncio
import json
import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any, cast

from app_framework._internal.concurrency.daemon_threads import DaemonThread
from app_framework.client.background_loop import run_in
from app_framework.messaging.credentials import NatsCredentials
from app_framework.messaging.jetstream.client import WRITE_TIMEOUT_S
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.nats_bus import NatsBus
from app_framework.messaging.server import NatsServer, free_port
from app_framework.messaging.server_binary import find_binary
from app_framework.messaging.server_config import NatsServerSettings
from app_framework.testing.streams import STREAM_SERVER


class RealStreamServer:
    """See `StreamServer`. The test's own event loop has virtual time, so the connection has a thread of its own."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._settings = NatsServerSettings(
            STREAM_SERVER, folder / "server", NatsCredentials.generate(), client_port=free_port(), jetstream=True
        )
        self._server = NatsServer(self._settings, find_binary())
        self._messenger: Messenger | None = None
        self._loop = asyncio.new_event_loop()
        self._thread = DaemonThread(self._loop.run_forever, "stream server", self._stop_loop)
        self._thread.start()
        self.start()

    @property
    def properties(self) -> Mapping[str, object]:
        """The settings with which a node connects."""
        user = self._settings.credentials.app
        url = self._settings.client_url(self._settings.client_port)
        return {"nats.servers": [url], "nats.embedded": False, "nats.user": user.name, "nats.password": user.password}

    @property
    def is_running(self) -> bool:
        """Whether the server runs."""
        return self._messenger is not None

    def request(self, subject: str, data: bytes, headers: Mapping[str, str]) -> Mapping[str, Any]:
        """Return the response to a request of the test."""
        assert self._messenger is not None
        response = run_in(self._loop, self._messenger.ask(subject, data, timeout_s=WRITE_TIMEOUT_S, headers=headers))
        return cast("Mapping[str, Any]", json.loads(response.data))

    def kill(self) -> None:
        """Kill the process."""

        async def kill(messenger: Messenger) -> None:
            await messenger.close()
            self._server.kill()
            await self._server.stop()

        assert self._messenger is not None
        messenger, self._messenger = self._messenger, None
        run_in(self._loop, kill(messenger))

    def start(self) -> None:
        """Start the process, and connect to it."""

        async def start() -> Messenger:
            await self._server.start()
            return Messenger(await NatsBus.connect(self._server.connection(), name="test"))

        self._messenger = run_in(self._loop, start())

    def copy_stream(self, name: str) -> object:
        """Return a folder with a copy of a stream."""
        copy = Path(tempfile.mkdtemp(prefix="snapshot-", dir=self._folder))
        return shutil.copytree(self._locate(name), copy, dirs_exist_ok=True)

    def restore_stream(self, name: str, stored: object) -> None:
        """Replace a stream with a copy. The state of the cluster, which is in another stream, stays."""
        shutil.rmtree(folder := self._locate(name))
        shutil.copytree(cast("Path", stored), folder)

    def close(self) -> None:
        """End the process and the thread."""
        if self.is_running:
            self.kill()
        self._stop_loop()
        self._thread.join()
        self._loop.close()

    def _stop_loop(self) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)

    def _locate(self, stream: str) -> Path:
        return self._settings.directory / "store" / STREAM_SERVER / "jetstream" / "APP" / "streams" / stream
