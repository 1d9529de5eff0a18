"""Runs a test that has failed under `chaos` again with fewer faults, each time with new fixtures."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, cast

import pytest
from _pytest.runner import runtestprotocol

from app_framework._internal.system.terminal import join_command
from app_framework.testing.clusters.shrinking import shrink
from app_framework.testing.distribution_helper import DistributionTestHelper, find_cluster

if TYPE_CHECKING:
    from app_framework.testing.clusters.simulated_cluster import SimulatedCluster

_SHRUNK = pytest.StashKey[set[str]]()
"""The test functions of which one failure was shrunk. Other seeds mostly show the same bug."""


@dataclass(frozen=True, slots=True)
class _TestRun:
    """One run of a test."""

    reports: list[pytest.TestReport]
    helper: DistributionTestHelper | None

    @property
    def failure(self) -> pytest.TestReport | None:
        return next((report for report in self.reports if report.when == "call" and report.failed), None)

    @property
    def crash(self) -> Any:
        """The place and message of the failure; None without one."""
        return getattr(self.failure and self.failure.longrepr, "reprcrash", None)

    @property
    def cluster(self) -> SimulatedCluster | None:
        # Only simulated helpers are recorded.
        return cast("SimulatedCluster | None", self.helper and find_cluster(self.helper))

    def fails_like(self, other: _TestRun) -> bool:
        """Return whether both runs have failed in the same line."""
        crash = self.crash
        theirs = other.crash
        return crash is not None and theirs is not None and (crash.path, crash.lineno) == (theirs.path, theirs.lineno)


def run_and_shrink(
    item: pytest.Item,
    next_item: pytest.Item | None,
    helper_key: pytest.StashKey[DistributionTestHelper],
    faults_key: pytest.StashKey[frozenset[int]],
) -> None:
    """Run a test and report it, as pytest does.

    Args:
        item: the test.
        next_item: the next one, whose fixtures stay.
        helper_key: the key under which the fixture leaves its helper.
        faults_key: the key under which the fixture looks for the faults to cause.
    """

    def run() -> _TestRun:
        reports = runtestprotocol(item, log=False, nextitem=next_item)
        if (helper := item.stash.get(helper_key, None)) is not None:
            del item.stash[helper_key]
        return _TestRun(reports, helper)

    def run_again(faults: frozenset[int]) -> _TestRun:
        assert first.cluster is not None
        first.cluster.modules.restore()
        vars(item).pop("_instance", None)  # a test in a class gets a new object
        if item.getparent(pytest.Class) is not None:
            item._obj = None  # type: ignore[attr-defined]  # noqa: SLF001
        item.stash[faults_key] = faults
        try:
            return run()
        finally:
            del item.stash[faults_key]

    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    first = run()
    if first.failure is not None and first.helper is not None and first.cluster is not None:
        file = os.path.relpath(item.path, item.config.invocation_params.dir)
        command = join_command(["pytest", f"{file}::{item.nodeid.partition('::')[2]}"])
        command += f" --distribution-seed={first.helper.seed}"
        is_chosen = item.config.getoption("--distribution-faults") is not None
        runs_max = 0 if is_chosen else item.config.getoption("--distribution-shrink")
        shrunk = item.config.stash.setdefault(_SHRUNK, set())
        function = item.nodeid.partition("[")[0]
        if first.cluster.struck and runs_max > 0 and function not in shrunk:
            shrunk.add(function)
            first.failure.sections.append(("fewest faults", _search(first, run_again, runs_max, command)))
        elif not is_chosen:
            first.failure.sections.append(("replay", command))
    for report in first.reports:
        item.ihook.pytest_runtest_logreport(report=report)
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)


def _search(first: _TestRun, run_again: Callable[[frozenset[int]], _TestRun], runs_max: int, command: str) -> str:
    """Return the text about the fewest faults with which a test fails as it did at first."""
    assert first.cluster is not None
    best = first

    def fails(faults: frozenset[int]) -> bool:
        nonlocal best
        run = run_again(faults)
        best = run if run.fails_like(first) else best
        return best is run

    struck = sorted(first.cluster.struck)
    replay = run_again(frozenset(range(first.cluster.fault_count + 1)))
    if not replay.fails_like(first) or replay.cluster is None:
        causes = first.cluster.caveats() or ["Look for state that outlives the test, and for sets of objects."]
        return "\n".join(["The same seed did not fail again, so the faults were not reduced.", *causes])
    faults, is_complete = shrink(struck, fails, runs_max)
    assert best.helper is not None
    summary = f"It also fails with {len(faults)} of the {len(struck)} faults"
    if not faults or len(faults) == len(struck):
        summary = "It fails with all faults, and with no fewer" if faults else "It also fails without any fault"
    if best is not first:
        command += f" --distribution-faults={','.join(map(str, faults)) or 'none'}"
    stopped = [] if is_complete else [f"The search ended after {runs_max} runs; see --distribution-shrink."]
    timeline = [] if best is first else [best.helper.report(), best.crash.message]
    return "\n".join([f"{summary}.", *stopped, *timeline, f"Replay: {command}"])
