"""The databases and servers of the tests of durable events."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from app_framework.outbox import heartbeat
from app_framework.testing import fresh_database
from tests.docs.conftest import announce
from tests.messaging.conftest import find_old_binary
from tests.outbox.shop import JetStream, create_tables
from tests.sql.conftest import _stoppable_server, own_server, server  # noqa: F401


@pytest.fixture(autouse=True)
def _sql_starter(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", announce(tmp_path / "starters", "sql", monkeypatch))
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def sqlite(tmp_path: Path) -> str:
    return create_tables(f"sqlite:///{tmp_path}/shop.db")


@pytest.fixture(params=["sqlite", pytest.param("postgresql", marks=pytest.mark.slow)])
def address(request: pytest.FixtureRequest) -> Iterator[str]:
    """The address of a new database with the tables of the shop."""
    if request.param == "sqlite":
        yield request.getfixturevalue("sqlite")
    else:
        with fresh_database(request.getfixturevalue("server")) as fresh:
            yield create_tables(fresh)


@pytest.fixture(params=["installed", pytest.param("old", marks=pytest.mark.slow)])
def jetstream(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[JetStream]:
    started = JetStream(tmp_path / "nats", find_old_binary() if request.param == "old" else None)
    started.start()
    yield started
    started.kill()


@pytest.fixture
def quick_beats(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(heartbeat, "BEAT_S", 0.5)
