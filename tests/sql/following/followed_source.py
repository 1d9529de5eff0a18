"""A table in PostgreSQL, and an application that follows it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Any

import psycopg
import pytest
from alembic.migration import MigrationContext
from alembic.operations import Operations
from sqlalchemy import Engine, create_engine
from sqlalchemy.pool import NullPool

from app_framework.boot import ApplicationContext
from app_framework.sql import follow
from app_framework.sql.copying.tables import SqlTables
from app_framework.sql.database import read_address
from app_framework.sql.following.feed import FollowingFeed
from app_framework.testing import ContextRunner
from tests.sql.copying.copied_tables import copying, rows, until

ROWS = "INSERT INTO orders SELECT i, i FROM generate_series(1, 199, 6) AS i"
PLAIN = f"CREATE TABLE orders (id int PRIMARY KEY, amount int); {ROWS}"


class Source:
    """A database of PostgreSQL, as its users see it."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.engine: Engine = create_engine(read_address(address), poolclass=NullPool)

    def connect(self) -> psycopg.Connection[Any]:
        return psycopg.connect(self.address.replace("+psycopg", ""), autocommit=True)

    def run(self, *statements: str) -> list[tuple[Any, ...]]:
        """Run each text in a transaction of its own, and return the rows of the last."""
        with self.connect() as connection:
            found = [connection.execute(each.encode()) for each in statements][-1]
            return found.fetchall() if found.description else []

    @contextmanager
    def migration(self) -> Iterator[None]:
        with self.engine.begin() as connection, Operations.context(MigrationContext.configure(connection)):
            yield

    def create(self, tables: str = PLAIN, followed: str = "orders") -> None:
        self.run(tables)
        with self.migration():
            follow(followed, key="id")

    def application(self, sql: str = "select * from orders", compare_every: object = 0, **table: Any) -> ContextRunner:
        source = {"follows": table.pop("follows", "orders"), "compare-every": compare_every}
        return copying(self.address, sql, source=source, **table)

    def is_copied(self, context: ApplicationContext, sql: str = "select * from orders") -> bool:
        return rows(context, "FROM orders ORDER BY id") == self.run(f"{sql} ORDER BY id")


@pytest.fixture
def source(postgres_address: str) -> Source:
    """An empty database."""
    found = Source(postgres_address)
    found.run("DROP SCHEMA IF EXISTS public, app_framework CASCADE; CREATE SCHEMA public")
    return found


def feed_of(context: ApplicationContext) -> FollowingFeed:
    (feed,) = context[SqlTables].feeds
    assert isinstance(feed, FollowingFeed)
    return feed


@contextmanager
def started(application: ContextRunner) -> Iterator[ApplicationContext]:
    """Yield an application after its first look. A start waits only a few seconds for it."""
    with application.run() as context:
        until(lambda: feed_of(context).state.is_complete)
        yield context


def await_agreement(context: ApplicationContext) -> None:
    """Wait for the end of the first comparison that begins after now."""
    now, feed = datetime.now(UTC), feed_of(context)
    until(lambda: feed.last_agreement is not None and feed.last_agreement > now)
