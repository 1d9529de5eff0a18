"""Levels, measures and members may have the names that every object of JavaScript inherits, such as `constructor`."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.studio.scripts import Evaluate, run_scripts

pytestmark = pytest.mark.slow

MODULES = [f"pivot/model/{name}" for name in ("derived", "fields", "filter", "layout")]
MODULES += [f"pivot/{name}" for name in ("query/flat_query", "query/queries", "drill/cell", "tree/field")]
STEPS = """{
  const layout = fromHash(toHash({ ...EMPTY, ...parts })), cube = cubeFor(model, layout), [level] = layout.rows;
  const cells = [{ [level]: "Ferrari" }];
  return [
    queriesOf(layout, cube), wholeQuery(layout, cube), othersOf(layout, cube, 0), intersect({}, cells[0]),
    narrow(layout, cells, cube), filteredBy(level, layout, new Map([[level, { tree: "tree" }]])),
  ];
}"""


@pytest.fixture(scope="module")
def js() -> Iterator[Evaluate]:
    with run_scripts(*MODULES) as evaluate:
        yield evaluate


def run_steps(js: Evaluate, level: str, measure: str) -> str:
    levels = [{"name": level, "caption": "Team", "type": "string"}]
    model = {
        "dimensions": [{"caption": "Team", "hierarchies": [{"id": "Team", "levels": levels}]}],
        "measures": [{"name": measure, "caption": "Points", "type": "int64", "additive": True}],
        "aggregations": {"in_row_formulas": {}, "changed_by_repetition": []},
    }
    values = [measure, f"{measure}~total", f"{measure}~previous:{level}"]
    parts: dict[str, Any] = {"rows": [level], "values": values, "sort": {"by": measure, "descending": True}, "top": 3}
    return json.dumps(js(STEPS, model=model, parts=parts))


def test_renaming_a_field_changes_no_request(js: Evaluate) -> None:
    plain = run_steps(js, "LEVEL", "MEASURE")
    for name in js("Object.getOwnPropertyNames(Object.prototype)"):
        assert run_steps(js, name, "MEASURE") == plain.replace("LEVEL", name)
        assert run_steps(js, "LEVEL", name) == plain.replace("MEASURE", name)
