"""Components for backups, from the section ``backup``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.background import BackgroundTasks
from app_framework._internal.clock import Clock
from app_framework._internal.lazy_exports import lazy_exports
from app_framework.backup.properties import BackupProperties
from app_framework.boot import (
    ApplicationContext,
    Environment,
    Lifecycle,
    Metrics,
    auto_configuration,
    bean,
    on_component,
    on_property,
)
from app_framework.boot.config.app_properties import AppProperties
from app_framework.boot.scheduler import TaskClaims
from app_framework.database.autoconfigure import COPIES
from app_framework.documents.autoconfigure import UNUSED

if TYPE_CHECKING:
    from app_framework.backup.cubes import CubeRegistry
    from app_framework.backup.health import BackupHealth
    from app_framework.backup.node import NodeBackups
    from app_framework.backup.schedule import BackupSchedule
    from app_framework.cluster.node import ClusterNode
    from app_framework.database.database import Database
    from app_framework.documents.databases import DocumentDatabases
    from app_framework.tables.keyed_tables import KeyedTables

__getattr__, __dir__ = lazy_exports(globals())

DOCUMENTS = "app_framework.documents.databases:DocumentDatabases"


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
    properties=[BackupProperties],
    after=["cluster", "database", "documents", "tables"],
    order=1,
    includes=["app_framework.backup.http.autoconfigure:BackupHttpAutoConfiguration"],
)
class BackupAutoConfiguration:
    """Writes and restores backups of what the node stores."""

    @bean(on_component(DOCUMENTS), late=UNUSED)
    def node_backups(
        self,
        databases: DocumentDatabases,
        tables: KeyedTables | None,
        database: Database | None,
        node: ClusterNode | None,
        environment: Environment,
        context: ApplicationContext,
    ) -> NodeBackups:
        """Writes and restores backups of this node."""
        from app_framework.backup.node import NodeBackups

        folder = environment.bind(AppProperties).data_dir / COPIES

        def cubes() -> CubeRegistry | None:
            from app_framework.backup.cubes import CubeRegistry
            from app_framework.distribution.distribution import Distribution

            found: list[Distribution] = context.all(Distribution)
            if found:
                return CubeRegistry(found[0].store, found[0].cluster, has_cubes=True)
            return CubeRegistry(databases.store, node.view().cluster_id, has_cubes=False) if node is not None else None

        return NodeBackups(folder, databases, tables, database, cubes, environment.bind(BackupProperties).address)

    @bean(on_component(DOCUMENTS), on_property("backup.to"), late=UNUSED)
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

    @bean(on_component(DOCUMENTS), on_property("backup.to"), late=UNUSED)
    def backup_service(self, schedule: BackupSchedule) -> BackupService:
        """Makes the scheduled backups while the node runs."""
        return BackupService(schedule)

    @bean(on_component(DOCUMENTS), on_property("backup.to"), late=UNUSED)
    def backup_health(self, schedule: BackupSchedule) -> BackupHealth:
        """The health of the scheduled backups."""
        from app_framework.backup.health import BackupHealth

        return BackupHealth(schedule)
