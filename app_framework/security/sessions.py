"""The interface by which a node recognises people who are logged in with their browser."""

from __future__ import annotations

from abc import ABC, abstractmethod

from app_framework.security.authorization import Authorization
from app_framework.security.principal import Principal

METADATA = "/.well-known/oauth-protected-resource"
PROGRAM = b"Bearer session-"
"""The begin of the header ``Authorization`` of a program that acts for a person, as after `af login`."""


def proof_of_session(authorization: bytes | None, cookies: bytes | None) -> bytes | None:
    """Return the header that can prove a session. Other credentials take precedence over cookies."""
    if authorization is None:
        return cookies
    return authorization if authorization.startswith(PROGRAM) else None


async def admit(
    authorization: Authorization,
    sessions: Sessions | None,
    method: str,
    path: str,
    credentials: bytes | None,
    cookies: bytes | None = None,
) -> Principal | None:
    """Return the sender of a request, by its credentials or its session. See `Authorization.admit`."""
    proof = proof_of_session(credentials, cookies)
    if sessions is None or proof is None:
        return await authorization.admit(method, path, credentials)
    return await authorization.admit(method, path, None, await sessions.identify(proof))


class Sessions(ABC):
    """Recognises the user of a browser by the cookies of a request."""

    @abstractmethod
    def principal(self, proof: bytes) -> Principal | None:
        """Return the user of a session that is open, else None."""

    async def identify(self, proof: bytes) -> Principal | None:
        """Return the user like `principal`, and ask the cluster for a session that this node does not know yet."""
        return self.principal(proof)

    def authorization_of(self, cookies: bytes) -> bytes | None:
        """Return the header ``Authorization`` with which another node recognises the session in some cookies."""
        return None

    @property
    def has_browser_login(self) -> bool:
        """Whether the login page offers any way to log in. Tokens and viewers have none."""
        return True

    def find_metadata(self, path: str) -> str:
        """Return the path of the document that names the identity provider for a path (RFC 9728), or ""."""
        return ""

    @abstractmethod
    def login_url(self, next_url: str, cookies: bytes) -> str:
        """Return the path and query of the login page, which leads to another page of the node afterwards.

        Args:
            next_url: the path and query of that page.
            cookies: the value of the header ``Cookie``. The login page says if its session has ended.
        """
