"""An empty database, and an application that migrates it."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner, fresh_database
from tests.sql.conftest import MARIADB
from tests.sql.mariadb import create_database


@pytest.fixture(params=["postgresql", "sqlite", MARIADB])
def empty(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[str]:
    """The address of an empty database."""
    if request.param == "sqlite":
        yield f"sqlite:///{tmp_path / 'test.db'}"
        return
    if request.param == "mariadb":
        yield create_database(request.getfixturevalue("mariadb_server"))
        return
    with fresh_database(request.getfixturevalue("server")) as address:
        yield address


def allow_data_loss(migration: Path) -> None:
    """Remove the guards of a generated migration, as its author does."""
    migration.write_text(re.sub(r" +refuse_data_loss\(.*\n", "", migration.read_text()))


def runner(address: str, folder: Path, *sources: object) -> ContextRunner:
    settings = {"sql.url": address, "sql.migrations": str(folder)}
    return ContextRunner(auto=[SqlAutoConfiguration], sources=sources).properties(settings)
