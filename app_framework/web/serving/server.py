"""The HTTP server of a node, which runs uvicorn.

The framework binds the socket itself. So a used port is reported as a `PortInUseError`, and port 0 is replaced by the
real one before the node reports that it is ready. It also keeps the signal handlers, because uvicorn raises SIGTERM
again at its end, and then no finalizer would run.
"""

from __future__ import annotations

import asyncio
import errno
import ipaddress
import logging
import os
import re
import socket
from collections.abc import Awaitable, Callable, Iterator, Sequence
from itertools import takewhile
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from app_framework._internal import listening
from app_framework._internal.listening import ALL_ADDRESSES
from app_framework._internal.loopback import is_loopback
from app_framework.boot import Environment, Events, Lifecycle, Ready
from app_framework.boot.config.app_properties import AppProperties
from app_framework.boot.events import AddressBound
from app_framework.boot.lifecycle import SERVER_PHASE
from app_framework.security.tls import RenewedCertificate, TlsFiles
from app_framework.web import defaults
from app_framework.web.application.paths import on_management_port
from app_framework.web.errors import AddressUnavailableError, PortInUseError
from app_framework.web.properties import ServerProperties

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Receive, Scope, Send

    from app_framework.web.serving.uvicorn_server import OwnedUvicorn

_logger = logging.getLogger("app_framework.web.server")  # the name that users configure

LOOPBACK = "127.0.0.1"
MANAGEMENT_SECTION = "management.server"
PHASE = SERVER_PHASE
DRAIN_MARGIN_S = 2.0
"""Time that a stop needs beside waiting for requests: uvicorn's own interval, and cancelling what is left."""
CANCEL_WAIT_S = 1.0
"""Seconds that cancelled requests have to clean up, before the components that they use are closed."""
NOTICE_WAIT_S = 1.0
"""Seconds in which the handler of a closed WebSocket has to notice that. One that only waits for what it will send
never notices, and is cancelled then."""
READY_WAIT_S = 2.0
"""Seconds that requests wait after a reload until the application is ready. Its start may call its own routes."""


class WebServer(Lifecycle):
    """Serves an ASGI application from the start of the application to its stop.

    Args:
        app: returns the application to serve. It is called when the server starts, when all components exist.
        events: publishes the address.
        address: the address to listen on.
        port: 0 takes any free one.
        keep_alive_s: how long an idle connection is retained.
        drain_s: the time that open requests have to finish when the server stops.
        header_bytes_max: the largest head of a request, which is target and headers together.
        header_timeout_s: the time until the head of a request is complete.
        open_requests: the open requests of the application, which the server ends when it stops.
        tls: the files of its certificate; None for HTTP without encryption.
        management: address and port of a second listener, which serves the routes of the node; None for one port.

    Attributes:
        url: the URL of the server, None while it does not listen.
        management_url: the URL of the management port, None without one.
    """

    phase = PHASE
    connects_node = True

    def __init__(
        self,
        app: Callable[[], ASGIApp],
        events: Events,
        *,
        address: str = LOOPBACK,
        port: int = defaults.PORT,
        keep_alive_s: float = defaults.KEEP_ALIVE_S,
        drain_s: float = 30.0,
        header_bytes_max: int = 64 * 1024,
        header_timeout_s: float = defaults.HEADER_TIMEOUT_S,
        open_requests: OpenRequests | None = None,
        tls: TlsFiles | None = None,
        nodes: TlsFiles | None = None,
        management: tuple[str, int] | None = None,
    ) -> None:
        self.url: str | None = None
        self.management_url: str | None = None
        self._management = management
        self._app = app
        self._events = events
        self._address = address
        self._port = port
        self._keep_alive_s = keep_alive_s
        self._drain_s = drain_s
        self._header_bytes_max = header_bytes_max
        self._header_timeout_s = header_timeout_s
        self._open_requests = OpenRequests() if open_requests is None else open_requests
        self._tls = tls
        self._nodes = nodes if tls is None else None  # with HTTPS, nodes use it as well
        self._server: OwnedUvicorn | None = None
        self._serving: asyncio.Task[None] | None = None

    @property
    def port(self) -> int:
        """The port. The real one replaces port 0 when the server listens."""
        return self._port

    async def start(self) -> None:
        """Start to listen, and return when requests are served.

        Raises:
            PortInUseError: if another process uses the port.
            TlsFileError: if the certificate cannot be used.
        """
        from app_framework.web.serving.uvicorn_server import HeadLimits, owned

        tls = RenewedCertificate(self._tls).context if self._tls is not None else None
        nodes = RenewedCertificate(self._nodes).context if self._nodes is not None else None
        listeners = [bind(self._address, self._port)]
        try:
            app = self._app()
            if self._management is not None:
                listeners.append(_bind_management(*self._management, taken=listeners[0].getsockname()[1]))
                app = on_management_port(app, listeners[1].getsockname()[1])
            if ALL_ADDRESSES in (self._address, *(self._management or ())):
                app = _unmap_ipv4_addresses(app)
            owner = listening.owner
            if owner is not None and owner.is_restart:
                app = _hold_until_ready(app, self._events)
            heads = HeadLimits(self._header_bytes_max, self._header_timeout_s)
            self._server = owned(
                app, keep_alive_s=self._keep_alive_s, heads=heads, tls=tls, nodes=nodes, has_successor=owner is not None
            )
            self._serving = asyncio.create_task(self._server.serve(listeners), name="web-server")
            if owner is not None:
                owner.before_stop.add(self._hand_over)
            await _wait_for_first(self._server.listening.wait, self._serving)
        except BaseException:
            if self._serving is not None and not self._serving.done():
                await self.stop()  # the start was cancelled
            self._server = self._serving = None
            for listener in listeners:
                listener.close()
            raise
        scheme = "http" if tls is None else "https"
        self._port = listeners[0].getsockname()[1]
        self.url = f"{scheme}://{in_url(self._address)}:{self._port}"
        await self._events.publish(AddressBound("http", self.url, self._address))
        if self._management is not None:
            address = self._management[0]
            self.management_url = f"{scheme}://{in_url(address)}:{listeners[1].getsockname()[1]}"
            await self._events.publish(AddressBound("management", self.management_url, address))

    async def stop(self) -> None:
        """Accept no more requests, wait a limited time for open ones, and close the rest."""
        if self._server is None or self._serving is None:
            return
        # uvicorn closes its listening sockets only after it has begun to serve.
        await _wait_for_first(self._server.listening.wait, self._serving)
        if listening.owner is not None:
            await self._server.hand_over()
        self._server.end()
        await self._open_requests.drain(self._serving, self._drain_s)
        requests = tuple(self._server.server_state.tasks)
        if requests:
            for request in requests:
                request.cancel()
            await asyncio.wait(requests, timeout=CANCEL_WAIT_S)
        self._server.force_exit = True  # uvicorn then waits for nothing else
        await self._serving
        self._server = self._serving = self.url = self.management_url = None

    def _hand_over(self) -> None:
        """Leave new connections to the successor while all components still work, and health checks still pass."""
        server = self._server
        serving = self._serving
        if server is not None and serving is not None and not server.should_exit:
            asyncio.run_coroutine_threadsafe(server.hand_over(), serving.get_loop()).result()

    def __repr__(self) -> str:
        return f"<WebServer {self.url or 'not listening'}>"


class OpenRequest(Protocol):
    """A request that is being served, or an open WebSocket."""

    is_complete: bool  # whether the handler of a WebSocket knows that its connection has ended

    @property
    def is_event_stream(self) -> bool:
        """True if the response is an event stream, which never ends by itself."""

    def end(self) -> None:
        """Stop responding, as after a timeout."""

    def close_socket(self) -> None:
        """Close a WebSocket, because the server stops."""


class OpenRequests:
    """The open requests of one server.

    Attributes:
        closing: whether the server is closing.
        rechecks_logins: whether the login of an open request is checked again every second.
        sockets: the WebSockets whose handlers have not returned.
        interrupt_calls: ends the calls with `@after_commit`, for which the responses of committed requests wait.
    """

    def __init__(self) -> None:
        self.closing = False
        self.rechecks_logins = True
        self.sockets: set[OpenRequest] = set()
        self.interrupt_calls: Callable[[], None] = lambda: None
        self._requests: set[OpenRequest] = set()
        self.add = self._requests.add
        self.discard = self._requests.discard

    def __len__(self) -> int:
        return len(self._requests)

    async def drain(self, ended: asyncio.Task[None], drain_s: float) -> None:
        """Let the requests finish for a limited time, and end the rest.

        Args:
            ended: is done when the server has no request left.
            drain_s: the limit.
        """
        self.close()
        noticed_s = min(NOTICE_WAIT_S, drain_s)
        if not (await asyncio.wait({ended}, timeout=noticed_s))[0]:
            self.end_sockets()
            await asyncio.wait({ended}, timeout=drain_s - noticed_s)
        if not ended.done():
            self.interrupt_calls()
            self.end()
            await asyncio.wait({ended}, timeout=CANCEL_WAIT_S)

    def close(self) -> None:
        """Begin to close: end event streams, whose clients connect again, and let all other requests finish."""
        self.closing = True
        for request in tuple(self._requests):
            if request.is_event_stream:
                request.end()

    def close_sockets(self) -> None:
        """Close the WebSockets, for a server that leaves them open."""
        for socket_ in tuple(self.sockets):
            socket_.close_socket()

    def end_sockets(self) -> None:
        """Cancel the handlers of WebSockets that have not noticed that their connection is closed."""
        for socket_ in tuple(self.sockets):
            if not socket_.is_complete:
                socket_.end()

    def end(self) -> None:
        """End all requests and handlers of WebSockets that have not finished."""
        for request in (*self._requests, *self.sockets):
            request.end()

    def __repr__(self) -> str:
        return f"<OpenRequests {len(self)}{' closing' if self.closing else ''}>"


def read_drain_s(environment: Environment) -> float:
    """Return the time that open requests have to finish when the server stops."""
    if environment.bind(ServerProperties).shutdown != "graceful":
        return 0
    phase_s = environment.bind(AppProperties).lifecycle.timeout_per_phase.total_seconds()
    return max(phase_s - DRAIN_MARGIN_S, phase_s / 2)


def bind(address: str, port: int, section: str = "server") -> socket.socket:
    """Return a listening socket.

    Args:
        address: the address to listen on. `ALL_ADDRESSES` accepts IPv4 as well.
        port: 0 takes any free one.
        section: the section of the configuration that has both, which errors name.

    Raises:
        PortInUseError: if the port is used. The error names the process, if this user may see it.
        AddressUnavailableError: if the address is not one of this machine, or the port is reserved.
    """
    try:
        return listening.listen(address, port, section)
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise AddressUnavailableError(address, port, os.strerror(error.errno or 0), section) from error
        pid, process = owner_of_port(port)
        raise PortInUseError(address, port, pid, process, section) from None


def _bind_management(address: str, port: int, taken: int) -> socket.socket:
    """Return the socket of the management port. Requests are told apart by their port, so it must not be `taken`."""
    listener = bind(address, port, MANAGEMENT_SECTION)
    if listener.getsockname()[1] == taken:  # on another address
        with listener:
            return bind(address, port, MANAGEMENT_SECTION)
    return listener


def safe_address(address: str, where: str, *, secured: bool = False, section: str = "server") -> str:
    """Return the address to listen on. Without logins this is loopback, whatever is configured.

    Args:
        address: the configured address.
        where: the place of the configuration, for the log.
        secured: whether requests need credentials.
        section: the section of the configuration that has the address.
    """
    if secured or is_loopback(address):
        return address
    _logger.warning(
        "%s.address %s (%s) is not used: without security a node listens on %s only. To reach it from other "
        "machines, give it users (security.users) or tokens, or put a proxy that authenticates in front of it",
        section,
        address,
        where,
        LOOPBACK,
    )
    return LOOPBACK


def _hold_until_ready(app: ASGIApp, events: Events) -> ASGIApp:
    """Return an application whose requests wait for the end of the start, at most `READY_WAIT_S`."""
    ready = asyncio.Event()
    events.listen(Ready, lambda _: ready.set())
    asyncio.get_running_loop().call_later(READY_WAIT_S, ready.set)

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        await ready.wait()
        await app(scope, receive, send)

    return serve


def _unmap_ipv4_addresses(app: ASGIApp) -> ASGIApp:
    """Return an application that sees IPv4 addresses as such. A socket for both families has ``::ffff:10.0.0.5``."""

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        for side in ("client", "server"):
            if end := scope.get(side):
                scope[side] = (end[0].removeprefix("::ffff:"), end[1])
        await app(scope, receive, send)

    return serve


async def _wait_for_first(wait: Callable[[], Awaitable[object]], task: asyncio.Task[None]) -> None:
    """Wait until a condition holds or the task fails, whichever comes first."""
    waiting = asyncio.ensure_future(wait())
    try:
        await asyncio.wait({waiting, task}, return_when=asyncio.FIRST_COMPLETED)
        if task.done():
            await task
    finally:
        waiting.cancel()
        await asyncio.gather(waiting, return_exceptions=True)


def in_url(address: str) -> str:
    """Return an address for a URL: IPv6 in brackets, and loopback instead of "all addresses".

    >>> in_url("::1"), in_url("0.0.0.0"), in_url("localhost")
    ('[::1]', '127.0.0.1', 'localhost')
    """
    try:
        parsed = ipaddress.ip_address(address)
    except ValueError:
        return address
    if parsed.is_unspecified:
        return LOOPBACK if parsed.version == 4 else "[::1]"
    return f"[{address}]" if parsed.version == 6 else address


_LISTEN = "0A"
_PYTHON = re.compile(r"python[\d.]*")
_PROC = Path("/proc")


def owner_of_port(port: int, proc: Path = _PROC) -> tuple[int | None, str | None]:
    """Return the process that listens on a port, and its command.

    Args:
        port: the port.
        proc: the folder of the process file system.

    Returns:
        process id and command. Each is None if it is unknown, for example for another user's process or without
        `/proc`.
    """
    inodes = frozenset(_read_listening_inodes(port, proc))
    if not inodes:
        return None, None
    for process in _list_processes(proc):
        if inodes & _read_socket_inodes(process):
            return int(process.name), _command(process)
    return None, None


def _read_listening_inodes(port: int, proc: Path) -> Iterator[str]:
    """Yield the inodes of sockets that listen on a port. Columns: 2 local address, 4 state, 10 inode."""
    for table in ("net/tcp", "net/tcp6"):
        try:
            lines = (proc / table).read_text(encoding="ascii").splitlines()[1:]
        except OSError:
            continue
        for columns in map(str.split, lines):
            if columns[3] == _LISTEN and int(columns[1].rpartition(":")[2], 16) == port:
                yield columns[9]


def _list_processes(proc: Path) -> Iterator[Path]:
    try:
        yield from (entry for entry in proc.iterdir() if entry.name.isdecimal())
    except OSError:
        return


def _read_socket_inodes(process: Path) -> frozenset[str]:
    try:
        descriptors = list((process / "fd").iterdir())
    except OSError:  # it has ended, or belongs to another user
        return frozenset()
    targets = map(_target, descriptors)
    return frozenset(target[8:-1] for target in targets if target.startswith("socket:["))


def _target(descriptor: Path) -> str:
    try:
        return str(descriptor.readlink())
    except OSError:  # closed in the meantime
        return ""


def _command(process: Path) -> str | None:
    try:
        words = [word.decode("utf-8", "replace") for word in (process / "cmdline").read_bytes().split(b"\0") if word]
    except OSError:
        return None
    return command_shown(words) if words else None


def command_shown(words: Sequence[str]) -> str:
    """Return a short form of a command line, without the interpreter, folders and options.

    A command line may contain secrets. For other programs the result has only the name of the program, script or
    module, for ours also the subcommand and its arguments up to the first option.

    >>> command_shown(["/venv/bin/python", "-I", "/venv/bin/af", "run", "shop.main:app", "--mail.password=x"])
    'af run shop.main:app'
    >>> command_shown(["/usr/bin/python3.11", "-m", "http.server", "8000"])
    'python3.11 -m http.server'
    """
    program, *arguments = words
    name = Path(program).name.partition(" ")[0]  # some programs put a whole sentence there
    if not _PYTHON.fullmatch(name):
        return name
    while arguments and arguments[0].startswith("-") and arguments[0] not in ("-c", "-m"):
        del arguments[: 2 if arguments[0] in ("-X", "-W") else 1]
    match arguments:
        case ["-m", "app_framework", *rest]:
            return " ".join(["af", *_take_until_options(rest)])
        case ["-m", module, *_]:
            return f"{name} -m {module}"
        case [script, *rest] if Path(script).name == "af":
            return " ".join(["af", *_take_until_options(rest)])
        case [script, *_] if script != "-c":
            return f"{name} {Path(script).name}"
    return name


def _take_until_options(arguments: Sequence[str]) -> Iterator[str]:
    return takewhile(lambda argument: not argument.startswith("-"), arguments)
