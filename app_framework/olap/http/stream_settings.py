"""The limits of the WebSocket connections for continuous queries."""

from __future__ import annotations

from dataclasses import dataclass

from app_framework.web.defaults import (
    STREAM_CONNECTIONS_MAX,
    STREAM_MESSAGE_BYTES_MAX,
    STREAM_QUERIES_MAX,
    STREAM_SEND_TIMEOUT_S,
)


@dataclass(frozen=True, slots=True)
class StreamSettings:
    """The limits of connections."""

    connections_max: int = STREAM_CONNECTIONS_MAX  # the most open connections
    queries_max: int = STREAM_QUERIES_MAX  # the most queries of one connection
    message_bytes_max: int = STREAM_MESSAGE_BYTES_MAX  # the largest message from a client
    send_timeout_s: float = STREAM_SEND_TIMEOUT_S  # the time that a client has to receive a message
