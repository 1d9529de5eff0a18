"""The options of all commands that call a node: its URL and the credentials.

@click.command("status")
@connecting
def command(connection: Connection) -> None: ...
"""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from app_framework._internal.installation import install_command
from app_framework.cli.failures import CommandError

if TYPE_CHECKING:
    import ssl

    from app_framework.client import Client

DEFAULT_URL = "http://127.0.0.1:8080"
UNREACHABLE = 3
"""The exit code if no node responds."""

TIMEOUT_S = 15.0


@dataclass(frozen=True, slots=True)
class Connection:
    """The URL of a node, and the credentials for it."""

    url: str = DEFAULT_URL  # the URL of the node
    user: str | None = None  # the user for Basic authentication
    password: str | None = field(default=None, repr=False)  # the password for Basic authentication
    token: str | None = field(default=None, repr=False)  # the bearer token
    ca: Path | None = None  # the certificates of the authorities for ``https``; None for well-known ones
    certificate: Path | None = None  # the certificate of the client with its key; None for none

    def client(self, url: str | None = None, *, failover: bool = False, timeout_s: float = TIMEOUT_S) -> Client:
        """Return a connected client.

        Args:
            url: the URL of another node.
            timeout_s: the time limit for one call.
            failover: whether to continue with another node of the cluster when this one fails. A command with an
                explicit node uses only that one.

        Raises:
            CommandError: if the HTTP library is not installed.
            AddressError: if the URL is invalid.
            UnreachableError: if no node responds.
            ProblemError: if the node refuses the request.
        """
        try:
            with without_httpx_command():
                from app_framework.client import connect
        except ModuleNotFoundError as error:
            text = f"Connecting to a node requires '{error.name}', which is not installed."
            raise CommandError(text, install_command("app-framework-starter-cluster")) from error
        auth = (self.user, self.password or "") if self.user is not None else None
        return connect(
            url or self.url, auth=auth, token=self.token, timeout_s=timeout_s, failover=failover, ca=self.tls()
        )

    def tls(self) -> ssl.SSLContext | None:
        """Return the context for encrypted connections, or None for the default.

        Raises:
            CommandError: if a file cannot be used.
        """
        if self.ca is None and self.certificate is None:
            return None
        from app_framework.security.errors import TlsFileError
        from app_framework.security.tls import TlsFiles

        try:
            return TlsFiles(self.certificate, authorities=self.ca).client_context()
        except TlsFileError as error:
            raise CommandError(f"{error.file} {error.reason}.", error.advice) from None


@contextmanager
def without_httpx_command() -> Iterator[None]:
    """Keep httpx from loading its own command. Where rich is installed, that takes longer than httpx itself."""
    if "httpx" in sys.modules:
        yield
        return
    sys.modules["httpx._main"] = None  # type: ignore[assignment]
    try:
        yield
    finally:
        del sys.modules["httpx._main"]


def connecting(function: Callable[..., None]) -> Callable[..., None]:
    """Add the connection options to a command, which receives them as one `Connection`."""

    @functools.wraps(function)
    def connected(**given: Any) -> None:
        if given["user"] is not None and given["password"] is None:  # read from the terminal, without showing it
            given["password"] = str(click.prompt("Password", hide_input=True, err=True))
        connection = connection_of(given)
        function(connection, **{name: value for name, value in given.items() if name not in _NAMES})

    for option in reversed(_OPTIONS):
        connected = option(connected)
    return connected


_OPTIONS = (
    click.option("--url", metavar="URL", envvar="AF_URL", help=f"URL of the node (AF_URL). Default: {DEFAULT_URL}."),
    click.option("--daemon", metavar="HOST:PORT", hidden=True),
    click.option(
        "--user",
        metavar="NAME",
        envvar="AF_USER",
        help="User name. The password is read from AF_PASSWORD, or prompted for.",
    ),
    click.option("--password", envvar="AF_PASSWORD", hidden=True),
    click.option("--token", envvar="AF_TOKEN", hidden=True),
    click.option(
        "--ca",
        metavar="FILE",
        type=click.Path(path_type=Path),
        envvar="AF_CA",
        help="CA certificate to verify the node with, for HTTPS (AF_CA).",
    ),
    click.option(
        "--cert",
        metavar="FILE",
        type=click.Path(path_type=Path),
        envvar="AF_CERT",
        help="Client certificate and key, if the node requires one (AF_CERT).",
    ),
)
_NAMES = ("url", "daemon", "user", "password", "token", "ca", "cert")


def use_configured_node(connection: Connection, given: Mapping[str, Any]) -> Connection:
    """Return a connection to the node that the current folder configures, unless the options name another one.

    Raises:
        CommandError: if `server.port` does not say where the node listens.
    """
    if given.get("daemon") or given.get("url"):
        return connection
    from app_framework.boot import Environment

    environment = Environment.from_process()
    if (port := environment.get("server.port")) is None:
        return connection
    if not f"{port}".isdecimal() or not 0 < int(f"{port}") < 1 << 16:
        raise CommandError(
            f"server.port is {port} ({environment.origin('server.port')}), so the port of the node is unknown.",
            "Add --url with the URL that the node printed at startup, or set AF_URL.",
        )
    host = f"{environment.get('server.address', '127.0.0.1')}".strip("[]")
    host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host)  # noqa: S104 - nothing listens here
    scheme = "https" if environment.get("server.ssl.certificate") else "http"
    return replace(connection, url=f"{scheme}://{f'[{host}]' if ':' in host else host}:{port}")


def connection_of(given: Mapping[str, Any]) -> Connection:
    """Return the connection for the values of the options. `--daemon` and `--url` take precedence over AF_URL."""
    url = given.get("daemon") or given.get("url") or DEFAULT_URL
    certificate = given.get("cert")
    return Connection(
        url, certificate=certificate, **{name: given.get(name) for name in ("user", "password", "token", "ca")}
    )
