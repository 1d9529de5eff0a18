"""Lets the reload of a page read the change of which its WebSocket has told, on whichever process it lands.

The request repeats the last message of the WebSocket, its signal. In a cluster, the signal's versions become the
`min-version` of its queries. Workers and separate nodes count their own versions, so they read their sources instead.
"""

from __future__ import annotations

import json
import math
import re
import secrets
import time
from collections.abc import Mapping
from contextlib import suppress
from copy import copy
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote
from weakref import WeakKeyDictionary

from app_framework.database.feeding.refresh import catch_up_sources, has_read_sources
from app_framework.errors import ServiceUnavailableError, UserError
from app_framework.olap.freshness import describe_state
from app_framework.olap.query import CubeQuery
from app_framework.olap.scenarios.level import uses_branch_level
from app_framework.web.access import access_of
from app_framework.web.content.http_headers import values_of
from app_framework.web.errors import InvalidBodyError

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from app_framework.olap.interfaces import Queryable
    from app_framework.olap.manager import Manager

STATE_HEADERS = {
    "X-State": "With `state=true` in `Accept`: the `state` that a quiet continuous query has in this process.",
    "X-Process": "With it, if only this process knows the `versions`: the `process` of its continuous queries.",
    "X-Signal-Wait": "With `signal` in `Accept`: 0 if the result has its change, else the seconds until a retry.",
}
WAIT_S = 2.0
"""The longest time that a request waits for the sources."""
RETRY_S = 1.0
SETTLED_S = 30.0
"""The time after which each copy has a write to the cluster, or warns that it has missed one."""
SIGNAL_CHARS_MAX = 8_000

_PARAMETER = re.compile(r";\s*signal=([^;,\s]*)")
_processes: WeakKeyDictionary[Manager, str] = WeakKeyDictionary()


@dataclass(frozen=True, slots=True)
class Signal:
    """A message of a continuous query, as a request repeats it."""

    process: str  # the one that has sent it; empty if its release does not say so
    versions: Mapping[str, int]
    received_s: float  # a monotonic time of this process, at which the client had it already


@dataclass(slots=True)
class Reload:
    """The requirements of one request on the data of a cube, and the headers that say whether they are met."""

    manager: Manager
    cube: str
    headers: dict[str, str] = field(default_factory=dict)
    signal: Signal | None = None  # one whose versions the queries have to name
    _versions: dict[tuple[str, bool], Mapping[str, int]] = field(default_factory=dict)

    async def extend_query(self, query: CubeQuery) -> CubeQuery:
        """Return a query that reads at least the versions of the signal."""
        if self.signal is None or query.version is not None:
            return query
        key = query.branch, uses_branch_level(query)
        if key not in self._versions:
            self._versions[key] = await self._reach_versions(self.signal, query)
        least = dict(query.min_version)
        for node, version in self._versions[key].items():
            least[node] = max(version, least.get(node, 0))
        return query.copy_with(min_version=least)

    async def extend_scope(self, scope: Mapping[str, Any]) -> dict[str, Any]:
        """Return the same for the fields that the queries of a period share."""
        if self.signal is None:
            return {**scope}
        query = await self.extend_query(CubeQuery.parse({**scope, "measures": ["-"]}))
        return {**scope, "min-version": dict(query.min_version)}

    async def _reach_versions(self, signal: Signal, query: CubeQuery) -> Mapping[str, int]:
        """Return the versions that a query can name. If their node is gone, a page is better served by another one."""
        is_comparison = uses_branch_level(query)
        versions = {key: version for key, version in signal.versions.items() if is_comparison or "@" not in key}
        named = query.copy_with(min_version=versions)
        with suppress(ServiceUnavailableError, UserError):
            cube = self.manager.route_query(self.cube, query)
            await cube.catch_up(named)
            if _is_available(cube, named) or not _is_available(cube, query):
                return versions
        await self.read_sources(signal, unless_local_s=RETRY_S)
        return {}

    async def read_sources(self, signal: Signal, *, unless_local_s: float = 0.0) -> None:
        """Wait until this process has read the sources after a signal, or note when the client should ask again."""
        wait_s = unless_local_s
        if local := self.manager.cube(self.cube).find_tables():
            wait_s = await catch_up_sources(*local, signal.received_s, WAIT_S)
        if wait_s:
            self.headers["X-Signal-Wait"] = str(math.ceil(wait_s))

    def add_headers(self, response: Response) -> Response:
        """Return a response with the headers. The given one stays as it is, because the cache may send it again."""
        if not self.headers:
            return response
        added = [(name.lower().encode(), value.encode()) for name, value in self.headers.items()]
        copied = copy(response)
        copied.raw_headers = [*response.raw_headers, *added]
        return copied


async def prepare_reload(request: Request, manager: Manager, name: str | None) -> Reload:
    """Return what a request requires of a cube. Call it before the cube is queried.

    Raises:
        InvalidBodyError: its signal cannot be read.
    """
    reload = Reload(manager, name or "")
    accept = ",".join(values_of(request, b"accept"))
    if "state=true" not in accept and "signal=" not in accept:
        return reload
    signal = _read_signal(accept)
    if name is None and signal is not None:
        raise InvalidBodyError("a batch with a `signal` has queries to one cube", field="Accept")
    if name is None or not access_of(request).allows("POST", f"/cubes/{name}/query"):
        return reload
    with suppress(ServiceUnavailableError, UserError):  # the query reports it
        cube = manager.cube(name)
        process = identify_process(manager)
        if signal is not None:
            reload.headers["X-Signal-Wait"] = "0"
        if signal is not None and signal.process != process:
            if not cube.spans_nodes:
                await reload.read_sources(signal)
            elif not _has_settled(signal, manager, name):
                reload.signal = signal
        reload.headers["X-State"] = describe_state(cube)
        if not cube.spans_nodes:
            reload.headers["X-Process"] = process
    return reload


def identify_process(manager: Manager) -> str:
    """Return a text that no other process has, and this one only until it stops."""
    whole = manager.unrestricted()
    if whole not in _processes:
        _processes[whole] = secrets.token_hex(8)
    return _processes[whole]


def _is_available(cube: Queryable, query: CubeQuery) -> bool:
    """Return whether the nodes that a query would read respond."""
    with suppress(ServiceUnavailableError, UserError):
        cube.versions(query)
        return True
    return False


def _has_settled(signal: Signal, manager: Manager, name: str) -> bool:
    """Return whether the copy of this node has the change of an old signal, so that it need not forward requests."""
    if time.monotonic() - signal.received_s < SETTLED_S:
        return False
    local = manager.cube(name).find_tables()
    return local is not None and has_read_sources(*local, signal.received_s)


def _read_signal(accept: str) -> Signal | None:
    found = _PARAMETER.search(accept)
    if found is None:
        return None
    if len(found[1]) > SIGNAL_CHARS_MAX:
        raise InvalidBodyError(f"`signal` has more than {SIGNAL_CHARS_MAX:,} characters", field="Accept")
    with suppress(ValueError, OverflowError, RecursionError, UserError):
        match json.loads(unquote(found[1])):
            case {"versions": dict(versions), "age": int(age_s) | float(age_s), **others} if 0 <= age_s < math.inf:
                query = CubeQuery.parse({"measures": ["-"], "min-version": versions})
                return Signal(str(others.get("process", "")), query.min_version, time.monotonic() - age_s)
    raise InvalidBodyError('`signal` is percent-encoded JSON: {"process": …, "versions": …, "age": …}', field="Accept")
