"""The beginning of a connection: encryption, the name of the user and the first settings."""

from __future__ import annotations

import re
import ssl
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from app_framework.sql_endpoint.errors import PROTOCOL_VIOLATION, SYNTAX_ERROR, UNSUPPORTED, SqlError
from app_framework.sql_endpoint.protocol.client_stream import ClientStream
from app_framework.sql_endpoint.protocol.messages import (
    CANCEL_REQUEST,
    GSSENC_REQUEST,
    PROTOCOL,
    SSL_REQUEST,
    MessageReader,
    malformed,
    negotiate_version,
)

_PROTOCOL_OPTION = "_pq_."


@dataclass(frozen=True, slots=True)
class CancelRequest:
    """The key of another connection, whose statement is to be cancelled."""

    process: int
    secret: bytes


@dataclass(frozen=True, slots=True)
class Startup:
    """The wishes with which a client begins."""

    user: str
    database: str  # any name, because there is only one
    settings: Mapping[str, str]


async def read_startup(stream: ClientStream, tls: ssl.SSLContext | None) -> Startup | CancelRequest:
    """Return the first message of a client, after TLS has started if the client wants it.

    Raises:
        SqlError: the client speaks another protocol, or asks for something that there is not.
    """
    asked: set[int] = set()
    while True:
        message = MessageReader(await stream.receive_startup())
        code = message.int32()
        if code == CANCEL_REQUEST:
            return CancelRequest(message.int32(), message.take(4))
        if code not in {SSL_REQUEST, GSSENC_REQUEST}:
            break
        if code in asked:
            raise malformed()
        asked.add(code)
        if code == SSL_REQUEST and tls is not None:
            await stream.start_tls(tls)
        else:
            stream.send(b"N")
            await stream.flush()
    if code >> 16 != PROTOCOL >> 16:
        raise SqlError("This server speaks version 3.0 of the PostgreSQL protocol.", PROTOCOL_VIOLATION)
    parameters = _parameters(message)
    options = [name for name in parameters if name.startswith(_PROTOCOL_OPTION)]
    if code != PROTOCOL or options:
        stream.send(negotiate_version(options))
    return _build_startup(parameters)


def _parameters(message: MessageReader) -> dict[str, str]:
    found: dict[str, str] = {}
    while name := message.text():
        found[name] = message.text()
    return found


def _build_startup(parameters: Mapping[str, str]) -> Startup:
    if parameters.get("replication", "false").lower() not in {"false", "off", "no", "0"}:
        raise SqlError("Cubes have no replication.", UNSUPPORTED)
    if not parameters.get("user"):
        raise SqlError("The name of the user is missing.", "28000")
    others = {"user", "database", "options", "replication"}
    settings = {name: text for name, text in parameters.items() if name not in others and _PROTOCOL_OPTION not in name}
    database = parameters.get("database") or parameters["user"]
    return Startup(parameters["user"], database, {**settings, **dict(_options(parameters.get("options", "")))})


def _options(text: str) -> Iterator[tuple[str, str]]:
    r"""Yield the settings in a command line. A backslash stands before spaces in values.

    >>> list(_options("-c measures=lenient --statement-timeout=5s -csearch_path=a,\\ b"))
    [('measures', 'lenient'), ('statement_timeout', '5s'), ('search_path', 'a, b')]
    """
    line = re.sub(r"(?<!\S)-c\s+", "-c", text)
    for word in re.findall(r"(?:\\.|[^\s\\])+", line):
        match = re.fullmatch(r"(?:-c|--)([^=]+)=(.*)", re.sub(r"\\(.)", r"\1", word), re.DOTALL)
        if match is None:
            raise SqlError(f"The option {word!r} cannot be read.", SYNTAX_ERROR, "Write -c NAME=VALUE.")
        yield match[1].replace("-", "_"), match[2]
