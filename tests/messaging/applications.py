"""Applications with a messenger over NATS."""

from __future__ import annotations

from pathlib import Path

from app_framework.messaging.autoconfigure import (
    MessagingAutoConfiguration,
    NatsAutoConfiguration,
)
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.service import Call
from app_framework.testing import ContextRunner

RUNNER = ContextRunner(auto=[NatsAutoConfiguration, MessagingAutoConfiguration])


def on_nats(tmp_path: Path, more: str = "") -> ContextRunner:
    return RUNNER.properties({"app.data-dir": str(tmp_path)}).yaml(f"messaging: {{type: nats}}\n{more}")


async def answer(messenger: Messenger) -> bytes:
    """Serve and ask, through the node's own messenger."""

    async def shout(call: Call) -> bytes:
        return call.data.upper()

    service = await messenger.serve("shout", shout)
    reply = await messenger.request("shout", b"hello", timeout_s=30)
    await service.unsubscribe()
    return reply.data
