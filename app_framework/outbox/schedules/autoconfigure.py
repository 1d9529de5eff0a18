"""Lets the database of `sql.url` decide which process runs a task with `once_per_cluster`, if there is no cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports
from app_framework._internal.private_state import PrivateState
from app_framework.boot import ApplicationContext, ConditionContext, Outcome, auto_configuration, bean, on_condition
from app_framework.boot.decorators import ScheduledMarker, marked_attributes
from app_framework.boot.tasks.scheduler import Replicas, TaskClaims

if TYPE_CHECKING:
    from app_framework.sql.database import SqlDatabase

lazy_exports(globals(), {"app_framework.sql.database": ["SqlDatabase"]})


def has_shared_tasks(context: ConditionContext) -> Outcome:
    """Match if a task has `once_per_cluster`, and there is a database but no cluster."""
    is_supported = str(context.environment.get("sql.url")).startswith(("sqlite", "postgres"))
    if not (is_supported and context.find("app_framework.sql.database:SqlDatabase")):
        return Outcome(False, "found neither SQLite nor PostgreSQL in sql.url")
    markers = (
        marker
        for definition in context.definitions
        for _, marker in marked_attributes(definition.provided_class, ScheduledMarker)
    )
    found = any(marker.once_per_cluster for marker in markers) and not context.find(TaskClaims)
    return Outcome(found, f"found {'a' if found else 'no'} task with once_per_cluster outside of a cluster")


@auto_configuration(on_condition(has_shared_tasks), order=1_002)
class SchedulesAutoConfiguration:
    """Runs each task with `once_per_cluster` in one of the processes that share the database of `sql.url`."""

    @bean
    async def sql_replicas(
        self, context: ApplicationContext, databases: dict[str, SqlDatabase], private: list[PrivateState]
    ) -> Replicas:
        """The processes of this application, as the database knows them."""
        from app_framework.outbox.schedules.claims import SqlReplicas
        from app_framework.sql.properties import MAIN

        return SqlReplicas(context.application_name, databases[MAIN], private)
