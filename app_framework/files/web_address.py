"""Requests for ``https://`` addresses as people copy them from a browser: with umlauts, or with user and password."""

from __future__ import annotations

import base64
import string
from http.client import HTTPResponse, HTTPSConnection
from typing import Any
from urllib.parse import quote, unquote_to_bytes, urlsplit
from urllib.request import HTTPRedirectHandler, HTTPSHandler, Request, build_opener

from app_framework._internal.system.authorities import create_system_context

_AUTHORIZATION = "Authorization"


def open_address(address: str, timeout_s: float) -> HTTPResponse:
    """Return the response to a GET request. User and password in the address are sent with Basic authentication.

    Raises:
        OSError: the server does not respond, or refuses the request.
        InvalidURL: the address has a space or a control character.
        UnicodeError: the name of the host is invalid.
    """
    parts = urlsplit(address)
    account, _, host = parts.netloc.rpartition("@")
    encoded = parts._replace(netloc=host if host.isascii() else host.encode("idna").decode()).geturl()
    request = Request(quote(encoded, safe=f"{string.punctuation} "), headers={"User-Agent": "app-framework"})  # noqa: S310
    if account:
        user, _, password = account.partition(":")
        token = base64.b64encode(unquote_to_bytes(f"{user}:{password}")).decode()
        request.add_unredirected_header(_AUTHORIZATION, f"Basic {token}")
    response: HTTPResponse = build_opener(_Redirects, _SystemTrust).open(request, timeout=timeout_s)
    return response


class _SystemTrust(HTTPSHandler):
    """Trusts the authorities of the operating system, and loads them only for an encrypted request."""

    def https_open(self, req: Request) -> HTTPResponse:
        """Return the response to a request."""
        return self.do_open(HTTPSConnection, req, context=create_system_context())


class _Redirects(HTTPRedirectHandler):
    """Sends the password again after a redirect, but only to the same server with the same scheme."""

    def redirect_request(self, req: Request, *arguments: Any) -> Request | None:
        """Return the request for the new address."""
        following = super().redirect_request(req, *arguments)
        secret = req.get_header(_AUTHORIZATION)
        if following is not None and secret and urlsplit(following.full_url)[:2] == urlsplit(req.full_url)[:2]:
            following.add_unredirected_header(_AUTHORIZATION, secret)
        return following
