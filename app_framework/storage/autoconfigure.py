"""Services and conditions that the auto-configurations of document databases and keyed tables share."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from dataclasses import replace
from typing import Any, ClassVar, Protocol

from app_framework._internal.concurrency.background import BackgroundTasks, begin_again
from app_framework._internal.system.machine import raise_file_limit
from app_framework.boot import ConditionContext, Lifecycle, Outcome, on_condition
from app_framework.boot.config.app_properties import AppProperties
from app_framework.cluster.decision_store import DECISIONS
from app_framework.cluster.errors import NoQuorumError, StorageInUseError
from app_framework.database.autoconfigure import TableFeeds
from app_framework.database.properties import DatabaseProperties
from app_framework.errors import ServiceUnavailableError, UserError
from app_framework.messaging.properties import messenger_type
from app_framework.storage.errors import DatabaseExistsError

_logger = logging.getLogger(__name__)

PHASE = 900
"""Phase before the web server, so that documents are served from the first request on."""
RETRY_S = 1.0
FAILED_S = 5.0
"""The backoff before background work begins again."""
OPEN_FILES = 65_536
"""The number of open files that a node permits itself, if the system does."""


class NodeStorage(Protocol):
    """Document databases or keyed tables of a node."""

    @property
    def records(self) -> Mapping[str, object]:
        """The record of each one in the cluster, by name."""

    async def open(self) -> None:
        """Open those of this node."""

    async def close(self) -> None:
        """Close them."""


class StorageService(Lifecycle):
    """Opens storage with the node, and creates what the configuration names.

    Args:
        storage: the storage.
        declared: creates each declared database or table, by name.
        background: further work, from the start to the end of the node.
        is_alone: whether the node decides alone, so everything declared can be there before the first request.
        may_have_peers: whether the node also starts if another process holds the files, as a worker beside its web
            process does. Each use then fails until that process has stopped.
    """

    phase = PHASE
    noun: ClassVar[str]
    """What the storage has, for messages."""

    def __init__(
        self,
        storage: NodeStorage,
        declared: Mapping[str, Callable[[], Awaitable[object]]],
        background: Sequence[Callable[[], Coroutine[Any, Any, None]]] = (),
        *,
        is_alone: bool = False,
        may_have_peers: bool = False,
    ) -> None:
        self._storage = storage
        self._declared = declared
        self._background = background
        self._is_alone = is_alone
        self._may_have_peers = may_have_peers
        self._refusal = ""
        self._tasks = BackgroundTasks(type(self).__name__)

    @property
    def refusal(self) -> str:
        """The reason why the start could not open the files, until a later use has opened them."""
        return "" if self._storage.records else self._refusal

    def list_names(self) -> list[str]:
        """Return the databases or tables, for people."""
        records = sorted(self._storage.records.items())
        return [f"{self.noun} {name!r}" for name, record in records if not getattr(record, "is_deleted", False)]

    async def start(self) -> None:
        """Open the storage."""
        raise_file_limit(OPEN_FILES)  # each database has about ten
        try:
            await self._storage.open()
        except StorageInUseError as error:
            if not self._may_have_peers:
                raise
            self._refusal = f"this process cannot use any {self.noun}, because {error}"
            _logger.warning("%s", self._refusal)
        if self._declared:
            tried = asyncio.Event()
            self._tasks.start(self._create(tried), "creation")
            if self._is_alone:
                await tried.wait()
        for work in self._background:
            self._tasks.start(begin_again(work, work.__qualname__, FAILED_S), work.__qualname__)

    async def stop(self) -> None:
        """Close it."""
        await self._tasks.stop()
        await self._storage.close()

    async def _create(self, tried: asyncio.Event) -> None:
        """Create everything declared that does not exist. The cluster may need some time until it can decide."""
        reasons: dict[str, str] = {}
        try:
            while missing := [name for name in self._declared if name not in self._storage.records]:
                if not self.refusal:  # it must not take the files from a restarting owner
                    for name in missing:
                        try:
                            await self._declared[name]()
                        except DatabaseExistsError:  # another node was quicker, and its record arrives soon
                            continue
                        except (ServiceUnavailableError, UserError, OSError) as error:
                            reason = error.reason if isinstance(error, NoQuorumError) else str(error)
                            if reason != reasons.get(name):
                                reasons[name] = reason
                                _logger.info("%r will be created later: %s", name, reason)
                tried.set()
                await asyncio.sleep(RETRY_S)
        finally:
            tried.set()


class DocumentTables(TableFeeds):
    """Keeps tables of the analytic database equal to collections of documents and to keyed tables."""

    phase = PHASE + 50


def follows_documents(context: ConditionContext) -> Outcome:
    """Match if a table has a collection of documents or a keyed table as its source."""
    for name in context.environment.bind(DatabaseProperties).tables:
        for kind in ("documents", "table"):
            if context.environment.contains(f"database.tables.{name}.source.{kind}"):
                return Outcome(True, f"table {name} follows {kind}")
    return Outcome(False, "found no table with `source: {documents: …}` or `source: {table: …}`")


def has_logs(context: ConditionContext) -> Outcome:
    """Match if a placed table has no source in the configuration, so that it may need a log in a keyed table."""
    environment = context.environment
    if isinstance(placement := environment.get("distribution.placement"), Mapping):
        tables = environment.bind(DatabaseProperties).tables
        for name in placement:
            if name not in tables or tables[name].source is None:
                return Outcome(True, f"table {name} is placed without a source")
    return Outcome(False, "found no placed table without a source")


def unused(context: ConditionContext) -> Outcome:
    """Match if the node has no documents, entries or backups, and no other node can ask for them."""
    environment = context.environment
    folder = environment.bind(AppProperties).data_dir
    if context.find("app_framework.cluster.node:ClusterNode"):
        return Outcome(False, "found a cluster")
    if messenger_type(environment) != "in-memory":
        return Outcome(False, "found a messenger that reaches other nodes", environment.origin("messaging.type"))
    for section in ("documents", "tables", "backup"):
        if environment.contains(section):
            return Outcome(False, f"found the section {section}", environment.origin(section))
        if (folder / section).exists():
            return Outcome(False, f"found stored data in {folder / section}")
    if (folder / "inventory.json").exists():
        inventory = environment.bind(AppProperties).open_inventory()
        for role in (f"documents/{DECISIONS}", f"tables/{DECISIONS}"):
            if inventory.find(role, folder / role):
                return Outcome(False, f"found {role} in the inventory")
    for needed in (follows_documents(context), has_logs(context)):
        if needed.matched:
            return replace(needed, matched=False)
    return Outcome(True, "found neither data, settings nor a cluster: it begins when it is first used")


UNUSED = on_condition(unused)
