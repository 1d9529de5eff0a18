"""The ports of `af run --reload`. They stay open during a restart, so that new connections wait in their queues."""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Iterable
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from app_framework._internal.listening import listen
from app_framework._internal.loopback import is_loopback

HTTP_SECTIONS = ("server", "management.server")
NOT_RUNNING = "The application is not running. It will restart after the next change.\n"


@dataclass(eq=False, slots=True)
class _Port:
    listener: socket.socket
    address: str
    configured: int  # 0 for any free port
    section: str
    is_lent: bool = True  # whether the current application has asked for it

    @property
    def number(self) -> int:
        return int(self.listener.getsockname()[1])


class OpenPorts:
    """Lends listening sockets to one application after the other, and responds on them while none runs."""

    def __init__(self) -> None:
        self._ports: list[_Port] = []
        self._error_servers: list[_ErrorServer] = []

    def lend(self, address: str, number: int, section: str) -> socket.socket | None:
        """Return the socket for a section of the configuration, or None if it cannot be opened."""
        for port in list(self._ports):
            if number == 0:
                fits = port.configured == 0 and port.section == section and not port.is_lent
            else:
                fits = port.number == number and (port.section == section or not port.is_lent)
            if fits and port.address == address:
                port.configured = number
                port.section = section
                port.is_lent = True
                return port.listener
            if fits and not port.is_lent:  # its address may overlap with the new one
                self._close([port])
        try:
            self._ports.append(_Port(listen(address, number, section), address, number, section))
        except OSError:  # the application tries it too, and explains the error
            return None
        return self._ports[-1].listener

    def take_back(self) -> None:
        """Make all sockets available to the next application."""
        while self._error_servers:
            self._error_servers.pop().shutdown()
        for port in self._ports:
            port.is_lent = False

    def close_unused(self) -> None:
        """Close the ports that the running application has not asked for."""
        self._close(port for port in self._ports if not port.is_lent)

    def show_failure(self, text: str, *, is_encrypted: bool) -> None:
        """Respond on HTTP with the reason why no application runs. Close the other ports, whose clients would hang."""
        self._close(port for port in self._ports if is_encrypted or port.section not in HTTP_SECTIONS)
        self._error_servers = [_ErrorServer(port.listener, text or NOT_RUNNING) for port in self._ports]
        for server in self._error_servers:
            threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()

    def close(self) -> None:
        """Close all ports."""
        self.take_back()
        self.close_unused()

    def _close(self, ports: Iterable[_Port]) -> None:
        for port in list(ports):
            self._ports.remove(port)
            port.listener.close()


class _ErrorServer(ThreadingHTTPServer):
    def __init__(self, listener: socket.socket, text: str) -> None:
        super().__init__(listener.getsockname(), _ErrorPage, bind_and_activate=False)
        self.socket.close()
        self.socket = listener
        self.text = text


class _ErrorPage(BaseHTTPRequestHandler):
    server: _ErrorServer
    timeout = 5

    def _respond(self) -> None:
        # Nobody logs in here, and the reason may quote code and settings.
        is_local = is_loopback(self.client_address[0].removeprefix("::ffff:"))
        body = (self.server.text if is_local else NOT_RUNNING).encode()
        self.send_response(503)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Refresh", "1")  # a browser shows the application as soon as it runs again
        with contextlib.suppress(OSError):  # the client has left
            self.end_headers()
            self.wfile.write(b"" if self.command == "HEAD" else body)
            self.connection.shutdown(socket.SHUT_WR)
            while self.connection.recv(1 << 16):  # closing with an unread body would reset the connection
                pass

    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_OPTIONS = _respond  # noqa: N815

    def log_message(self, *_: object) -> None:
        """Write no line for each request."""
