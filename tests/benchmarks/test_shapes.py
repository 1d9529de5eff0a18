"""The cubes and the SQL of the query shapes give the same results; no time is judged."""

from __future__ import annotations

from dataclasses import replace

import pytest

from benchmarks.shapes.queries import list_clickbench_shapes, list_h2oai_shapes
from benchmarks.shapes.timing import open_sides

ROWS = 50_000


@pytest.mark.slow
def test_every_shape_has_the_result_of_its_sql_and_no_other() -> None:
    shapes = {**list_clickbench_shapes(ROWS, 1, 1), **list_h2oai_shapes()}
    assert len(shapes) == 52
    with open_sides(ROWS) as sides:
        for name, shape in shapes.items():
            sides.check(name, shape)
        with pytest.raises(RuntimeError, match="mixed: the cube answers"):
            sides.check("mixed", replace(shapes["ClickBench 4"], expected=shapes["ClickBench 5"].expected))
