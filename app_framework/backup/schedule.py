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
from contextlib import ExitStack, asynccontextmanager, suppress
from datetime import datetime, timedelta
from typing import Protocol

from app_framework._internal.backoff import backoff
from app_framework._internal.clock import Clock
from app_framework.backup.deletions import mark_deleted
from app_framework.backup.errors import BackupAddressError
from app_framework.backup.history import describe_former_files, find_fault, group_former_files, spare_last_backups
from app_framework.backup.labels import Label
from app_framework.backup.node import NodeBackups
from app_framework.backup.repository import CLOCK_TOLERANCE, Backup, BackupItem as BackupItem, BackupRepository
from app_framework.backup.retention import Retention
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

CONTENTS: BackupItem = ("cluster", "contents")
"""The item that fails while this node does not know the databases and tables of its cluster."""


class Times(Protocol):
    """A schedule, see `app_framework.boot.tasks.schedule.Schedule`."""

    def after(self, moment: datetime) -> datetime:
        """Return the first due time after a moment."""


class Claim(Protocol):
    """The right to run a task once, such as `app_framework.boot.tasks.scheduler.TaskClaim`."""

    async def finish(self, *, failed: bool) -> None:
        """Record the end of the run."""


class Claims(Protocol):
    """The claims of a cluster, such as `app_framework.boot.tasks.scheduler.TaskClaims`."""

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
        keep: the time to which a restore must be able to go back, or a retention that also keeps older backups.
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
        keep: timedelta | Retention,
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
        self.former_files: dict[BackupItem, list[str]] = {}
        """The backups of each item that never expire, because their file was replaced, in words."""
        self._contents: list[BackupItem] | None = None
        self._backups = backups
        self._repository = repository
        self._full = full
        self._incremental = incremental
        self._retention = keep if isinstance(keep, Retention) else Retention(keep)
        self._missing_since: dict[BackupItem, datetime] = {}  # the first due time of items without any backup
        self._clock = clock
        self._claims = claims
        self._ended = ended
        self.running: set[BackupItem] = set()

    def next_due(self) -> tuple[datetime, bool] | None:
        """Return the next due time, and whether a full backup is due; None without a schedule."""
        now = self._clock.now()
        found = [(times.after(now), times is self._full) for times in (self._full, self._incremental) if times]
        return min(found, key=lambda candidate: (candidate[0], not candidate[1])) if found else None

    async def run(self) -> None:
        """Make backups until cancelled."""
        if self.next_due() is None:
            return
        while True:
            due, is_full = await self._wait_until_due()
            self.due = due
            try:
                await self._back_up_all(due, incremental=not is_full)
            except Exception as error:
                _logger.exception("backups failed, and are tried again at the next due time")
                self.failures["nodes", self._backups.node] = str(error) or type(error).__name__

    async def _wait_until_due(self) -> tuple[datetime, bool]:
        """Wait for the next due time, and return it as `next_due` does."""
        awaited = self.next_due()
        assert awaited is not None
        while (left := (awaited[0] - self._clock.now()).total_seconds()) > 0:
            await asyncio.sleep(min(left, SLEEP_MAX_S))
            awaited = min(awaited, self.next_due() or awaited)  # an earlier one if the clock was set back
        return awaited

    def _find_due_after(self, moment: datetime) -> datetime:
        return min(times.after(moment) for times in (self._full, self._incremental) if times)

    def _has_time(self, began: datetime, seconds: float) -> bool:
        """Return whether a round of backups can wait: the next one is not due by then, nor was the clock set back."""
        now = self._clock.now()
        return began - CLOCK_TOLERANCE <= now < self._find_due_after(began) - timedelta(seconds=seconds)

    async def read_newest(self) -> None:
        """Read the newest backups after a start, so that the metrics do not begin anew with each process."""
        while self.due is None:
            with suppress(FrameworkError, UserError, OSError):  # the first backup reports the error
                for item in await self.items():
                    if newest := await self.find_newest(item):
                        self.newest.setdefault(item, newest)
                return
            await asyncio.sleep(AGAIN_S)

    async def find_newest(self, item: BackupItem) -> Backup | None:
        """Return the newest backup that this installation has of an item, without those that are dated ahead."""
        repository = await self._open_repository()
        return await asyncio.to_thread(repository.newest, *item, until=self._clock.now() + CLOCK_TOLERANCE)

    async def _open_repository(self) -> BackupRepository:
        installation = await self._backups.installation.find()
        if installation.is_restoring:
            raise ServiceUnavailableError("the cluster is still being restored")
        repository = self._repository.open_for(installation)
        repository.contents = self._contents
        return repository

    async def items(self) -> list[BackupItem]:
        """Return what this node backs up, alone or in turn with others."""
        backups = self._backups
        self._contents = await backups.contents()
        shared = [(kind, name) for kind, name in self._contents if backups.sources[kind].is_available(name)]
        return [*shared, *backups.own_items]

    async def _back_up_all(self, due: datetime, *, incremental: bool) -> None:
        """Take care of everything until it has a backup, or the next ones are due."""
        began = self._clock.now()
        waiting = await self._wait_for_items(due, began, incremental=incremental)
        if waiting is None:
            return
        for gone in (self.failures.keys() | self.newest.keys()) - set(waiting):  # deleted, or on other nodes now
            self._forget(gone)
        self._missing_since = {item: min(due, self._missing_since.get(item, due)) for item in waiting}
        await self._mark_deleted()
        random.shuffle(waiting)  # the nodes should not all begin with the same one
        waiting = [item for item in waiting if not await self._attempt(item, due, due, incremental=incremental)]
        delays = {item: backoff(AGAIN_S, AGAIN_MAX_S) for item in waiting}
        failed_s = self._clock.monotonic_s()
        again_s = {item: failed_s + next(delays[item]) for item in delays}
        while waiting and self._has_time(began, LOOK_S):
            await asyncio.sleep(LOOK_S)
            for item in tuple(waiting):
                if self._backups.find_source(*item).is_deleted(item[1]):
                    waiting.remove(item)
                    self._forget(item)
                    continue
                claimed = None
                if self._clock.monotonic_s() >= again_s[item]:
                    claimed = self._clock.now()
                    again_s[item] = self._clock.monotonic_s() + next(delays[item])
                if await self._attempt(item, due, claimed, incremental=incremental):
                    waiting.remove(item)
        for item in waiting:
            self.failures.setdefault(item, f"there is no backup since {due:%Y-%m-%d %H:%M} UTC")

    async def _mark_deleted(self) -> None:
        try:
            if deleted := await self._backups.list_deleted_ids():
                repository = await self._open_repository()
                present = await self._backups.contents()
                await asyncio.to_thread(mark_deleted, repository, present, deleted, self._clock.now())
        except (FrameworkError, UserError, OSError) as error:
            _logger.warning("deleted databases and tables are marked with the next backups: %s", error)

    async def _wait_for_items(self, due: datetime, began: datetime, *, incremental: bool) -> list[BackupItem] | None:
        """Return `items` when this node knows its cluster; None if the next backups are due before that."""
        while True:
            try:
                return await self.items()
            except ServiceUnavailableError as error:
                self.failures[CONTENTS] = str(error)
            for own in self._backups.own_items:
                await self._attempt(own, due, self._clock.now(), incremental=incremental)
            if not self._has_time(began, AGAIN_S):
                return None
            await asyncio.sleep(AGAIN_S)

    def _forget(self, item: BackupItem) -> None:
        self.failures.pop(item, None)
        self.newest.pop(item, None)
        self.former_files.pop(item, None)
        self._missing_since.pop(item, None)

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
        newest = await self.find_newest(item)
        if newest is not None:
            self.newest[item] = newest
        is_done = newest is not None and newest.time >= due
        if is_done:
            self.failures.pop(item, None)
            if newest is not None and newest.by != self._backups.node:  # that node reports them now
                self.former_files.pop(item, None)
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
        repository = await self._open_repository()
        now = self._clock.now()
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
        labels = await asyncio.to_thread(repository.list_labels, kind, name)
        expired = await asyncio.to_thread(self._retention.find_expired, labels, self._find_due_after)
        deleted = await source.list_deleted_ids() if group_former_files(labels) else set()
        self.former_files[kind, name] = await asyncio.to_thread(
            describe_former_files, repository, (kind, name), deleted
        )
        expired = await asyncio.to_thread(spare_last_backups, repository, (kind, name), expired, deleted)
        if expired and (fault := await asyncio.to_thread(find_fault, repository, (kind, name), backup.id)):
            if not backup.base:
                await asyncio.to_thread(repository.remove_expired, kind, name, [Label(backup.id)])
                raise FrameworkError(f"{fault}, right after it was written. Check {repository.storage.address}")
            _logger.warning("%s; a full backup is made before any other one expires", fault)
            return await self._back_up(kind, name, incremental=False)
        try:
            for removed in await asyncio.to_thread(repository.remove_expired, kind, name, expired):
                _logger.debug("the backup %s/%s/%s was removed", kind, name, removed)
        except (BackupAddressError, PermissionError) as error:  # the new backup is complete all the same
            _logger.warning(
                "old backups of %s/%s remain until the storage permits their removal: %s", kind, name, error
            )
        return backup

    # -- reports -------------------------------------------------------------------------------------------------------

    def overdue(self) -> dict[str, str]:
        """Return what has no backup since the last due time, although it was tried, and why."""
        return {"/".join(item): reason for item, reason in self.failures.items()}

    def age_s(self) -> float | None:
        """Return the age of the oldest one of the newest backups in seconds; None without backups."""
        times = [backup.time for backup in self.newest.values()]
        return max(0.0, (self._clock.now() - min(times)).total_seconds()) if times else None

    def lag_s(self) -> float | None:
        """Return the seconds since the oldest missing backup was due: 0 if none is missing, None without a schedule."""
        if self.next_due() is None:
            return None
        now = self._clock.now()
        due = self._missing_since | {
            item: self._find_due_after(backup.time) for item, backup in self.newest.copy().items()
        }
        return (now - min([now, *due.values()])).total_seconds()
