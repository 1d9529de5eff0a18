"""A ClickHouse with a cluster of two shards, in the newest version and in those with long-term support."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from app_framework.engines.clickhouse import OLDEST_VERSION
from tests.engines.server_process import Server

VERSIONS = ["newest", *(pytest.param(each, marks=pytest.mark.acceptance) for each in (OLDEST_VERSION, "26.3"))]
SHARD = "<shard><replica><host>127.0.0.1</host><port>{0}</port></replica></shard>"
CONFIG = f"<clickhouse><tcp_port>{{0}}</tcp_port><remote_servers><two>{SHARD * 2}</two></remote_servers></clickhouse>"


@contextmanager
def start_shards(version: str, folder: Path) -> Iterator[Server]:
    """Yield a server with the cluster `two`, and the empty database `twins`."""
    pytest.importorskip("chdb", reason="needs chdb: make peers")
    libraries = None if version == "newest" else Path(__file__).parents[2] / f".make/clickhouse-{version}"
    if libraries and not libraries.exists():
        pytest.skip(f"needs ClickHouse {version}: make .make/{libraries.name}")
    with socket.socket() as reserved:  # the engine serves the shards at its own port without a connection
        reserved.bind(("127.0.0.1", 0))
        (folder / "config.xml").write_text(CONFIG.format(reserved.getsockname()[1]))
        started = Server(f"{folder}/tables?config-file={folder}/config.xml", libraries)
        try:
            assert not libraries or started.client.server_version.startswith(version)
            started.client.command("CREATE DATABASE twins")
            yield started
        finally:
            started.kill()


def distribute(server: Server, name: str, rows: str) -> None:
    """Create a distributed table, each of whose shards has half of some rows."""
    for statement in (
        f"CREATE TABLE twins.all_{name} ORDER BY tuple() AS SELECT *, rowNumberInAllBlocks() % 2 AS half FROM ({rows})",
        f"CREATE VIEW twins.own_{name} AS SELECT * EXCEPT half FROM twins.all_{name} WHERE half = shardNum() % 2",
        f"CREATE TABLE twins.{name} ENGINE = Distributed(two, twins, own_{name}) EMPTY AS SELECT * FROM ({rows})",
    ):
        server.client.command(statement)


def address(server: Server) -> str:
    return f"clickhouse://default@127.0.0.1:{server.port}/default"
