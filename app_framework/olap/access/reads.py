"""The list of a cube's reads, and the proxy that intercepts them for any kind of cube."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from app_framework.olap.interfaces import Queryable

READS: Mapping[str, str | None] = {
    **dict.fromkeys(("query", "query_arrow", "query_stream", "query_sync", "explain", "explain_sync"), "query"),
    **dict.fromkeys(("query_in_bulk", "check", "plan", "tables", "untouched", "versions"), "query"),
    **dict.fromkeys(("drillthrough", "drillthrough_sync", "check_drillthrough"), "drillthrough"),
    "members": None,
}
"""The methods whose results depend on the rows of a branch, each with the parameter that takes the request."""


class CubeProxy:
    """Has the attributes and the class of a cube. Calls of its reads go through `_af_read`."""

    __slots__ = ()

    def _af_find(self) -> Queryable:
        """Return the cube."""
        raise NotImplementedError

    def _af_read(self, method: str, /, *args: Any, **kwargs: Any) -> Any:
        return getattr(self._af_find(), method)(*args, **kwargs)

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return self._af_find().__class__

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._af_find(), name)  # not every kind of cube has every read
        return partial(self._af_read, name) if name in READS else found

    def __repr__(self) -> str:
        return repr(self._af_find())


def find_request(method: str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Any:
    """Return the query or the drillthrough among the arguments of a read, None if it has neither."""
    if (parameter := READS[method]) is None:
        return None
    return args[0] if args else kwargs.get(parameter)
