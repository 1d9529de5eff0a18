"""The headers by which a client finds out whether a response has a change of which its WebSocket has told.

Each worker of a server copies the sources by itself and counts its own versions. A response with the `state` of the
WebSocket has versions that can be compared. Another one has the change if its worker has read the sources since then.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from copy import copy
from typing import TYPE_CHECKING

from app_framework.database.feeding.refresh import read_source_age_s
from app_framework.errors import ServiceUnavailableError, UserError
from app_framework.olap.base_cube import as_base
from app_framework.olap.cube import Cube
from app_framework.olap.freshness import describe_state
from app_framework.olap.protected_tables import tables_behind
from app_framework.web.access import access_of
from app_framework.web.content.http_headers import values_of

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from app_framework.olap.interfaces import Queryable
    from app_framework.olap.manager import Manager

STATE_HEADERS = {
    "X-State": "With `state=true` in `Accept`: the `state` that a quiet continuous query has in this process.",
    "X-Source-Age": "With it, if tables poll their sources: the seconds within which they have read all changes.",
}


def read_state_headers(request: Request, manager: Manager, name: str) -> Mapping[str, str]:
    """Return the headers about a cube if the client has requested them. Call it before the cube is queried."""
    headers: dict[str, str] = {}
    is_requested = any("state=true" in accept for accept in values_of(request, b"accept"))
    if is_requested and access_of(request).allows("POST", f"/cubes/{name}/query"):
        with suppress(ServiceUnavailableError, UserError):  # the query reports it
            cube = manager.cube(name)
            headers["X-State"] = describe_state(cube)
            if (age_s := _read_age_s(cube)) is not None:
                headers["X-Source-Age"] = f"{age_s:.3f}"
    return headers


def _read_age_s(cube: Queryable) -> float | None:
    if isinstance(cube, Cube):
        return read_source_age_s(cube.database, tables_behind(cube.model, {}))
    if own := as_base(cube).find_own_rows():  # a cube with parts, which may read any table of its node
        return read_source_age_s(own.database, own.database.tables)
    return None


def add_headers(response: Response, headers: Mapping[str, str]) -> Response:
    """Return a response with further headers. The given one stays as it is, because the cache may send it again."""
    if not headers:
        return response
    added = [(name.lower().encode(), value.encode()) for name, value in headers.items()]
    copied = copy(response)
    copied.raw_headers = [*response.raw_headers, *added]
    return copied
