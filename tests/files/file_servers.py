"""Servers that offer the files of a test over HTTP and as a bucket."""

from __future__ import annotations

import gzip
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx
import pytest

from tests.acceptance.trouble import free_port


@pytest.fixture
def files(tmp_path: Path) -> Path:
    folder = tmp_path / "files"
    for region, content in {"EU": "id,city\n1,Graz\n", "US": "id,city\n2,Reno\n"}.items():
        (folder / "sales" / f"region={region}").mkdir(parents=True)
        (folder / "sales" / f"region={region}" / "a.csv").write_text(content)
    (folder / "sales" / "all.csv.gz").write_bytes(gzip.compress(b"id,city\n3,Linz\n"))
    return folder


@contextmanager
def serving(handler: Callable[..., SimpleHTTPRequestHandler]) -> Iterator[str]:
    """Run a web server, and yield its address."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        server.server_close()
        thread.join()


@pytest.fixture
def bucket(files: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """A bucket called sales behind the protocol of S3."""
    port = free_port()
    command = [
        str(Path(sys.executable).with_name("rclone")),
        "serve",
        "s3",
        "--auth-key",
        "key,secret",
        "--addr",
        f"127.0.0.1:{port}",
        str(files),
    ]
    server = subprocess.Popen(command, env={**os.environ, "RCLONE_CONFIG": os.devnull}, stderr=subprocess.DEVNULL)
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        try:
            httpx.get(f"http://127.0.0.1:{port}/")
            break
        except httpx.TransportError:
            time.sleep(0.05)
    for name, value in {
        "AWS_ACCESS_KEY_ID": "key",
        "AWS_SECRET_ACCESS_KEY": "secret",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
    }.items():
        monkeypatch.setenv(name, value)
    yield f"?region=eu-west-1&scheme=http&endpoint_override=127.0.0.1:{port}"
    server.terminate()
    server.wait()
