"""Whether it is worth waiting for this node. Its heartbeats tell the senders of requests.

An appender waits only for the store and for its own database. While the store responds, it makes progress, however
long a load takes. While other work occupies the database, another node can append sooner.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from hashlib import sha256
from typing import TYPE_CHECKING, Any, override

from app_framework._internal.concurrency.background import loop_time_s
from app_framework.database.feeding.log_store import LogStore

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.engine.query_pool import PendingResult

LONG_S = 2.0
"""The time from which a request, a call of the store or a job has waited long."""


@dataclass(eq=False, slots=True)
class _Wait:
    since_s: float
    name: str


class Waits:
    """The waits of one kind that have not ended."""

    def __init__(self) -> None:
        self._open: set[_Wait] = set()

    @contextmanager
    def waiting(self, name: str = "") -> Iterator[None]:
        """Count a block as a wait."""
        wait = _Wait(loop_time_s(), name)
        self._open.add(wait)
        try:
            yield
        finally:
            self._open.remove(wait)

    def list_long(self) -> list[str]:
        """Return the names of those that last long."""
        began_by_s = loop_time_s() - LONG_S
        return sorted(wait.name for wait in self._open if wait.since_s <= began_by_s)


class JobQueue:
    """Runs the jobs of the log in one of the database's queues, and notices when other work keeps them waiting."""

    def __init__(self, submit: Callable[[Callable[[Cursor], Any], float | None], PendingResult[Any]]) -> None:
        self._submit = submit
        self._waits = Waits()
        self._running: set[object] = set()  # the threads of the queue change it

    @property
    def is_occupied(self) -> bool:
        """Whether a job has waited long, and not for another job of the log."""
        return not self._running and bool(self._waits.list_long())

    async def run[T](self, job: Callable[[Cursor], T], timeout_s: float | None = None) -> T:
        """Return the result of a job."""

        def run(cursor: Cursor) -> T:
            self._running.add(run)
            try:
                return job(cursor)
            finally:
                self._running.discard(run)

        with self._waits.waiting():
            result: T = await self._submit(run, timeout_s).wait()
        return result


class WatchedStore(LogStore):
    """A store that knows whether it responds."""

    def __init__(self, store: LogStore) -> None:
        self._store = store
        self._calls = Waits()
        self._has_failed = False

    @property
    def responds(self) -> bool:
        """Whether the last call has succeeded, and none has waited long."""
        return not self._has_failed and not self._calls.list_long()

    @property
    @override
    def is_alone(self) -> bool:
        return self._store.is_alone

    @override
    async def has_log(self, table: str, *, is_certain: bool = True) -> bool:
        found = self._store.has_log(table, is_certain=is_certain)
        return await (self._watch(found) if is_certain else found)

    @override
    async def read(self, table: str, keys: Sequence[str]) -> list[Any]:
        return await self._watch(self._store.read(table, keys))

    @override
    async def change(self, table: str, operations: Sequence[Mapping[str, Any]]) -> bool:
        return await self._watch(self._store.change(table, operations))

    @override
    async def list_keys(self, table: str, prefix: str, limit: int) -> list[str]:
        return await self._watch(self._store.list_keys(table, prefix, limit))

    @override
    def count_copies(self, table: str) -> tuple[int, int]:
        return self._store.count_copies(table)

    @override
    def describe_copy(self, table: str) -> str:
        return self._store.describe_copy(table)

    async def _watch[T](self, call: Awaitable[T]) -> T:
        with self._calls.waiting():
            try:
                result = await call
            except Exception:
                self._has_failed = True
                raise
        self._has_failed = False
        return result


def tag_request(id_: str) -> str:
    """Return the short name of a request in heartbeats. Its id may have a user's name and key."""
    return sha256(id_.encode(errors="surrogatepass")).hexdigest()[:8]
