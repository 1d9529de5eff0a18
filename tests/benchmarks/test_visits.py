"""The visits ask what they say, every result is compared with SQL, and a baseline is really run. No time is judged."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from itertools import chain
from pathlib import Path

import pytest

from benchmarks import __main__ as program
from benchmarks.facts import Ground
from benchmarks.peers.polars_shop import PolarsShop
from benchmarks.processes import ROOT
from benchmarks.visits import first_commits, pressure, work
from benchmarks.visits.by_hand import check_answer, open_sql
from benchmarks.visits.queries import STEPS, TWELVE, Pivot, generate_unrelated, generate_visits
from benchmarks.visits.shop import LAYOUTS, Layout, Shop

ROWS = 4_000


@pytest.fixture(scope="module")
def ground(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ground]:
    with Ground(ROWS, tmp_path_factory.mktemp("cache")) as ground:
        yield ground


def test_visits_are_always_the_same_and_repeat_no_query() -> None:
    visits = generate_visits(5)
    pivots = [pivot for visit in visits for step in visit for pivot in step]
    assert [len(visit) for visit in visits] == [STEPS] * 5
    assert len(set(pivots)) == len(pivots)
    assert visits == generate_visits(5)


def test_each_seed_has_another_first_visit_and_a_measure_can_be_always_shown() -> None:
    visits = [generate_visits(1, seed=seed, always=("buyers",))[0] for seed in work.SEEDS]
    assert len({frozenset(chain(*visit)) for visit in visits}) >= 3
    assert all("buyers" in pivot.measures for visit in visits for pivot in chain(*visit))


@pytest.mark.parametrize(
    "rows",
    [[["a", 1.0]], [["a", 1.1], [None, 2.0]], [["b", 1.0], [None, 2.0]], [["a", 2.0], [None, 1.0]], []],
)
def test_a_result_differs_from_sql_in_anything_but_order_and_rounding(rows: list[list[object]]) -> None:
    pivot, expected = Pivot(("revenue",), ("channel",)), [("a", 1.0), (None, 2.0)]
    check_answer("Polars", pivot, [[None, 2.0 + 1e-14], ["a", 1.0]], expected)
    with pytest.raises(RuntimeError, match="Polars answers"):
        check_answer("Polars", pivot, rows, expected)


@pytest.mark.slow
@pytest.mark.parametrize("layout", LAYOUTS)
def test_polars_returns_the_same_results_as_sql(ground: Ground, layout: Layout) -> None:
    shop = Shop.generate(ground, layout)
    polars = PolarsShop(shop)
    with open_sql(shop) as sql:
        for pivot in chain(TWELVE, *generate_visits(1)[0], *generate_unrelated(10)):
            check_answer("Polars", pivot, polars.answer(pivot), sql.answer(pivot))


@pytest.mark.processes
def test_the_baseline_runs_the_framework_of_its_checkout(ground: Ground, tmp_path: Path) -> None:
    shutil.copytree(ROOT / "starters" / "server", tmp_path / "starters" / "server")
    (tmp_path / "app_framework").mkdir()
    (tmp_path / "app_framework" / "__init__.py").write_text("raise SystemExit('another framework')")
    with Ground(ROWS, ground.cache, tmp_path) as other, pytest.raises(RuntimeError, match="another framework"):
        pressure.measure_without_pauses("wide", other, 1, print)


@pytest.mark.acceptance
def test_a_small_run_gives_every_row(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for module, name in ((work, "VISITS"), (work, "UNRELATED"), (pressure, "USERS"), (pressure, "CUBES")):
        monkeypatch.setattr(module, name, 2)
    monkeypatch.setattr(work, "QUICK_PAUSE_S", 0)
    monkeypatch.setattr(first_commits, "FEED_S", (0, 0.1))
    names = "visit-star,distinct-visit,quick-visit,large-visit,first-commits,twelve-wide,unrelated-wide,"
    names += "no-pauses-star,commits-wide,many-users,many-cubes,many-rows"
    output = tmp_path / "results.md"
    options = ["--rows", str(ROWS), "--trials", "1", "--baseline", str(ROOT), "--output", str(output)]
    assert program.main(["--only", names, *options]) == 0
    rows = [re.split(r" *\| *", line.strip("| ")) for line in output.read_text(encoding="utf-8").splitlines()]
    assert [row[-1] for row in rows if row[-1] in names.split(",")] == names.split(",")
    assert [row[3] for row in rows if row[-1] == "visit-star"] == ["3"]
