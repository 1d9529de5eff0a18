"""The cube over whole copies, which decides for each request whether this node answers it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, cast

from app_framework.database.errors import StaleTableError
from app_framework.distribution.copies.messages import Read, keep_own_version
from app_framework.distribution.copies.remote_cube import RemoteCube
from app_framework.olap.access.reads import READS, CubeProxy, find_request
from app_framework.olap.base_cube import BaseCube, as_base
from app_framework.olap.periods.relative_dates import RelativeDates, dates_of
from app_framework.security.cube_rules import WHOLE, ReadablePart

if TYPE_CHECKING:
    from app_framework.database import CommitListener
    from app_framework.distribution.copies.cube_copies import CubeCopies
    from app_framework.olap.interfaces import CubeBatch, Queryable
    from app_framework.olap.query import CubeQuery

_AWAITED = ("query", "_query_in_bulk", "query_arrow", "query_stream", "drillthrough")


class CopiedCube(CubeProxy):
    """A proxy with the class and the attributes of a cube of this node. Only its reads may go to another node.

    Args:
        local: the cube, or its readable part.
        copies: the nodes that can serve the cube.
        part: the part that `local` shows.
    """

    __slots__ = ("_af_base_cube", "_dates", "_remote", "_remote_base", "copies", "local")

    def __init__(self, local: Queryable, copies: CubeCopies, part: ReadablePart = WHOLE) -> None:
        self.local = local
        self.copies = copies
        self._remote = RemoteCube(local, copies, part)
        dates = dates_of(local)
        assert dates is not None, "cubes over a database and query cubes resolve periods"
        self._dates = RelativeDates(cast("Queryable", self), dates.clock, dates.model_for)
        self._remote_base = self._remote.base
        self._af_base_cube = replace(
            as_base(local),
            read_condition=lambda: self._choose_base().read_condition(),
            find_dates=lambda: self._dates,
            has_same_rows=self._has_same_rows,
            catch_up=self._catch_up,
            find_own_rows=lambda: self._choose_base().find_own_rows(),
            read_lasting_condition=lambda: self._choose_base().read_lasting_condition(),
            list_branches=lambda: self._choose_base().list_branches(),
            open_batch=self._open_batch,
            run_from_thread=lambda work: self._choose_base().run_from_thread(work),
            reads_here=self._reads_here,
            find_tables=lambda: as_base(local).find_tables() if copies.serves_here() else None,
            spans_nodes=lambda: True,
        )

    def listen(self) -> CommitListener:
        """Return a listener that also receives the commits of the node that answers instead of this one."""
        listener = self.local.listen()
        self.copies.cluster.add_listener(self.copies.name, listener)
        return listener

    def readable(self, part: ReadablePart) -> CopiedCube:
        """Return the cube that answers as if only a part of its rows and names existed."""
        return CopiedCube(self.local.readable(part), self.copies.for_part(part), part)

    def _af_find(self) -> Queryable:
        return self.local

    def _af_read(self, method: str, /, *args: Any, **kwargs: Any) -> Any:
        if (parameter := READS[method]) is None:
            return getattr(self.local if self.copies.serves_here() else self._remote, method)(*args, **kwargs)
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

    def _choose_base(self) -> BaseCube:
        """Return the internal operations of the cube that serves ordinary requests now."""
        return as_base(self.local) if self.copies.serves_here() else self._remote_base

    def _has_same_rows(self, query: CubeQuery, old: Mapping[str, int], new: Mapping[str, int]) -> bool:
        if self.copies.serves_here(query):
            return as_base(self.local).has_same_rows(keep_own_version(query, self.copies.node), old, new)
        return self._remote_base.has_same_rows(query, old, new)

    async def _catch_up(self, query: CubeQuery) -> None:
        if self.copies.serves_here(query):
            await self.copies.confirm(query)
            await as_base(self.local).catch_up(keep_own_version(query, self.copies.node))
        else:
            await self._remote_base.catch_up(query)

    def _open_batch(self, queries: Sequence[CubeQuery]) -> CubeBatch | None:
        return as_base(self.local).open_batch(queries) if all(map(self._reads_here, queries)) else None

    def _reads_here(self, query: Read | None) -> bool:
        return (
            self.copies.serves_here(query)
            and not self.copies.list_unconfirmed(query)
            and (query is None or keep_own_version(query, self.copies.node) is query)
        )

    def __setattr__(self, name: str, value: object) -> None:
        object.__setattr__(self if name in CopiedCube.__slots__ else self.local, name, value)


def unwrap(cube: Queryable) -> Queryable:
    """Return the cube that reads only the rows of this node."""
    return cube.local if isinstance(cube, CopiedCube) else cube
