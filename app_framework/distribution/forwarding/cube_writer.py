"""Forwards a write to the nodes with its rows.

A data cube reads facts and computes their members, from which their nodes follow. If there are several, each first
tries its part, so that invalid rows, missing rights and dead nodes refuse the whole write. Then all commit at once.

The other nodes are asked whether they have one of the keys. For those that are away, the write is recorded as missed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from operator import itemgetter
from typing import TYPE_CHECKING

from app_framework._internal.tabular.datatype import DataType
from app_framework.client.cube_writes import CubeCommit as CubeCommit
from app_framework.database.errors import InvalidRowsError, ReadOnlyTableError, UnknownTableError
from app_framework.database.incoming.row_formats import UnreadableBodyError
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.checks.row_search import KeySearch, find_rows
from app_framework.distribution.discovery.view import View, check_discovered
from app_framework.distribution.discovery.write_record import MissedWrites
from app_framework.distribution.errors import NoOwnerError, PartlyWrittenError, WriteRefusedError, WriteUnavailableError
from app_framework.distribution.forwarding.targets import Target, list_targets, place_facts
from app_framework.distribution.protocol.contribution import DataCubeId
from app_framework.distribution.protocol.data_cube_client import DataCubeClient, DataCubeFailedError
from app_framework.distribution.protocol.data_cube_requests import REPLIES
from app_framework.distribution.protocol.remote_refusals import is_refusal
from app_framework.distribution.protocol.table_write import (
    MATCHED,
    WRITE,
    TableWrite,
    WriteReply,
    read_message,
    write_message,
)
from app_framework.distribution.querying.scatter_gather import all_of
from app_framework.errors import UserError, near_matches
from app_framework.messaging.errors import MessengerError, NoRespondersError, RemoteError
from app_framework.olap.errors import QueryError
from app_framework.olap.execution.arrow import write_ipc
from app_framework.olap.long_queries import run_off_loop
from app_framework.olap.partial.query import PartialAnswer, Table
from app_framework.olap.partial.tree_shapes import read_members

if TYPE_CHECKING:
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.distribution.placement.routing import Placement

STEP_S = 60.0
"""The time in which a node that sends heartbeats must carry out a step."""
LONG_ROWS = 20_000


@dataclass(frozen=True, slots=True)
class _Part:
    """The write for one node."""

    target: Target
    write: TableWrite
    positions: Sequence[int] = ()  # those of its rows among all, if they are divided


@dataclass(slots=True)
class _Plan:
    """The nodes that get a write, and the others that it may concern."""

    parts: list[_Part]
    searches: list[KeySearch] = field(default_factory=list)
    absent: set[DataCubeId] = field(default_factory=set)


@dataclass(frozen=True, slots=True)
class CubeWriter:
    """Forwards the writes to one query cube."""

    registry: DataCubeRegistry

    async def write(self, write: TableWrite, node: str | None) -> CubeCommit:
        """Carry out a write. `QueryCube.insert` describes `node` and the errors."""
        if self.registry.is_restricted:
            raise WriteRefusedError(
                "Cube rules show you only a part of this cube, so you cannot change it.", "FORBIDDEN"
            )
        view = self.registry.view.newest
        if placement := view.topology.gate.placement:
            _check_placed(view, placement, write, node)
        targets = self._find_targets(view, write.table, node)
        if write.format is None:
            parts = [
                _Part(target, write) for target in _pick_by_node(targets).values() if node in (None, target.id.node)
            ]
            absent = self._list_absent(view, view.topology.gate.applications)
            plan = _Plan(parts, absent=absent if node is None else set())
        else:
            plan = await self._divide_rows(view, write, targets, node)
        parts = plan.parts
        for part in parts:
            self._check_reachable(part.target)
        if len(parts) > 1 or (plan.absent and write.format is None):  # an invalid delete must not be recorded
            tried = await all_of(self._send(replace(part, write=replace(part.write, step="try"))) for part in parts)
            # The copies of a placement are compared, so a write that fails in part is marked.
            if write.format and not placement and not all(reply.has_key for reply in tried):
                raise WriteRefusedError(
                    f"These rows belong on nodes {', '.join(part.target.id.node for part in parts)}, and table"
                    f" {write.table!r} has no key, so a write that fails in part could not be repeated. Give the table"
                    " a `key`, or send the rows of each node separately."
                )
        for search, number in await self._search_keys(plan):
            if number is not None:
                raise search.refuse(number)
            plan.absent.add(search.cube.id)
        if write.format is None and write.branch == MASTER and node is None:
            await self._retain_warnings(write, parts)
        # A caller that leaves must not stop some of the commits.
        results = await asyncio.shield(self._commit(write, plan))
        copies = 1
        if placement:
            copies = placement.edition.layout.copies if parts[0].target.role == "facts" else len(parts)
        commit = _sum_up(write, parts, results, copies)
        await self.registry.wait_until(
            lambda: all(
                self.registry.knows_version(name, write.branch, version) for name, version in commit.versions.items()
            ),
            self.registry.context.limits.announcement_s,
        )
        return commit

    async def _retain_warnings(self, delete: TableWrite, parts: Sequence[_Part]) -> None:
        """Keep the warnings for missed inserts if a delete removes rows that could show that a key has moved."""
        view = self.registry.view.newest
        for target in (part.target for part in parts if part.target.role == "facts"):
            missing = (record for record in view.lacking.values() if str(target.id) in record.missed.receivers)
            ids = {DataCubeId(record.node, record.cube) for record in missing} - {target.id}
            application = view.topology.applications.get(target.application)
            if ids and target.cube and application and application.levels:
                rows = None
                search = replace(delete, levels=(*application.levels,))
                with suppress(DataCubeFailedError, MessengerError, RemoteError):
                    rows = await find_rows(self.registry, target.cube, search)
                if rows != 0:
                    await self.registry.writes.note_missed(ids, MissedWrites(needs_decision=True))

    async def _commit(self, write: TableWrite, plan: _Plan) -> list[WriteReply | BaseException]:
        """Send all commits, and record who has them and who may lack them."""
        registry = self.registry
        sending = map(self._send, plan.parts)
        if write.branch != MASTER or registry.view.topology.gate.placement:
            return await asyncio.gather(*sending, return_exceptions=True)
        missed = MissedWrites(tuple(str(part.target.id) for part in plan.parts if part.target.role == "facts"))
        if write.format is None:
            missed = MissedWrites(deletes=((write.table, write.body.decode()),))
        await registry.writes.note_missed(plan.absent, missed)  # first, because this node may die
        results = await asyncio.gather(*sending, return_exceptions=True)
        for part, result in zip(plan.parts, results, strict=True):
            announced = registry.announced.get(str(part.target.id))
            if not isinstance(result, WriteReply):
                if self._has_replicas and any(isinstance(outcome, WriteReply) for outcome in results):
                    plan.absent.add(part.target.id)
            elif result.rows and announced and announced.stored:  # it may die before it announces the commit
                registry.writes.note_stored(part.target.id, replace(announced.stored, written=result.version))
        # Another write may have put one of the keys elsewhere at the same time.
        plan.absent.update(search.cube.id for search, _ in await self._search_keys(plan))
        await registry.writes.note_missed(plan.absent, missed)
        return results

    async def _search_keys(self, plan: _Plan) -> list[tuple[KeySearch, int | None]]:
        """Return the searches that have found a key or got no response; see `KeySearch.find_first`."""
        searches = [search for search in plan.searches if search.cube.id not in plan.absent]
        found = await all_of(search.find_first(self.registry) for search in searches)
        return [(search, number) for search, number in zip(searches, found, strict=True) if number != 0]

    def _list_absent(self, view: View, applications: Collection[str]) -> set[DataCubeId]:
        """Return the data cubes whose contribution is not known, such as stopped ones."""
        known = view.published.keys() | view.refused.keys()
        return {id_ for id_ in self.registry.list_data_cubes(applications) if str(id_) not in known}

    @property
    def _has_replicas(self) -> bool:
        gate = self.registry.view.topology.gate
        return gate.data_overlap and gate.placement is None

    def _find_targets(self, view: View, table: str, node: str | None) -> list[Target]:
        by_table = list_targets(view, self.registry.list_peers())
        if table not in by_table:
            check_discovered(view.undiscovered)
            raise UnknownTableError(table, near_matches(table, by_table))
        nodes = _pick_by_node(by_table[table])
        if node is not None and node not in nodes:
            raise WriteRefusedError(f"Table {table!r} is not on a node {node!r}, but on {', '.join(nodes)}.")
        return by_table[table]

    async def _divide_rows(self, view: View, write: TableWrite, targets: Sequence[Target], node: str | None) -> _Plan:
        by_node = _pick_by_node(targets)
        if any(target.role == "local" for target in by_node.values()):
            if node is None:
                raise NoOwnerError(f"new rows of the local table {write.table!r}")
            return _Plan([_Part(by_node[node], write)])
        divided = [target for target in targets if target.role == "facts" and view.table(target.application).levels]
        if view.topology.gate.placement is not None:  # each node picks the rows of its parts
            divided = []
        if node is not None and not divided and len(by_node) > 1:
            raise WriteRefusedError(f"Every node with table {write.table!r} gets its rows. Leave out `node`.")
        parts = [
            _Part(target, write) for name, target in by_node.items() if all(name != one.id.node for one in divided)
        ]
        plan = _Plan(parts)
        placed = dict[str, set[int]]()
        for application in sorted({target.application for target in divided}):
            own = [target for target in divided if target.application == application]
            rows, key, found = await self._place(view, write, own, node)
            plan.searches += _list_searches(write, own, rows.select([*key]), found) if key else []
            plan.absent |= self._list_absent(view, [application]) if key or self._has_replicas else set()
            for name, positions in found.items():
                placed.setdefault(name, set()).update(positions)
        for name, positions in ((name, sorted(row_numbers)) for name, row_numbers in sorted(placed.items())):
            if name not in by_node:
                raise WriteRefusedError(f"Node {name!r} holds these members, but has no table {write.table!r}.")
            is_all = len(positions) == len(rows)
            own_write = write if is_all else replace(write, format="arrow", body=_write_rows(rows.take(positions)))
            parts.append(_Part(by_node[name], own_write, positions))
        return plan

    async def _place(
        self, view: View, write: TableWrite, targets: Sequence[Target], node: str | None
    ) -> tuple[Table, tuple[str, ...], Mapping[str, list[int]]]:
        """Return facts, their `movable_key`, and their positions by node.

        One data cube usually suffices. Another one may have wider types, or the joined rows with their members.
        """
        application = view.topology.applications[targets[0].application]
        kinds = {name: DataType.parse(application.published_model.levels[name].type) for name in application.levels}
        errors: list[Exception] = []
        tables: list[Table] = []
        for target in sorted(targets, key=lambda target: target.id.node != self.registry.context.node):
            branch = write.branch if target.cube and write.branch in target.cube.branches else MASTER
            try:
                self._check_reachable(target)
                reply = await self._send(_Part(target, replace(write, step="place", levels=(*kinds,), branch=branch)))
            except (UserError, WriteUnavailableError) as error:
                errors.append(error)
                continue
            rows, members = PartialAnswer.read([reply.body]).tables
            tables.append(members)
            if not any(chunk.false_count for chunk in members[MATCHED].chunks):
                errors.clear()
                break
        if not tables:
            raise next((failure for failure in errors if isinstance(failure, UserError)), errors[0])

        def place() -> Mapping[str, list[int]]:
            opinions = [
                zip(
                    table[MATCHED].to_pylist(),
                    *(read_members(table[n], kind) for n, kind in kinds.items()),
                    strict=True,
                )
                for table in tables
            ]
            best = [max(row_opinions, key=itemgetter(0)) for row_opinions in zip(*opinions, strict=True)]
            if errors and not all(opinion[0] for opinion in best):  # that node may know the member
                raise errors[0]
            found = (opinion[1:] for opinion in best)
            return place_facts(view, application.name, write.branch, found, node, has_key=reply.has_key)

        return rows, reply.movable_key, await run_off_loop(place, if_long=len(rows) > LONG_ROWS)

    def _check_reachable(self, target: Target) -> None:
        id_ = str(target.id)
        if target.application and (target.cube is None or not self.registry.is_heard(id_)):
            raise WriteUnavailableError(target.id.node, "it sends no heartbeat", has_replicas=self._has_replicas)

    async def _send(self, part: _Part) -> WriteReply:
        return await _send_part(self.registry.client, part, has_replicas=self._has_replicas)


async def write_copies(client: DataCubeClient, write: TableWrite, nodes: Sequence[DataCubeId]) -> CubeCommit:
    """Try and commit a write on nodes that each have the whole table."""
    parts = [_Part(Target(node, "joined"), write) for node in nodes]
    await all_of(_send_part(client, replace(part, write=replace(write, step="try"))) for part in parts)
    sent = asyncio.gather(*(_send_part(client, part) for part in parts), return_exceptions=True)
    return _sum_up(write, parts, await asyncio.shield(sent), copies=len(parts))


def refuse_node(table: str) -> WriteRefusedError:
    """Return the refusal of a write for one node, in an application with placement."""
    return WriteRefusedError(f"Every node with table {table!r} gets its changes. Leave out `node`.")


async def _send_part(client: DataCubeClient, part: _Part, *, has_replicas: bool = False) -> WriteReply:
    """Return the reply of a node.

    Raises:
        UserError: the node has refused the write.
        WriteUnavailableError: it has not responded.
    """
    node = part.target.id.node
    try:
        message = await REPLIES.pack(client.context.messenger, write_message(part.write))
        reply = read_message(WriteReply, await client.send(part.target.id, WRITE, message, STEP_S))
    except RemoteError as error:
        if error.code in ("INTERNAL", "TIMEOUT"):
            raise WriteUnavailableError(node, error.detail, may_have_arrived=True) from error
        if is_refusal(error, UnreadableBodyError):
            raise UnreadableBodyError(error.detail, error.code) from error
        raise WriteRefusedError(f"Node {node!r}: {error.detail}", error.code) from error
    except (MessengerError, DataCubeFailedError) as error:
        may_have_arrived = not isinstance(error, NoRespondersError)
        raise WriteUnavailableError(node, "it does not respond", may_have_arrived, has_replicas) from error
    if reply.invalid_filters:
        raise QueryError.of(reply.invalid_filters)
    if problems := reply.invalid_rows:
        if part.positions and part.write.format == "arrow":
            problems = tuple(
                replace(problem, row=problem.row and part.positions[problem.row - 1] + 1) for problem in problems
            )
        raise InvalidRowsError(part.write.table, problems)
    return reply


def _check_placed(view: View, placement: Placement, write: TableWrite, node: str | None) -> None:
    """Refuse a write that belongs into a source, or that some nodes of a placed table would miss."""
    if write.branch == MASTER and write.table in placement.read_only:
        raise ReadOnlyTableError(write.table, placement.read_only[write.table])
    if node is not None:
        raise refuse_node(write.table)
    for name in placement.edition.layout.nodes:
        if placement.name_copy(name) not in view.published:
            raise WriteUnavailableError(name, "it has not offered its parts yet")
    if write.branch in view.topology.branches:
        for cube in view.topology.contributions.values():
            if write.branch not in cube.branches:
                raise WriteRefusedError(
                    f"Node {cube.id.node!r} lacks branch {write.branch!r} or some of its changes, as after an old or"
                    " empty disk. Export the rows of the branch with a drillthrough, delete it, and create it again.",
                    "CONFLICT",
                )


def _list_searches(
    write: TableWrite, targets: Sequence[Target], keys: Table, placed: Mapping[str, Sequence[int]]
) -> list[KeySearch]:
    """Return a search on each data cube for the keys that it does not get."""
    return [
        KeySearch(target.cube, write, keys.take(others))
        for target in targets
        if target.cube is not None
        if (others := sorted({*range(len(keys))}.difference(placed.get(target.id.node, ()))))
    ]


def _write_rows(rows: Table) -> bytes:
    """Return rows without their empty columns. The node that read them may have a column that others get later."""
    filled = [name for name in rows.column_names if rows[name].null_count < len(rows)]
    return write_ipc(rows.select(filled) if filled else rows)


def _pick_by_node(targets: Sequence[Target]) -> dict[str, Target]:
    """Return one cube of each node, because they share its tables."""
    found: dict[str, Target] = {}
    for target in sorted(targets, key=lambda target: (target.id.node, ("facts", "local", "joined").index(target.role))):
        found.setdefault(target.id.node, target)
    return found


def _sum_up(
    write: TableWrite, parts: Sequence[_Part], results: Sequence[WriteReply | BaseException], copies: int
) -> CubeCommit:
    """Return the result of all commits, or raise the error that says where the change is.

    Each deleted row counts once, although it was on a number of nodes: `copies`.
    """
    by_node = {part.target.id.node: result for part, result in zip(parts, results, strict=True)}
    replies = {node: result for node, result in by_node.items() if isinstance(result, WriteReply)}
    errors = {node: result for node, result in by_node.items() if isinstance(result, BaseException)}
    versions = {node: reply.version for node, reply in sorted(replies.items())}
    if errors:
        unknown = [
            node
            for node, error in errors.items()
            if getattr(error, "may_have_arrived", not isinstance(error, UserError))
        ]
        if not replies and not unknown:
            raise next(iter(errors.values()))
        reasons = " ".join(str(error) for error in errors.values() if isinstance(error, UserError))
        raise PartlyWrittenError(versions, sorted(errors.keys() - unknown), sorted(unknown), reasons)
    counts = [reply.rows for reply in replies.values()]
    placed = {position for part in parts for position in part.positions}
    return CubeCommit(write.table, max([len(placed) if write.format else sum(counts) // copies, *counts]), versions)
