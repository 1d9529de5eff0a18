"""Keyed tables and documents take their time from the application's `Clock`."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from app_framework import Clock
from app_framework.testing import Client, ContextRunner
from tests.tables.declared_table import YAML

pytestmark = pytest.mark.slow

BEGIN = datetime(2031, 5, 6, tzinfo=UTC)


class ManualClock:
    def __init__(self) -> None:
        self.passed = timedelta()

    def now(self) -> datetime:
        return BEGIN + self.passed

    def monotonic_s(self) -> float:
        return self.passed.total_seconds()


def test_entries_expire_and_documents_are_dated_by_the_clock_of_the_application() -> None:
    clock = ManualClock()
    runner = ContextRunner().only("documents", "web").yaml(YAML).override(Clock, clock)
    with runner.run() as context, Client(context) as client:
        client.put("/tables/carts/entries/1", json={"value": 1, "expiresIn": 3600}).raise_for_status()
        client.put("/databases/Shop/docs/users/1", json={"Name": "Ada"}).raise_for_status()
        metadata = client.get("/databases/Shop/docs/users/1").json()["@metadata"]
        assert metadata["@last-modified"].startswith("2031-05-06")
        assert client.get("/tables/carts/entries/1").status_code == 200
        clock.passed = timedelta(hours=2)
        assert client.get("/tables/carts/entries/1").status_code == 404
