"""The star schema has the shape of the benchmark, and both sides give the same results; no time is judged."""

from __future__ import annotations

from dataclasses import replace

import duckdb
import pytest

from benchmarks.cube import is_same_answer
from benchmarks.star.data import FOREIGN_KEYS, KEYS, define_tables
from benchmarks.star.queries import CUBE, list_queries
from benchmarks.star.warehouse import open_warehouse


def test_the_dimensions_have_the_cardinalities_of_the_benchmark_and_every_order_line_finds_them() -> None:
    with duckdb.connect() as connection:
        for name, sql in define_tables(2_000, is_sorted=False).items():
            connection.execute(f"CREATE TABLE {name} AS {sql}")
        counts = [
            connection.execute(f"SELECT count(DISTINCT {column}) FROM {table}").fetchall()[0][0]
            for table, columns in (("customer", "c_region c_nation c_city"), ("part", "p_mfgr p_category p_brand1"))
            for column in columns.split()
        ]
        joins = " ".join(f"JOIN {table} ON {FOREIGN_KEYS[table]} = {key}" for table, key in KEYS.items())
        assert connection.execute(f"SELECT count(*) FROM lineorder {joins}").fetchall() == [(2_000,)]
    assert counts == [5, 25, 250, 5, 25, 1_000]


def test_results_differ_in_any_value_except_the_rounding_of_floats() -> None:
    assert is_same_answer([("a", 1, 0.1 + 0.2)], [["a", 1, 0.3]])
    for other in ([["a", 1, 0.31]], [["a", 2, 0.3]], [["b", 1, 0.3]], [["a", 1, None]], [["a", 1]], []):
        assert not is_same_answer([("a", 1, 0.3)], other)


@pytest.mark.acceptance
def test_a_query_is_not_timed_against_sql_with_another_result() -> None:
    first, second, *_ = queries = list_queries("orders")
    assert len(queries) == 13
    with open_warehouse(60_000, {"orders": CUBE}, is_sorted=False) as warehouse:
        warehouse.check(first)
        with pytest.raises(RuntimeError, match=r"Q1\.1: the node answers"):
            warehouse.check(replace(first, sql=second.sql))
