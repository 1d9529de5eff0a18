"""Tests with cubes against the same tests on release 0.3.0, which comes from the history of the repository."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.comparison import Case, Target
from benchmarks.processes import ROOT, environment, python

RELEASE = "22e24a60"
REFERENCE = "release 0.3.0"
TITLES = {
    "distribution": "`DistributionTestHelper` test with three nodes and a restart, processor time",
    "context": "`ContextRunner` test with only a database and a cube over a CSV file, processor time",
}


@contextmanager
def compare_cube_tests() -> Iterator[Sequence[Case]]:
    """Yield the cases. Each side has one process for all samples, like a test run."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory(prefix="benchmark-release-")))
        ours = stack.enter_context(_start_tests(ROOT))
        released = stack.enter_context(_start_tests(folder)) if _extract_release(folder) else None
        yield [
            Case(
                f"cube-tests-{name}",
                title,
                partial(ours, name),
                {REFERENCE: partial(released, name)} if released else {},
                Target(0.5) if released else None,
                {} if released else {REFERENCE: "not measured: it needs the history of the repository"},
            )
            for name, title in TITLES.items()
        ]


@contextmanager
def _start_tests(source: Path) -> Iterator[Callable[[str], float]]:
    """Yield a function that times a test with the framework of a folder."""
    command = python("-P", str(ROOT / "benchmarks" / "subjects" / "cube_tests.py"))
    variables, pipe = {**environment(), "PYTHONPATH": str(source)}, subprocess.PIPE
    with (
        TemporaryDirectory(prefix="benchmark-tests-") as folder,
        subprocess.Popen(command, cwd=folder, env=variables, stdin=pipe, stdout=pipe, text=True) as process,
    ):

        def time_test_ms(name: str) -> float:
            assert process.stdout is not None
            print(name, file=process.stdin, flush=True)
            if not (line := process.stdout.readline()):
                raise RuntimeError(f"the test {name!r} failed with the framework in {source}")
            return float(line)

        yield time_test_ms


def _extract_release(folder: Path) -> bool:
    """Write the package of the release into a folder, and return whether the repository has it."""
    archive = folder / "release.zip"
    command = ["git", "archive", "--output", str(archive), RELEASE, "app_framework"]
    if subprocess.run(command, cwd=ROOT, capture_output=True, check=False).returncode:
        return False
    shutil.unpack_archive(archive, folder)
    return True
