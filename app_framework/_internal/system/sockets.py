"""Free ports, and sockets that are passed to other processes."""

from __future__ import annotations

import hmac
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress

_TOKEN = "AF_PARENT_TOKEN"  # noqa: S105 the name of a variable
_CONNECT_MAX_S = 120.0
_TOKEN_MAX_S = 5.0
_POLL_S = 0.1


def is_port_free(host: str, port: int) -> bool:
    """Return whether a server could listen on a port."""
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
        if sys.platform != "win32":  # there, the option permits a port that is in use
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((host.strip("[]"), port))
        except OSError:
            return False
    return True


def start_connected(command: Callable[[int], Sequence[str]]) -> tuple[subprocess.Popen[bytes], socket.socket]:
    """Start a process, and return it with a connection to it, which is closed if the process has ended.

    Args:
        command: returns the command line, given the number that the process passes to `connect_to_parent`.
    """
    if sys.platform == "win32":  # sockets are not inherited reliably
        token = os.urandom(16).hex()
        with socket.create_server(("127.0.0.1", 0)) as server:
            process = subprocess.Popen(  # noqa: S603
                command(server.getsockname()[1]),
                env=os.environ | {_TOKEN: token},
                creationflags=subprocess.CREATE_NEW_PROCESS_GROUP,  # Ctrl+C during its start would print a traceback
            )
            return process, _accept_child(server, process, token.encode())
    else:
        ours, theirs = socket.socketpair()
        with theirs:
            return subprocess.Popen(command(theirs.fileno()), pass_fds=[theirs.fileno()]), ours  # noqa: S603


def connect_to_parent(number: int) -> socket.socket:
    """Return the other end of the connection of `start_connected`."""
    if sys.platform == "win32":
        connection = socket.create_connection(("127.0.0.1", number))
        connection.sendall(os.environ.pop(_TOKEN).encode())
    else:
        connection = socket.socket(fileno=number)
        connection.set_inheritable(False)
    return connection


def _accept_child(server: socket.socket, process: subprocess.Popen[bytes], token: bytes) -> socket.socket:
    """Return the connection that begins with the token. Every user of this machine can reach the port."""
    server.settimeout(_POLL_S)
    deadline_s = time.monotonic() + _CONNECT_MAX_S
    while process.poll() is None:
        if time.monotonic() > deadline_s:
            process.kill()
            raise TimeoutError(f"process {process.pid} has not connected within {_CONNECT_MAX_S:g} s")
        with suppress(OSError), ExitStack() as refused:
            connection = refused.enter_context(server.accept()[0])
            connection.settimeout(_TOKEN_MAX_S)
            if hmac.compare_digest(connection.recv(len(token)), token):
                connection.settimeout(None)
                refused.pop_all()
                return connection
    ours, theirs = socket.socketpair()
    theirs.close()
    return ours


def send_socket(connection: socket.socket, sent: socket.socket | None, pid: int) -> None:
    """Send a copy of a socket, or None, to the process at the other end of a connection of `start_connected`."""
    if sent is None:
        connection.sendall(b"\n")
    elif sys.platform == "win32":
        connection.sendall(sent.share(pid).hex().encode() + b"\n")
    else:
        socket.send_fds(connection, [b"\n"], [sent.fileno()])


def receive_sockets(connection: socket.socket) -> Iterator[socket.socket | None]:
    """Yield what `send_socket` sends, until the connection is closed."""
    if sys.platform == "win32":
        with connection.makefile("r", encoding="ascii") as lines:
            for line in lines:
                yield socket.fromshare(shared) if (shared := bytes.fromhex(line)) else None
    else:
        while (received := socket.recv_fds(connection, 1, 1))[0]:
            yield socket.socket(fileno=received[1][0]) if received[1] else None
