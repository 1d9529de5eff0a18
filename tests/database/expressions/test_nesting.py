"""The cost of a query's expression grows with its length, or the query is refused at once."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from app_framework.olap import QueryError
from app_framework.testing import CubeTester


@pytest.fixture(scope="module")
def cube() -> Iterator[CubeTester]:
    rows, columns = {"t": [{"a": [1.0, 2.0], "n": 1}]}, {"t": {"a": "double[]"}}
    with CubeTester.of(rows, columns=columns, measures={"a": {"sum": "a"}, "n": {"sum": "n"}}, derive=False) as made:
        yield made


def nest(form: str, depth: int, start: str) -> dict[str, object]:
    before, after = form.split("$")
    return {"x": {"formula": before * depth + start + after * depth}}


def test_an_array_can_be_scaled_many_times(cube: CubeTester) -> None:
    assert [*cube.query(["x"], define=nest("4 * ($) / 2", 7, "a")).rows[0][0]] == [128, 256]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("form", "depth", "bound"),
    [
        ("array_position(a, $)", 6, "written out"),
        ("($ in (1, 2, n))::int", 7, "written out"),
        ("($ > 0 and n > 0 or n < 0)::int", 17, "32 levels"),
        ("coalesce($, n, n, n, n)", 90, "15,000 parts"),
    ],
)
def test_a_refusal_names_its_bound(cube: CubeTester, form: str, depth: int, bound: str) -> None:
    with pytest.raises(QueryError, match=bound):
        cube.query(["x"], define=nest(form, depth, "n"))


@pytest.mark.acceptance
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux enforces the memory limit")
@pytest.mark.parametrize("group", ["arrays", "numbers", "functions"])
def test_every_operator_and_function_is_bounded_at_any_depth(group: str) -> None:
    command = [sys.executable, "-m", "tests.database.expressions.nesting", group]
    done = subprocess.run(
        command, cwd=Path(__file__).parents[3], capture_output=True, text=True, check=False, timeout=1200
    )
    assert (done.returncode, done.stdout) == (0, ""), done.stderr[-1000:]
