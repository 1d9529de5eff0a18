"""Verification and proofs flatten trees themselves, so they find bugs in levels, filters and signs."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from io import BytesIO
from pathlib import Path
from random import Random
from typing import Any
from zipfile import ZipFile

import duckdb
import pytest

from app_framework.olap import CubeQuery
from app_framework.olap.model.dimension import Subtrees
from app_framework.olap.model.tree import FlatTree
from app_framework.olap.planner import signs
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import CubeTester, DistributionTestHelper, verify
from app_framework.testing.cubes.verification import WrongAnswerError, waiting
from app_framework.verify import prove
from app_framework.verify.proof import DifferentNumberError
from tests.olap.books import LEVELS, MODEL, SHAPES, Chart, fill

pytestmark = pytest.mark.slow

EXPENSES = CubeQuery(["result"], where={"Account": "Expenses"})


@pytest.fixture(scope="module")
def books() -> Iterator[CubeTester]:
    with CubeTester.from_yaml(MODEL) as tester:
        yield fill(tester)


@pytest.mark.parametrize(
    ("shape", "seed", "questions"),
    [
        ("wide", 1, 8),
        *(pytest.param(shape, seed, 100, marks=pytest.mark.soak) for shape in SHAPES for seed in range(2, 5)),
    ],
)
def test_generated_trees_are_verified(shape: str, seed: int, questions: int) -> None:
    chart = Chart.draw(shape, Random(seed), size=25)
    with CubeTester.from_yaml(chart.model) as tester:
        report = verify(chart.fill(tester), seed=seed, questions_max=questions, seconds=600)
    assert report.answers
    assert "result" not in report.not_checked


@pytest.mark.parametrize(
    ("query", "cell", "value"),
    [
        (EXPENSES, {}, 485),
        (CubeQuery(["result"], LEVELS[:3], {"Number": {"not": 62}}, totals="all"), {"account_1": "Profit"}, 800),
        (CubeQuery(["result"], ["account_3"]), {"account_3": "Other (69)"}, 10),
    ],
)
def test_a_proof_runs_without_the_framework(
    books: CubeTester, query: CubeQuery, cell: Any, value: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    proof = prove(books.cube, query, cell)
    ZipFile(BytesIO(proof.to_zip())).extractall(tmp_path)
    monkeypatch.chdir(tmp_path)
    with duckdb.connect() as connection:
        assert connection.execute(proof.sql).fetchall() == [(value,)] == [(proof.value,)]


def test_a_proof_for_a_manager_has_only_her_nodes(books: CubeTester, tmp_path: Path) -> None:
    proof = prove(books.cube.readable(ReadablePart(({"Number": 61},))), CubeQuery(["result"]), {})
    (tmp_path / "tree.parquet").write_bytes(proof.calendars["tree.parquet"])
    with duckdb.connect() as connection:
        nodes = connection.execute(f"SELECT path[-1] FROM '{tmp_path}/tree.parquet' ORDER BY 1").fetchall()
    assert (proof.value, nodes) == (-370, [("Purchases",), ("Rebates",)])


def test_a_query_cube_is_proved() -> None:
    with DistributionTestHelper() as helper:
        for name in "ab":
            fill(helper.data_node(name, yaml=MODEL, cube="books"), name)
        world = helper.query_node("world", {"app": ["company"]})
        assert prove(waiting(world), EXPENSES, {}).value == 485
        assert "result" not in verify(world, questions_max=3, seconds=600).not_checked


@pytest.mark.parametrize("mistake", ["levels", "signs", "node"])
def test_planted_bugs_are_found(mistake: str, monkeypatch: pytest.MonkeyPatch) -> None:
    right = FlatTree.write_rows
    old, new = {"levels": ("w.depth < 2", "w.depth < 3"), "signs": ("xor(", "greatest(")}.get(mistake, ("", ""))
    monkeypatch.setattr(FlatTree, "write_rows", lambda tree, source: right(tree, source).replace(old, new))
    if mistake == "node":
        monkeypatch.setattr(signs, "_list_depths", lambda *_: ())
    query = CubeQuery(["result"], ["account_2"]) if mistake == "levels" else EXPENSES
    with CubeTester.from_yaml(MODEL) as tester, pytest.raises(DifferentNumberError):
        prove(fill(tester).cube, query, {"account_2": "Expenses"} if query.levels else {})


@pytest.mark.acceptance
def test_a_filter_that_misses_the_deepest_nodes_is_found(books: CubeTester, monkeypatch: pytest.MonkeyPatch) -> None:
    right = Subtrees.of
    monkeypatch.setattr(Subtrees, "of", lambda levels, *more: replace(right(levels[:2], *more), levels=levels))
    with pytest.raises(WrongAnswerError):
        verify(books, questions_max=200, seconds=600)
