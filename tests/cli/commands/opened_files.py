"""The node of `af open`, without a process of its own."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest

from app_framework.boot import Application, ApplicationContext
from app_framework.cli.commands import open as open_command
from app_framework.cli.selection import Selection
from tests.cli.conftest import Af


@pytest.fixture
def opened(af: Af, installed: Callable[..., Path], monkeypatch: pytest.MonkeyPatch) -> Callable[..., str]:
    """`af open` in this process. Its node stops when it is ready, and what it has printed is returned."""
    installed("server")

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
                pass

        asyncio.run(start_and_stop())

    monkeypatch.setattr(open_command, "run_in_foreground", run)

    def told(*words: str) -> str:
        done = af("open", *words, "--no-browser", "--port", "0", catch_exceptions=False)
        assert done.exit_code == 0, done.output
        return done.stdout

    return told
