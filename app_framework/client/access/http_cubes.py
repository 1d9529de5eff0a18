"""The cubes of a remote node."""

from __future__ import annotations

import json
import secrets
from collections.abc import AsyncGenerator, Sequence
from decimal import Decimal
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode

from app_framework._internal.text.durations import find_seconds
from app_framework.client.access.cubes import ARROW, CubeAccess, FollowEvent, choose_media_type
from app_framework.client.access.http_stream import AnswerStream
from app_framework.client.access.modes import over_http
from app_framework.client.answer import Answer, CellRows
from app_framework.client.cube_writes import BranchChange, CubeCommit, CubeWrite, WrittenVersions
from app_framework.client.description import Document
from app_framework.client.distribution import CubeDistribution
from app_framework.client.errors import AnswerLostError, ProblemError, UnavailableProblemError, problem_error
from app_framework.client.node_choice import MAYBE_WRITTEN
from app_framework.errors import ServiceUnavailableError

if TYPE_CHECKING:
    from app_framework.client.sender import Sender

TRAVEL_S = 5.0
"""Seconds to wait for a response beyond the time limit of the node."""

DISPLAY_S = 3.0
"""Seconds to wait for the description of a cube that a shell or notebook shows."""


class HttpCubeAccess(CubeAccess):
    """Sends the requests for cubes through a client."""

    def __init__(self, client: Sender) -> None:
        self._client = client
        self._written = WrittenVersions()

    @property
    def place(self) -> str:
        """The URL of the node that gets the next request."""
        return self._client.url

    @over_http
    def describe(self, cube: str | None, /, *, for_display: bool = False) -> dict[str, Any]:
        """Request a description."""
        path = "/cubes" if cube is None else _build_path(cube)
        found: dict[str, Any] = self._client.get_json(path, timeout_s=DISPLAY_S if for_display else None)
        return found

    @over_http
    def query(self, cube: str, query: Document, /) -> Answer:
        """Send a query."""
        return Answer.of_response(self._post(cube, "query", query, choose_media_type())[0])

    @over_http
    def query_all(self, queries: Sequence[Document], /) -> list[Answer | ProblemError]:
        """Send several queries in one request."""
        limit_s = max(map(self._find_time_limit_s, queries), default=None)
        sent = [self._written.require(str(query.get("cube")), query) for query in queries]
        body = self._client.post("/cubes/query", sent, replaces=True, timeout_s=limit_s)
        return [
            problem_error(f"{self.place}/cubes/query", int(result["status"]), result)
            if "code" in result
            else Answer(result)
            for result in json.loads(body, parse_float=Decimal)
        ]

    @over_http
    def drillthrough(self, cube: str, cell: Document, /) -> CellRows:
        """Send a drillthrough."""
        return CellRows.of_response(self._post(cube, "drillthrough", cell, choose_media_type())[0])

    @over_http
    def export(self, cube: str, endpoint: str, query: Document, accept: str | None, /) -> tuple[bytes, str]:
        """Request a result in a media type."""
        return self._post(cube, endpoint, query, accept)

    @over_http
    def list_members(self, cube: str, wanted: Document, /) -> Document:
        """Request the members of a level."""
        sent = self._written.require(cube, wanted)
        if "min-version" in sent:
            sent["min-version"] = json.dumps(sent["min-version"])
        found: Document = self._client.get_json(f"{_build_path(cube)}/members?{urlencode(sent)}")
        return found

    @over_http
    def write(self, cube: str, write: CubeWrite, /) -> CubeCommit:
        """Send a write, and remember its versions for the next queries."""
        parameters = urlencode({"branch": write.branch} | ({} if write.node is None else {"node": write.node}))
        action = "rows" if write.format else "delete"
        path = f"{_build_path(cube)}/tables/{quote(write.table, safe='')}/{action}?{parameters}"
        body = write.encode() if write.format else b'{"where":%b}' % write.encode()
        headers = {"Idempotency-Key": _write_key(write)} | ({"Content-Type": ARROW} if write.format == "arrow" else {})
        try:
            response = self._client.post_json(path, body, headers=headers)
        except (AnswerLostError, UnavailableProblemError) as error:
            if not self._may_retry(cube, write, error):
                raise
            response = self._client.post_json(path, body, headers=headers, replaces=True)
        if "version" not in response:  # a cube on one node always sees its own commits
            self._written.note(cube, write.branch, response["versions"])
        return CubeCommit(write.table, response["rows"], response["versions"])

    @over_http
    def change_branch(self, cube: str, change: BranchChange, /) -> None:
        """Send the creation or deletion of a branch."""
        path = f"{_build_path(cube)}/branches"
        if change.action == "create":
            self._client.post_json(path, {"name": change.name, "follow": change.follow})
        else:
            self._client.send("DELETE", f"{path}/{quote(change.name, safe='')}")
        self._written.note_branch(cube, change)

    def follow(self, cube: str, query: Document, /) -> AsyncGenerator[FollowEvent]:
        """Follow a query over a WebSocket."""
        return AnswerStream(self._client, f"{_build_path(cube)}/stream", self._written.require(cube, query)).read()

    def open_distribution(self, cube: str, /) -> CubeDistribution:
        """Return the distribution of a cube on the node that the client was created with."""
        return CubeDistribution(self._client, _build_path(cube))

    def link_studio(self, cube: str, /) -> str:
        """Return the address of a cube's page."""
        return f"{self.place}/studio{_build_path(cube)}"

    def _may_retry(self, cube: str, write: CubeWrite, error: AnswerLostError | ProblemError) -> bool:
        """Return whether a write with an unknown outcome can be retried. Only a table with a log deduplicates it."""
        if isinstance(error, ProblemError) and not error.code.startswith("HTTP_"):  # those are pages of proxies
            return error.code == MAYBE_WRITTEN
        try:
            return write.counts_once(self._client.get_json(_build_path(cube)))
        except ProblemError, ServiceUnavailableError:
            return False

    def _post(self, cube: str, endpoint: str, query: Document, accept: str | None) -> tuple[bytes, str]:
        if endpoint in ("query", "explain", "drillthrough"):
            query = self._written.require(cube, query)
        return self._client.query(f"{_build_path(cube)}/{endpoint}", query, accept, self._find_time_limit_s(query))

    def _find_time_limit_s(self, query: Document) -> float:
        """Return the seconds to wait for a response: those of the client, or more if the query has more time."""
        seconds = find_seconds(query.get("timeout"))
        return max(self._client.timeout_s, seconds + TRAVEL_S) if seconds else self._client.timeout_s


def _write_key(write: CubeWrite) -> str:
    return quote(write.key) if write.key else secrets.token_hex(12)


def _build_path(cube: str) -> str:
    return f"/cubes/{quote(cube, safe='')}"
