"""A Spark on this machine, with a Connect server."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import quote

from app_framework.messaging.server import free_port

SPARK = Path(__file__).parents[2] / ".make/spark"
MISSING = "needs Spark: make .make/spark"
START_S = 600
TOKEN = "to=ken;of the server"


def find_client() -> None:
    """Let this process import PySpark, after the libraries of the project."""
    if str(SPARK) not in sys.path:
        sys.path.append(str(SPARK))


@contextmanager
def start_spark(folder: Path, *, workers: int = 0, time_zone: str = "UTC") -> Iterator[str]:
    """Yield the address of the server. Each worker starts an executor; without workers, the server computes."""
    if not SPARK.exists():
        raise FileNotFoundError(MISSING)
    home, url = SPARK / "pyspark", "local[*]"
    here = {"SPARK_HOME": str(home), "SPARK_LOCAL_IP": "127.0.0.1", "SPARK_DAEMON_MEMORY": "512m", "TZ": time_zone}
    if workers:  # so many JVMs would otherwise spend most of a short life on optimising
        here["JAVA_TOOL_OPTIONS"] = "-XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=256m -XX:+UseSerialGC"
    with ExitStack() as started, (folder / "log").open("w") as log:

        def start(program: str, *arguments: str) -> subprocess.Popen[bytes]:
            command = [str(home / "bin" / program), *arguments]
            process = subprocess.Popen(command, cwd=folder, env={**os.environ, **here}, stdout=log, stderr=log)
            started.callback(process.wait, 60)
            started.callback(process.terminate)
            return process

        if workers:
            package, on, port = "org.apache.spark.deploy", ("--host", "127.0.0.1", "--webui-port", "0"), free_port()
            _wait_for(start("spark-class", f"{package}.master.Master", *on, "--port", str(port)), port, folder)
            url = f"spark://127.0.0.1:{port}"
            for number in range(workers):
                limits = ("--cores", "1", "--memory", "1g", "--work-dir", str(folder / f"worker{number}"))
                start("spark-class", f"{package}.worker.Worker", *on, *limits, url)
        port = free_port()
        settings = {
            "spark.driver.host": "127.0.0.1",
            "spark.connect.grpc.binding.address": "127.0.0.1",
            "spark.connect.grpc.binding.port": port,
            "spark.connect.authenticate.token": TOKEN,
            "spark.executor.memory": "768m",
            "spark.sql.shuffle.partitions": 2,
            "spark.sql.warehouse.dir": folder / "tables",
            "spark.ui.enabled": "false",
        }
        listed = [part for name, value in settings.items() for part in ("--conf", f"{name}={value}")]
        server = "org.apache.spark.sql.connect.service.SparkConnectServer"
        _wait_for(start("spark-submit", "--class", server, "--master", url, *listed), port, folder)
        yield f"spark://localhost:{port}"  # elsewhere a token needs TLS


@contextmanager
def open_session(address: str) -> Iterator[Any]:
    """Yield a session of the official client."""
    find_client()
    from pyspark.sql import SparkSession

    session = SparkSession.builder.remote(f"{address.replace('spark:', 'sc:')}/;token={quote(TOKEN)}").create()
    try:
        yield session
    finally:
        session.stop()


def _wait_for(server: subprocess.Popen[bytes], port: int, folder: Path) -> None:
    until_s = time.monotonic() + START_S
    while server.poll() is None and time.monotonic() < until_s:
        with suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
            return
        time.sleep(0.2)
    raise RuntimeError(f"Spark did not start:\n{(folder / 'log').read_text()[-2000:]}")
