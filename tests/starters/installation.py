"""Real installations: wheels of this checkout in a new environment that has only what they declare.

Tests get them from the fixture `installer`, and have the mark `installed`, because libraries come from a package index:

    installation = installer.install("web", "sql", libraries=["sqlmodel"])
    with installation.start(tmp_path, "main:app") as node:
        assert node.warnings() == []
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from hatchling.builders.wheel import WheelBuilder

from tests.acceptance.cluster import until
from tests.new_environment import OWN_SETTINGS

ROOT = Path(__file__).resolve().parents[2]
UV = ".make/uv/bin/uv"
CACHE = Path(tempfile.gettempdir()) / f"app-framework-installations-{os.getuid()}"
"""Libraries and their bytecode. It is on the file system of the environments, so that they can be hard links."""
DEADLINE_S = 300.0


class Installer:
    """Builds each wheel and each installation once, below a folder outside the checkout."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._installations: dict[tuple[str, ...], Installation] = {}
        subprocess.run(["make", "--silent", UV], cwd=ROOT, check=True)
        self.framework = build_wheel(ROOT, folder / "wheels")
        self.starters = {each.name: build_wheel(each, folder / "wheels") for each in (ROOT / "starters").iterdir()}

    def install(self, *starters: str, extras: Sequence[str] = (), libraries: Sequence[str] = ()) -> Installation:
        """Return an installation of the framework. Tests share it, and libraries have the versions of the lock.

        Args:
            starters: names of folders in `starters`.
            extras: extras of the framework, such as `oidc`.
            libraries: further requirements.
        """
        framework = f"{self.framework}[{','.join(extras)}]" if extras else str(self.framework)
        requirements = (framework, *(str(self.starters[name]) for name in starters), *libraries)
        if requirements not in self._installations:
            installation = Installation(Path(tempfile.mkdtemp(prefix="environment-", dir=self._folder)))
            installation.add(*requirements)
            self._installations[requirements] = installation
        return self._installations[requirements]


class Installation:
    """A virtual environment whose commands run as in a new terminal."""

    def __init__(self, folder: Path) -> None:
        _run_uv("venv", "--no-project", "--python", sys.executable, str(folder))
        self.commands = folder / "bin"
        self.environ = {name: value for name, value in os.environ.items() if not name.startswith(OWN_SETTINGS)} | {
            "PATH": f"{self.commands}{os.pathsep}{os.defpath}",
            "NO_COLOR": "1",
            "PYTHONPYCACHEPREFIX": str(_share_bytecode(folder)),
        }

    def add(self, *arguments: str, lock: Path = ROOT / "requirements.lock") -> None:
        """Run `pip install` with these arguments, and the versions of a lock."""
        python = self.commands / "python"
        _run_uv("pip", "install", f"--python={python}", f"--constraint={lock}", "--link-mode=hardlink", *arguments)

    def run(self, folder: Path, *command: str, code: int = 0, environ: Mapping[str, str] | None = None) -> str:
        """Run a command such as `af` or `python`, check its exit code, and return everything that it prints."""
        done = subprocess.run(
            command,
            cwd=folder,
            env={**self.environ, **(environ or {})},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
            timeout=DEADLINE_S,
        )
        assert done.returncode == code, f"$ {' '.join(command)}\n{done.stdout}"
        return done.stdout

    @contextlib.contextmanager
    def start(self, folder: Path, *arguments: str) -> Iterator[RunningNode]:
        """Run `af run` in a folder until the block ends. Give a node with HTTP the argument `--server.port=0`."""
        ready, log = folder / "ready.json", folder / "node.log"
        ready.unlink(missing_ok=True)
        with log.open("wb") as output:
            command = ["af", "run", *arguments, f"--ready-file={ready}"]
            process = subprocess.Popen(command, cwd=folder, env=self.environ, stdout=output, stderr=output)
        try:
            until(lambda: ready.exists() or process.poll() is not None, "the node is ready", log.read_text, DEADLINE_S)
            assert ready.exists(), log.read_text()
            yield RunningNode(json.loads(ready.read_text()).get("http") or "", log)
        finally:
            process.terminate()
            try:
                process.wait(DEADLINE_S)
            finally:
                process.kill()
        assert process.returncode == 0, log.read_text()


@dataclass(frozen=True)
class RunningNode:
    """A node that is ready."""

    url: str  # empty without a web server
    log: Path

    def warnings(self) -> list[str]:
        """Return the lines of the log with a warning or an error."""
        lines = self.log.read_text().splitlines()
        return [line for line in lines if re.search(r"\b(WARN|WARNING|ERROR|Traceback)\b|Warning:", line)]


def build_wheel(project: Path, folder: Path) -> Path:
    """Build the wheel of a project into a folder."""
    (wheel,) = WheelBuilder(str(project)).build(directory=str(folder), versions=["standard"])
    return Path(wheel)


def _run_uv(*arguments: str) -> None:
    command = [str(ROOT / UV), *arguments, f"--cache-dir={CACHE / 'uv'}", "--system-certs", "--quiet"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def _share_bytecode(environment: Path) -> Path:
    """Return a folder for bytecode that leads to the cache. Compiling would take most of the time of each test.

    Python uses a file there only for a source that exists, and has the same time and size.
    """
    prefix = environment / "bytecode"
    packages = environment / Path(sysconfig.get_path("purelib")).relative_to(sys.prefix)
    for name, sources in (("standard", Path(sysconfig.get_path("stdlib"))), ("packages", packages)):
        link = prefix / sources.relative_to(sources.anchor)
        link.parent.mkdir(parents=True, exist_ok=True)
        (CACHE / name).mkdir(parents=True, exist_ok=True)
        link.symlink_to(CACHE / name)
    return prefix
