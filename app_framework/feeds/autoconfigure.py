"""Creates the feeds. They start before the node accepts requests, and stop before the database closes."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, cast

from app_framework._internal.installation import MESSAGING, install_command
from app_framework._internal.lazy_exports import lazy_exports
from app_framework._internal.private_state import PrivateState
from app_framework.boot import (
    Environment,
    Lifecycle,
    Metrics,
    auto_configuration,
    bean,
    configuration_check,
    on_component,
    on_module,
    on_property,
)
from app_framework.boot.graph.definition import Definitions
from app_framework.database.autoconfigure import LoadedTables, Retentions
from app_framework.database.database import Database
from app_framework.database.errors import ModelError, ModelProblem
from app_framework.database.model.schema import Table
from app_framework.database.properties import DatabaseProperties
from app_framework.feeds.properties import FeedProperties, FeedsProperties
from app_framework.messaging.messengers import Messengers
from app_framework.messaging.properties import MessagingProperties, messenger_type
from app_framework.messaging.subject import matches

if TYPE_CHECKING:
    from app_framework.database.incoming.row_formats import RowFormat
    from app_framework.feeds.directory import DirectoryFeed
    from app_framework.feeds.feed import Feed, FeedState
    from app_framework.feeds.health import FeedsHealth
    from app_framework.feeds.subject import SubjectFeed

lazy_exports(
    globals(),
    {
        "app_framework.feeds.directory": ["DirectoryFeed"],
        "app_framework.feeds.feed": ["Feed", "FeedState"],
        "app_framework.feeds.health": ["FeedsHealth"],
        "app_framework.feeds.subject": ["SubjectFeed"],
        "app_framework.database.incoming.row_formats": ["RowFormat"],
    },
)

_logger = logging.getLogger(__name__)


class Feeds(Lifecycle):
    """All feeds of a node, which start and stop together."""

    phase = 500

    def __init__(self, feeds: Sequence[Feed]) -> None:
        self.feeds = tuple(feeds)

    async def start(self) -> None:
        """Start all feeds. If one fails, stop the others."""
        from app_framework.feeds.directory import DirectoryFeed, recognise_renamed_feeds

        if directory_feeds := [feed for feed in self.feeds if isinstance(feed, DirectoryFeed)]:
            await recognise_renamed_feeds(directory_feeds, are_all=True)
        begun: list[Feed] = []
        try:
            for feed in self.feeds:
                await feed.start()
                begun.append(feed)
        except BaseException:
            await _stop(begun)
            raise

    async def stop(self) -> None:
        """Stop all feeds. Each finishes its current commit, even if another one fails to stop."""
        await _stop(self.feeds)

    def __repr__(self) -> str:
        return f"<Feeds {', '.join(feed.name for feed in self.feeds)}>"


class FeedRetentions(Retentions):
    """Deletes the old files of the feeds with `keep`."""


class PrivateFeeds(PrivateState):
    """The tables that get only those durable events which their own process happens to deliver."""


async def _stop(feeds: Sequence[Feed]) -> None:
    found = await asyncio.gather(*(feed.stop() for feed in feeds), return_exceptions=True)
    for error in found:
        if error is not None:
            raise error


@auto_configuration(
    on_module("duckdb"),
    on_property("feeds"),
    on_component(Database),
    properties=[FeedsProperties],
    after=["database", "messaging"],
)
class FeedsAutoConfiguration:
    """Commits rows from arriving files and messages to tables."""

    @bean
    def feeds(
        self,
        properties: FeedsProperties,
        database: Database,
        messengers: Messengers | None,
        metrics: Metrics | None,
        environment: Environment,
    ) -> Feeds:
        """Create the configured feeds."""
        check_fed_tables(database, messengers, environment)
        _warn_of_events_in_memory(properties.feeds, environment)
        feeds = [_create_feed(name, feed, database, messengers) for name, feed in properties.feeds.items()]
        for feed in feeds:
            if types := _list_event_types(properties.feeds[feed.name], environment):
                _warn_of_missing_columns(cast("SubjectFeed", feed), types)
            if metrics is not None:
                _measure(metrics, feed)
        return Feeds(feeds)

    @bean(on_component(Feeds))
    def feed_retentions(
        self,
        feeds: Feeds,
        properties: FeedsProperties,
        database: Database,
        environment: Environment,
        loaded: LoadedTables,
    ) -> FeedRetentions:
        """Limit the folders with committed files."""
        from app_framework.feeds.directory import DirectoryFeed
        from app_framework.feeds.retention import FileRetention

        confirmed = environment.bind(DatabaseProperties).confirm_date
        retentions = []
        periods = {name: feed.keep for name, feed in properties.feeds.items()}
        for feed in feeds.feeds:
            if isinstance(feed, DirectoryFeed) and (period := periods.get(feed.name)):
                retention = FileRetention(feed.name, feed.folder, period, database, confirmed)
                feed.move_to_done = retention.move_to_done
                retentions.append(retention)
        return FeedRetentions(retentions, loaded)

    @bean(on_component(Feeds))
    def private_feeds(self, properties: FeedsProperties, environment: Environment) -> PrivateFeeds:
        """Name the tables among which several processes would divide their events."""
        feeds = properties.feeds.values()
        local = (feed for feed in feeds if (feed.messenger or messenger_type(environment)) == "in-memory")
        names = [f"table {feed.table!r}" for feed in local if _list_event_types(feed, environment)]
        hint = "Each copy gets only some of the events. Let the table follow a relational table (source.sql) instead"
        return PrivateFeeds(lambda: names, hint)

    @bean(on_component(Feeds))
    def feeds_health(self, feeds: Feeds, retentions: FeedRetentions, private: PrivateFeeds) -> FeedsHealth:
        """Report the state of the feeds."""
        from app_framework.feeds.health import FeedsHealth

        return FeedsHealth(feeds.feeds, retentions.all, private)

    @configuration_check
    def check_feeds(self, environment: Environment, definitions: Definitions) -> None:
        """Find the errors in the configured feeds that can be found without opening a table."""
        from app_framework.feeds.declaration_checks import find_missing_keys, problems_of

        # Without configured tables, the application may provide its own database, whose tables are not known here.
        tables = environment.bind(DatabaseProperties).tables or None
        feeds = environment.bind(FeedsProperties).feeds
        keyless = [name for name, table in (tables or {}).items() if not table.key]
        if definitions.providing(Table) or definitions.providing(Sequence[Table]):  # only a start finds their names
            tables = None
        problems = [*problems_of(feeds, tables), *find_missing_keys(feeds, keyless, _list_forwarded(environment))]
        if problems:
            raise ModelError(problems)


def check_fed_tables(database: Database, messengers: Messengers | None, environment: Environment) -> None:
    """Check the configured feeds against the open tables.

    Raises:
        ModelError: they have errors.
    """
    from app_framework.feeds.declaration_checks import find_missing_keys, problems_of

    properties = environment.bind(FeedsProperties)
    problems = problems_of(properties.feeds, database.tables, messengers)
    tables = environment.bind(DatabaseProperties).tables
    followed = [name for name, table in tables.items() if table.source and table.source.is_mirrored]
    read_only = {
        **dict.fromkeys(followed, "it follows its `source`. Write there"),
        **database.writer.read_only,
    }
    for name, declared in properties.feeds.items():
        if reason := read_only.get(declared.table):
            text = f"a feed cannot change table {declared.table!r}: {reason}."
            problems.append(ModelProblem(("feeds", name, "table"), "READ_ONLY_TABLE", text))
    keyless = [name for name, table in database.tables.items() if not table.key]
    problems += find_missing_keys(properties.feeds, keyless, _list_forwarded(environment))
    if messengers is None:
        problems += _report_missing_messenger(properties.feeds)
    if problems:
        raise ModelError(problems)


def _list_forwarded(environment: Environment) -> list[str]:
    """Return the subjects to which this application forwards durable events."""
    return (
        list(environment.bind(MessagingProperties).subjects.values())
        if environment.contains("messaging.subjects")
        else []
    )


def _list_event_types(feed: FeedProperties, environment: Environment) -> list[str]:
    """Return the types of the durable events that this application forwards to a feed."""
    if not (feed.subject and environment.contains("messaging.subjects")):
        return []
    messaging = environment.bind(MessagingProperties)
    receivers = [name for name, subject in messaging.subjects.items() if matches(feed.subject, subject)]
    return [subject for name in receivers for subject in messaging.forward.get(name, ())]


def _warn_of_missing_columns(feed: SubjectFeed, types: Sequence[str]) -> None:
    from app_framework.messaging.typed.message_type import list_fields

    for subject in types:
        feed.note_left_out(list_fields(subject, are_optional=True) - feed.schema.columns.keys())
        if required := sorted(list_fields(subject, are_optional=False) - feed.schema.columns.keys()):
            _logger.warning(
                "feed %s will refuse %s, because table %r has no column %s. Add it, or give the field a default",
                *(feed.name, subject, feed.table, ", ".join(map(repr, required))),
            )


def _warn_of_events_in_memory(feeds: Mapping[str, FeedProperties], environment: Environment) -> None:
    for name, feed in feeds.items():
        if _list_event_types(feed, environment) and environment.bind(DatabaseProperties).path == ":memory:":
            _logger.warning("feed %s gets durable events, but a restart empties its table. Keep tables in a file", name)


def _report_missing_messenger(feeds: Mapping[str, FeedProperties]) -> list[ModelProblem]:
    text = f"the node has no messenger. {MESSAGING} brings one: {install_command(MESSAGING)}"
    return [
        ModelProblem(("feeds", name, "subject"), "UNKNOWN_MESSENGER", text)
        for name, feed in feeds.items()
        if feed.subject is not None
    ]


def _create_feed(
    name: str, properties: FeedProperties, database: Database, messengers: Messengers | None
) -> DirectoryFeed | SubjectFeed:
    table = database.tables[properties.table]
    timeout_s = properties.commit_timeout.total_seconds()
    if properties.directory is not None:
        from app_framework.feeds.directory import DirectoryFeed, DirectoryRules
        from app_framework.feeds.folder import Folder

        folder = Folder(
            properties.directory,
            properties.pattern,
            order=properties.order,
            needs_suffix=properties.format is None,
            files_max=properties.max_files,
        )
        rules = DirectoryRules(
            properties.format,
            properties.on_error,
            properties.afterwards,
            properties.interval.total_seconds(),
            timeout_s,
            properties.settings(),
        )
        return DirectoryFeed(name, table, folder, database, rules)
    from app_framework.feeds.subject import SubjectFeed, SubjectRules

    assert messengers is not None
    assert properties.subject is not None
    return SubjectFeed(
        name,
        table,
        properties.subject,
        messengers.get(properties.messenger),
        database,
        SubjectRules(
            cast("RowFormat", properties.format or "json"),
            properties.on_error,
            properties.queue_group,
            properties.max_rows,
            properties.max_delay.total_seconds(),
            properties.max_messages,
            properties.max_bytes,
            timeout_s,
        ),
    )


def _measure(metrics: Metrics, feed: Feed) -> None:
    """Add gauges for a feed. They read its counters on demand, so the feed is not slowed down."""
    state: FeedState = feed.state
    gauges: dict[str, tuple[str, Callable[[], float]]] = {
        "feed.commits": ("Versions that a feed has committed.", lambda: state.commits),
        "feed.rows": ("Rows that a feed has committed.", lambda: state.rows),
        "feed.rejected": ("Rows that a feed has rejected.", lambda: state.rejected),
        "feed.refused": ("Files and messages that a feed has refused as a whole.", lambda: state.refused),
        "feed.dropped": ("Messages that a feed has lost.", lambda: state.dropped),
        "feed.waiting": ("Files and messages that wait for their commit.", lambda: state.waiting),
    }
    for name, (description, value) in gauges.items():
        metrics.gauge(name, value, description, labels={"feed": feed.name})
    metrics.only_grow(*(name for name in gauges if name != "feed.waiting"))
    metrics.gauge(
        "feed.lag",
        lambda: state.lag_s,
        "How long the oldest file or message has been waiting.",
        labels={"feed": feed.name},
        unit="seconds",
    )
