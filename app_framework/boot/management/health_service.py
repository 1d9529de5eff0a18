"""The health service: runs all indicators, and combines their results for the whole application, a group or a part."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import logging
import time
from collections.abc import Awaitable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from app_framework._internal.concurrency.daemon_threads import DaemonThread
from app_framework._internal.current_user import as_application
from app_framework.boot.management import defaults
from app_framework.boot.management.health import (
    HTTP_STATUSES,
    STATUS_ORDER,
    CompositeHealth,
    Health,
    HealthContributor,
    HealthIndicator,
    Status,
)
from app_framework.boot.management.redaction import Redactor


@dataclass(frozen=True, slots=True)
class HealthReport:
    """The health of one indicator, one composite, one group or the whole application."""

    status: Status  # the worst status of the components, or the status of the indicator
    details: Mapping[str, object] = field(default_factory=dict)  # the details of the indicator; empty for a composite
    # The reports of the members; empty for an indicator.
    components: Mapping[str, HealthReport] = field(default_factory=dict)
    http_status: int = 200  # the HTTP status of the response
    groups: tuple[str, ...] = ()  # the names of the groups; only for the whole application


@dataclass(frozen=True, slots=True)
class HealthGroup:
    """A named selection of indicators with its own rules for the combined status, such as ``readiness``."""

    include: tuple[str, ...] = ("*",)  # paths of members (``database``, ``peers/node-b``), or ``*`` for all
    exclude: tuple[str, ...] = ()  # paths that are left out, even if they are included
    status_order: Sequence[Status] = STATUS_ORDER  # the statuses, the most severe first
    # The HTTP statuses that differ from the default.
    http_statuses: Mapping[Status, int] = field(default_factory=lambda: dict(HTTP_STATUSES))
    show_details: str | None = None  # ``never``, ``when-authorized`` or ``always``; None for the setting of the whole
    show_components: str | None = None  # the same for the names of the members
    roles: frozenset[str] | None = None  # the roles that authorize callers; None for the setting of the whole

    def holds(self, path: str) -> bool:
        """Return whether the group contains the indicator at `path`. A composite is included with all its members."""
        return _is_selected(self.include, path) and not _is_selected(self.exclude, path)

    def worst(self, statuses: Iterable[Status]) -> Status:
        """Return the most severe status, or UNKNOWN if there is none."""
        order = list(self.status_order)
        return min(
            statuses,
            key=lambda status: order.index(status) if status in order else len(order),
            default=Status.UNKNOWN,
        )

    def http_status(self, status: Status) -> int:
        """Return the HTTP status for a health status."""
        return self.http_statuses.get(status, 200)


class HealthService:
    """Runs all indicators at the same time, each with a time limit, and combines their results.

    Args:
        contributors: the indicators and composites by name.
        groups: the groups by name.
        whole: the rules for the overall status.
        timeout_s: the time limit of an indicator. One that takes longer counts as DOWN.
        timeouts_s: the time limits that differ, by path.
        slow_s: the time after which a slow indicator is logged.
        redactor: masks secrets in details and errors.
    """

    def __init__(
        self,
        contributors: Mapping[str, HealthContributor],
        groups: Mapping[str, HealthGroup] | None = None,
        *,
        whole: HealthGroup | None = None,
        timeout_s: float = defaults.HEALTH_TIMEOUT_S,
        timeouts_s: Mapping[str, float] | None = None,
        slow_s: float = defaults.SLOW_INDICATOR_S,
        redactor: Redactor | None = None,
    ) -> None:
        self._whole = whole or HealthGroup()
        self._groups = dict(groups or {})
        limits = timeouts_s or {}
        indicators = dict(flatten(contributors))
        named = {**contributors, **indicators}
        self.revealing = frozenset(
            path for path, indicator in named.items() if getattr(indicator, "reveals_data", False)
        )
        """The paths of the components whose details have names, row counts, or errors that quote rows."""
        self._probes: dict[str, HealthProbe] = {
            path: HealthProbe(
                path, indicator, limits.get(path.split("/")[0], timeout_s), slow_s, redactor or Redactor()
            )
            for path, indicator in indicators.items()
        }

    @property
    def names(self) -> tuple[str, ...]:
        """The paths of all indicators."""
        return tuple(sorted(self._probes))

    @property
    def groups(self) -> tuple[str, ...]:
        """The names of the groups."""
        return tuple(sorted(self._groups))

    def group(self, name: str | None) -> HealthGroup:
        """Return the settings of a group, or those of the whole application for None."""
        return self._groups[name] if name else self._whole

    async def check(self, path: str = "", group: str | None = None) -> HealthReport | None:
        """Run the indicators at and below `path` that belong to `group`.

        Returns:
            the report; None when the group has no indicator at that path.
        """
        selection = self.group(group)
        probes = [
            probe
            for name, probe in sorted(self._probes.items())
            if selection.holds(name) and (not path or name == path or name.startswith(path + "/"))
        ]
        if path and not probes:
            return None
        results = await asyncio.gather(*(probe.check() for probe in probes))
        tree = _build_tree(path, {probe.path: health for probe, health in zip(probes, results, strict=True)})
        report = _add_up(tree, selection)
        if path or group:
            return report
        return HealthReport(report.status, report.details, report.components, report.http_status, self.groups)

    async def close(self) -> None:
        """Cancel all current checks."""
        await asyncio.gather(*(probe.close() for probe in self._probes.values()))

    def __repr__(self) -> str:
        return f"<HealthService {len(self._probes)} indicators, groups {', '.join(self.groups) or 'none'}>"


def flatten(contributors: Mapping[str, HealthContributor], above: str = "") -> list[tuple[str, HealthIndicator]]:
    """Return the path and indicator of each, including the members of composites."""
    found: list[tuple[str, HealthIndicator]] = []
    for name, contributor in contributors.items():
        path = f"{above}{name}"
        if isinstance(contributor, CompositeHealth):
            found += flatten(contributor.contributors(), f"{path}/")
        else:
            found.append((path, contributor))
    return found


_Tree = dict[str, "Health | _Tree"]


def _build_tree(root: str, answers: Mapping[str, Health]) -> Health | _Tree:
    """Convert results by path into the tree below `root`."""
    if root in answers:
        return answers[root]
    tree: _Tree = {}
    for path, health in answers.items():
        *parents, leaf = path.removeprefix(root).strip("/").split("/")
        branch = tree
        for parent in parents:
            below = branch.setdefault(parent, {})
            assert isinstance(below, dict), f"{parent} is an indicator and a composite"
            branch = below
        branch[leaf] = health
    return tree


def _add_up(tree: Health | _Tree, group: HealthGroup) -> HealthReport:
    if isinstance(tree, Health):
        return HealthReport(tree.status, tree.details, {}, group.http_status(tree.status))
    components = {name: _add_up(member, group) for name, member in tree.items()}
    status = group.worst(component.status for component in components.values())
    return HealthReport(status, {}, components, group.http_status(status))


def _is_selected(patterns: Iterable[str], path: str) -> bool:
    return any(pattern in ("*", path) or path.startswith(pattern + "/") for pattern in patterns)


_log = logging.getLogger(__name__)


class HealthProbe:
    """One indicator with its time limit. Callers that arrive during a check receive its result."""

    def __init__(
        self, path: str, indicator: HealthIndicator, timeout_s: float, slow_s: float, redactor: Redactor
    ) -> None:
        self.path = path
        self._indicator = indicator
        self._timeout_s = timeout_s
        self._slow_s = slow_s
        self._redactor = redactor
        self._running: asyncio.Task[Health] | None = None
        self._thread: _Call | None = None

    async def check(self) -> Health:
        """Return the result of the indicator. An error, a timeout or an invalid result counts as DOWN."""
        if self._running is None or self._running.done():
            self._running = asyncio.create_task(self._run(), name=f"health {self.path}")
        return await asyncio.shield(self._running)

    async def close(self) -> None:
        """Cancel the current check."""
        if self._running is not None and not self._running.done():
            self._running.cancel()
            await asyncio.gather(self._running, return_exceptions=True)

    @as_application  # all who ask meanwhile share the result, and probes have no login
    async def _run(self) -> Health:
        started_s = time.monotonic()
        limit = asyncio.timeout(self._timeout_s)
        try:
            async with limit:
                health = await self._call()
        except TimeoutError as error:
            health = Health.down(f"no response within {self._timeout_s:g} s") if limit.expired() else Health.down(error)
        except Exception as error:
            _log.debug("health indicator %s failed", self.path, exc_info=True)
            health = Health.down(error)
        elapsed_s = time.monotonic() - started_s
        if elapsed_s > self._slow_s:
            _log.warning("health indicator %s took %.1f s (slow from %g s)", self.path, elapsed_s, self._slow_s)
        return Health(health.status, _mask_details(health.details, self._redactor))

    async def _call(self) -> Health:
        if inspect.iscoroutinefunction(self._indicator.health):
            return _require_health(self.path, await self._indicator.health())
        if self._thread is not None and self._thread.is_checking:
            # A blocked thread cannot be cancelled, and a second one would block as well.
            return Health.down(f"the check that began {self._thread.age_s:.0f} s ago has not returned")
        self._thread = _Call(self._indicator, f"health {self.path}")
        found = await self._thread.result()
        return _require_health(self.path, await found if inspect.isawaitable(found) else found)


class _Call(DaemonThread):
    """Runs a blocking indicator in a daemon thread, so that a blocked one stops neither the event loop nor the exit."""

    def __init__(self, indicator: HealthIndicator, name: str) -> None:
        super().__init__(self._check, name)
        self._indicator = indicator
        # So that its log records belong to this application. `Thread` has its own `_context`.
        self._variables = contextvars.copy_context()
        self._loop = asyncio.get_running_loop()
        self._future: asyncio.Future[Health | Awaitable[Health]] = self._loop.create_future()
        self._started_s = time.monotonic()
        self._has_returned = False

    @property
    def is_checking(self) -> bool:
        """Whether the indicator still runs. The thread outlives its result, so the next check may find it alive."""
        return self.is_alive() and not self._has_returned

    @property
    def age_s(self) -> float:
        return time.monotonic() - self._started_s

    async def result(self) -> Health | Awaitable[Health]:
        self.start()
        return await self._future

    def _check(self) -> None:
        found: Health | Awaitable[Health] | None = None
        failure: Exception | None = None
        try:
            found = self._variables.run(self._indicator.health)
        except Exception as error:
            failure = error
        self._has_returned = True
        try:
            self._loop.call_soon_threadsafe(self._settle, found, failure)
        except RuntimeError:  # The event loop is closed, so no caller waits any more.
            return

    def _settle(self, found: Health | Awaitable[Health] | None, failure: Exception | None) -> None:
        if self._future.done():
            return
        if isinstance(failure, StopIteration):  # a future does not accept this exception
            self._future.set_exception(RuntimeError("health() raised StopIteration"))
        elif failure is not None:
            self._future.set_exception(failure)
        elif found is not None:
            self._future.set_result(found)
        else:
            self._future.set_exception(TypeError("health() returned None"))


def _require_health(path: str, found: object) -> Health:
    if not isinstance(found, Health):
        raise TypeError(f"the health indicator {path} returned {type(found).__name__}, not Health")
    return found


def _mask_details(details: Mapping[str, object], redactor: Redactor) -> Mapping[str, object]:
    masked = redactor.mask_value(dict(details))
    assert isinstance(masked, dict)
    return masked
