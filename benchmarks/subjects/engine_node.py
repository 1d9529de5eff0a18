"""The sample over ClickHouse, whose starter need not be installed. Arguments: the port, and the engine's address."""

from __future__ import annotations

import signal
import sys
from pathlib import Path

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.engines.autoconfigure import EnginesAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

if __name__ == "__main__":
    auto = [DatabaseAutoConfiguration, EnginesAutoConfiguration, OlapAutoConfiguration, WebAutoConfiguration]
    runner = ContextRunner(auto).directory(Path(__file__).parents[2] / "sample_app").profiles("clickhouse")
    with runner.properties({"server.port": sys.argv[1], "engines.warehouse.url": sys.argv[2]}).run():
        signal.pause()
