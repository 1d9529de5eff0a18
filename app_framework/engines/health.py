"""Health indicator of engines."""

from __future__ import annotations

import asyncio

from app_framework.boot import Health, HealthIndicator
from app_framework.engines.engine import CellEngine
from app_framework.engines.errors import EngineUnavailableError


class EngineHealth(HealthIndicator):
    """UP while the engine responds."""

    reveals_data = True  # an error names the address and the role

    def __init__(self, engine: CellEngine) -> None:
        self._engine = engine

    async def health(self) -> Health:
        """Return the present health."""
        try:
            await asyncio.to_thread(self._engine.ping)
        except EngineUnavailableError as error:
            return Health.down(error)
        return Health.up()
