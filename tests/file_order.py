"""The option `--longest-first`: files that wait for processes run beside files that compute, and the long ones first.

The queue begins with the longest file that waits, and ends with the longest file that computes. One worker takes its
files from the end, and so keeps a core busy while the others wait. They meet at the shortest files, and end together.
xdist itself would start the files with the most tests, and leave the few long tests on real nodes to the end.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

import pytest
from xdist.scheduler import LoadFileScheduling
from xdist.workermanage import WorkerController

WAITING_SECONDS = {"durability": 60.0, "processes": 8.0, "browser": 4.0}
"""The marks of tests that wait, each with the usual duration of such a test."""
USUAL_SECONDS = {**WAITING_SECONDS, "slow": 0.3}
BYTES_PER_SECOND = 10_000


class FileOrder:
    """Orders the files by their recorded durations, and otherwise by their marks and sizes."""

    def __init__(self, durations: Mapping[str, float]) -> None:
        self._durations = durations

    @pytest.hookimpl(wrapper=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]):
        yield  # only the selected tests count
        by_file: dict[str, list[pytest.Item]] = defaultdict(list)
        for item in items:
            by_file[item.nodeid.partition("::")[0]].append(item)
        files = sorted(by_file, key=lambda file: self._find_place(file, by_file[file]))
        items[:] = [item for file in files for item in by_file[file]]

    @pytest.hookimpl(tryfirst=True)
    def pytest_xdist_make_scheduler(self, config: pytest.Config, log: Any) -> LoadFileScheduling:
        config.option.loadscopereorder = False
        return _SchedulingFromBothEnds(config, log)

    def _find_place(self, file: str, items: Sequence[pytest.Item]) -> float:
        marks = [{mark.name for mark in item.iter_markers()} for item in items]
        seconds = self._durations.get(file)
        if seconds is None:
            seconds = items[0].path.stat().st_size / BYTES_PER_SECOND
            seconds += sum(max((USUAL_SECONDS.get(name, 0) for name in names), default=0) for names in marks)
        is_waiting = any(not names.isdisjoint(WAITING_SECONDS) for names in marks)
        return -seconds if is_waiting else seconds


class _SchedulingFromBothEnds(LoadFileScheduling):
    def _assign_work_unit(self, node: WorkerController) -> None:
        if node.gateway.id == "gw0":
            self.workqueue.move_to_end(next(reversed(self.workqueue)), last=False)
        super()._assign_work_unit(node)
