"""Cross-origin resource sharing: which pages of other sites may use this node, from `server.cors`."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import TYPE_CHECKING

from starlette.datastructures import Headers
from starlette.middleware.cors import CORSMiddleware
from starlette.types import Scope

if TYPE_CHECKING:
    from starlette.responses import Response

    from app_framework.web.properties import CorsProperties

ANY = "*"
ALLOW_ORIGIN = b"access-control-allow-origin"


class CorsPolicy:
    """Decides about requests of pages of other origins, and adds the headers that browsers need.

    A browser sends stored passwords and cookies with requests of any page. So an origin that may not use credentials is
    allowed to change something only if the request has none of them.

    Args:
        properties: the section `server.cors`, with at least one allowed origin.
    """

    def __init__(self, properties: CorsProperties) -> None:
        rules = CORSMiddleware(
            _unused,
            allow_origins=[origin for origin in properties.allowed_origins if origin == ANY],
            allow_origin_regex=origin_pattern(properties.allowed_origins),
            allow_methods=properties.allowed_methods,
            allow_headers=properties.allowed_headers,
            allow_credentials=properties.allow_credentials,
            expose_headers=properties.exposed_headers,
            max_age=int(properties.max_age.total_seconds()),
        )
        self._follow(rules)

    def _follow(self, rules: CORSMiddleware) -> None:
        self._rules = rules
        self._with_credentials = "Access-Control-Allow-Credentials" in rules.simple_headers
        self._is_same_for_all = rules.allow_all_origins and not self._with_credentials
        headers = ((name.lower().encode(), value.encode()) for name, value in rules.simple_headers.items())
        self._headers = [header for header in headers if self._is_same_for_all or header[0] != ALLOW_ORIGIN]

    def allows(self, origin: str) -> bool:
        """Return whether pages of an origin may use this node."""
        return self._rules.is_allowed_origin(origin)

    def accepts(self, origin: str, *, has_credentials: bool) -> bool:
        """Return whether a request that can change something is accepted from an origin.

        Args:
            origin: the `Origin` header.
            has_credentials: whether the request has credentials that a browser adds by itself.
        """
        return self.allows(origin) and (self._with_credentials or not has_credentials)

    def headers(self, origin: str | None) -> list[tuple[bytes, bytes]]:
        """Return the headers that a response to a request with this `Origin` needs."""
        if self._is_same_for_all:
            return self._headers if origin is not None else []
        vary = (b"vary", b"Origin")  # for caches, also if this request has no origin
        if origin is None or not self.allows(origin):
            return [vary]
        return [*self._headers, (ALLOW_ORIGIN, origin.encode("latin-1")), vary]

    def preflight(self, scope: Scope) -> Response | None:
        """Return the response to a preflight, by which a browser checks whether it may send a request, or None."""
        headers = Headers(scope=scope)
        if scope["method"] != "OPTIONS" or "origin" not in headers or "access-control-request-method" not in headers:
            return None
        return self._rules.preflight_response(headers)


class MiddlewareCors(CorsPolicy):
    """The policy of a `CORSMiddleware` of the application, which counts for the application's own paths."""

    def __init__(self, rules: CORSMiddleware) -> None:
        self._follow(rules)


def origin_pattern(origins: Iterable[str]) -> str:
    """Return a regular expression for origins in which `*` stands for a part of the host or for any port.

    >>> bool(re.fullmatch(origin_pattern(["https://*.shop.example"]), "https://a.b.shop.example"))
    True
    >>> bool(re.fullmatch(origin_pattern(["https://*.shop.example"]), "https://evil.example/.shop.example"))
    False
    """
    return "|".join(re.escape(origin).replace(r"\*", r"[a-z0-9.-]+") for origin in origins if origin != ANY)


async def _unused(*_: object) -> None:
    raise NotImplementedError
