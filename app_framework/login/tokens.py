"""The checks of the provider's JWTs. Each kind of token has its own, so that none is accepted in place of another.

Every token needs an RSA, ECDSA or EdDSA signature by a published key, the issuer, the audience, and valid times with 60
s of clock skew. An ID token needs `sub`, `iat` and the `nonce` of its login. If it has `azp` or several audiences,
`azp` must be the client. A logout token needs the logout event and `sub` or `sid`, and has no `nonce`. An access token
is neither of these. Unless it declares its type, a token counts as an ID token if it has `nonce`, `at_hash` or
`c_hash`, or the client as an audience and no scope.
"""

from __future__ import annotations

import json
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from joserfc import jwk, jws, jwt
from joserfc.errors import JoseError
from joserfc.jwk import KeySet

from app_framework.security import UnauthenticatedError

ALGORITHMS = [
    *("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512"),
    *("EdDSA", "Ed25519", "Ed448"),
]
"""Only signatures with a private key: with a shared secret, everybody who can check a token could make one."""
CLOCKS_S = 60
"""The difference between the clocks of this node and the provider that tokens may show."""
TOKEN_CHARS_MAX = 65_535
LOGOUT_TOKEN_S = 600
"""The lifetime of a logout token without ``exp``, which the first edition of the standard did not require."""
LOGOUT_EVENT = "http://schemas.openid.net/event/backchannel-logout"
_LIBRARY_ERRORS = (JoseError, ValueError, TypeError, KeyError, AttributeError, RecursionError)
"""joserfc raises these for headers and keys of an unexpected shape."""


class _Registry(jws.JWSRegistry):
    max_header_length = TOKEN_CHARS_MAX  # a header may contain a chain of certificates


_REGISTRY = _Registry(algorithms=ALGORITHMS, strict_check_header=False)  # RFC 7515, 4: ignore unknown fields


@dataclass(frozen=True, slots=True)
class ProviderToken:
    """A well-formed JWT. Its claims mean nothing until `is_signed_by` has returned True."""

    signed: jws.CompactSignature  # the three parts of the token
    claims: Mapping[str, Any]  # the payload

    @staticmethod
    def parse(text: str) -> ProviderToken:
        """Read a token without checking it.

        Raises:
            UnauthenticatedError: the text is not a JWT with a signature of a private key.
        """
        if len(text) > TOKEN_CHARS_MAX:
            raise UnauthenticatedError(f"a token with more than {TOKEN_CHARS_MAX} characters")
        try:
            signed = jws.extract_compact(text.encode("ascii"), registry=_REGISTRY)
            _REGISTRY.check_header(signed.headers())
            algorithm = signed.headers()["alg"]
            claims = json.loads(signed.payload)
        except _LIBRARY_ERRORS:
            raise UnauthenticatedError("a token that cannot be read") from None
        if not isinstance(claims, dict):
            raise UnauthenticatedError("a token that cannot be read")
        if algorithm not in ALGORITHMS:
            raise UnauthenticatedError(f"a token with the algorithm {algorithm[:20]!r} instead of one such as RS256")
        return ProviderToken(signed, claims)

    def is_signed_by(self, keys: KeySet | None) -> bool:
        """Return whether one of the keys has signed the token. Without a ``kid``, each of them is tried."""
        kid = self.signed.headers().get("kid")
        for key in keys or ():
            with suppress(*_LIBRARY_ERRORS):
                if kid in (None, key.kid) and jws.validate_compact(self.signed, key, registry=_REGISTRY):
                    return True
        return False

    def check_id_token(self, client_id: str, nonce: str) -> None:
        """Check the claims of an ID token (OpenID Connect Core, 2 and 3.1.3.7).

        Raises:
            UnauthenticatedError: the token is not the response to this login.
        """
        self._validate(client_id, "sub", "iat", "exp", nonce={"essential": True, "value": nonce})
        if self._type in ("at+jwt", "logout+jwt") or self.claims["nonce"] != nonce:
            raise UnauthenticatedError("a token that is not an ID token")
        party = self.claims.get("azp", client_id if self._audiences == {client_id} else None)
        if party != client_id:
            raise UnauthenticatedError("an ID token that was issued to another application (azp)")

    def check_access_token(self, audience: str, client_id: str) -> None:
        """Check the claims of a token for the API.

        Raises:
            UnauthenticatedError: the token is not an access token for this API.
        """
        self._validate(audience, "exp")
        if self._type == "logout+jwt" or "events" in self.claims:
            raise UnauthenticatedError("a logout token instead of an access token")
        if self._is_id_token(client_id):
            raise UnauthenticatedError("an ID token instead of an access token")
        if self.claims.get("cnf"):  # every method of RFC 7800 needs a proof beside the token
            raise UnauthenticatedError(
                "a token that is bound to a key (DPoP) or a certificate, which this node cannot check"
            )

    def check_logout_token(self, client_id: str) -> None:
        """Check the claims of a logout token (OpenID Connect Back-Channel Logout, 2.6).

        Raises:
            UnauthenticatedError: the token is not a logout token for this application.
        """
        self._validate(client_id, "exp" if "exp" in self.claims else "iat")
        events = self.claims.get("events")
        names = [self.claims.get(name) for name in ("sub", "sid")]
        is_logout = isinstance(events, dict) and LOGOUT_EVENT in events and "nonce" not in self.claims
        if not is_logout or not any(isinstance(name, str) and name for name in names):
            raise UnauthenticatedError("a token that is not for a logout")
        if "exp" not in self.claims and self.claims["iat"] < time.time() - LOGOUT_TOKEN_S:
            raise UnauthenticatedError("a logout token that is too old")

    def check_user_info(self, client_id: str) -> None:
        """Check the claims of a signed response of the UserInfo endpoint (OpenID Connect Core, 5.3.2)."""
        self._validate(client_id, "sub")

    def _is_id_token(self, client_id: str) -> bool:
        """Return whether this is an ID token. Few providers say so, so the others are recognised by their claims."""
        declared = str(self.claims.get("token_use") or self.claims.get("typ")).lower()  # Cognito, Keycloak
        if declared in ("id", "refresh", "offline") or self._type == "id_token+jwt":
            return True
        if self._type == "at+jwt" or declared in ("access", "bearer"):  # Keycloak's may have a nonce
            return False
        has_scope = "scope" in self.claims or "scp" in self.claims
        has_login_claims = not self.claims.keys().isdisjoint(("nonce", "at_hash", "c_hash"))
        return has_login_claims or (client_id in self._audiences and not has_scope)

    @property
    def _type(self) -> str:
        return str(self.signed.headers().get("typ", "")).lower().removeprefix("application/")

    @property
    def _audiences(self) -> set[str]:
        audience = self.claims["aud"]
        return {audience} if isinstance(audience, str) else set(audience)

    def _validate(self, audience: str, *required: str, **values: jwt.ClaimsOption) -> None:
        wanted: dict[str, Any] = {name: {"essential": True} for name in required}
        wanted |= {"aud": {"essential": True, "value": audience}, **values}
        try:
            jwt.JWTClaimsRegistry(leeway=CLOCKS_S, **wanted).validate(dict(self.claims))
        except JoseError as error:
            raise UnauthenticatedError(f"a token that is not valid here ({error.description or error.error})") from None


def signing_keys(document: Mapping[str, Any]) -> KeySet:
    """Return the public keys for signatures in a JWK Set. Others, and damaged ones, are ignored (RFC 7517, 5).

    Raises:
        ValueError: there is none.
    """
    keys: list[jwk.Key] = []
    for entry in document["keys"]:
        with suppress(*_LIBRARY_ERRORS):
            if entry["kty"] != "oct" and entry.get("use", "sig") == "sig":
                keys.append(jwk.import_key(dict(entry)))
    if not keys:
        raise ValueError("it has no public key for signatures")
    return KeySet(keys)
