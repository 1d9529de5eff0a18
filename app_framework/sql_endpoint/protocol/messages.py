r"""Messages of the PostgreSQL protocol 3.0: those of clients are read, those of the server are written.

>>> command_complete("SELECT 3")
b'C\x00\x00\x00\rSELECT 3\x00'
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Mapping, Sequence

import pyarrow as pa

from app_framework.sql_endpoint.errors import PROTOCOL_VIOLATION, SqlError
from app_framework.sql_endpoint.types import column_oid, is_array, postgres_type

PROTOCOL = 3 << 16
SSL_REQUEST = 80877103
GSSENC_REQUEST = 80877104
CANCEL_REQUEST = 80877102

_VARIES = -1


class MessageReader:
    """Reads the fields of one message.

    Args:
        body: the message without its kind and length.

    Raises:
        SqlError: every method raises it if the message ends too early.
    """

    def __init__(self, body: bytes) -> None:
        self._body = body
        self._position = 0

    def text(self) -> str:
        """Return a text, which ends with a zero byte."""
        end = self._body.find(b"\0", self._position)
        if end < 0:
            raise malformed()
        raw = self._body[self._position : end]
        self._position = end + 1
        try:
            return raw.decode()
        except UnicodeDecodeError:
            raise SqlError("A text is not in UTF-8.", "22021", "Set client_encoding to UTF8.") from None

    def take(self, size: int) -> bytes:
        """Return some bytes."""
        end = self._position + size
        if size < 0 or end > len(self._body):
            raise malformed()
        found = self._body[self._position : end]
        self._position = end
        return found

    def int16(self) -> int:
        """Return a number of two bytes."""
        return int.from_bytes(self.take(2))

    def int32(self) -> int:
        """Return a number of four bytes."""
        return int.from_bytes(self.take(4), signed=True)

    def int16s(self) -> list[int]:
        """Return a list of numbers of two bytes."""
        return [self.int16() for _ in range(self.int16())]

    def value(self) -> bytes | None:
        """Return a value behind its length, None if it is missing."""
        size = self.int32()
        return None if size == -1 else self.take(size)


def malformed() -> SqlError:
    """Return the error for a message that does not follow the protocol."""
    return SqlError("A message does not follow the PostgreSQL protocol.", PROTOCOL_VIOLATION)


def message(kind: bytes, *parts: bytes) -> bytes:
    """Return a message of the server."""
    body = b"".join(parts)
    return kind + (len(body) + 4).to_bytes(4) + body


def _text(text: str) -> bytes:
    return text.replace("\0", "").encode("utf-8", "replace") + b"\0"


AUTHENTICATION_OK = message(b"R", bytes(4))
PARSE_COMPLETE = message(b"1")
BIND_COMPLETE = message(b"2")
CLOSE_COMPLETE = message(b"3")
NO_DATA = message(b"n")
PORTAL_SUSPENDED = message(b"s")
EMPTY_QUERY = message(b"I")
COPY_DONE = message(b"c")


def parameter_status(name: str, value: str) -> bytes:
    """Report the value of a setting to the client."""
    return message(b"S", _text(name), _text(value))


def backend_key(process: int, secret: bytes) -> bytes:
    """Send the client the key with which it can cancel statements."""
    return message(b"K", process.to_bytes(4), secret)


def negotiate_version(options: Iterable[str]) -> bytes:
    """Notify the client that only version 3.0 is spoken, and which of its protocol options are unknown."""
    unknown = list(options)
    return message(b"v", struct.pack("!ii", PROTOCOL, len(unknown)), *map(_text, unknown))


def ready_for_query(status: str) -> bytes:
    """Notify the client that the next statement can come. The status is `I`, `T` or `E`, for no, an open and a failed
    transaction.
    """
    return message(b"Z", status.encode())


def command_complete(tag: str) -> bytes:
    """Notify the client that a statement has succeeded."""
    return message(b"C", _text(tag))


def parameter_description(oids: Sequence[int]) -> bytes:
    """Describe the types of parameters."""
    return message(b"t", struct.pack(f"!H{len(oids)}I", len(oids), *oids))


def row_description(columns: pa.Schema, formats: Sequence[int]) -> bytes:
    """Describe the columns of a result."""
    return message(
        b"T",
        len(columns).to_bytes(2),
        *(
            _text(field.name) + struct.pack("!IhIhih", 0, 0, column_oid(field), *_size(field.type), form)
            for field, form in zip(columns, formats, strict=True)
        ),
    )


def _size(kind: pa.DataType) -> tuple[int, int]:
    """Return the length of a type, and its modifier, which has the digits of decimals."""
    if is_array(kind):
        return _VARIES, _VARIES
    digits = ((kind.precision << 16) | kind.scale) + 4 if pa.types.is_decimal(kind) else _VARIES
    return postgres_type(kind).size, digits


def copy_response(columns: int, form: int) -> bytes:
    """Announce the rows of `COPY`."""
    return message(b"H", struct.pack(f"!bH{columns}H", form, columns, *[form] * columns))


def error_response(fields: Mapping[str, str]) -> bytes:
    """Report an error. The fields have one letter each, such as `C` for the SQLSTATE and `M` for the message."""
    return message(b"E", _fields(fields))


def notice_response(fields: Mapping[str, str]) -> bytes:
    """Warn the client."""
    return message(b"N", _fields(fields))


def _fields(fields: Mapping[str, str]) -> bytes:
    return b"".join(name.encode() + _text(text) for name, text in fields.items() if text) + b"\0"
