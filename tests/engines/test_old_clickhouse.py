"""An error of a ClickHouse that is older than the tested ones says so."""

from types import SimpleNamespace

import clickhouse_connect
import pytest
from clickhouse_connect.driver.exceptions import DatabaseError

from app_framework.engines.clickhouse import TESTED_VERSIONS, ClickHouse
from app_framework.engines.engine import EngineSettings
from app_framework.engines.errors import EngineUnavailableError


def refuse(*arguments, **options):
    raise DatabaseError("Unknown function")


@pytest.mark.parametrize(
    ("version", "settings", "is_old"),
    [("22.8.1", {}, True), ("24.8.4", {"session_timezone": ""}, True), ("25.10.1", {"session_timezone": ""}, False)],
)
def test_the_error_names_an_old_version_and_the_tested_ones(monkeypatch, version, settings, is_old):
    client = SimpleNamespace(server_version=version, server_settings=settings, query=refuse, close=lambda: None)
    monkeypatch.setattr(clickhouse_connect, "get_client", lambda **options: client)
    with pytest.raises(EngineUnavailableError) as raised:
        ClickHouse(EngineSettings("warehouse", "clickhouse://127.0.0.1:1/ops")).columns("flights")
    assert (version in str(raised.value), TESTED_VERSIONS in str(raised.value)) == (is_old, is_old)
