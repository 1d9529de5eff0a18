"""Scheduled backups among the ongoing tasks of a database."""

from __future__ import annotations

from collections.abc import Sequence
from typing import override

from app_framework.backup.schedule import BackupItem, BackupSchedule
from app_framework.documents.tasks.ongoing_task import OngoingTask, TaskSource


class BackupTasks(TaskSource):
    """Reports the last and the next backup of each database."""

    def __init__(self, schedule: BackupSchedule) -> None:
        self._schedule = schedule

    @override
    async def tasks_of(self, database: str) -> Sequence[OngoingTask]:
        item: BackupItem = ("databases", database)
        newest = await self._schedule.find_newest(item)
        following = self._schedule.next_due()
        failure = self._schedule.failures.get(item, "")
        return [
            OngoingTask(
                "backup",
                "backup",
                "running" if item in self._schedule.running else "waiting" if failure else "idle",
                reason=failure,
                node=newest.by if newest is not None else None,
                last_run=newest.time if newest is not None else None,
                next_run=following[0] if following is not None else None,
            )
        ]
