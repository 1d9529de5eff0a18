"""A pool of engines for databases in memory, so that a program that opens hundreds of them creates few engines.

Starting and closing an engine takes about fifteen milliseconds, attaching a database to an existing one takes one. Each
engine is used by one database at a time, and is cleared afterwards.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar

from app_framework.database.engine.duckdb import MEMORY, Cursor, Engine
from app_framework.database.errors import DatabaseError
from app_framework.database.model.quoting import quote

SPARE: ContextVar[EnginePool | None] = ContextVar("spare engines", default=None)
"""The pool from which inline databases in memory take their engines. Without a pool, each creates its own."""
SPARE_MAX = 32


class EnginePool:
    """Keeps engines with one thread. Use it as a context manager, or call `close`.

    Args:
        lender: another pool that keeps the engines, so that they outlive this one.
    """

    def __init__(self, lender: EnginePool | None = None) -> None:
        self._idle: list[Engine] = [] if lender is None else lender._idle
        self._lent = lender is not None
        self._used: dict[RecycledEngine, None] = {}

    @contextmanager
    def used(self) -> Iterator[None]:
        """Make the databases that are opened inside the block use engines of this pool."""
        before = SPARE.set(self)
        try:
            yield
        finally:
            SPARE.reset(before)

    def take(self) -> Engine:
        """Return an engine with an empty database."""
        engine = RecycledEngine(self, self._idle.pop() if self._idle else Engine(MEMORY, threads=1))
        self._used[engine] = None
        return engine

    def give_back(self, used: RecycledEngine, engine: Engine, *, is_empty: bool) -> None:
        """Keep an engine whose database was removed, unless there are many. Close any other."""
        self._used.pop(used, None)
        if is_empty and len(self._idle) < SPARE_MAX:
            self._idle.append(engine)
        else:
            engine.close()

    def close(self) -> None:
        """Drop the databases that were not closed, and close the engines unless another pool keeps them."""
        for used in tuple(self._used):
            used.close()
        while self._idle and not self._lent:
            self._idle.pop().close()

    def __enter__(self) -> EnginePool:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<EnginePool {len(self._idle)} idle>"


class RecycledEngine(Engine):
    """One use of an engine, with a database of its own."""

    _numbers = itertools.count(1)

    def __init__(self, spare: EnginePool, engine: Engine) -> None:
        super().__init__(MEMORY, root=engine._root)
        self._spare = spare
        self._engine: Engine | None = engine
        self._name = f"database{next(self._numbers)}"
        opener = engine.cursor()
        opener.execute(f"ATTACH ':memory:' AS {quote(self._name)}")
        opener.close()

    def cursor(self) -> Cursor:
        """Return a session in this database."""
        cursor = super().cursor()
        cursor.execute(f"USE {quote(self._name)}")
        return cursor

    def close(self) -> None:
        """Drop the database, and everything that was attached beside it."""
        engine, self._engine = self._engine, None
        if engine is None:
            return
        for cursor in tuple(self._cursors):
            with suppress(DatabaseError):
                cursor.close()
        try:
            cleaner = engine.cursor()
            attached = cleaner.rows("SELECT database_name FROM duckdb_databases() WHERE NOT internal")
            for (name,) in attached:
                if name != "memory":
                    cleaner.execute(f"DETACH {quote(str(name))}")
            cleaner.close()
        except DatabaseError:
            self._spare.give_back(self, engine, is_empty=False)
        else:
            self._spare.give_back(self, engine, is_empty=True)
