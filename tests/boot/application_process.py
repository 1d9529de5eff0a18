"""An application in a process of its own."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from pathlib import Path


class Process:
    """A Python program that runs an application in a folder."""

    def __init__(self, folder: Path, program: str, *arguments: str) -> None:
        self.folder = folder
        folder.joinpath("service.py").write_text(program)
        environ = {key: value for key, value in os.environ.items() if not key.startswith("APP_")}
        self.process = subprocess.Popen(
            [sys.executable, "service.py", "--app.autoconfigure.enabled=false", *arguments],
            cwd=folder,
            env=environ,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def wait_ready(self, deadline_s: float = 120) -> dict[str, object]:
        """Wait for the ready file and return what it says."""
        ready = self.folder / "ready.json"
        end = time.monotonic() + deadline_s
        while not ready.exists():
            if self.process.poll() is not None or time.monotonic() > end:
                self.process.kill()
                raise AssertionError(self.process.communicate()[1])
            time.sleep(0.01)
        facts: dict[str, object] = json.loads(ready.read_text())
        return facts

    def end(self) -> tuple[int, str, str]:
        """Wait for the end and return the exit code and both outputs."""
        out, err = self.process.communicate(timeout=300)
        return self.process.returncode, out, err
