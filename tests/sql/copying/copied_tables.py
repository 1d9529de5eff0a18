"""Applications whose tables copy the queries of a relational database."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

from sqlalchemy import Engine, text

from app_framework.boot import ApplicationContext
from app_framework.database import Database
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner

runner = ContextRunner(auto=[SqlAutoConfiguration, DatabaseAutoConfiguration])


def run(engine: Engine, *statements: str) -> None:
    with engine.begin() as connection:
        for statement in statements:
            connection.execute(text(statement))


def copying(address: str, sql: str = "select * from orders", **further: Any) -> ContextRunner:
    """Return an application whose table `orders` copies a query."""
    source = {"sql": sql, "every": "100ms"} | further.pop("source", {})
    table = {"source": source, "key": "id"} | further
    return runner.properties({"sql.url": address, "database.tables.orders": table})


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def rows(context: ApplicationContext, sql: str) -> list[tuple[object, ...]]:
    return context[Database].query(sql)
