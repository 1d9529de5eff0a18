"""The scheduler: runs the `@scheduled` methods of components while the application is ready.

If the system clock is set, a schedule continues from the new time within one period. After a jump ahead, one of the
skipped runs is caught up. A run that became due while a cluster had no majority begins when the majority is back,
unless the next one is due by then. Other nodes notice an interrupted run after 15 seconds.
"""

from __future__ import annotations

import asyncio
import inspect
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from logging import getLogger
from typing import Protocol

from app_framework._internal.clock import Clock
from app_framework._internal.concurrency.background import is_cancelling
from app_framework._internal.concurrency.job_exits import contain_exit
from app_framework._internal.error_monitors import report_error
from app_framework.boot.config.environment import Environment
from app_framework.boot.config.errors import ConfigProblem, ConfigurationError
from app_framework.boot.decorators import ScheduledMarker
from app_framework.boot.events import Events, Ready
from app_framework.boot.lifecycle import Lifecycle
from app_framework.boot.management.health import error_text
from app_framework.boot.management.metrics import Metrics
from app_framework.boot.origin import locate
from app_framework.boot.tasks.schedule import CalendarTimes, DueTimes, IntervalTimes

_logger = getLogger("app_framework.boot.scheduler")  # the name that users configure

SLEEP_MAX_S = 30.0
"""The longest sleep in seconds. The clock is read again afterwards, because it may have been changed."""
LOOK_S = 5.0
"""The interval in seconds at which a node looks for runs that other nodes did not begin or did not end."""
DEATH_S = 20.0
"""The time in seconds after which a dead node has certainly lost its right to run a task."""


class TaskClaim(Protocol):
    """The right of this node to run a due task.

    Attributes:
        interrupted: the node on which the previous run was interrupted; empty if that run ended.
    """

    interrupted: str

    async def finish(self, *, failed: bool) -> None:
        """Record that the run has ended. If it has failed because its task is cancelled, it counts as interrupted."""


class TaskClaims(Protocol):
    """Ensures that only one node of a cluster runs each due task."""

    @property
    def clock(self) -> Clock:
        """The clock by which these tasks are due. One wrong clock among three or more nodes does not affect it."""

    async def claim(self, task: str, due: datetime) -> TaskClaim | None:
        """Return the claim of this node, or None if another node runs the task, has run it, or could do so.

        Call it again later, because the other node may be dead.
        """

    async def take_over(self, task: str) -> TaskClaim | None:
        """Return the claim to retry a run that was interrupted on another node, or None if there is none."""


class Replicas(ABC):
    """The processes of an application that share their tasks without being a cluster."""

    @abstractmethod
    async def join(self, tasks: Sequence[str]) -> TaskClaims | None:
        """Take part in running some tasks. Return None if the processes cannot coordinate."""

    @abstractmethod
    async def leave(self) -> None:
        """Stop taking part."""

    @abstractmethod
    async def is_first(self, task: str) -> bool | None:
        """Return whether no older process runs a task, or None while it is unknown whether one is alive."""

    @abstractmethod
    async def claim_start(self, task: str) -> TaskClaim | None:
        """Return the claim for the run at the start, unless a living process has made the last run."""


@dataclass(slots=True)
class ScheduledTask:
    """A scheduled method and the results of its runs."""

    name: str  # the names of the component and the method
    mark: ScheduledMarker  # its schedule
    run: Callable[[], object]  # calls the method
    next_due: datetime | None = None  # the time of the next run
    last_run: datetime | None = None  # the time of the last run; None before the first one
    last_error: str = ""  # the reason why the last run failed; empty if it succeeded
    runs: int = 0  # the number of runs on this node
    failures: int = 0  # the number of runs that failed or were found interrupted
    running: asyncio.Lock = field(default_factory=asyncio.Lock, repr=False)  # held by a run of a cluster's task
    turn: asyncio.Lock = field(default_factory=asyncio.Lock, repr=False)  # shared by the schedules of one method
    last_failure: tuple[datetime, str] | None = None  # time and reason; it stays when later runs succeed


class Scheduler(Lifecycle):
    """Runs scheduled methods, each on its own schedule and never twice at the same time.

    Args:
        tasks: returns the tasks once every component exists.
        clock: the source of the current time.
        events: reports when the application is ready.
        metrics: records the durations of runs.
        claims: coordinates the nodes of a cluster; None outside of clusters.
        enabled: whether tasks run. Otherwise they are only listed.
        replicas: coordinates processes outside of clusters.
        is_worker: whether a server may run the same application in other processes.
    """

    phase = 10_000  # stops first, while the components that tasks use still work

    def __init__(
        self,
        tasks: Callable[[], Sequence[ScheduledTask]],
        clock: Clock,
        events: Events,
        metrics: Metrics | None = None,
        claims: TaskClaims | None = None,
        *,
        enabled: bool = True,
        replicas: Replicas | None = None,
        is_worker: bool = False,
    ) -> None:
        self.tasks: Sequence[ScheduledTask] = ()
        self._find = tasks
        self._clock = clock
        self._claims = claims
        self._replicas = replicas if claims is None else None
        self._is_enabled = enabled
        self._is_worker = is_worker
        self._timer = (
            metrics.timer("scheduled.task", "How long scheduled tasks run.", labels=("task", "outcome"))
            if metrics is not None
            else None
        )
        self._loops: list[asyncio.Task[None]] = []
        self._stopping = asyncio.Event()
        if enabled:
            events.listen(Ready, lambda _: self._begin())

    async def start(self) -> None:
        """Find the tasks. They run once the application is ready.

        Raises:
            ConfigurationError: each worker of a server would run a task with `once_per_cluster`.
        """
        self.tasks = self._find()
        shared = [task.name for task in self.tasks if task.mark.once_per_cluster]
        if shared and self._is_enabled and self._claims is None:
            self._claims = await self._replicas.join(shared) if self._replicas is not None else None
            if self._claims is None and self._is_worker:
                message = f"every worker of this server would run {', '.join(shared)}, despite once_per_cluster"
                action = "Set sql.url to a writable SQLite or PostgreSQL database, or run one process with `af run`."
                raise ConfigurationError([ConfigProblem("bad-value", message, action=action, key="sql.url")])
            if self._claims is None:  # right for a single process, and nothing shows whether there are others
                _logger.warning(
                    "every process of this application runs %s, because once_per_cluster needs a cluster, or a "
                    "writable SQLite or PostgreSQL database in sql.url",
                    ", ".join(shared),
                )

    async def stop(self) -> None:
        """Start no further runs, and return when the current ones have ended."""
        self._stopping.set()
        try:
            await asyncio.gather(*self._loops)
        finally:
            if self._replicas is not None:
                await self._replicas.leave()

    def _begin(self) -> None:
        for task in self.tasks:
            self._loops.append(asyncio.create_task(self._run_on_schedule(task), name=f"scheduled {task.name}"))
            if task.mark.once_per_cluster and task.mark.retry and self._claims is not None:
                self._loops.append(asyncio.create_task(self._look_after(task), name=f"look after {task.name}"))

    async def _run_on_schedule(self, task: ScheduledTask) -> None:
        marker = task.mark
        shared = marker.once_per_cluster and self._claims is not None
        clock = self._claims.clock if shared and self._claims is not None else self._clock
        if shared and self._replicas is not None and marker.schedule.every is not None:
            await self._wait_until_due(task, IntervalTimes(marker.schedule.every, marker.initial_delay, clock))
            await self._run_at_start(task, self._replicas, clock)
        times: DueTimes
        if marker.schedule.every is None or shared:
            times = CalendarTimes(marker.schedule, clock)
        else:
            times = IntervalTimes(marker.schedule.every, marker.initial_delay, clock)
        while await self._wait_until_due(task, times):
            if shared:
                await self._run_once_per_cluster(task, times.due, clock)
            else:
                await self._run(task)
            times.advance()

    async def _run_at_start(self, task: ScheduledTask, replicas: Replicas, clock: Clock) -> None:
        """Run a task if this is the first process. If that stays unknown until its regular time, claim that run."""
        times = CalendarTimes(task.mark.schedule, clock)
        while not self._stopping.is_set():
            if times.left_s() <= 0:
                await self._run_once_per_cluster(task, times.due, clock)
                return
            try:
                if is_first := await replicas.is_first(task.name):
                    await self._run_if(task, lambda _: replicas.claim_start(task.name))
                if is_first is not None:
                    return
            except Exception as error:
                _logger.debug("task %s: %s", task.name, error)
            await self._stops_within(min(times.left_s(), 1.0))

    async def _run_once_per_cluster(self, task: ScheduledTask, due: datetime, clock: Clock) -> None:
        """Run a due task, unless another node does.

        It tries again for a while, because the node that has the right to run the task may be dead. While the cluster
        cannot decide, it tries until the next run is due.
        """
        following = task.mark.schedule.after(due)
        problem = ""
        while True:
            end = following
            try:
                if await self._run_if(task, lambda claims: claims.claim(task.name, due)):
                    return
            except Exception as error:
                if not problem:
                    problem = f"it could not be claimed: {error}"
                    self._note(task, problem)
            else:
                if problem and task.last_error == problem:
                    problem = task.last_error = ""
                end = min(following, due + timedelta(seconds=DEATH_S))
            left_s = (end - clock.now()).total_seconds()
            if left_s <= 0 or await self._stops_within(min(left_s, (end - due).total_seconds(), LOOK_S)):
                return
            if clock.now() < due:  # it was set back
                return

    async def _look_after(self, task: ScheduledTask) -> None:
        """Retry runs that were interrupted on another node."""
        while not await self._stops_within(LOOK_S):
            try:
                await self._run_if(task, lambda claims: claims.take_over(task.name))
            except Exception as error:
                _logger.debug("task %s: %s", task.name, error)

    async def _run_if(self, task: ScheduledTask, claim: Callable[[TaskClaims], Awaitable[TaskClaim | None]]) -> bool:
        """Run a task if this node gets the claim and is not running the task already. Return whether it ran."""
        assert self._claims is not None
        if task.running.locked():
            return False
        async with task.running:
            if (claimed := await claim(self._claims)) is None:
                return False
            await self._run(task, claimed)
            return True

    async def _run(self, task: ScheduledTask, claim: TaskClaim | None = None) -> None:
        if claim is not None and claim.interrupted:
            self._note(task, f"its last run was interrupted on node {claim.interrupted}")
        before = task.last_error
        begin_s = time.perf_counter()
        task.last_run = self._clock.now()
        task.last_error = ""
        task.runs += 1
        try:
            async with task.turn:
                await contain_exit(_call(task.run))
        except Exception as error:
            report_error(error)
            task.failures += 1
            task.last_error = error_text(error)
            task.last_failure = self._clock.now(), task.last_error
            is_known = task.last_error == before  # the log has its traceback already
            _logger.error(
                "scheduled task %s failed: %s", task.name, task.last_error, exc_info=None if is_known else error
            )
        except asyncio.CancelledError:
            self._note(task, "it was still running when the node had to stop")
            raise
        finally:
            if self._timer is not None:
                outcome = "FAILURE" if task.last_error else "SUCCESS"
                self._timer.record(time.perf_counter() - begin_s, task.name, outcome)
            if claim is not None:
                await self._finish(task, claim)

    async def _finish(self, task: ScheduledTask, claim: TaskClaim) -> None:
        """Record that a run has ended. If that fails, the task still runs again when it is next due."""
        try:
            await claim.finish(failed=bool(task.last_error))
        except Exception as error:
            _logger.warning("scheduled task %s: the end of its run was not recorded: %s", task.name, error_text(error))

    def _note(self, task: ScheduledTask, problem: str) -> None:
        task.failures += 1
        task.last_error = problem
        task.last_failure = self._clock.now(), problem
        _logger.warning("scheduled task %s: %s", task.name, problem)

    async def _wait_until_due(self, task: ScheduledTask, times: DueTimes) -> bool:
        """Wait until a task is due. Return False if the application stops first."""
        while True:
            left_s = times.left_s()
            task.next_due = times.due
            if left_s <= 0 or await self._stops_within(min(left_s, SLEEP_MAX_S)):
                return not self._stopping.is_set()

    async def _stops_within(self, seconds: float) -> bool:
        with suppress(TimeoutError):
            await asyncio.wait_for(self._stopping.wait(), seconds)
        return self._stopping.is_set()


async def _call(run: Callable[[], object]) -> None:
    try:
        result = run() if inspect.iscoroutinefunction(run) else await asyncio.to_thread(run)
        if inspect.isawaitable(result):  # also that of an `async def` behind an ordinary decorator
            await result
    except asyncio.CancelledError as error:
        if is_cancelling():
            raise
        raise RuntimeError("the task awaited something that was cancelled") from error


def configured(marker: ScheduledMarker, name: str, method: object, environment: Environment) -> ScheduledMarker:
    """Return the marker of a method with the placeholders in its schedule replaced.

    Args:
        marker: the marker.
        name: the names of the component and the method.
        method: the method, for messages.
        environment: has the settings.

    Raises:
        ConfigurationError: when a setting is missing, or is not a schedule.
    """
    if not marker.written:
        return marker
    place = locate(method)
    texts = {key: value for key, value in marker.written.items() if isinstance(value, str) and "${" in value}
    found = {key: environment.resolve(value, (*f"{name}()".split("."), key), place) for key, value in texts.items()}
    try:
        return ScheduledMarker.of(
            {**marker.written, **found}, once_per_cluster=marker.once_per_cluster, retry=marker.retry
        )
    except ValueError as error:
        origin = next((environment.origin(key) for key in marker.keys if environment.contains(key)), None)
        message = f"the schedule of {name} ({place}) cannot be used: {error}"
        problem = ConfigProblem("bad-value", message, origin, action=f"Correct {' or '.join(marker.keys)}.")
        raise ConfigurationError([problem]) from None
