"""Health indicator of engines."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING

from app_framework.boot import Health, HealthIndicator
from app_framework.engines.engine import CellEngine
from app_framework.engines.errors import EngineUnavailableError

if TYPE_CHECKING:
    from app_framework.engines.tables import EngineTables

COLUMNS_WAIT_S = 1.0
"""The time that health waits for the present columns. While all connections are busy, it shows the last known ones."""


class EngineHealth(HealthIndicator):
    """UP while the engine responds. Changed columns are a detail, because the queries of other columns still work."""

    reveals_data = True  # an error names the address and the role

    def __init__(self, engine: CellEngine, tables: EngineTables) -> None:
        self._engine = engine
        self._tables = tables
        self._reading: asyncio.Task[None] | None = None

    async def health(self) -> Health:
        """Return the present health."""
        try:
            await asyncio.to_thread(self._engine.ping)
        except EngineUnavailableError as error:
            return Health.down(error)
        if self._reading is None or self._reading.done():
            self._reading = asyncio.create_task(asyncio.to_thread(self._read_columns))
        await asyncio.wait([self._reading], timeout=COLUMNS_WAIT_S)
        changed = self._tables.list_changed_columns(self._engine.settings.name)
        return Health.up(changedColumns=changed) if changed else Health.up()

    def _read_columns(self) -> None:
        with suppress(EngineUnavailableError):  # the queries of such a table report it
            self._tables.read_catalogs(self._engine.settings.name)
