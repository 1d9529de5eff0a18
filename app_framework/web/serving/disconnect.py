"""Work for clients that may disconnect: it is cancelled, or its response is closed, when they do."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Mapping
from concurrent.futures import Executor
from typing import Any

from starlette.requests import ClientDisconnect, Request
from starlette.responses import StreamingResponse
from starlette.types import Receive, Scope, Send

WATCHED_AFTER_S = 0.05
"""Seconds after which the connection is watched. For shorter work, watching takes longer than the work."""

LOOPS_TO_NOTICE = 3
"""Rounds of the event loop after which a connection that was closed behind its request is known to be closed."""


async def while_connected[T](request: Request, work: Coroutine[Any, Any, T]) -> T:
    """Return the result of `work`, and cancel it when the client disconnects.

    Args:
        request: its body must have been read, because the next message after the body reports the disconnect.
        work: for instance a query, which is interrupted when its task is cancelled.

    Raises:
        ClientDisconnect: if the client disconnected; a response would reach nobody.
    """
    task = asyncio.ensure_future(work)
    try:
        return await while_client_stays(request, task)
    finally:
        await _cancel(task)


async def refuse_without_client(request: Request) -> None:
    """Refuse a change whose client has left before it begins.

    A node that was paused finds old requests when it continues. Their clients have sent them to other nodes long ago,
    and an old change must not replace a newer one.

    Raises:
        ClientDisconnect: if the client disconnected.
    """
    for _ in range(LOOPS_TO_NOTICE):
        await asyncio.sleep(0)
    if await request.is_disconnected():
        raise ClientDisconnect


async def while_client_stays[T](request: Request, task: asyncio.Task[T]) -> T:
    """Return the result of a task that other requests may share. It continues when the client disconnects.

    Raises:
        ClientDisconnect: if the client disconnected.
    """
    await asyncio.wait({task}, timeout=WATCHED_AFTER_S)
    if not task.done():
        await _finish_or_leave(task, request)
    return task.result()


async def _finish_or_leave(task: asyncio.Task[Any], request: Request) -> None:
    disconnecting = asyncio.ensure_future(_wait_for_disconnect(request))
    try:
        await asyncio.wait({task, disconnecting}, return_when=asyncio.FIRST_COMPLETED)
        if not task.done():
            raise ClientDisconnect
    finally:
        await _cancel(disconnecting)


async def _wait_for_disconnect(request: Request) -> None:
    while (await request.receive())["type"] != "http.disconnect":
        pass


async def _cancel(task: asyncio.Task[Any]) -> None:
    """Cancel a task unless it is done, and wait until it has cleaned up."""
    if not task.done():
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


class PulledResponse(StreamingResponse):
    """A streamed response. Each piece is produced after the one before it was sent, so a slow client blocks no thread.

    Args:
        pieces: the pieces of the body.
        close: called at the end, also if the client disconnects early.
        media_type: the media type of the body.
        headers: additional response headers.
        threads: the threads that produce the pieces; those of the event loop without any.
    """

    def __init__(
        self,
        pieces: Iterator[bytes] | Iterator[str],
        close: Callable[[], None],
        *,
        media_type: str,
        headers: Mapping[str, str] | None = None,
        threads: Executor | None = None,
    ) -> None:
        super().__init__(_produce(pieces, threads), media_type=media_type, headers=headers)
        self._close = close

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send the response."""
        try:
            await super().__call__(scope, receive, send)
        finally:
            # Closing waits for the piece that is being produced, so it runs in a thread.
            await asyncio.shield(asyncio.to_thread(self._close))


async def _produce(pieces: Iterator[bytes] | Iterator[str], threads: Executor | None) -> AsyncIterator[bytes | str]:
    run = asyncio.get_running_loop().run_in_executor
    while (piece := await run(threads, _next, pieces)) is not None:
        yield piece


def _next(pieces: Iterator[bytes] | Iterator[str]) -> bytes | str | None:
    return next(pieces, None)
