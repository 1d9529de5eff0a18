"""Short-lived tokens of viewers. They are signed, so every process with the secret accepts them without a store."""

from __future__ import annotations

import json
import time
from base64 import urlsafe_b64decode
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import override
from uuid import UUID

from app_framework.security.authenticator import Authenticator
from app_framework.security.errors import RefusedViewerError, UnauthenticatedError
from app_framework.security.password import encoded
from app_framework.security.principal import Principal
from app_framework.security.secret import ClusterSecret

LIFETIME_S = 600
LIFETIME_MAX_S = 3600
TOKEN_CHARS_MAX = 4000
"""The longest token. In the request for a WebSocket it is a third longer, and proxies refuse headers of 8 KB."""

_PREFIX = "af-viewer."


class ViewerTokens:
    """Issues the tokens with which the pages of your customers read cubes.

    The node has this component if ``security.viewers.secret`` is set, or ``cluster.secret`` beside a login.

    Args:
        secrets: the first one signs, and each of them is accepted.
        application: the name of the application. Another application refuses its tokens, even with the same secret.
    """

    def __init__(self, secrets: Sequence[ClusterSecret], application: str) -> None:
        self._secrets = tuple(secrets)
        self._purpose = f"viewer/1/{application}"

    def issue(
        self,
        name: str,
        *,
        tenant: str | int | UUID,
        groups: Iterable[str],
        attributes: Mapping[str, Iterable[object]] | None = None,
        time_zone: str | None = None,
        lifetime_s: float = LIFETIME_S,
    ) -> str:
        """Return a token for a viewer. Its holder can read it, but not change it.

        Args:
            name: the name of the user, for logs.
            tenant: the customer. All its viewers share the limits of ``security.viewers``.
            groups: the groups, by which cube rules apply.
            attributes: the values that cube rules refer to, each as a list.
            time_zone: the time zone of queries that name none; by default that of the cube.
            lifetime_s: the time for which the token is valid, at most an hour.

        Raises:
            ValueError: when `Principal.viewer` refuses a value, or the lifetime or the token is too long.
        """
        if not 0 < lifetime_s <= LIFETIME_MAX_S:
            raise ValueError(f"lifetime_s must be above 0 and at most {LIFETIME_MAX_S}, not {lifetime_s}")
        viewer = Principal.viewer(name, tenant=tenant, groups=groups, attributes=attributes, time_zone=time_zone)
        claims = {
            "name": viewer.name,
            "tenant": viewer.tenant,
            "groups": sorted(viewer.groups),
            "attributes": viewer.attributes,
            "time_zone": viewer.time_zone,
            "expires_s": round(time.time() + lifetime_s, 3),
        }
        payload = encoded(json.dumps(claims, separators=(",", ":"), default=str).encode())
        token = f"{_PREFIX}{payload}.{self._secrets[0].proof(self._purpose, payload.encode())}"
        if len(token) > TOKEN_CHARS_MAX:
            raise ValueError(
                f"the token would have {len(token):,} characters, and at most {TOKEN_CHARS_MAX:,} are allowed. Let the"
                " cube rule filter by a level with fewer members, such as the tenant"
            )
        return token

    def _read(self, token: str) -> Principal | None:
        """Return the viewer of a token, None if this application has not issued it."""
        payload, _, proof = token.removeprefix(_PREFIX).partition(".")
        if not any(secret.verify(self._purpose, payload.encode(), proof) for secret in self._secrets):
            return None
        return replace(Principal.viewer(**json.loads(decode_base64url(payload))), is_issued=True)

    def __repr__(self) -> str:
        return "<ViewerTokens>"


class ViewerAuthenticator(Authenticator):
    """Checks the tokens of viewers, and leaves all other credentials to another authenticator."""

    def __init__(self, tokens: ViewerTokens, others: Authenticator) -> None:
        self._tokens = tokens
        self._others = others

    @override
    async def authenticate(self, authorization: bytes) -> Principal:
        scheme, _, token = authorization.decode("latin-1").strip().partition(" ")
        token = token.lstrip()
        if scheme.lower() != "bearer" or not token.startswith(_PREFIX):
            return await self._others.authenticate(authorization)
        viewer = self._tokens._read(token)  # noqa: SLF001
        if viewer is None:
            raise UnauthenticatedError("a viewer's token that is damaged, or of another secret or application")
        if viewer.expires_s <= time.time():
            raise RefusedViewerError("a viewer's token that has expired", viewer)
        return viewer


def decode_base64url(text: str) -> bytes:
    """Return the bytes in a text without padding.

    Raises:
        ValueError: it is not base64url.
    """
    return urlsafe_b64decode(text + "=" * (-len(text) % 4))
