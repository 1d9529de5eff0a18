"""The answers of a continuous query, read from the WebSocket of any node that responds."""

from __future__ import annotations

import json
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing
from copy import copy
from decimal import Decimal
from typing import TYPE_CHECKING, Any

import httpx

from app_framework._internal.concurrency.late_imports import import_in_thread
from app_framework._internal.system.authorities import create_web_context, describe_certificate_error
from app_framework.client.access.cubes import FollowEvent, TemporaryFailure
from app_framework.client.answer import Answer
from app_framework.client.continued_stream import continued
from app_framework.client.errors import AnswerLostError, MissingLibraryError, problem_error
from app_framework.client.failover import Attempt, NodeFailedError, Request, error_of
from app_framework.client.query_document import plain
from app_framework.errors import ServiceUnavailableError

if TYPE_CHECKING:
    from websockets.asyncio.client import ClientConnection

    from app_framework.client.sender import Sender

OPEN_S = 10.0
"""Seconds to wait for a connection before the next node is tried."""

_ID = "1"


class AnswerStream:
    """One continuous query. If the connection is lost, it is registered again."""

    def __init__(self, client: Sender, path: str, query: Mapping[str, Any]) -> None:
        self._client = client
        self._path = path
        self._query = query

    async def read(self) -> AsyncGenerator[FollowEvent]:
        """Yield what `CubeAccess.follow` describes. Message types of newer nodes are skipped."""
        document: dict[str, Any] = {}
        answer: Answer | None = None
        texts = continued(f"continuous query {self._path}", self._received, describe_loss=TemporaryFailure)
        async with aclosing(texts):
            async for text in texts:
                if isinstance(text, TemporaryFailure):
                    yield text
                    continue
                match message := json.loads(text or "null", parse_float=Decimal):
                    case None:
                        yield None
                    case {"type": "problem", "retrying": is_retried, "problem": problem}:
                        error = problem_error(self._client.url + self._path, int(problem["status"]), problem)
                        yield TemporaryFailure(error) if is_retried else error
                    case {"type": "view" | "changes" as kind}:
                        document = message if kind == "view" else document | changed(document, message)
                        yield (answer := Answer(document))
                    case {"type": "seen", "versions": versions} if answer is not None:
                        answer = copy(answer)
                        answer.versions = versions
                        yield answer

    async def _received(self) -> AsyncGenerator[str | TemporaryFailure]:
        """Send the query to the first node that responds, and yield its messages after an empty one.

        Raises:
            UnreachableError: if no node responds.
            ProblemError: if a node refuses the query, or if no node can respond now.
            AnswerLostError: if the connection is lost.
        """
        try:
            from websockets.exceptions import ConnectionClosed
        except ModuleNotFoundError:
            raise MissingLibraryError("websockets", "continuous queries") from None
        socket = await self._client.failover.try_nodes(Request("GET", self._path), self._connected)
        try:
            await socket.send(json.dumps({"type": "register", "id": _ID, "query": self._query}, default=plain))
            yield ""
            while True:
                yield str(await socket.recv())
        except ConnectionClosed as error:
            raise AnswerLostError(self._path, str(error)) from None
        finally:
            await socket.close()

    async def _connected(self, attempt: Attempt) -> ClientConnection:
        await import_in_thread("websockets.asyncio.client")
        from websockets.asyncio.client import connect
        from websockets.exceptions import InvalidStatus, WebSocketException

        url = attempt.url + self._path
        authorization = self._client.authorization
        try:
            return await connect(
                url.replace("http", "ws", 1),
                additional_headers={"Authorization": authorization} if authorization else {},
                open_timeout=OPEN_S,
                max_size=None,
                proxy=None,
                ssl=(self._client.tls or create_web_context()) if url.startswith("https") else None,
            )
        except InvalidStatus as error:
            found = error.response
            response = httpx.Response(found.status_code, content=bytes(found.body), request=httpx.Request("GET", url))
            problem = error_of(response)
            # This node may be starting or behind a proxy, and another one, or the same one later, may respond.
            if isinstance(problem, ServiceUnavailableError):
                raise NodeFailedError.by(problem) from None
            if problem.status >= 500:
                raise NodeFailedError(problem.detail) from None
            raise problem from None
        except (OSError, WebSocketException) as error:  # a timeout is an OSError
            raise NodeFailedError(
                describe_certificate_error(error) or str(error) or "it does not respond in time"
            ) from None


def changed(document: Mapping[str, Any], message: Mapping[str, Any]) -> dict[str, Any]:
    """Return a result after a change: rows are removed by their old positions and inserted at their new ones.

    >>> before = {"rows": [["cup", 1], ["tea", 2]], "grouping": [0, 0]}
    >>> news = {"versions": {"till": 8}, "removed": [1], "at": [1, 2], "rows": [["pot", 1], ["tea", 3]],
    ...         "grouping": [0, 0]}
    >>> changed(before, news)["rows"]
    [['cup', 1], ['pot', 1], ['tea', 3]]
    """
    result = {"versions": message["versions"]}
    gone = set(message["removed"])
    rows = _apply_patch(document["rows"], gone, message["at"], message["rows"])
    grouping = _apply_patch(document["grouping"], gone, message["at"], message["grouping"])
    return {**result, "rows": rows, "grouping": grouping, "elapsed_ms": message.get("elapsed_ms", 0.0)}


def _apply_patch(before: Sequence[Any], gone: set[int], at: Sequence[int], put: Sequence[Any]) -> list[Any]:
    unchanged = iter([row for place, row in enumerate(before) if place not in gone])
    new = dict(zip(at, put, strict=True))
    size = len(before) - len(gone) + len(new)
    return [new[place] if place in new else next(unchanged) for place in range(size)]
