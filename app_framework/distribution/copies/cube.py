"""The cube over whole copies, which decides for each request whether this node answers it."""

from __future__ import annotations

from collections.abc import Collection, Coroutine, Mapping, Sequence
from typing import TYPE_CHECKING, Any, cast

from app_framework.database.errors import StaleTableError
from app_framework.distribution.copies.messages import Read, keep_own_version
from app_framework.distribution.copies.remote_cube import RemoteCube
from app_framework.olap.access.reads import READS, CubeProxy, find_request
from app_framework.olap.periods.relative_dates import RelativeDates
from app_framework.security.cube_rules import WHOLE, ReadablePart

if TYPE_CHECKING:
    from app_framework.database import CommitListener, Database
    from app_framework.distribution.copies.cube_copies import CubeCopies
    from app_framework.olap.access.own_rows import OwnRows
    from app_framework.olap.interfaces import CubeBatch, Queryable
    from app_framework.olap.query import CubeQuery

_AWAITED = ("query", "query_in_bulk", "query_arrow", "query_stream", "drillthrough")


class CopiedCube(CubeProxy):
    """A proxy with the class and the attributes of a cube of this node. Only its reads may go to another node.

    Args:
        local: the cube, or its readable part.
        copies: the nodes that can serve the cube.
        part: the part that `local` shows.
    """

    __slots__ = ("_remote", "copies", "dates", "local")
    spans_nodes = True

    def __init__(self, local: Queryable, copies: CubeCopies, part: ReadablePart = WHOLE) -> None:
        self.local = local
        self.copies = copies
        self._remote = RemoteCube(local, copies, part)
        dates = local.dates
        assert dates is not None, "cubes over a database and query cubes resolve periods"
        self.dates = RelativeDates(cast("Queryable", self), dates.clock, dates.model_for)

    def listen(self) -> CommitListener:
        """Return a listener that also receives the commits of the node that answers instead of this one."""
        listener = self.local.listen()
        self.copies.cluster.add_listener(self.copies.name, listener)
        return listener

    def readable(self, part: ReadablePart) -> CopiedCube:
        """Return the cube that answers as if only a part of its rows and names existed."""
        return CopiedCube(self.local.readable(part), self.copies.for_part(part), part)

    def read_condition(self) -> str:
        """Return the condition of the serving node."""
        return self._choose_cube().read_condition()

    def read_lasting_condition(self) -> str | None:
        """Return the lasting condition, which is known only while this node serves."""
        return self.local.read_lasting_condition() if self.copies.serves_here() else None

    def find_own_rows(self) -> OwnRows | None:
        """Return the rows of its user, whose changes are tracked only while this node serves."""
        return self.local.find_own_rows() if self.copies.serves_here() else None

    def find_tables(self) -> tuple[Database, Collection[str]] | None:
        """Return the tables of this node while it serves."""
        return self.local.find_tables() if self.copies.serves_here() else None

    def list_branches(self) -> Collection[str]:
        """Return the branches of the serving node."""
        return self._choose_cube().list_branches()

    def run_from_thread[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in an event loop where it can reach the serving node."""
        return self._choose_cube().run_from_thread(work)

    def has_same_rows(self, query: CubeQuery, old: Mapping[str, int], new: Mapping[str, int]) -> bool:
        """Return whether this node serves a query, and knows that its tables have not changed."""
        copies = self.copies
        return copies.serves_here(query) and self.local.has_same_rows(keep_own_version(query, copies.node), old, new)

    async def catch_up(self, query: CubeQuery) -> None:
        """Wait until the commits that a query must see are known, on whichever node serves it."""
        if self.copies.serves_here(query):
            await self.copies.confirm(query)
            await self.local.catch_up(keep_own_version(query, self.copies.node))
        else:
            await self._remote.catch_up(query)

    def open_batch(self, queries: Sequence[CubeQuery]) -> CubeBatch | None:
        """Return the batch of the local cube, if this node computes all queries."""
        return self.local.open_batch(queries) if all(map(self.reads_here, queries)) else None

    def reads_here(self, query: Read | None) -> bool:
        """Return whether this node computes a query as it is."""
        return (
            self.copies.serves_here(query)
            and not self.copies.list_unconfirmed(query)
            and (query is None or keep_own_version(query, self.copies.node) is query)
        )

    def _af_find(self) -> Queryable:
        return self.local

    def _af_read(self, method: str, /, *args: Any, **kwargs: Any) -> Any:
        if (parameter := READS[method]) is None:
            return getattr(self._choose_cube(), method)(*args, **kwargs)
        read = find_request(method, args, kwargs)
        kwargs.pop(parameter, None)
        if method in _AWAITED and read is not None and read.fresh:
            return self._read_fresh(method, read, *args[1:], **kwargs)
        if self.copies.list_unconfirmed(read) and self.copies.serves_here(read):
            if method in _AWAITED:
                return self._read_confirmed(method, read, *args[1:], **kwargs)
            if method.endswith("_sync"):
                self.copies.cluster.run_from_thread(self.copies.confirm(read))
        return self._route(method, read, *args[1:], **kwargs)

    async def _read_confirmed(self, method: str, read: Read | None, /, *args: Any, **kwargs: Any) -> Any:
        await self.copies.confirm(read)
        return await getattr(self.local, method)(read, *args, **kwargs)

    async def _read_fresh(self, method: str, read: Read, /, *args: Any, **kwargs: Any) -> Any:
        """Answer a request with `fresh`. It may be the first to find that this node cannot reach the source."""
        try:
            return await self._route(method, read, *args, **kwargs)
        except StaleTableError:
            if not self.copies.has_current_peer(read):
                raise
        return await getattr(self._remote, method)(read, *args, **kwargs)

    def _route(self, method: str, read: Read | None, /, *args: Any, **kwargs: Any) -> Any:
        """Call a method of the cube that can answer a query or a drillthrough."""
        copies = self.copies
        # A result with a warning is better than none, if this thread cannot wait for a current copy.
        must_stay = method.endswith("_sync") and not copies.cluster.can_block and copies.is_caught_up
        if copies.serves_here(read) or (must_stay and copies.node in copies.list_allowed(read)):
            return getattr(self.local, method)(read and keep_own_version(read, copies.node), *args, **kwargs)
        return getattr(self._remote, method)(read, *args, **kwargs)

    def _choose_cube(self) -> Queryable | RemoteCube:
        """Return the cube that serves ordinary requests now."""
        return self.local if self.copies.serves_here() else self._remote

    def __setattr__(self, name: str, value: object) -> None:
        object.__setattr__(self if name in CopiedCube.__slots__ else self.local, name, value)


def unwrap(cube: Queryable) -> Queryable:
    """Return the cube that reads only the rows of this node."""
    proxy: object = cube
    return proxy.local if isinstance(proxy, CopiedCube) else cube
