"""The members that the framework needs of a cube, beside the public ones of `Queryable`.

A cube passes them in a `BaseCube`. Its fields are required, so a new kind of cube has to decide on each.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Collection, Coroutine, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from app_framework.client.cube_writes import BranchChange, CubeCommit, CubeWrite
    from app_framework.database import Database
    from app_framework.olap.access.own_rows import OwnRows
    from app_framework.olap.interfaces import CubeBatch, Queryable
    from app_framework.olap.periods.relative_dates import RelativeDates
    from app_framework.olap.query import CubeQuery
    from app_framework.security.changes import Author

T = TypeVar("T")


@dataclass(frozen=True, slots=True, kw_only=True)
class BaseCube:
    """The internal operations of one cube. `as_base` returns them for any `Queryable`."""

    is_part: bool
    """Whether rules keep some rows or names of the whole cube from its user."""
    read_condition: Callable[[], str]
    """Returns a text that changes whenever the same versions may give other warnings."""
    find_dates: Callable[[], RelativeDates | None]
    """Returns the resolver of relative periods in filters, None if only the cube itself can resolve them."""
    find_rows_max: Callable[[], int | None]
    """Returns the number of rows of its largest result, None if unknown."""
    with_timeout: Callable[[CubeQuery], CubeQuery]
    """Returns a query with its own timeout, or else with the default of this cube."""
    has_same_rows: Callable[[CubeQuery, Mapping[str, int], Mapping[str, int]], bool]
    """Returns whether it is certain that no table of a query has changed between two versions of master."""
    catch_up: Callable[[CubeQuery], Awaitable[None]]
    """Waits until the cube knows the commits that a query must see."""
    list_branches: Callable[[], Collection[str]]
    """Returns the branches beside master."""
    open_batch: Callable[[Sequence[CubeQuery]], CubeBatch | None]
    """Returns a batch that shares the work of some queries, None if the cube leaves that to the manager."""
    run_from_thread: Callable[[Coroutine[Any, Any, T]], T]
    """Runs a coroutine in an event loop where it can query the cube, and blocks this thread until it ends."""
    reads_here: Callable[[CubeQuery | None], bool] = lambda query: True
    """Returns whether this node computes a query as it is. Only a proxy over whole copies may pass it on."""
    keeps_versions: bool = True
    """Whether a query can name the `versions` of an earlier result. An engine has only its present rows."""
    forwarder: WriteForwarder | None = None
    """The sender of writes, if other nodes have the rows."""
    find_own_rows: Callable[[], OwnRows | None] = lambda: None
    """Returns the only rows that can affect the results of its user, None if every commit may."""
    read_lasting_condition: Callable[[], str | None] = lambda: None
    """Returns `read_condition` without the parts that change with the versions; None if it has none, or needs them."""
    find_tables: Callable[[], tuple[Database, Collection[str]] | None] = lambda: None
    """Returns the tables of this process that have all its rows; None if other nodes have some."""
    spans_nodes: Callable[[], bool] = lambda: False
    """Returns whether other nodes of a cluster may compute its results, so that all nodes know its `versions`."""


class FrameworkCube(ABC):
    """The base class of every kind of cube. It adds no public member, because `Cube` and `QueryCube` are exported."""

    __slots__ = ()

    @property
    @abstractmethod
    def _af_base_cube(self) -> BaseCube:
        """The result of `as_base`."""


class WriteForwarder(ABC):
    """Sends the writes through a cube to the nodes that have its rows."""

    @abstractmethod
    async def forward_write(self, write: CubeWrite, body: bytes, author: Author | None, key_owner: str) -> CubeCommit:
        """Carry out an encoded write of `AsyncCube`. Each node checks the rights of its author, if it has one."""

    @abstractmethod
    async def forward_branch_change(self, change: BranchChange, author: Author | None) -> dict[str, int]:
        """Create or delete a branch in the same way, and return its version by node."""


def as_base(cube: Queryable) -> BaseCube:
    """Return the internal operations of a cube. A proxy that forwards attributes to a cube has those of that cube."""
    return getattr(cube, "_af_base_cube", _FOREIGN)


async def skip_catching_up(query: CubeQuery) -> None:
    """Return at once. This is `catch_up` of a cube that knows each commit before it is acknowledged."""


def run_in_new_loop(work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine and block this thread, which may have an event loop of its own."""
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(asyncio.run, work).result()


_FOREIGN = BaseCube(
    is_part=False,
    read_condition=lambda: "",
    find_dates=lambda: None,
    find_rows_max=lambda: None,
    with_timeout=lambda query: query,
    has_same_rows=lambda query, old, new: False,
    catch_up=skip_catching_up,
    list_branches=lambda: (),
    open_batch=lambda queries: None,
    run_from_thread=run_in_new_loop,
)
"""Stands in for the cubes of user code, which have only the members of `Queryable`."""
