"""Addresses and credentials of NATS connections, and a test of both without a NATS client."""

from __future__ import annotations

import asyncio
import contextlib
import json
import ssl
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol
from urllib.parse import urlsplit

from app_framework._internal.loopback import is_loopback
from app_framework._internal.system.authorities import create_system_context, describe_certificate_error
from app_framework.messaging.errors import DisconnectedError, NatsServerError
from app_framework.messaging.server_errors import read_server_error

if TYPE_CHECKING:
    from app_framework.security.tls import TlsFiles


@dataclass(frozen=True, slots=True)
class NatsConnection:
    """The addresses of NATS servers, and the user that may connect to them.

    The password is that of the user, or a token if there is no user. It never appears in a text.

    >>> NatsConnection(("nats://127.0.0.1:4222",), user="app", password="hidden")
    NatsConnection(servers=('nats://127.0.0.1:4222',), user='app', credentials=None, nkey=None)

    Args:
        servers: the addresses, ``nats://host:port``, tried in this order.
        user: the name of the user; empty for none, or for a token.
        password: the password of the user. Without a user, it is sent as a token.
        tls: the authorities of the servers, and the certificate of the node; None for those of the operating system.
        credentials: the file with the JWT and the key of the user.
        nkey: the file with the seed of the user's key.
        needs_remote_tls: whether every server on another machine must offer TLS, also one that the others name.
    """

    servers: tuple[str, ...]
    user: str = ""
    password: str = field(default="", repr=False)
    tls: TlsFiles | None = field(default=None, repr=False)
    credentials: Path | None = None
    nkey: Path | None = None
    needs_remote_tls: bool = field(default=False, repr=False, kw_only=True)
    is_own: bool = field(default=False, repr=False, compare=False, kw_only=True)  # whether this node runs the server

    @property
    def token(self) -> str:
        """The token: the password, if there is no user."""
        return "" if self.user else self.password

    def needs_tls(self, url: str) -> bool:
        """Return whether the server at an address may be used only with TLS."""
        if self.tls is not None or url.startswith("tls://"):
            return True
        return self.needs_remote_tls and not is_loopback(urlsplit(url).hostname)


@dataclass(frozen=True, slots=True)
class NodeAddress:
    """The address on which a node accepts connections of other nodes.

    Args:
        listening: the address of the network interface.
        host: the name or address under which other nodes reach it.
    """

    listening: str
    host: str


class NatsSource(Protocol):
    """Provides addresses and credentials for the node's NATS connection. A component of this type replaces ours."""

    async def connection(self) -> NatsConnection:
        """Return addresses and credentials of running servers.

        Raises:
            NatsServerError: when no server runs, or none has a supported version.
        """

    @property
    def trouble(self) -> str:
        """The reason why the servers cannot be used now. It is empty if none is known."""


DEFAULT_PORT = 4222
INFO_BYTES_MAX = 64 * 1024
GREETING_S = 0.25
"""The silence after which a server is assumed to want TLS first. By default, such a server waits for 2 s."""

NO_TLS = "the server does not offer TLS"

_TLS_FIRST = "if the server wants TLS first (handshake_first), begin its address with tls://"
_NO_SERVER = "the program there is not a nats-server; correct nats.servers"


@dataclass(frozen=True, slots=True)
class ServerInfo:
    """The information that a nats-server sends to every new connection."""

    name: str  # the name of the server
    version: str  # the version of its program
    jetstream: bool  # whether it stores streams
    message_bytes_max: int  # the maximum size of a message


async def server_info(url: str, timeout_s: float = 5.0, *, login: NatsConnection | None = None) -> ServerInfo:
    """Return the information of a server, after testing credentials if given.

    Args:
        url: the address of the server.
        timeout_s: the time limit.
        login: the credentials to test; None for no test. Servers that require TLS are not tested.

    Raises:
        NatsServerError: when there is no response in time, or not one of a nats-server.
        DisconnectedError: when the server refuses the credentials.
    """
    hint = ""
    try:
        async with asyncio.timeout(timeout_s), contextlib.AsyncExitStack() as stack:
            reader, writer = await stack.enter_async_context(_connected(url))
            if login is not None and expects_tls(login):
                line = await _read_greeting_or_encrypt(reader, writer, url, login)
                if line is None:  # the server was only slow
                    reader, writer = await stack.enter_async_context(_connected(url))
                    line = await reader.readline()
            else:
                hint = f"; {_TLS_FIRST}"
                line = await reader.readline()
            if not line:
                raise NatsServerError(url, f"{_NO_SERVER}{hint}")
            _check_refusal(url, line)
            info, wants_tls = _parse_info(url, line)
            if login is not None and not (
                wants_tls or login.tls or login.credentials or login.nkey
            ):  # nats-py tests those
                writer.write(_build_hello(login))
                _check_refusal(url, await reader.readline())
            return info
    except TimeoutError:
        raise NatsServerError(url, f"no server responds there within {timeout_s:g} s{hint}") from None
    except ssl.SSLError as error:
        reason = describe_certificate_error(error) or f"TLS fails: {error}"
        raise DisconnectedError("nats", f"{url}: {reason}") from error
    except OSError as error:
        raise NatsServerError(url, f"no server responds there: {error.strerror or error}") from error
    except ValueError as error:  # the line is too long
        raise NatsServerError(url, _NO_SERVER) from error


def expects_tls(connection: NatsConnection) -> bool:
    """Return whether the configuration says that the servers use TLS."""
    return connection.tls is not None or any(url.startswith("tls://") for url in connection.servers)


def create_context(connection: NatsConnection) -> ssl.SSLContext:
    """Return the context for encrypted connections to the servers."""
    return create_system_context() if connection.tls is None else connection.tls.client_context()


async def read_early_greeting(reader: asyncio.StreamReader) -> bytes | None:
    """Return the first line of a server; None if it is silent, as one that wants TLS first is."""
    try:
        async with asyncio.timeout(GREETING_S):
            return await reader.readline()
    except TimeoutError:
        return None


async def _read_greeting_or_encrypt(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, url: str, login: NatsConnection
) -> bytes | None:
    """Return the first line of a server, after a handshake if it is silent; None if it then responds without TLS."""
    context = create_context(login)
    if (line := await read_early_greeting(reader)) is not None:
        return line
    try:
        await writer.start_tls(context, server_hostname=urlsplit(url).hostname)
    except ssl.SSLError as error:
        if getattr(error, "reason", "") in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
            return None
        raise
    return await reader.readline()


@contextlib.asynccontextmanager
async def _connected(url: str) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    parts = urlsplit(url)
    reader, writer = await asyncio.open_connection(parts.hostname, parts.port or DEFAULT_PORT, limit=INFO_BYTES_MAX)
    try:
        yield reader, writer
    finally:
        writer.transport.abort()  # an orderly end of TLS would wait for the server
        await asyncio.sleep(0)  # the socket closes in the next turn of the loop


def _check_refusal(url: str, line: bytes) -> None:
    if text := read_server_error(line):
        refused = "user" if "auth" in text.lower() else "connection"
        raise DisconnectedError("nats", f"{url} refuses the {refused}: {text}")


def _parse_info(url: str, line: bytes) -> tuple[ServerInfo, bool]:
    """Return the server's information from its first line, and whether it requires TLS."""
    try:
        word, _, rest = line.partition(b" ")
        fields: dict[str, Any] = json.loads(rest) if word == b"INFO" else {}
        info = ServerInfo(
            name=str(fields.get("server_name", "")),
            version=str(fields["version"]),
            jetstream=bool(fields.get("jetstream", False)),
            message_bytes_max=int(fields["max_payload"]),
        )
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise NatsServerError(url, _NO_SERVER) from error
    return info, url.startswith("tls://") or bool(fields.get("tls_required", False))


def _build_hello(login: NatsConnection) -> bytes:
    """Return the message that logs in and requests a response.

    Sending more with it could lose the refusal when the server closes the connection.
    """
    words: dict[str, Any] = {"verbose": True, "pedantic": False, "lang": "python", "version": "1", "protocol": 1}
    if login.user:
        words |= {"user": login.user, "pass": login.password}
    elif login.token:
        words["auth_token"] = login.token
    return b"CONNECT " + json.dumps(words).encode() + b"\r\n"
