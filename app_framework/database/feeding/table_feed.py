"""Feeds that keep a table equal to something that changes elsewhere. A cube over the table is always current."""

from __future__ import annotations

import asyncio
import json
import logging
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, ClassVar

from app_framework._internal.background import BackgroundTasks, wait_briefly
from app_framework.database.database import Database
from app_framework.database.errors import DatabaseError
from app_framework.database.feeding.refresh import RefreshQueue
from app_framework.database.model.changes import Commit
from app_framework.database.versions.receipt import Receipt
from app_framework.errors import ServiceUnavailableError, UserError

_logger = logging.getLogger("app_framework.database.table_feed")

POSITION = "position"
"""The item of the receipt that has the position of the feed."""
RETRY_S = 1.0
FAILURES_LOGGED = 3
FIRST_COPY_S = 5.0
"""The time that a start waits for the first copy of what tables follow. Queries answer 503 until it is complete."""


@dataclass(slots=True)
class TableFeedState:
    """The numbers about a feed, for people."""

    is_complete: bool = False  # whether the first copy is in the table
    taken: int = 0  # the number of documents, entries or rows that were taken over since the start
    commits: int = 0  # the number of versions that the feed has made
    rejected: int = 0  # the number of rows that do not fit the columns
    rejects: str = ""  # the file with the last of these rows
    last_commit: datetime | None = None  # the time of the last version that the feed has made
    in_conflict: set[str] = field(default_factory=set)  # the documents that are left out because of an open conflict
    trouble: str = ""  # why the feed does not get further; empty if it does


class TableFeed(ABC):
    """Keeps a table equal to something that changes.

    Args:
        table: the name of the table.
        followed: what the table follows, for messages.
        name: the name of the feed, under which the database keeps its position.
        database: the analytic database.
    """

    expected: ClassVar[tuple[type[Exception], ...]] = (ServiceUnavailableError, UserError, DatabaseError)
    """The errors that end when their cause does, so that they are reported without a traceback."""
    _is_pushed: ClassVar[bool] = False
    """Whether the source sends its changes, so that the table is current until trouble is reported."""
    _quiet_start_s: ClassVar[float] = 0.0
    """The time after the start in which expected errors are reported, but not logged."""
    _is_following = True
    """Whether the table takes the changes of its source while the node runs."""
    _refreshes: RefreshQueue

    def __init__(self, table: str, followed: str, name: str, database: Database) -> None:
        self.table = table
        self.followed = followed
        self.state = TableFeedState()
        self._name = name
        self._database = database
        self._tasks = BackgroundTasks(name)
        self._completed = asyncio.Event()
        self._advanced = asyncio.Event()
        self._succeeded_s = database._clock.monotonic_s()
        self._quiet_until_s = self._succeeded_s + self._quiet_start_s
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
    async def _run(self) -> None:
        """Follow the source until the feed stops."""

    async def start(self) -> None:
        """Read the position of the last commit, and begin to follow the source."""
        if (parts := self._database.tables[self.table].parts) and not parts.own:
            self._complete()  # this node stores none of the rows
            self._report_caught_up()
            return
        self._refreshes = RefreshQueue(self.table)
        if self._is_following:
            self._database._refresh_queues[self.table] = self._refreshes
            reason = f"it follows {self.followed}, which would undo the change. Write to this source, or to a branch"
            self._database._writer.read_only.setdefault(self.table, reason)
        receipts = await self._database.receipts(self._name).wait()
        if receipts and self._continue(json.loads(receipts[-1].digest)):
            self._complete()
        else:
            self._refuse_reads()
        self._database._source_ages[self.table] = self._read_age_s
        self._tasks.start(self._run(), "changes")

    async def stop(self) -> None:
        """Stop after the current commit."""
        await self._tasks.stop()
        if queue := self._database._refresh_queues.pop(self.table, None):
            queue.close()
            if not self._database.tables[self.table].parts:
                del self._database._writer.read_only[self.table]
        self._database._source_ages.pop(self.table, None)
        self._database._report_behind(self.table, is_behind=False)

    async def wait(self, timeout_s: float) -> None:
        """Wait until the first copy is in the table, or until the time is over."""
        await wait_briefly(self._completed, timeout_s)

    def _handle(self, error: Exception, failures: int) -> None:
        """Record a failure. The first ones are expected while a node starts."""
        if isinstance(error, self.expected):
            if failures >= FAILURES_LOGGED and str(error) != self.state.trouble:
                self._report_trouble(str(error))
            is_starting = self._database._clock.monotonic_s() < self._quiet_until_s
            if failures >= FAILURES_LOGGED and not (self._is_logged or is_starting):
                self._is_logged = True
                _logger.warning("table %r does not get changes of %s now: %s", self.table, self.followed, error)
        else:
            self._report_trouble(type(error).__name__)
            _logger.error("table %r does not follow %s", self.table, self.followed, exc_info=error)

    def _report_trouble(self, trouble: str) -> None:
        """Record why the table lacks changes, or with an empty text that it has them. Answers are marked meanwhile."""
        if not trouble or self._is_current:
            self._succeeded_s = self._database._clock.monotonic_s()
        self.state.trouble, self._is_logged = trouble, False
        self._database._report_behind(self.table, is_behind=bool(trouble))

    @property
    def _is_current(self) -> bool:
        return self._is_pushed and self.state.is_complete and not self.state.trouble

    def _read_age_s(self) -> float:
        """Return the time since the last success, or since the start. It also grows while an attempt hangs."""
        return 0.0 if self._is_current else self._database._clock.monotonic_s() - self._succeeded_s

    def _complete(self) -> None:
        self.state.is_complete = True
        self._completed.set()
        self._database.allow_reads(self.table)
        self._advanced.set()

    async def _wait_until(self, has_arrived: Callable[[], bool]) -> None:
        """Wait for a condition on the position. It is checked whenever the table is complete after a step."""
        while not has_arrived():
            self._advanced.clear()
            await self._advanced.wait()

    @property
    def _must_catch_up(self) -> bool:
        """Whether parts of placed tables wait until this table has the changes from before the start."""
        database = self._database
        return self.table not in database._caught_up and any(each.parts for each in database.tables.values())

    def _report_caught_up(self) -> None:
        """Record that the table has everything that its source had at the start."""
        self._database._caught_up.add(self.table)

    def _refuse_reads(self) -> None:
        self._database.refuse_reads(self.table, f"{self.followed} are being copied")

    def _receipt(self, position: object) -> Receipt:
        """Return the receipt that stores a position with a commit."""
        return Receipt(self._name, POSITION, json.dumps(position), replaces=True)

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
            "trouble": self.state.trouble or None,
        }

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._name}>"
