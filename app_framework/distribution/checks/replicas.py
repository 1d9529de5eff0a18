"""Compares the facts of data cubes that serve the same members."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import combinations
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.background import loop_time_s
from app_framework._internal.tabular.datatype import DataType
from app_framework.distribution.checks.digest_reader import DigestReader
from app_framework.distribution.checks.digests import FACTS, request_digest
from app_framework.distribution.discovery.view import Differences, View
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError, VersionMovedError
from app_framework.distribution.querying.routing import Members, sort_members
from app_framework.distribution.querying.scatter_gather import all_of
from app_framework.olap.partial.query import Restriction
from app_framework.olap.partial.tree_shapes import read_members
from app_framework.olap.query import MEMBERS_MAX, In

if TYPE_CHECKING:
    from app_framework.distribution.discovery.registry_reader import RegistryReader
    from app_framework.distribution.protocol.contribution import Contribution

SETTLE_S = 1.0
"""The time in which a write that one replica has is expected on the other one."""
_Digests = Mapping[object, tuple[int, str]]
"""The number of facts and their digest, by member."""


async def compare_replicas(registry: RegistryReader, deadline_s: float) -> tuple[Differences, bool]:
    """Return the members in which replicas differ, and whether all running ones have responded.

    The differences of a replica that does not respond stay as they were.
    """
    reader = DigestReader(registry, deadline_s)
    view = registry.view.newest
    pairs = [_ReplicaPair(reader, *shared) for shared in list_shared(view)]
    found = await all_of(pair.compare(view.differences.get(pair.ids, {})) for pair in pairs)
    differences = {pair.ids: difference for pair, difference in zip(pairs, found, strict=True) if difference}
    return differences, not any(pair.has_failed for pair in pairs)


def list_shared(view: View) -> Iterator[tuple[tuple[str, str], str, Members]]:
    """Yield each pair of replicas with its level and its members. Two copies of a source catch up by themselves."""
    if view.topology.gate.data_overlap:
        for application in view.topology.applications.values():
            for level in application.levels:
                for a, b in combinations(application.cubes, 2):
                    is_compared = not all(replica.facts in replica.followed for replica in (a, b))
                    if is_compared and (members := a.answered(level, [level]) & b.answered(level, [level])):
                        yield (str(a.id), str(b.id)), level, members


@dataclass(eq=False, repr=False)
class _ReplicaPair:
    reader: DigestReader
    ids: tuple[str, str]
    level: str
    members: Members
    has_failed: bool = False
    _seen: list[list[_Digests]] = field(default_factory=list)  # those of both, from each reading

    async def compare(self, known: Mapping[object, int]) -> dict[object, int]:
        """Return the members that differ, each with the sign of the difference in rows. New ones get time to agree."""
        registry = self.reader.registry
        end_s = None
        found = {member: sign for member, sign in known.items() if member in self.members}
        while {*self.ids} <= registry.usable & (view := registry.view.newest).published.keys():
            try:
                with suppress(VersionMovedError):
                    found = await self._find_differing(view)
                    if found.keys() <= known.keys():
                        break
            except DataCubeFailedError:
                self.has_failed = True
                break
            end_s = end_s or loop_time_s() + SETTLE_S
            if loop_time_s() >= end_s or not await registry.has_changed(view, self.ids, end_s - loop_time_s()):
                return found if self._seen else dict.fromkeys(self.members, 0)
        return found

    async def _find_differing(self, view: View) -> dict[object, int]:
        """Return the members that differ now, unless one replica has reached a state that the other one had."""
        a, b = (view.published[id_].contribution for id_ in self.ids)
        # During a change of the model, one has more columns.
        columns = sorted({*(a.published_model.columns or ())} & {*(b.published_model.columns or ())})
        kind = DataType.parse(view.topology.published_models[a.application].levels[self.level].type)
        self._seen.append(await all_of(self._read(replica, kind, columns) for replica in (a, b)))
        found = {}
        for member in self.members:
            first, second = ([reading[side].get(member, (0, "")) for reading in self._seen] for side in (0, 1))
            if {*first}.isdisjoint(second):
                found[member] = (first[-1][0] > second[-1][0]) - (first[-1][0] < second[-1][0])
        return found

    async def _read(self, cube: Contribution, kind: DataType, columns: list[str]) -> _Digests:
        """Return the digests of some columns. Without columns, only the rows are counted."""
        is_part = len(self.members) < min(len(cube.held(self.level)), MEMBERS_MAX)
        where = [Restriction(self.level, In(sort_members(self.members)))] if is_part else []
        request = request_digest(FACTS, *columns, levels=(self.level,), where=where)
        table = await self.reader.read(cube, request, cube.unchanged_since or cube.version)
        digests = table["digest"].to_pylist() if columns else [""] * len(table)
        rows = zip(read_members(table["member"], kind), table["n"].to_pylist(), digests, strict=True)
        return {member: (count, digest) for member, count, digest in rows}
