"""Comparing periods with the scripts of the pages, without a browser."""

from __future__ import annotations

from typing import Any

from tests.studio.scripts import Evaluate

MODULES = ["overview/batch", "overview/cubes", "overview/figures"]
MODULES += ["pivot/model/layout", "pivot/period/period", "pivot/query/answer"]
TABLE = """{
  const model = await (globalThis[`cube ${cube}`] ??= readCube(cube));
  const { grid, answers } = await answerOf(model, { ...EMPTY, values: ["amount"], ...layout });
  const rows = grid.shownRows(grid.layout).map(({ row }) => row);
  const cellsOf = (row) => grid.layout.values.map((_, measure) => grid.value(row, { member: grid.columns, measure }));
  return {
    rows: Object.fromEntries(rows.map((row) => [row.path.join("/"), cellsOf(row)])),
    marked: rows.filter((row) => grid.marks.isMarked("rows", row)).map(({ path }) => path.join("/")),
    notes: [...describePeriods(answers[0]), ...grid.marks.notes],
  };
}"""


def compare(js: Evaluate, cube: str, rows: str, days: object, kind: str | None = "previous", **more: object) -> Any:
    return js(TABLE, cube=cube, layout={"rows": rows.split(), "period": {"range": days, "compare": kind}, **more})
