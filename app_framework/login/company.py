"""Login with the identity provider of a company, for people and for programs.

A login uses the authorization code flow with PKCE (S256), `state` and `nonce`, and must finish within ten minutes in
the browser that began it. The parameter `iss` must match the issuer (RFC 9207). A logout token with `sid` ends the
sessions of that login at the provider, and one with only `sub` all sessions of the person.
"""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import TYPE_CHECKING, override
from urllib.parse import urlencode

from app_framework.login.claims import ClaimMapping, merge_user_info
from app_framework.login.errors import ProviderAwayError, describe_refusal
from app_framework.login.session import SessionKey
from app_framework.security import Authenticator, Principal, UnauthenticatedError
from app_framework.security.credentials import Credentials
from app_framework.security.password import encoded
from app_framework.security.properties import OidcProperties, SecurityProperties

if TYPE_CHECKING:  # nodes without the extra `oidc` import this module, too
    from app_framework.login.provider import IdentityProvider

SCOPES = ("openid", "profile")


@dataclass(frozen=True, slots=True)
class LoginRequest:
    """A login that has begun in a browser."""

    url: str  # the address of the provider to which the browser goes
    state: str  # the text that the provider returns with the response


@dataclass(frozen=True, slots=True)
class CompanyUser:
    """A person who has logged in at the provider."""

    principal: Principal  # the name and the rights
    subject: str  # the id of the person at the provider
    provider_session: str  # the id of the session at the provider; empty if it sends none
    id_token: str  # the ID token, which the provider wants back at the logout


class CompanyLogin:
    """Logs people in at the identity provider.

    No node remembers a login that has begun, so the response may reach any node. The secrets of the login follow from
    its state and the key of the sessions.

    Args:
        provider: the identity provider.
        settings: the registration of this application there.
        security: the roles of groups.
    """

    def __init__(self, provider: IdentityProvider, settings: OidcProperties, security: SecurityProperties) -> None:
        self.provider = provider
        self._settings = settings
        self._mapping = ClaimMapping(settings, security)
        self._scopes = [*dict.fromkeys([*SCOPES, *(["email"] if self._mapping.uses_email else ()), *settings.scopes])]

    async def describe_resource(self, address: str) -> dict[str, object]:
        """Return the Protected Resource Metadata of an address of this node (RFC 9728)."""
        # Clients compare the issuer as a string with the one that the provider publishes (RFC 8414, 3.3).
        try:
            issuer = await self.provider.required_address("issuer")
        except ProviderAwayError:
            issuer = self._settings.issuer
        return {
            "resource": address,
            "authorization_servers": [issuer],
            "scopes_supported": self._scopes,
            "bearer_methods_supported": ["header"],
        }

    async def begin(self, key: SessionKey, callback: str) -> LoginRequest:
        """Return where a browser begins a login.

        Raises:
            ProviderAwayError: the provider does not respond, so the browser would show its own error.
        """
        await self.provider.check_reachable()
        state = secrets.token_urlsafe(24)
        query = {
            "response_type": "code",
            "client_id": self._settings.client_id,
            "redirect_uri": callback,
            "scope": " ".join(self._scopes),
            "state": state,
            "nonce": key.word("nonce", state),
            "code_challenge": encoded(sha256(key.word("verifier", state).encode()).digest()),
            "code_challenge_method": "S256",
        }
        return LoginRequest(with_query(await self.provider.required_address("authorization_endpoint"), query), state)

    async def finish(self, key: SessionKey, callback: str, response: Mapping[str, str]) -> CompanyUser:
        """Return the person who has logged in.

        Args:
            key: the key of the sessions.
            callback: the address to which the provider has sent the browser back.
            response: the query of that address. The caller has checked that this browser began its ``state``.

        Raises:
            UnauthenticatedError: the response of the provider is not valid.
            ProviderAwayError: the provider does not respond.
        """
        if "error" in response or not response.get("code"):
            raise UnauthenticatedError(describe_refusal(response))
        await self.provider.check_redirect(response.get("iss"))
        form = {
            "grant_type": "authorization_code",
            "code": response["code"],
            "redirect_uri": callback,
            "code_verifier": key.word("verifier", response["state"]),
        }
        client_id = self._settings.client_id
        secret = self._settings.client_secret.get_secret_value()
        id_token, access_token = await self.provider.exchange(form, client_id, secret)
        token = await self.provider.verify(id_token, is_from_provider=True)
        token.check_id_token(client_id, key.word("nonce", response["state"]))
        claims = token.claims
        if not self._mapping.is_complete(claims):
            user_info = await self.provider.read_user_info(access_token, client_id)
            claims = claims if user_info is None else merge_user_info(claims, user_info)
        principal = self._mapping.principal(claims, is_login=True)
        return CompanyUser(principal, claims["sub"], str(token.claims.get("sid") or ""), id_token)

    async def read_logout_token(self, text: str) -> tuple[str, str]:
        """Return the ids of the person and of the session that the provider has logged out. One may be empty.

        Raises:
            UnauthenticatedError: the token is not a logout token of the provider.
        """
        token = await self.provider.verify(text)
        token.check_logout_token(self._settings.client_id)
        return token.claims.get("sub", ""), str(token.claims.get("sid") or "")

    def logout_form(self, login_page: str, id_token: str) -> dict[str, str]:
        """Return the parameters with which the provider ends its own session."""
        form = {"client_id": self._settings.client_id, "post_logout_redirect_uri": login_page}
        return form | ({"id_token_hint": id_token} if id_token else {})

    async def of_token(self, text: str) -> Principal:
        """Return the program or person that an access token is for.

        Raises:
            UnauthenticatedError: the token is not valid here.
        """
        if not self._settings.audience:
            raise UnauthenticatedError("a token of the identity provider, without security.oidc.audience")
        token = await self.provider.verify(text)
        token.check_access_token(self._settings.audience, self._settings.client_id)
        return replace(self._mapping.principal(token.claims), expires_s=token.claims["exp"])


class CompanyAuthenticator(Authenticator):
    """Authenticates the configured users and tokens, and the tokens of the identity provider."""

    def __init__(self, credentials: Credentials, company: CompanyLogin) -> None:
        self.credentials = credentials
        self._company = company

    async def authenticate(self, authorization: bytes) -> Principal:
        """Return the user or token that sent a request.

        Raises:
            UnauthenticatedError: the credentials are wrong, unreadable or of an unsupported kind.
            TooManyAttemptsError: too many passwords are waiting to be checked.
        """
        try:
            return await self.credentials.authenticate(authorization)
        except UnauthenticatedError:
            scheme, _, token = authorization.partition(b" ")
            if scheme.lower() != b"bearer" or token.count(b".") != 2:
                raise
        return await self._company.of_token(token.strip().decode("latin-1"))

    @override
    def session_version(self, name: str) -> str:
        return self.credentials.session_version(name)


def with_query(address: str, query: Mapping[str, str]) -> str:
    """Return an address of the provider with further parameters. It may already have some."""
    return f"{address}{'&' if '?' in address else '?'}{urlencode(query)}"
