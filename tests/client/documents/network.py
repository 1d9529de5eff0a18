"""A network between a client and its nodes that a test can disturb."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import httpx


class Network(httpx.AsyncBaseTransport):
    """A network that a test can cut.

    Attributes:
        down: URLs where nothing listens.
        frozen: URLs where connections are accepted and no response is sent.
        deaf: URLs whose next response to a write is lost, after the write was executed.
        requests: the method, the URL and the path of each request.
    """

    def __init__(self) -> None:
        self.down: set[str] = set()
        self.frozen: set[str] = set()
        self.deaf: set[str] = set()
        self.requests: list[tuple[str, str, str]] = []
        self._real = httpx.AsyncHTTPTransport()

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        url = f"{request.url.scheme}://{request.url.netloc.decode()}"
        self.requests.append((request.method, url, request.url.path))
        if url in self.down:
            raise httpx.ConnectError("[Errno 111] Connection refused", request=request)
        if url in self.frozen:
            await asyncio.Event().wait()
        answer = await self._real.handle_async_request(request)
        if request.url.path.endswith("/changes"):
            stream = self._until_down(url, answer)
            return httpx.Response(answer.status_code, headers=answer.headers, content=stream)
        if url in self.deaf and request.method == "POST":
            self.deaf.discard(url)
            await answer.aread()
            await answer.aclose()
            raise httpx.ReadError("connection reset", request=request)
        return answer

    async def _until_down(self, url: str, answer: httpx.Response) -> AsyncIterator[bytes]:
        """Yield a stream until its node is down."""
        chunks = aiter(answer.stream)  # type: ignore[arg-type]
        waiting = asyncio.ensure_future(anext(chunks))
        try:
            while url not in self.down:
                if (await asyncio.wait({waiting}, timeout=0.02))[0]:
                    yield waiting.result()
                    waiting = asyncio.ensure_future(anext(chunks))
            raise httpx.ReadError("connection reset")
        finally:
            waiting.cancel()
            await asyncio.wait({waiting})
            await answer.aclose()

    async def aclose(self) -> None:
        await self._real.aclose()

    def users(self) -> list[str]:
        """Return the URLs of the requests for documents."""
        return [url for _, url, path in self.requests if "/docs" in path]
