"""A ClickHouse whose engine runs in this process."""

from __future__ import annotations

from collections.abc import Iterator

import clickhouse_connect
import pytest
from clickhouse_connect.driver.client import Client

from tests.engines.one_table import ADDRESS


@pytest.fixture(scope="module")
def client() -> Iterator[Client]:
    """A ClickHouse with an empty database `exact`."""
    pytest.importorskip("chdb", reason="needs chdb: make peers")
    found = clickhouse_connect.get_client(dsn=ADDRESS)
    found.command("CREATE DATABASE exact")
    yield found
    found.command("DROP DATABASE exact")
    found.close()
