"""The calls to the identity provider of a company.

Its addresses and keys are public, so they are cached in a file. A node that starts while the provider is down still
recognises tokens that are signed with a known key.

The keys are fetched every hour, and for an unknown key at most every 10 s. All endpoints need HTTPS, except on
loopback. The client secret is sent as `client_secret_basic`, or as `client_secret_post` if that is not offered or is
refused.
"""

from __future__ import annotations

import asyncio
import json
import logging
import math
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlsplit

import httpx

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.files.disk import replace_file
from app_framework._internal.system.authorities import create_system_context, create_web_context, has_own_list
from app_framework.login.claims import GOOGLE
from app_framework.login.errors import ProviderAwayError, describe_refusal
from app_framework.login.tokens import ProviderToken, signing_keys
from app_framework.security import UnauthenticatedError
from app_framework.security.properties import LOOPBACK

if TYPE_CHECKING:
    from joserfc.jwk import KeySet

_logger = logging.getLogger(__name__)

READ_AGAIN_S = 10.0
"""The shortest time between two reads of the keys, whatever tokens arrive."""
OUTDATED_S = 3600.0
TIMEOUT_S = 5.0
KNOWN_KEYS_WAIT_S = 2.0
"""The time that a token with a known key waits for the hourly read of the keys."""
WARN_AGAIN_S = 60.0
RESPONSE_CHARS = 300
"""The beginning of an unexpected response that the log shows."""
DISCOVERY = "/.well-known/openid-configuration"
ENDPOINTS = ("jwks_uri", "authorization_endpoint", "token_endpoint", "userinfo_endpoint", "end_session_endpoint")
BASIC = "client_secret_basic"
POST = "client_secret_post"
ENTRA_VERSION_1 = (
    ". This is a version 1 token of Entra ID: set requestedAccessTokenVersion to 2 in the manifest of the API's app"
    " registration, and use its application (client) ID as security.oidc.audience"
)
_CLIENT_REFUSED = (httpx.codes.BAD_REQUEST, httpx.codes.UNAUTHORIZED, httpx.codes.FORBIDDEN)
"""The statuses with which providers refuse a client, some without saying why."""
_BAD_RESPONSE = (httpx.HTTPError, httpx.InvalidURL, ValueError, KeyError, TypeError)


class IdentityProvider:
    """An OpenID Connect provider.

    Args:
        issuer: its address. Its own configuration decides whether its name ends with a slash.
        file: keeps its addresses and keys.
    """

    def __init__(self, issuer: str, file: Path) -> None:
        self.issuer = issuer.removesuffix("/")
        self._file = file
        trusted = create_system_context() if has_own_list() else create_web_context()
        self._client = httpx.AsyncClient(timeout=TIMEOUT_S, trust_env=True, verify=trusted)
        self._addresses: Mapping[str, Any] = {}
        self._keys: KeySet | None = None
        self._read_s = self._warned_s = -math.inf
        self._failure: Exception = ValueError("it was not asked yet")
        self._tasks = BackgroundTasks("the identity provider")
        self._reading: asyncio.Task[None] | None = None
        with suppress(OSError, *_BAD_RESPONSE):
            known = json.loads(file.read_text(encoding="utf-8"))
            self._check_addresses(known["addresses"])
            self._addresses, self._keys = known["addresses"], signing_keys(known["keys"])

    async def close(self) -> None:
        """Close the connections."""
        await self._tasks.stop()
        await self._client.aclose()

    async def address(self, name: str) -> str | None:
        """Return an address of the provider, such as ``end_session_endpoint``; None if it has none.

        Raises:
            ProviderAwayError: it is not known yet, and the provider does not respond.
        """
        await self._read_if_outdated()
        found = self._addresses.get(name)
        return found if isinstance(found, str) and found else None

    async def required_address(self, name: str) -> str:
        """Return an address without which nobody can log in.

        Raises:
            ProviderAwayError: the provider does not respond, or has no such address.
        """
        found = await self.address(name)
        if found is None:
            raise ProviderAwayError(self.issuer, ValueError(f"its configuration has no {name}"))
        return found

    async def check_reachable(self) -> None:
        """Check that the provider responds, so that nobody is sent to an error page of the browser.

        Raises:
            ProviderAwayError: it does not respond.
        """
        try:
            (await self._client.get(f"{self.issuer}{DISCOVERY}")).raise_for_status()
        except httpx.HTTPError as error:
            raise ProviderAwayError(self.issuer, error) from error

    async def check_redirect(self, issuer: str | None) -> None:
        """Check the parameter ``iss`` with which the browser returns from a login (RFC 9207).

        Raises:
            UnauthenticatedError: the response is that of another provider.
        """
        await self._read_if_outdated()
        if issuer is not None or self._addresses.get("authorization_response_iss_parameter_supported") is True:
            self._check_issuer({"iss": issuer}, "an answer")

    async def verify(self, text: str, *, is_from_provider: bool = False) -> ProviderToken:
        """Return a token after checking its issuer and its signature.

        Args:
            text: the token.
            is_from_provider: whether the provider itself has just sent it, so that an unknown key must be a new one.

        Raises:
            UnauthenticatedError: the provider has not issued the token.
            ProviderAwayError: no key is known yet, and the provider does not respond.
        """
        token = ProviderToken.parse(text)
        await self._read_if_outdated()
        self._check_issuer(token.claims, "a token")
        if not token.is_signed_by(self._keys):
            await asyncio.wait([self._start_reading(at_once=is_from_provider)])
            if not token.is_signed_by(self._keys):
                raise UnauthenticatedError("a token that the identity provider did not sign")
        return token

    async def exchange(self, form: Mapping[str, str], client_id: str, client_secret: str) -> tuple[str, str]:
        """Exchange the code of a login, and return the ID token and the access token.

        Raises:
            UnauthenticatedError: the provider refuses the code.
            ProviderAwayError: it does not respond.
        """
        address = await self.required_address("token_endpoint")
        supported = self._addresses.get("token_endpoint_auth_methods_supported") or (BASIC, POST)
        # Some providers do not decode the header as RFC 6749 says, and refuse such a client with any status.
        is_encoded = any(quote(part, safe="") != part for part in (client_id, client_secret))
        refusal = ""
        # A provider that supports both methods may accept only the one with which the client was registered.
        for method in [offered for offered in (BASIC, POST) if offered in supported] or [BASIC]:
            status, document = await self._request_tokens(address, form, method, client_id, client_secret)
            if status == httpx.codes.OK:
                break
            if document and status != httpx.codes.UNAUTHORIZED and document.get("error") != "invalid_client":
                refusal = describe_refusal(document)
                if not is_encoded:
                    raise UnauthenticatedError(refusal)
        else:
            raise UnauthenticatedError(
                refusal or "the identity provider refuses security.oidc.client-id or client-secret"
            )
        id_token = document.get("id_token")
        access_token = document.get("access_token")
        if not isinstance(id_token, str):
            raise UnauthenticatedError("the identity provider sent no ID token")
        return id_token, access_token if isinstance(access_token, str) else ""

    async def read_user_info(self, access_token: str, client_id: str) -> Mapping[str, Any] | None:
        """Return the claims of the UserInfo endpoint; None if there is none, or it does not take the token.

        Raises:
            UnauthenticatedError: the response is signed, but not valid.
            ProviderAwayError: the endpoint fails, so that the user would lack groups.
        """
        address = await self.address("userinfo_endpoint")
        if address is None or not access_token:
            return None
        try:
            response = await self._client.get(address, headers={"Authorization": f"Bearer {access_token}"})
            if response.is_client_error and response.status_code not in (408, 429):
                # Entra ID and AD FS respond so if `scopes` names an API, because the token is then for that API.
                _logger.warning(
                    "%s responds with %d, so only the ID token describes the user", address, response.status_code
                )
                return None
            if not response.raise_for_status().headers.get("content-type", "").startswith("application/jwt"):
                return _read_json_object(response)
        except _BAD_RESPONSE as error:
            raise ProviderAwayError(self.issuer, error) from error
        token = await self.verify(response.text.strip(), is_from_provider=True)
        token.check_user_info(client_id)
        return token.claims

    async def _request_tokens(
        self, address: str, form: Mapping[str, str], method: str, client_id: str, secret: str
    ) -> tuple[int, Mapping[str, Any]]:
        try:
            if method == BASIC:  # RFC 6749, 2.3.1: both parts are form-encoded first
                pair = (quote(client_id, safe=""), quote(secret, safe=""))
                response = await self._client.post(address, data=form, auth=pair)
            else:
                response = await self._client.post(
                    address, data={**form, "client_id": client_id, "client_secret": secret}
                )
            if response.status_code in _CLIENT_REFUSED and not response.content.lstrip().startswith(b"{"):
                return response.status_code, {}
            if response.is_server_error:
                raise ValueError(f"status {response.status_code}, {response.text[:RESPONSE_CHARS]!r}")
            return response.status_code, _read_json_object(response)
        except _BAD_RESPONSE as error:
            raise ProviderAwayError(self.issuer, error) from error

    def _check_issuer(self, claims: Mapping[str, Any], what: str) -> None:
        """Refuse another issuer, and name it in the log, because it is usually an error in a registration."""
        issuer = claims.get("iss")
        expected = self._addresses["issuer"]
        if issuer == expected or (expected == GOOGLE and issuer == "accounts.google.com"):  # both are documented
            return
        named = f"of the issuer {issuer[:RESPONSE_CHARS]!r}" if isinstance(issuer, str) else "without an issuer"
        reason = f"{what} {named}, but security.oidc.issuer is {expected!r}"
        if claims.get("ver") == "1.0" or str(issuer).startswith("https://sts.windows.net/"):
            reason += ENTRA_VERSION_1
        if time.monotonic() - self._warned_s > WARN_AGAIN_S:  # anybody can send such tokens
            self._warned_s = time.monotonic()
            _logger.warning("refused %s", reason)
        raise UnauthenticatedError(reason)

    async def _read_if_outdated(self) -> None:
        """Read addresses and keys at the first use, and then every hour.

        Raises:
            ProviderAwayError: nothing is known yet, and the provider does not respond.
        """
        if not self._addresses:
            await asyncio.wait([self._start_reading()])
            if not self._addresses:
                raise ProviderAwayError(self.issuer, self._failure)
        elif time.monotonic() - self._read_s > OUTDATED_S:
            await asyncio.wait([self._start_reading()], timeout=KNOWN_KEYS_WAIT_S)

    def _start_reading(self, *, at_once: bool = False) -> asyncio.Task[None]:
        """Return the task that reads addresses and keys. All requests share it, and it is not repeated too often."""
        is_due = at_once or time.monotonic() - self._read_s >= READ_AGAIN_S
        if self._reading is None or (self._reading.done() and is_due):
            self._read_s = time.monotonic()
            self._reading = self._tasks.start(self._read(), "reading the keys")
        return self._reading

    async def _read(self) -> None:
        try:
            addresses = await self._document(f"{self.issuer}{DISCOVERY}")
            self._check_addresses(addresses)
            keys = await self._document(addresses["jwks_uri"])
            self._addresses, self._keys = addresses, signing_keys(keys)
        except _BAD_RESPONSE as error:
            _logger.warning("the identity provider %s gives no keys: %s", self.issuer, error)
            self._failure = error
        else:
            self._keep(addresses, keys)

    def _check_addresses(self, addresses: Mapping[str, Any]) -> None:
        if str(addresses["issuer"]).removesuffix("/") != self.issuer:
            raise ValueError(f"it calls itself {addresses['issuer']!r}, which security.oidc.issuer has to be")
        for name in filter(addresses.get, ENDPOINTS):
            parts = urlsplit(str(addresses[name]))
            if parts.scheme != "https" and not (parts.scheme == "http" and parts.hostname in LOOPBACK):
                raise ValueError(f"its {name} is {addresses[name]!r}, which has to be an https address")

    async def _document(self, address: str) -> dict[str, Any]:
        return _read_json_object((await self._client.get(address)).raise_for_status())

    def _keep(self, addresses: Mapping[str, Any], keys: Mapping[str, Any]) -> None:
        text = json.dumps({"addresses": addresses, "keys": keys})
        try:
            self._file.parent.mkdir(parents=True, exist_ok=True)
            replace_file(self._file, text.encode(), is_durable=False)
        except OSError as error:
            _logger.warning("the keys of the identity provider are not cached for an offline start: %s", error)

    def __repr__(self) -> str:
        return f"<IdentityProvider {self.issuer}>"


def _read_json_object(response: httpx.Response) -> dict[str, Any]:
    with suppress(ValueError):
        if isinstance(document := response.json(), dict):
            return document
    # The text of a success could contain tokens.
    shown = repr(response.text[:RESPONSE_CHARS]) if response.is_error else "which is not a JSON object"
    raise ValueError(f"{response.url} answers with status {response.status_code}, {shown}")
