"""Request headers by which client and node agree on an answer (RFC 9110).

`If-None-Match` names the answer that the client already has, `Accept` the media types that it reads, and `Content-Type`
the format of the rows that it sends.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from email.message import Message
from hashlib import blake2b
from types import MappingProxyType

from starlette.requests import Request
from starlette.responses import Response

from app_framework.database.files.formats import FORMATS, FileFormat
from app_framework.olap.execution.row_formats import RowFormatError
from app_framework.web.errors import InvalidBodyError, NotAcceptableError, UnsupportedMediaTypeError

_TAG = re.compile(r'(?:W/)?("[^"]*")')


def tag_of(*parts: object) -> str:
    """Return the tag of an answer, computed from everything that the answer depends on.

    >>> tag_of("flights", {"b": 1, "a": [None]}) == tag_of("flights", {"a": [None], "b": 1})
    True
    """
    text = json.dumps(parts, sort_keys=True, default=str, separators=(",", ":"))
    return f'"{blake2b(text.encode("utf-8", "surrogatepass"), digest_size=16).hexdigest()}"'


def tag_headers(tag: str) -> Mapping[str, str]:
    """Return the headers of an answer with a tag. Clients may store the answer and have to check it before each use."""
    return {"ETag": tag, "Cache-Control": "no-cache", "Vary": "Accept, Authorization"}


def client_has(request: Request, tag: str) -> bool:
    """Return whether the client already has the answer with this tag."""
    return any(tag in _TAG.findall(line) for line in values_of(request, b"if-none-match"))


def values_of(request: Request, name: bytes) -> list[str]:
    """Return all values of one request header, without parsing the others."""
    return [value.decode("latin-1") for each, value in request.scope["headers"] if each == name]


def not_modified(tag: str) -> Response:
    """Return the response 304 for a client that already has the answer."""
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
    best = max(offered, key=lambda media_type: _quality(media_type, ranges))
    if _quality(best, ranges) <= 0:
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
            media_range += f"; {name}=text"  # the only parameters that change an answer
    return media_range, quality


def _quality(media_type: str, ranges: Sequence[tuple[str, float]]) -> float:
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
_BODY_FORMATS: Mapping[str, FileFormat] = MappingProxyType(
    {media_type: name for name, traits in FORMATS.items() for media_type in traits.media_types}
    | {"": "json", "application/x-www-form-urlencoded": "json"}  # the default of curl
)
CONTENT_ENCODINGS = ("identity", "gzip", "zstd")


def read_format(content_type: str, content_encoding: str = "") -> FileFormat:
    """Return the format of the rows for the headers of a request.

    Raises:
        UnsupportedMediaTypeError: if the format is not supported.

    >>> read_format("text/csv; charset=utf-8")
    'csv'
    """
    media_type = content_type.partition(";")[0].strip().lower()
    found = _BODY_FORMATS.get(media_type)
    if found is None:
        known = tuple(traits.media_types[0] for traits in FORMATS.values() if traits.media_types)
        raise UnsupportedMediaTypeError("Content-Type", media_type, known)
    if content_encoding.strip().lower() not in ("", *CONTENT_ENCODINGS):
        raise UnsupportedMediaTypeError("Content-Encoding", content_encoding, CONTENT_ENCODINGS)
    return found


def charset(content_type: str) -> str:
    """Return the text encoding that a request names, or an empty text.

    >>> charset("text/csv; charset=windows-1252")
    'windows-1252'
    """
    message = Message()
    message["content-type"] = content_type
    return str(message.get_param("charset", "") or "")


def body_error(error: RowFormatError) -> InvalidBodyError:
    """Return the error for a client whose body does not have the announced format."""
    hint = "; other formats need their Content-Type" if error.reason.startswith("is not JSON") else ""
    return InvalidBodyError(f"the body {error.reason}{hint}")
