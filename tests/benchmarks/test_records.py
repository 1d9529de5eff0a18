"""A run fails on wrong results and on regressions, and on nothing else. The times here are made up."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from itertools import cycle
from pathlib import Path

import pytest

from benchmarks import __main__ as program
from benchmarks.comparison import NOT_INSTALLED, Case, Target
from benchmarks.processes import ROOT
from benchmarks.records import label_rows
from benchmarks.report import Results
from benchmarks.sections import SECTIONS, Comparison, Experiment, Section
from benchmarks.topics import Pick, Topic
from benchmarks.trials import Bound, Figure

pytestmark = pytest.mark.slow


class Bench:
    """Runs the comparison `routes` and the experiment `writes`."""

    def __init__(self, file: Path) -> None:
        self.file = file
        self.page = file.with_name("results.md")
        self.machine = "2 cores (Some), 8 GiB"
        self.lost, self.share = 0, 1.0
        self._attempts: list[object] = []

    def run(self, *attempts: object, options: str = "") -> int:
        """Return the exit code of a run that needs exactly these measurements: ratios, rounds, errors or None."""
        self._attempts = list(attempts)
        code = program.main(["--rounds", "3", *options.split()])
        assert not self._attempts
        return code

    def read(self, *columns: str, name: str = "routes") -> list[str]:
        return [Results.read(self.file).rows[name][-1][each] for each in columns]

    @contextlib.contextmanager
    def open(self, _: object) -> Iterator[Sequence[Case]]:
        if not self._attempts:
            pytest.fail("it is measured once too often")
        attempt = self._attempts.pop(0)
        if isinstance(attempt, Exception):
            raise attempt
        if attempt is None:
            yield [Case("routes", "A route", lambda: 1, absent={"bare": NOT_INSTALLED})]
        else:
            ours = cycle(attempt if isinstance(attempt, list) else [attempt])
            yield [Case("routes", "A route", ours.__next__, {"bare": lambda: 1}, Target(1.5))]

    def write(self, *_: object) -> list[Figure]:
        return [Figure("Writes lost", [0, 0, self.lost], "", Bound(0, most=0)), Figure("… time", [self.share], "x")]


@pytest.fixture
def bench(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Bench:
    """It has recorded the ratio 2."""
    bench = Bench(tmp_path / "benchmarks" / "records.json")
    bench.file.parent.mkdir()
    section = Section("all", {"routes": Comparison(bench.open), "writes": Experiment(bench.write)})
    monkeypatch.setattr(program, "SECTIONS", [section])
    monkeypatch.setattr(program, "RECORDS", bench.file)
    picks = [Pick("A request", "routes", is_headline=True), Pick("A write", "writes", "*time")]
    monkeypatch.setattr("benchmarks.page.TOPICS", [Topic("All", "", picks)])
    monkeypatch.setattr(program, "machine_facts", lambda: [bench.machine])
    monkeypatch.setattr("gc.collect", lambda: 0)
    assert bench.run(2) == 0
    return bench


def test_a_missed_target_is_shown_and_does_not_fail(bench: Bench) -> None:
    assert bench.run(2.1) == 0
    assert bench.read("ratio", "record", "status") == ["2.10 (2.10)", "2.00", "missed"]


def test_a_regression_fails_every_run_until_it_is_accepted(bench: Bench, capsys: pytest.CaptureFixture[str]) -> None:
    assert bench.run(3, 3, 3) == bench.run(3, 3, 3) == bench.run(3, 3, 3, options="--only routes") == 1
    assert bench.read("ratio", "record", "status") == ["3.00 (3.00)", "2.00", "regressed"]
    assert "Regressed: routes" in bench.page.read_text()
    assert "routes regressed: A route, against bare: 3.00, and the record is 2.00" in capsys.readouterr().out
    assert bench.run(3, options="--only routes --accept") == bench.run(3) == 0
    assert "Regressed" not in bench.page.read_text()


def test_the_ratio_of_an_experiment_can_regress_too(bench: Bench) -> None:
    bench.share = 2
    assert bench.run(2) == 1
    assert bench.read("record", "status", name="writes") == ["1.00", "regressed"]


def test_noise_does_not_fail(bench: Bench) -> None:
    assert bench.run([9, 2, 9]) == bench.run(9, 2) == bench.run(9, 9, 2) == 0
    assert bench.read("ratio", "record") == ["2.00 (2.00)", "2.00"]


def test_small_regressions_add_up(bench: Bench) -> None:
    assert [bench.run(2.3), bench.run(2.6), bench.run(2.9, 2.9, 2.9)] == [0, 0, 1]


def test_only_a_clear_improvement_lowers_the_record(bench: Bench) -> None:
    for attempt, record in ((1.8, "2.00"), ([2, 1, 2], "2.00"), (1, "1.00")):
        assert (bench.run(attempt), bench.read("record")) == (0, [record])


@pytest.mark.parametrize("options", ["", "--accept", "--quick"])
def test_a_wrong_result_or_a_lost_write_gets_no_second_chance(bench: Bench, options: str) -> None:
    assert bench.run(RuntimeError("41 and not 42"), options=options) == 1
    assert bench.read("record") == ["2.00"]
    bench.lost = 1
    assert bench.run(2, options=options) == 1


def test_a_record_outlasts_a_run_without_its_reference(bench: Bench) -> None:
    assert [bench.run(None), bench.run(3, 3, 3)] == [0, 1]


def test_another_machine_has_more_tolerance_and_sets_no_records_unasked(bench: Bench) -> None:
    bench.machine = "16 cores (Other), 64 GiB"
    with pytest.raises(SystemExit, match="another machine"):
        bench.run(options="--only routes --accept")
    assert [bench.run(1), bench.run(4), bench.run(6, 6, 6)] == [0, 0, 1]
    assert bench.read("record") == ["2.00"]
    assert [bench.run(4, options="--accept"), bench.run(6, 6, 6)] == [0, 1]


def test_the_page_names_the_rows_from_another_machine_until_they_are_measured_again(bench: Bench) -> None:
    own, bench.machine = bench.machine, "16 cores (Other @ 2.00GHz), 64 GiB"
    assert [bench.run(1, options="--only routes --update"), bench.run(options="--only writes --update")] == [0, 0]
    assert "- Measured later, on 16 cores (Other @ 2.00GHz): routes, writes\n" in bench.page.read_text()
    assert bench.read("record") == ["2.00"]
    bench.machine = own
    assert bench.run(2, options="--only routes --update") == 0
    assert "- Measured later, on 16 cores (Other @ 2.00GHz): writes\n" in bench.page.read_text()
    assert bench.run(2) == 0
    assert "Measured later" not in bench.page.read_text()


def test_some_benchmarks_update_only_their_rows_and_only_on_request(bench: Bench) -> None:
    before = bench.file.read_text()
    bench.share = 1.1
    assert bench.run(options="--only writes") == 0
    assert bench.file.read_text() == before
    assert bench.run(options="--only writes --update") == 0
    assert bench.file.read_text() == before.replace("1.00 x", "1.10 x")
    assert "| A write |  | 1.10 |" in bench.page.read_text()


def test_an_update_also_writes_the_figures_of_the_readme(bench: Bench, tmp_path: Path) -> None:
    readme = tmp_path / "README.md"
    readme.write_text("Before\n\n| benchmark | result | compared with |\n| --- | --- | --- |\n| old | 1 | |\n\nAfter\n")
    assert bench.run(2.1, options="--only routes --update") == 0
    row = "| A request | 2.10 times as long (2.10 ms) | bare |"
    assert readme.read_text().splitlines()[3:] == ["| --- | --- | --- |", row, "", "After"]


@pytest.mark.parametrize("options", ["--quick", "--rows 1000", "--baseline ."])
def test_other_sizes_are_neither_compared_nor_recorded(
    bench: Bench, options: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(ROOT)
    before = bench.file.read_text()
    assert bench.run(9, options=options) == 0
    with pytest.raises(SystemExit):
        bench.run(options=f"{options} --update")
    assert bench.file.read_text() == before


def test_each_record_of_the_project_belongs_to_one_row_of_a_benchmark() -> None:
    results = Results.read(program.RECORDS)
    assert results.recorded_on
    assert {"ssb"} <= results.rows.keys() <= {name for section in SECTIONS for name in section.benchmarks}
    for rows in results.rows.values():
        labels = [label for label, row in zip(label_rows(rows), rows, strict=True) if "record" in row]
        assert len(set(labels)) == len(labels)
