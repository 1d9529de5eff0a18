"""A continuous query, which returns an answer at once and after every commit that changes it.

with client.cubes["till"].follow(["revenue"], levels=["item"]) as follow:
    for answer in follow:
        print(answer)
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import AsyncGenerator, Mapping, Sequence
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Self

import httpx

from app_framework.client.answer import Answer
from app_framework.client.background_loop import BACKGROUND
from app_framework.client.continued_stream import continued
from app_framework.client.errors import AnswerLostError, MissingLibraryError, problem_error
from app_framework.client.failover import Attempt, NodeFailedError, Request, error_of
from app_framework.client.query_document import plain
from app_framework.errors import ServiceUnavailableError

if TYPE_CHECKING:
    from websockets.asyncio.client import ClientConnection

    from app_framework.client.client import Client

OPEN_S = 10.0
"""Seconds to wait for a connection before the next node is tried."""

_ID = "1"


class Following:
    """A continuous query: iterate over its answers, or read `answer` after `next`.

    If the connection is lost, the same or another node of the cluster is tried until one answers, and the answer is
    read again. One thread may read answers, any thread may close the query.

    Args:
        client: knows the nodes.
        path: the path of the cube.
        question: the query as a JSON document.

    Attributes:
        answer: the newest answer; None before the first one.
        versions: the newest data version of each node for which the answer is valid.
    """

    def __init__(self, client: Client, path: str, question: Mapping[str, Any]) -> None:
        self.answer: Answer | None = None
        self.versions: Mapping[str, int] = {}
        self._client = client
        self._path = f"{path}/stream"
        self._query = dict(question)
        self._document: dict[str, Any] = {}
        self._messages = continued(f"continuous query {self._path}", self._received)
        self._coming: asyncio.Task[str] | None = None
        self._is_closed = False
        BACKGROUND.run(self._next_message(None))

    def next(self, timeout_s: float | None = None) -> Answer | None:
        """Return the next answer that differs, or None after the time limit or if the query is closed.

        Args:
            timeout_s: the time limit; None to wait without one.

        Raises:
            ProblemError: if the node cannot answer the query and a retry would not help.
        """
        deadline_s = None if timeout_s is None else time.monotonic() + timeout_s
        while not self._is_closed:
            left_s = None if deadline_s is None else max(deadline_s - time.monotonic(), 0.0)
            text = BACKGROUND.run(self._next_message(left_s))
            if text is None:
                return None
            if text and self._read(json.loads(text, parse_float=Decimal)):
                return self.answer
        return None

    def close(self) -> None:
        """End the query. A waiting `next` returns None."""
        self._is_closed = True
        BACKGROUND.run(self._end())

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Answer:
        answer = self.next()
        if answer is None:
            raise StopIteration
        return answer

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        rows = "no answer yet" if self.answer is None else f"{len(self.answer)} rows"
        return f"<Following {self._path} {rows}>"

    async def _next_message(self, timeout_s: float | None) -> str | None:
        """Return the next message, or None after the time limit or if the query is closed."""
        if self._coming is None:
            self._coming = asyncio.ensure_future(anext(self._messages))
        coming = self._coming
        if not (await asyncio.wait({coming}, timeout=timeout_s))[0]:
            return None
        self._coming = None
        return None if coming.cancelled() else coming.result()

    async def _end(self) -> None:
        if self._coming is not None:
            self._coming.cancel()
            await asyncio.wait({self._coming})
        await self._messages.aclose()

    async def _received(self) -> AsyncGenerator[str, None]:
        """Send the query to the first node that answers, and yield its messages after an empty one.

        Raises:
            UnreachableError: if no node answers.
            ProblemError: if a node refuses the query, or if no node can answer now.
            AnswerLostError: if the connection is lost.
        """
        try:
            from websockets.exceptions import ConnectionClosed
        except ModuleNotFoundError:
            raise MissingLibraryError("websockets", "continuous queries") from None
        socket = await self._client._failover.try_nodes(Request("GET", self._path), self._connected)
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
        from websockets.asyncio.client import connect
        from websockets.exceptions import InvalidStatus, WebSocketException

        url, authorization = attempt.url + self._path, self._client.authorization
        try:
            return await connect(
                url.replace("http", "ws", 1),
                additional_headers={"Authorization": authorization} if authorization else {},
                open_timeout=OPEN_S,
                max_size=None,
                proxy=None,
                ssl=self._client.tls if url.startswith("https") else None,
            )
        except InvalidStatus as error:
            found = error.response
            answer = httpx.Response(found.status_code, content=bytes(found.body), request=httpx.Request("GET", url))
            problem = error_of(answer)
            # This node may be starting or behind a proxy, and another one, or the same one later, may answer.
            if isinstance(problem, ServiceUnavailableError):
                raise NodeFailedError.by(problem) from None
            if problem.status >= 500:
                raise NodeFailedError(problem.detail) from None
            raise problem from None
        except (OSError, WebSocketException) as error:  # a timeout is an OSError
            raise NodeFailedError(str(error) or "it does not answer in time") from None

    def _read(self, message: Mapping[str, Any]) -> bool:
        """Apply a message, and return whether the answer has changed."""
        kind = message["type"]
        if kind == "problem":
            if not message["retrying"]:
                problem = message["problem"]
                raise problem_error(self._client.url + self._path, int(problem["status"]), problem)
            return False
        before = self._document
        if kind == "view":
            self._document = dict(message)
        elif kind in ("changes", "seen"):
            self._document = {**before, **changed(before, message)}
        else:  # a message type of a newer node
            return False
        self.versions = dict(message.get("versions") or self.versions)
        if self.answer is not None and all(before.get(key) == self._document.get(key) for key in _SHOWN):
            self.answer.versions = self.versions
            return False
        self.answer = Answer(self._document)
        return True


_SHOWN = ("columns", "rows", "grouping", "partial", "missing", "leftOut", "periods")
"""The fields that make an answer a new one."""


def changed(document: Mapping[str, Any], message: Mapping[str, Any]) -> dict[str, Any]:
    """Return an answer after a change: rows are removed by their old positions and inserted at their new ones.

    >>> before = {"rows": [["cup", 1], ["tea", 2]], "grouping": [0, 0]}
    >>> news = {"versions": {"till": 8}, "removed": [1], "at": [1, 2], "rows": [["pot", 1], ["tea", 3]],
    ...         "grouping": [0, 0]}
    >>> changed(before, news)["rows"]
    [['cup', 1], ['pot', 1], ['tea', 3]]
    """
    answer = {"versions": message["versions"]}
    if message.get("type") == "seen":
        return answer
    gone = set(message["removed"])
    rows = _patched(document["rows"], gone, message["at"], message["rows"])
    grouping = _patched(document["grouping"], gone, message["at"], message["grouping"])
    return {**answer, "rows": rows, "grouping": grouping, "elapsed_ms": message.get("elapsed_ms", 0.0)}


def _patched(before: Sequence[Any], gone: set[int], at: Sequence[int], put: Sequence[Any]) -> list[Any]:
    kept = iter([each for place, each in enumerate(before) if place not in gone])
    new = dict(zip(at, put, strict=True))
    size = len(before) - len(gone) + len(new)
    return [new[place] if place in new else next(kept) for place in range(size)]
