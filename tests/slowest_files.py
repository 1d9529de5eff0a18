"""The option `--slowest-files`: the summary names the files whose tests took longest, with their fixtures."""

from __future__ import annotations

from collections import Counter

import pytest


class SlowestFiles:
    def __init__(self, count: int) -> None:
        self._count = count
        self._seconds: Counter[str] = Counter()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._seconds[report.nodeid.partition("::")[0]] += report.duration

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        terminalreporter.section(f"the slowest files, of {self._seconds.total():,.0f} s in all workers")
        for file, seconds in self._seconds.most_common(self._count):
            terminalreporter.write_line(f"{seconds:6.0f} s  {file}")
