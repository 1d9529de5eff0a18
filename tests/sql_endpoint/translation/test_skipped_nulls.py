"""An amount whose rate is missing is shown as null, and no statement passes over it silently."""

import asyncio
from contextlib import closing

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import Catalog, Cube, CubeDefinition, Manager, QueryError
from app_framework.sql_endpoint.catalogue.catalog import SqlCatalog
from app_framework.sql_endpoint.translation.cube_statements import CubeStatements
from app_framework.web.access import AccessCheck

TABLES = [
    Table("orders", columns={"currency": "text", "shop": "text", "total": "int"}),
    Table("rates", columns={"currency": "text", "rate": "int"}, key=["currency"]),
]
SALES = CubeDefinition.of(
    "sales",
    base="orders",
    dimensions={"Currency": ["currency"], "Shop": ["shop"]},
    measures={
        "amount": {"sum": "total"},
        "rate": {"lookup": "rates.rate", "by": {"currency": "currency"}},
        "euros": {"formula": "amount * rate"},
        "doubled": {"formula": "amount * 2"},
    },
)
BY_CURRENCY = "SELECT currency, MEASURE(euros) AS v, MEASURE(doubled) AS d FROM sales GROUP BY 1"
CELLS = f"({BY_CURRENCY}) AS cells"
RATES = "(SELECT currency, MEASURE(rate) AS r FROM sales GROUP BY 1) AS rates"

# With their rows after the rate of CHF has been added.
SKIPPING = {
    f"SELECT sum(v) FROM {CELLS}": [(250,)],
    f"SELECT sum(coalesce(v, NULL)) FROM {CELLS}": [(250,)],
    f"SELECT max(w) FROM (SELECT round(v / 2) AS w FROM {CELLS}) AS halves": [(100,)],
    f"WITH a(c, x) AS ({BY_CURRENCY}), b AS (SELECT * FROM a) SELECT coalesce(sum(x), 0) FROM b": [(250,)],
    f"SELECT sum(x) FROM (SELECT 1 AS x UNION ALL SELECT v FROM {CELLS}) AS united": [(251,)],
    f"SELECT sum((SELECT v FROM {CELLS} WHERE currency = c)) FROM (VALUES ('CHF'), ('EUR')) AS t(c)": [(210,)],
    f"SELECT currency FROM {CELLS} WHERE v > 100": [("CHF",)],
    f"SELECT count(*) FROM {CELLS} GROUP BY CASE WHEN v > 20 THEN 'high' ELSE 'low' END ORDER BY 1": [(1,), (2,)],
    f"SELECT currency FROM {CELLS} JOIN (VALUES (100)) AS t(low) ON v > low": [("CHF",)],
    f"SELECT currency, v FROM {CELLS} ORDER BY v DESC NULLS LAST LIMIT 1": [("CHF", 200)],
    "SELECT currency FROM sales GROUP BY 1 ORDER BY MEASURE(euros) DESC NULLS LAST LIMIT 1": [("CHF",)],
    f"SELECT currency FROM ({BY_CURRENCY} ORDER BY 2 DESC NULLS LAST) AS sorted LIMIT 1": [("CHF",)],
    f"SELECT sum(x) FROM {CELLS}, unnest(ARRAY[v]) AS t(x)": [(250,)],
    f"SELECT sum(x) FROM {CELLS} CROSS JOIN LATERAL (VALUES (v)) AS t(x)": [(250,)],
    f"SELECT sum((cells).v) FROM {CELLS}": [(250,)],
    f"SELECT v FROM {CELLS} INTERSECT SELECT 200": [(200,)],
    "SELECT DISTINCT sum(sum(amount) * MEASURE(rate)) OVER () FROM sales GROUP BY currency": [(250,)],
    f"SELECT sum(d * (1.0 / r)) FROM {CELLS} JOIN {RATES} USING (currency)": [(65,)],
    "SELECT currency FROM sales GROUP BY 1 ORDER BY -MEASURE(euros) LIMIT 1": [("CHF",)],
    "SELECT currency FROM sales GROUP BY ROLLUP (1) HAVING MEASURE(euros) > 100": [("CHF",)],
    "SELECT DISTINCT sum(MEASURE(euros) FILTER (WHERE shop = 'bay')) OVER () FROM sales GROUP BY currency": [(240,)],
    "SELECT sum(amount) FROM sales WHERE currency IN"
    " (SELECT currency FROM sales GROUP BY 1 HAVING MEASURE(euros) > 100)": [(50,)],
}
SHOWING = {
    f"SELECT currency, round(v) FROM {CELLS} ORDER BY v": [("EUR", 10), ("USD", 40), ("CHF", None)],
    f"SELECT v FROM {CELLS} WHERE d > 20 ORDER BY currency LIMIT 10": [(None,), (40,)],
    f"SELECT sum(d), count(*) FROM {CELLS}": [(160, 3)],
    f"SELECT sum(r * 2) FROM {RATES}": [(6,)],
    "SELECT sum(amount) * MEASURE(rate) FROM sales GROUP BY currency ORDER BY currency": [(None,), (10,), (40,)],
    f"SELECT sum(coalesce(v, 0)) FROM {CELLS}": [(50,)],
    f"SELECT currency FROM {CELLS} WHERE v IS NULL": [("CHF",)],
    "SELECT DISTINCT sum(MEASURE(euros)) OVER () FROM sales WHERE currency <> 'CHF' GROUP BY currency": [(50,)],
}


def open_sales(**rates):
    orders = [("EUR", "alp", 10), ("USD", "bay", 20), ("CHF", "bay", 50)]
    with Database.open(tables=TABLES) as database, closing(SqlCatalog()) as catalog:
        database.commit(
            [
                Insert("orders", [{"currency": name, "shop": shop, "total": total} for name, shop, total in orders]),
                Insert("rates", [{"currency": name, "rate": rate} for name, rate in rates.items()]),
            ]
        )
        manager = Manager([Catalog("all", [Cube.of(SALES, database)])])
        with closing(CubeStatements(manager, AccessCheck(None, None), catalog=catalog)) as statements:
            yield statements


@pytest.fixture(scope="module")
def incomplete():
    yield from open_sales(EUR=1, USD=2)


@pytest.fixture(scope="module")
def complete():
    yield from open_sales(EUR=1, USD=2, CHF=4)


def read_rows(statements, sql, **settings):
    async def run():
        return await (await statements.read(sql, settings=settings)).run()

    return [tuple(row.values()) for row in asyncio.run(run()).to_pylist()]


@pytest.mark.promise
@pytest.mark.parametrize("sql", SKIPPING)
def test_a_statement_that_would_skip_the_amount_is_refused(incomplete, sql):
    with pytest.raises(QueryError, match="rate is null for currency CHF"):
        read_rows(incomplete, sql)


@pytest.mark.slow
@pytest.mark.parametrize("sql", SKIPPING)
def test_it_has_its_result_with_all_rates(complete, sql):
    assert read_rows(complete, sql) == SKIPPING[sql]


@pytest.mark.parametrize("sql", SHOWING)
def test_a_statement_may_show_the_null_or_say_what_it_means(incomplete, sql):
    assert read_rows(incomplete, sql) == SHOWING[sql]


def test_a_lenient_sum_of_branches_takes_no_missing_amount_for_zero(incomplete, complete):
    sql = "SELECT sum(CASE WHEN shop = 'bay' THEN euros ELSE 0 END) FROM sales GROUP BY currency ORDER BY currency"
    assert read_rows(complete, sql, measures="lenient") == [(200,), (0,), (40,)]
    with pytest.raises(QueryError, match="rate is null for currency CHF"):
        read_rows(incomplete, sql, measures="lenient")
