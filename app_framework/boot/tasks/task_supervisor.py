"""Supervised background tasks: long-running work of components, which restarts when it fails."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from logging import getLogger

from app_framework._internal.backoff import backoff_delay
from app_framework._internal.clock import Clock
from app_framework._internal.concurrency.background import is_cancelling
from app_framework._internal.current_user import CURRENT_USER, NoUser
from app_framework._internal.error_monitors import report_error
from app_framework.boot.decorators import BackgroundTaskMarker
from app_framework.boot.events import Events, Ready
from app_framework.boot.lifecycle import Lifecycle
from app_framework.boot.management.health import Health, error_text
from app_framework.boot.management.metrics import Metrics
from app_framework.errors import FrameworkError

_logger = getLogger("app_framework.boot.task_supervisor")  # the name that users configure

DELAY_MAX_S = 60.0
"""The longest wait before a restart, in seconds. A task that ran longer without a failure counts as recovered."""
ENDED_MAX = 100
"""The number of ended and failed tasks that are still shown."""


class TaskState(StrEnum):
    """The state of a background task."""

    WAITING = "waiting for the start"
    RUNNING = "running"
    RESTARTING = "waiting for its restart"
    ENDED = "ended"
    FAILED = "failed"


@dataclass(slots=True, eq=False)
class BackgroundTask:
    """A background task and the result of its runs.

    Args:
        name: its name in the log, in health and in metrics.
        work: the coroutine function that is called at the start and at each restart.
        mark: the policy for failures.

    Attributes:
        state: its current state.
        since: the time of the last change of the state; None before the start.
        failures: the number of failures.
        failures_in_a_row: the number of failures since it last ran for a minute.
        last_error: the reason for the last failure; empty if there was none.
    """

    name: str
    work: Callable[[], Awaitable[object]]
    mark: BackgroundTaskMarker
    state: TaskState = TaskState.WAITING
    since: datetime | None = None
    failures: int = 0
    failures_in_a_row: int = 0
    last_error: str = ""
    running: asyncio.Task[None] | None = None

    def to_json(self) -> dict[str, object]:
        """Return the task as it is shown in health and by the actuator."""
        shown: dict[str, object] = {"state": self.state.value, "failures": self.failures}
        if self.since is not None:
            shown["since"] = self.since.isoformat()
        if self.last_error:
            shown["lastError"] = self.last_error
        return shown


class TaskSupervisor(Lifecycle):
    """Runs `@background_task` methods, and work that components start themselves, until the application stops.

    A failure is logged when it happens. The task then restarts after a wait that doubles with each failure in a row.

        def __init__(self, supervisor: TaskSupervisor, topics: TopicProperties) -> None:
            for topic in topics.names:
                supervisor.start_task(partial(self.follow, topic), name=f"follow {topic}")

    Args:
        marked: returns name, marker and method of each `@background_task` once every component exists.
        clock: the source of the current time.
        events: reports when the application is ready.
        stop_node: stops the application because of a failure.
        metrics: counts failures and running tasks.
    """

    phase = 10_000  # stops first, while the components that tasks use still work

    def __init__(
        self,
        marked: Callable[[], Sequence[tuple[str, BackgroundTaskMarker, Callable[[], Awaitable[object]]]]],
        clock: Clock,
        events: Events,
        stop_node: Callable[[], object],
        metrics: Metrics | None = None,
    ) -> None:
        self.tasks: list[BackgroundTask] = []
        self._marked = marked
        self._clock = clock
        self._stop_node = stop_node
        self._context = contextvars.copy_context()  # that of a request would end with the request
        self._users: dict[BackgroundTask, object] = {}  # of the tasks that wait for the start
        self._is_ready = False
        self._is_stopping = False
        self._failures = None
        if metrics is not None:
            self._failures = metrics.counter("background.task.failures", "Failed background tasks.", labels=("task",))
            metrics.gauge("background.task.running", self._running, "Running background tasks.")
        events.listen(Ready, lambda _: self._begin())

    async def start(self) -> None:
        """Find the `@background_task` methods. They run once the application is ready."""
        self.tasks += [BackgroundTask(name, work, marker) for name, marker, work in self._marked()]

    def start_task(
        self,
        work: Callable[[], Awaitable[object]],
        *,
        name: str,
        max_restarts: int | None = None,
        delay: str | float = "1s",
        stop_node: bool = False,
    ) -> BackgroundTask:
        """Run work in the background, at once or as soon as the application is ready.

        Work that a request starts keeps its user, also after a restart.

        Args:
            work: a coroutine function without parameters.
            name: its name in the log, in health and in metrics.
            max_restarts: as for `@background_task`, like the other arguments.
            delay: the wait before the first restart.
            stop_node: whether the node stops when the task is not restarted any more.

        Raises:
            FrameworkError: when the application is stopping.
        """
        if self._is_stopping:
            raise FrameworkError(f"the background task {name!r} cannot start, because the application is stopping")
        task = BackgroundTask(name, work, BackgroundTaskMarker.of(max_restarts, delay, stop_node))
        ended = [old_task for old_task in self.tasks if old_task.state in (TaskState.ENDED, TaskState.FAILED)]
        for old_task in ended[: max(0, len(ended) - ENDED_MAX + 1)]:
            self.tasks.remove(old_task)
        self.tasks.append(task)
        if self._is_ready:
            self._run(task, CURRENT_USER.get())
        else:
            self._users[task] = CURRENT_USER.get()
        return task

    async def cancel(self, task: BackgroundTask) -> None:
        """End a task and wait until it has ended. It is not restarted."""
        if task.running is not None:
            task.running.cancel()
            await asyncio.wait([task.running])
        self._enter(task, TaskState.ENDED)

    async def stop(self) -> None:
        """Cancel all tasks and wait until they have ended."""
        self._is_stopping = True
        running = [task.running for task in self.tasks if task.running is not None]
        for running_task in running:
            running_task.cancel()
        await asyncio.gather(*running, return_exceptions=True)

    def health(self) -> Health:
        """Report DOWN while a task is not running because it failed."""
        tasks = {task.name: task.to_json() for task in self.tasks}
        failed = [task for task in self.tasks if task.state in (TaskState.FAILED, TaskState.RESTARTING)]
        if not failed:
            return Health.up(**({"tasks": tasks} if tasks else {}))
        return Health.down("; ".join(f"{task.name} failed: {task.last_error}" for task in failed), tasks=tasks)

    def _begin(self) -> None:
        self._is_ready = True
        for task in self.tasks:
            if task.state is TaskState.WAITING:
                self._run(task, self._users.get(task, NoUser.APPLICATION))
        self._users.clear()

    def _run(self, task: BackgroundTask, user: object) -> None:
        variables = self._context.copy()
        variables.run(CURRENT_USER.set, user)
        task.running = asyncio.create_task(self._supervise(task), name=f"background {task.name}", context=variables)

    async def _supervise(self, task: BackgroundTask) -> None:
        while True:
            self._enter(task, TaskState.RUNNING)
            begin_s = self._clock.monotonic_s()
            error = await _run_catching_error(task.work)
            if error is None:
                self._enter(task, TaskState.ENDED)
                return
            if self._clock.monotonic_s() - begin_s > DELAY_MAX_S:
                task.failures_in_a_row = 0
            is_known = task.failures_in_a_row > 0 and task.last_error == error_text(error)  # its traceback was logged
            task.last_error = error_text(error)
            report_error(error)
            task.failures += 1
            task.failures_in_a_row += 1
            if self._failures is not None:
                self._failures.add(1, task.name)
            limit = task.mark.max_restarts
            is_ending = self._is_stopping or is_cancelling()  # the work may fail while it handles its cancellation
            if is_ending or (limit is not None and task.failures_in_a_row > limit):
                break
            first_s = task.mark.delay.total_seconds()
            delay_s = backoff_delay(first_s, max(DELAY_MAX_S, first_s), retries=task.failures_in_a_row - 1)
            self._enter(task, TaskState.RESTARTING)
            _log_failure(task, f"it restarts in {delay_s:g} s", None if is_known else error)
            await asyncio.sleep(delay_s)
        self._enter(task, TaskState.FAILED)
        stops_node = task.mark.stop_node and not is_ending
        _log_failure(task, "the node stops" if stops_node else "it is not restarted", error)
        if stops_node:
            self._stop_node()

    def _enter(self, task: BackgroundTask, state: TaskState) -> None:
        task.state = state
        task.since = self._clock.now()

    def _running(self) -> float:
        return sum(task.state is TaskState.RUNNING for task in self.tasks)

    def __repr__(self) -> str:
        return f"<TaskSupervisor {len(self.tasks)} tasks>"


async def _run_catching_error(work: Callable[[], Awaitable[object]]) -> Exception | None:
    """Run the work and return the error that ended it. The cancellation of this task is raised."""
    try:
        result = work()
        if not inspect.isawaitable(result):
            raise TypeError("a background task must be an `async def`, because only that can be cancelled")
        await result
    except asyncio.CancelledError as error:
        if is_cancelling():
            raise
        return RuntimeError(f"something that it waited for was cancelled{f': {error}' if str(error) else ''}")
    except Exception as error:
        return error
    return None


def _log_failure(task: BackgroundTask, consequence: str, error: Exception | None) -> None:
    _logger.error("background task %s failed: %s; %s", task.name, task.last_error, consequence, exc_info=error)
