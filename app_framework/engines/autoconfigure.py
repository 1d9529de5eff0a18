"""Connects to the engines of the section ``engines``. Their clients are loaded only if there is one."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable
from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports
from app_framework.boot import Environment, auto_configuration, bean, on_property
from app_framework.database.properties import DatabaseProperties
from app_framework.engines.properties import SECTION, EnginesProperties

if TYPE_CHECKING:
    from app_framework.engines.engine import CellEngine
    from app_framework.engines.health import EngineHealth
    from app_framework.engines.tables import EngineTables

lazy_exports(
    globals(),
    {
        "app_framework.engines.engine": ["CellEngine"],
        "app_framework.engines.health": ["EngineHealth"],
        "app_framework.engines.tables": ["EngineTables"],
    },
)


def engine_names(environment: Environment) -> Iterable[str]:
    """Return the names of all engines."""
    return environment.bind(EnginesProperties).engines


@auto_configuration(
    on_property(SECTION),
    properties=[EnginesProperties],
    includes=["app_framework.olap.autoconfigure:OlapAutoConfiguration"],
    before=["database", "olap"],
)
class EnginesAutoConfiguration:
    """Lets cubes read tables of PostgreSQL, ClickHouse and Spark."""

    @bean(each=engine_names)
    async def engine(self, name: str, properties: EnginesProperties) -> AsyncIterator[CellEngine]:
        """An engine."""
        from app_framework.engines.connection import open_engine

        engine = open_engine(properties.engines[name].settings(name))
        yield engine
        await asyncio.to_thread(engine.close)

    @bean
    def engine_tables(self, engines: dict[str, CellEngine], environment: Environment) -> EngineTables:
        """The tables of the application that are in engines."""
        from app_framework.engines.tables import EngineTables

        tables = environment.bind(DatabaseProperties).tables
        sources = {name: table.source.engine for name, table in tables.items() if table.source and table.source.engine}
        across = {name: table.source.merge_across_partitions for name, table in tables.items() if table.source}
        return EngineTables(sources, engines, across)

    @bean(each=engine_names)
    def engine_health(self, name: str, engines: dict[str, CellEngine], tables: EngineTables) -> EngineHealth:
        """The health of an engine."""
        from app_framework.engines.health import EngineHealth

        return EngineHealth(engines[name], tables)
