"""Stores and delivers durable events, in applications that have a durable listener or forward events."""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports
from app_framework.boot import (
    ApplicationContext,
    ConditionContext,
    Lazy,
    Metrics,
    Outcome,
    auto_configuration,
    bean,
    on_component,
    on_condition,
)
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.properties import MessagingProperties
from app_framework.messaging.typed.autoconfigure import list_marks
from app_framework.messaging.typed.declarations import read_declarations
from app_framework.messaging.typed.messages import Messages

if TYPE_CHECKING:
    from app_framework.outbox.health import MessagesEndpoint, MessagesHealth
    from app_framework.outbox.publisher import Outbox
    from app_framework.outbox.service import DurableEvents
    from app_framework.sql.database import SqlDatabase
    from app_framework.sql.transactions import RequestTransaction

if not TYPE_CHECKING:
    __getattr__, __dir__ = lazy_exports(globals())


def has_durable_events(context: ConditionContext) -> Outcome:
    """Match if the application has durable events, and a database for them."""
    environment = context.environment
    if not (environment.get("messaging.forward") or any(each.durable for each in list_marks(context.definitions))):
        return Outcome(False, "found no durable listener, and no messaging.forward")
    is_supported = str(environment.get("sql.url")).startswith(("sqlite", "postgres"))
    if not (is_supported and context.find("app_framework.sql.database:SqlDatabase")):
        return Outcome(False, "found neither SQLite nor PostgreSQL in sql.url", remedy="set sql.url")
    return Outcome(True, "found durable events and sql.url", environment.origin("sql.url"))


@auto_configuration(on_component(Messages), on_condition(has_durable_events), order=1_001)
class OutboxAutoConfiguration:
    """Keeps durable events in the database of `sql.url` until they are delivered."""

    @bean
    async def event_outbox(
        self,
        context: ApplicationContext,
        properties: MessagingProperties,
        databases: dict[str, SqlDatabase],
        request: Lazy[RequestTransaction],  # so that a request which can publish has a transaction
    ) -> Outbox:
        """The stored events, whose tables are created or upgraded now."""
        from app_framework.outbox.publisher import Outbox
        from app_framework.outbox.sessions import Sessions
        from app_framework.outbox.tables import prepare_tables
        from app_framework.sql.properties import MAIN

        declarations = read_declarations(context.definitions.values())
        await prepare_tables(databases[MAIN])
        return Outbox(context.application_name, Sessions(databases[MAIN]), declarations, properties)

    @bean(node_only=True)
    def durable_events(
        self,
        outbox: Outbox,
        context: ApplicationContext,
        messenger: Messenger,
        properties: MessagingProperties,
        metrics: Metrics | None,
    ) -> DurableEvents:
        """The delivery of stored events."""
        from app_framework.outbox.health import add_metrics
        from app_framework.outbox.service import DurableEvents

        events = DurableEvents(outbox, context, messenger, properties)
        if metrics is not None:
            add_metrics(metrics, events)
        return events

    @bean
    def messages_health(self, outbox: Outbox) -> MessagesHealth:
        """Report the backlog and the age of the oldest event."""
        from app_framework.outbox.health import MessagesHealth

        return MessagesHealth(outbox)

    @bean
    def messages_endpoint(self, outbox: Outbox) -> MessagesEndpoint:
        """The actuator endpoint ``messages``."""
        from app_framework.outbox.health import MessagesEndpoint

        return MessagesEndpoint(outbox)
