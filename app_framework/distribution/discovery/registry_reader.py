"""The registry of a query cube as checks and queries use it. They cannot change its view."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from app_framework._internal.recent import RecentValues
    from app_framework.distribution.checks.digests import Contradiction
    from app_framework.distribution.discovery.view import View
    from app_framework.distribution.protocol.contribution import Announcement
    from app_framework.distribution.protocol.data_cube_client import DataCubeClient, QueryCubeContext
    from app_framework.messaging.beacon import Beacon
    from app_framework.olap.partial.query import Restriction, Table


class RegistryReader(Protocol):
    """The data cubes of one query cube. `DataCubeRegistry` implements this protocol."""

    @property
    def context(self) -> QueryCubeContext:
        """The query cube."""

    @property
    def view(self) -> View:
        """The state that a query sees if it begins now."""

    @property
    def usable(self) -> frozenset[str]:
        """The ids of the data cubes that can be queried now."""

    @property
    def announced(self) -> Mapping[str, Announcement]:
        """The last announcement of each data cube, by id."""

    @property
    def beacon(self) -> Beacon[str]:
        """The time of the last heartbeat of each data cube, by id."""

    @property
    def client(self) -> DataCubeClient:
        """The sender of requests to the data cubes."""

    @property
    def digests(self) -> RecentValues[object, Table]:
        """The cache of the digests that data cubes have sent."""

    @property
    def contradictions(self) -> RecentValues[object, Contradiction]:
        """The cache of the comparisons of joined tables."""

    @property
    def is_restricted(self) -> bool:
        """Whether queries see only a part of the rows."""

    def reading(self) -> AbstractContextManager[View]:
        """Provide the current view, and keep its federated model open during the block."""

    def routed_by(self, where: Sequence[Restriction]) -> Sequence[Restriction]:
        """Return the conditions that decide which data cubes are queried."""

    def is_heard(self, data_cube: str) -> bool:
        """Return whether a data cube sends heartbeats."""

    def why_not(self, data_cube: str) -> str:
        """Return the reason why a data cube cannot be queried now."""

    async def has_changed(self, view: View, data_cubes: Collection[str], timeout_s: float) -> bool:
        """Wait until one of some data cubes has another contribution than in a view. Return whether it has in time."""
