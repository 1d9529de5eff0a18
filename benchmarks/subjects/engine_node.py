"""The sample over an engine, whose starter need not be installed. Arguments: the port, and settings as `name=value`."""

from __future__ import annotations

import signal
import sys
from pathlib import Path

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.engines.autoconfigure import EnginesAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.engines.spark_server import find_client

if __name__ == "__main__":
    auto = [DatabaseAutoConfiguration, EnginesAutoConfiguration, OlapAutoConfiguration, WebAutoConfiguration]
    runner = ContextRunner(auto).directory(Path(__file__).parents[2] / "sample_app").profiles("clickhouse")
    runner = runner.properties({"database.path": ":memory:"})  # other processes use the same folder
    find_client()
    with runner.properties(
        {"server.port": sys.argv[1], **dict(argument.split("=", 1) for argument in sys.argv[2:])}
    ).run():
        signal.pause()
