"""`af run` in a process of its own."""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

DEADLINE_S = 300.0

Running = tuple[subprocess.Popen[str], dict[str, str]]


@contextlib.contextmanager
def node(
    folder: Path, environ: dict[str, str], *arguments: str, command: str = "run", python: str = sys.executable
) -> Iterator[Running]:
    """A node in a process of its own, once it is ready, with what its ready file says; ended in any case."""
    file = folder / "ready.json"
    port = ["--server.port=0"] if command == "run" else []
    line = [python, "-m", "app_framework", command, *arguments, *port, "--ready-file", str(file)]
    process = subprocess.Popen(line, cwd=folder, env=environ, text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    try:
        deadline = time.monotonic() + DEADLINE_S
        while not file.exists():
            assert process.poll() is None, process.communicate()[1]
            assert time.monotonic() < deadline, "the node did not become ready"
            time.sleep(0.02)
        yield process, json.loads(file.read_text())
    finally:
        process.kill()
        process.communicate()
