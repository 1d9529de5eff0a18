"""The benchmarks measure what they say, judge by their rule and leave nothing behind; no time is judged here."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from urllib.error import URLError
from urllib.request import urlopen

import pytest

from benchmarks.__main__ import main
from benchmarks.cluster_nodes import ClusterNode
from benchmarks.comparison import OURS, Case, Line, Samples, Target, measure
from benchmarks.processes import python, served
from benchmarks.report import Results, format_rows
from benchmarks.sections import ON_REQUEST, SECTIONS, Comparison
from tests.benchmarks.published_texts import FILES, squeeze

QUIET: Callable[[str], None] = lambda _: None  # noqa: E731


def line(ours: Sequence[float], theirs: Sequence[float], target: Target) -> Line:
    case = Case("case", "A case", lambda: 0.0, {"the reference": lambda: 0.0}, target)
    return Line(case, Samples(ours), "the reference", Samples(theirs), target)


def test_every_round_takes_every_side_once() -> None:
    """No side is measured more often, and a round is finished before the next begins."""
    taken: list[str] = []

    def side(name: str, ms: float) -> Callable[[], float]:
        return lambda: taken.append(name) or ms  # type: ignore[func-returns-value]

    @contextmanager
    def cases() -> Iterator[Sequence[Case]]:
        yield [Case("a", "A", side(OURS, 3.0), {"x": side("x", 2.0), "y": side("y", 1.0)}, Target(2.0))]

    to_x, to_y = measure([cases], rounds=5, time_limit_s=60, tell=QUIET)
    assert [sorted(taken[start : start + 3]) for start in range(0, 15, 3)] == [[OURS, "x", "y"]] * 5
    assert (to_x.ratio, to_x.verdict) == (1.5, "met")
    assert (to_y.ratio, to_y.verdict) == (3.0, "")


def test_rounds_end_when_the_time_is_over() -> None:
    @contextmanager
    def cases() -> Iterator[Sequence[Case]]:
        yield [Case("a", "A", lambda: 1.0)]

    (only,) = measure([cases], rounds=100, time_limit_s=0, tell=QUIET)
    assert only.ours.ms == [1.0]
    (only,) = measure([cases], rounds=100, rounds_min=3, time_limit_s=0, tell=QUIET)
    assert len(only.ours.ms) == 3


@pytest.mark.parametrize(
    ("ours", "verdict"),
    [([2.0, 2.1, 2.2], "met"), ([2.0, 4.0, 4.1], "unclear"), ([3.9, 4.0, 4.1], "missed")],
)
def test_a_target_is_missed_only_when_median_and_best_breach_it(ours: Sequence[float], verdict: str) -> None:
    assert line(ours, [2.0, 2.0, 2.0], Target(1.5)).verdict == verdict


@pytest.mark.parametrize(("ours", "verdict"), [([4.9, 5.0, 9.0], "met"), ([5.1, 5.2, 5.3], "missed")])
def test_a_target_can_allow_a_fixed_cost_without_changing_the_ratio(ours: Sequence[float], verdict: str) -> None:
    found = line(ours, [2.0, 2.0, 2.0], Target(1.5, plus_ms=2))
    assert (found.verdict, found.ratio, str(found.target)) == (verdict, ours[1] / 2, "≤ 1.50 + 2 ms")


def test_a_ratio_compares_within_rounds() -> None:
    """A round in which the machine was busy is slow on both sides and says as much as any other."""
    assert line([1.5, 15.0, 150.0], [1.0, 10.0, 100.0], Target(1.6)).ratio == 1.5


def test_the_report_of_a_run_has_the_machine_and_every_row() -> None:
    lines = [line([12.0, 14.0, 13.0], [10.0, 10.0, 10.0], Target(1.1))]
    text = Results("", ["2 cores"], rows={"routes": format_rows(lines)}).render()
    assert "| A case | 13.0 (12.0) | the reference | 10.0 (10.0) | 1.30 (1.20) | 3 | ≤ 1.10 | missed |" in squeeze(text)
    assert "- 2 cores" in text


def test_every_benchmark_and_section_has_a_name_of_its_own() -> None:
    names = [name for section in (*SECTIONS, ON_REQUEST) for name in (section.name, *section.benchmarks)]
    assert len(set(names)) == len(names)


def test_nodes_that_have_not_started_have_different_ports(tmp_path: Path) -> None:
    """The system may give a closed port out again, and among so many it nearly always does."""
    assert len({ClusterNode(tmp_path, f"node{number}").port for number in range(250)}) == 250


def test_a_server_ends_with_its_block() -> None:
    with served(FILES, "/") as server:
        url = f"http://127.0.0.1:{server.port}"
        with urlopen(url) as answer:
            assert answer.status == 200
    with pytest.raises(URLError):
        urlopen(url)


def test_a_server_that_cannot_start_says_why() -> None:
    with (
        pytest.raises(RuntimeError, match="out of flour"),
        served(python("-c", "raise SystemExit('out of flour')"), "/"),
    ):
        pass


@pytest.mark.acceptance
def test_a_run_of_all_rounds_writes_every_case(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    """One round of every comparison, on real processes; whether targets are met is not asked."""
    names = [
        name
        for section in SECTIONS
        for name, benchmark in section.benchmarks.items()
        if isinstance(benchmark, Comparison) and section.name not in ("engine", "distribution")  # they have own tests
    ]
    main(["--only", ",".join(names), "--rows", "60000", "--rounds", "1", "--output", str(tmp_path / "results.md")])
    written = (tmp_path / "results.md").read_text(encoding="utf-8")
    assert len([row for row in written.splitlines() if row.startswith("| ")]) > len(names)
    assert "because it failed" not in written
    assert "round 1 of 1" in capfd.readouterr().err
