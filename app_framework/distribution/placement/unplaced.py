"""Refuses writes to tables that several nodes of a cluster have without a placement, or warns about them.

Each node lists such tables in the consensus store. So every node can warn, also one that has never received a write.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework.cluster.errors import NoQuorumError
from app_framework.cluster.node_store import NodeConsensusStore
from app_framework.cluster.store.records import RETRY_S, change_record, follow_records
from app_framework.errors import ServiceUnavailableError, UserError

if TYPE_CHECKING:
    from app_framework.cluster.node import ClusterNode
    from app_framework.cluster.state.view import ClusterView
    from app_framework.cluster.store.interface import Entry
    from app_framework.database import Database
    from app_framework.distribution.placement.configured_tables import ConfiguredTables

_logger = logging.getLogger(__name__)

PREFIX = "unplaced-tables"


@dataclass(frozen=True, slots=True)
class TableUse:
    """The ways in which the cubes of a node use its tables."""

    exempt: Collection[str] = ()  # those of declared data cubes, and those that are declared local
    beside_parts: Collection[str] = ()  # those in cubes over divided rows, which cannot have whole copies
    is_refused: bool = False  # whether only feeds may write to the others, because some table has a placement
    looked_up: Collection[str] = ()  # those that query cubes over other nodes look up, and write on all of them
    compared: Collection[str] = ()  # those that declared data cubes look up, whose copies each query compares


class UnplacedTables:
    """Finds the tables whose written rows do not survive a node.

    Args:
        node: this node.
        database: its database.
        configured: the origins of its tables.
        use: how its cubes use them.
    """

    def __init__(self, node: ClusterNode, database: Database, configured: ConfiguredTables, use: TableUse) -> None:
        self._use = use
        self._node = node
        self._database = database
        self._followed = configured.followed
        self._fed = configured.fed
        self._store = NodeConsensusStore(node)
        self._tables: list[str] = []
        self._unsourced: set[str] = set()  # those behind cubes that have only written rows
        self._written: set[str] = set()  # those that were written through a cube
        self._logged: set[tuple[str, bool]] = set()
        self._members: Collection[str] = ()
        self._remembered: dict[str, bytes] = {}  # the records that were known at the start, and not received since
        self._seen: object = None
        self._end_listening: Callable[[], None] = lambda: None
        self._due = asyncio.Event()
        self._tasks = BackgroundTasks("unplaced tables")
        self._database.add_cube_write_listener(self._note_write)

    async def open(self, behind_cubes: Collection[str]) -> None:
        """Begin to compare the tables of this node with those of the others."""
        others = {*self._use.exempt, *self._followed}
        others.update(() if self._use.is_refused else self._use.compared)
        self._tables = sorted(
            name for name, table in self._database.tables.items() if not table.placement and name not in others
        )
        self._unsourced = {*self._tables}.intersection(behind_cubes).difference(self._database.file_sources, self._fed)
        self._unsourced.difference_update(self._use.looked_up)
        self._written |= self._unsourced & self._database.written  # in earlier runs, perhaps on a single node
        if self._tables and len(self._node.view().nodes) > 1:
            with suppress(NoQuorumError):  # without a majority, only its disk tells a node what the others have
                self._remembered = {entry.key: entry.value for entry in await self._node.known_entries(PREFIX)}
        self._end_listening = self._node.listen(self._note_view)
        self._node.warning_sources.append(self.list_warnings)
        self._note_view(self._node.view())

    async def close(self) -> None:
        """Stop. The record of this node stays."""
        self._end_listening()
        await self._tasks.stop()
        await self._store.close()

    def list_warnings(self) -> list[str]:
        """Return a sentence for each such table that has written rows."""
        holders, written = self._read_records()
        return [self._describe(name, nodes) for name, nodes in holders.items() if name in written]

    def _read_records(self) -> tuple[Mapping[str, list[str]], set[str]]:
        """Return the tables that other nodes have too, each with all its nodes, and the written ones."""
        values = self._remembered | {entry.key: entry.value for entry in self._store.known(PREFIX)}
        records = map(json.loads, values.values())
        others = [record for record in records if record["node"] in self._members and record["node"] != self._node.name]
        holders = {name: [record["node"] for record in others if name in record["tables"]] for name in self._tables}
        written = self._written.union(*(record["written"] for record in others))
        return {name: sorted([self._node.name, *nodes]) for name, nodes in holders.items() if nodes}, written

    def _describe(self, table: str, nodes: list[str]) -> str:
        names = _join(nodes)
        if self._use.is_refused:
            state = f"its rows are never replicated between {names}, so only a feed can write to it"
        else:
            state = f"each of the nodes {names} has its own rows, and a write reaches only one of them"
        hint = advise_on_table(table, self._use, self._fed, self._database.file_sources)
        return f"Table {table!r} has no placement: {state}. {hint}."

    def _apply_records(self) -> None:
        """Refuse the writes that would reach only one of several copies, and log the warnings."""
        reasons = {}
        for name, nodes in self._read_records()[0].items():
            hint = advise_on_table(name, self._use, self._fed, self._database.file_sources)
            reasons[name] = f"it has no placement, so a write would reach only one of the nodes {_join(nodes)}. {hint}"
        self._database.refuse_unplaced_writes(reasons)
        self._log_warnings()

    def _log_warnings(self) -> None:
        """Warn when a table without a source turns out to be on several nodes, and again when it has written rows."""
        holders, written = self._read_records()
        for name, nodes in holders.items():
            if (name in written or name in self._unsourced) and (name, name in written) not in self._logged:
                self._logged.add((name, name in written))
                _logger.warning("%s", self._describe(name, nodes))

    def _note_write(self, table: str) -> None:
        if table not in self._written and table not in self._use.looked_up:
            self._written.add(table)
            self._due.set()
            self._log_warnings()

    def _note_view(self, view: ClusterView) -> None:
        self._members = {node.id for node in view.nodes}
        if len(self._members) < 2:  # a single node needs no record
            self._database.refuse_unplaced_writes({})
            return
        if not self._tasks:
            self._tasks.start(self._keep_published(), "record")
            if self._tables:
                self._tasks.start(self._follow_records(), "other records")
        if self._seen != (seen := (self._node.cluster_uid, view.epoch)):
            self._seen = seen
            self._apply_records()  # at once, because a restarted node may not reach a majority
            self._due.set()

    async def _keep_published(self) -> None:
        key = f"{PREFIX}.{self._node.name.encode().hex()}"
        while await self._due.wait():
            self._due.clear()
            try:
                await change_record(self._store, key, self._write_record)
            except ServiceUnavailableError, UserError:  # the cluster cannot decide now
                await asyncio.sleep(RETRY_S)
                self._due.set()
            self._apply_records()

    def _write_record(self, stored: Entry | None) -> bytes | None:
        if stored is not None:
            self._written.update(json.loads(stored.value)["written"])
        record = {"node": self._node.name, "tables": self._tables, "written": sorted(self._written & {*self._tables})}
        return json.dumps(record).encode() if self._tables else None

    async def _follow_records(self) -> None:
        async for change in follow_records(self._store, PREFIX):
            self._remembered.pop(change.key, None)
            self._apply_records()


def advise_on_table(table: str, use: TableUse, fed: Collection[str], loaded: Collection[str]) -> str:
    """Return the hint for a table without a placement. The tables that are `loaded` have files as their source."""
    if table in use.beside_parts:
        return "Beside divided rows it cannot have `copies: all`, so keep its rows in a source such as `source.sql`"
    if table in use.looked_up:
        return "Write through the query cube that looks it up, or list it in `distribution.local-tables`"
    if table in fed:
        return "With a feed it cannot have `copies: all`. To accept this, list it in `distribution.local-tables`"
    first = "Replace its `source` by `columns`, and give" if table in loaded else "Give"
    return f"{first} it `copies: all` in `distribution.placement`, or list it in `distribution.local-tables`"


def _join(nodes: list[str]) -> str:
    return f"{', '.join(nodes[:-1])} and {nodes[-1]}"
