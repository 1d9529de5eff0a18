"""Feeds that keep a table equal to something that changes elsewhere. A cube over the table is always current."""

from __future__ import annotations

import asyncio
import json
import logging
from abc import ABC, abstractmethod
from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, nullcontext
from datetime import UTC, datetime
from statistics import median_low
from typing import Any, ClassVar

from app_framework._internal.concurrency.background import BackgroundTasks, wait_briefly
from app_framework._internal.tabular.errors import DatabaseError
from app_framework.database.database import Database
from app_framework.database.feeding.refresh_queue import RefreshQueue
from app_framework.database.feeding.source_status import SourceStatus
from app_framework.database.model.changes import Commit
from app_framework.database.versions.receipt import Receipt
from app_framework.errors import ServiceUnavailableError, UserError

_logger = logging.getLogger("app_framework.database.table_feed")

POSITION = "position"
"""The item of the receipt that has the position of the feed."""
RETRY_S = 1.0
GRACE_S = 10.0
"""The time by which a reading may be late before the table is behind, so that a busy machine causes no warnings."""
READINGS_RETAINED = 5
"""The number of readings of each kind whose median is the usual time. One that has waited for a lock does not count."""
FIRST_COPY_S = 5.0
"""The time that a start waits for the first copy of what tables follow. Queries return 503 until it is complete."""


class TableFeed(ABC):
    """Keeps a table equal to something that changes. It owns the loop and the status, and subclasses read the source.

    The table is behind if a reading fails, or if none has succeeded for the interval, twice the usual time of a
    reading, and `GRACE_S`.

    Args:
        table: the name of the table.
        followed: what the table follows, for messages.
        name: the name of the feed, under which the database keeps its position.
        database: the analytic database.
    """

    expected: ClassVar[tuple[type[Exception], ...]] = (ServiceUnavailableError, UserError, DatabaseError)
    """The errors that end when their cause does, so that they are reported without a traceback."""
    _is_polled: ClassVar[bool] = True
    """Whether a query with `fresh` causes a reading. Other sources report their changes."""
    _is_pushed: ClassVar[bool] = False
    """Whether the source also reports its own silence, so that the table is current while nothing arrives."""
    _failures_tolerated: ClassVar[int] = 0
    """The number of expected errors in a row that are not reported."""
    _quiet_start_s: ClassVar[float] = 0.0
    """The time after the start in which expected errors are reported, but not logged."""
    _is_following = True
    """Whether the table takes the changes of its source while the node runs."""
    _every_s = 0.0
    """The longest interval between two readings."""
    _refreshes: RefreshQueue

    def __init__(self, table: str, followed: str, name: str, database: Database) -> None:
        self.table = table
        self.followed = followed
        self.state = SourceStatus(followed)
        self._name = name
        self._database = database
        self._tasks = BackgroundTasks(name)
        self._ready = asyncio.Event()
        self._advanced = asyncio.Event()
        self._quiet_until_s = self._database.clock.monotonic_s() + self._quiet_start_s
        self._failures = 0
        self._deadline: asyncio.TimerHandle | None = None
        # A reading that finds changes, or reads all rows, may take far longer than the many that find nothing.
        self._durations_s = defaultdict[tuple[bool, bool], deque[float]](lambda: deque(maxlen=READINGS_RETAINED))
        self._reads_all = False  # whether this reading takes all rows of a source that usually gives only its changes
        self._began_s = 0.0
        self._is_stopping = False
        self._is_logged = False

    @property
    @abstractmethod
    def is_possible(self) -> bool:
        """Whether the source exists already. A cluster that is new creates some when its nodes are there."""

    @property
    @abstractmethod
    def lag(self) -> int | None:
        """The number of changes that are not in the table yet; None if this node does not know."""

    @property
    @abstractmethod
    def source_name(self) -> Mapping[str, str]:
        """The source as the configuration names it."""

    @abstractmethod
    def _continue(self, position: Any) -> bool:
        """Take over the position of the last commit. Returns whether the first copy was complete."""

    @abstractmethod
    async def _read_source(self) -> None:
        """Commit the changes of the source in a block of `_reading`, and call `_report` after it."""

    async def start(self) -> None:
        """Read the position of the last commit, and begin to follow the source."""
        state = self.state
        statuses = self._database.sources
        state.refusal = statuses.get(self.table).refusal
        statuses.put(self.table, state)
        if self._database.tables[self.table].is_elsewhere:
            self._complete()  # this node stores none of the rows
            state.is_caught_up = True
            return
        self._refreshes = RefreshQueue(self.table)
        state.refreshes = self._refreshes if self._is_following else None
        state.current_s = self._database.clock.monotonic_s()
        await self._restore()
        if self._is_following:
            self._tasks.start(self._run(), "changes")

    async def _restore(self) -> None:
        """Restore the status of the last commit."""
        receipts = await self._database.read_receipts(self._name).wait()
        clock = self._database.clock
        if not (receipts and self._continue(json.loads(receipts[-1].digest))):
            self._refuse_reads()
            return
        self._complete()
        if self._is_pushed or not self._is_following:
            self._report("")
            return
        age_s = max(0.0, clock.now().timestamp() - stored_ns / 1e9) if (stored_ns := receipts[-1].changed_ns) else 0.0
        self.state.current_s = clock.monotonic_s() - age_s
        if self._is_polled:
            self._ready.clear()  # the start waits, so that the first result has the present rows of the source
        self._set_deadline(max(self._stall_timeout_s - age_s, FIRST_COPY_S if self._is_polled else GRACE_S))

    async def stop(self) -> None:
        """Stop after the current commit."""
        self._is_stopping = True
        await self._tasks.stop()
        self._set_deadline(None)
        if self.state.refreshes:
            self.state.refreshes.close()
        self.state.refreshes = self.state.current_s = None
        self._database.sources.set_error(self.state, "")

    async def wait(self, timeout_s: float) -> None:
        """Wait until the table can be read and has its status, or until the time is over."""
        await wait_briefly(self._ready, timeout_s)

    async def _run(self) -> None:
        """Follow the source until the feed stops."""
        while True:
            try:
                with self._refreshes.refreshing(lambda: bool(self.state.error)) if self._is_polled else nullcontext():
                    await self._read_source()
            except Exception as error:
                if self._is_stopping:
                    return
                self._failures += 1
                self._handle(error)
            if self.state.is_complete:
                self._ready.set()
            await self._pause()

    async def _pause(self) -> None:
        """Wait until the next reading is due."""
        await self._refreshes.pause(self._every_s)

    @contextmanager
    def _reading(self) -> Iterator[None]:
        """Measure a block that takes over changes."""
        if self.state.is_quiet:
            self._end_quiet()
            self._set_deadline(self._stall_timeout_s)
        clock = self._database.clock
        self._began_s, commits, self._reads_all = clock.monotonic_s(), self.state.commits, False
        yield
        self._durations_s[self.state.commits > commits, self._reads_all].append(clock.monotonic_s() - self._began_s)

    def _list_usual_times(self) -> list[tuple[bool, bool, float]]:
        """Return each kind of reading with its usual time. During the first one, that is the time so far."""
        measured = dict(self._durations_s)  # the thread of another feed may call this during a reading
        usual = [(*kind, median_low(durations_s)) for kind, durations_s in measured.items() if durations_s]
        return usual or [(True, self._reads_all, self._database.clock.monotonic_s() - self._began_s)]

    @property
    def _stall_timeout_s(self) -> float:
        return self._every_s + 2 * max(map(median_low, self._durations_s.values()), default=0.0) + GRACE_S

    def _report(self, error: str) -> None:
        """Record that the source has responded, and why the table may lack changes anyway; empty if it is current."""
        self._failures = 0
        if not error:
            self.state.current_s = self._database.clock.monotonic_s()
            self.state.is_quiet = self.state.is_complete and (self._is_pushed or not self._is_following)
            self._set_deadline(None if self.state.is_quiet else self._stall_timeout_s)
        self._set_error(error)

    def _handle(self, error: Exception) -> None:
        """Record a failure."""
        if not isinstance(error, self.expected):
            self._set_error(type(error).__name__)
            _logger.error("table %r does not follow %s", self.table, self.followed, exc_info=error)
        elif self._failures > self._failures_tolerated:
            if str(error) != self.state.error:
                self._set_error(str(error))
            if not self._is_logged and self._database.clock.monotonic_s() >= self._quiet_until_s:
                self._is_logged = True
                _logger.warning("table %r does not get changes of %s now: %s", self.table, self.followed, error)

    def _set_deadline(self, seconds: float | None) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
        self._deadline = None if seconds is None else asyncio.get_running_loop().call_later(seconds, self._report_late)

    def _report_late(self) -> None:
        """Record that the source has neither responded nor failed in time."""
        if self.state.refusal is None and not self.state.error:
            self._set_error(f"reading {self.followed} takes longer than usual. The source may be locked or busy")

    def _set_error(self, error: str) -> None:
        if error and self.state.is_quiet:
            self._end_quiet()
        self._is_logged = False
        self._database.sources.set_error(self.state, error)

    def _end_quiet(self) -> None:
        self.state.current_s, self.state.is_quiet = self._database.clock.monotonic_s(), False

    def _complete(self) -> None:
        self.state.is_complete = True
        self.state.refusal = None
        self._ready.set()
        self._advanced.set()

    async def _wait_until(self, has_arrived: Callable[[], bool]) -> None:
        """Wait for a condition on the position. It is checked whenever the table is complete after a step."""
        while not has_arrived():
            self._advanced.clear()
            await self._advanced.wait()

    @property
    def _must_catch_up(self) -> bool:
        """Whether cubes over placed tables wait until this table has the changes from before the start."""
        return not self.state.is_caught_up and any(table.placement for table in self._database.tables.values())

    def _refuse_reads(self) -> None:
        self.state.refusal = f"{self.followed} are being copied"

    def _receipt(self, position: object) -> Receipt:
        """Return the receipt that stores a position with a commit. Its time tells the next start how old it is."""
        now_ns = int(self._database.clock.now().timestamp() * 1e9)
        return Receipt(self._name, POSITION, json.dumps(position), changed_ns=now_ns, replaces=True)

    def _count(self, commit: Commit) -> None:
        """Add a commit to the numbers of the feed."""
        self.state.rejected += commit.rejected
        self.state.rejects = str(commit.rejects or self.state.rejects)
        if any(commit.rows):
            self.state.commits += 1
            self.state.last_commit = datetime.now(UTC)

    def report(self) -> dict[str, object]:
        """Return the numbers of the feed for the actuator."""
        return {
            **self.source_name,
            "complete": self.state.is_complete,
            "lag": self.lag,
            "taken": self.state.taken,
            "rejected": self.state.rejected,
            "trouble": self.state.error or None,
        }

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._name}>"
