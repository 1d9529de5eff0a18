"""Tokens among the subprotocols of a WebSocket. A browser cannot set its headers, and an address ends up in logs."""

from __future__ import annotations

from starlette.types import Scope

from app_framework.security import UnauthenticatedError
from app_framework.security.viewer_tokens import decode_base64url

PROTOCOL = "af.v1"
"""The subprotocol that the node confirms. A browser closes the connection unless one is."""
_BEARER = "af.bearer."


def read_socket_token(scope: Scope) -> bytes | None:
    """Return the header ``Authorization`` that the subprotocols of a WebSocket stand for, None without a token.

    Raises:
        UnauthenticatedError: the token cannot be read.
    """
    for protocol in scope.get("subprotocols", ()):
        if protocol.startswith(_BEARER):
            try:
                return b"Bearer " + decode_base64url(protocol.removeprefix(_BEARER))
            except ValueError:
                raise UnauthenticatedError(f"a subprotocol {_BEARER}TOKEN whose token is not in base64url") from None
    return None
