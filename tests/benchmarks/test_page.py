"""The published figures are a selection of the recorded rows."""

from __future__ import annotations

import re

import pytest

from benchmarks.comparison import Case, Line, Samples, Target
from benchmarks.page import find_rows, insert_headlines, render_page
from benchmarks.processes import ROOT
from benchmarks.report import RECORDS, Results, format_rows
from benchmarks.sections import SECTIONS
from benchmarks.topics import TOPICS, Pick, Topic
from benchmarks.trials import Bound, Figure

PICKS = [pick for topic in TOPICS for pick in topic.picks]


def test_a_picked_row_appears_with_its_target_once_it_is_measured(monkeypatch: pytest.MonkeyPatch) -> None:
    case = Case("routes", "A route", lambda: 0.0)
    ours = Samples([1.0])
    lines = [Line(case, ours, "FastAPI", Samples([2.0])), Line(case, ours, "Other", Samples([4.0]), Target(0.2))]
    topics = [
        Topic("Routes", "", [Pick("A request", "routes", "*against Other")]),
        Topic("Failures", "", [Pick("A new leader", "node-death")]),
    ]
    monkeypatch.setattr("benchmarks.page.TOPICS", topics)
    results = Results(rows={"routes": format_rows(lines)})
    assert render_page(results).endswith("--- |\n| A request | 1.00 ms | 0.25 | Other | ≤ 0.20, missed |\n")
    results.rows["node-death"] = format_rows([Figure("A failover", [2.5], "s", Bound(10))])
    assert render_page(results).endswith("--- |\n| A new leader | 2.500 s |  |  | ≤ 10 s, met |\n")


def test_each_pick_matches_one_row_of_its_benchmark() -> None:
    results = Results.read(RECORDS)
    assert {pick.benchmark for pick in PICKS} <= {name for section in SECTIONS for name in section.benchmarks}
    measured = [pick for pick in PICKS if pick.benchmark in results.rows]
    assert [pick for pick in measured if len([*find_rows(results, pick)]) != 1] == []


def test_the_page_is_current_and_short_and_names_no_release() -> None:
    text = RECORDS.with_name("results.md").read_text(encoding="utf-8")
    assert text == render_page(Results.read(RECORDS)), "run python -m benchmarks.page"
    assert len(text.split()) <= 2_000
    assert not re.findall(r"^\|.*\b0\.\d+\.\d.*", text, re.MULTILINE)


def test_the_readme_has_the_headlines_of_the_records() -> None:
    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    assert insert_headlines(Results.read(RECORDS), readme) == readme != insert_headlines(Results(), readme)
    assert sum(pick.is_headline for pick in PICKS) <= 8
