"""The cube over whole copies, which decides for each request whether this node answers it."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, cast

from app_framework.distribution.copies.messages import Read, keep_own_version
from app_framework.distribution.copies.remote_cube import RemoteCube
from app_framework.olap.relative_dates import RelativeDates, dates_of
from app_framework.security.cube_rules import WHOLE, ReadablePart

if TYPE_CHECKING:
    from app_framework.database import CommitListener
    from app_framework.distribution.copies.cube_copies import CubeCopies
    from app_framework.olap.manager import Queryable


def _route_request(method: str) -> Callable[..., Any]:
    """Return a method whose first argument, a query or a drillthrough, decides which cube is called."""

    def call(cube: CopiedCube, *args: Any, **kwargs: Any) -> Any:
        read = args[0] if args else kwargs.pop("query", None) or kwargs.pop("drillthrough", None)
        if cube._is_local(read):
            return getattr(cube._local, method)(read and keep_own_version(read, cube._copies), *args[1:], **kwargs)
        return getattr(cube._remote, method)(read, *args[1:], **kwargs)

    return call


def _route_member(name: str) -> Any:
    """Return a property with a member of the cube that answers ordinary requests now."""
    return property(lambda cube: getattr(cube._local if cube._copies.is_caught_up else cube._remote, name))


class CopiedCube:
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

    query = _route_request("query")
    query_sync = _route_request("query_sync")
    query_arrow = _route_request("query_arrow")
    query_stream = _route_request("query_stream")
    explain = _route_request("explain")
    explain_sync = _route_request("explain_sync")
    drillthrough = _route_request("drillthrough")
    drillthrough_sync = _route_request("drillthrough_sync")
    check = _route_request("check")
    check_drillthrough = _route_request("check_drillthrough")
    versions = _route_request("versions")
    tables = _route_request("tables")
    untouched = _route_request("untouched")
    _has_same_rows = _route_request("_has_same_rows")
    _catch_up = _route_request("_catch_up")
    members = _route_member("members")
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

    def _is_local(self, read: Read | None) -> bool:
        copies = self._copies
        return copies.is_caught_up and (read is None or copies.node in copies.list_allowed(read))

    def _open_batch(self, queries: Any) -> Any:
        return cast("Any", self._local)._open_batch(queries) if all(map(self._reads_here, queries)) else None

    def _reads_here(self, query: Read | None = None) -> bool:
        return self._is_local(query) and (query is None or keep_own_version(query, self._copies) is query)

    @property
    def _af_base_cube(self) -> CopiedCube:
        return self

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return self._local.__class__

    def __getattr__(self, name: str) -> Any:
        return getattr(self._local, name)

    def __setattr__(self, name: str, value: object) -> None:
        object.__setattr__(self if name in CopiedCube.__slots__ else self._local, name, value)

    def __repr__(self) -> str:
        return repr(self._local)


def unwrap(cube: Queryable) -> Queryable:
    """Return the cube that reads only the rows of this node."""
    return cube._local if isinstance(cube, CopiedCube) else cube
