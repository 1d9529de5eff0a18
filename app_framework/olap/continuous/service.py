"""Continuous queries: they are run immediately, and again whenever a commit changes the result.

queries = ContinuousQueries(manager)
follow = queries.follow("till", CubeQuery(measures=["revenue"], levels=["item"]), inbox.append)
inbox[0].cells                                  # a `AnswerMessage`; changes follow after `follow.delivered()`

Followers of equal queries share one run. Everything here runs on one event loop.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import logging
from collections.abc import Callable, Iterable
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from datetime import date
from weakref import WeakValueDictionary

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework.database.commits.commit_listener import CommitListener, CommitNews
from app_framework.errors import ServiceUnavailableError, UserError
from app_framework.olap import defaults
from app_framework.olap.cellset import CellSet
from app_framework.olap.continuous.state import (
    Answered,
    CellChanges,
    Committed,
    Delivered,
    Effect,
    Event,
    Failed,
    Paused,
    Resumed,
    RunQuery,
    SendAnswer,
    SetTimer,
    Skip,
    Subscribed,
    TimerExpired,
    Unsubscribed,
    Untouched,
    Watch,
    changes_between,
    settled,
    step,
)
from app_framework.olap.errors import INVALID_QUERY, QueryError, QueryProblem
from app_framework.olap.long_queries import is_long, run_off_loop
from app_framework.olap.manager import Manager
from app_framework.olap.modeler import ModelChange
from app_framework.olap.query import CubeQuery
from app_framework.olap.relative_dates import RelativeDates, dates_of, has_periods, pin_periods
from app_framework.olap.scenarios.level import uses_branch_level

_logger = logging.getLogger("app_framework.olap.following")

ABREAST = 4
"""The number of queries that run at a time after a commit, because other clients use the same queue."""

LISTEN_AGAIN_S = 0.5

LOOK_AT_CLOCK_S = 1.0
"""The time between two looks for midnight. A timer would miss it after the clock was set, or the machine slept."""

ROWS_FEW = 1_000
"""Results with fewer rows are compared on the event loop, because that is faster than using a thread."""

PASSING = frozenset({"OVERLOADED", "TIMEOUT"})
"""The codes of failures after which the same query may succeed."""


@dataclass(frozen=True, slots=True)
class FollowLimits:
    """The limits of continuous queries."""

    rows_max: int = defaults.FOLLOW_ROWS_MAX  # the largest number of rows in the result
    pace_s: float = defaults.FOLLOW_PACE_S  # the shortest time between two runs of a query


@dataclass(eq=False)
class FollowedTooLargeError(UserError):
    """Raised when a result has too many rows for a continuous query."""

    code = "TOO_LARGE"
    limit: int  # the largest number of rows

    def __str__(self) -> str:
        return f"The answer to a continuous query has at most {self.limit:,} rows (`olap.follow.max-rows`). Filter it."


@dataclass(frozen=True, slots=True, eq=False, weakref_slot=True)
class AnswerMessage:
    """A message to a follower with a new result, its changes, or only a newer version."""

    cells: CellSet  # the whole result
    version: int  # the version for which the result is true
    fresh: bool  # whether the follower replaces its result by `cells`. Otherwise it applies `changes`.
    changes: CellChanges | None = None  # the difference from the follower's result; None if there is none

    @property
    def versions(self) -> dict[str, int]:
        """The data version of each node for which the result is true."""
        several = len(self.cells.versions) > 1
        return dict(self.cells.versions) if several else dict.fromkeys(self.cells.versions, self.version)


@dataclass(frozen=True, slots=True)
class FailureMessage:
    """A message to a follower that there is no newer result."""

    error: Exception  # the reason
    passing: bool  # whether the query is rerun automatically. Otherwise it is rerun after the next commit.


Inbox = Callable[[AnswerMessage | FailureMessage], None]


@dataclass(slots=True)
class FollowCounts:
    """Counters of runs, skipped runs and messages."""

    asked: int = 0
    skipped: int = 0
    notified: int = 0


class Follow:
    """One follower of a query. It receives the next message only after it has called `delivered` for the last one."""

    def __init__(self, happened: Callable[[Event], None], name: str) -> None:
        self._happened = happened
        self.name = name

    def delivered(self) -> None:
        """Report that the last message was sent, so that the next one may follow."""
        self._happened(Delivered(self.name))

    def pause(self) -> None:
        """Receive no messages until `resume`."""
        self._happened(Paused(self.name))

    def resume(self) -> None:
        """Receive messages again, beginning with the changes since `pause`."""
        self._happened(Resumed(self.name))

    def stop(self) -> None:
        """Stop following the query."""
        self._happened(Unsubscribed(self.name))

    def __repr__(self) -> str:
        return f"<Follow {self.name}>"


@dataclass(slots=True, eq=False)
class _FollowedQuery:
    """A query with followers, and its running tasks."""

    cube: str
    query: CubeQuery
    manager: Manager  # runs it as its followers may see the cube
    key: str
    watch: Watch
    inboxes: dict[str, Inbox] = field(default_factory=dict)
    tasks: BackgroundTasks = field(default_factory=lambda: BackgroundTasks("a continuous query"))
    alarm: asyncio.TimerHandle | None = None
    last_query: CubeQuery | None = None  # the query of the last result, with dates in its relative periods
    messages: list[tuple[SendAnswer, asyncio.Task[AnswerMessage]]] = field(default_factory=list)

    def cancel(self) -> None:
        """Cancel the timer and the tasks of the query."""
        if self.alarm is not None:
            self.alarm.cancel()
        self.tasks.cancel()


@dataclass(slots=True, eq=False)
class _Source:
    """A cube whose queries have followers, and the listener for its commits."""

    listener: CommitListener
    task: asyncio.Task[None]
    queries: dict[str, _FollowedQuery] = field(default_factory=dict)


class ContinuousQueries:
    """The continuous queries of a node.

    Args:
        manager: runs the queries.
        limits: the limits of each query.

    Attributes:
        counts: counters of what was done so far.
    """

    def __init__(self, manager: Manager, limits: FollowLimits | None = None) -> None:
        self.limits = limits or FollowLimits()
        self.counts = FollowCounts()
        self._manager = manager
        self._sources: dict[str, _Source] = {}
        self._names = map(str, itertools.count(1))
        self._slots = asyncio.Semaphore(ABREAST)
        self._turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._loop: asyncio.AbstractEventLoop | None = None

    @property
    def questions(self) -> int:
        """The number of different queries with followers."""
        return sum(len(source.queries) for source in self._sources.values())

    def check(
        self, cube: str, query: CubeQuery, known: Iterable[QueryProblem] = (), manager: Manager | None = None
    ) -> tuple[QueryProblem, ...]:
        """Return every error in a continuous query, including those in `known`. See `follow`."""
        target = (manager or self._manager)._route_query(cube, query)
        problems = target.check(replace(query, version=None), tuple(known))
        if query.fresh:
            text = "a continuous query gets each change when its table does; leave `fresh` out."
            return (*problems, QueryProblem(INVALID_QUERY, "fresh", text))
        if query.version is None:
            return problems
        text = "a continuous query always reads the newest version; leave `version` out."
        return (*problems, QueryProblem(INVALID_QUERY, "version", text))

    def follow(self, cube: str, query: CubeQuery, inbox: Inbox, manager: Manager | None = None) -> Follow:
        """Follow a query.

        Args:
            cube: the name of the cube.
            query: the query.
            inbox: called on this event loop, first with the whole result and later with changes.
            manager: runs the query as a user may see the cube; by default, the manager of these queries.

        Raises:
            UnknownCubeError: there is no such cube.
            QueryError: the query has errors; all of them are reported.
        """
        manager = manager or self._manager
        if problems := self.check(cube, query, manager=manager):
            raise QueryError.of(problems)
        return self._follow_checked(cube, query, inbox, manager)

    def _follow_checked(self, cube: str, query: CubeQuery, inbox: Inbox, manager: Manager) -> Follow:
        """Follow a query in which `check` has found no errors."""
        followed = self._followed_query(cube, query, manager)
        follow = Follow(lambda event: self._happened(followed, event), next(self._names))
        followed.inboxes[follow.name] = inbox
        self._happened(followed, Subscribed(follow.name))
        return follow

    async def close(self) -> None:
        """Stop all queries. Followers receive no more messages."""
        sources = list(self._sources.values())
        self._sources = {}
        for source in sources:
            source.listener.close()
        queries = [followed for source in sources for followed in source.queries.values()]
        for followed in queries:
            followed.watch = Watch()  # without followers, later calls of a `Follow` have no effect
            followed.cancel()
        ends = [*(source.task for source in sources), *(followed.tasks.stop() for followed in queries)]
        await asyncio.gather(*ends, return_exceptions=True)

    def _followed_query(self, cube: str, query: CubeQuery, manager: Manager) -> _FollowedQuery:
        if self._loop is None:
            self._loop = asyncio.get_running_loop()
            self._manager.listen(self._model_changed)
        source = self._sources.get(cube)
        if source is None:
            listener = self._manager.cube(cube).listen()
            source = self._sources[cube] = _Source(listener, asyncio.create_task(self._listen(cube, listener)))
        # Users with the same rights have the same manager, which exists as long as it is followed.
        key = f"{id(manager)} {json.dumps(query.to_dict(), sort_keys=True, default=repr)}"
        dates = dates_of(manager.cube(cube)) if has_periods(query) else None
        if dates is not None:
            key += f" {dates.today(query)}"  # a new follower must not begin with yesterday's result
        if key not in source.queries:
            followed = source.queries[key] = _FollowedQuery(cube, query, manager, key, Watch(pace_s=self.limits.pace_s))
            if dates is not None:
                followed.tasks.start(self._watch_days(followed, dates, dates.today(query)), "days")
        return source.queries[key]

    async def _watch_days(self, followed: _FollowedQuery, dates: RelativeDates, day: date) -> None:
        """Run a query with relative periods again whenever a new day begins in its time zone."""
        while True:
            await asyncio.sleep(LOOK_AT_CLOCK_S)
            if day != (day := dates.today(followed.query)):
                self._rerun(followed)

    async def _listen(self, cube: str, listener: CommitListener) -> None:
        while True:
            while changes := await listener.wait():
                by_branch = {change.branch: change for change in changes}
                source = self._sources.get(cube)
                if source:
                    for followed in tuple(source.queries.values()):
                        if uses_branch_level(followed.query):
                            self._rerun(followed)
                        elif (commits := by_branch.get(followed.query.branch)) is not None:
                            self._happened(followed, Committed(commits))
            source = self._sources.get(cube)
            if source is None or source.listener is not listener:
                return
            # A cube over several nodes was stopped. Its followers are informed, and continue when it is started again.
            self._run_again((cube,))
            again = await self._listen_again(cube, source)
            if again is None:
                return
            listener = source.listener = again
            self._run_again((cube,))

    async def _listen_again(self, cube: str, source: _Source) -> CommitListener | None:
        """Return a new listener as soon as the cube provides one, None if the cube has no more followers."""
        while self._sources.get(cube) is source:
            with suppress(ServiceUnavailableError, UserError):
                return self._manager.cube(cube).listen()
            await asyncio.sleep(LISTEN_AGAIN_S)
        return None

    def _model_changed(self, change: ModelChange) -> None:
        """Run the queries of changed cubes again. This is called in the thread that changed the model."""
        assert self._loop is not None
        with suppress(RuntimeError):  # the loop is closed, so it has no followers
            self._loop.call_soon_threadsafe(self._run_again, (*change.added, *change.changed, *change.removed))

    def _run_again(self, cubes: Iterable[str]) -> None:
        for name in cubes:
            source = self._sources.get(name)
            if source:
                for followed in tuple(source.queries.values()):
                    self._rerun(followed)

    def _rerun(self, followed: _FollowedQuery) -> None:
        self._happened(followed, Committed(CommitNews(followed.query.branch, followed.watch.version, None)))

    def _happened(self, followed: _FollowedQuery, event: Event) -> None:
        followed.watch, effects = step(followed.watch, event, asyncio.get_running_loop().time())
        for effect in effects:
            self._do(followed, effect)
        if isinstance(event, Unsubscribed):
            followed.inboxes.pop(event.follower, None)
            if not followed.watch.followers:
                self._forget(followed)

    def _do(self, followed: _FollowedQuery, effect: Effect) -> None:
        if isinstance(effect, RunQuery):
            followed.tasks.start(self._run(followed, effect), "answer")
        elif isinstance(effect, SetTimer):
            if followed.alarm is not None:
                followed.alarm.cancel()
            loop = asyncio.get_running_loop()
            followed.alarm = loop.call_at(effect.at_s, lambda: self._happened(followed, TimerExpired()))
        elif isinstance(effect, Skip):
            self.counts.skipped += 1
        elif isinstance(effect, SendAnswer):
            followed.tasks.start(self._send(followed, effect), "message")
        else:
            self._deliver(followed, effect.follower, FailureMessage(effect.error, effect.passing))

    def _forget(self, followed: _FollowedQuery) -> None:
        """Stop the tasks of a query without followers, and close the listener of its cube after the last query."""
        followed.cancel()
        source = self._sources.get(followed.cube)
        if source is None or source.queries.get(followed.key) is not followed:
            return
        del source.queries[followed.key]
        if not source.queries:
            del self._sources[followed.cube]
            source.listener.close()

    async def _run(self, followed: _FollowedQuery, effect: RunQuery) -> None:
        try:
            async with self._find_turn(followed.manager._tenant), self._slots:
                event: Event = await self._run_query(followed, effect)
        except Exception as error:
            passing = isinstance(error, ServiceUnavailableError) or getattr(error, "code", "") in PASSING
            if not passing and not isinstance(error, UserError):
                _logger.exception("a continuous query of cube %r failed", followed.cube)
            event = Failed(error, passing)
        self._happened(followed, event)

    def _find_turn(self, tenant: str) -> AbstractAsyncContextManager[object]:
        """Return the lock by which a tenant's queries take turns, so that they cannot fill the queue of all users."""
        return self._turns.setdefault(tenant, asyncio.Lock()) if tenant else nullcontext()

    async def _run_query(self, followed: _FollowedQuery, effect: RunQuery) -> Answered | Untouched:
        cube = followed.manager._route_query(followed.cube, followed.query)
        query = await pin_periods(cube, followed.query)
        if effect.since is not None and effect.tables is not None and query == followed.last_query:
            version = await cube.untouched(query, effect.since, effect.tables)
            # A commit since the first line may have moved the last day with data.
            if version is not None and query == await pin_periods(cube, followed.query):
                return Untouched(version)
        self.counts.asked += 1
        most = self.limits.rows_max
        bounded = query if query.limit is not None and query.limit <= most else replace(query, limit=most + 1)
        cells = await cube.query(bounded)
        if query != await pin_periods(cube, followed.query):
            self._rerun(followed)
        if len(cells) > most:
            raise FollowedTooLargeError(most)
        tables = await run_off_loop(lambda: cube.tables(query), if_long=is_long(query))
        version = max(cells.versions.values(), default=0)
        if followed.watch.answer is not None:
            earlier = followed.watch.answer
            latest = cells
            is_small = max(len(earlier), len(latest)) < ROWS_FEW
            cells = settled(earlier, latest) if is_small else await asyncio.to_thread(settled, earlier, latest)
            # If the rows are the same, this is the previous result.
            cells.versions = latest.versions
            cells.periods = latest.periods
            cells.hints = latest.hints
        followed.last_query = query
        return Answered(cells, version, tables)

    async def _send(self, followed: _FollowedQuery, effect: SendAnswer) -> None:
        self._deliver(followed, effect.follower, await asyncio.shield(self._message(followed, effect)))

    def _message(self, followed: _FollowedQuery, effect: SendAnswer) -> asyncio.Task[AnswerMessage]:
        """Find the difference once for all followers that have the same result."""
        followed.messages = [(known, task) for known, task in followed.messages if known.after is effect.after]
        for known, task in followed.messages:
            if known.before is effect.before and known.version == effect.version:
                return task
        task = asyncio.create_task(_build_message(effect))
        followed.messages.append((effect, task))
        return task

    def _deliver(self, followed: _FollowedQuery, follower: str, message: AnswerMessage | FailureMessage) -> None:
        inbox = followed.inboxes.get(follower)
        if inbox is not None:
            self.counts.notified += 1
            inbox(message)

    def __repr__(self) -> str:
        return f"<ContinuousQueries {self.questions} queries of {len(self._sources)} cubes>"


async def _build_message(effect: SendAnswer) -> AnswerMessage:
    """Find the difference between two results. If most rows differ, send the whole result."""
    if effect.before is effect.after:
        return AnswerMessage(effect.after, effect.version, fresh=False)
    if effect.before is None:
        return AnswerMessage(effect.after, effect.version, fresh=True)
    if len(effect.after) < ROWS_FEW:
        changes = changes_between(effect.before, effect.after)
    else:
        changes = await asyncio.to_thread(changes_between, effect.before, effect.after)
    return AnswerMessage(effect.after, effect.version, fresh=changes is None, changes=changes)
