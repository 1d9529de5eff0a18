"""The interfaces of all kinds of cubes: those over one database, over many nodes, and of user code."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Protocol, TypeAlias

from app_framework.database.versions.branches import MASTER

if TYPE_CHECKING:
    from app_framework.database.commits.commit_listener import CommitListener
    from app_framework.olap.cellset import CellSet
    from app_framework.olap.errors import QueryProblem
    from app_framework.olap.execution.cellstream import CellStream
    from app_framework.olap.execution.drillthrough import Drillthrough, RowSet
    from app_framework.olap.query import CubeQuery, Unavailable
    from app_framework.security.cube_rules import ReadablePart

ROWS_MAX = 1_000_000
"""The default for the number of rows in the largest result of a cube."""

CubeRequest: TypeAlias = "tuple[str, CubeQuery] | Exception"
"""A cube and a query, or the error of a query that could not be read."""


class Queryable(Protocol):
    """A cube that answers queries."""

    @property
    def name(self) -> str:
        """The name of the cube in queries and URLs."""

    @property
    def fingerprint(self) -> str:
        """The fingerprint of the model. While it is the same, the same data gives the same results."""

    def versions(self, query: CubeQuery | None = None) -> Mapping[str, int]:
        """Return the data version of each node that a query would read now."""

    def check(self, query: CubeQuery, known: Sequence[QueryProblem] = ()) -> tuple[QueryProblem, ...]:
        """Return every error in a query, including those in `known`."""

    def listen(self) -> CommitListener:
        """Return a listener that receives every commit to the data of this cube."""

    def tables(self, query: CubeQuery) -> frozenset[str]:
        """Return the tables whose rows may affect the result of a query."""

    async def untouched(self, query: CubeQuery, since: int, changed: frozenset[str]) -> int | None:
        """Return a later version in which the result is the same as in `since`, None if this cannot be determined."""

    async def query(self, query: CubeQuery) -> CellSet:
        """Run a query. Cancelling the task stops the work."""

    async def query_arrow(self, query: CubeQuery) -> CellSet:
        """Run a query with rows fetched as Arrow, for many rows."""

    async def query_stream(self, query: CubeQuery) -> CellStream:
        """Run a query in batches, for many rows that are passed on. The caller closes the stream."""

    def query_sync(self, query: CubeQuery) -> CellSet:
        """Run a query and block this thread until then."""

    async def explain(self, query: CubeQuery) -> dict[str, object]:
        """Return how a query is executed: plan, SQL, nodes, milliseconds."""

    def check_drillthrough(
        self, drillthrough: Drillthrough, known: Sequence[QueryProblem] = ()
    ) -> tuple[QueryProblem, ...]:
        """Return every error in a drillthrough, including those in `known`."""

    async def drillthrough(self, drillthrough: Drillthrough) -> RowSet:
        """Return the rows that a cell counts. The caller closes them."""

    def drillthrough_sync(self, drillthrough: Drillthrough) -> RowSet:
        """Return the rows that a cell counts, and block this thread until then."""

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

    def discovery(self) -> dict[str, object]:
        """Describe dimensions, hierarchies, levels and measures."""

    def readable(self, part: ReadablePart) -> Queryable:
        """Return the cube that behaves as if only a part of its rows and names existed."""


class CubeBatch(Protocol):
    """The queries of a batch to a cube that shares their work itself, as a cube over several nodes does."""

    async def query(self, query: CubeQuery) -> CellSet:
        """Run one of the queries."""

    async def explain(self, query: CubeQuery) -> dict[str, object]:
        """Return how one of the queries is executed."""

    async def aclose(self) -> None:
        """Stop the shared work."""
