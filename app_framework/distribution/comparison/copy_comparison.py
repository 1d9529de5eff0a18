"""Compares the written tables and the branches of this node with those of the others.

Each node keeps the digests of its rows in the consensus store, and follows the records of the others. So a query sends
no message for its warnings, and a node with an old or empty disk is found out even while the others are down.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Container, Iterable, Iterator, Mapping, Set
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.result_warnings import DIFFERS, LOST, ResultWarning
from app_framework.cluster.store.records import change_record, follow_records
from app_framework.database.errors import NoSuchBranchError
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.comparison.digests import TableDigests, find_own_version
from app_framework.distribution.comparison.origins import BranchOrigins
from app_framework.distribution.comparison.records import BranchRecord, NodeRecord, compare_records, list_lost_tables
from app_framework.distribution.errors import InvalidContributionError
from app_framework.distribution.placement.tables import LOGGED
from app_framework.distribution.protocol.json_documents import read_json, write_json
from app_framework.distribution.protocol.subjects import SubjectNames, token
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError

if TYPE_CHECKING:
    from app_framework.cluster.store.interface import Change, ConsensusStore, Entry
    from app_framework.database import CommitListener, Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.distribution.limits import DistributionLimits

_logger = logging.getLogger(__name__)

READ_S = 600.0
"""The time for reading digests. The first reading of a table or a branch needs all its rows."""
_UNPLACED_HINT = "give it `copies: all` or a source, or list it in `distribution.local-tables`"
_Differences = Mapping[str, str]
"""The tables that differ, each with a node whose copy is in doubt."""


@dataclass(frozen=True, slots=True)
class _Hold:
    """The differences in a branch before the changes that are on their way to all nodes."""

    differences: _Differences
    changes: frozenset[str]
    end: asyncio.TimerHandle  # limits the time for which steady writes can hide a difference


class CopyComparison:
    """Knows which tables and branches differ between nodes. Any thread may ask for warnings.

    Args:
        node: the name of this node.
        database: its database.
        store: has the records of all nodes.
        limits: the bounds.
        tables: the tables that should be the same on all nodes.
        followed: those that follow a source, so that they are compared only in branches.
        unsourced: those that have only written rows.

    Attributes:
        listed: the nodes that placements name.
    """

    def __init__(
        self,
        node: str,
        database: Database,
        store: ConsensusStore,
        limits: DistributionLimits,
        *,
        tables: Set[str],
        followed: Collection[str],
        unsourced: Collection[str],
    ) -> None:
        self.node = node
        self.database = database
        self.store = store
        self.limits = limits
        self.tables = tables
        schemas = [database.tables[name] for name in sorted(tables)]
        self.listed = {name for schema in schemas if schema.parts for name in schema.parts.layout.nodes}
        self.listed |= {name for schema in schemas if (copy := schema.whole_copy) for name in copy.nodes}
        self._stored = [schema.name for schema in schemas if not schema.is_elsewhere]
        self._unlogged = [name for name in self._stored if not database.tables[name].is_logged]
        self._before: Mapping[str, BranchRecord] = {}  # the logged branches in the record of the last run, by id
        self._writable = [schema.name for schema in schemas if not schema.placement and schema.name not in followed]
        self._unsourced = unsourced
        self._written_before = frozenset(database.written)
        self._digests = TableDigests(database)
        self._origins = BranchOrigins(self._digests)
        self._prefix = ""
        self._known: Mapping[str, tuple[int, NodeRecord | None]] = {}  # with their revisions, by key
        self._own: tuple[int, NodeRecord] | None = None  # with the version of master; None until it is compared
        self._holds: Mapping[str, _Hold] = {}
        self._cached: tuple[object, Mapping[str, _Differences]] = None, {}
        self._announced: object = None
        self._publishing = asyncio.Lock()
        self._due = asyncio.Event()
        self._received = asyncio.Event()
        self._tasks = BackgroundTasks("the comparison of copies")

    # -- for results ---------------------------------------------------------------------------------------------------

    @property
    def condition(self) -> str:
        """A text that changes with the warnings; empty if no result has any."""
        return str(found) if (found := self._differences) else ""

    def list_result_warnings(
        self, tables: Container[str], branch: str, *, is_local: bool = True
    ) -> tuple[ResultWarning, ...]:
        """Return the warnings of a result from some tables. Unless `is_local`, it has not read a doubtful branch."""
        state = self.database.branches.get(branch)
        found = self._differences
        if is_local and self._own and self.is_doubtful(branch):
            is_logged_branch = branch in self.database.writer.logged_branches
            if not is_logged_branch or any(table in tables for table in self._list_lost(branch)):
                return ({"node": self.node, "members": {}, "reason": LOST},)
        differences = {**(found.get(MASTER, {}) if state and state.follows else {}), **found.get(branch, {})}
        return tuple(
            {"node": node, "members": {}, "reason": DIFFERS, "table": table}
            for table, node in differences.items()
            if table in tables
        )

    def is_doubtful(self, branch: str) -> bool:
        """Return whether a branch of this node is from an old disk, or has not been checked for that yet."""
        if branch in self.database.writer.logged_branches:
            return bool(self._list_lost(branch))
        if (state := self.database.branches.get(branch)) is None or (own := self._own) is None:
            return state is not None
        known = own[1].branches.get(branch)
        return known is not None and not known.id and known.shows_loss(find_own_version(state))

    def list_known_branches(self) -> Collection[str]:
        """Return the branches that other nodes of a cluster with a log have, and that this node may lack."""
        log = self.database.log
        others = self.read_others().values()
        if log is None and not any({"0": LOGGED} in record.tables.values() for record in others):
            return ()
        is_current = log is not None and log.is_current  # then it has all logged branches that still exist
        names = {name for record in others for name, own in record.branches.items() if not (own.id and is_current)}
        return names - self._holds.keys()

    def is_shared(self, table: str) -> bool:
        """Return whether other nodes should have the same rows of a table."""
        return table in self.tables and not self._is_alone

    def list_unaware(self, branch: str) -> list[str]:
        """Return the nodes whose records lack a logged branch of this node."""
        if (id_ := self.database.writer.logged_branches.get(branch)) is None:
            return []
        records = self.records
        aware = {node for node, record in records.items() if (own := record.branches.get(branch)) and own.id == id_}
        return sorted({self.node, *records} - aware)

    def read_others(self) -> Mapping[str, NodeRecord]:
        """Return the records of the other nodes."""
        return {record.node: record for _, record in self._known.values() if record and record.node != self.node}

    def _list_lost(self, branch: str) -> Collection[str]:
        """Return the tables without a log in which this node lacks rows of a logged branch, or has not checked yet."""
        id_ = self.database.writer.logged_branches.get(branch)
        if (own := self._own) is None:
            return self._unlogged
        if (known := own[1].branches.get(branch)) is None or known.id != id_:
            return self._unlogged if self.database.log and id_ in self.database.log.late_branches else ()
        return list_lost_tables(self.read_others().values(), branch, known) if known.is_rebuilt else ()

    @property
    def records(self) -> Mapping[str, NodeRecord]:
        """The records by node. That of this node may be newer than the stored one."""
        found = self.read_others()
        return {**found, self.node: own[1]} if (own := self._own) else found

    @property
    def _is_alone(self) -> bool:
        return self.listed | self.records.keys() <= {self.node}

    @property
    def is_ready(self) -> bool:
        """Whether this node has compared its rows since its start."""
        return self._own is not None

    def list_incomplete_branches(self) -> dict[str, list[str]]:
        """Return the branches that nodes of a placement lack in whole or in part, each with these nodes."""
        records = self.records
        unlogged = {name for record in records.values() for name, own in record.branches.items() if not own.id}
        nodes = sorted(self.listed & records.keys())
        lacking = {name: [node for node in nodes if not records[node].find_digests(name)] for name in unlogged}
        for name, id_ in self.database.writer.logged_branches.items():
            found = {node: own for node in nodes if (own := records[node].branches.get(name)) and own.id == id_}
            lacking[name] = [node for node, own in found.items() if list_lost_tables(records.values(), name, own)]
        return {name: absent for name, absent in sorted(lacking.items()) if absent and name not in self._holds}

    def list_warnings(self) -> Iterator[str]:
        """Yield sentences for the status of the cluster. They name no branch, because some are closed to readers."""
        if self.is_ready:
            for table in self._differences.get(MASTER, ()):
                if any(record.tables.get(table) == {"0": LOGGED} for record in self.records.values()):
                    yield f"Table {table!r} has `copies: all` on only some nodes: start all with the same placement."
                else:
                    yield f"Table {table!r} differs between nodes, and has no placement: {_UNPLACED_HINT}."
        if nodes := sorted({node for lacking in self.list_incomplete_branches().values() for node in lacking}):
            yield (
                f"Branches are missing or outdated on {', '.join(nodes)}: export their rows, which deleting them drops,"
                " and create them again."
            )

    @property
    def _differences(self) -> Mapping[str, _Differences]:
        """The differences by branch, for master and the branches whose results can have a warning."""
        database = self.database
        holds = self._holds
        cached_for, found = self._cached
        writer = self.database.writer
        branches = dict(database.branches), writer.logged_branches, writer.own_writes
        if cached_for != (state := (database.version, branches, self._known, self._own, holds)):
            names = {
                MASTER,
                *database.branches,
                *(name for record in self.records.values() for name in record.branches),
            }
            compared = {
                name: holds[name].differences if name in holds else self._compare(name) for name in sorted(names)
            }
            found = {
                name: differences for name, differences in compared.items() if differences or self.is_doubtful(name)
            }
            self._cached = state, found
        return found

    def _compare(self, branch: str) -> _Differences:
        found = dict.fromkeys(self._list_unconfirmed(branch), self.node)
        records = [*self.records.values()]
        if id_ := self.database.writer.logged_branches.get(
            branch
        ):  # a node may have a branch of its own with this name
            records = [record for record in records if (own := record.branches.get(branch)) and own.id == id_]
        for table, nodes in compare_records(records, branch):
            found.setdefault(table, self.node if self.node in nodes else nodes[0])
        return found

    def _list_unconfirmed(self, branch: str) -> Iterable[str]:
        """Return the tables with rows on this node that have not been compared with those of another one."""
        own = self._own
        records = self.records
        if self._is_alone:
            return ()
        if branch != MASTER:
            state = self.database.branches.get(branch)
            known = own[1].branches.get(branch) if own else None
            if id_ := self.database.writer.logged_branches.get(branch):
                confirmed = known.version if known and known.id == id_ else 0
                return () if own and confirmed == self.database.writer.own_writes.get(branch, 0) else self._unlogged
            return () if state is None or (known and known.version == find_own_version(state)) else self._stored
        if own is None:
            return sorted({*self._list_written(), *(name for name in self._writable if name in self._unsourced)})
        return [name for name in self._list_written() if len(records) == 1 or self._find_last_change(name) > own[0]]

    def _list_written(self) -> list[str]:
        written = (name for name in self._writable if name in self.database.written)
        return [name for name in written if name in self._written_before or self._find_last_change(name)]

    def _find_last_change(self, table: str) -> int:
        return min(self.database.changes(table).last, self.database.version)

    # -- for writes ----------------------------------------------------------------------------------------------------

    def hold(self, branch: str, change: str) -> None:
        """Keep the warnings of a branch as they are while a change is on its way to all nodes."""
        if held := self._holds.get(branch):
            self._holds = {**self._holds, branch: replace(held, changes=held.changes | {change})}
        else:
            self._renew_hold(branch, frozenset({change}))

    async def release(self, branch: str, change: str, revisions: Mapping[str, int]) -> None:
        """End `hold` when this node has the records that the nodes wrote after the change."""
        await self.wait_for_records(revisions)
        if held := self._holds.get(branch):
            if (others := held.changes - {change}) and self._compare(branch).keys() - held.differences.keys():
                self._holds = {**self._holds, branch: replace(held, changes=others)}
            else:
                self._renew_hold(branch, others)

    async def wait_for_records(self, revisions: Mapping[str, int]) -> None:
        """Wait briefly until this node has at least some revision of the record of each node."""
        with suppress(TimeoutError):
            async with asyncio.timeout(self.limits.suspect_s):
                while any(
                    self._known.get(self._name_key(node), (0,))[0] < revision for node, revision in revisions.items()
                ):
                    await self._received.wait()

    def _renew_hold(self, branch: str, changes: frozenset[str] = frozenset()) -> None:
        holds = dict(self._holds)
        if held := holds.pop(branch, None):
            held.end.cancel()
        if changes:
            end = asyncio.get_running_loop().call_later(self.limits.announcement_s, self._renew_hold, branch)
            holds[branch] = _Hold(self._compare(branch), changes, end)
        self._holds = holds
        self._announce()

    # -- records -------------------------------------------------------------------------------------------------------

    def open(self, subjects: SubjectNames) -> None:
        """Begin to follow the commits of this node, and the records of a cluster."""
        self._prefix = f"{subjects.keys}.rows"
        self._tasks.start(self._follow_records(), "records")
        self._tasks.start(self._follow_commits(self.database.listen()), "commits")
        self._tasks.start(self._keep_published(), "digests")

    async def close(self) -> None:
        """Stop. The record of this node stays."""
        await self._tasks.stop()
        for held in self._holds.values():
            held.end.cancel()
        self._known = {}
        self._own = None
        self._origins = BranchOrigins(self._digests)
        self._holds = {}

    async def forget(self, staying: Collection[str]) -> None:
        """Delete the records of the nodes that have left the cluster. One that is back writes its record again."""
        for node in sorted(self.records.keys() - {self.node, *staying}):
            await change_record(self.store, self._name_key(node), lambda _: None)

    async def publish(self) -> int:
        """Bring the record of this node up to date, and return its revision."""
        async with self._publishing:
            key = self._name_key(self.node)
            if self._own is None:
                await self.store.barrier()  # an old disk also has an old copy of the store
                for stored_entry in await self.store.entries(self._prefix):
                    self._take(stored_entry)
            own = self._own
            if own is None or self._has_changed(*own):
                stored = self._known.get(key, (0, None))[1]
                own = await self.database.submit_job(lambda cursor: self._read(cursor, stored), READ_S).wait()
            version, record = own
            if self.database.log is not None:
                record = await self._origins.check(self.database.log, record, self._before)
            if self._origins.has_failed:
                self._due.set()
            if self._own != (version, record):
                self._own = version, record
                self._announce()
            if self._known.get(key, (0, None))[1] != record:
                entry = await change_record(self.store, key, lambda _: write_json(record))
                assert entry is not None
                self._take(entry)
            return self._known[key][0]

    def _has_changed(self, version: int, record: NodeRecord) -> bool:
        is_same = self._list_branch_states() == {name: (own.id, own.version) for name, own in record.branches.items()}
        return not is_same or any(self._find_last_change(name) > version for name in self._writable)

    def _list_branch_states(self) -> dict[str, tuple[str, int]]:
        """Return the id and the version that the record of each branch must have."""
        writer = self.database.writer
        logged = writer.logged_branches
        return {
            name: (logged[name], writer.own_writes.get(name, 0)) if name in logged else ("", find_own_version(branch))
            for name, branch in self.database.branches.items()
        }

    def _read_logged(self, cursor: Cursor, name: str, id_: str, known: BranchRecord | None) -> BranchRecord:
        read = replace(self._digests.read_branch(cursor, name, self._unlogged), id=id_)
        if known is not None and known.id == id_:
            return replace(read, is_rebuilt=known.is_rebuilt, shrunk=known.shrunk, foreign=known.foreign)
        if (before := self._before.get(id_)) is None:
            is_late = self.database.log is not None and id_ in self.database.log.late_branches
            return replace(read, is_rebuilt=is_late or self._own is None)
        shrunk = {
            *before.shrunk,
            *(table for table in before.written if before.digests.get(table) != read.digests.get(table)),
        }
        return replace(read, is_rebuilt=before.is_rebuilt or before.digests != read.digests, shrunk=(*sorted(shrunk),))

    def _read(self, cursor: Cursor, stored: NodeRecord | None) -> tuple[int, NodeRecord]:
        version, tables = self._digests.read_master(cursor, self._writable)
        known = self._own[1].branches if self._own else {}
        before = stored.branches if stored else {}
        if self._own is None:
            self._before = {record.id: record for record in before.values() if record.id}
        branches = {}
        for name, (id_, own_version) in self._list_branch_states().items():
            if name in known and (known[name].id, known[name].version) == (id_, own_version):
                branches[name] = known[name]
                continue
            with suppress(NoSuchBranchError):
                if id_:
                    branches[name] = replace(self._read_logged(cursor, name, id_, known.get(name)), version=own_version)
                    continue
                read = self._digests.read_branch(cursor, name, self._stored)
                is_lost = self._own is None and name in before and before[name].shows_loss(read.version)
                branches[name] = replace(read, is_lost=is_lost)
        # Nodes that do not follow the log yet add warnings, and send their writes here, where they are refused.
        logged = {name: {"0": LOGGED} for name in self._stored if self.database.tables[name].is_logged}
        return version, NodeRecord(self.node, {**tables, **logged}, (*self._list_written(), *logged), branches)

    async def _keep_published(self) -> None:
        logged = ""
        while True:
            self._due.clear()
            try:
                await self.publish()
            except (UserError, FrameworkError) as error:
                if str(error) != logged and not isinstance(error, ServiceUnavailableError):
                    _logger.warning("the rows of this node cannot be compared with those of others: %s", error)
                logged = str(error)
                self._due.set()
            await asyncio.sleep(self.limits.heartbeat_s)  # steady commits must not flood the consensus store
            await self._due.wait()

    async def _follow_commits(self, listener: CommitListener) -> None:
        with listener:
            while await listener.wait():
                if self._own is None or self._has_changed(*self._own):
                    self._due.set()
                    self._announce()

    async def _follow_records(self) -> None:
        async for change in follow_records(self.store, self._prefix):
            self._take(change)
            if change.value is None or self._origins.is_waiting:
                self._due.set()

    def _take(self, change: Change | Entry) -> None:
        if change.revision <= self._known.get(change.key, (0,))[0]:
            return
        try:
            record = read_json(NodeRecord, change.value, "the record of a node's rows") if change.value else None
        except InvalidContributionError as error:
            _logger.warning("%s", error)
            record = None
        self._known = {**self._known, change.key: (change.revision, record)}
        self._received.set()
        self._received = asyncio.Event()
        self._announce()

    def _announce(self) -> None:
        """Notify continuous queries and data cubes if warnings have changed."""
        if self._announced != (state := (self._differences, self.is_ready)):
            self._announced = state
            self.database.sources.announce(is_for_all=True)

    def _name_key(self, node: str) -> str:
        return f"{self._prefix}.{token(node)}"
