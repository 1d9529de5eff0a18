"""The queue of the writer. Small commits that are waiting share a transaction, but no commit waits for company."""

from __future__ import annotations

import logging
import math
import time
from collections import OrderedDict
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from app_framework._internal.concurrency.daemon_threads import DaemonTimer
from app_framework._internal.concurrency.tenants import Tenant
from app_framework.database.commits.request import CommitRequest
from app_framework.database.commits.writer import Writer
from app_framework.database.engine.inline import InlinePool
from app_framework.database.engine.query_pool import PendingResult, QueryPool
from app_framework.database.errors import CommitTimeoutError, EngineLostError, TooManyCommitsError
from app_framework.database.model.changes import Commit

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor, Engine

_logger = logging.getLogger("app_framework.database.commit_queue")

GROUP_MAX = 64
"""The largest number of commits in one transaction. The first one is acknowledged no earlier than the last."""


@dataclass(frozen=True, slots=True)
class _Entry:
    pending: PendingResult[Any]
    job: Callable[[Cursor], object]
    request: CommitRequest | None  # the commit that the job makes


class CommitQueue(QueryPool):
    """Runs the jobs of the writer in their order in one thread. The writer's upkeep follows their acknowledgement.

    Args:
        engine: creates the cursors.
        writer: makes the commits.
        queue_size: the number of waiting jobs above which more are refused.
        timeout_s: the time for a statement of a shared transaction or of the upkeep.
    """

    def __init__(self, engine: Engine, writer: Writer, *, queue_size: int, timeout_s: float) -> None:
        super().__init__(engine, threads=1, queue_size=queue_size, name="commit", overloaded=TooManyCommitsError)
        self._writer = writer
        self._timeout_s = timeout_s
        self._waiting: OrderedDict[PendingResult[Any], _Entry] = OrderedDict()
        self._idle_timer: DaemonTimer | None = None
        self._wakes_s = math.inf  # the time of that timer

    def submit[T](
        self, job: Callable[[Cursor], T], timeout_s: float, *, own_cursor: bool = False, tenant: Tenant | None = None
    ) -> PendingResult[T]:
        """Put a job into the queue that shares no transaction."""
        assert not own_cursor
        assert tenant is None, "viewers change nothing"
        return self._enqueue(job, timeout_s, None)

    def submit_commit(self, request: CommitRequest, timeout_s: float) -> PendingResult[Commit]:
        """Put a commit into the queue."""
        return self._enqueue(lambda cursor: self._writer.commit(cursor, [request])[0], timeout_s, request)

    def schedule_upkeep(self, delay_s: float) -> None:
        """Run the writer's upkeep after some time at the latest."""
        with self._lock:
            if self._closed or self._wakes_s <= (wakes_s := time.monotonic() + delay_s):
                return
            if self._idle_timer is not None:
                self._idle_timer.cancel()
            self._wakes_s, self._idle_timer = wakes_s, DaemonTimer(delay_s, self._wake, "idle writer")
            self._idle_timer.start()

    def close(self) -> None:
        """Stop the jobs, and the wait for an idle moment."""
        super().close()
        if self._idle_timer is not None:
            self._idle_timer.cancel()

    def _enqueue[T](
        self, job: Callable[[Cursor], T], timeout_s: float, request: CommitRequest | None
    ) -> PendingResult[T]:
        pending: PendingResult[T] = PendingResult(timeout_s)
        pending.future = Future()
        pending.timed_out = CommitTimeoutError
        pending.future.add_done_callback(lambda _: self._release(pending))
        with self._lock:
            self._admit(pending)
            self._waiting[pending] = _Entry(pending, job, request)
            self._executor.submit(self._run_next)
        return pending

    def _release(self, pending: PendingResult[Any]) -> None:
        with self._lock:
            super()._release(pending)
            self._waiting.pop(pending, None)

    def _run_next(self) -> None:
        group = self._take_group()
        if not group:  # the job was cancelled, or it was part of an earlier group
            return
        if len(group) == 1 or not self._commit_together(group):
            for entry in group:
                try:
                    result = self._work(entry.pending, entry.job, own_cursor=False)
                except BaseException as error:
                    self._fail(entry, error)
                else:
                    self._acknowledge(entry, result)
        self._maintain()

    def _take_group(self) -> list[_Entry]:
        """Take the first job, and the commits behind it that can share its transaction."""
        group: list[_Entry] = []
        with self._lock:
            while self._waiting and len(group) < GROUP_MAX:
                entry = next(iter(self._waiting.values()))
                if group and not (self._can_share(group[0]) and self._can_share(entry)):
                    break
                del self._waiting[entry.pending]
                if entry.pending.future.set_running_or_notify_cancel():
                    group.append(entry)
        return group

    def _can_share(self, entry: _Entry) -> bool:
        return entry.request is not None and self._writer.can_share(entry.request)

    def _commit_together(self, group: Sequence[_Entry]) -> bool:
        """Make several commits. Return False if none was made, so that each must be tried alone for its own error."""

        def check_wanted() -> None:
            for entry in group:
                if not entry.pending.is_wanted:
                    raise self._stopped(entry.pending)

        requests = [entry.request for entry in group if entry.request is not None]
        try:
            commits = self._run_own(lambda cursor: self._writer.commit(cursor, requests, check_wanted))
        except EngineLostError as error:  # the log may have the transaction, so it must not be retried
            for entry in group:
                self._fail(entry, error)
        except Exception as error:
            _logger.debug("%d commits are made one by one: %s", len(group), error)
            return False
        else:
            for entry, commit in zip(group, commits, strict=True):
                self._acknowledge(entry, commit)
        return True

    def _run_own[T](self, job: Callable[[Cursor], T]) -> T:
        """Run a job that no single caller may interrupt."""
        return self._work(PendingResult(self._timeout_s), job, own_cursor=False)

    def _acknowledge(self, entry: _Entry, result: object) -> None:
        self._release(entry.pending)  # first, because the caller may submit its next commit at once
        entry.pending.future.set_result(result)

    def _fail(self, entry: _Entry, error: BaseException) -> None:
        self._release(entry.pending)
        entry.pending.future.set_exception(error)

    def _maintain(self) -> None:
        if self._closed:
            return
        try:
            delay_s = self._run_own(lambda cursor: self._writer.maintain(cursor, self.idle_s))
        except Exception as error:
            _logger.warning("the upkeep of database %s is postponed: %s", self._engine.path, error)
            return
        if delay_s is not None:
            self.schedule_upkeep(delay_s)

    def _wake(self) -> None:
        with self._lock, suppress(RuntimeError):  # the queue is closed, or the process exits
            self._wakes_s = math.inf
            self._executor.submit(self._maintain)


class InlineCommitQueue(InlinePool):
    """Runs each job of the writer at once, so no commit ever waits."""

    def __init__(self, engine: Engine, writer: Writer) -> None:
        super().__init__(engine, threads=1, queue_size=0)
        self._writer = writer

    def submit_commit(self, request: CommitRequest, timeout_s: float) -> PendingResult[Commit]:
        """Make a commit, followed by the writer's upkeep."""
        done = self.submit(lambda cursor: self._writer.commit(cursor, [request])[0], timeout_s)
        self.submit(lambda cursor: self._writer.maintain(cursor, idle_s=0), timeout_s)
        return done
