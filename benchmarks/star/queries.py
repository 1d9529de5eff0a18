"""The 13 queries of the Star Schema Benchmark, as cube queries and as SQL."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from statistics import geometric_mean

from benchmarks.comparison import Case, Side
from benchmarks.facts import Ground
from benchmarks.star.data import FOREIGN_KEYS, KEYS
from benchmarks.star.warehouse import Query, open_warehouse
from benchmarks.wire import post

SUMS = {
    "discounts": "CAST(lo_extendedprice AS BIGINT) * lo_discount",
    "revenue": "lo_revenue",
    "profit": "lo_revenue - lo_supplycost",
}
CUBE = {
    "dimensions": {
        "Customer": [f"customer.c_{level}" for level in ("region", "nation", "city")],
        "Supplier": [f"supplier.s_{level}" for level in ("region", "nation", "city")],
        "Part": [f"part.p_{level}" for level in ("mfgr", "category", "brand1")],
        "Date": ["dates.d_year", "dates.d_yearmonthnum"],
        "Month": ["dates.d_yearmonth"],
        "Week": ["dates.d_weeknuminyear"],
        "Discount": ["lo_discount"],
        "Quantity": ["lo_quantity"],
    },
    "measures": {name: {"sum": expression} for name, expression in SUMS.items()},
}

Filters = Mapping[str, object]
"""By level: a member, a list of members, or a tuple with the first and the last member of a range."""

SIX_YEARS: Filters = {"d_year": (1992, 1997)}
TWO_CITIES: Filters = {level: ["UNITED KI1", "UNITED KI5"] for level in ("c_city", "s_city")}
AMERICAN: Filters = {"c_region": "AMERICA", "s_region": "AMERICA", "p_mfgr": ["MFGR#1", "MFGR#2"]}
FLIGHTS: Sequence[tuple[str, Sequence[tuple[str, Filters]]]] = (
    ("discounts", (
        ("", {"d_year": 1993, "lo_discount": (1, 3), "lo_quantity": (1, 24)}),
        ("", {"d_yearmonthnum": 199401, "lo_discount": (4, 6), "lo_quantity": (26, 35)}),
        ("", {"d_year": 1994, "d_weeknuminyear": 6, "lo_discount": (5, 7), "lo_quantity": (26, 35)}),
    )),
    ("revenue", (
        ("d_year p_brand1", {"s_region": "AMERICA", "p_category": "MFGR#12"}),
        ("d_year p_brand1", {"s_region": "ASIA", "p_brand1": ("MFGR#2221", "MFGR#2228")}),
        ("d_year p_brand1", {"s_region": "EUROPE", "p_brand1": "MFGR#2221"}),
    )),
    ("revenue", (
        ("c_nation s_nation d_year", {**SIX_YEARS, "c_region": "ASIA", "s_region": "ASIA"}),
        ("c_city s_city d_year", {**SIX_YEARS, "c_nation": "UNITED STATES", "s_nation": "UNITED STATES"}),
        ("c_city s_city d_year", {**SIX_YEARS, **TWO_CITIES}),
        ("c_city s_city d_year", {"d_yearmonth": "Dec1997", **TWO_CITIES}),
    )),
    ("profit", (
        ("d_year c_nation", AMERICAN),
        ("d_year s_nation p_category", {"d_year": [1997, 1998], **AMERICAN}),
        ("d_year s_city p_brand1",
         {"d_year": [1997, 1998], "c_region": "AMERICA", "s_nation": "UNITED STATES", "p_category": "MFGR#14"}),
    )),
)  # fmt: skip
"""The four groups of queries: their measure, and the levels and filters of each query. Rows are sorted by level."""


@contextlib.contextmanager
def compare_star_queries(ground: Ground) -> Iterator[Sequence[Case]]:
    """Yield the comparison of a cube that reads the rows. Aggregates would be built for the very queries it times."""
    queries = list_queries("plain")
    with open_warehouse(ground.rows, {"plain": {**CUBE, "aggregates": "none"}}, is_sorted=False) as warehouse:
        for query in queries:
            warehouse.check(query)
        references = {"SQL in DuckDB alone": _time_all(warehouse.time_sql_ms, queries)}
        title = f"Star Schema Benchmark, geometric mean of {len(queries)} queries"
        yield [Case("ssb", title, _time_all(warehouse.time_node_ms, queries), references)]


def list_queries(cube: str) -> list[Query]:
    """Return the queries for a cube."""
    return [
        Query(
            f"Q{flight}.{number}",
            post(f"/cubes/{cube}/query", _write_document(measure, levels.split(), filters)),
            _write_sql(measure, levels.split(), filters),
        )
        for flight, (measure, queries) in enumerate(FLIGHTS, start=1)
        for number, (levels, filters) in enumerate(queries, start=1)
    ]


def _write_document(measure: str, levels: Sequence[str], filters: Filters) -> Mapping[str, object]:
    where = {
        level: {"from": wanted[0], "to": wanted[1]} if isinstance(wanted, tuple) else wanted
        for level, wanted in filters.items()
    }
    return {"measures": [measure], "levels": levels, "where": where}


def _write_sql(measure: str, levels: Sequence[str], filters: Filters) -> str:
    prefixes = {column.partition("_")[0] for column in (*levels, *filters)}
    joins = [f"JOIN {table} ON {FOREIGN_KEYS[table]} = {key}" for table, key in KEYS.items() if table[0] in prefixes]
    conditions = " AND ".join(_write_condition(column, wanted) for column, wanted in filters.items())
    columns = ", ".join([*levels, f"sum({SUMS[measure]})"])
    return f"SELECT {columns} FROM lineorder {' '.join(joins)} WHERE {conditions} GROUP BY ALL ORDER BY ALL"


def _write_condition(column: str, wanted: object) -> str:
    if isinstance(wanted, tuple):
        return f"{column} BETWEEN {wanted[0]!r} AND {wanted[1]!r}"
    return f"{column} IN {tuple(wanted)!r}" if isinstance(wanted, list) else f"{column} = {wanted!r}"


def _time_all(time_ms: Callable[[Query], float], queries: Sequence[Query]) -> Side:
    return lambda: geometric_mean([time_ms(query) for query in queries])
