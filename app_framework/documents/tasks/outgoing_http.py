"""Requests of tasks to other systems over HTTP. Redirects are not followed, because they could lead anywhere."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from app_framework._internal.concurrency.late_imports import HTTP_CLIENT, import_in_thread
from app_framework._internal.system.authorities import describe_certificate_error
from app_framework._internal.text.json_text import parse
from app_framework.documents.tasks.definition import shorten_address
from app_framework.documents.tasks.errors import DeliveryError

if TYPE_CHECKING:
    import httpx

CONNECT_S = 5.0
TIMEOUT_S = 60.0
"""The timeout for a response. While the content of a request is sent in parts, it restarts with each part."""
RESPONSE_BYTES_MAX = 1 << 20
SHOWN_CHARS_MAX = 300
"""The length of a message of another system that a task shows."""


@dataclass(frozen=True, slots=True)
class HttpResponse:
    """A response of another system."""

    status: int
    content: bytes

    @property
    def is_success(self) -> bool:
        """Whether the request was accepted."""
        return 200 <= self.status < 300

    def json(self) -> Mapping[str, Any]:
        """Return the object in the response; an empty one if it has none."""
        try:
            found = parse(self.content)
        except ValueError:
            return {}
        return found if isinstance(found, dict) else {}

    def __str__(self) -> str:
        detail = self.json().get("detail")
        text = str(detail) if detail else self.content[: 4 * SHOWN_CHARS_MAX].decode(errors="replace")
        shown = " ".join("".join(char if char.isprintable() else " " for char in text).split())
        return f"it answers {self.status}{': ' if shown else ''}{shown[:SHOWN_CHARS_MAX]}"


class OutgoingHttp:
    """Sends requests. It belongs to one event loop.

    Args:
        verify: returns the certificates that servers may have; True stands for the public ones.
        transport: replaces the network in tests.
    """

    def __init__(
        self,
        verify: Callable[[], ssl.SSLContext | bool] = lambda: True,
        transport: httpx.AsyncBaseTransport | None = None,
    ) -> None:
        self._verify = verify
        self._transport = transport
        self._clients: dict[bool, httpx.AsyncClient] = {}

    async def send(
        self,
        method: str,
        url: str,
        *,
        content: bytes | AsyncIterator[bytes] = b"",
        headers: Mapping[str, str] | None = None,
        auth: tuple[str, str] | None = None,
    ) -> HttpResponse:
        """Send a request, and return the response up to its largest size.

        Raises:
            DeliveryError: there is no response.
        """
        await import_in_thread(*HTTP_CLIENT)
        import httpx

        received = bytearray()
        limit = asyncio.timeout(TIMEOUT_S)
        sent = content if isinstance(content, bytes) else _stream_extending_timeout(limit, content)
        try:
            async with (
                limit,
                self._client(url).stream(method, url, content=sent, headers=headers, auth=auth) as response,
            ):
                async for part in response.aiter_bytes():
                    received += part
                    if len(received) > RESPONSE_BYTES_MAX:
                        break
                return HttpResponse(response.status_code, bytes(received))
        except (httpx.HTTPError, httpx.InvalidURL, TimeoutError, OSError, ValueError) as error:
            raise DeliveryError(f"{shorten_address(url)} does not respond: {_explain_error(error)}") from None

    def _client(self, url: str) -> httpx.AsyncClient:
        import httpx

        is_secure = url.startswith("https:")
        if is_secure not in self._clients:  # loading the certificates takes 16 ms
            self._clients[is_secure] = httpx.AsyncClient(
                verify=self._verify() if is_secure else False,
                trust_env=True,  # these are other systems, which a proxy may stand before
                timeout=httpx.Timeout(TIMEOUT_S, connect=CONNECT_S),
                transport=self._transport,
            )
        return self._clients[is_secure]

    async def close(self) -> None:
        """Close all connections."""
        for client in self._clients.values():
            await client.aclose()
        self._clients.clear()


async def _stream_extending_timeout(limit: asyncio.Timeout, parts: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Yield the parts of a content, and give the request more time with each. A large one may take hours."""
    async for part in parts:
        limit.reschedule(asyncio.get_running_loop().time() + TIMEOUT_S)
        yield part


def _explain_error(error: Exception) -> str:
    import httpx

    if isinstance(error, httpx.TimeoutException | TimeoutError):
        return "no response in time"
    if refusal := describe_certificate_error(error):
        return f"{refusal}; if its authority is unknown, name it in server.ssl.trust-certificate"
    return str(error)[:SHOWN_CHARS_MAX] or type(error).__name__
