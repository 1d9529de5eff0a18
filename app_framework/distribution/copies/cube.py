"""The cube over whole copies, which decides for each request whether this node answers it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, cast

from app_framework.database.errors import StaleTableError
from app_framework.distribution.copies.messages import Read, keep_own_version
from app_framework.distribution.copies.remote_cube import RemoteCube
from app_framework.olap.access.reads import READS, CubeProxy, find_request
from app_framework.olap.relative_dates import RelativeDates, dates_of
from app_framework.security.cube_rules import WHOLE, ReadablePart

if TYPE_CHECKING:
    from app_framework.database import CommitListener
    from app_framework.distribution.copies.cube_copies import CubeCopies
    from app_framework.olap.interfaces import Queryable
    from app_framework.olap.query import CubeQuery

_AWAITED = ("query", "query_arrow", "query_stream", "drillthrough")


def _route_member(name: str) -> Any:
    """Return a property with a member of the cube that answers ordinary requests now."""
    return property(lambda cube: getattr(cube._local if cube._copies.serves_here() else cube._remote, name))


class CopiedCube(CubeProxy):
    """A proxy with the class and the attributes of a cube of this node. Only its reads may go to another node.

    Args:
        local: the cube, or its readable part.
        copies: the nodes that can answer for the cube.
        part: the part that `local` shows.
    """

    __slots__ = ("_copies", "_dates", "_local", "_remote")

    def __init__(self, local: Queryable, copies: CubeCopies, part: ReadablePart = WHOLE) -> None:
        self._local = local
        self._copies = copies
        self._remote = RemoteCube(local, copies, part)
        dates = dates_of(local)
        assert dates is not None, "cubes over a database and query cubes resolve periods"
        self._dates = RelativeDates(cast("Queryable", self), dates._clock, dates._model_for)

    _condition = _route_member("_condition")
    _list_branches = _route_member("_list_branches")
    _run_from_thread = _route_member("_run_from_thread")

    def listen(self) -> CommitListener:
        """Return a listener that also receives the commits of the node that answers instead of this one."""
        listener = self._local.listen()
        self._copies.cluster.add_listener(self._copies.name, listener)
        return listener

    def readable(self, part: ReadablePart) -> CopiedCube:
        """Return the cube that answers as if only a part of its rows and names existed."""
        return CopiedCube(self._local.readable(part), self._copies, part)

    def _af_find(self) -> Queryable:
        return self._local

    def _af_read(self, method: str, /, *args: Any, **kwargs: Any) -> Any:
        if (parameter := READS[method]) is None:
            return getattr(self._local if self._copies.serves_here() else self._remote, method)(*args, **kwargs)
        read = find_request(method, args, kwargs)
        kwargs.pop(parameter, None)
        if method in _AWAITED and read is not None and read.fresh:
            return self._read_fresh(method, read, *args[1:], **kwargs)
        return self._route(method, read, *args[1:], **kwargs)

    async def _read_fresh(self, method: str, read: Read, /, *args: Any, **kwargs: Any) -> Any:
        """Answer a request with `fresh`. It may be the first to find that this node cannot reach the source."""
        try:
            return await self._route(method, read, *args, **kwargs)
        except StaleTableError:
            if not self._copies.has_current_peer(read):
                raise
        return await getattr(self._remote, method)(read, *args, **kwargs)

    def _route(self, method: str, read: Read | None, /, *args: Any, **kwargs: Any) -> Any:
        """Call a method of the cube that can answer a query or a drillthrough."""
        copies = self._copies
        # A marked answer is better than none, if this thread cannot wait for a current copy.
        must_stay = method.endswith("_sync") and not copies.cluster.can_block and copies.is_caught_up
        if copies.serves_here(read) or (must_stay and copies.node in copies.list_allowed(read)):
            return getattr(self._local, method)(read and keep_own_version(read, copies.node), *args, **kwargs)
        return getattr(self._remote, method)(read, *args, **kwargs)

    def _has_same_rows(self, query: CubeQuery, old: Mapping[str, int], new: Mapping[str, int]) -> Any:
        return self._route("_has_same_rows", query, old, new)

    def _catch_up(self, query: CubeQuery) -> Any:
        return self._route("_catch_up", query)

    def _open_batch(self, queries: Any) -> Any:
        return cast("Any", self._local)._open_batch(queries) if all(map(self._reads_here, queries)) else None

    def _reads_here(self, query: Read | None = None) -> bool:
        return self._copies.serves_here(query) and (
            query is None or keep_own_version(query, self._copies.node) is query
        )

    @property
    def _af_base_cube(self) -> CopiedCube:
        return self

    def __setattr__(self, name: str, value: object) -> None:
        object.__setattr__(self if name in CopiedCube.__slots__ else self._local, name, value)


def unwrap(cube: Queryable) -> Queryable:
    """Return the cube that reads only the rows of this node."""
    return cube._local if isinstance(cube, CopiedCube) else cube
