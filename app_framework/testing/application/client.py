"""HTTP clients for an application in the same process. No port is opened, but all routes and middleware are real.

with ContextRunner(auto=[WebAutoConfiguration]).sources(router).run() as context:
    assert Client(context).get("/greet/ada").json() == "hello ada"
"""

from __future__ import annotations

import asyncio
from collections.abc import Generator
from typing import Any

import httpx

from app_framework.boot import ApplicationContext
from app_framework.web import WebApp
from app_framework.web.application.paths import on_management_port

BASE_URL = "http://127.0.0.1"
"""The default `Host` header, a name that every node accepts."""
_DEFAULTS: dict[str, Any] = {"base_url": BASE_URL}


class Client(httpx.Client):
    """A client for tests in another thread than the application's event loop, as in ``with runner.run() as context``.

    Args:
        context: the running application, with the web starter.
        auth: name and password of a user.
        token: the token of a program, instead of `auth`.
        management: whether to call `management.server.port` instead of the main port.
        **options: arguments of `httpx.Client`, such as ``headers``.
    """

    def __init__(
        self,
        context: ApplicationContext,
        *,
        auth: tuple[str, str] | None = None,
        token: str | None = None,
        management: bool = False,
        **options: Any,
    ) -> None:
        transport = _LoopTransport(context, management)
        super().__init__(transport=transport, auth=_choose_auth(auth, token), **(_DEFAULTS | options))


class AsyncClient(httpx.AsyncClient):
    """A client for tests on the application's own event loop, as in ``async with runner.start()``.

    Args:
        context: the running application, with the web starter.
        auth: name and password of a user.
        token: the token of a program, instead of `auth`.
        management: whether to call `management.server.port` instead of the main port.
        **options: arguments of `httpx.AsyncClient`, such as ``headers``.
    """

    def __init__(
        self,
        context: ApplicationContext,
        *,
        auth: tuple[str, str] | None = None,
        token: str | None = None,
        management: bool = False,
        **options: Any,
    ) -> None:
        super().__init__(
            transport=_transport(context, management), auth=_choose_auth(auth, token), **(_DEFAULTS | options)
        )


class BearerAuth(httpx.Auth):
    """Sends a token with each request."""

    def __init__(self, token: str) -> None:
        self._header = f"Bearer {token}"

    def auth_flow(self, request: httpx.Request) -> Generator[httpx.Request, httpx.Response]:
        """Add the token to a request."""
        request.headers["Authorization"] = self._header
        yield request


class _LoopTransport(httpx.BaseTransport):
    """Sends each request on the application's event loop, and waits for the whole response."""

    def __init__(self, context: ApplicationContext, management: bool) -> None:
        self._loop = context[WebApp].loop
        self._transport = _transport(context, management)

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        """Send one request."""
        return asyncio.run_coroutine_threadsafe(self._send(request), self._loop).result()

    async def _send(self, request: httpx.Request) -> httpx.Response:
        sent = httpx.Request(request.method, request.url, headers=request.headers, content=request.read())
        response = await self._transport.handle_async_request(sent)
        # As it was sent: the client decodes a compressed body by itself.
        body = httpx.ByteStream(b"".join([part async for part in response.aiter_raw()]))
        return httpx.Response(response.status_code, headers=response.headers, stream=body)


def _choose_auth(auth: tuple[str, str] | None, token: str | None) -> httpx.Auth | None:
    if auth and token:
        raise ValueError("a client has either auth or a token")
    if token:
        return BearerAuth(token)
    if auth:
        return httpx.BasicAuth(*auth)
    return None


def _transport(context: ApplicationContext, management: bool) -> httpx.ASGITransport:
    app = context[WebApp]
    return httpx.ASGITransport(on_management_port(app) if management else app, raise_app_exceptions=False)
