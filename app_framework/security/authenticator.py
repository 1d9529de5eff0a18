"""The interface for authentication: converts the header ``Authorization`` into a principal."""

from __future__ import annotations

from abc import ABC, abstractmethod

from app_framework._internal.current_user import as_application
from app_framework.security.principal import Principal


class Authenticator(ABC):
    """Authenticates requests. Without a component of this type, a node listens only on loopback.

    The section ``security`` of the configuration creates `Credentials`. An application can provide its own component,
    for a directory service or an identity provider.
    """

    @abstractmethod
    async def authenticate(self, authorization: bytes) -> Principal:
        """Return the user or token that sent a request.

        It is called again every second while a WebSocket, a stream or an SQL connection is open. The connection ends
        if the credentials are refused then, or if the principal has changed.

        Raises:
            UnauthenticatedError: when the credentials are wrong or of an unsupported kind.
        """

    def session_version(self, name: str) -> str:
        """Return a text that changes when the sessions of a user have to end, as after a new password or new groups.

        A session does not keep the password, so it cannot repeat `authenticate`. The text must be the same on all
        nodes, and does not leave them. This is called for every request with a session, so it must not wait.
        """
        return ""


@as_application
async def identify_sender(authenticator: Authenticator, authorization: bytes) -> Principal:
    """Call an authenticator as the application, because it may look the user up in a cube."""
    return await authenticator.authenticate(authorization)
