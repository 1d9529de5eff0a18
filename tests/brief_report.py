"""Short output for runs of thousands of tests: how far the run is, failures, and each reason for skips once."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Sequence

import pytest

STEPS = 20


class BriefReport:
    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._session: pytest.Session | None = None
        self._collected: set[str] = set()  # by the workers, which may have different tests
        self._finished = 0
        self._started_s = time.monotonic()

    def pytest_sessionstart(self, session: pytest.Session) -> None:
        self._session = session
        self._write("Collecting the tests")

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids: Sequence[str]) -> None:
        self._collected.update(ids)

    @pytest.hookimpl(wrapper=True)
    def pytest_report_teststatus(self):
        category, _, word = yield
        return category, "", word

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self._write(f"Failed: {report.nodeid}")

    def pytest_runtest_logfinish(self) -> None:
        assert self._session is not None
        self._finished += 1
        total = len(self._collected) or self._session.testscollected
        if self._finished * STEPS // total > (self._finished - 1) * STEPS // total:
            self._write(f"{self._finished / total:4.0%}, {self._finished:,} of {total:,} tests")

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        skipped = terminalreporter.stats.get("skipped", ())
        for reason, count in Counter(each.longrepr[2].removeprefix("Skipped: ") for each in skipped).most_common():
            terminalreporter.write_line(f"{count} skipped: {reason}")

    def _write(self, text: str) -> None:
        minutes, seconds = divmod(int(time.monotonic() - self._started_s), 60)
        self._config.pluginmanager.get_plugin("terminalreporter").write_line(f"[{minutes}:{seconds:02}] {text}")
