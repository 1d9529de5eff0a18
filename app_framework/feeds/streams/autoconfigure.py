"""Creates the readers of the tables whose source is a stream."""

from __future__ import annotations

from functools import partial
from importlib.util import find_spec
from operator import attrgetter
from typing import TYPE_CHECKING

from app_framework._internal.installation import install_command
from app_framework._internal.lazy_exports import lazy_exports
from app_framework.boot import (
    ConditionContext,
    Environment,
    Metrics,
    Outcome,
    auto_configuration,
    bean,
    configuration_check,
    on_component,
    on_condition,
    on_module,
)
from app_framework.database.database import Database
from app_framework.database.errors import ModelError, ModelProblem
from app_framework.database.properties import DatabaseProperties, TableProperties
from app_framework.errors import near_matches

if TYPE_CHECKING:
    from app_framework.feeds.streams.health import StreamsHealth
    from app_framework.feeds.streams.tables import StreamTables
    from app_framework.messaging.jetstream.streams import Streams
    from app_framework.messaging.messengers import Messengers

lazy_exports(
    globals(),
    {
        "app_framework.feeds.streams.health": ["StreamsHealth"],
        "app_framework.feeds.streams.tables": ["StreamTables"],
        "app_framework.messaging.jetstream.streams": ["Streams"],
        "app_framework.messaging.messengers": ["Messengers"],
    },
)


def follows_streams(context: ConditionContext) -> Outcome:
    """Match if the source of a table is a stream."""
    is_found = bool(_list_tables(context.environment))
    return Outcome(is_found, f"found {'a' if is_found else 'no'} table with `source: {{stream: …}}`")


@auto_configuration(
    on_module("duckdb"),
    on_component(Database),
    on_condition(follows_streams),
    includes=["app_framework.feeds.http.autoconfigure:StreamsHttpAutoConfiguration"],
    after=["database", "messaging"],
)
class StreamTablesAutoConfiguration:
    """Keeps tables equal to JetStream streams."""

    @bean
    def stream_tables(
        self,
        database: Database,
        messengers: Messengers | None,
        streams: Streams | None,  # it creates the declared streams first
        metrics: Metrics | None,
        environment: Environment,
    ) -> StreamTables:
        """The readers of the streams."""
        from app_framework.feeds.streams.tables import StreamTables

        declared = {name: table for name, table in _list_tables(environment).items() if name in database.tables}
        if messengers is None or (find_spec("nats") is None and environment.contains("nats")):
            text = f"a stream needs NATS. Install it: {install_command('app-framework-starter-nats')}."
            raise ModelError([ModelProblem(_locate(name), "UNKNOWN_STREAM", text) for name in declared])
        _check_streams(environment)
        tables = StreamTables(declared, messengers.for_streams, database)
        if metrics is not None:
            for feed in tables.feeds:
                read = partial(attrgetter("lag"), feed)
                metrics.gauge(
                    "database.source.lag", read, "Messages that wait in a stream.", labels={"table": feed.table}
                )
        return tables

    @bean
    def streams_health(self, tables: StreamTables) -> StreamsHealth:
        """Report the position of each table."""
        from app_framework.feeds.streams.health import StreamsHealth

        return StreamsHealth(tables.feeds)

    @configuration_check
    def check_streams(self, environment: Environment) -> None:
        """Find the tables whose stream or subject cannot exist."""
        _check_streams(environment)


def _check_streams(environment: Environment) -> None:
    from app_framework.messaging.properties import NatsProperties
    from app_framework.messaging.subject import overlap

    nats = environment.bind(NatsProperties)
    is_simulated = environment.get("messaging.type") not in (None, "nats", "netty")
    problems = []
    for name, table in _list_tables(environment).items():
        assert table.source is not None
        stream = table.source.stream
        subject = table.source.subject or ">"
        if declared := nats.streams.get(stream):
            if not any(overlap(subject, pattern) for pattern in declared.subjects):
                text = f"stream {stream} has only the subjects {', '.join(declared.subjects)}."
                problems.append(ModelProblem(_locate(name, "subject"), "INVALID_SUBJECT", text))
        elif nats.runs_own_server and not is_simulated:
            text = (
                f"there is no stream {stream}. Name the servers that have it in `nats.servers`, or let the node"
                f" create it: `nats.streams.{stream}.subjects`."
            )
            problems.append(ModelProblem(_locate(name), "UNKNOWN_STREAM", text, near_matches(stream, nats.streams)))
    if problems:
        raise ModelError(problems)


def _list_tables(environment: Environment) -> dict[str, TableProperties]:
    tables = environment.bind(DatabaseProperties).tables
    return {name: table for name, table in tables.items() if table.source and table.source.stream}


def _locate(table: str, setting: str = "stream") -> tuple[str, ...]:
    return "database", "tables", table, "source", setting
