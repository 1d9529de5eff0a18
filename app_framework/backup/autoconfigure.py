"""Components for backups, from the section ``backup``."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING
from zoneinfo import ZoneInfo

from app_framework._internal.clock import Clock
from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.files.recovery import ClusterInstallation
from app_framework._internal.lazy_exports import lazy_exports
from app_framework.backup.properties import BackupProperties
from app_framework.backup.source import RESTORE_FILE, BackupSource
from app_framework.boot import (
    ApplicationContext,
    ConditionContext,
    Environment,
    FailureAnalysis,
    Lifecycle,
    Metrics,
    Outcome,
    Started,
    auto_configuration,
    bean,
    failure_analyzer,
    on_component,
    on_condition,
    on_property,
)
from app_framework.boot.config.app_properties import AppProperties
from app_framework.boot.lifecycle import uncounted_time
from app_framework.boot.management.availability import RESTORE
from app_framework.boot.tasks.scheduler import TaskClaims

if TYPE_CHECKING:
    from app_framework.backup.errors import DamagedBackupError, RecoveryError, UnclearInstallationError
    from app_framework.backup.health import BackupHealth
    from app_framework.backup.node import NodeBackups
    from app_framework.backup.recovery import Recovery
    from app_framework.backup.schedule import BackupSchedule

lazy_exports(
    globals(),
    {
        "app_framework.backup.errors": ["DamagedBackupError", "RecoveryError", "UnclearInstallationError"],
        "app_framework.backup.health": ["BackupHealth"],
        "app_framework.backup.node": ["NodeBackups"],
        "app_framework.backup.recovery": ["Recovery"],
        "app_framework.backup.schedule": ["BackupSchedule"],
    },
)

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


def may_restore(context: ConditionContext) -> Outcome:
    """Match if the start is asked to restore, or an earlier one has not finished its restore."""
    environment = context.environment
    if environment.get("backup.restore-from"):
        return Outcome(True, "found backup.restore-from", environment.origin("backup.restore-from"))
    if (environment.bind(AppProperties).data_dir / RESTORE_FILE).exists():
        return Outcome(True, "found an unfinished restore")
    return Outcome(False, "found no backup.restore-from")


@dataclass(eq=False, repr=False)
class RecoveryService(Lifecycle):
    """Holds the start until the data is restored."""

    phase = 905  # after databases and tables are open, and before sessions, feeds of tables and listeners use them

    context: ApplicationContext
    recovery: Recovery | None  # None if the data folder is in use
    backups: NodeBackups
    cluster: ClusterInstallation | None

    async def start(self) -> None:
        """Restore the data. The node has to be in its cluster for that, and responds to health probes meanwhile."""
        if self.recovery is not None:
            report = _refuse_requests(self.context)
            await self.context.connect_early()
            with uncounted_time():
                await self.recovery.run(self.backups, self.cluster, report)

    async def stop(self) -> None:
        """Do nothing."""


@dataclass(eq=False, repr=False)
class RecoveryWait(Lifecycle):
    """Holds the start of a node without ``backup.restore-from`` that has joined a cluster during its restore."""

    phase = 2_001  # after the node has joined

    context: ApplicationContext
    cluster: ClusterInstallation

    async def start(self) -> None:
        """Wait for the founder of the cluster."""
        from app_framework.backup.installation import Installation

        if (record := self.cluster.read()) and Installation.parse(record).is_restoring:
            from app_framework.backup.recovery import wait_for_founder

            with uncounted_time():
                await wait_for_founder(self.cluster, _refuse_requests(self.context))

    async def stop(self) -> None:
        """Do nothing."""


def _refuse_requests(context: ApplicationContext) -> Callable[[str], None]:
    """Refuse requests for data until all components have started, and return a function that changes the reason."""
    readiness = context.availability.readiness
    readiness.refuse("restoring backups", owner=RESTORE)
    context.events.listen(Started, lambda _: readiness.accept(owner=RESTORE))
    return lambda reason: readiness.refuse(reason, owner=RESTORE)


class BackupService(Lifecycle):
    """Makes backups from the start to the stop of the node."""

    phase = 2_000  # stops before the databases do

    def __init__(self, schedule: BackupSchedule) -> None:
        self._schedule = schedule
        self._tasks = BackgroundTasks("the node")

    async def start(self) -> None:
        """Wait for the first due time in the background."""
        self._tasks.start(self._schedule.run(), "scheduled backups")
        self._tasks.start(self._schedule.read_newest(), "reading the newest backups")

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
    def node_backups(
        self, sources: list[BackupSource], context: ApplicationContext, cluster: ClusterInstallation | None
    ) -> NodeBackups:
        """Writes and restores backups of this node."""
        from app_framework.backup.node import NodeBackups

        environment = context.environment
        folder = environment.bind(AppProperties).data_dir / COPIES
        return NodeBackups(context.node_name, folder, sources, environment.bind(BackupProperties).address, cluster)

    @bean(on_condition(may_restore), node_only=True)
    async def recovery(self, context: ApplicationContext) -> AsyncIterator[Recovery | None]:
        """The restore of this start; None if the data folder is in use. The database and the cluster wait for it."""
        from app_framework.backup.errors import RecoveryError
        from app_framework.backup.recovery import prepare_recovery

        properties = context.environment.bind(BackupProperties)
        folder = context.environment.bind(AppProperties).data_dir
        with uncounted_time():
            recovery = await asyncio.to_thread(
                prepare_recovery, folder, context.node_name, properties.restore_address, properties.restore_installation
            )
        if recovery is None:
            yield None
            return
        if not recovery.backups and not context.assembly.definitions.providing(ClusterInstallation):
            raise RecoveryError(
                f"The backups have nothing for node {context.node_name!r}.",
                "Give it the name of the lost node (app.name), which `af backup list ADDRESS` shows.",
            )
        await asyncio.to_thread(recovery.save)
        try:
            yield recovery
        finally:
            recovery.close()

    @bean(on_condition(may_restore))
    def recovery_service(
        self,
        context: ApplicationContext,
        recovery: Recovery | None,
        backups: NodeBackups,
        cluster: ClusterInstallation | None,
    ) -> RecoveryService:
        """Restores documents, keyed tables and the data of other starters during the start."""
        return RecoveryService(context, recovery, backups, cluster)

    @bean(on_component(ClusterInstallation))
    def recovery_wait(self, context: ApplicationContext, cluster: ClusterInstallation) -> RecoveryWait:
        """Keeps the node from serving requests while its cluster is restored."""
        return RecoveryWait(context, cluster)

    @failure_analyzer
    def explain_recovery(self, error: RecoveryError) -> FailureAnalysis:
        """Explain why the restore of a start cannot go on."""
        return FailureAnalysis(error.description, error.action)

    @failure_analyzer
    def explain_installations(self, error: UnclearInstallationError) -> FailureAnalysis:
        """List the installations of which one has to be chosen."""
        return FailureAnalysis(error.description, error.action)

    @failure_analyzer
    def explain_damage(self, error: DamagedBackupError) -> FailureAnalysis:
        """Explain how a start gets past a damaged backup."""
        return FailureAnalysis(
            f"The restore has stopped, because {error.fact}.",
            "Move the folders of this backup and of the later ones of its item away, and start again. The restore "
            "then takes the one before, without the later changes.",
        )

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
        from app_framework.backup.retention import Retention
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
            keep=Retention(
                properties.keep,
                properties.keep_daily,
                properties.keep_weekly,
                properties.keep_monthly,
                ZoneInfo(properties.zone),
            ),
            clock=claims.clock if claims else clock,
            claims=claims,
            ended=ended,
        )
        if metrics is not None:
            metrics.gauge("backup.age", schedule.age_s, "Age of the oldest of the newest backups.", unit="seconds")
            metrics.gauge("backup.lag", schedule.lag_s, "Time since the oldest missing backup was due.", unit="seconds")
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
