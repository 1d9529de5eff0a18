"""The data cubes of a query cube that has all of them on its own node, as a cube with `parts` does.

They share one sequence of versions, so their followers can be told apart by their rows, like those of a plain cube.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework.olap.access.own_rows import OwnMembers, OwnRows, track_members
from app_framework.olap.model.reached_tables import tables_behind

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.distribution.discovery.readable_registry import ReadableRegistry
    from app_framework.distribution.protocol.contribution import Contribution
    from app_framework.distribution.querying.own_node import OwnNode
    from app_framework.olap.cube import Cube


@dataclass(frozen=True, slots=True)
class LocalParts:
    """The cubes of some data cubes of one database, with their contributions."""

    database: Database
    parts: Sequence[tuple[Cube, Contribution]]

    def read_condition(self) -> str:
        """Return a text that changes whenever the same rows may give other results or warnings."""
        marks = [(cube.fingerprint, known.incarnation, known.behind, known.left_out) for cube, known in self.parts]
        return f"{self.database.writer.opened_ms} {self.database.sources.condition} {marks}"

    def find_own_rows(self, registry: ReadableRegistry, looked_up: Collection[str]) -> OwnRows:
        """Return the rows that can affect a user's results. `looked_up` are the tables of the query cube itself."""
        registry.view  # noqa: B018 - this reads the rules for the present model
        members: list[OwnMembers] = []
        tables = set(looked_up)
        for cube, contribution in self.parts:
            if contribution.application in registry.closed_parts:
                continue
            own = track_members(cube, registry.find_rule(contribution))
            if own is None:
                tables |= tables_behind(cube.model, {})
            else:
                members += own
        return OwnRows(self.database, tuple(members), frozenset(tables), has_vague_news=True)


def find_local_parts(registry: DataCubeRegistry, own: OwnNode) -> LocalParts | None:
    """Return the data cubes of a registry, None unless they are those of this node, and all respond with their rows."""
    view = registry.view.newest
    cubes = {str(data_cube.id): data_cube.cube for data_cube in own.list_cubes()}
    if view.refused or view.unread or view.lacking or view.differences:
        return None
    if not cubes or cubes.keys() != view.published.keys() or not cubes.keys() <= registry.usable:
        return None
    return LocalParts(own.database, [(cube, view.published[id_].contribution) for id_, cube in cubes.items()])
