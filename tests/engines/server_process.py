"""A ClickHouse in a process of its own."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from pathlib import Path

import clickhouse_connect

from tests.acceptance.trouble import free_port


class Server:
    """A process with the engine, whose tables are in a folder. `libraries` has another version of `chdb`."""

    def __init__(self, folder: Path | str, libraries: Path | None = None) -> None:
        self._variables = {"PYTHONPATH": str(libraries)} if libraries else {}
        self.port = free_port()
        self._command = [sys.executable, "-m", "tests.engines.http_server", str(self.port), str(folder)]
        self.start()

    def start(self) -> None:
        self._process = subprocess.Popen(self._command, env=os.environ | self._variables)
        until_s = time.monotonic() + 60
        while True:
            try:
                self.client = clickhouse_connect.get_client(host="127.0.0.1", port=self.port)
                return
            except clickhouse_connect.driver.exceptions.OperationalError:
                assert time.monotonic() < until_s, "the server did not start"
                time.sleep(0.1)

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()
