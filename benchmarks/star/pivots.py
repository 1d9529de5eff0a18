"""Everyday pivot queries over joined tables, against the SQL that an experienced person would write for each."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from statistics import median

from benchmarks.comparison import Case, Side, Target
from benchmarks.facts import Ground
from benchmarks.star.warehouse import Query, open_warehouse
from benchmarks.wire import get, post

BLOCK = 3
BY_HAND = "hand-tuned SQL in DuckDB alone"
OTHER_REGIONS = ("AFRICA", "AMERICA", "ASIA", "EUROPE")
WITH_CUSTOMERS = "lineorder JOIN customer ON lo_custkey = c_custkey"

CUBE = {
    "aggregates": "none",
    "dimensions": {
        "Customer": ["customer.c_region", "customer.c_nation", "customer.c_city"],
        "Name": ["customer.c_name"],
        "Part": ["part.p_mfgr", "part.p_category", "part.p_brand1"],
        "Date": {"date": "lo_day"},
        "Discount": ["lo_discount"],
    },
    "measures": {
        "revenue": {"sum": "lo_revenue"},
        "of_total": {"share": "revenue", "hierarchy": "Customer"},
        "last_year": {"date_shift": "revenue", "level": "month", "by": "P1Y"},
    },
}


def _request(levels: Sequence[str], *measures: str, **more: object) -> bytes:
    return post("/cubes/orders/query", {"measures": ["revenue", *measures], "levels": levels, **more})


def _select_period(first: str, last: str) -> str:
    return f"""SELECT lo_discount, sum(lo_revenue) FROM lineorder
               WHERE lo_day BETWEEN DATE '{first}' AND DATE '{last}' GROUP BY ALL ORDER BY ALL"""


PIVOTS: Mapping[str, tuple[Query, float | None]] = {
    "top": (
        Query(
            "Top 10 customers by a joined level",
            _request(["c_name"], order=[{"by": "revenue", "descending": True}], limit=10),
            """WITH by_key AS (SELECT lo_custkey, sum(lo_revenue) AS revenue FROM lineorder GROUP BY ALL)
               SELECT c_name, sum(revenue) AS total FROM by_key JOIN customer ON lo_custkey = c_custkey
               GROUP BY ALL ORDER BY total DESC LIMIT 10""",
        ),
        1.3,
    ),
    "not": (
        Query(
            "`not` filter on a joined level",
            _request(["c_nation"], where={"c_region": {"not": OTHER_REGIONS}}),
            f"""SELECT c_nation, sum(lo_revenue) FROM {WITH_CUSTOMERS}
                WHERE c_region NOT IN {OTHER_REGIONS} GROUP BY ALL ORDER BY ALL""",
        ),
        2.0,
    ),
    "month": (
        Query(
            "Filter on one month",
            _request(["lo_discount"], where={"year": 1995, "month": 3}),
            _select_period("1995-03-01", "1995-03-31"),
        ),
        None,  # mostly fixed costs; `small-query` has their target
    ),
    "years": (
        Query(
            "Filter on two years",
            _request(["lo_discount"], where={"year": [1995, 1996]}),
            _select_period("1995-01-01", "1996-12-31"),
        ),
        1.3,
    ),
    "share": (
        Query(
            "Share of the total, by a joined level",
            _request(["c_region"], "of_total"),
            f"""SELECT c_region, sum(lo_revenue) AS revenue, revenue / sum(revenue) OVER () FROM {WITH_CUSTOMERS}
                GROUP BY c_region ORDER BY c_region""",
        ),
        1.3,
    ),
    "last-year": (
        Query(
            "Each month of a year beside the same month of the year before",
            _request(["year", "month"], "last_year", where={"year": 1995}),
            """SELECT 1995, month(lo_day) AS month, sum(lo_revenue) FILTER (lo_day >= DATE '1995-01-01'),
                      sum(lo_revenue) FILTER (lo_day < DATE '1995-01-01')
               FROM lineorder WHERE lo_day BETWEEN DATE '1994-01-01' AND DATE '1995-12-31'
               GROUP BY month ORDER BY month""",
        ),
        2.0,
    ),
}
"""Each query with the largest ratio that meets its target."""

MEMBERS = Query(
    "Members of a joined level, from the second request on",
    get("/cubes/orders/members?level=p_brand1&limit=100"),
    "SELECT DISTINCT p_brand1 FROM part ORDER BY ALL LIMIT 100",
)


@contextlib.contextmanager
def compare_pivots(ground: Ground) -> Iterator[Sequence[Case]]:
    """Yield a comparison for each pivot, and one for the members that a filter dialog shows."""
    with open_warehouse(ground.rows, {"orders": CUBE}, is_sorted=True) as warehouse:

        def compare(name: str, query: Query, reference: str, limit: float | None) -> Case:
            warehouse.check(query)
            ours = _time_block(warehouse.time_node_ms, query)
            theirs = _time_block(warehouse.time_sql_ms, query)
            return Case(f"pivots-{name}", query.name, ours, {reference: theirs}, Target(limit) if limit else None)

        yield [
            *(compare(name, query, BY_HAND, limit) for name, (query, limit) in PIVOTS.items()),
            compare("members", MEMBERS, "`SELECT DISTINCT` on the dimension table alone", 3.0),
        ]


def _time_block(time_ms: Callable[[Query], float], query: Query) -> Side:
    return lambda: median(time_ms(query) for _ in range(BLOCK))
