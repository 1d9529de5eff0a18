"""Runs the checks of facts whose results are part of the view: replicas, and data cubes that have missed writes.

Queries wait for them and share them. They also run in the background, because a dead node cannot be compared.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.background import loop_time_s
from app_framework.database.errors import QueryTimeoutError
from app_framework.distribution.checks.missed_writes import MissedWriteCheck
from app_framework.distribution.checks.replicas import compare_replicas, list_shared
from app_framework.distribution.discovery.view import Differences
from app_framework.distribution.discovery.write_tracker import SAVE_S, WriteTracker
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError, VersionMovedError
from app_framework.errors import FrameworkError, UserError

if TYPE_CHECKING:
    from app_framework._internal.concurrency.background import BackgroundTasks
    from app_framework.distribution.discovery.registry_reader import RegistryReader
    from app_framework.distribution.discovery.write_record import MissedWrites

INTERVAL_FACTOR = 10
"""The interval before a routine check, as a multiple of the time that the last one took."""


@dataclass(slots=True)
class _Schedule:
    """The runs of one check."""

    task: asyncio.Task[Exception | None] | None = None
    checked: object = None  # the state of the data cubes when the last complete run began
    due_s: float = 0.0

    @property
    def running(self) -> asyncio.Task[Exception | None] | None:
        return self.task if self.task and not self.task.done() else None

    def postpone(self, began_s: float) -> None:
        self.due_s = loop_time_s() + INTERVAL_FACTOR * (loop_time_s() - began_s)


@dataclass(eq=False, repr=False)
class FactAudit:
    """The checks of one query cube. They read all rows, whoever waits for them."""

    registry: RegistryReader
    writes: WriteTracker
    tasks: BackgroundTasks
    show_differences: Callable[[Differences], None]  # puts the result of a comparison into the view
    _replicas: _Schedule = field(default_factory=_Schedule)
    _missed: _Schedule = field(default_factory=_Schedule)

    async def wait(self, timeout_s: float) -> None:
        """Wait until the view has the results for the commits that it has now.

        Raises:
            QueryTimeoutError, ServiceUnavailableError: replicas could not be compared.
        """
        if self._has_replicas:
            try:
                async with asyncio.timeout(timeout_s):
                    await self._await_comparison()
            except TimeoutError:
                raise QueryTimeoutError(timeout_s) from None
        if task := self._start_missed():  # if it takes long, the result has the warning
            await asyncio.wait([task], timeout=min(timeout_s / 2, self.registry.context.limits.suspect_s))

    def start_due(self) -> None:
        """Begin the checks for which something has changed, unless they have just run."""
        if self._has_replicas and loop_time_s() >= self._replicas.due_s:
            self.start_comparison()
        self._start_missed()

    @property
    def _has_replicas(self) -> bool:
        gate = self.registry.view.topology.gate
        return gate.data_overlap and gate.placement is None

    def _read_state(self) -> object:
        published = self.registry.view.newest.published.values()
        cubes = ((entry.contribution, entry.masks_version) for entry in published)
        return self.registry.usable, [(c.incarnation, c.unchanged_since or c.version, masks) for c, masks in cubes]

    async def _await_comparison(self) -> None:
        if earlier := self._replicas.running:
            await asyncio.wait([earlier])
        if task := self.start_comparison():
            await asyncio.wait([task])
            if not task.cancelled() and (error := task.result()):
                raise error

    def start_comparison(self) -> asyncio.Task[Exception | None] | None:
        """Begin to compare the replicas if something has changed, and return the comparison that runs."""
        if not self._replicas.running and self._replicas.checked != self._read_state():
            self._replicas.task = self.tasks.start(self._compare(), "comparison of replicas")
        return self._replicas.running

    async def _compare(self) -> Exception | None:
        registry = self.registry
        began_s = loop_time_s()
        limits = self.registry.context.limits
        try:
            for _ in range(limits.failures_max):
                state = self._read_state()
                shared = [*list_shared(registry.view.newest)]
                differences, is_complete = await compare_replicas(registry, began_s + limits.discovery_timeout_s)
                self.show_differences(differences)
                self._replicas.checked = state if is_complete else None
                if shared == [*list_shared(registry.view.newest)]:  # otherwise, a copy may have begun meanwhile
                    break
        except (UserError, FrameworkError) as error:
            return error
        finally:
            self._replicas.postpone(began_s)
        return None

    def _list_missed(self) -> Mapping[str, MissedWrites]:
        view = self.registry.view
        ids = (id_ for id_ in view.lacking if id_ in view.published and id_ in self.registry.usable)
        return {id_: missed for id_ in ids if (missed := view.lacking[id_].missed)}

    def _start_missed(self) -> asyncio.Task[Exception | None] | None:
        schedule = self._missed
        missed = self._list_missed()
        is_due = missed and not schedule.running and loop_time_s() >= schedule.due_s
        if is_due and schedule.checked != (state := (self._read_state(), missed)):
            schedule.task = self.tasks.start(self._check_missed(missed, state), "check of missed writes")
        return schedule.running

    async def _check_missed(self, missed: Mapping[str, MissedWrites], state: object) -> Exception | None:
        registry = self.registry
        began_s = loop_time_s()
        with suppress(UserError, FrameworkError, DataCubeFailedError, VersionMovedError, TimeoutError):  # warnings stay
            if self._has_replicas:
                await self._await_comparison()
                began_s = loop_time_s()
            with registry.reading() as view:
                for id_ in sorted(missed.keys() & view.published.keys()):
                    cube = view.published[id_].contribution
                    deadline_s = loop_time_s() + registry.context.limits.discovery_timeout_s
                    if await MissedWriteCheck(registry, view, cube, deadline_s).is_unaffected(missed[id_]):
                        async with asyncio.timeout(SAVE_S):
                            await self.writes.clear_missed(cube.id, missed[id_])
            self._missed.checked = state
        if self._list_missed().keys() & missed.keys():
            self._missed.postpone(began_s)
        else:
            self._missed.checked = None
        return None
