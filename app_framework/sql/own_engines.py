"""Lets the engines that an application creates itself follow the deadlines of requests.

The framework never sees these engines, so this hooks into SQLAlchemy's classes. It works without the starter `sql`.
"""

from __future__ import annotations

from functools import cache, partial, wraps
from typing import Any

from sqlalchemy import Connection, Engine, NullPool, QueuePool, event
from sqlalchemy.pool import PoolProxiedConnection

from app_framework._internal.concurrency.deadline import CURRENT_DEADLINE, refuse_after_deadline
from app_framework.sql.dialects.asyncpg_cancellation import connect_shielded
from app_framework.sql.interruption import (
    connect_within_deadline,
    guard_commits,
    refuse_late_statement,
)
from app_framework.sql.pool import ReservePool


@cache
def guard_own_engines() -> None:
    """Hook into all present and future engines, once for each process."""
    connect = Engine.raw_connection

    @wraps(connect)
    def raw_connection(engine: Engine) -> PoolProxiedConnection:
        deadline = CURRENT_DEADLINE.get()
        if deadline is None or isinstance(engine.pool, ReservePool):
            return connect(engine)
        guard_commits(engine)
        if not isinstance(engine.pool, QueuePool | NullPool):  # other work shares the connection, as in a `StaticPool`
            refuse_after_deadline()
            return connect(engine)
        # Other drivers cannot be interrupted safely from outside, and closing may lose a database in memory.
        can_cut = engine.dialect.name == "postgresql" and (not engine.dialect.is_async or deadline.is_on_own_loop())
        take = partial(connect, engine)
        if engine.dialect.driver == "asyncpg":
            take = partial(connect_shielded, take)
        return connect_within_deadline(take, can_cut=can_cut)

    Engine.raw_connection = raw_connection  # type: ignore[method-assign, assignment]  # no event comes before the pool
    event.listen(Engine, "commit", _before_commit)
    for name in ("do_execute", "do_executemany", "do_execute_no_params"):
        event.listen(Engine, name, _before_statement)


def _before_commit(connection: Connection) -> None:
    if CURRENT_DEADLINE.get() is not None:  # the connection may be older than the request
        guard_commits(connection.engine)


def _before_statement(_cursor: object, statement: str, *rest: Any) -> None:
    connection: Connection | None = getattr(rest[-1], "root_connection", None)
    if connection is not None and not isinstance(connection.engine.pool, ReservePool):
        refuse_late_statement(connection, statement)
