"""PgBouncer in front of a test's database."""

import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from app_framework.messaging.server import free_port
from app_framework.sql.database import read_address
from tests.tools import find_server


@contextmanager
def run_pgbouncer(address: str, driver: str = "psycopg") -> Iterator[str]:
    """Yield the address of a database behind PgBouncer in transaction mode, which uses its connections in turn."""
    program = find_server("pgbouncer")
    if program is None:
        pytest.skip("needs PgBouncer: apt-get install pgbouncer")
    url = read_address(address)
    port = free_port()
    with tempfile.TemporaryDirectory() as folder:
        Path(folder).chmod(0o755)
        server = (
            f"host={url.host or url.query['host']} port={url.port or url.query.get('port', 5432)} user={url.username}"
        )
        Path(folder, "pool.ini").write_text(
            f"[databases]\n* = {server}{f' password={url.password}' if url.password else ''}\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n"
            "auth_type = any\npool_mode = transaction\nserver_round_robin = 1\nserver_login_retry = 1\n"
        )
        with subprocess.Popen(
            [program, "-q", "pool.ini"], cwd=folder, user="postgres" if os.geteuid() == 0 else None
        ) as process:
            try:
                while process.poll() is None:
                    with socket.socket() as probe:
                        if probe.connect_ex(("127.0.0.1", port)) == 0:
                            break
                    time.sleep(0.02)
                yield f"postgresql+{driver}://{url.username}@127.0.0.1:{port}/{url.database}"
            finally:
                process.kill()
