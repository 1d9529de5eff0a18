"""Real connections of simulated processes to servers such as PostgreSQL, which end when their process dies."""

from __future__ import annotations

import os
import socket
import sqlite3
import sys
import time
from collections.abc import Generator
from contextlib import ExitStack, closing, suppress
from importlib import import_module
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from app_framework.testing.virtual_time import OWNER

if TYPE_CHECKING:
    from app_framework.testing.simulation.host import ProcessHost

LOCK_POLL_S = 0.02
"""The time after which a thread that waits for PostgreSQL asks whether a lock is the reason."""


class RealConnections:
    """Knows the process of each Python socket, psycopg connection, and connection in a pool of SQLAlchemy."""

    def __init__(self, machine: ProcessHost) -> None:
        self._machine = machine
        self._owners: WeakKeyDictionary[Any, str] = WeakKeyDictionary()
        self._pool_entries: WeakKeyDictionary[Any, str] = WeakKeyDictionary()

    def watch_drivers(self, exits: ExitStack, *, has_sql: bool) -> None:
        """Watch the libraries that the application has imported, or will import for its section `sql`."""
        if has_sql:
            for name in ("sqlalchemy", "psycopg"):
                with suppress(ImportError):
                    import_module(name)
        if sqlalchemy := sys.modules.get("sqlalchemy"):
            listener = (sqlalchemy.pool.Pool, "checkout", self._note_checkout)
            sqlalchemy.event.listen(*listener)
            exits.callback(sqlalchemy.event.remove, *listener)
        if psycopg := sys.modules.get("psycopg"):
            self._watch_psycopg(psycopg)

    def add(self, connection: object) -> None:
        """Note that the calling process uses an object with a `fileno`."""
        self._owners[connection] = OWNER.get()

    def disconnect(self, owner: str) -> None:
        """End the connections of a process. Their descriptors stay open, so that no other file gets their numbers."""
        for connection in [opened for opened, user in self._owners.items() if user == owner]:
            # Each driver has its own error for a connection that is closed.
            with suppress(Exception), socket.socket(fileno=os.dup(connection.fileno())) as line:
                line.shutdown(socket.SHUT_RDWR)
        for entry in [pooled for pooled, user in self._pool_entries.items() if user == owner]:
            entry.starttime = -1.0  # the virtual clock may not have advanced since it connected
            entry.invalidate(soft=True)  # other nodes go on using a pool in the variable of a module

    def _note_checkout(self, _connection: object, entry: Any, _proxy: object) -> None:
        driver = entry.driver_connection
        if isinstance(driver, sqlite3.Connection) or type(driver).__module__.startswith("aiosqlite"):
            return
        self._pool_entries[entry] = OWNER.get()
        if hasattr(driver, "fileno"):
            self.add(driver)
        if OWNER.get():
            self._machine.note_outside("database server")

    def _watch_psycopg(self, psycopg: Any) -> None:
        machine = self._machine
        really_wait = psycopg.Connection.wait
        really_await = psycopg.AsyncConnection.wait

        class Observer(psycopg.Connection):  # type: ignore[misc]
            wait = really_wait

        def note_use(connection: object) -> None:
            if machine.halt_if_killed():
                raise psycopg.OperationalError("the node was killed")
            self.add(connection)
            if OWNER.get():
                machine.note_outside("database server")

        def wait(connection: Any, steps: Any, *args: Any, **options: Any) -> Any:
            note_use(connection)
            if args or options or not machine.is_simulated():
                return really_wait(connection, steps, *args, **options)
            with closing(_yield_while_locked(steps, connection.info, Observer)) as yielding:
                return really_wait(connection, yielding, LOCK_POLL_S)

        async def wait_later(connection: Any, *args: Any, **options: Any) -> Any:
            note_use(connection)
            return await really_await(connection, *args, **options)

        machine.replace(psycopg.Connection, "wait", wait)
        machine.replace(psycopg.AsyncConnection, "wait", wait_later)


def _yield_while_locked(steps: Generator[Any, Any, Any], info: Any, observer_class: Any) -> Generator[Any, Any, Any]:
    """Pass the steps of a psycopg operation on, and give up the turn while it waits for another transaction.

    A statement that is only slow keeps the turn, because its caller may hold a lock that other threads would block on.
    """
    observer = ready = None
    with ExitStack() as exits:
        while True:
            try:
                wanted = steps.send(ready)
            except StopIteration as end:
                return end.value
            if not (ready := (yield wanted)):
                observer = observer or exits.enter_context(
                    observer_class.connect(info.dsn, password=info.password, autocommit=True)
                )
                if observer.execute("SELECT pg_blocking_pids(%s)", [info.backend_pid]).fetchone()[0]:
                    time.sleep(LOCK_POLL_S)
