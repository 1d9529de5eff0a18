"""Runs the tour in an installation of `install-windows`: ``python -m tests.platforms.under_wine FOLDER [OPTIONS]``."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from app_framework.messaging.server import free_port
from app_framework.testing.application.sql import PostgresServer

SCRIPT = """
. "$0/activate"
windows python -m pytest --noconftest --disable-plugin-autoload --tb=short --verbose tests/platforms/tour.py "$@"
"""


class TcpPostgres(PostgresServer):
    """A server that Windows can reach."""

    def start(self) -> None:
        port = free_port()
        self.address = f"postgresql://postgres@127.0.0.1:{port}/postgres"
        options = f"-h 127.0.0.1 -p {port} -c unix_socket_directories= -c fsync=off"
        self._run(self._program, "-D", "data", "-w", "-l", "log", "-o", options, "start")


def main(arguments: list[str]) -> int:
    with tempfile.TemporaryDirectory() as folder:
        server = TcpPostgres(Path(folder))
        server.start()
        try:
            return subprocess.call(
                ["bash", "-c", SCRIPT, *arguments], env=os.environ | {"TOUR_SQL_URL": server.address}
            )
        finally:
            server.stop()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
