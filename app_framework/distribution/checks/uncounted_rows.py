"""Finds the rows of refused data cubes and commits that a result does not count. Copies of counted rows are none."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.result_warnings import MISPLACED, REFUSED, ResultWarning
from app_framework._internal.tabular.datatype import DataType
from app_framework.database.errors import QueryTimeoutError
from app_framework.distribution.checks.digests import FACTS, HASHES, SAMPLE, SAMPLE_ROWS, request_digest
from app_framework.distribution.discovery.view import View, missing_of
from app_framework.distribution.errors import PartTooLargeError
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError, VersionMovedError
from app_framework.distribution.querying.routing import DistributingLevel, Members, select_members, sort_members
from app_framework.errors import ServiceUnavailableError
from app_framework.olap.errors import QueryError
from app_framework.olap.partial.query import Restriction
from app_framework.olap.partial.tree_shapes import read_members
from app_framework.olap.query import In

if TYPE_CHECKING:
    from app_framework.distribution.checks.digest_reader import DigestReader
    from app_framework.distribution.protocol.contribution import Contribution

_UNKNOWN = (DataCubeFailedError, VersionMovedError, PartTooLargeError, QueryError, ServiceUnavailableError)
"""The errors after which it is not known which rows a data cube has."""
MOVING_ROWS_MAX = 10_000_000
"""The most facts of members that are compared with an unfinished copy. A copy of more may have other rows."""
_MOVING: ResultWarning = {"reason": MISPLACED, "moving": True}
_WHOLE: Members = frozenset([None])
"""The only member of an application without a distributing level."""


@dataclass(frozen=True, slots=True)
class UncountedRows:
    """Compares the facts of data cubes that have the same members."""

    reader: DigestReader
    view: View

    async def list_warnings(self, cube: Contribution, filters: Sequence[Sequence[Restriction]]) -> list[ResultWarning]:
        """Return the warnings for a refused contribution, given the filters of each cuboid of a query."""
        application = self.view.topology.applications.get(cube.application)
        foreign = self.view.foreign.get(str(cube.id))
        levels = self.view.table(cube.application).levels
        names = [level.name for level in levels]
        owners = application.cubes if application else ()
        owners = tuple(owner for owner in owners if owner.id != cube.id)
        if not owners or not levels or any(_find_family(cube, n) != _find_family(owners[0], n) for n in names):
            return [] if foreign is not None else await self._warn_of_whole_cube(cube, () if levels else owners)
        lacking = {}
        moving = {}
        for level in levels:
            held = cube.answered(level.name, names) if foreign is None else foreign[level.name]
            owned = [(owner, owner.answered(level.name, names)) for owner in owners]
            lacking[level.label], moving[level.label] = await self._sort_members(cube, level, held, owned, filters)
        reason: ResultWarning = {"reason": REFUSED if foreign is None else MISPLACED}
        return [
            {**missing_of(cube.id.node, {label: values for label, values in members.items() if values}), **more}
            for members, more in [(lacking, reason), (moving, _MOVING)]
            if any(members.values())
        ]

    async def warn_left_behind(
        self, cube: Contribution, filters: Sequence[Sequence[Restriction]]
    ) -> list[ResultWarning]:
        """Return the warning for masked rows on a branch, if the node that serves them there lacks them.

        A move copies the rows of master, so a branch from the middle of it has only some of them on the new node.
        """
        application = self.view.topology.applications[cube.application]
        lacking = {}
        table = self.view.table(cube.application, self.reader.branch)
        for level in (level for level in table.levels if level.name in cube.masks):
            masked = table.list_held(str(cube.id), level.name) & cube.masks[level.name]
            heirs = [
                (other, masked & table.list_served_members(str(other.id), level.name)) for other in application.cubes
            ]
            moved = frozenset[object]().union(*(members for _, members in heirs))
            if members := (await self._sort_members(cube, level, moved, heirs, filters))[0]:
                lacking[level.label] = members
        return [{**missing_of(cube.id.node, lacking), "reason": MISPLACED}] if lacking else []

    async def find_differing(self, cube: Contribution, level: str, members: Members) -> Members:
        """Return the masked members of a data cube whose rows are not known to be those of their new owner."""
        application = self.view.topology.applications[cube.application]
        found = set[object]()
        for heir in application.cubes:
            if moved := members & cube.held(level) & heir.answered(level, application.levels):
                try:
                    old, new = [await self._read_digests(holder, level, moved) for holder in (cube, heir)]
                    found |= {member for member in moved if old.get(member) != new.get(member)}
                except (*_UNKNOWN, QueryTimeoutError):
                    found |= moved
        return frozenset(found)

    async def _warn_of_whole_cube(self, cube: Contribution, owners: Sequence[Contribution]) -> list[ResultWarning]:
        """Return the warning for a data cube whose rows cannot be told apart by members."""
        try:
            lacking, moving = await self._compare(cube, "", _WHOLE, [(owner, _WHOLE) for owner in owners])
        except _UNKNOWN:
            lacking = moving = _WHOLE
        more = {"reason": REFUSED} if lacking else _MOVING
        return [{**missing_of(cube.id.node, {}), **more}] if lacking or moving else []

    async def _sort_members(
        self,
        cube: Contribution,
        level: DistributingLevel,
        held: Members,
        owners: Sequence[tuple[Contribution, Members]],
        filters: Sequence[Sequence[Restriction]],
    ) -> tuple[Members, Members]:
        """Return the members that a query needs and whose rows are not counted, and those of an unfinished copy."""
        registry = self.reader.registry
        if self.view.topology.gate.data_overlap:
            held = held.difference(*(members for _, members in owners))
        routed = frozenset[object]().union(*(select_members(level, held, registry.routed_by(e)) for e in filters))
        if not routed:
            return routed, routed
        try:
            lacking, moving = await self._compare(cube, level.name, held, owners)
        except _UNKNOWN:
            return routed, frozenset()
        # These members have readable rows, so the filters of a restricted user reveal nothing about others.
        needed = frozenset[object]().union(*(select_members(level, routed, restrictions) for restrictions in filters))
        return lacking & needed, moving & needed

    async def _compare(
        self, cube: Contribution, level: str, held: Members, owners: Sequence[tuple[Contribution, Members]]
    ) -> tuple[Members, Members]:
        """Return the members with rows that their owner lacks, and those of which it has more."""
        own = await self._read_digests(cube, level, held)
        lacking = frozenset(own)
        moving = frozenset[object]()
        for owner, members in owners:
            if both := lacking & members:
                theirs = await self._read_digests(owner, level, both)
                lacking -= {member for member in both if own[member] == theirs.get(member)}
                fewer = frozenset(member for member in both if member in theirs and own[member][0] < theirs[member][0])
                size = sum(theirs[member][0] for member in fewer)
                if fewer and await self._is_subset(cube, owner, _restrict(level, fewer), size):
                    lacking = lacking - fewer
                    moving = moving | fewer
        return lacking, moving

    async def _read_digests(self, cube: Contribution, level: str, members: Members) -> dict[object, tuple[int, str]]:
        """Return the number and the digest of the facts of each member that has some."""
        request = request_digest(FACTS, levels=(level,) if level else (), where=_restrict(level, members))
        table = await self.reader.read(cube, request)
        found = read_members(
            table["member"], DataType.parse(cube.published_model.levels[level].type if level else "int32")
        )
        return dict(zip(found, zip(table["n"].to_pylist(), table["digest"].to_pylist(), strict=True), strict=True))

    async def _is_subset(
        self, cube: Contribution, owner: Contribution, where: Sequence[Restriction], size: int
    ) -> bool:
        """Return whether it is certain that an owner with `size` facts has each one that another data cube has."""
        own = (await self.reader.read(cube, request_digest(SAMPLE, where=where))).to_pydict()
        theirs = (await self.reader.read(owner, request_digest(SAMPLE, *own["hash"], where=where))).to_pydict()
        if own["hash"] != theirs["hash"] or any(a > b for a, b in zip(own["n"], theirs["n"], strict=True)):
            return False
        if len(own["hash"]) < SAMPLE_ROWS:
            return True
        if size > MOVING_ROWS_MAX:
            return False
        # A row that was written only to the copy would hardly be in the sample.
        buckets = 2 * size // self.reader.registry.context.limits.rows_max + 1
        for bucket in range(buckets):
            request = request_digest(HASHES, buckets, bucket, where=where)
            copied, owned = [await self.reader.read(holder, request) for holder in (cube, owner)]
            if copied.join(owned, "hash", join_type="left anti").num_rows:
                return False
        return True


def _restrict(level: str, members: Members) -> list[Restriction]:
    return [Restriction(level, In(sort_members(members)))] if level else []


def _find_family(cube: Contribution, level: str) -> str:
    return (
        DataType.parse(cube.published_model.levels[level].type).family if level in cube.published_model.levels else ""
    )
