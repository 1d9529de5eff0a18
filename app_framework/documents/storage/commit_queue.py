"""Group commit: changes that arrive while the disk is busy are written together in the next transaction."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor
from dataclasses import KW_ONLY, dataclass
from typing import Any

from app_framework.documents.model.change_vector import ChangeVector
from app_framework.documents.storage.database_file import Change, DatabaseFile
from app_framework.storage.errors import DatabaseWriteError, TooManyWritesError

JOBS_MAX = 1_024
"""The number of jobs in one transaction."""


_Job = tuple[asyncio.Future[Any], Callable[[], Any] | Change]
"""The future of the caller, with work inside a transaction or with the change of a document."""


@dataclass(eq=False, repr=False)
class CommitQueue:
    """Runs jobs that write into a file, many in one transaction. It belongs to one event loop.

    A job that fails takes back its own changes only. A result is returned when it is on the disk.
    """

    file: DatabaseFile
    threads: Executor | None = None  # the threads that write. Each file uses one at a time.
    _: KW_ONLY
    now_ms: Callable[[], int] = lambda: 0  # returns the time of changes, in milliseconds since 1970
    waiting_max: int = 10_000  # the number of waiting jobs after which further ones are refused
    committed: Callable[[], object] = lambda: None  # called after each transaction

    def __post_init__(self) -> None:
        self._waiting: list[_Job] = []
        self._running: asyncio.Future[list[Any]] | None = None
        self.failure: DatabaseWriteError | None = None
        """The reason why the disk did not accept the last transaction; None if it did."""

    def run[T](self, work: Callable[[], T]) -> asyncio.Future[T]:
        """Run a function inside a transaction. The future has its result when it is on the disk.

        If the caller is cancelled while it waits, the change may still be written.

        Raises:
            TooManyWritesError: too many jobs wait.
            DatabaseWriteError: the disk does not accept the changes. The future raises it.
        """
        waiter: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self._add((waiter, work))
        return waiter

    def write(self, change: Change) -> asyncio.Future[ChangeVector]:
        """Write one document, and return its new vector when it is on the disk, see `DatabaseFile.write`.

        Changes that wait together are written together, which takes less time than one `run` for each.
        """
        waiter: asyncio.Future[ChangeVector] = asyncio.get_running_loop().create_future()
        self._add((waiter, change))
        return waiter

    def _add(self, job: _Job) -> None:
        if len(self._waiting) >= self.waiting_max:
            raise TooManyWritesError(self.waiting_max)
        self._waiting.append(job)
        if self._running is None:
            self._begin()

    async def close(self) -> None:
        """Wait until everything is written."""
        while self._running is not None:
            await asyncio.wait((self._running,))
            await asyncio.sleep(0)  # the next transaction may begin

    def _begin(self) -> None:
        if not self._waiting:
            self._running = None
            return
        jobs = self._waiting[:JOBS_MAX]
        self._waiting = self._waiting[JOBS_MAX:]
        running = asyncio.get_running_loop().run_in_executor(self.threads, self._write, jobs)
        running.add_done_callback(lambda _: self._ended(jobs, running.result()))
        self._running = running

    def _write(self, jobs: list[_Job]) -> list[Any]:
        """Run jobs in one transaction, and return the result or the exception of each. This is called in a thread."""
        outcomes: list[Any] = []
        try:
            with self.file.transaction():
                changes: list[Change] = []
                for _, job in jobs:
                    if isinstance(job, Change):
                        changes.append(job)
                        continue
                    if changes:  # in the order in which they came
                        outcomes += self._write_each(changes)
                        changes = []
                    outcomes.append(self._run_one(job))
                if changes:
                    outcomes += self._write_each(changes)
            self.failure = None
        except Exception as error:
            self.failure = error if isinstance(error, DatabaseWriteError) else None
            earlier = [outcome if isinstance(outcome, Exception) else error for outcome in outcomes]
            return earlier + [error] * (len(jobs) - len(earlier))
        return outcomes

    def _write_each(self, changes: list[Change]) -> list[Any]:
        """Write documents together or, if one of them cannot be stored, each by itself."""
        found = self._run_one(lambda: self.file.write_each(changes, now_ms=self.now_ms()))
        if not isinstance(found, Exception):
            return found  # type: ignore[no-any-return]
        return (
            [found] if len(changes) == 1 else [outcome for change in changes for outcome in self._write_each([change])]
        )

    def _run_one(self, work: Callable[[], Any]) -> Any:
        """Return the result of a function, or the exception that has taken back its changes."""
        try:
            with self.file.savepoint():
                return work()
        except DatabaseWriteError:
            raise  # the disk refuses, so nothing of this transaction will be there
        except Exception as error:
            return error

    def _ended(self, jobs: list[_Job], outcomes: list[Any]) -> None:
        for (waiter, _), outcome in zip(jobs, outcomes, strict=True):
            if waiter.done():  # its caller has given up
                continue
            if isinstance(outcome, Exception):
                waiter.set_exception(outcome)
            else:
                waiter.set_result(outcome)
        # Writers that write again at once take part in the next transaction, because they run before it begins.
        asyncio.get_running_loop().call_soon(self._begin)
        self.committed()
