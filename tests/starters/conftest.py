"""The real installations and servers that the tests of this folder share."""

from __future__ import annotations

import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest

from tests.acceptance.cluster import until
from tests.acceptance.trouble import free_port
from tests.starters.installation import DEADLINE_S, ROOT, Installer

ORDERS = "('France', 20), ('Japan', 30), ('France', 5)"


@pytest.fixture(scope="session")
def installer(tmp_path_factory: pytest.TempPathFactory) -> Installer:
    return Installer(tmp_path_factory.mktemp("installations"))


@pytest.fixture(scope="module")
def clickhouse_url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A ClickHouse server with the table `orders`."""
    pytest.importorskip("chdb", reason="needs ClickHouse: make peers")
    port, folder = free_port(), tmp_path_factory.mktemp("clickhouse")
    with serving([sys.executable, "-m", "tests.engines.http_server", str(port), str(folder)], port, ROOT):
        rows = f"SELECT * FROM values('country String, amount Int64', {ORDERS})"
        table = f"CREATE TABLE orders ENGINE = MergeTree ORDER BY country AS {rows}"
        httpx.post(f"http://127.0.0.1:{port}", content=table).raise_for_status()
        yield f"clickhouse://127.0.0.1:{port}/default"


@pytest.fixture(scope="module")
def spark_url(installer: Installer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A Spark Connect server with the table `orders`."""
    home, port, folder = ROOT / ".make/spark/pyspark", free_port(), tmp_path_factory.mktemp("spark")
    if not home.exists():
        pytest.skip("needs Spark: make .make/spark")
    settings = ("connect.grpc.binding.address=127.0.0.1", f"connect.grpc.binding.port={port}", "ui.enabled=false")
    command = [
        *("env", f"SPARK_HOME={home}", "SPARK_LOCAL_IP=127.0.0.1", str(home / "bin/spark-submit")),
        *("--class", "org.apache.spark.sql.connect.service.SparkConnectServer", "--master", "local[1]"),
        *(part for each in settings for part in ("--conf", f"spark.{each}")),
    ]
    with serving(command, port, folder):
        table = f"CREATE TABLE orders USING parquet AS SELECT * FROM VALUES {ORDERS} AS sold(country, amount)"
        session = f"from pyspark.sql import SparkSession; SparkSession.builder.remote('sc://127.0.0.1:{port}').create()"
        (folder / "fill.py").write_text(f"{session}.sql({table!r}).collect()")  # the client fails with `python -c`
        installer.install("spark").run(folder, "python", "fill.py")
        yield f"spark://127.0.0.1:{port}"


@contextmanager
def serving(command: list[str], port: int, folder: Path) -> Iterator[None]:
    """Run a server, and wait until it accepts connections."""

    def is_listening() -> bool:
        assert server.poll() is None, "the server has ended"
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen(command, cwd=folder) as server:
        try:
            until(is_listening, "the server listens", deadline_s=DEADLINE_S)
            yield
        finally:
            server.kill()
