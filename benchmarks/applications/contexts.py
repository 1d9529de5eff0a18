"""The cost of giving each test an application context of its own."""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Iterator, Sequence
from tempfile import TemporaryDirectory

from benchmarks.comparison import Case
from benchmarks.processes import ROOT, START_TIMEOUT_S, environment, python


@contextlib.contextmanager
def time_test_contexts() -> Iterator[Sequence[Case]]:
    """Yield the case. Each sample is a new process, in a folder without configuration files."""
    with TemporaryDirectory(prefix="benchmark-contexts-") as folder:

        def run_tests_ms() -> float:
            printed = subprocess.check_output(
                python("-m", "benchmarks.subjects.shop.contexts"),
                cwd=folder,
                env={**environment(), "PYTHONPATH": str(ROOT)},
                timeout=START_TIMEOUT_S,
            )
            return float(printed.splitlines()[-1])

        title = "Test context with the starter `server`: start, one request and stop, processor time"
        yield [Case("test-context", title, run_tests_ms)]
