"""Requests digests from data cubes for one query. They are cached until their rows change."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from hashlib import blake2b
from typing import TYPE_CHECKING

from app_framework.database.versions.branches import MASTER
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError
from app_framework.olap.partial.query import PartialCuboid, PartialQuery, Table

if TYPE_CHECKING:
    from app_framework.distribution.discovery.registry_reader import RegistryReader
    from app_framework.distribution.protocol.contribution import Contribution

State = tuple[str, int]
"""A branch and a version of it."""


@dataclass(frozen=True, slots=True)
class DigestReader:
    """Reads digests of the data that a query reads. Those of facts have only the rows that its user may read."""

    registry: RegistryReader
    deadline_s: float
    branch: str = MASTER
    versions: Mapping[str, int] = field(default_factory=dict)  # the requested versions by node

    def find_state(self, cube: Contribution) -> State:
        """Return the branch and the version that the query reads of a data cube."""
        branch = self.branch if self.branch in cube.branches else MASTER
        return branch, self.versions.get(cube.id.node, cube.branches.get(branch, cube.version))

    async def read(self, cube: Contribution, request: PartialCuboid, age: object = None) -> Table:
        """Return a digest.

        Args:
            cube: the data cube.
            request: the request.
            age: changes with the rows of a digest that is the same for all users; None for a digest of facts.

        Raises:
            DataCubeFailedError: the data cube does not respond.
        """
        registry = self.registry
        state = self.find_state(cube)
        # Requests may list many members, which the cache should not keep alive.
        wanted = repr((request, (state, registry.routed_by(())) if age is None else age)).encode()
        key = cube.incarnation, blake2b(wanted, digest_size=16).digest()
        if (known := registry.digests.get(key)) is not None:
            return known
        if registry.beacon.is_silent(str(cube.id)):
            raise DataCubeFailedError(cube.id.node, "it cannot tell which rows it has")
        response = await registry.client.query(cube, PartialQuery((request,), *state), self.deadline_s)
        return registry.digests.keep(key, response.tables[0])
