"""The reads of a cube while another node answers them."""

from __future__ import annotations

import time
from collections.abc import Collection, Coroutine, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, cast

from app_framework.database.versions.branches import MASTER
from app_framework.distribution.copies.messages import Read, Request, read_cells, read_rows
from app_framework.errors import ServiceUnavailableError
from app_framework.olap.completeness import attach_warnings, check_complete
from app_framework.olap.cube import milliseconds_since
from app_framework.olap.execution.arrow import cell_stream
from app_framework.olap.query import CubeQuery, Unavailable

if TYPE_CHECKING:
    from app_framework.distribution.copies.cube_copies import CubeCopies
    from app_framework.olap.cellset import CellSet
    from app_framework.olap.errors import QueryProblem
    from app_framework.olap.execution.cellstream import CellStream
    from app_framework.olap.execution.drillthrough import Drillthrough, RowSet
    from app_framework.olap.interfaces import Queryable
    from app_framework.security.cube_rules import ReadablePart


@dataclass(frozen=True, eq=False)
class RemoteCube:
    """Has the members of `Queryable` that depend on rows."""

    local: Queryable  # checks names
    copies: CubeCopies
    part: ReadablePart  # the other node applies it

    async def query(self, query: CubeQuery) -> CellSet:
        """Answer a query."""
        started = time.perf_counter()
        head, body = await self._send("query", query)
        cells = read_cells(self.copies.name, head, body, milliseconds_since(started))
        check_complete(cells.missing, query.unavailable)
        return cells

    query_arrow = query
    query_in_bulk = query

    async def query_stream(self, query: CubeQuery) -> CellStream:
        """Answer a query in batches of Arrow."""
        return cell_stream(await self.query(query))

    def query_sync(self, query: CubeQuery) -> CellSet:
        """Answer a query, and block this thread until then."""
        return self.run_from_thread(self.query(query))

    async def explain(self, query: CubeQuery) -> dict[str, object]:
        """Return how the other node answers a query."""
        return dict((await self._send("explain", query))[0]["explanation"])

    def explain_sync(self, query: CubeQuery) -> dict[str, object]:
        """Explain a query, and block this thread until then."""
        return self.run_from_thread(self.explain(query))

    async def drillthrough(self, drillthrough: Drillthrough) -> RowSet:
        """Return the rows that a cell counts."""
        # The other node always sends its warnings, and one of the last release does not know `unavailable`.
        sent = drillthrough.copy_with(query=drillthrough.query.copy_with(unavailable="fail"))
        rows = read_rows(self.copies.name, *await self._send("drillthrough", sent))
        check_complete(rows.missing, drillthrough.unavailable)
        return rows

    def drillthrough_sync(self, drillthrough: Drillthrough) -> RowSet:
        """Return the rows that a cell counts, and block this thread until then."""
        return self.run_from_thread(self.drillthrough(drillthrough))

    async def members(self, level: str, *, unavailable: Unavailable = "fail", **options: object) -> tuple[object, ...]:
        """Return the members of a level."""
        head, _ = await self._send("members", CubeQuery(["-"]), {"level": level, **options})
        check_complete(head["missing"], unavailable)
        return attach_warnings(head["members"], head["missing"])

    def check(self, query: CubeQuery, known: Sequence[QueryProblem] = ()) -> tuple[QueryProblem, ...]:
        """Return the errors that this node can find. The other one knows its branches and versions."""
        with suppress(ServiceUnavailableError):
            return self.local.check(_strip_state(query), known)
        return tuple(known)

    def check_drillthrough(self, cell: Drillthrough, known: Sequence[QueryProblem] = ()) -> tuple[QueryProblem, ...]:
        """Return the errors in a drillthrough; see `check`."""
        with suppress(ServiceUnavailableError):
            return self.local.check_drillthrough(cell.with_filters(_strip_state(cell.query)), known)
        return tuple(known)

    def plan(self, query: CubeQuery, known: Sequence[QueryProblem] = ()) -> Any:
        """Return the plan that this node has for a query."""
        return cast("Any", self.local).plan(query, known)

    def versions(self, query: CubeQuery | None) -> Mapping[str, int]:
        """Return the version that a query would read, as far as it is announced."""
        status = self.copies.choose(query)
        wanted, branch = (query.version, query.branch) if query else (None, MASTER)
        version = wanted.get(status.node) if isinstance(wanted, Mapping) else wanted
        return {status.node: version or status.versions.get(branch, 0)}

    def tables(self, query: CubeQuery) -> frozenset[str]:
        """Return all tables, so that no commit of this node counts as a newer version of a result."""
        return frozenset(self.copies.database.tables)

    async def untouched(self, query: CubeQuery, since: int, changed: frozenset[str]) -> None:
        """Return None: only another query shows whether a result has changed."""

    async def catch_up(self, query: CubeQuery) -> None:
        """Fetch the newest versions, because their announcement may arrive after a write was acknowledged."""
        await self._send("status", query, {"min-version": dict(query.min_version)})

    def read_condition(self) -> str:
        """Return the serving node and the state of its cube."""
        status = self.copies.find_serving_node()
        return f"{status.node} {status.cubes[self.copies.name]}" if status else "unavailable"

    def list_branches(self) -> Collection[str]:
        """Return the branches of the serving node."""
        status = self.copies.find_serving_node()
        return status.versions.keys() - {MASTER} if status else ()

    def run_from_thread[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the event loop of the cluster, and block this thread until it ends."""
        return self.copies.cluster.run_from_thread(work)

    async def _send(self, kind: str, read: Read, document: Any = None) -> tuple[Mapping[str, Any], bytes]:
        if isinstance(read, CubeQuery):
            read = self.local.with_timeout(read)
        else:
            read = read.with_filters(self.local.with_timeout(read.query))
        copies = self.copies
        document = read.to_dict() if document is None else document
        request = Request(copies.name, kind, document, self.part, copies.model, copies.rules)
        return await copies.cluster.forward(copies, request, read)


def _strip_state(query: CubeQuery) -> CubeQuery:
    return query.copy_with(branch=MASTER, version=None, min_version={})
