"""Runs a scenario of several nodes in virtual time."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from pathlib import Path

from app_framework.testing.virtual_time import run_virtually
from tests.cluster.nodes import World, world

Scenario = Callable[[World], Awaitable[None]]


def run(folder: Path, scenario: Scenario, seed: int = 0) -> None:
    """Let a scenario happen in a world of its own."""

    async def within() -> None:
        async with world(folder, seed) as nodes:
            await scenario(nodes)

    run_virtually(within)
