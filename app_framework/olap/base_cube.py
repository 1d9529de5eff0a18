"""The members that the framework needs of a cube, beside the public ones of `Queryable`.

All of them are abstract, so a new kind of cube has to decide on each. Only the cubes of user code get defaults.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Collection, Coroutine, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from app_framework.client.cube_writes import BranchChange, CubeCommit, CubeWrite
    from app_framework.olap.interfaces import CubeBatch, Queryable
    from app_framework.olap.query import CubeQuery
    from app_framework.olap.relative_dates import RelativeDates
    from app_framework.security.principal import Principal

T = TypeVar("T")


class BaseCube(ABC):
    """The internal interface of every kind of cube. `as_base` returns it for any `Queryable`."""

    __slots__ = ()

    @property
    def _af_base_cube(self) -> BaseCube:
        return self

    def _reads_here(self, query: CubeQuery | None = None) -> bool:
        """Return whether this object answers a query as it is. Only a proxy over whole copies may pass it on."""
        return True

    @property
    @abstractmethod
    def _condition(self) -> str:
        """A text that changes whenever the same versions may give other marks."""

    @property
    @abstractmethod
    def _dates(self) -> RelativeDates | None:
        """The resolver of relative periods in filters, None if only the cube itself can resolve them."""

    @property
    @abstractmethod
    def _is_part(self) -> bool:
        """Whether rules keep some rows or names of the whole cube from its user."""

    @property
    @abstractmethod
    def _rows_max(self) -> int | None:
        """The number of rows of its largest answer, None if unknown."""

    @abstractmethod
    def _with_timeout(self, query: CubeQuery) -> CubeQuery:
        """Return a query with its own timeout, or else with the default of this cube."""

    @abstractmethod
    def _has_same_rows(self, query: CubeQuery, old: Mapping[str, int], new: Mapping[str, int]) -> bool:
        """Return whether it is certain that no table of a query has changed between two versions of master."""

    @abstractmethod
    async def _catch_up(self, query: CubeQuery) -> None:
        """Wait until the cube knows the commits that a query must see."""

    @abstractmethod
    def _list_branches(self) -> Collection[str]:
        """Return the branches beside master."""

    @abstractmethod
    def _open_batch(self, queries: Sequence[CubeQuery]) -> CubeBatch | None:
        """Return a batch that shares the work of some queries, None if the cube leaves that to the manager."""

    @abstractmethod
    def _run_from_thread(self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in an event loop where it can query the cube, and block this thread until it ends."""


class WriteForwarder(ABC):
    """Sends the writes through a cube to the nodes that have its rows."""

    @abstractmethod
    async def _forward_write(self, write: CubeWrite, body: bytes) -> CubeCommit:
        """Carry out an encoded write of `AsyncCube`."""

    @abstractmethod
    async def _forward_branch_change(self, change: BranchChange) -> dict[str, int]:
        """Create or delete a branch for a component, and return its version by node."""

    @abstractmethod
    async def _forward_branch_request(self, change: BranchChange, sender: Principal | None) -> dict[str, int]:
        """Do the same for the sender of a request, whose rights each node checks."""


class ForeignCube(BaseCube):
    """Stands in for a cube of user code, which has only the members of `Queryable`."""

    _condition = ""
    _dates = None
    _is_part = False
    _rows_max = None

    def _with_timeout(self, query: CubeQuery) -> CubeQuery:
        return query

    def _has_same_rows(self, query: CubeQuery, old: Mapping[str, int], new: Mapping[str, int]) -> bool:
        return False

    async def _catch_up(self, query: CubeQuery) -> None:
        pass

    def _list_branches(self) -> Collection[str]:
        return ()

    def _open_batch(self, queries: Sequence[CubeQuery]) -> None:
        return None

    def _run_from_thread(self, work: Coroutine[Any, Any, T]) -> T:
        return run_in_new_loop(work)


_FOREIGN = ForeignCube()


def as_base(cube: Queryable) -> BaseCube:
    """Return the internal interface of a cube. A proxy that forwards attributes to a cube has the one of that cube."""
    return getattr(cube, "_af_base_cube", _FOREIGN)


def run_in_new_loop(work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine and block this thread, which may have an event loop of its own."""
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(asyncio.run, work).result()
