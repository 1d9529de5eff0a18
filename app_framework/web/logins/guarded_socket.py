"""The messages of one WebSocket, which stop in both directions when its login ends or the node stops."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from starlette.types import Message, Receive, Send

    from app_framework.web.serving.request_context import RequestContext

LOGIN_ENDED = 4401
"""The close code for a login that has ended, after the status 401 of HTTP."""
REASON = "the session has ended"
SERVICE_RESTART = 1012
"""The close code of a server that stops."""
CLOSE_S = 1.0
"""The time that a handler has to notice the end before it is cancelled."""


class GuardedSocket:
    """Passes the messages of a WebSocket between the server and the handler, until `close` is called.

    It also notes when the handler learns of the end of its connection. Such a handler may take its time to clean up.

    Args:
        context: the request that opened the WebSocket.
        receive: returns the next message of the server.
        send: sends a message to the server.
    """

    def __init__(self, context: RequestContext, receive: Receive, send: Send) -> None:
        self._context = context
        self._receive = receive
        self._send = send
        self._closing: asyncio.Task[None] | None = None
        self._code = LOGIN_ENDED
        self._reason = REASON

    async def receive(self) -> Message:
        """Return the next message. Those that arrive after `close` are dropped."""
        message = await self._receive()
        if self._closing is not None:
            message = {"type": "websocket.disconnect", "code": self._code, "reason": self._reason}
        self._context.is_complete = message["type"] == "websocket.disconnect"
        return message

    async def send(self, message: Message) -> None:
        """Send a message.

        Raises:
            OSError: the connection is closed.
        """
        try:
            if self._closing is None:
                await self._send(message)
            elif message["type"] != "websocket.close":
                raise ConnectionResetError(self._reason)
        except OSError:
            self._context.is_complete = True
            raise

    def close(self, code: int = LOGIN_ENDED, reason: str = REASON) -> None:
        """Close the connection, by default because the login has ended, and cancel a handler that does not notice."""
        if self._closing is None:
            self._code = code
            self._reason = reason
            self._closing = asyncio.create_task(self._send_close(), name="close of a WebSocket")
            asyncio.get_running_loop().call_later(CLOSE_S, self._cancel_handler)

    async def wait_closed(self) -> None:
        """Wait until the client has been sent the reason of `close`, if that was called."""
        if self._closing is not None:
            await self._closing

    async def _send_close(self) -> None:
        try:
            async with asyncio.timeout(CLOSE_S):
                await self._send({"type": "websocket.close", "code": self._code, "reason": self._reason})
        except TimeoutError:  # unread messages would keep the connection open
            self._context.abort()
        except OSError, RuntimeError:  # it is already closed
            return

    def _cancel_handler(self) -> None:
        if not self._context.is_complete:
            self._context.end()
