"""Short output for runs of thousands of tests: a dot for each hundred, failures, and each reason for skips once."""

from __future__ import annotations

from collections import Counter

import pytest

TESTS_PER_DOT = 100


class BriefReport:
    def __init__(self) -> None:
        self._finished = 0

    @pytest.hookimpl(wrapper=True)
    def pytest_report_teststatus(self, report: pytest.TestReport):
        category, letter, word = yield
        if letter and not report.failed:
            self._finished += 1
            letter = "" if self._finished % TESTS_PER_DOT else "."
        return category, letter, word

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        skipped = terminalreporter.stats.get("skipped", ())
        for reason, count in Counter(each.longrepr[2].removeprefix("Skipped: ") for each in skipped).most_common():
            terminalreporter.write_line(f"{count} skipped: {reason}")
