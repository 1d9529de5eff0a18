"""Request headers by which client and node agree on a response (RFC 9110).

`If-None-Match` names the response that the client already has, and `Accept` the media types that it reads.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from hashlib import blake2b

from starlette.requests import Request
from starlette.responses import Response

from app_framework.web.errors import NotAcceptableError

_TAG = re.compile(r'(?:W/)?("[^"]*")')


def tag_of(*parts: object) -> str:
    """Return the tag of a response, computed from everything that the response depends on.

    >>> tag_of("flights", {"b": 1, "a": [None]}) == tag_of("flights", {"a": [None], "b": 1})
    True
    """
    text = json.dumps(parts, sort_keys=True, default=str, separators=(",", ":"))
    return f'"{blake2b(text.encode("utf-8", "surrogatepass"), digest_size=16).hexdigest()}"'


def tag_headers(tag: str) -> Mapping[str, str]:
    """Return the headers of a response with a tag. Clients may store it, and have to revalidate it before each use."""
    return {"ETag": tag, "Cache-Control": "no-cache", "Vary": "Accept, Authorization"}


def client_has(request: Request, tag: str) -> bool:
    """Return whether the client already has the response with this tag."""
    return any(tag in _TAG.findall(line) for line in values_of(request, b"if-none-match"))


def values_of(request: Request, name: bytes) -> list[str]:
    """Return all values of one request header, without parsing the others."""
    return [value.decode("latin-1") for key, value in request.scope["headers"] if key == name]


def not_modified(tag: str) -> Response:
    """Return a 304 response for a client that already has the content."""
    return Response(status_code=304, headers=tag_headers(tag))


def negotiate(accept: str | None, offered: Sequence[str]) -> str:
    """Return the offered type with the highest quality, or the first one without a header.

    Args:
        accept: the header, None if the client sent none.
        offered: media types, the preferred one first.

    Raises:
        NotAcceptableError: if the client accepts none of them.

    >>> negotiate("text/csv, application/json;q=0.5", ["application/json", "text/csv"])
    'text/csv'
    >>> negotiate("application/json;numbers=text", ["application/json", "application/json; numbers=text"])
    'application/json; numbers=text'
    """
    if not accept or not accept.strip():
        return offered[0]
    ranges = [_parse(part) for part in accept.split(",") if part.strip()]
    best = max(offered, key=lambda media_type: _find_quality(media_type, ranges))
    if _find_quality(best, ranges) <= 0:
        raise NotAcceptableError(accept, offered)
    return best


def _parse(part: str) -> tuple[str, float]:
    """Return type and quality: ``text/csv;q=0.8`` → ``("text/csv", 0.8)``. An invalid quality counts as 1."""
    media_range, *parameters = (piece.strip().lower() for piece in part.split(";"))
    quality = 1.0
    for parameter in parameters:
        name, _, value = (piece.strip() for piece in parameter.partition("="))
        if name == "q":
            with suppress(ValueError):
                quality = min(max(float(value), 0.0), 1.0)
        elif name in ("numbers", "formulas") and value.strip('"') == "text":
            media_range += f"; {name}=text"  # the only parameters that change a response, with the next one
        elif name == "large" and value.strip('"') == "arrow":
            media_range += "; large=arrow"
    return media_range, quality


def _find_quality(media_type: str, ranges: Sequence[tuple[str, float]]) -> float:
    """Return the quality of the most specific range that matches: the type itself, then ``type/*``, then ``*/*``."""
    stated = dict(ranges)
    for candidate in (media_type, f"{media_type.partition('/')[0]}/*", "*/*"):
        if candidate in stated:
            return stated[candidate]
    return 0.0


JSON = "application/json"
NDJSON = "application/x-ndjson"
CSV = "text/csv"
ARROW = "application/vnd.apache.arrow.stream"
