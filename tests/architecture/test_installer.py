"""The Makefile installs with uv from wherever pip would, and with pip where uv is missing or fails."""

from __future__ import annotations

import hashlib
import os
import subprocess
import sys
import threading
import zipfile
from dataclasses import dataclass
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.architecture.source_tree import ROOT

pytestmark = pytest.mark.processes
UV = ROOT / ".make" / "uv" / "bin" / "uv"
FALLBACK = "Installing with pip instead"


class Mirror(SimpleHTTPRequestHandler):
    """Serves a folder as a package index, and refuses the clients that its server names."""

    def do_GET(self):
        if self.headers["User-Agent"].partition("/")[0] in self.server.refused_clients:
            self.send_error(403)
        else:
            super().do_GET()

    def log_message(self, *_):
        pass


@dataclass
class Project:
    folder: Path
    server: ThreadingHTTPServer

    @property
    def index(self) -> str:
        return f"http://127.0.0.1:{self.server.server_port}/"

    def publish(self, name: str, lock: str, files: dict[str, str]) -> None:
        """Put a wheel on the mirror, and pin it in a lock."""
        wheel = self.folder / "mirror" / name / f"{name}-1.0-py3-none-any.whl"
        wheel.parent.mkdir(parents=True, exist_ok=True)
        metadata = {
            f"{name}-1.0.dist-info/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: 1.0\n",
            f"{name}-1.0.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
            f"{name}-1.0.dist-info/RECORD": "",
        }
        with zipfile.ZipFile(wheel, "w") as archive:
            for path, text in (files | metadata).items():
                entry = zipfile.ZipInfo(path)
                entry.external_attr = 0o100755 << 16
                archive.writestr(entry, text)
        (self.folder / lock).write_text(f"{name}==1.0 --hash=sha256:{hashlib.sha256(wheel.read_bytes()).hexdigest()}\n")

    def install(self, pip_configuration: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """Install the lock into a folder. The proxy is the mirror, so that no request leaves this test."""
        (self.folder / "pip.conf").write_text(pip_configuration)
        environ = {
            "PATH": os.defpath,
            "HOME": str(self.folder),
            "XDG_CONFIG_DIRS": str(self.folder),
            "PIP_CONFIG_FILE": str(self.folder / "pip.conf"),
            "HTTPS_PROXY": self.index,
            **variables,
        }
        command = [sys.executable, ROOT / "scripts/install.py", "--target=target", "--require-hashes", "-r", "own.lock"]
        return subprocess.run(command, cwd=self.folder, env=environ, capture_output=True, text=True, check=False)

    def read_installer(self) -> str:
        return (self.folder / "target" / "shop-1.0.dist-info" / "INSTALLER").read_text().strip()


@pytest.fixture
def project(tmp_path):
    if not UV.exists():
        pytest.skip("needs uv: make .make/uv/bin/uv")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Mirror, directory=tmp_path / "mirror")) as server:
        server.refused_clients = set()
        project = Project(tmp_path, server)
        project.publish("shop", "own.lock", {"shop.py": ""})
        forwarder = f'#!/bin/sh\nexec "{UV}" "$@"\n'
        project.publish("uv", "requirements-installer.lock", {"uv-1.0.data/scripts/uv": forwarder})
        thread = threading.Thread(target=server.serve_forever, args=[0.01])
        thread.start()
        yield project
        server.shutdown()
        thread.join()


@pytest.mark.parametrize(
    "configuration",
    [
        "[global]\nindex-url = {index}",
        "[global]\nindex-url = {index}none/\n[install]\nindex-url = {index}",
        "[global]\nindex-url = {index}none/\nextra-index-url =\n  file:///no/such/folder\n  {index}",
        "[install]\nno-index = true\nfind-links = missing mirror/uv mirror/shop",
    ],
)
def test_uv_uses_a_mirror_that_only_the_configuration_of_pip_names(project, configuration):
    done = project.install(configuration.format(index=project.index))
    assert (done.returncode, done.stderr, project.read_installer()) == (0, "", "uv")


def test_a_variable_of_pip_overrides_its_file(project):
    done = project.install(f"[install]\nindex-url = {project.index}none/", PIP_INDEX_URL=project.index)
    assert (done.returncode, done.stderr, project.read_installer()) == (0, "", "uv")


def test_pip_installs_if_the_mirror_lacks_uv(project):
    next((project.folder / "mirror" / "uv").iterdir()).unlink()
    done = project.install(f"[global]\nindex-url = {project.index}")
    assert (done.returncode, project.read_installer()) == (0, "pip")
    assert done.stderr.startswith("uv could not be installed")
    assert FALLBACK in done.stderr


def test_pip_installs_if_uv_cannot_reach_the_mirror(project):
    project.server.refused_clients.add("uv")
    done = project.install(f"[global]\nindex-url = {project.index}")
    assert (done.returncode, project.read_installer()) == (0, "pip")
    assert done.stderr.startswith("uv failed")
    assert FALLBACK in done.stderr


def test_neither_installs_a_wheel_with_another_hash(project):
    project.publish("shop", "other.lock", {"shop.py": "changed = True"})
    done = project.install(f"[global]\nindex-url = {project.index}")
    assert done.returncode == 1
    assert not (project.folder / "target" / "shop.py").exists()
