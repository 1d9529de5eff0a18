"""Results that are easy to misread say so, and cells without a date stand outside of time."""

from dataclasses import replace

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, QueryError
from app_framework.olap.model.cube_model import AggregateMeasure
from app_framework.olap.planner.plan import plan_query
from app_framework.testing import verify

ROWS = [("2025-01-10", "large", 900), ("2025-02-01", "medium", 500), ("2025-03-05", "small", 20), (None, "small", 7)]
MARCH = {"year": 2025, "month": 3}


@pytest.fixture(scope="module")
def cube():
    columns = {"day": "date", "account": "varchar", "amount": "integer"}
    dimensions = {"Time": {"date": "day", "levels": ["year", "month", "date"]}, "Account": ["account"]}
    measures = {
        "change": {"sum": "amount"},
        "rows": {"count": "*"},
        "mrr": {"cumulative": "change", "level": "date"},
        "last_two": {"cumulative": "change", "level": "date", "window": [-1, 0]},
        "largest": {"cumulative": "change", "level": "date", "aggregate": "max"},
        "stock": {"closing": "change", "level": "date"},
        "all_rows": {"total": "rows", "hierarchy": "Account"},
    }
    definition = CubeDefinition.of("revenue", base="changes", dimensions=dimensions, measures=measures)
    with Database.open(tables=[Table("changes", columns=columns)]) as database:
        database.commit([Insert("changes", [dict(zip(columns, row, strict=True)) for row in ROWS])])
        yield Cube.of(definition, database)


def test_the_row_without_a_date_has_its_own_value(cube):
    cells = cube.query_sync(CubeQuery(["mrr", "last_two", "largest"], ["date"]))
    assert [row[1:] for row in cells.rows[-2:]] == [(1420, 520, 900), (7, 7, 7)]
    assert cube.query_sync(CubeQuery(["mrr"], ["year"])).rows == [(2025, 1420), (None, 7)]  # merged from spans


def test_a_running_median_beside_a_running_distinct_count_leaves_the_database_usable(cube):
    define = {"middle": {"median": "amount"}, "accounts": {"count_distinct": "account"}}
    define |= {f"{name}_so_far": {"cumulative": name, "level": "account"} for name in define}
    cells = cube.query_sync(CubeQuery(["middle_so_far", "accounts_so_far"], ["account"], define=define))
    assert cells.rows == [("large", 900, 1), ("medium", 700, 2), ("small", 260, 3)]


@pytest.mark.slow
def test_the_verification_expects_the_same_of_undated_rows(cube):
    assert verify(cube, questions_max=15).answers


@pytest.mark.promise
def test_a_top_list_by_a_balance_has_the_accounts_without_rows_in_the_period(cube):
    order = [{"by": "mrr", "descending": True}]
    cells = cube.query_sync(CubeQuery(["mrr"], ["account"], where=MARCH, order=order, limit=1))
    assert cells.rows == [("large", 900)]
    assert not cells.hints


@pytest.mark.parametrize(
    ("measure", "query", "is_foreign"),
    [
        ("rows", {"levels": ["account"]}, True),
        ("rows", {"where": {"account": "large"}}, True),
        ("rows", {"where": {"Account": {"path": [["large"]]}}}, True),
        ("rows", {"any": [{"account": "large"}, {"account": "small"}]}, True),
        ("rows", {"any": [{"account": "large"}, {"year": 2025}]}, True),
        ("rows", {"levels": ["year"]}, False),
        ("all_rows", {"levels": ["account"]}, False),
        ("all_rows", {"where": {"account": "large"}}, True),
    ],
)
def test_a_hint_names_the_level_that_a_fact_table_lacks(cube, measure, query, is_foreign):
    measures = {
        name: replace(known, applications=frozenset({"usage"})) if isinstance(known, AggregateMeasure) else known
        for name, known in cube.model.measures.items()
    }
    model = replace(cube.model, measures=measures, foreign_levels={"usage": frozenset({"Account.Account.account"})})
    hints = plan_query(model, CubeQuery([measure], **query)).hints
    assert [f"behind {measure!r} has no level 'account'" in hint for hint in hints] == [True] * is_foreign


def test_per_takes_a_quantile_with_its_fraction(cube):
    def ask(**options):
        return cube.query_sync(CubeQuery(["x"], define={"x": {"per": ["account"], "of": "change", **options}})).rows

    assert ask(aggregate="quantile", q=0.75) == [(700,)]
    assert ask(aggregate="quantile_disc", q=0.75) == [(900,)]
    with pytest.raises(QueryError, match="quantile needs `q`"):
        ask(aggregate="quantile")
    with pytest.raises(QueryError, match="`q` belongs to a quantile, not to sum"):
        ask(aggregate="sum", q=0.5)
