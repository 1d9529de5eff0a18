"""A continuous query, which returns an answer at once and after every commit that changes it.

with client.cubes["till"].follow(["revenue"], levels=["item"]) as follow:
    for answer in follow:
        print(answer)
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator, Mapping
from operator import attrgetter
from typing import Any, Self
from urllib.parse import unquote

from app_framework.client.access.cubes import CubeAccess, CubeClient, TemporaryFailure
from app_framework.client.access.modes import blocking, complete
from app_framework.client.answer import Answer

_read_content = attrgetter("columns", "rows", "grouping", "partial", "missing", "left_out", "periods")
"""Returns the parts that make an answer a new one."""


class AsyncFollowing:
    """A continuous query for coroutines: ``async with cube.follow(…) as answers``, then ``async for``.

    Attributes:
        answer: the newest answer; None before the first one.
        versions: the newest data version of each node for which the answer is valid.
        failure: the reason why `answer` may be outdated; None while the query works. It is updated during the wait
            for the next answer.
    """

    def __init__(self, access: CubeAccess, cube: str, query: Mapping[str, Any]) -> None:
        self.answer: Answer | None = None
        self.versions: Mapping[str, int] = {}
        self.failure: Exception | None = None
        self._access = access
        self._cube = cube
        self._accepts_marks = query.get("unavailable") == "partial"
        self._news = access.follow(cube, query)
        self._coming: asyncio.Task[Answer | Exception | None] | None = None
        self._is_entered = False
        self._is_closed = False

    async def next(self, timeout_s: float | None = None) -> Answer | None:
        """Return the next answer that differs, or None after the time limit or if the query is closed.

        Args:
            timeout_s: the time limit; None to wait without one.

        Raises:
            ProblemError: if the node cannot run the query and a retry would not help.
        """
        return None if self._is_closed else await self._access.run_in_loop(self._wait_for_answer(timeout_s))

    async def with_failures(self) -> AsyncIterator[Answer | Exception]:
        """Iterate over the answers, and over an error whenever the query begins to fail and is retried.

        The first answer after an error is yielded even if it is the same as before.

        Raises:
            ProblemError: if the node cannot run the query and a retry would not help.
        """
        try:
            while (news := await self._next_with_failures()) is not None:
                yield news
        finally:
            if not self._is_entered:  # nobody else would close it
                await self.close()

    async def close(self) -> None:
        """End the query. A waiting `next` returns None."""
        if not self._is_closed:
            self._is_closed = True
            await self._access.run_in_loop(self._end())

    async def __aiter__(self) -> AsyncIterator[Answer]:
        try:
            while (answer := await self.next()) is not None:
                yield answer
        finally:
            if not self._is_entered:  # nobody else would close it
                await self.close()

    async def __anext__(self) -> Answer:
        if (answer := await self.next()) is None:
            raise StopAsyncIteration
        return answer

    async def __aenter__(self) -> Self:
        if not self._is_entered and self.answer is None and self._coming is None:
            await self._access.run_in_loop(self._open())
        self._is_entered = True
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __repr__(self) -> str:
        rows = "no answer yet" if self.answer is None else f"{len(self.answer)} rows"
        return f"<Following /cubes/{self._cube}/stream {rows}>"

    async def _open(self) -> None:
        await anext(self._news, None)

    async def _next_with_failures(self) -> Answer | Exception | None:
        """Return the next answer or temporary failure; None after the end."""
        return None if self._is_closed else await self._access.run_in_loop(self._wait(None))

    async def _wait_for_answer(self, timeout_s: float | None) -> Answer | None:
        loop = asyncio.get_running_loop()
        deadline_s = None if timeout_s is None else loop.time() + timeout_s
        while True:
            before = self.answer
            news = await self._wait(None if deadline_s is None else max(0.0, deadline_s - loop.time()))
            if not isinstance(news, Exception) and (news is None or news is not before):
                return news

    async def _wait(self, timeout_s: float | None) -> Answer | Exception | None:
        """Wait for `_read`, which goes on after the time limit: to cancel it would end the query."""
        if self._is_closed:
            return None
        coming = self._coming = self._coming or asyncio.create_task(self._read())
        if not (await asyncio.wait({coming}, timeout=timeout_s))[0]:
            return None
        self._coming = None
        if coming.cancelled():
            return None
        if isinstance(news := coming.result(), Answer):
            news.accepts_marks = self._accepts_marks
            self.answer, self.versions = news, news.versions
        return news

    async def _read(self) -> Answer | Exception | None:
        """Return a new answer, the first of a series of temporary failures, or the same answer after them."""
        async for news in self._news:
            was_failing = self.failure is not None
            if isinstance(news, Exception):
                self.failure = news
                raise news
            if isinstance(news, TemporaryFailure):
                self.failure = news.error
                if not was_failing:
                    return news.error
            elif news is not None:
                self.failure = None
                if self.answer is None or _read_content(news) != _read_content(self.answer):
                    return news
                self.versions = self.answer.versions = news.versions
                if was_failing:
                    return self.answer
        self._is_closed = True
        return None

    async def _end(self) -> None:
        if self._coming is not None:
            self._coming.cancel()
            await asyncio.gather(self._coming, return_exceptions=True)
        await self._news.aclose()


class Following:
    """A continuous query: iterate over its answers, or read `answer` after `next`.

    If the connection is lost, the same or another node of the cluster is tried until one responds, and the answer is
    read again. One thread may read answers, any thread may close the query.

    Args:
        client: knows the nodes.
        path: the path of the cube.
        question: the query as a JSON document.
    """

    def __init__(self, client: CubeClient | CubeAccess, path: str, question: Mapping[str, Any]) -> None:
        access = client if isinstance(client, CubeAccess) else client.cube_access
        self._twin = complete(AsyncFollowing(access, unquote(path.rpartition("/")[2]), question).__aenter__())

    @property
    def answer(self) -> Answer | None:
        """The newest answer; None before the first one."""
        return self._twin.answer

    @property
    def versions(self) -> Mapping[str, int]:
        """The newest data version of each node for which the answer is valid."""
        return self._twin.versions

    @property
    def failure(self) -> Exception | None:
        """The reason why `answer` may be outdated; None while the query works. `next` updates it."""
        return self._twin.failure

    def with_failures(self) -> Iterator[Answer | Exception]:
        """Iterate over the answers, and over an error whenever the query begins to fail and is retried.

        The first answer after an error is yielded even if it is the same as before.
        """
        while (news := complete(self._twin._next_with_failures())) is not None:  # noqa: SLF001
            yield news

    next = blocking(AsyncFollowing.next)
    close = blocking(AsyncFollowing.close)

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
        return repr(self._twin)
