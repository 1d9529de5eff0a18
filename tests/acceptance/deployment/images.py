"""Images that buildah builds from the Dockerfile of a project, without a registry or a package index."""

from __future__ import annotations

import json
import os
import re
import resource
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.acceptance.deployment.programs import INSTALL, find_program, run_program

LIBRARIES = Path(sys.prefix) / "image-libraries"
"""The wheels that the Makefile has downloaded."""
PROGRAMS = ("sh", "env", "mkdir", "chown", "useradd")
MANYLINUX = ("libstdc++.so.6", "libgcc_s.so.1", "libdl.so.2", "libpthread.so.0", "librt.so.1", "libutil.so.1")
"""Libraries that wheels expect of every system."""


@dataclass(frozen=True)
class Image:
    """A built image, and a container of it."""

    root: Path  # the files of the container
    config: dict[str, Any]  # its `Cmd`, `Env`, `WorkingDir` and `Healthcheck`
    runner: list[str]  # the start of a command line that runs a program in the container


class Builder:
    """Buildah with a store of its own."""

    def __init__(self, folder: Path) -> None:
        policy = folder / "policy.json"
        policy.write_text('{"default": [{"type": "insecureAcceptAnything"}]}')  # the images are our own, and unsigned
        self._policy = f"--signature-policy={policy}"
        program = find_program("buildah", "buildah")
        _write_settings(folder / "containers.conf", program)
        store = (f"--root={folder}/store", f"--runroot={folder}/run", "--storage-driver=overlay")
        self._command = ["env", f"CONTAINERS_CONF={folder}/containers.conf", str(program), *store]
        self._bases: set[str] = set()

    def build(self, project: Path) -> Image:
        """Build the Dockerfile of a project."""
        (base,) = re.findall(r"^FROM (\S+)", (project / "Dockerfile").read_text(), re.MULTILINE)
        if base not in self._bases:
            self._add_base(base)
        options = ("--pull=never", "--layers", "--format=docker", "--isolation=chroot", self._policy)
        self.run("build", *options, f"--volume={LIBRARIES}:/libraries:ro", f"--tag={project.name}", project)
        container = self.run("from", "--pull=never", self._policy, project.name)
        config = json.loads(self.run("inspect", "--type=image", project.name))["Docker"]["config"]
        runner = [*self._command, "run", "--isolation=chroot", container, "--"]
        return Image(Path(self.run("mount", container)), config, runner)

    def run(self, *arguments: str | Path) -> str:
        """Run a command of buildah."""
        return run_program(*self._command, *arguments, environ={"PATH": os.environ["PATH"]}).strip()

    def _add_base(self, name: str) -> None:
        """Make an image of this machine's Python, which stands for the official one."""
        container = self.run("from", self._policy, "scratch")
        _copy_system(Path(self.run("mount", container)))
        self.run("config", "--env=PATH=/usr/local/bin:/usr/bin:/bin", "--env=LANG=C.UTF-8", container)
        # Debian's Python refuses ensurepip, and would install into /usr/local/local.
        self.run("config", "--env=DEB_PYTHON_INSTALL_LAYOUT=deb_system", container)
        wheel = _find_pip_wheel()
        install = ("python", f"/wheels/{wheel.name}/pip", "install", f"/wheels/{wheel.name}")
        self.run("run", "--isolation=chroot", f"--volume={wheel.parent}:/wheels:ro", container, "--", *install)
        self.run("commit", "--rm", self._policy, container, name)
        self._bases.add(name)


@contextmanager
def open_builder(folder: Path) -> Iterator[Builder]:
    """Provide a builder, and remove its images afterwards, because they take gigabytes."""
    if not LIBRARIES.is_dir():
        pytest.skip(f"needs the libraries of an image: {INSTALL}")
    builder = Builder(folder)
    try:
        yield builder
    finally:
        builder.run("rm", "--all")
        builder.run("rmi", "--all", "--force")
        subprocess.run(["umount", folder / "store" / "overlay"], capture_output=True, check=False)  # if it is left


def _write_settings(file: Path, program: Path) -> None:
    """Tell buildah where its helpers are, and to stay within the limits of this process, which it would raise."""
    helpers = [str(each.parent) for each in program.parents[1].rglob("netavark")]
    kinds = {"nofile": resource.RLIMIT_NOFILE, "nproc": resource.RLIMIT_NPROC}
    limits = ["{}={}:{}".format(name, *resource.getrlimit(kind)) for name, kind in kinds.items()]
    file.write_text(
        f"[engine]\nhelper_binaries_dir = {json.dumps(helpers)}\n[containers]\ndefault_ulimits = {json.dumps(limits)}\n"
    )


def _copy_system(root: Path) -> None:
    """Copy Python, the programs that a Dockerfile uses, and the shared libraries of both."""
    standard = root / "usr/local/lib" / f"python{sysconfig.get_python_version()}"
    left_out = shutil.ignore_patterns("site-packages", "test", "config-*", "*.opt-?.pyc", "EXTERNALLY-MANAGED")
    shutil.copytree(sysconfig.get_path("stdlib"), standard, ignore=left_out)
    programs = {f"bin/{name}": shutil.which(name) or name for name in PROGRAMS}
    programs["usr/local/bin/python"] = os.path.realpath(sys.executable)
    linked = run_program("ldd", *programs.values(), *Path(sysconfig.get_path("stdlib")).glob("lib-dynload/*.so"))
    libraries = re.findall(r"(/\S+) \(0x", linked)
    system = next(Path(each).parent for each in libraries if each.endswith("/libc.so.6"))
    libraries += [str(system / name) for name in MANYLINUX]
    files = dict(programs)
    for library in libraries:  # a Python from conda-forge finds its own ones relative to itself
        is_own = sys.base_prefix != "/usr" and Path(library).resolve().is_relative_to(Path(sys.base_prefix).resolve())
        files[f"usr/local/lib/{Path(library).name}" if is_own else library.removeprefix("/")] = library
    for place, source in files.items():
        (root / place).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, root / place)
    for name in ("etc", "tmp"):
        (root / name).mkdir()
    (root / "tmp").chmod(0o1777)
    (root / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\n")
    (root / "etc/group").write_text("root:x:0:\n")
    (root / "etc/pip.conf").write_text("[global]\nno-index = true\nfind-links = /libraries\n")


def _find_pip_wheel() -> Path:
    """Return the wheel from which this Python installs pip into a virtual environment."""
    folder = sysconfig.get_config_var("WHEEL_PKG_DIR") or Path(sysconfig.get_path("stdlib"), "ensurepip/_bundled")
    return max(Path(folder).glob("pip-*.whl"))
