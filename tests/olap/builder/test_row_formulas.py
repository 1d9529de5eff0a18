"""Formulas of queries aggregate rows, and never read a hidden column."""

from __future__ import annotations

import random
from collections.abc import Iterator

import pytest

from app_framework.database import Database, Source, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, QueryError
from app_framework.olap.interfaces import Queryable
from app_framework.security.cube_rules import ReadablePart
from app_framework.verify.proof import prove

pytestmark = pytest.mark.slow

LINES = "shop,item,price,units,cost,sum(x),note\nA,nail,2,100,1,1,a\nA,drill,100,1,60,2,b\nB,nail,3,10,1,4,c\n"
MEASURES = {
    "units": {"sum": "units"},
    "mean": {"avg": "price"},
    "cost": {"sum": "cost", "visible": False},
    "margin": {"formula": "mean - cost"},
}
DIMENSIONS = {"Shop": ["shop"], "Item": {"levels": ["item"], "visible": False}}


@pytest.fixture(scope="module")
def cube(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cube]:
    folder = tmp_path_factory.mktemp("lines")
    (folder / "lines.csv").write_text(LINES)
    (folder / "items.csv").write_text("id,weight\nnail,1\ndrill,900\n")
    lines, items = (Source.of(csv=str(folder / f"{name}.csv")) for name in ("lines", "items"))
    tables = [Table("lines", lines), Table("items", items, key=("id",))]
    with Database.open(tables=tables, references=["lines.item -> items.id"]) as database:
        yield Cube.of(CubeDefinition.of("lines", base="lines", dimensions=DIMENSIONS, measures=MEASURES), database)


def compute(cube: Queryable, formula: str) -> object:
    return cube.query_sync(CubeQuery(["own"], define={"own": {"formula": formula}})).rows[0][0]


def test_rows_of_other_tables_and_measures_are_combined(cube: Cube) -> None:
    assert compute(cube, "sum(items.weight * units) - units") == 1010 - 111
    assert compute(cube, "AVERAGE(price)") == 35


def test_a_formula_over_rows_is_proved(cube: Cube) -> None:
    assert prove(cube, CubeQuery(["own"], define={"own": {"formula": "sum(price * units) - units"}}), {}).value == 219


def test_generated_formulas_agree_with_sql(cube: Cube) -> None:
    choose = random.Random(1).choice
    values = [
        "price * units",
        '"sum(x)"',
        "(price + 1) * abs(units)",
        "case when shop <> 'it''s sum(' then price end",
        "units /* ) */",
    ]
    calls = ["sum({})", "SUM ( {} )", "avg({})", "min({})", "max({})", "median({})", "count(distinct {})", "count(*)"]
    for _ in range(30):
        shape = choose(["{}", "({})", "{}/{}", "round({} - 2*{}, 1)", "{} /* sum( */ + {}"])
        formula = shape.format(*(choose(calls).format(choose(values)) for _ in range(2)))
        found = cube.query_sync(CubeQuery(["own"], ["shop"], define={"own": {"formula": formula}})).rows
        expected = cube.database.query(f"SELECT shop, {formula} FROM lines GROUP BY shop ORDER BY shop")
        assert [row[1] for row in found] == pytest.approx([row[1] for row in expected]), formula


@pytest.mark.parametrize(
    "formula",
    [
        "sum(cost)",
        'units + max("cost" * 1)',
        "sum(lines.cost)",
        "count(case when item = 'nail' then 1 end)",
        "count(distinct item)",
        "max(items.id)",
    ],
)
def test_hidden_columns_are_refused(cube: Cube, formula: str) -> None:
    with pytest.raises(QueryError, match="belongs to a hidden field"):
        compute(cube, formula)
    with pytest.raises(QueryError, match="reaches no column"):
        compute(cube.readable(ReadablePart(hide=frozenset({"cost", "item"}))), formula)


def test_a_rule_limits_rows_and_columns(cube: Cube) -> None:
    part = cube.readable(ReadablePart(({"shop": "B"},), frozenset({"item"})))
    assert compute(part, "sum(price * units)") == 30
    for formula in ("max(note)", "sum(cost)"):
        with pytest.raises(QueryError):
            compute(part, formula)


@pytest.mark.parametrize(
    "formula",
    [
        *("max(lines)", "sum(COST)", "max(columns('cost'))", "sum(#5)", "sum(*)", "sum((select max(cost) from lines))"),
        *("sum(units) filter (cost > 1)", "sum(units order by cost)", "sum(units) over ()", "sum(units) + price"),
        *("sum(sum(units))", "sum(units", "sum()", "sum(shop)", "+".join(["count(*)"] * 51)),
    ],
)
def test_other_sql_is_refused(cube: Cube, formula: str) -> None:
    with pytest.raises(QueryError):
        compute(cube, formula)
