"""Aggregates store sums of arrays, and queries correct them after commits."""

from contextlib import contextmanager
from math import inf, nan
from random import Random

import pyarrow as pa
import pytest

from app_framework.database import Condition, Database, Delete, Insert, Table
from app_framework.olap import AggregateLimits, Cube, CubeDefinition, CubeQuery, QueryError
from app_framework.olap.aggregates import maker
from tests.olap.aggregates.sales import scan
from tests.olap.oracle import element_wise, total
from tests.olap.partial.splitting import split_table

COLUMNS = {"id": "bigint", "desk": "integer", "book": "text", "pnl": "double[]"}
MEASURES = {"pnl": {"sum": "pnl"}, "trades": {"count": "*"}, "of_a": {"filter": "pnl", "where": {"book": "a"}}}


def define(**measures):
    return CubeDefinition.of("risk", base="facts", dimensions={"Org": ["desk", "book"]}, measures=MEASURES | measures)


def make_trade(number, pnl, book="a", desk=1):
    return {"id": number, "desk": desk, "book": book, "pnl": pnl}


@contextmanager
def open_cube(rows, kind="double[]", shapes=(["desk", "book"],), **measures):
    with Database.open(tables=[Table("facts", key=["id"], columns=COLUMNS | {"pnl": kind})]) as database:
        database.commit([Insert("facts", pa.Table.from_pylist(rows))])
        cube = Cube.of(define(**measures), database, limits=AggregateLimits(questions=2))
        cube.aggregates.build(*map(cube.aggregates.shape, shapes)).result()
        yield cube


def read(cube, *levels, measures=("pnl",), **more):
    return cube.query_sync(CubeQuery(measures, levels, **more)).rows


def count_hits(cube):
    return sum(each["hits"] for each in cube.aggregates.describe()["aggregates"])


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["double[]", "float[]", "utinyint[]", "decimal(9,2)[]"])
def test_stored_sums_follow_a_history_of_writes(kind):
    chance = Random(kind)

    def draw(number):
        pnl = chance.choices([None, None, 1, 2, 7, 30], k=3) if chance.random() < 0.8 else None
        return make_trade(number, pnl, chance.choice(["a", "b", None]), chance.randrange(2))

    def add_up(**members):
        return element_wise(total, [e["pnl"] for e in rows.values() if e["pnl"] and members.items() <= e.items()])

    rows = {number: draw(number) for number in range(8)}
    with open_cube([*rows.values()], kind, [["desk", "book"], ["desk"]]) as cube:
        for step, action in enumerate(["add", "advance", "replace", "delete", "add", "replace", "delete", "advance"]):
            numbers = [100 + step] if action == "add" else chance.sample([*rows], 2)
            if action == "advance":
                cube.aggregates.advance().result()
            elif action == "delete":
                cube.database.commit([Delete("facts", Condition("id IN (?, ?)", numbers))])
                rows = {number: row for number, row in rows.items() if number not in numbers}
            else:
                rows |= {number: draw(number) for number in numbers}
                cube.database.commit([Insert("facts", [rows[number] for number in numbers])])
            hits = count_hits(cube)
            assert dict(read(cube, "book")) == {row["book"]: add_up(book=row["book"]) for row in rows.values()}
            assert read(cube) == [(add_up(),)]
            assert read(cube, "desk", measures=["of_a"], totals="all")[-1] == (None, add_up(book="a"))
            assert count_hits(cube) == hits + 3


def test_a_position_that_adds_up_to_zero_is_corrected_without_the_rows():
    with open_cube([make_trade(1, [5.0, None]), make_trade(2, [3.0, 1.0]), make_trade(3, [], "b")]) as cube:
        cube.database.commit([Insert("facts", [make_trade(2, [-5.0, None])])])
        assert read(cube, "book") == [("a", [0.0, None]), ("b", [])]
        assert count_hits(cube) == 1


@pytest.mark.slow
@pytest.mark.parametrize("outlier", [[1e30, 1.0], [inf, 1.0], [1.0, nan], [1.0], [1.0, 1.0, 1.0]], ids=str)
def test_a_corrected_trade_has_no_lasting_effect(outlier):
    with open_cube([make_trade(1, [0.5, 2.0]), make_trade(2, outlier)]) as cube:
        cube.database.commit([Insert("facts", [make_trade(2, [1.0, 1.0])])])
        assert read(cube) == [([1.5, 3.0],)]


@pytest.mark.slow
def test_different_lengths_fail_only_in_the_cells_that_have_them():
    with open_cube([make_trade(1, [1.0]), make_trade(2, [1.0, 2.0]), make_trade(3, [4.0], "b")]) as cube:
        assert (read(cube, where={"book": "b"}), count_hits(cube)) == ([([4.0],)], 1)
        with pytest.raises(QueryError, match="'pnl' cannot be computed: arrays of 1 and 2 elements"):
            read(cube, "book")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("limit", "argument", "reason"), [(1, "pnl", "2 elements; the limit is 1"), (9, "pnl + [1]", "1 and 2 elements")]
)
def test_other_measures_are_stored_if_arrays_cannot_be(monkeypatch, caplog, limit, argument, reason):
    monkeypatch.setattr(maker, "ELEMENTS_MAX", limit)
    with open_cube([make_trade(1, [1.0, 2.0])], other={"sum": argument}) as cube:
        assert "aggregate" in scan(cube, "trades")
        assert "aggregate" not in scan(cube, "pnl")
        assert reason in caplog.text


@pytest.mark.slow
def test_the_automatic_choice_counts_the_elements_that_queries_read():
    with open_cube([make_trade(number, [1.0] * 250) for number in range(800)], shapes=()) as cube:
        for measure, is_stored in (("trades", False), ("pnl", True)):
            for _ in range(2):
                read(cube, "book", measures=[measure])
            cube.aggregates.settle()
            assert bool(len(cube.aggregates)) == is_stored
        assert (read(cube), count_hits(cube)) == ([([800.0] * 250,)], 1)


@pytest.mark.slow
def test_data_cubes_send_stored_sums():
    rows = [make_trade(n, [n + 1.0, None], "abc"[n % 3], n % 2) for n in range(8)]
    query = CubeQuery(["pnl", "of_a"], ["desk", "book"], totals="all")
    with split_table(define(), COLUMNS, rows, [n % 2 for n in range(8)]) as cube:
        node = cube.nodes[0]
        node.aggregates.build(node.aggregates.shape(["desk", "book"])).result()
        for database in (cube.databases[0], cube.whole_database):
            database.commit([Delete("facts", Condition("id = 0"))])
        assert cube.query(query) == cube.whole.query_sync(query)
        assert count_hits(node)
