"""Free ports, and sockets that are passed to other processes."""

from __future__ import annotations

import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence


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


def start_with_socket(command: Sequence[str], inherited: socket.socket) -> subprocess.Popen[bytes]:
    """Start a process that has our standard streams, and a socket under the same number as here."""
    if sys.platform == "win32":
        inherited.set_inheritable(True)  # Python opens nothing else that way
        return subprocess.Popen(command, close_fds=False)  # noqa: S603
    else:
        return subprocess.Popen(command, pass_fds=[inherited.fileno()])  # noqa: S603


def send_socket(connection: socket.socket, sent: socket.socket | None, pid: int) -> None:
    """Send a copy of a socket, or None, to the process at the other end of a pair of sockets."""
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
        while (answer := socket.recv_fds(connection, 1, 1))[0]:
            yield socket.socket(fileno=answer[1][0]) if answer[1] else None
