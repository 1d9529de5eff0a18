"""The option `--resume`: a run leaves out the tests that earlier runs with the same file have passed."""

from __future__ import annotations

from pathlib import Path

import pytest


class PassedTests:
    def __init__(self, file: Path, *, is_worker: bool) -> None:
        self._file = file
        self._is_worker = is_worker  # the controller receives its reports, too
        self._passing: set[str] = set()

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        passed = set(self._file.read_text(encoding="utf-8").split("\n")) if self._file.exists() else set()
        config.hook.pytest_deselected(items=[each for each in items if each.nodeid in passed])
        items[:] = [each for each in items if each.nodeid not in passed]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if self._is_worker or not report.passed:
            return
        if report.when == "call":
            self._passing.add(report.nodeid)
        elif report.when == "teardown" and report.nodeid in self._passing:
            with self._file.open("a", encoding="utf-8") as file:
                file.write(f"{report.nodeid}\n")
