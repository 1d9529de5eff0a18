"""A pool of engines for databases in memory, so that tests that open hundreds of them create few engines.

Starting and closing an engine takes about fifty times as long as replacing its database with an empty one. Each engine
is used by one database at a time. It is only reused if all its statements are known to leave nothing else behind.

DuckDB never regains access to files. These engines are therefore sealed from the start, except for a private folder,
through which they get copies of source files and hand over copies of the database.
"""

from __future__ import annotations

import atexit
import re
import shutil
import tempfile
import threading
import uuid
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path
from typing import TYPE_CHECKING, override

from app_framework._internal.engine_reuse import REUSES_ENGINES
from app_framework._internal.system.machine import data_memory_bytes, data_threads
from app_framework._internal.tabular.errors import DatabaseError
from app_framework._internal.tabular.quoting import quote
from app_framework.database.engine.duckdb import MEMORY, Engine
from app_framework.database.engine.scratch import ATTACH_SCRATCH, CATALOG
from app_framework.database.model.schema import Table
from app_framework.database.model.source import MissingFileError

if TYPE_CHECKING:
    from app_framework.database.limits import DatabaseLimits

SPARE: ContextVar[EnginePool | None] = ContextVar("spare engines", default=None)
"""The pool from which inline databases in memory take their engines."""
SPARE_MAX = 32
COPIED_FILES_MAX = 32
COPIED_BYTES_MAX = 8_000_000
"""With more or larger source files, a new engine is cheaper than copying them."""

_CONFINED = re.compile(
    r"[\s(]*(SELECT|WITH|FROM|DESCRIBE|INSERT|UPDATE|DELETE|BEGIN|COMMIT|ROLLBACK"
    r"|(CREATE( OR REPLACE)?( TEMP| TEMPORARY)?|ALTER|DROP) (TABLE|VIEW|SCHEMA|SEQUENCE)"
    r"|(RE)?SET (SESSION|TimeZone|max_execution_time|enable_progress_bar|enable_progress_bar_print))\b",
    re.IGNORECASE,
)
"""The beginnings of statements that change only their database or their session."""
_UNCONFINED = (";", "_logging", "query(", "json_execute")
"""Signs of a further statement, or of a function that changes settings."""
_lock = threading.Lock()


def take_spare_engine(
    tables: Sequence[Table], limits: DatabaseLimits, copies: Path | None, *, inline: bool
) -> Engine | None:
    """Return an engine for a database in memory; None outside of tests, or if its tables need a new one."""
    threads = limits.threads
    if inline and (pool := SPARE.get()) is not None:
        threads = 1
    elif REUSES_ENGINES.get(False):
        pool = EnginePool(SHARED)
    else:
        return None
    return pool.take(threads, limits.memory_limit, copies) if _has_small_sources(tables) else None


def _has_small_sources(tables: Sequence[Table]) -> bool:
    sources = [table.source for table in tables if table.source is not None]
    if any(source.is_remote or source.is_lake for source in sources):
        return False
    try:
        paths = [path for source in sources for path in source.resolve()]
        return len(paths) <= COPIED_FILES_MAX and sum(path.stat().st_size for path in paths) <= COPIED_BYTES_MAX
    except MissingFileError, OSError:  # the loader explains it
        return False


class EnginePool:
    """Keeps engines. Use it as a context manager, or call `close`.

    Args:
        lender: another pool that keeps the engines, so that they outlive this one.
    """

    def __init__(self, lender: EnginePool | None = None) -> None:
        self._idle: list[Engine] = [] if lender is None else lender._idle  # noqa: SLF001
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

    def take(self, threads: int | None = 1, memory_limit: int | None = None, copies: Path | None = None) -> Engine:
        """Return an engine with an empty database. The arguments are those of `Engine`."""
        limits = threads or data_threads(memory_limit), memory_limit or data_memory_bytes()
        with _lock:
            pooled = next((idle for idle in reversed(self._idle) if (idle.threads, idle.memory_limit) == limits), None)
            if pooled is not None:
                self._idle.remove(pooled)
        if pooled is None:
            folder = Path(tempfile.gettempdir(), f"app-framework-{uuid.uuid4().hex}").resolve()
            pooled = Engine(MEMORY, threads=limits[0], memory_limit=limits[1], copies=folder)
            pooled.seal()
        engine = RecycledEngine(self, pooled, copies)
        self._used[engine] = None
        return engine

    def give_back(self, used: RecycledEngine, engine: Engine, *, is_empty: bool) -> None:
        """Keep an engine that is like a new one, instead of the oldest if there are many. Close any other."""
        self._used.pop(used, None)
        if not is_empty:
            engine.close()
            return
        with _lock:
            self._idle.append(engine)
            if len(self._idle) > SPARE_MAX:
                self._idle.pop(0).close()

    def close(self) -> None:
        """Drop the databases that were not closed, and close the engines unless another pool keeps them."""
        for used in tuple(self._used):
            used.close()
        with _lock:
            while self._idle and not self._lent:
                self._idle.pop().close()

    def __enter__(self) -> EnginePool:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<EnginePool {len(self._idle)} idle>"


SHARED = EnginePool()
"""The engines of all tests of this process."""
atexit.register(SHARED.close)


class RecycledEngine(Engine):
    """One use of an engine, with a database and sessions of its own."""

    def __init__(self, spare: EnginePool, engine: Engine, copies: Path | None) -> None:
        root = engine.root.cursor()
        super().__init__(MEMORY, threads=engine.threads, memory_limit=engine.memory_limit, root=root, copies=copies)
        assert engine.copies is not None
        self._folder = engine.copies
        self.statements = engine.statements
        self._spare = spare
        self._engine: Engine | None = engine
        self._sealed = self._is_reusable = True
        self._has_scratch = False

    @override
    def seal(self) -> None:
        """Do nothing, because it is sealed already."""

    @override
    def beside(self, share: int) -> Engine:
        self._is_reusable = False
        return super().beside(share)

    @override
    @contextmanager
    def temporary_folder(self) -> Iterator[Path]:
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        try:
            with tempfile.TemporaryDirectory(dir=self._folder) as folder:
                yield Path(folder)
        finally:
            with suppress(OSError):  # it has another folder that is still in use
                self._folder.rmdir()

    @override
    @contextmanager
    def writable_path(self, path: Path) -> Iterator[Path]:
        is_allowed = self.copies is not None and path.resolve().is_relative_to(self.copies.resolve())
        if not is_allowed or path.exists() or not path.parent.is_dir():
            yield path  # DuckDB refuses it
            return
        with self.temporary_folder() as folder:
            yield folder / path.name
            shutil.move(folder / path.name, path)

    @override
    def close(self) -> None:
        engine, self._engine = self._engine, None
        if engine is None:
            return
        super().close()
        self._spare.give_back(self, engine, is_empty=self._is_reusable and not self._failure and self._clear(engine))

    @override
    def _notice(self, sql: str) -> None:
        if sql == ATTACH_SCRATCH:
            self._has_scratch = True
        elif not _CONFINED.match(sql) or any(map(sql.lower().__contains__, _UNCONFINED)):
            self._is_reusable = False

    def _clear(self, engine: Engine) -> bool:
        """Replace the database with an empty one, and return whether that worked."""
        try:
            with closing(engine.cursor()) as cursor:
                if self._has_scratch:
                    cursor.execute(f"DETACH {quote(CATALOG)}")
                # An empty path means memory, too. With ':memory:', DuckDB would keep the database.
                cursor.execute("ATTACH OR REPLACE '' AS memory")
        except DatabaseError:
            return False
        return True
