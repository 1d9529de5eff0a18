"""The base class of all kinds of cubes, and the interfaces of the objects that they hand out."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection, Coroutine, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol, TypeAlias

from app_framework.database.versions.branches import MASTER

if TYPE_CHECKING:
    from app_framework.client.cube_writes import BranchChange, CubeCommit, CubeWrite
    from app_framework.database import Database
    from app_framework.database.commits.commit_listener import CommitListener
    from app_framework.olap.access.own_rows import OwnRows
    from app_framework.olap.cellset import CellSet
    from app_framework.olap.errors import QueryProblem
    from app_framework.olap.execution.cellstream import CellStream
    from app_framework.olap.execution.drillthrough import Drillthrough, RowSet
    from app_framework.olap.periods.relative_dates import RelativeDates
    from app_framework.olap.query import CubeQuery, Unavailable
    from app_framework.security.changes import Author
    from app_framework.security.cube_rules import ReadablePart

ROWS_MAX = 1_000_000
"""The default for the number of rows in the largest result of a cube."""

CubeRequest: TypeAlias = "tuple[str, CubeQuery] | Exception"
"""A cube and a query, or the error of a query that could not be read."""


class Queryable(ABC):
    """A cube that answers queries. A proxy of a cube has its class, and forwards the members that it lacks."""

    __slots__ = ()

    @property
    @abstractmethod
    def name(self) -> str:
        """The name of the cube in queries and URLs."""

    @property
    @abstractmethod
    def fingerprint(self) -> str:
        """The fingerprint of the model. While it is the same, the same data gives the same results."""

    @abstractmethod
    def versions(self, query: CubeQuery | None = None) -> Mapping[str, int]:
        """Return the data version of each node that a query would read now."""

    @abstractmethod
    def check(self, query: CubeQuery, known: Sequence[QueryProblem] = ()) -> tuple[QueryProblem, ...]:
        """Return every error in a query, including those in `known`."""

    @abstractmethod
    def listen(self) -> CommitListener:
        """Return a listener that receives every commit to the data of this cube."""

    @abstractmethod
    def tables(self, query: CubeQuery) -> frozenset[str]:
        """Return the tables whose rows may affect the result of a query."""

    async def untouched(self, query: CubeQuery, since: int, changed: frozenset[str]) -> int | None:
        """Return a later version in which the result is the same as in `since`, None if this cannot be determined."""
        return None

    @abstractmethod
    async def query(self, query: CubeQuery) -> CellSet:
        """Run a query. Cancelling the task stops the work."""

    @abstractmethod
    async def query_arrow(self, query: CubeQuery) -> CellSet:
        """Run a query with rows fetched as Arrow, for many rows."""

    async def query_in_bulk(self, query: CubeQuery) -> CellSet:
        """Run a query for a reader of whole columns. Most kinds of cubes then fetch a large result as Arrow."""
        return await self.query(query)

    @abstractmethod
    async def query_stream(self, query: CubeQuery) -> CellStream:
        """Run a query in batches, for many rows that are passed on. The caller closes the stream."""

    @abstractmethod
    def query_sync(self, query: CubeQuery) -> CellSet:
        """Run a query and block this thread until then."""

    @abstractmethod
    async def explain(self, query: CubeQuery) -> dict[str, object]:
        """Return how a query is executed: plan, SQL, nodes, milliseconds."""

    @abstractmethod
    def check_drillthrough(
        self, drillthrough: Drillthrough, known: Sequence[QueryProblem] = ()
    ) -> tuple[QueryProblem, ...]:
        """Return every error in a drillthrough, including those in `known`."""

    @abstractmethod
    async def drillthrough(self, drillthrough: Drillthrough) -> RowSet:
        """Return the rows that a cell counts. The caller closes them."""

    @abstractmethod
    def drillthrough_sync(self, drillthrough: Drillthrough) -> RowSet:
        """Return the rows that a cell counts, and block this thread until then."""

    @abstractmethod
    async def members(
        self,
        level: str,
        *,
        prefix: str | None = None,
        limit: int = 100,
        branch: str = MASTER,
        version: int | None = None,
        unavailable: Unavailable = "fail",
    ) -> tuple[object, ...]:
        """Return the members of a level, in order."""

    @abstractmethod
    def discovery(self) -> dict[str, object]:
        """Describe dimensions, hierarchies, levels and measures."""

    @abstractmethod
    def readable(self, part: ReadablePart) -> Queryable:
        """Return the cube that behaves as if only a part of its rows and names existed."""

    # -- for caches, batches and writes --------------------------------------------------------------------------------

    @property
    @abstractmethod
    def is_part(self) -> bool:
        """Whether rules keep some rows or names of the whole cube from its user."""

    @property
    @abstractmethod
    def dates(self) -> RelativeDates | None:
        """The resolver of relative periods in filters, None if only the cube itself can resolve them."""

    @abstractmethod
    def read_condition(self) -> str:
        """Return a text that changes whenever the same versions may give other warnings."""

    @abstractmethod
    def find_rows_max(self) -> int:
        """Return the number of rows of its largest result."""

    @abstractmethod
    def with_timeout(self, query: CubeQuery) -> CubeQuery:
        """Return a query with its own timeout, or else with the default of this cube."""

    @abstractmethod
    def has_same_rows(self, query: CubeQuery, old: Mapping[str, int], new: Mapping[str, int]) -> bool:
        """Return whether it is certain that no table of a query has changed between two versions of master."""

    @abstractmethod
    async def catch_up(self, query: CubeQuery) -> None:
        """Wait until the cube knows the commits that a query must see. Call it before looking for a cached result."""

    @abstractmethod
    def list_branches(self) -> Collection[str]:
        """Return the branches beside master."""

    @abstractmethod
    def run_from_thread[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in an event loop where it can query the cube, and block this thread until it ends."""

    @property
    def keeps_versions(self) -> bool:
        """Whether a query can name the `versions` of an earlier result. An engine has only its present rows."""
        return True

    @property
    def forwarder(self) -> WriteForwarder | None:
        """The sender of writes, if other nodes have the rows."""
        return None

    @property
    def spans_nodes(self) -> bool:
        """Whether other nodes of a cluster may compute its results, so that all nodes know its `versions`."""
        return False

    def open_batch(self, queries: Sequence[CubeQuery]) -> CubeBatch | None:
        """Return a batch that shares the work of some queries, None if the cube leaves that to the manager."""
        return None

    def reads_here(self, query: CubeQuery | None) -> bool:
        """Return whether this node computes a query as it is. Only a proxy over whole copies may pass it on."""
        return True

    def find_own_rows(self) -> OwnRows | None:
        """Return the only rows that can affect the results of its user, None if every commit may."""
        return None

    def read_lasting_condition(self) -> str | None:
        """Return `read_condition` without the parts that change with versions; None if it has none, or needs them."""
        return None

    def find_tables(self) -> tuple[Database, Collection[str]] | None:
        """Return the tables of this process that have all its rows; None if other nodes have some."""
        return None


class CubeBatch(Protocol):
    """The queries of a batch to a cube that shares their work itself, as a cube over several nodes does."""

    async def query(self, query: CubeQuery) -> CellSet:
        """Run one of the queries."""

    async def explain(self, query: CubeQuery) -> dict[str, object]:
        """Return how one of the queries is executed."""

    async def aclose(self) -> None:
        """Stop the shared work."""


class WriteForwarder(ABC):
    """Sends the writes through a cube to the nodes that have its rows."""

    @abstractmethod
    async def forward_write(self, write: CubeWrite, body: bytes, author: Author | None, key_owner: str) -> CubeCommit:
        """Carry out an encoded write of `AsyncCube`. Each node checks the rights of its author, if it has one."""

    @abstractmethod
    async def forward_branch_change(self, change: BranchChange, author: Author | None) -> dict[str, int]:
        """Create or delete a branch in the same way, and return its version by node."""
