"""A node of a test in a process of its own."""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx

from app_framework._internal.system.processes import ChildProcess
from app_framework.errors import FrameworkError
from app_framework.testing.nodes.http_queries import request_json

DEADLINE_S = 60.0
POLL_S = 0.05


@dataclass(eq=False)
class ProcessEndedError(FrameworkError):
    """Raised when a node does not become ready."""

    node: str  # the name of the node
    log: str

    def __str__(self) -> str:
        return f"node {self.node!r} did not become ready:\n{self.log}"


class RealProcess:
    """A node in its own folder, which remains when the process is restarted.

    Args:
        folder: the folder of the node, which has its name.
        document: the content of its `application.yml`.
    """

    def __init__(self, folder: Path, document: Mapping[str, Mapping[str, object]]) -> None:
        self.name = folder.name
        self._folder = folder
        self._document = dict(document)
        self._ready = folder / "ready.json"
        self._log = folder / "node.log"
        self._process: ChildProcess | None = None
        self._http: httpx.Client | None = None
        self._paused = False
        folder.mkdir(parents=True)

    @property
    def alive(self) -> bool:
        """True if the process runs."""
        return self._process is not None and self._process.poll() is None

    @property
    def paused(self) -> bool:
        """True if the process is paused."""
        return self._paused

    @property
    def log(self) -> str:
        """The output of the process."""
        return self._log.read_text(errors="replace", encoding="utf-8") if self._log.exists() else ""

    @property
    def url(self) -> str:
        """The URL of the node."""
        return str(self._http.base_url) if self._http else ""

    def configure(self, **sections: Mapping[str, object]) -> None:
        """Add sections to the configuration, or keys to its sections, for the next start."""
        for section, body in sections.items():
            self._document[section] = {**self._document.get(section, {}), **body}

    def start(self) -> None:
        """Start the process and wait until it is ready.

        Raises:
            ProcessEndedError: if the process ended or took too long.
        """
        # JSON is valid YAML.
        (self._folder / "application.yml").write_text(
            json.dumps(self._document, indent=1, default=str), encoding="utf-8", newline="\n"
        )
        self.launch(["app_framework", "run"], self._folder)
        self.wait_until_ready()

    def launch(self, arguments: Sequence[str], folder: Path) -> None:
        """Start a Python module in a working folder. Its last argument is the ready file, which it has to write."""
        self._ready.unlink(missing_ok=True)
        with self._log.open("ab") as log:
            self._process = ChildProcess(
                [sys.executable, "-m", *arguments, f"--ready-file={self._ready}"],
                cwd=folder,
                env={key: value for key, value in os.environ.items() if not key.startswith("APP_")},
                stdout=log,
                stderr=log,
            )

    def wait_until_ready(self) -> None:
        """Wait until the process is ready.

        Raises:
            ProcessEndedError: if the process ended or took too long.
        """
        try:
            wait_until(lambda: self._ready.exists() or not self.alive, DEADLINE_S)
        except TimeoutError:
            self.kill()
            reason = f"It was killed, because it was not ready after {DEADLINE_S:g} s. The machine may be overloaded."
            raise ProcessEndedError(self.name, f"{self.log}{reason}") from None
        if not self._ready.exists():
            raise ProcessEndedError(self.name, self.log)
        facts = json.loads(self._ready.read_text(encoding="utf-8"))
        self._http = httpx.Client(base_url=str(facts["http"]), timeout=DEADLINE_S, trust_env=False)

    def kill(self) -> None:
        """End the process like kill -9."""
        process, self._process = self._process, None
        self._paused = False
        if process is not None:
            process.kill()
            process.wait()
        if self._http is not None:
            self._http.close()
            self._http = None

    def request_stop(self) -> None:
        """Let the process begin a normal stop."""
        self.resume()
        self._started.request_stop()

    def pause(self) -> None:
        """Pause the process."""
        if not self._paused:
            self._started.pause()
            self._paused = True

    def resume(self) -> None:
        """Resume the process."""
        if self._paused:
            self._started.resume()
            self._paused = False

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Send an HTTP request, and return the JSON response. Errors are raised as by the client."""
        assert self._http is not None
        return request_json(self._http, method, path, body)

    @property
    def _started(self) -> ChildProcess:
        assert self._process is not None
        return self._process

    def __repr__(self) -> str:
        return f"<RealProcess {self.name!r} {self.url if self.alive else 'down'}>"


def wait_until(condition: Callable[[], object], timeout_s: float = DEADLINE_S) -> None:
    """Wait for a condition in real time.

    Raises:
        TimeoutError: if the condition does not hold in time.
    """
    until_s = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > until_s:
            raise TimeoutError(f"the condition did not hold within {timeout_s:g} s")
        time.sleep(POLL_S)
