"""A primary and a standby of PostgreSQL, which change their roles behind one address."""

from __future__ import annotations

import selectors
import shutil
import socket
import socketserver
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import psycopg

from app_framework.testing.application.sql import PostgresServer


class ReplicatedPostgres:
    """Two servers. As with the DNS name of a managed database, only new connections follow the address.

    Attributes:
        address: the address for applications. `primary.address` always leads to the primary.
    """

    def __init__(self, primary: PostgresServer, standby: PostgresServer, proxy: _Proxy) -> None:
        self.primary, self.standby, self._proxy = primary, standby, proxy
        self.address = f"postgresql://postgres@127.0.0.1:{proxy.server_address[1]}/postgres"
        self.move_address()

    def switch_over(self, *, moves_address: bool = True, replicates: bool = True) -> None:
        """Swap the roles without losing a commit. Until `move_address`, the address leads to the former primary.

        Args:
            moves_address: whether to call `move_address` at the end.
            replicates: whether the former primary gets further changes, which another switchover needs.
        """
        old, new = self.primary, self.standby
        with psycopg.connect(old.address, autocommit=True) as connection:
            connection.execute(_AWAIT_STANDBY)
        old._run(old._program, "-D", "data", "-w", "-m", "fast", "stop")  # it sends the rest of its log first
        new._run(new._program, "-D", "data", "-w", "promote")
        (old._folder / "data/standby.signal").touch()
        source = f"primary_conninfo = 'host={new._folder} user=postgres'\n" if replicates else ""
        (old._folder / "data/postgresql.auto.conf").write_text(source, encoding="utf-8")
        old.start()
        self.primary, self.standby = new, old
        if moves_address:
            self.move_address()

    def move_address(self, server: PostgresServer | None = None) -> None:
        """Let new connections reach the primary, or another server."""
        self._proxy.target = str((server or self.primary)._folder / ".s.PGSQL.5432")


_AWAIT_STANDBY = """
SET statement_timeout = '60s';
DO $$ BEGIN
    WHILE NOT EXISTS (SELECT FROM pg_stat_replication WHERE state = 'streaming') LOOP
        PERFORM pg_sleep(0.05), pg_stat_clear_snapshot();
    END LOOP;
END $$"""


@contextmanager
def run_replicated_postgres() -> Iterator[ReplicatedPostgres]:
    """Yield a new primary with its standby. The test is skipped if PostgreSQL is not installed."""
    with (
        run_server("wal_keep_size = 128MB", "wal_retrieve_retry_interval = 100ms") as primary,
        run_server(copy_of=primary, options=("-R",)) as standby,
        _Proxy(("127.0.0.1", 0), _Forwarder) as proxy,
    ):
        threading.Thread(target=proxy.serve_forever, args=(0.1,), daemon=True).start()
        try:
            yield ReplicatedPostgres(primary, standby, proxy)
        finally:
            proxy.shutdown()


@contextmanager
def run_server(
    *settings: str, copy_of: PostgresServer | None = None, options: tuple[str, ...] = ()
) -> Iterator[PostgresServer]:
    """Yield a new server, or one that is started from a base backup of another."""
    with tempfile.TemporaryDirectory(prefix="pg-") as folder:
        server = PostgresServer(Path(folder))
        if copy_of is not None:
            shutil.rmtree(Path(folder, "data"))
            program = server._program.with_name("pg_basebackup")
            server._run(program, "-d", copy_of.address, "-D", "data", "-c", "fast", "--no-sync", *options)
        with Path(folder, "data", "postgresql.conf").open("a", encoding="utf-8") as file:
            file.writelines(f"{each}\n" for each in settings)
        server.start()
        try:
            yield server
        finally:
            server.stop()


class _Proxy(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128
    target = ""


class _Forwarder(socketserver.BaseRequestHandler):
    server: _Proxy

    def handle(self) -> None:
        with suppress(OSError), socket.socket(socket.AF_UNIX) as target, selectors.DefaultSelector() as selector:
            self.request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            target.connect(self.server.target)
            selector.register(target, selectors.EVENT_READ, (target, self.request))
            selector.register(self.request, selectors.EVENT_READ, (self.request, target))
            while True:
                sender, receiver = selector.select()[0][0].data
                if not (data := sender.recv(65_536)):
                    return
                receiver.sendall(data)
