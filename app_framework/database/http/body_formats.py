"""The format and the encoding of the rows in a request, from its headers."""

from __future__ import annotations

from collections.abc import Mapping
from email.message import Message
from types import MappingProxyType

from app_framework.files.formats import FORMATS, FileFormat
from app_framework.web.errors import UnsupportedMediaTypeError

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
