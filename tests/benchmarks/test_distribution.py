"""The part of distributed cubes measures what it says: right results; no time is judged."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

import pytest

from benchmarks import (
    __main__ as program,
    distribution,
    distribution_trials as trials,
)
from benchmarks.comparison import measure
from benchmarks.facts import Ground

QUIET: Callable[[str], None] = lambda _: None  # noqa: E731
ROWS = 4_000


@pytest.fixture(scope="module")
def ground(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ground]:
    with Ground(ROWS, tmp_path_factory.mktemp("cache")) as ground:
        yield ground


def test_distributed_cubes_are_measured_alone_when_they_are_named() -> None:
    chosen = program._parse_options(["--only", "distribution"]).only
    assert chosen == [
        "distributed",
        "query-cubes",
        "placed-dashboard",
        "placed-nodes",
        "whole-copies",
        "copied-nodes",
        "written-rows",
        "written-loads",
        "late-node",
        "moved-rows",
    ]


@pytest.mark.acceptance
def test_two_data_nodes_answer_as_one_before_anything_is_timed(ground: Ground, monkeypatch: pytest.MonkeyPatch) -> None:
    """Every query, over NATS to two processes; a line for each, and one for what the asking itself costs."""
    monkeypatch.setattr(distribution, "ASKED_BEFORE", 1)
    lines = measure([partial(distribution.two_nodes, ground)], rounds=1, time_limit_s=60, tell=QUIET)
    names = [line.case.name for line in lines]
    assert names == [f"distributed-{each.name}" for each in (*distribution.SUMS, *distribution.STATES)] + [
        "distributed-overhead"
    ]


@pytest.mark.acceptance
def test_a_late_data_node_is_seen_with_all_its_rows(ground: Ground) -> None:
    """A trial is a stop, a start, an end, and another process; whatever it took, it came."""
    process, started = trials.late_nodes(ground, 1, QUIET)
    assert (len(process.values), len(started.values)) == (1, 1)
