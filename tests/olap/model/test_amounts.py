"""Amounts of text files and workbooks are exact: each result is the float of what declared decimals give."""

from __future__ import annotations

import asyncio
import json
import math
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from datetime import date, timedelta
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any

import pyarrow
import pytest
import xlsxwriter
import yaml

from app_framework.database import Database, Insert, InvalidRowsError, Source, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough
from app_framework.olap.execution.arrow import to_table
from app_framework.testing import CubeTester, DistributionTestHelper
from tests.examples import sample, sample_combinations

Row = dict[str, Any]

LEDGER = "customer,amount\nAlder,1.10\nAlder,2.20\nAlder,-3.30\nElm,65.00\nElm,-25.00\n"
ALDER = "SELECT sum(amount) FROM ledger WHERE customer = 'Alder'"
MONEY = ("price", "billed", "paid", "refunded")
DIMENSIONS = {
    "Time": {"levels": {"month": "month(day)", "day": "day"}},
    "Shop": ["shop"],
    "Customer": ["customer"],
    "State": {"levels": {"owes": "billed - paid - refunded > 0"}},
}
MEASURES: Mapping[str, object] = {
    "billed": {"sum": "billed"},
    "paid": {"sum": "paid"},
    "refunded": {"sum": "refunded"},
    "open": {"sum": "billed - paid - refunded"},
    "signed": {"sum": "CASE WHEN units > 2 THEN price * units ELSE -paid END"},
    "unpaid": {"sum": "greatest(billed - coalesce(paid, 0), 0)"},
    "revenue": {"sum_product": ["price", "units"]},
    "gross": {"sum": "price * 1.19"},
    "taxes": {"sum": "round(price * 0.15, 2) - round(paid) + round(billed, 6)"},
    "gains": {"long": "billed - paid"},
    "largest": {"max": "price * units"},
    "owing": {"count": "CASE WHEN billed - paid - refunded <> 0 THEN 1 END"},
    "balance": {"formula": "billed - paid - refunded"},
    "nested": {"formula": "coalesce(balance * 3, 0) + abs(revenue - billed)"},
    "of_some": {"filter": "open", "where": {"customer": ["c0", "c1"]}},
    "of_others": {"filter": "billed", "where": {"customer": ["c2", "c3"]}},
    "running": {"cumulative": "open", "level": "day"},
    "running_balance": {"cumulative": "balance", "level": "day"},
    "by_customer": {"per": ["customer"], "of": "balance", "aggregate": "sum"},
    "of_all": {"total": "paid", "hierarchy": "Customer"},
    "of_siblings": {"siblings": "paid", "hierarchy": "Customer", "aggregate": "sum"},
    "closing": {"closing": "billed", "level": "day"},
}
LEVELS: Sequence[Sequence[str]] = ([], ["customer"], ["shop", "owes"], ["month", "day"], ["customer", "month", "day"])


def define_ledger(measures: Mapping[str, object] | None = None) -> CubeDefinition:
    measures = {"amount": {"sum": "amount"}, **(measures or {})}
    return CubeDefinition.of("ledger", base="ledger", dimensions={"Customer": ["customer"]}, measures=measures)


def open_ledger(source: Source, measures: Mapping[str, object] | None = None, **columns: str) -> CubeTester:
    database = Database.open(tables=[Table("ledger", source, columns=columns)], inline=True)
    return CubeTester(define_ledger(measures), database)


def write_csv(folder: Path, text: str = LEDGER) -> Source:
    (folder / "ledger.csv").write_text(text, encoding="utf-8")
    return Source.of(csv=str(folder / "ledger.csv"))


@pytest.fixture
def ledger(tmp_path: Path) -> Iterator[CubeTester]:
    with open_ledger(write_csv(tmp_path), {"mean": {"avg": "amount"}}) as tester:
        yield tester


def test_a_customer_who_has_paid_everything_owes_nothing(ledger: CubeTester) -> None:
    def list_customers(condition: object) -> list[object]:
        return ledger.query(["amount"], ["customer"], having={"amount": condition}).column("customer")

    assert [list_customers(condition) for condition in ({"above": 0}, {"below": 0}, 0)] == [["Elm"], [], ["Alder"]]
    assert repr(ledger.query(["amount", "mean"], ["customer"]).rows) == "[('Alder', 0.0, 0.0), ('Elm', 40.0, 20.0)]"


def test_half_a_cent_is_rounded_up(tmp_path: Path) -> None:
    measures = {"lines": {"sum": "round(amount * 1.15, 2)"}, "whole": {"formula": "round(amount * 1.15, 2)"}}
    with open_ledger(write_csv(tmp_path, "customer,amount\nElm,1.10\n"), measures) as ledger:
        assert repr(ledger.query(["lines", "whole"]).rows) == "[(1.27, 1.27)]"
        ledger.insert("ledger", [{"customer": "Fir", "amount": 2.00001}])  # which widens the column
        assert ledger.query(["lines"], ["customer"]).rows[-1] == ("Fir", 2.3)


def test_a_finer_bound_is_not_rounded(ledger: CubeTester) -> None:
    assert ledger.query(["amount"], ["customer"], having={"amount": {"above": 39.99999}}).rows == [("Elm", 40)]
    assert ledger.query(["amount"], ["customer"], having={"amount": 40.00001}).rows == []
    assert [ledger.delete("ledger", {"amount": amount}).rows for amount in (1.10001, 1.1)] == [(0,), (1,)]


@pytest.mark.slow
@pytest.mark.parametrize("is_stored", [False, True])
def test_many_columns_of_amounts_are_exact(tmp_path: Path, is_stored: bool) -> None:
    lines = [",".join(f"c{number}" for number in range(30)), *(",".join([one] * 30) for one in ("1.1", "2.2", "-3.3"))]
    table = Table("ledger", write_csv(tmp_path, "\n".join(lines)))
    with Database.open(tmp_path / "db" if is_stored else ":memory:", tables=[table]) as database:
        database.commit([Insert("ledger", [{"c0": 0.5, "c1": 1e-7}])])
        assert database.query("SELECT sum(c0), sum(c29), min(abs(c1)) FROM ledger") == [(0.5, 0, 1e-7)]


def test_programs_get_floats_unless_they_declare_decimals(tmp_path: Path, ledger: CubeTester) -> None:
    sql = "SELECT sum(amount), max(amount) * 2, list(amount)[:1], 1.5 FROM ledger WHERE customer = ?;"
    assert repr(ledger.database.query(sql, ["Alder"])) == "[(0.0, 4.4, [1.1], Decimal('1.5'))]"
    rows = ledger.cube.drillthrough_sync(Drillthrough(columns=["amount"]))
    with closing(rows):
        assert repr([*rows][:1]) == "[(1.1,)]"
    doubled = ledger.with_measures({"twice": {"python": double_floats, "of": ["amount"], "type": "double"}})
    assert doubled.query(["twice"]).rows == [(80,)]
    arrow = to_table(asyncio.run(ledger.cube.query_arrow(CubeQuery(measures=["amount"]))))
    assert str(arrow.schema.field("amount").type) == "double"
    assert repr(arrow.column("amount").to_pylist()) == "[40.0]"
    with open_ledger(write_csv(tmp_path), amount="decimal(17,4)") as declared:
        assert repr(declared.query(["amount"]).rows) == "[(Decimal('40.0000'),)]"
        assert repr(declared.database.query("SELECT sum(amount) FROM ledger")) == "[(Decimal('40.0000'),)]"


def double_floats(amount: pyarrow.Array) -> list[float]:
    return [value * 2.0 for value in amount.to_pylist()]


def write_amount(ledger: CubeTester, way: str, value: float, folder: Path) -> None:
    row = {"customer": "Fir", "amount": value}
    if way == "rows":
        ledger.insert("ledger", [row])
    elif way == "iterator":
        ledger.commit([Insert("ledger", iter([row]))])
    elif way == "arrow":
        ledger.commit([Insert("ledger", pyarrow.Table.from_pylist([row]))])
    elif way == "file":
        (folder / "more.csv").write_text(f"customer;amount\nFir;{value:.15e}\n", encoding="utf-8")
        with ledger.database.read_file(folder / "more.csv", "csv", "ledger") as insert:
            ledger.commit([insert])
    else:
        ledger.create_branch("plan", follow=way == "following branch")
        ledger.insert("ledger", [row], branch="plan")
        assert ledger.query(["amount"], ["customer"], branch="plan").column("amount")[-1] == value
        ledger.fast_forward("plan")


WAYS = [
    "rows",
    *(pytest.param(way, marks=pytest.mark.slow) for way in ("iterator", "arrow", "file", "branch", "following branch")),
]


@pytest.mark.slow
@pytest.mark.parametrize(("value", "way"), sample_combinations([0.00001, 1e300], WAYS))
def test_a_value_that_is_no_amount_widens_the_column(
    ledger: CubeTester, tmp_path: Path, way: str, value: float
) -> None:
    ledger.create_branch("other")
    ledger.insert("ledger", [{"customer": "Elm", "amount": 0.25}], branch="other")
    first = ledger.version
    write_amount(ledger, way, value, tmp_path)
    assert ledger.query(["amount"], ["customer"]).column("amount") == [pytest.approx(0), 40, value]
    assert ledger.query(["amount"], version=first).rows == [(pytest.approx(40),)]
    ledger.insert("ledger", [{"customer": "Oak", "amount": 1 / 3}], branch="other")
    assert ledger.query(["amount"], ["customer"], branch="other").column("amount")[1:] == [40.25, 1 / 3]


@pytest.mark.parametrize("way", WAYS)
def test_a_written_amount_keeps_the_column_exact(ledger: CubeTester, tmp_path: Path, way: str) -> None:
    write_amount(ledger, way, 1234567890123.45, tmp_path)
    ledger.insert("ledger", [{"customer": "Fir", "amount": amount} for amount in (-1234567890123.0, 0.0001, None)])
    assert ledger.query(["amount"], ["customer"]).column("amount") == [0, 40, 0.4501]


def test_a_refused_commit_widens_nothing(ledger: CubeTester) -> None:
    with pytest.raises(InvalidRowsError):
        ledger.commit([Insert("ledger", iter([{"amount": math.pi}])), Insert("ledger", iter([{"amount": "x"}]))])
    ledger.insert("ledger", [{"customer": "Elm", "amount": 0.1}])
    assert ledger.query(["amount"], ["customer"]).column("amount") == [0, 40.1]


@pytest.mark.slow
def test_a_stored_table_follows_its_source_and_keeps_written_values(tmp_path: Path) -> None:
    def start(text: str | None, written: float | None = None, **columns: str) -> list[object]:
        source = write_csv(tmp_path, text) if text else Source.of(csv=str(tmp_path / "ledger.csv"))
        with Database.open(tmp_path / "db", tables=[Table("ledger", source, columns=columns)]) as database:
            if written is not None:
                database.create_branch("plan").result()
                database.commit([Insert("ledger", [{"customer": "Fir", "amount": written}])], branch="plan")
            cube = Cube.of(define_ledger(), database)
            query = CubeQuery(measures=["amount"], levels=["customer"], branch=next(iter(database.branches), "master"))
            return [*(amount for _, amount in cube.query_sync(query).rows), database.query(ALDER)[0][0] == 0]

    assert start(LEDGER, amount="double") == [pytest.approx(0), 40, False]
    assert start(LEDGER + "Elm,1\n") == [0, 41, True]
    assert start(None) == [0, 41, True]
    assert start(LEDGER + "Elm,0.000001\n") == [pytest.approx(0), 40.000001, False]
    assert start(LEDGER, written=0.5) == [0, 40, 0.5, True]
    assert start(LEDGER + "Elm,1.25\n") == [0, 40, 0.5, True]
    assert start(LEDGER + "Elm,0.000001\n") == [pytest.approx(0), 40, 0.5, False]


@pytest.mark.slow
def test_workbooks_and_json_are_exact(tmp_path: Path) -> None:
    rows = [{"customer": "Alder", "amount": amount} for amount in (1.1, 2.2, -3.3)]
    (tmp_path / "ledger.json").write_text(json.dumps(rows), encoding="utf-8")
    with xlsxwriter.Workbook(tmp_path / "ledger.xlsx") as book:
        sheet = book.add_worksheet()
        for number, line in enumerate([rows[0], *(row.values() for row in rows)]):
            sheet.write_row(number, 0, [*line])
    sources = [Source.of(json=str(tmp_path / "ledger.json")), Source.of(xlsx=str(tmp_path / "ledger.xlsx"))]
    for source in sources:
        with open_ledger(source) as tester:
            assert tester.query(["amount"]).rows == [(0,)]


@pytest.mark.slow
@pytest.mark.parametrize("amount", sample(1, ["0.10", "19.99", "0.0007", "98765432.19"]))
def test_errors_do_not_grow_with_the_rows(tmp_path: Path, amount: str) -> None:
    with open_ledger(write_csv(tmp_path, "customer,amount\n" + f"Elm,{amount}\n" * 100_001)) as tester:
        assert tester.query(["amount"]).rows == [(float(Decimal(amount) * 100_001),)]


def test_formulas_keep_the_meaning_of_doubles(tmp_path: Path) -> None:
    measures = {
        "huge": {"sum": "amount * amount * amount * amount * amount * 1000000000000"},
        "square": {"square_sum": "amount"},
        "finer": {"formula": "coalesce(amount * NULL, square * 0.0001, amount)"},
        "third": {"formula": "amount * 2 / 3"},
        "whole": {"sum": "CAST(amount AS INTEGER) * 2 + 1"},
        "text": {"max": "CAST(amount + 1 AS VARCHAR)"},
        "later": {"max": "TIMESTAMP '2024-01-01' + INTERVAL 1 SECOND * (amount - 1000000)"},
        "days": {"sum": "(CASE WHEN amount > 0 THEN DATE '2024-01-03' END - DATE '2024-01-01') * amount"},
    }
    with open_ledger(write_csv(tmp_path, "customer,amount\nElm,1000000.25\n"), measures) as tester:
        huge, *others = tester.query([*measures]).rows[0]
        assert tester.database.query("SELECT amount * amount FROM ledger") == [(1000000.25**2,)]
    assert huge == pytest.approx(1000000.25**5 * 1e12, rel=1e-14)
    assert [*map(str, others)] == [
        "1000000500000.0625", "100000050.00000624", str(1000000.25 * 2 / 3),
        "2000001", "1000001.25", "2024-01-01 00:00:00.250000", "2000000.5"
    ]  # fmt: skip


def generate_rows(chance: Random, first: int, count: int, places: int) -> list[Row]:
    """Return rows of which many are settled, so that their large amounts cancel each other."""
    rows = []
    for number in range(first, first + count):
        paid, refunded, price = (Decimal(chance.randrange(10**7)).scaleb(-places) for _ in range(3))
        rest = Decimal(chance.choice([0, 0, 1, -7])).scaleb(-places)
        rows.append({
            "id": number, "day": date(2024, 1, 25) + timedelta(chance.randrange(12)), "shop": f"s{number % 3}",
            "customer": f"c{chance.randrange(5)}", "units": chance.randrange(1, 6), "price": price,
            "billed": paid + refunded + rest, "paid": paid, "refunded": refunded,
        })  # fmt: skip
    return rows


def write_model(file: Path, rows: Sequence[Row], *, is_declared: bool, **of_cube: object) -> str:
    """Write rows to a CSV file, and return the YAML of a cube over it."""
    lines = [rows[0], *(row.values() for row in rows)]
    file.write_text("".join(",".join(map(str, line)) + "\n" for line in lines), encoding="utf-8")
    columns = dict.fromkeys(MONEY, "decimal(20,4)") if is_declared else {}
    table = {"source": {"csv": str(file)}, "key": ["id"], "columns": columns}
    cube = {"dimensions": DIMENSIONS, "measures": MEASURES, **of_cube}
    model = {"database": {"tables": {"sales": table}}, "schemas": {"Shop": {"base": "sales", "cubes": {"sales": cube}}}}
    return yaml.safe_dump(model, sort_keys=False)


def assert_exact(amounts: Any, decimals: CubeTester, **options: Any) -> None:
    for levels in LEVELS:
        found = amounts.query([*MEASURES], levels, totals="all", **options).to_dicts()
        exact = decimals.query([*MEASURES], levels, totals="all", **options).to_dicts()
        assert isinstance(exact[0]["billed"], Decimal)
        floats = [
            {name: float(cell) if isinstance(cell, Decimal) else cell for name, cell in row.items()} for row in exact
        ]
        assert found == floats


@pytest.mark.slow
@pytest.mark.parametrize("aggregates", sample(1, ["none", [["shop", "customer", "owes", "month", "day"]]]))
def test_all_measures_equal_those_of_decimals(tmp_path: Path, aggregates: str | list[list[str]]) -> None:
    chance = Random(len(aggregates))
    rows = generate_rows(chance, 0, 600, 2)
    with ExitStack() as stack:
        model = write_model(tmp_path / "a.csv", rows, is_declared=False, aggregates=aggregates)
        amounts = stack.enter_context(CubeTester.from_yaml(model))
        decimals = stack.enter_context(CubeTester.from_yaml(write_model(tmp_path / "d.csv", rows, is_declared=True)))
        if aggregates != "none":
            amounts.cube.aggregates.build(amounts.cube.aggregates.shape(aggregates[0])).result()
            plan = asyncio.run(amounts.cube.explain(CubeQuery(measures=["open"], levels=["shop"])))["plan"]
            assert "Scan aggregate" in str(plan)
        assert_exact(amounts, decimals)
        replacing = generate_rows(chance, 550, 100, 2)
        for tester in (amounts, decimals):
            tester.create_branch("plan")
            tester.insert("sales", replacing, branch="plan")
            tester.delete("sales", {"id": [*range(0, 500, 9)]})
        assert_exact(amounts, decimals)
        assert_exact(amounts, decimals, branch="plan")
        # The cube and its aggregates were made for decimals.
        amounts.insert("sales", [rows[0] | {"id": -1, "shop": "new", "billed": 0.123456, "price": 1e-9, "units": 1}])
        for _ in range(2):
            found = amounts.query(["billed", "revenue", "largest"], ["shop"]).rows
            exact = decimals.query(["billed", "revenue", "largest"], ["shop"]).rows
            assert found[0] == ("new", 0.123456, 1e-9, 1e-9)
            assert [row[1:] for row in found[1:]] == [
                pytest.approx(tuple(map(float, row[1:])), rel=1e-13) for row in exact
            ]
            amounts.cube.aggregates.advance().result()


@pytest.mark.slow
def test_a_query_cube_is_exact_over_nodes_with_different_places(
    tmp_path: Path, distribution: DistributionTestHelper
) -> None:
    chance = Random(2)
    rows = []
    for number, places in enumerate((2, 1, 0)):
        own = [row | {"shop": f"s{number}"} for row in generate_rows(chance, number * 100, 100, places)]
        rows += own
        model = write_model(tmp_path / f"{number}.csv", own, is_declared=False)
        distribution.data_node(f"node{number}", yaml=model, cube="sales", application="app")
    world = distribution.query_node("world", applications={"app": ["shop"]})
    with CubeTester.from_yaml(write_model(tmp_path / "all.csv", rows, is_declared=True)) as decimals:
        assert_exact(world, decimals)
        total = decimals.query(["billed"]).value
    distribution.commit("node0", "sales", [rows[0] | {"id": -1, "customer": "new", "billed": 0.123456}])
    assert world.query(["billed"], ["customer"]).rows[-1] == ("new", 0.123456)
    assert world.query(["billed"]).value == pytest.approx(float(str(total)) + 0.123456, rel=1e-14)
