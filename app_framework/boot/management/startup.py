"""Measures the steps of a start, and formats the summary that is logged when it is complete.

    with steps.step("create", component="database"):
        ...

The endpoint ``/actuator/startup`` shows the `StartupSteps`.
"""

from __future__ import annotations

import contextvars
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

STEPS_MAX = 4096
"""The maximum number of steps that are retained. Further ones are only counted."""


@dataclass(slots=True)
class StartupStep:
    """One measured step of the start."""

    id: int  # its number, from 0
    name: str  # the kind of step: ``environment``, ``create``, ``start``
    parent_id: int | None  # the id of the step that contains it
    started_s: float  # the time when it began, in seconds since the first step
    tags: dict[str, str] = field(default_factory=dict)  # the subject of the step: ``{"component": "database"}``
    duration_s: float | None = None  # its duration; None while it runs

    def tag(self, **tags: object) -> None:
        """Add tags that are known only while the step runs."""
        self.tags.update({key: str(value) for key, value in tags.items()})


class StartupSteps:
    """The steps of one start, in the order in which they began."""

    def __init__(self) -> None:
        self._origin_s = time.monotonic()
        self._started_at = datetime.now(UTC)
        self._steps: list[StartupStep] = []
        self._count = 0
        # A context variable, so that steps in concurrent tasks find the right parent.
        self._current: contextvars.ContextVar[int | None] = contextvars.ContextVar("startup_step", default=None)

    @contextmanager
    def step(self, name: str, **tags: object) -> Iterator[StartupStep]:
        """Measure the body of the ``with``. Steps within it become its children."""
        step = StartupStep(self._count, name, self._current.get(), time.monotonic() - self._origin_s)
        step.tag(**tags)
        self._count += 1
        if len(self._steps) < STEPS_MAX:
            self._steps.append(step)
        token = self._current.set(step.id)
        try:
            yield step
        except BaseException as error:
            step.tag(error=type(error).__name__)
            raise
        finally:
            step.duration_s = time.monotonic() - self._origin_s - step.started_s
            self._leave(token, step.parent_id)

    @property
    def steps(self) -> tuple[StartupStep, ...]:
        """All steps so far."""
        return tuple(self._steps)

    @property
    def elapsed_s(self) -> float:
        """The seconds since this object was created, just before the first step."""
        return time.monotonic() - self._origin_s

    def slowest(self, name: str, tag: str, limit: int = 2) -> tuple[tuple[str, float], ...]:
        """Return the value of `tag` and the seconds of the slowest finished steps called `name`."""
        finished = [
            step for step in self._steps if step.name == name and step.duration_s is not None and tag in step.tags
        ]
        finished.sort(key=lambda step: -(step.duration_s or 0))
        return tuple((step.tags[tag], step.duration_s or 0.0) for step in finished[:limit])

    def to_json(self) -> dict[str, object]:
        """Return the timeline in the shape of Spring Boot's ``startup`` endpoint."""
        timeline: dict[str, object] = {
            "startTime": _format_instant(self._started_at),
            "events": [self._event(step) for step in self._steps if step.duration_s is not None],
        }
        if self._count > len(self._steps):
            timeline["eventsNotKept"] = self._count - len(self._steps)
        return timeline

    def _event(self, step: StartupStep) -> dict[str, object]:
        duration_s = step.duration_s or 0.0
        began = self._started_at + timedelta(seconds=step.started_s)
        described: dict[str, object] = {
            "name": step.name,
            "id": step.id,
            "tags": [{"key": key, "value": value} for key, value in step.tags.items()],
        }
        if step.parent_id is not None:
            described["parentId"] = step.parent_id
        return {
            "startTime": _format_instant(began),
            "endTime": _format_instant(began + timedelta(seconds=duration_s)),
            "duration": f"PT{duration_s:.6f}S",
            "startupStep": described,
        }

    def _leave(self, token: contextvars.Token[int | None], parent_id: int | None) -> None:
        try:
            self._current.reset(token)
        except ValueError:  # The context differs from the one in which the step began, as can happen in a generator.
            self._current.set(parent_id)

    def __repr__(self) -> str:
        return f"<StartupSteps {len(self._steps)} steps>"


@dataclass(frozen=True, slots=True)
class StarterLine:
    """The line about a starter in the summary: whether it is on, and the reason."""

    name: str
    version: str
    on: bool
    reason: str = ""

    def __str__(self) -> str:
        state = f"{self.name} {self.version} {'on' if self.on else 'off'}"
        return f"{state} ({self.reason})" if self.reason else state


def startup_summary(
    *,
    name: str,
    version: str,
    framework_version: str,
    python_version: str,
    pid: int,
    profiles: Sequence[str],
    sources: Iterable[str],
    starters: Iterable[StarterLine],
    components: int,
    elapsed_s: float,
    slowest: Sequence[tuple[str, float]] = (),
    addresses: Mapping[str, str] | None = None,
    actuator: str = "",
    note: str = "",
) -> str:
    """Return the summary for the log when the application is ready, in at most five lines.

    Args:
        name: the application's name.
        version: its version; empty if it has none.
        framework_version: the version of app-framework.
        python_version: the version of Python.
        pid: the id of the process.
        profiles: the active profiles.
        sources: the configuration sources, the strongest first.
        starters: all installed starters, on or off.
        components: the number of created components.
        elapsed_s: the time from the first step until the application was ready.
        slowest: the slowest components with their seconds.
        addresses: the addresses that it listens on, by protocol.
        actuator: base path and ids of the exposed endpoints, such as ``/actuator [health]``.
        note: one more line for important information.
    """
    first = [
        f"{name} {version}".rstrip(),
        f"app-framework {framework_version}",
        f"Python {python_version}",
        f"pid {pid}",
    ]
    first.append(f"profiles: {', '.join(profiles) or 'default'}")
    started = f"started {components} components in {elapsed_s:.2f} s"
    if slowest:
        started += f" (slowest: {', '.join(f'{what} {seconds * 1000:.0f} ms' for what, seconds in slowest)})"
    last = [started, *(addresses or {}).values()]
    if actuator:
        last.append(f"actuator {actuator}")
    lines = [
        " · ".join(first),
        "config: " + (", ".join(sources) or "defaults only"),
        "starters: " + (" · ".join(str(starter) for starter in starters) or "none installed"),
        " · ".join(last),
        note,
    ]
    return "\n".join(" ".join(line.split()) for line in lines if line)


def _format_instant(moment: datetime) -> str:
    return moment.isoformat(timespec="microseconds").replace("+00:00", "Z")
