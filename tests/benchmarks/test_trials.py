"""Trials on a cluster judge as they say, watch what they say, and leave no process behind; no time is judged here."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

import pytest

from benchmarks import __main__ as program
from benchmarks.cluster import NONE_LOST
from benchmarks.cluster_nodes import ClusterNode, Sight, Trio, Watcher, Writers, is_working
from benchmarks.processes import ROOT
from benchmarks.report import FIGURE_HEADS, format_rows, render_table
from benchmarks.sections import Experiment, Section
from benchmarks.trials import Bound, Figure, Tell
from tests.benchmarks.published_texts import squeeze

pytestmark = pytest.mark.slow

DEADLINE_S = 180.0


def watcher(*seen_s: float) -> Watcher:
    sights = [Sight(each - 0.001, each, "FOLLOWER", "node1", 1) for each in seen_s]
    return Watcher(ClusterNode.__new__(ClusterNode), sights)


@pytest.mark.parametrize(
    ("values", "bound", "verdict"),
    [
        ([1.0, 2.0, 3.0], Bound(3), "met"),
        ([1.0, 2.0, 9.0], Bound(3), "unclear"),
        ([1.0, 4.0, 9.0], Bound(3), "missed"),
        ([1.0, 2.0, 9.0], Bound(3, most=8), "missed"),
        ([1.0, 4.0, 7.0], Bound(3, most=8), "missed"),
        ([0, 0, 0], NONE_LOST, "met"),
        ([0, 0, 1], NONE_LOST, "missed"),
    ],
)
def test_a_figure_is_judged_by_every_trial(values: Sequence[float], bound: Bound, verdict: str) -> None:
    assert Figure("A figure", values, "s", bound).verdict == verdict


def test_a_figure_without_a_bound_is_only_known() -> None:
    assert Figure("A figure", [1.0]).verdict == ""


def test_the_table_shows_the_worst_trial_beside_the_median() -> None:
    figures = [Figure("A stop", [0.1, 0.2, 0.9], "s", Bound(0.5)), Figure("… known", [3], "%")]
    text = render_table(FIGURE_HEADS, format_rows(figures))
    assert "| A stop | 0.200 s | 0.900 s | 3 | ≤ 0.5 s | unclear |" in squeeze(text)
    assert "| … known | 3.00 % | 3.00 % | 1 | | |" in squeeze(text)


def test_a_pause_is_the_time_between_two_responses() -> None:
    """A poll that failed leaves no response, so what it cost is in the pause."""
    assert watcher(1.0, 1.1, 3.6, 3.7).longest_pause_s == pytest.approx(2.5)


def test_writers_know_their_longest_pause_whatever_order_they_were_answered_in() -> None:
    writers = Writers([])
    writers.acknowledged = {2: 5.0, 1: 1.0, 3: 5.5}
    assert (writers.longest_pause_s, writers.written_after(5.4), writers.written_after(5.5)) == (4.0, True, False)


def test_a_cluster_with_an_unanswering_node_or_two_leaders_does_not_work() -> None:
    nodes = [{"_id": name, "status": "ACTIVE"} for name in "ab"]
    leads = {"nodeId": "a", "leaderId": "a", "state": "LEADER", "nodes": nodes}
    follows = {"nodeId": "b", "leaderId": "a", "state": "FOLLOWER", "nodes": nodes}
    assert is_working([leads, follows])
    assert not is_working([leads, {}])
    assert not is_working([leads, {**follows, "state": "LEADER"}])
    assert not is_working([leads, {**follows, "leaderId": None}])


def test_a_section_and_a_group_can_be_asked_for_alone() -> None:
    assert program._parse_options(["--only", "handover", "--quick"]).only == ["handover"]
    chosen = program._parse_options(["--only", "idle,cluster"])
    assert chosen.only == ["node-death", "machine-death", "messenger", "formation", "handover", "idle"]
    assert (chosen.trials, program._parse_options(["--quick"]).trials) == (None, 1)


def test_a_section_that_fails_costs_neither_the_others_nor_the_truth(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Its name is on the page, its reason on standard error, and the run has failed."""

    def broken(ground: object, trials: int, tell: Tell) -> Sequence[Figure]:
        raise RuntimeError("no leader in sight")

    forming = Experiment(lambda ground, trials, tell: [Figure("It forms", [1.0] * trials)])
    section = Section("cluster", {"idle": Experiment(broken), "formation": forming})
    monkeypatch.setattr(program, "SECTIONS", [section])
    output = tmp_path / "results.md"
    assert program.main(["--only", "idle,formation", "--trials", "2", "--output", str(output)]) == 1
    assert "It forms" in output.read_text()
    assert "Not measured, because it failed: idle" in output.read_text()
    assert "no leader in sight" in capsys.readouterr().err


def test_a_run_that_is_late_repeats_less(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Unless the number of trials is given."""
    asked: list[int] = []

    def count(ground: object, trials: int, tell: Tell) -> Sequence[Figure]:
        asked.append(trials)
        return []

    monkeypatch.setattr(program, "SECTIONS", [Section("some", {"count": Experiment(count, 5)})])
    (tmp_path / "benchmarks").mkdir()
    monkeypatch.setattr(program, "RECORDS", tmp_path / "benchmarks" / "records.json")
    program.main([])
    monkeypatch.setattr(program, "LATE_AFTER_S", -1)
    program.main([])
    program.main(["--trials", "4"])
    assert asked == [5, 1, 4]


@pytest.mark.parametrize("wrong", [["--only", "handovr"], ["--trials", "0"], ["--rounds", "-1"]])
def test_what_cannot_be_run_is_refused(wrong: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        program._parse_options(wrong)
    assert wrong[1] in capsys.readouterr().err


@pytest.mark.acceptance
def test_three_nodes_end_with_their_block_and_so_do_their_servers() -> None:
    with Trio() as trio:
        trio.until_working()
        pids = [pid for node in trio.nodes.values() for pid in (node.pid, *node.servers())]
        assert len(pids) >= 6
    assert not any(map(is_running, pids))


@pytest.mark.acceptance
@pytest.mark.parametrize("ended_by", [signal.SIGINT, signal.SIGTERM])
def test_a_run_that_is_ended_leaves_no_node_behind(ended_by: signal.Signals, tmp_path: Path) -> None:
    """Ctrl+C and a supervisor's signal unwind: nodes and folders are gone when the program is."""
    run = subprocess.Popen(
        [sys.executable, "-m", "benchmarks", "--only", "idle", "--trials", "1"],
        cwd=ROOT, env={**os.environ, "TMPDIR": str(tmp_path)}, stderr=subprocess.DEVNULL,
    )  # fmt: skip

    def servers() -> list[int]:
        files = tmp_path.glob("*/node*/data/cluster/nats/*/nats.pid")
        return [int(text) for text in (file.read_text() for file in files) if text.strip()]

    deadline_s = time.monotonic() + DEADLINE_S
    while not (pids := servers()) and time.monotonic() < deadline_s:
        time.sleep(0.02)
    run.send_signal(ended_by)
    run.wait(DEADLINE_S)
    assert pids
    assert not any(map(is_running, pids))
    assert not list(tmp_path.glob("benchmark-cluster-*"))


@pytest.mark.acceptance
def test_one_trial_of_everything_ends_with_a_page(tmp_path: Path) -> None:
    output = tmp_path / "results.md"
    program.main(
        ["--only", "formation,handover,node-death,machine-death,idle", "--trials", "1", "--output", str(output)]
    )
    text = output.read_text(encoding="utf-8")
    assert "Three nodes form a cluster" in text
    assert "acknowledged writes" in text


def is_running(pid: int) -> bool:
    """Whether a process is there and not only waited for by whoever adopted it."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except FileNotFoundError:
        return False
