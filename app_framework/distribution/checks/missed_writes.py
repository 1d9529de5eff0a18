"""Finds out whether the writes that were made without a data cube concern its rows. Most do not."""

from __future__ import annotations

from dataclasses import dataclass
from math import ceil
from typing import TYPE_CHECKING

from app_framework.database.versions.branches import MASTER
from app_framework.distribution.checks.digests import KEYS, request_digest
from app_framework.distribution.checks.row_search import find_rows
from app_framework.distribution.protocol.table_write import TableWrite
from app_framework.distribution.querying.routing import sort_members
from app_framework.distribution.querying.scatter_gather import all_of
from app_framework.olap.partial.query import PartialQuery, Restriction, Table
from app_framework.olap.query import NotIn

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.distribution.discovery.registry_reader import RegistryReader
    from app_framework.distribution.discovery.view import View
    from app_framework.distribution.discovery.write_record import MissedWrites
    from app_framework.distribution.protocol.contribution import Contribution

BUCKETS_MAX = 40
"""The most pieces in which keys are compared. Each needs a scan, and has half of `distribution.limits.rows`."""


@dataclass(frozen=True, slots=True)
class MissedWriteCheck:
    """The check of one data cube, in a view whose replicas are compared."""

    registry: RegistryReader
    view: View
    cube: Contribution
    deadline_s: float

    async def is_unaffected(self, missed: MissedWrites) -> bool:
        """Return whether it is certain that the writes would change nothing. Raises the errors of queries."""
        id_ = str(self.cube.id)
        view = self.view
        receivers = {*missed.receivers} - {id_}
        if missed.needs_decision or not receivers <= self.registry.usable & view.published.keys():
            return False
        if any(id_ in pair and not receivers.isdisjoint(pair) for pair in view.differences):
            return False
        for table, filters in missed.deletes:
            delete = TableWrite(table, MASTER, None, filters.encode())
            if table in self.cube.tables and await find_rows(self.registry, self.cube, delete) != 0:
                return False
        for other in (view.published[receiver].contribution for receiver in sorted(receivers)):
            if other.application == self.cube.application and await self._may_have_moved_keys(other):
                return False
        return True

    async def _may_have_moved_keys(self, other: Contribution) -> bool:
        """Return whether another data cube has one of the keys with another member, or they are too many."""
        counts = [result["n"][0].as_py() for result in await self._read_keys(other)]
        buckets = ceil(2 * max(counts) / self.registry.context.limits.rows_max) if all(counts) else 0
        if buckets > BUCKETS_MAX:
            return True
        for bucket in range(buckets):
            if await self._count_moved(*await self._read_keys(other, buckets, bucket)):
                return True
        return False

    async def _read_keys(self, other: Contribution, *arguments: int) -> list[Table]:
        levels = self.view.topology.applications[other.application].levels

        async def read(cube: Contribution) -> Table:
            where = [Restriction(name, NotIn(sort_members(cube.masks[name]))) for name in levels if name in cube.masks]
            # Under steady writes, no version is retained for all buckets.
            newest = self.registry.view.newest.published.get(str(cube.id), self.view.published[str(cube.id)])
            request = request_digest(KEYS, *arguments, levels=levels, where=where)
            query = PartialQuery((request,), MASTER, newest.contribution.version)
            return (await self.registry.client.query(cube, query, self.deadline_s)).tables[0]

        return await all_of(map(read, (self.cube, other)))

    async def _count_moved(self, own: Table, other: Table) -> int:
        def count(cursor: Cursor) -> int:
            with cursor.registered("##own", own), cursor.registered("##other", other):
                return cursor.count(
                    'SELECT count(*) FROM "##own" a JOIN "##other" b USING (key) WHERE a.member <> b.member'
                )

        return await self.view.federated.database.submit_job(count).wait()
