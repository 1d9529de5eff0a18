"""The part of distributed cubes measures what it says: right answers, whole transfers; no time is judged."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

import pytest

from app_framework.olap.partial import PartialAnswer
from benchmarks import (
    __main__ as program,
    distribution,
    distribution_streams as streams,
    distribution_trials as trials,
)
from benchmarks.comparison import measure
from benchmarks.distribution_streams import large_partials
from benchmarks.facts import Ground
from benchmarks.subjects import streaming

QUIET: Callable[[str], None] = lambda _: None  # noqa: E731
ROWS = 4_000


@pytest.fixture(scope="module")
def ground(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ground]:
    with Ground(ROWS, tmp_path_factory.mktemp("cache")) as ground:
        yield ground


def test_a_large_partial_is_one_and_about_as_large_as_it_says() -> None:
    """Both sides send the pieces of an answer, as nodes make them."""
    chunks = streaming.partial(1)
    assert 0.9 < sum(map(len, chunks)) / streaming.MB < 1.1
    assert PartialAnswer.read(chunks).version == 1


@pytest.mark.processes
def test_both_ways_of_a_large_partial_bring_all_of_it(ground: Ground, monkeypatch: pytest.MonkeyPatch) -> None:
    """Between two processes, over NATS with a direct connection and over bare TCP; less than all is no time."""
    monkeypatch.setattr(streams, "BLOCKS", {1: 1})
    (line,) = measure([partial(large_partials, ground)], rounds=1, time_limit_s=60, tell=QUIET)
    assert (line.case.name, line.reference) == ("partial-1", "the same bytes over asyncio TCP")


def test_distributed_cubes_are_measured_alone_when_they_are_named() -> None:
    chosen = program._parse_options(["--only", "distribution"]).only
    assert chosen == [
        "distributed",
        "query-cubes",
        "placed-dashboard",
        "placed-nodes",
        "whole-copies",
        "copied-nodes",
        "partials",
        "late-node",
        "helper-tests",
    ]


@pytest.mark.acceptance
def test_two_data_nodes_answer_as_one_before_anything_is_timed(ground: Ground, monkeypatch: pytest.MonkeyPatch) -> None:
    """Every question, over NATS to two processes; a line for each, and one for what the asking itself costs."""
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


@pytest.mark.acceptance
def test_the_tests_that_are_timed_pass(ground: Ground, monkeypatch: pytest.MonkeyPatch) -> None:
    """One that fails is no time."""
    monkeypatch.setattr(trials, "TESTS", 2)
    (figure,) = trials.helper_tests(ground, 1, QUIET)
    assert figure.title == "2 tests with `DistributionTestHelper` in one pytest run"
    monkeypatch.setattr(trials, "TEST", trials.TEST.replace("== distribution", "!= distribution"))
    with pytest.raises(RuntimeError, match="the tests failed"):
        trials.helper_tests(ground, 1, QUIET)
