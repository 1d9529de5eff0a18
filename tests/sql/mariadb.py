"""A MariaDB server for tests."""

from __future__ import annotations

import getpass
import secrets
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from sqlalchemy import URL, NullPool, create_engine, make_url
from sqlalchemy.exc import OperationalError

from tests.tools import find_server


@contextmanager
def run_mariadb(*settings: str) -> Iterator[str]:
    """Yield the address of a new server, which listens only on a socket in its folder."""
    program = find_server("mariadbd")
    if program is None:
        pytest.skip("needs MariaDB: apt-get install mariadb-server")
    with tempfile.TemporaryDirectory(prefix="mariadb-") as folder:  # the path of a socket has at most 107 characters
        socket, log = f"{folder}/socket", Path(folder, "log.err")
        options = [
            *("--no-defaults", f"--datadir={folder}/data", f"--tmpdir={folder}", f"--user={getpass.getuser()}"),
            *("--innodb-log-file-size=8M", "--innodb-flush-log-at-trx-commit=0", "--character-set-server=utf8mb4"),
        ]
        install = ["mariadb-install-db", *options, "--force", "--skip-test-db"]
        subprocess.run([*install, "--auth-root-authentication-method=normal"], check=True, capture_output=True)
        url = URL.create("mysql+pymysql", "root", query={"unix_socket": socket})
        command = [program, *options, *settings, "--skip-networking", f"--socket={socket}", f"--log-error={log}"]
        with subprocess.Popen(command, stderr=subprocess.DEVNULL) as server:
            try:
                deadline = time.monotonic() + 60
                while not _answers(url):
                    assert server.poll() is None, log.read_text()
                    assert time.monotonic() < deadline, log.read_text()
                    time.sleep(0.05)
                yield url.render_as_string()
            finally:
                server.kill()


def _answers(url: URL) -> bool:
    if not Path(str(url.query["unix_socket"])).exists():
        return False
    try:
        create_engine(url, poolclass=NullPool).connect().close()
    except OperationalError:
        return False
    return True


def create_database(server: str) -> str:
    """Return the address of a new, empty database, which lasts as long as the server."""
    name = f"test_{secrets.token_hex(8)}"
    with create_engine(server, poolclass=NullPool).connect() as connection:
        connection.exec_driver_sql(f"CREATE DATABASE {name}")
    return make_url(server).set(database=name).render_as_string()
