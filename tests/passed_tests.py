"""The option `--resume`: a run leaves out the tests that earlier runs with the same file have passed."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest


class PassedTests:
    def __init__(self, file: Path, *, is_worker: bool) -> None:
        self._file = file
        self._is_worker = is_worker  # the controller receives its reports, too
        self._passing: set[str] = set()
        self._has_left_out = False

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        passed = set(self._file.read_text(encoding="utf-8").split("\n")) if self._file.exists() else set()
        left_out = [each for each in items if each.nodeid in passed]
        config.hook.pytest_deselected(items=left_out)
        items[:] = [each for each in items if each.nodeid not in passed]
        self._has_left_out = bool(left_out)
        getattr(config, "workeroutput", {})["has_left_out"] = self._has_left_out

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: Any) -> None:
        self._has_left_out |= getattr(node, "workeroutput", {}).get("has_left_out", False)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        # Otherwise a part that had ended would fail the `make acceptance` that continues the others.
        if self._has_left_out and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            session.exitstatus = pytest.ExitCode.OK

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if self._is_worker or not report.passed:
            return
        if report.when == "call":
            self._passing.add(report.nodeid)
        elif report.when == "teardown" and report.nodeid in self._passing:
            with self._file.open("a", encoding="utf-8") as file:
                file.write(f"{report.nodeid}\n")
