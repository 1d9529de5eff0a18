"""Each fact table of a query cube keeps its own grain and calendar."""

from datetime import date, timedelta

import pytest

from app_framework.testing import DistributionTestHelper

DAYS = [{"day": date(2023, 11, 3) + timedelta(17 * i), "shop": "ab"[i % 2], "amount": i + 1} for i in range(28)]
MONTHS = [
    {"period": date(2024 + i // 12, i % 12 + 1, 1), "shop": "ab"[i % 3 % 2], "amount": 100 + i}
    for i in range(22)
    if i != 4
]


def along_time(name, level):
    return {
        name: {"sum": "amount"},
        f"{name} last year": {"date_shift": name, "level": level, "by": "P1Y"},
        f"{name} last month": {"date_shift": name, "level": "month", "by": "P1M"},
        f"{name} a year ago": {"date_shift": name, "level": "month", "by": {"year": 1}},
        f"{name} before": {"shift": name, "level": "month"},
        f"{name} to date": {"cumulative": name, "level": level, "partition": "year"},
        f"{name} closing": {"closing": name, "level": level},
        f"{name} part": {"parent_share": name, "hierarchy": "Time"},
    }


MEASURES = {"sales": along_time("sold", "date"), "budgets": along_time("budget", "month")}


@pytest.fixture(scope="module")
def nodes():
    with DistributionTestHelper() as helper:
        found = {}
        for name, rows, column, finest in [("budgets", MONTHS, "period", []), ("sales", DAYS, "day", ["date"])]:
            dimensions = {"Time": {"date": column, "levels": ["year", "month", *finest]}, "Shop": ["shop"]}
            model = {"derive": False, "dimensions": dimensions, "measures": MEASURES[name]}
            found[name] = helper.data_node(name, {name: rows}, application=name, **model)
        both = {"budgets": [], "sales": []}
        found["always"] = helper.query_node("always", both, replication="always")
        yield found | {"both": helper.query_node("both", both)}


@pytest.mark.slow
@pytest.mark.parametrize(("table", "measure"), [(table, name) for table in MEASURES for name in MEASURES[table]])
def test_another_fact_table_changes_no_number(nodes, table, measure):
    for levels in (["year"], ["year", "month"], ["shop"]):
        for where in ({}, {"year": 2025}, {"Time": {"path": [[2025, 2], [2024]]}}):
            own = nodes[table].query([measure], levels, where, totals="all")
            assert nodes["both"].query([measure], levels, where, totals="all") == own, (levels, where)
            beside = nodes["both"].query(
                [measure, "sold" if table == "budgets" else "budget"], levels, where, totals="all"
            )
            assert {*own.rows} <= {row[:-1] for row in beside.rows}, (levels, where)


def test_a_monthly_budget_is_empty_by_day_unless_it_repeats(nodes):
    query = {"measures": ["sold", "budget"], "levels": ["year", "month", "date"], "where": {"year": 2024, "month": 1}}
    rows = nodes["both"].query(**query, totals="all").rows
    assert [row[-2:] for row in rows] == [(5, None), (6, None), (11, 100), (11, 100), (11, 100)]
    assert [row[-2:] for row in nodes["always"].query(**query).rows] == [(5, 100), (6, 100)]
    assert nodes["both"].query(["sold", "budget"], where={"date": "2024-01-10"}).rows == [(5, None)]
    paths = {"Time": {"path": [[2024, 1, "2024-01-10"], [2024, 2]]}}
    assert [nodes[name].query(["budget"], where=paths).value for name in ("both", "always")] == [None, 201]


def test_members_are_those_of_the_tables_with_the_level(nodes):
    assert [*nodes["both"].members("year")] == [2023, 2024, 2025]
    assert [*nodes["both"].members("date")] == [row["day"] for row in DAYS]
