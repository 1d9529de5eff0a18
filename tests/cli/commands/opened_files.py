"""The node of `af open`, without a process of its own."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

import httpx
import pytest

from app_framework.boot import Application, ApplicationContext
from app_framework.cli.commands import open as open_command
from app_framework.cli.selection import Selection
from tests.cli.conftest import Af


@pytest.fixture
def opened(af: Af, installed: Callable[..., Path], monkeypatch: pytest.MonkeyPatch) -> Callable[..., str]:
    """`af open` in this process. Its node stops when it is ready, and what it has printed is returned.

    `visit` is called before it stops, with a client of the node.
    """
    installed("server")
    visits: list[Callable[[httpx.Client], object]] = []

    def run(
        selection: Selection,
        _: Path | None,
        *,
        make: Callable[[], Application],
        before_start: Callable[[ApplicationContext], object],
    ) -> None:
        async def start_and_stop() -> None:
            context = make().context(selection.settings, config=selection.config)
            context.prepare()
            before_start(context)
            async with context:
                for visit in visits:
                    with httpx.Client(base_url=context.addresses["http"], timeout=60) as client:
                        await asyncio.to_thread(visit, client)

        asyncio.run(start_and_stop())

    monkeypatch.setattr(open_command, "run_in_foreground", run)

    def told(*words: str, visit: Callable[[httpx.Client], object] | None = None) -> str:
        visits[:] = [visit] if visit else []
        done = af("open", *words, "--no-browser", "--port", "0", catch_exceptions=False)
        assert done.exit_code == 0, done.output
        return done.stdout

    return told
