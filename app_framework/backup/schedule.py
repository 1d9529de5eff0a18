"""Backups at fixed times. What the cluster shares is backed up by one of the nodes that have it.

At each due time, every node tries to claim each database and table in the consensus store. So the nodes share the work,
and nothing is backed up twice. If the node that works dies, another one begins again. A backup that fails, or that
nobody could claim because there was no majority, is tried again until the next due time.
"""

from __future__ import annotations

import asyncio
import logging
import random
import shutil
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager
from datetime import datetime, timedelta
from typing import Protocol

from app_framework._internal.clock import Clock
from app_framework.backup.node import NodeBackups
from app_framework.backup.repository import Backup, BackupRepository
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError

_logger = logging.getLogger(__name__)

LOOK_S = 5.0
"""The time between two looks for backups that other nodes did not begin or did not end."""
AGAIN_S = 10.0
"""The time after which a backup that failed is tried again. It doubles with each failure."""
AGAIN_MAX_S = 300.0
"""The longest time between two attempts."""
SLEEP_MAX_S = 30.0
"""The longest sleep. The clock is read again afterwards, because it may have been changed."""

BackupItem = tuple[str, str]
CONTENTS: BackupItem = ("cluster", "contents")
"""The item that fails while this node does not know the databases and tables of its cluster."""


class Times(Protocol):
    """A schedule, see `app_framework.boot.schedule.Schedule`."""

    def after(self, moment: datetime) -> datetime:
        """Return the first due time after a moment."""


class Claim(Protocol):
    """The right to run a task once, such as `app_framework.boot.scheduler.TaskClaim`."""

    async def finish(self, *, failed: bool) -> None:
        """Record the end of the run."""


class Claims(Protocol):
    """The claims of a cluster, such as `app_framework.boot.scheduler.TaskClaims`."""

    async def claim(self, task: str, due: datetime) -> Claim | None:
        """Claim a task for a due time."""

    async def take_over(self, task: str) -> Claim | None:
        """Claim a run that was interrupted on another node."""


class BackupSchedule:
    """Makes the backups of this node's part at their times.

    Args:
        backups: writes the backups.
        repository: stores them.
        full: the times of full backups; None for none.
        incremental: the times of incremental backups; None for none.
        keep: the time to which a restore must be able to go back.
        clock: the source of times.
        claims: coordinates the nodes; None on a node that is alone.
        ended: called after each backup with its kind, its duration in seconds, and whether it succeeded.
    """

    def __init__(
        self,
        backups: NodeBackups,
        repository: BackupRepository,
        *,
        full: Times | None,
        incremental: Times | None,
        keep: timedelta,
        clock: Clock,
        claims: Claims | None = None,
        ended: Callable[[str, float, bool], object] = lambda kind, seconds, is_done: None,
    ) -> None:
        self.due: datetime | None = None
        """The last due time."""
        self.newest: dict[BackupItem, Backup] = {}
        """The newest known backup of each item."""
        self.failures: dict[BackupItem, str] = {}
        """The reason why the last attempt failed."""
        self._backups = backups
        self.repository = repository
        self._full = full
        self._incremental = incremental
        self._keep = keep
        self._clock = clock
        self._claims = claims
        self._ended = ended
        self.running: set[BackupItem] = set()

    def next_due(self) -> tuple[datetime, bool] | None:
        """Return the next due time, and whether a full backup is due; None without a schedule."""
        now = self._clock.now()
        found = [(times.after(now), times is self._full) for times in (self._full, self._incremental) if times]
        return min(found, key=lambda each: (each[0], not each[1])) if found else None

    async def run(self) -> None:
        """Make backups until cancelled."""
        while (following := self.next_due()) is not None:
            due, is_full = following
            while (left := (due - self._clock.now()).total_seconds()) > 0:  # noqa: ASYNC110 (nobody announces a time)
                await asyncio.sleep(min(left, SLEEP_MAX_S))
            self.due = due
            try:
                await self._back_up_all(due, incremental=not is_full)
            except Exception as error:
                _logger.exception("backups failed, and are tried again at the next due time")
                self.failures["nodes", self._backups.node] = str(error) or type(error).__name__

    async def items(self) -> list[BackupItem]:
        """Return what this node backs up, alone or in turn with others."""
        backups = self._backups
        shared = [(kind, name) for kind, name in await backups.contents() if backups.sources[kind].is_available(name)]
        return [*shared, *backups.own_items]

    async def _back_up_all(self, due: datetime, *, incremental: bool) -> None:
        """Take care of everything until it has a backup, or the next ones are due."""
        following = self.next_due()
        waiting = await self._wait_for_items(due, following[0] if following else None, incremental=incremental)
        if waiting is None:
            return
        for gone in (self.failures.keys() | self.newest.keys()) - set(waiting):  # deleted, or on other nodes now
            self._forget(gone)
        random.shuffle(waiting)  # the nodes should not all begin with the same one
        waiting = [each for each in waiting if not await self._attempt(each, due, due, incremental=incremental)]
        pauses_s = dict.fromkeys(waiting, AGAIN_S)
        again_s = dict.fromkeys(waiting, self._clock.monotonic_s() + AGAIN_S)
        while waiting and (following is None or self._clock.now() + timedelta(seconds=LOOK_S) < following[0]):
            await asyncio.sleep(LOOK_S)
            for each in tuple(waiting):
                if self._backups.find_source(*each)._is_deleted(each[1]):
                    waiting.remove(each)
                    self._forget(each)
                    continue
                claimed = None
                if self._clock.monotonic_s() >= again_s[each]:
                    claimed = self._clock.now()
                    pauses_s[each] = min(2 * pauses_s[each], AGAIN_MAX_S)
                    again_s[each] = self._clock.monotonic_s() + pauses_s[each]
                if await self._attempt(each, due, claimed, incremental=incremental):
                    waiting.remove(each)
        for each in waiting:
            self.failures.setdefault(each, f"there is no backup since {due:%Y-%m-%d %H:%M} UTC")

    async def _wait_for_items(
        self, due: datetime, following: datetime | None, *, incremental: bool
    ) -> list[BackupItem] | None:
        """Return `items` when this node knows its cluster; None if the next backups are due before that."""
        while True:
            try:
                return await self.items()
            except ServiceUnavailableError as error:
                self.failures[CONTENTS] = str(error)
            for own in self._backups.own_items:
                await self._attempt(own, due, self._clock.now(), incremental=incremental)
            if following is not None and self._clock.now() + timedelta(seconds=AGAIN_S) >= following:
                return None
            await asyncio.sleep(AGAIN_S)

    def _forget(self, item: BackupItem) -> None:
        self.failures.pop(item, None)
        self.newest.pop(item, None)

    async def _attempt(self, item: BackupItem, due: datetime, claimed: datetime | None, *, incremental: bool) -> bool:
        """Back up something if no other node does, and return whether it has a backup since the due time.

        Args:
            item: the kind and the name.
            due: the due time.
            claimed: the time for which it is claimed; None if only what nobody has begun or ended is left to do.
            incremental: whether to write only what has changed.
        """
        kind, name = item
        try:
            if claimed != due and await self._is_done(item, due):
                return True
            async with self._claimed(item, due, claimed) as is_ours:
                if not is_ours or (claimed != due and await self._is_done(item, due)):
                    return False
                began_s = self._clock.monotonic_s()
                self.running.add(item)
                try:
                    self.newest[item] = await self._back_up(kind, name, incremental=incremental)
                except BaseException:
                    self._ended(kind, self._clock.monotonic_s() - began_s, False)
                    raise
                finally:
                    self.running.discard(item)
                self._ended(kind, self._clock.monotonic_s() - began_s, True)
        except Exception as error:
            if self.failures.get(item) != str(error):
                is_known = isinstance(error, FrameworkError | UserError | OSError)
                _logger.warning("%s/%s is not backed up yet: %s", kind, name, error, exc_info=not is_known)
            self.failures[item] = str(error)
            return False
        self.failures.pop(item, None)
        return True

    async def _is_done(self, item: BackupItem, due: datetime) -> bool:
        """Return whether any node has made a backup since the due time."""
        newest = await asyncio.to_thread(self.repository.newest, *item)
        if newest is not None:
            self.newest[item] = newest
        is_done = newest is not None and newest.time >= due
        if is_done:
            self.failures.pop(item, None)
        return is_done

    @asynccontextmanager
    async def _claimed(self, item: BackupItem, due: datetime, claimed: datetime | None) -> AsyncIterator[bool]:
        """Yield whether this node has to do something now, which no other node does meanwhile."""
        if self._claims is None or item in self._backups.own_items:  # only this node can do it
            yield claimed is not None
            return
        task = f"backup.{'.'.join(item)}"
        claim = await self._claims.claim(task, claimed or due)
        if claim is None and claimed is None:
            claim = await self._claims.take_over(task)
        if claim is None:
            yield False
            return
        is_done = False
        try:
            yield True
            is_done = True
        finally:
            await claim.finish(failed=not is_done)

    async def _back_up(self, kind: str, name: str, *, incremental: bool) -> Backup:
        """Write one backup, and remove outdated ones."""
        repository, now = self.repository, self._clock.now()
        with ExitStack() as stack:
            writing = repository.writing(kind, name, incremental=incremental, now=now)
            new = await asyncio.to_thread(stack.enter_context, writing)
            position = new.base.position if new.base is not None else None
            source = self._backups.find_source(kind, name)
            if source.is_per_node:  # DuckDB can write only into the folder of its node
                spool = stack.enter_context(self._backups.spool(source.estimate_size(name)))
                path = spool / new.file.name
                content = await self._backups.write(kind, name, position, path)
                if not content.is_empty:
                    await asyncio.to_thread(shutil.move, path, new.file)
            else:
                content = await self._backups.write(kind, name, position, new.file)
            backup = await asyncio.to_thread(repository.finish, new, content, by=self._backups.node)
        _logger.info("%s was backed up to %s", backup.path, repository.storage.address)
        before = now - self._keep
        for removed in await asyncio.to_thread(repository.remove_old, kind, name, before=before):
            _logger.debug("the backup %s/%s/%s was removed", kind, name, removed)
        return backup

    # -- reports -------------------------------------------------------------------------------------------------------

    def overdue(self) -> dict[str, str]:
        """Return what has no backup since the last due time, although it was tried, and why."""
        return {"/".join(item): trouble for item, trouble in self.failures.items()}

    def age_s(self) -> float | None:
        """Return the age of the oldest one of the newest backups in seconds; None without backups."""
        times = [backup.time for backup in self.newest.values()]
        return (self._clock.now() - min(times)).total_seconds() if times else None
