"""NATS servers with known credentials, which a test starts itself."""

from __future__ import annotations

from pathlib import Path

from app_framework.messaging.credentials import NatsCredentials
from app_framework.messaging.server import NatsServer
from app_framework.messaging.server_binary import find_binary
from app_framework.messaging.server_config import NatsServerSettings

CREDENTIALS = NatsCredentials.derive(b"the key of these tests")


def server_in(directory: Path, name: str = "a", **settings: object) -> NatsServer:
    values = {"credentials": CREDENTIALS, **settings}
    return NatsServer(NatsServerSettings(name, directory / name, **values), find_binary())  # type: ignore[arg-type]
