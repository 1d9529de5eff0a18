"""Chooses one copy of each part of a placed table.

The parts are declared, so an empty one is needed too, and nothing has to be recorded in the consensus store. Only the
copies whose editions fit are combined. While nodes restart with another layout or other files, some do not.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass
from typing import override

from app_framework.distribution.placement.division import Division
from app_framework.distribution.protocol.contribution import Contribution, DataCubeId, Edition
from app_framework.distribution.querying.routing import (
    DistributingLevel,
    Holder,
    MissingDataCube,
    NamedFilter,
    RoutedDataCube,
    Routing,
    RoutingTable,
)
from app_framework.olap.model.part_level import PART_HIERARCHY, PART_LEVEL
from app_framework.olap.query import In

_LEVEL = DistributingLevel(PART_LEVEL, PART_HIERARCHY, 0, "part")
_Choice = Mapping[int, str | None]
"""The data cube that serves each part; None if there is none."""


@dataclass(frozen=True, eq=False)
class Placement:
    """The placed table of a query cube."""

    cube: str  # the name of the query cube, and of its data cubes
    edition: Edition  # that of this node
    read_only: Mapping[str, str]  # the tables that only their source changes, each with the reason
    division: Division

    def name_copy(self, node: str) -> str:
        """Return the id of the data cube of a node."""
        return str(DataCubeId(node, self.cube))

    def is_divided_alike(self, cubes: Iterable[Contribution]) -> bool:
        """Return whether `division` also describes some data cubes. It does not while they get another `by`."""
        own = self.edition
        return all(
            cube.edition is not None
            and cube.edition.layout == own.layout
            and (cube.edition.digest == own.digest or cube.edition.rows == own.rows != "")
            and self.division.describes(cube.published_model)
            for cube in cubes
        )


class PartRoutingTable(RoutingTable):
    """The copies of all parts, as they are known at one moment.

    Args:
        placement: the placed table.
        cubes: the data cubes that have the branch of the query.
        behind: the ids of those that cannot follow their source.
        named: groups of nodes that the query names. If one has a part, the other copies are not used.
    """

    def __init__(
        self,
        placement: Placement,
        cubes: Sequence[Contribution],
        behind: Set[str],
        named: Sequence[Collection[str]] = (),
    ) -> None:
        self._placement = placement
        self._behind = behind
        self._named = named
        self._editions: dict[str, Edition] = {}
        self._fitting: dict[tuple[Edition, frozenset[str]], set[str]] = {}
        self._is_divided_alike = placement.is_divided_alike(cubes)
        holders = []
        for cube in cubes:
            if cube.edition is not None and (parts := cube.edition.layout.list_parts(cube.id.node)):
                self._editions[str(cube.id)] = cube.edition
                holders.append(Holder(str(cube.id), cube.id.node, {PART_LEVEL: frozenset(parts)}))
        super().__init__([_LEVEL], holders, overlap=True)

    @override
    def route(
        self, where: Sequence[NamedFilter], usable: Set[str], loads: Mapping[str, int] | None = None, turn: int = 0
    ) -> Routing:
        edition = self.choose_edition(usable)
        parts = self._placement.division.select_parts(where) if self._is_divided_alike else None
        return self._assign(edition, parts or edition.layout.parts, usable)

    @override
    def reroute(
        self, failed: RoutedDataCube, usable: Set[str], loads: Mapping[str, int] | None = None, turn: int = 0
    ) -> Routing:
        edition = self._editions[failed.id]
        parts = [part for part in edition.layout.parts if part in failed.members[PART_LEVEL]]
        # The substitute must also fit the copies that serve the other parts.
        beside = {other for id_, other in self._editions.items() if id_ in usable and other.fits(edition)}
        able = {id_ for id_, other in self._editions.items() if id_ in usable and all(map(other.fits, beside))}
        return self._assign(edition, parts, able - {failed.id})

    def choose_edition(self, usable: Set[str]) -> Edition:
        """Return the edition that lacks the fewest parts. Nodes that see the same copies choose the same one."""
        offered = [edition for id_, edition in self._editions.items() if id_ in usable]
        if len({*offered}) < 2:
            return offered[0] if offered else self._placement.edition
        pinned = {self._editions.get(self._placement.name_copy(node)) for nodes in self._named for node in nodes}

        def rank(edition: Edition) -> tuple[bool, float, bool, int, str]:
            ids = [*self._choose_copies(edition, edition.layout.parts, usable).values()]
            is_behind = not self._behind.isdisjoint(ids)
            return edition not in pinned, ids.count(None) / len(ids), is_behind, -offered.count(edition), repr(edition)

        return min({*offered}, key=rank)

    def list_fitting(self, edition: Edition, usable: Set[str]) -> Set[str]:
        """Return usable copies that fit an edition and each other. Two may have added a column in different ways."""
        if (key := (edition, frozenset(usable))) not in self._fitting:
            found = {"": edition}
            for id_, other in self._editions.items():
                if id_ in usable and all(map(other.fits, found.values())):
                    found[id_] = other
            self._fitting[key] = found.keys() - {""}
        return self._fitting[key]

    def _list_nodes(self, edition: Edition, part: int) -> Sequence[str]:
        nodes: Sequence[str] = edition.layout.list_nodes(part)
        for group in self._named:
            nodes = [node for node in nodes if node in group] or nodes
        return nodes

    def _choose_copies(self, edition: Edition, parts: Iterable[int], usable: Set[str]) -> _Choice:
        fitting = self.list_fitting(edition, usable)

        def choose(part: int) -> str | None:
            ids = map(self._placement.name_copy, self._list_nodes(edition, part))
            return min((id_ for id_ in ids if id_ in fitting), key=self._behind.__contains__, default=None)

        return {part: choose(part) for part in parts}

    def _assign(self, edition: Edition, parts: Iterable[int], usable: Set[str]) -> Routing:
        choice = self._choose_copies(edition, parts, usable)
        queried: dict[str, list[int]] = {}
        missing: dict[str, list[int]] = {}
        for part, id_ in choice.items():
            if id_ is not None:
                queried.setdefault(id_, []).append(part)
            else:
                for node in self._list_nodes(edition, part):
                    missing.setdefault(node, []).append(part)
        return Routing(
            tuple(
                RoutedDataCube(
                    id_,
                    {PART_LEVEL: frozenset(own)},
                    ((PART_LEVEL, In(tuple(own))),) if len(own) < edition.layout.copies else (),
                )
                for id_, own in sorted(queried.items())
            ),
            tuple(
                MissingDataCube(self._placement.name_copy(node), node, {PART_LEVEL: frozenset(own)})
                for node, own in sorted(missing.items())
            ),
        )
