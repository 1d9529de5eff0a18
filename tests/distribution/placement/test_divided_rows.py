"""Parts are combined only if they fit together, and the planner knows how rows are divided."""
# ruff: noqa: F811 - fixtures

from pathlib import Path

import pytest
import yaml

from app_framework import Application
from app_framework.distribution.placement.editions import split_query
from app_framework.olap import Manager
from app_framework.testing import NodeStartError
from tests.distribution.placement.placed_shop import (  # noqa: F401
    ORDERS,
    TOTAL,
    ask,
    rows,
    shop,
    sql,
    summarize,
    write_orders,
)

slow = pytest.mark.slow
SOURCE = "database.tables.orders.source"


def start(distribution, shop, on_c=None):
    return distribution.cluster(Application("shop"), {"a": {}, "b": {}, "c": on_c or {}}, properties=shop)


@slow
def test_a_level_with_two_expressions_is_refused(distribution, shop):
    cube = shop["schemas"]["Shop"]["cubes"]["sales"]
    cube["dimensions"]["Region"] = {"levels": {"region": "region"}}
    cube["measures"]["northern"] = {"filter": "revenue", "where": {"region": "north"}}
    a, *_ = start(distribution, shop, {"schemas.Shop.cubes.sales.dimensions.Region.levels.region": "upper(region)"})
    for query in ({"levels": ["region"]}, {"where": {"region": "north"}}):
        assert "'c/sales' has upper(region)" in ask(a, **query)["detail"]
    assert "rows" not in ask(a, measures=["northern"])
    assert rows(a) == TOTAL


@slow
@pytest.mark.parametrize(
    ("change", "fault"),
    [
        (f"{SOURCE}.sql: select id, region, customer, customer as amount from orders", "has another source"),
        ("database.references: [orders.amount -> customers.id]", "has another reference 'customers'"),
        ("database.tables.customers.source.sql: select id from orders where id > 3", "another source for table"),
        ("sql.url: sqlite:///{folder}/other.db", "has another database for table"),
    ],
)
def test_parts_with_other_sources_or_references_are_not_combined(distribution, shop, sql, tmp_path, change, fault):
    sql.execute("VACUUM INTO ?", [str(tmp_path / "other.db")])
    shop["database"]["tables"]["customers"] = {"key": "id", "source": {"sql": "select id from orders", "every": "1h"}}
    shop["database"]["references"] = ["orders.customer -> customers.id"]
    *_, c = start(distribution, shop, yaml.safe_load(change.format(folder=tmp_path)))
    assert (rows(c), [*ask(c)["versions"]]) == (TOTAL, ["a", "b"])
    assert fault in summarize(c)


@slow
def test_a_large_joined_file_that_differs_is_refused(distribution, shop, tmp_path):
    other = write_orders(tmp_path / "other.csv", [(n, "east", *rest) for n, _, *rest in ORDERS])
    shop["database"]["tables"]["customers"] = shop["database"]["tables"]["orders"]
    shop["database"]["references"] = ["orders.customer -> customers.id"]
    shop["schemas"]["Shop"]["cubes"]["sales"]["dimensions"]["Region"] = ["customers.region"]
    shop["distribution"]["limits"] = {"compared-rows": 10}
    a, *_ = start(distribution, shop, {"database.tables.customers.source.csv": other})
    refusal = ask(a, levels=["region"])
    assert (refusal["status"], refusal["missing"][0]["reason"]) == (503, "differs")


@slow
@pytest.mark.parametrize("kind", ["sql", "csv"])
def test_an_added_column_causes_no_outage(distribution, shop, tmp_path, monkeypatch, request, kind):
    if kind == "sql":
        request.getfixturevalue("sql")
    source = shop["database"]["tables"]["orders"]["source"]
    source |= {"reload": "if-changed"} if kind == "csv" else {}
    monkeypatch.chdir(tmp_path)
    Path("application.yml").write_text(yaml.safe_dump(shop))
    nodes = distribution.cluster(Application("shop"))
    nodes[0].client.post("/cubes/sales/branches", json={"name": "plan"}).raise_for_status()
    if kind == "sql":
        source["sql"] = "select *, region as note from orders"
    Path("orders.csv").write_text(Path("orders.csv").read_text().replace("\n", ",note\n"))
    Path("application.yml").write_text(yaml.safe_dump(shop))
    for node in nodes:
        distribution.stop(node)
        assert [rows(each) for each in nodes if each.alive] == [TOTAL] * 2
        distribution.restart(node)
        assert "Table" not in summarize(node)
        assert rows(node, branch="plan") == TOTAL
    assert rows(nodes[0], measures=["n"], define={"n": {"count": "note"}}) == [[40]]


@pytest.mark.parametrize(
    ("query", "has_same_rows"),
    [
        ("select id, {}amount from t", True),
        ("with u as (select 1, 2 from v) select o.id, {}extract(year from d) amount from t o -- a, b", True),
        ("select distinct id, {}amount from t", False),
        ("select id, {}amount from t order by 2 limit 5", False),
        ("select id, {}amount from t group by all", False),
    ],
)
def test_an_added_column_is_distinguished_from_other_rows(query, has_same_rows):
    old, new = split_query(query.format(""), ["id", "amount"]), split_query(query.format("x, "), ["id", "x", "amount"])
    assert (old[0] == new[0] and old[1].items() <= new[1].items()) == has_same_rows


@slow
@pytest.mark.parametrize("kind", ["csv", "delta"])
def test_a_key_in_two_parts_is_refused(distribution, shop, tmp_path, kind):
    path = write_orders(tmp_path / "orders.csv", [(1, "north", n, 1, "") for n in (1, 2)])
    if kind == "delta":
        from deltalake import write_deltalake
        from pyarrow.csv import read_csv

        write_deltalake(tmp_path / "lake", read_csv(path).drop(["day"]))
        shop["database"]["tables"]["orders"]["source"] = {"delta": str(tmp_path / "lake")}
    shop["distribution"]["placement"]["orders"] |= {"by": "customer", "copies": 1}
    with pytest.raises(NodeStartError, match="is not a key"):
        start(distribution, shop)


@slow
def test_zero_is_one_member(distribution, shop, tmp_path):
    write_orders(tmp_path / "orders.csv", [(n, "north", "0.0" if n else "-0.0", n, "") for n in range(9)])
    shop["database"]["tables"]["orders"]["columns"] = {"customer": "double"}
    a, *_ = start(distribution, shop)
    assert a.run(a[Manager].members("sales", "customer")) == (0,)


@slow
def test_the_planner_uses_by_and_the_key(distribution, shop, tmp_path):
    write_orders(tmp_path / "orders.csv", [(n, "north", n % 100 or "", n, "") for n in range(200)])
    shop["schemas"]["Shop"]["cubes"]["sales"]["dimensions"]["Order"] = ["id"]
    shop["distribution"]["placement"]["orders"]["by"] = ["region", "customer"]
    shop["distribution"]["limits"] = {"rows": 10}
    a, b, _ = start(distribution, shop)
    for customer in (None, *range(1, 7)):
        answer = ask(a, where={"region": "north", "customer": customer})
        assert (answer["rows"][0][1], len(answer["versions"])) == (2, 1)

    a.client.post("/cubes/sales/branches", json={"name": "plan"}).raise_for_status()
    moved = [{"id": n, "customer": 7, "amount": n} for n in range(20)]
    a.client.post("/cubes/sales/tables/orders/rows?branch=plan", json=moved).raise_for_status()
    assert rows(a, branch="plan") == rows(a)

    distribution.kill(b)
    largest = {"order": [{"by": "revenue", "descending": True}], "limit": 2}
    assert rows(a, levels=["id"], **largest) == [[199, 199, 1], [198, 198, 1]]
    assert rows(a, levels=["region", "customer"], offset=1, **largest) == [["north", 98, 296, 2], ["north", 97, 294, 2]]
    assert ask(a, levels=["customer"], **largest)["code"] == "TOO_LARGE"
