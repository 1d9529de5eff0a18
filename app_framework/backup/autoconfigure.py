"""Components for backups, from the section ``backup``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.background import BackgroundTasks
from app_framework._internal.clock import Clock
from app_framework._internal.lazy_exports import lazy_exports
from app_framework.backup.properties import BackupProperties
from app_framework.backup.source import BackupSource
from app_framework.boot import (
    ApplicationContext,
    ConditionContext,
    Environment,
    Lifecycle,
    Metrics,
    Outcome,
    auto_configuration,
    bean,
    on_component,
    on_condition,
    on_property,
)
from app_framework.boot.config.app_properties import AppProperties
from app_framework.boot.scheduler import TaskClaims

if TYPE_CHECKING:
    from app_framework.backup.health import BackupHealth
    from app_framework.backup.node import NodeBackups
    from app_framework.backup.schedule import BackupSchedule

if not TYPE_CHECKING:
    __getattr__, __dir__ = lazy_exports(globals())

COPIES = "outgoing"
"""The folder of a node for backups on their way."""
LAST = 1_000
"""The order after the auto-configurations of all starters, whose sources the conditions have to see."""


def is_unscheduled(context: ConditionContext) -> Outcome:
    """Match if a start has nothing to do for backups."""
    environment = context.environment
    if environment.contains("backup"):
        return Outcome(False, "found the section backup", environment.origin("backup"))
    for source in context.find(BackupSource):
        if not getattr(source.target, "__module__", "").startswith("app_framework."):
            return Outcome(False, f"found {source.name!r}, which is checked at the start", source.origin)
    if any((environment.bind(AppProperties).data_dir / COPIES).glob("*")):
        return Outcome(False, "found the remains of an interrupted backup")
    return Outcome(True, "found no section backup: it begins when it is first used")


UNSCHEDULED = on_condition(is_unscheduled)


class BackupService(Lifecycle):
    """Makes backups from the start to the stop of the node."""

    phase = 2_000  # stops before the databases do

    def __init__(self, schedule: BackupSchedule) -> None:
        self._schedule = schedule
        self._tasks = BackgroundTasks("the node")

    async def start(self) -> None:
        """Wait for the first due time in the background."""
        self._tasks.start(self._schedule.run(), "scheduled backups")

    async def stop(self) -> None:
        """Interrupt the running backup, of which nothing remains. In a cluster, another node makes it."""
        await self._tasks.stop()


@auto_configuration(
    on_component(BackupSource),
    properties=[BackupProperties],
    order=LAST,
    includes=["app_framework.backup.http.autoconfigure:BackupHttpAutoConfiguration"],
)
class BackupAutoConfiguration:
    """Writes and restores backups of what the node stores."""

    @bean(late=UNSCHEDULED)
    def node_backups(self, sources: list[BackupSource], context: ApplicationContext) -> NodeBackups:
        """Writes and restores backups of this node."""
        from app_framework.backup.node import NodeBackups

        environment = context.environment
        folder = environment.bind(AppProperties).data_dir / COPIES
        return NodeBackups(context.node_name, folder, sources, environment.bind(BackupProperties).address)

    @bean(on_property("backup.to"))
    def backup_schedule(
        self,
        backups: NodeBackups,
        environment: Environment,
        clock: Clock,
        claims: TaskClaims | None,
        metrics: Metrics | None,
    ) -> BackupSchedule:
        """The scheduled backups."""
        from app_framework.backup.repository import BackupRepository
        from app_framework.backup.schedule import BackupSchedule
        from app_framework.backup.storage import open_storage

        properties = environment.bind(BackupProperties)
        timer = (
            metrics.timer("backup", "How long scheduled backups take.", labels=("kind", "outcome")) if metrics else None
        )

        def ended(kind: str, seconds: float, is_done: bool) -> None:
            if timer is not None:
                timer.record(seconds, kind, "SUCCESS" if is_done else "FAILURE")

        schedule = BackupSchedule(
            backups,
            BackupRepository(open_storage(properties.address, environment.bind(AppProperties).data_dir / COPIES)),
            full=properties.schedule(properties.full),
            incremental=properties.schedule(properties.incremental),
            keep=properties.keep,
            clock=clock,
            claims=claims,
            ended=ended,
        )
        if metrics is not None:
            metrics.gauge("backup.age", schedule.age_s, "Age of the oldest of the newest backups.", unit="seconds")
            metrics.gauge("backup.overdue", lambda: len(schedule.overdue()), "Items whose backup is overdue.")
        return schedule

    @bean(on_property("backup.to"))
    def backup_service(self, schedule: BackupSchedule) -> BackupService:
        """Makes the scheduled backups while the node runs."""
        return BackupService(schedule)

    @bean(on_property("backup.to"))
    def backup_health(self, schedule: BackupSchedule) -> BackupHealth:
        """The health of the scheduled backups."""
        from app_framework.backup.health import BackupHealth

        return BackupHealth(schedule)
