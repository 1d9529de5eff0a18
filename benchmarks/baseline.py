"""The earlier state of the framework that some benchmarks compare with. It runs on the libraries of this Python."""

from __future__ import annotations

import contextlib
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from importlib.metadata import distributions
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.applications.installation import announce_starter
from benchmarks.processes import ROOT

RELEASE = "0.8.0"
COMMIT = "15a6fd36"


@dataclass(frozen=True, slots=True)
class Baseline:
    """A folder for `PYTHONPATH`, whose framework and starters hide the installed ones."""

    name: str
    folder: Path


def open_baseline(checkout: Path | None, cache: Path) -> AbstractContextManager[Baseline]:
    """Yield the framework of a checkout, or that of the release."""
    if checkout is None:
        return open_release(RELEASE, COMMIT, cache)
    return _open_checkout("the baseline", checkout)


def open_release(name: str, commit: str, cache: Path) -> AbstractContextManager[Baseline]:
    """Yield the framework of any release, for a target that refers to it."""
    return _open_checkout(name, _extract_release(name, commit, cache))


@contextlib.contextmanager
def _open_checkout(name: str, checkout: Path) -> Iterator[Baseline]:
    with TemporaryDirectory(prefix="benchmark-baseline-") as folder:
        Path(folder, "app_framework").symlink_to(checkout / "app_framework")
        for starter in (checkout / "starters").iterdir():  # a framework refuses the starters of a later version
            if any(distributions(name=f"app-framework-starter-{starter.name}")):
                announce_starter(starter, Path(folder))
        yield Baseline(name, Path(folder))


def _extract_release(name: str, commit: str, cache: Path) -> Path:
    """Write the release from the history of the repository into a cache, unless it is there, and return its folder.

    Raises:
        RuntimeError: the repository does not have it.
    """
    folder = cache / f"release-{commit}"
    if not folder.exists():
        cache.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(dir=cache) as unfinished:
            archive = Path(unfinished, "release.zip")
            files = Path(unfinished, "files")
            command = ["git", "archive", "--output", str(archive), commit, "app_framework", "starters"]
            if subprocess.run(command, cwd=ROOT, capture_output=True, check=False).returncode:
                raise RuntimeError(f"the history of the repository lacks {name}; name a checkout with --baseline")
            shutil.unpack_archive(archive, files)
            files.rename(folder)
    return folder
