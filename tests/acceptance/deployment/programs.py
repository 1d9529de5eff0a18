"""The real programs that `make acceptance-deployment` installs below `.make`."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
INSTALL = "make acceptance-deployment"
COMMAND_S = 900.0


def find_program(package: str, name: str) -> Path:
    """Return a program of an installed package, or skip the test."""
    path = ROOT / ".make" / package / "bin" / name
    if not path.exists():
        pytest.skip(f"needs {name}: {INSTALL}")
    return path


def run_program(*command: str | Path, folder: Path | None = None, environ: Mapping[str, str] | None = None) -> str:
    """Run a program, and return its standard output. If it fails, the error has everything that it has printed."""
    done = subprocess.run(
        command,
        cwd=folder,
        env=environ,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
        timeout=COMMAND_S,
    )
    assert done.returncode == 0, f"{' '.join(map(str, command))}\n{done.stdout}{done.stderr}"
    return done.stdout
