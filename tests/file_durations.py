"""The seconds that the tests of each file take, with their fixtures. `tests/durations.txt` has those of a run of CI."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest

RECORDS = Path(__file__).with_name("durations.txt")
HEADER = "# The seconds of each file in CI, which starts the longest first. CONTRIBUTING.md says how to record them.\n"
NAMED_MAX = 25


def read_durations(records: Path) -> dict[str, float]:
    """Return the recorded seconds by the path of a file."""
    lines = [line for line in records.read_text(encoding="utf-8").splitlines() if not line.startswith("#")]
    return {file: float(seconds) for file, _, seconds in (line.rpartition(" ") for line in lines)}


class FileDurations:
    """Names the slowest files in the summary.

    Args:
        records: a file in which the durations of this run replace earlier ones; None to write none.
    """

    def __init__(self, records: Path | None) -> None:
        self._records = records
        self._seconds: Counter[str] = Counter()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._seconds[report.nodeid.partition("::")[0]] += report.duration

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self._records is None:
            return
        durations = read_durations(self._records) | self._seconds
        files = sorted(file for file in durations if (session.config.rootpath / file).exists())
        lines = [f"{file} {durations[file]:.1f}\n" for file in files]
        self._records.write_text(HEADER + "".join(lines), encoding="utf-8", newline="\n")

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        terminalreporter.section(f"the slowest files, of {self._seconds.total():,.0f} s in all workers")
        for file, seconds in self._seconds.most_common(NAMED_MAX):
            terminalreporter.write_line(f"{seconds:6.0f} s  {file}")
