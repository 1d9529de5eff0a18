"""Finds the warnings of a result: rows that are not counted, tables that differ, and data that is behind."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import TYPE_CHECKING

from app_framework._internal.result_warnings import DIFFERS, LeftOut, ResultWarning, list_table_warnings, merge_warnings
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.checks.digests import LOOKED_UP
from app_framework.distribution.checks.joined_tables import TableComparison, TableCopy
from app_framework.distribution.checks.uncounted_rows import UncountedRows
from app_framework.distribution.discovery.view import View, missing_of
from app_framework.distribution.errors import TablesDifferError
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError
from app_framework.distribution.querying.routing import select_members
from app_framework.olap.partial.query import AnyRestriction, PartialCuboid, Restriction, changes_members

if TYPE_CHECKING:
    from app_framework.database.feeding.source_status import CopyWarnings
    from app_framework.distribution.checks.digest_reader import DigestReader
    from app_framework.distribution.protocol.contribution import Contribution

Reads = Mapping[str, Sequence[PartialCuboid]]
"""The cuboids that a query reads, by application."""


@dataclass(eq=False, repr=False)
class AnswerCheck:
    """Checks one result.

    Its methods raise `TablesDifferError`, and the errors of `DataCubeClient.query` for a node that it depends on.
    """

    reader: DigestReader
    view: View
    asked: Set[str]  # the data cubes that have responded
    is_strict: bool  # whether the query refuses partial results
    left_out: Mapping[str, Sequence[LeftOut]]  # of the data cubes that have sent cells, for exactly their version
    warnings: list[ResultWarning] = field(default_factory=list, init=False)
    _unread: dict[str, set[str]] = field(default_factory=dict, init=False)  # joined tables, by data cube

    async def check_applications(self, reads: Reads) -> None:
        """Add the warnings for the rows and the joined tables of data cubes."""
        view = self.view
        known = self.view.topology.applications
        for cube in (
            contribution for contribution in view.refused.values() if not contribution.edition
        ):  # others have its parts
            cuboids = reads.get(cube.application, ()) if cube.application in known else _list_shared(cube, reads)
            if cuboids:
                self._add(await UncountedRows(self.reader, view).list_warnings(cube, _list_filters(cuboids)))
        for id_, unread in view.unread.items():
            if (cuboids := reads.get(unread.application, ())) and self._may_count(id_, unread.application, cuboids):
                self._add([{**missing_of(unread.node, {}), "reason": unread.reason}])
        for application, cuboids in reads.items():
            cubes = [cube for cube in self._cubes if cube.application == application]
            cubes = [cube for cube in cubes if cube.joined or cube.behind or self._list_left_out(cube)]
            if cuboids and cubes:
                await self._check_tables(application, cubes, cuboids)
            if cuboids and application in known and (view.lacking or view.differences):
                self._add(self._list_fact_warnings(application, cuboids))
            if cuboids and application in known:
                for cube in known[application].cubes:
                    if cube.masks and self.reader.find_state(cube)[0] != MASTER:
                        self._add(await UncountedRows(self.reader, view).warn_left_behind(cube, _list_filters(cuboids)))

    def check_copies(self, reads: Reads, copies: CopyWarnings) -> None:
        """Add the warnings for written tables and branches that differ between nodes, after `check_applications`."""
        cubes = (cube for cube in self._cubes if reads.get(cube.application))
        tables = {name for cube in cubes for name in cube.tables if name not in self._unread.get(str(cube.id), ())}
        self._add(
            copies.list_result_warnings(tables, self.reader.branch, is_local=not self.view.topology.gate.placement)
        )

    async def check_lookup(self, own: TableCopy, gaps: Iterable[ResultWarning]) -> None:
        """Add the warnings for a table of this node that lookups read. `gaps` are those for its source."""
        name = own.described.table
        cubes = (cube for cube in self._cubes if cube.id.node != own.node)
        copies = [own, *self._list_copies(cubes, LOOKED_UP + name, frozenset())]
        columns = set(own.described.readers[""]).intersection(*(copy.described.readers[""] for copy in copies))
        await self._compare(LOOKED_UP + name, columns, copies)
        self._add(gaps)

    @cached_property
    def _refused(self) -> Mapping[str, Contribution]:
        """The required data cubes that are refused since they started. They may have the only copy of a correction."""
        view = self.view
        registry = self.reader.registry
        return {
            id_: cube
            for id_, cube in view.refused.items()
            if id_ in view.required and id_ not in view.foreign and not registry.beacon.is_silent(id_)
        }

    @cached_property
    def _cubes(self) -> Sequence[Contribution]:
        """The data cubes whose tables are checked."""
        admitted = {
            str(cube.id): cube for application in self.view.topology.applications.values() for cube in application.cubes
        }
        return [*{**admitted, **self._refused}.values()]

    def _list_fact_warnings(self, application: str, cuboids: Sequence[PartialCuboid]) -> Iterator[ResultWarning]:
        """Yield the warnings for lost and missed writes, and for replicas that differ."""
        view = self.view
        table = self.view.table(application)
        filters = [*map(self.reader.registry.routed_by, _list_filters(cuboids))]
        for id_, holder in table.holders.items():
            record = view.lacking.get(id_)
            # A lost commit may have had members that are nowhere now.
            if record and (id_ in self.asked or (record.lost and not all(table.owns_all(e, id_) for e in filters))):
                yield {**missing_of(holder.node, {}), "reason": record.reason}
            members = frozenset(one for pair, differing in view.differences.items() if id_ in pair for one in differing)
            if members and id_ in view.published:
                for level in table.levels:
                    if read := frozenset[object]().union(
                        *(select_members(level, members, restrictions) for restrictions in filters)
                    ):
                        facts = view.published[id_].contribution.facts
                        yield {**missing_of(holder.node, {level.label: read}), "reason": DIFFERS, "table": facts}

    async def _check_tables(
        self, application: str, cubes: Sequence[Contribution], cuboids: Sequence[PartialCuboid]
    ) -> None:
        registry = self.reader.registry
        filters = [registry.routed_by(()), *(one for cuboid in cuboids for one in (cuboid.where, *cuboid.contexts))]
        names = {name for restrictions in filters for name in _list_names(restrictions)}
        names |= {name for cuboid in cuboids for name in (*cuboid.levels, *(cell.measure for cell in cuboid.cells))}
        names |= {level for cube in cubes for level in cube.masks}
        levels = self.view.topology.applications[application].levels
        names |= {*levels} if self.view.topology.gate.data_overlap else set()
        # Nodes may have other columns behind the same level, which cannot be compared.
        alike: dict[tuple[str, frozenset[str]], list[Contribution]] = {}
        routing = set()
        for cube in cubes:
            unread = set[str]()
            read = set[str]()
            for path, table in cube.joined.items():
                readers = [name for name in table.readers if name in names or name.rpartition(".")[0] in names]
                (read if readers else unread).add(table.table)
                if readers:
                    alike.setdefault((path, frozenset().union(*map(table.readers.__getitem__, readers))), []).append(
                        cube
                    )
                    routing |= {path} if {*readers} & {*levels} else set()
            self._unread[str(cube.id)] = unread - read
            behind = cube.behind if self.reader.find_state(cube)[0] in (MASTER, *cube.following) else {}
            left_out = self._list_left_out(cube)
            if (behind or left_out) and self._may_count(str(cube.id), application, cuboids):
                tables = {*behind, *(gap.table for gap in left_out)} - (unread - read)
                self._add(list_table_warnings(cube.id.node, tables, behind, left_out))
        lists_members = any(cuboid.members for cuboid in cuboids) and not registry.is_restricted
        for (path, columns), having in alike.items():
            # If the table decides which nodes are queried, its stale copy may have left one out.
            copies = self._list_copies(having, path, self.view.published.keys() if path in routing else self.asked)
            await self._compare(path, columns, copies, lists_members=lists_members)

    def _list_left_out(self, cube: Contribution) -> Sequence[LeftOut]:
        return self.left_out.get(str(cube.id), cube.left_out.get(self.reader.find_state(cube)[0], ()))

    def _list_copies(self, cubes: Iterable[Contribution], path: str, read: Set[str]) -> list[TableCopy]:
        """Return the copies of a table, also on nodes that filters leave out, because a correction may be there."""
        usable = self.reader.registry.usable.union(self._refused)
        versions = self.reader.versions
        found = []
        for cube in cubes:
            id_ = str(cube.id)
            state = self.reader.find_state(cube)
            table = cube.joined.get(path)
            if table and (id_ in self.asked or (id_ in usable and (not versions or cube.id.node in versions))):
                is_newest = state == (MASTER, cube.version)
                reader = partial(self.reader.read, cube)
                found.append(TableCopy(cube.id.node, cube.incarnation, table, state, is_newest, id_ in read, reader))
        return found

    async def _compare(
        self, path: str, columns: Iterable[str], copies: Sequence[TableCopy], *, lists_members: bool = False
    ) -> None:
        registry = self.reader.registry
        database = self.view.federated.database
        try:
            comparison = TableComparison(registry, database, path, tuple(sorted(columns)), copies, lists_members)
            found = await comparison.find_contradiction()
        except DataCubeFailedError as error:
            # Only a node that is down may stay unchecked, and only if the result does not have its rows.
            if error.refused or any(copy.node == error.node and copy.is_read for copy in copies):
                if self.is_strict:
                    raise
                self._add([missing_of(error.node, {})])
            others = [copy for copy in copies if copy.node != error.node]
            await self._compare(path, columns, others, lists_members=lists_members)
            return
        warnings = [
            {**missing_of(node, {}), "reason": DIFFERS, "table": copies[0].described.table} for node in found.nodes
        ]
        if found.is_initial and self.is_strict and self.reader.branch == MASTER:
            raise TablesDifferError(warnings)
        self._add(warnings)

    def _may_count(self, id_: str, application: str, cuboids: Sequence[PartialCuboid]) -> bool:
        """Return whether rows that a data cube has not announced may belong to the result."""
        table = self.view.table(application)
        routed_by = self.reader.registry.routed_by
        if id_ in self.asked:
            return True
        is_replaced = table.overlap and not self.asked.isdisjoint(table.holders)
        return not is_replaced and not all(
            table.owns_all(routed_by(restrictions), id_) for restrictions in _list_filters(cuboids)
        )

    def _add(self, warnings: Iterable[ResultWarning]) -> None:
        self.warnings = [*merge_warnings((*self.warnings, *warnings))]


def _list_shared(cube: Contribution, reads: Reads) -> list[PartialCuboid]:
    """Return the cuboids of other applications to which a data cube would add, if it were admitted."""
    published_model = cube.published_model
    cuboids = (cuboid for several in reads.values() for cuboid in several)
    return [
        cuboid
        for cuboid in cuboids
        if any(cell.measure in published_model.measure for cell in cuboid.cells)
        or (not cuboid.cells and published_model.levels.keys() >= {*cuboid.levels})
    ]


def _list_filters(cuboids: Iterable[PartialCuboid]) -> list[Sequence[Restriction]]:
    """Return the filters of cuboids. Those on other members than the published ones, as in a time zone, select none."""
    return [() if any(map(changes_members, cuboid.where)) else cuboid.where for cuboid in cuboids]


def _list_names(where: Iterable[Restriction]) -> Iterator[str]:
    for restriction in where:
        if isinstance(restriction.filter, AnyRestriction):
            yield from (name for several in restriction.filter.alternatives for name in _list_names(several))
        else:
            yield restriction.name
