"""A load balancer in front of nodes on this machine, whose connections can fall silent."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from socketserver import BaseRequestHandler, ThreadingTCPServer
from urllib.parse import urlsplit


class Relay(ThreadingTCPServer):
    """Passes WebSockets to one node, and all other connections to another one or the same."""

    request_queue_size = 64

    def __init__(self, for_sockets: str, for_requests: str) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.ports = {True: urlsplit(for_sockets).port, False: urlsplit(for_requests).port}
        self.clients: list[socket.socket] = []
        self.streams: list[socket.socket] = []
        self.silent: set[socket.socket] = set()

    def silence_sockets(self) -> None:
        """Drop all further bytes of the open WebSockets, without closing them."""
        self.silent.update(self.streams)


class _Handler(BaseRequestHandler):
    def handle(self) -> None:
        self.server.clients.append(self.request)
        with suppress(OSError):
            first = self.request.recv(65_536)
            is_stream = b"/stream " in first.partition(b"\r\n")[0]
            if is_stream:
                self.server.streams.append(self.request)
            with socket.create_connection(("127.0.0.1", self.server.ports[is_stream])) as node:
                node.sendall(first)
                back = threading.Thread(target=self._pass_on, args=(node, self.request))
                back.start()
                self._pass_on(self.request, node)
                _shut_down(node)
                back.join()

    def _pass_on(self, source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(65_536):
                if self.request not in self.server.silent:
                    target.sendall(data)
        if self.request not in self.server.silent:
            _shut_down(target)


def _shut_down(connection: socket.socket) -> None:
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


@contextmanager
def run_relay(for_sockets: str, for_requests: str) -> Iterator[Relay]:
    with Relay(for_sockets, for_requests) as relay:
        thread = threading.Thread(target=relay.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield relay
        finally:
            relay.shutdown()
            thread.join()
            for client in relay.clients:
                _shut_down(client)
