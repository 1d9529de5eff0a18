"""Every cell of random tables in Chromium against a query for this cell alone."""

from __future__ import annotations

import random
from calendar import month_name
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page

from app_framework.boot import ApplicationContext
from app_framework.olap import CubeQuery, Manager
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium
from tests.studio.pivot_page import Pivot
from tests.studio.shop import AUTO, MODEL, ROWS

pytestmark = [pytest.mark.browser, needs_chromium]
LEVELS = ("city", "month", "version", "item")
MEASURES = ("lines", "items", "amount", "revenue")

READ = """table => {
  const heads = [];
  [...table.tHead.rows].forEach((line, row) => {
    heads[row] ??= [];
    let column = 0;
    for (const cell of line.cells) {
      while (heads[row][column] !== undefined) column += 1;
      for (let down = 0; down < cell.rowSpan; down += 1) {
        heads[row + down] ??= [];
        for (let right = 0; right < cell.colSpan; right += 1) heads[row + down][column + right] = cell.textContent;
      }
    }
  });
  const lines = [...table.querySelectorAll("tr[data-line]")].map(({ cells: [head, ...cells] }) => {
    const depth = Number(/depth-(\\d)/.exec(head.className)[1]);
    return [depth, head.textContent.replace(/^[\\u25b8\\u25be]/, ""), cells.map((cell) => cell.textContent)];
  });
  return [heads.map((line) => line.slice(1)), lines];
}"""
"""The headings above each column, and each row as its depth, name and numbers."""


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    folder: Path = tmp_path_factory.mktemp("shop")
    (folder / "sales.csv").write_text(ROWS)
    (folder / "application.yml").write_text(MODEL)
    with ContextRunner(AUTO).directory(folder).properties({"server.port": 0}).run() as context:
        yield context


@pytest.mark.parametrize("seed", range(10))
def test_a_cell_has_the_number_of_its_own_query(node: ApplicationContext, page: Page, seed: int) -> None:
    """Totals too; an empty cell is one without rows."""
    choice = random.Random(seed)
    levels = choice.sample(LEVELS, choice.randint(1, 4))
    cut = choice.randint(0, len(levels))
    rows, columns = levels[:cut], levels[cut:]
    measures = choice.sample(MEASURES, choice.randint(1, 2))
    layout = {"rows": rows, "columns": columns, "values": measures}
    pivot = Pivot(page, node.addresses["http"]).open(**{name: each for name, each in layout.items() if each})
    heads, lines = pivot.table.evaluate(READ)

    path: list[str] = []
    seen = 0
    for depth, name, cells in lines:
        path = [*path[: depth - 1], name] if depth else []
        for at, text in enumerate(cells):
            above = [line[at] for line in heads[: len(columns)]]
            members = above[: above.index("Total")] if "Total" in above else above
            measure = heads[-1][at] if len(heads) > len(columns) else measures[0]
            where = dict([*zip(rows, path, strict=False), *zip(columns, members, strict=False)])
            assert text == expected(node, measure, where), (where, measure)
            seen += 1
    assert seen == len(lines) * len(heads[0])
    assert seen > 1


def expected(node: ApplicationContext, measure: str, where: dict[str, str]) -> str:
    """Return the number that a query for one cell returns, written by hand."""
    known = {"N/A": None, **{name: number for number, name in enumerate(month_name)}}
    members = {name: known.get(text, text) for name, text in where.items()}
    query = CubeQuery(measures=[*dict.fromkeys([measure, "lines"])], where=members)
    (values,) = node[Manager].query_sync("sales", query).rows
    if not values[-1]:
        return ""
    value = values[0]
    return f"{value:,.2f}" if measure == "revenue" else f"{value:,}"
