"""A real PostgreSQL."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from app_framework.testing import postgres
from tests.engines.postgresql.databases import ForeignDatabase, create_foreign_database


@pytest.fixture(scope="session")
def server() -> Iterator[str]:
    with postgres() as address:
        yield address


@pytest.fixture(scope="module")
def database(server: str) -> Iterator[ForeignDatabase]:
    with create_foreign_database(server) as created:
        yield created
