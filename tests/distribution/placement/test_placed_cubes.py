"""Cubes over a placed table answer like those of one node, also while a node is away."""

import pytest
import yaml

from app_framework import Application
from app_framework.client import connect
from app_framework.olap import Manager
from app_framework.testing import NodeStartError, UnsettledError
from tests.distribution.placement.placed_shop import (
    ORDERS,
    TOTAL,
    ask,
    count_stored,
    rows,
    shop as shop,
    sql as sql,
    summarize,
    write_orders,
)

pytestmark = pytest.mark.slow


RICH = """
caption: Our sales
aggregates: [[region]]
dimensions:
  Region: [region]
  Customer: [customer]
  Order: [id]
  Date: {date: day, levels: [year, month]}
  Frequency: {levels: {orders_made: {per: [customer], of: orders}}}
measures:
  target: {lookup: targets.goal, by: {region: region}}
  revenue: {sum: amount}
  orders: {count: "*"}
  buyers: {count_distinct: customer}
  middle: {median: amount}
  reached: {formula: revenue / target}
  to_date: {cumulative: revenue, level: month}
"""


def test_a_placed_cube_equals_the_cube_over_the_whole_table(distribution, shop, tmp_path):
    (tmp_path / "targets.csv").write_text("region,goal\nnorth,100\nsouth,200\n")
    tables = shop["database"]["tables"]
    del tables["orders"]["key"]
    tables |= {"whole": tables["orders"], "targets": {"key": "region", "source": {"csv": f"{tmp_path}/targets.csv"}}}
    cube = yaml.safe_load(RICH)
    shop["schemas"] = {
        "Shop": {"base": "orders", "cubes": {"sales": cube, "derived": {"auto": True}}},
        "One": {"base": "whole", "cubes": {"one": cube}},
    }
    shop["distribution"]["limits"] = {"members": 5}
    a, b, c, d = distribution.cluster(Application("shop"), nodes=4, properties=shop)
    assert sum(map(count_stored, (a, b, c))) == 80
    assert count_stored(d) == 0

    def read(cube):
        described = d.client.get(f"/cubes/{cube}").json()
        cell = d.client.post(f"/cubes/{cube}/drillthrough", json={"coordinates": {"region": "north"}}).json()
        return [
            [described["caption"], *(each["name"] for each in described["dimensions"] + described["measures"])],
            rows(d, cube, measures=["revenue", "buyers", "middle", "reached"], levels=["region"], totals="grand"),
            rows(d, cube, measures=["to_date"], levels=["year", "month"]),
            rows(d, cube, levels=["orders_made"]),
            rows(d, cube, levels=["id"], order=[{"by": "revenue", "descending": True}], limit=3),
            d.run(d[Manager].members(cube, "id")),
            (cell["columns"], sorted(cell["rows"])),
        ]

    expected = read("one")
    assert read("sales") == expected
    assert "#part" not in d.client.get("/cubes").text
    assert ask(d, levels=["#part"])["code"] == "UNKNOWN_LEVEL"
    distribution.kill(b)
    assert read("sales") == expected

    distribution.advance("5s")
    warning = "Table 'orders' has 1 of 2 copies of parts 1, 2: b does not respond."
    assert warning in summarize(a)
    assert warning in a.client.get("/actuator/health").text
    for page in ("/studio", "/studio/cluster"):
        assert "1 of 2 copies of parts 1, 2" in a.client.get(page, follow_redirects=True).text

    distribution.kill(c)
    assert "node 'b' for part 2; node 'c' for part 2" in ask(d)["detail"]
    partial = ask(d, unavailable="partial")
    assert (partial["partial"], partial["rows"][0][1]) == (True, count_stored(a))


def test_joined_tables_trees_and_default_members_survive_a_node(distribution, shop, sql):
    sql.execute("CREATE TABLE customers (id INT PRIMARY KEY, owner INT, city TEXT)")
    sql.executemany("INSERT INTO customers VALUES (?, ?, 'Graz')", [(n, 0 if n else None) for n in range(7)])
    shop["database"]["tables"]["customers"] = {"key": "id", "source": {"sql": "select * from customers", "every": "1h"}}
    shop["database"]["references"] = ["orders.customer -> customers.id"]
    cube = shop["schemas"]["Shop"]["cubes"]["sales"]
    cube["aggregates"] = [["region", "city"]]
    cube["dimensions"] = {
        "Region": {"levels": ["region"], "slicing": True},
        "City": ["customers.city"],
        "Group": {"tree": "customers", "parent": "owner", "levels": ["group", "member"]},
    }
    a, b, c = distribution.cluster(Application("shop"), properties=shop)
    assert rows(a, levels=["city"]) == [["Graz", 260, 13]]
    assert a.run(lambda: a[Manager].find_local("sales").aggregates.describe())["aggregates"][0]["hits"]

    distribution.kill(b)
    sql.execute("UPDATE customers SET city = 'Wien'")
    distribution.restart(b)
    assert [city for city, *_ in rows(b, levels=["city"])] == ["Graz", "Wien"]  # each part at its own moment
    distribution.kill(c)
    assert rows(a, levels=["city"], fresh=True) == [["Wien", 260, 13]]
    assert rows(a, levels=["group"]) == [[0, 260, 13]]
    assert rows(a, version=ask(a)["versions"]) == [[260, 13]]
    assert "#part" not in a.client.get("/studio/cubes/sales/columns").text


def test_an_old_disk_is_not_used_before_it_has_caught_up(distribution, shop, sql):
    a, b, c = distribution.cluster(Application("shop"), properties=shop)
    assert rows(a) == TOTAL
    old = distribution.snapshot(b)
    sql.execute("UPDATE orders SET amount = 1, region = 'west'")
    distribution.advance("21s")
    assert rows(a, levels=["region"]) == [["west", 40, 40]]

    sql.execute("UPDATE orders SET amount = 'unreadable'")
    distribution.restore(b, old)
    with pytest.raises(UnsettledError, match="waits for the parts of table 'orders' on b"):
        distribution.restart(b)
    assert "a cannot follow the source; b has not caught up with the source yet" in summarize(a)
    answer = ask(b)
    assert (answer["rows"], {each["reason"] for each in answer["missing"]}) == ([[40, 40]], {"behind"})

    sql.execute("UPDATE orders SET amount = 2")
    distribution.until(lambda: "copies" not in summarize(a))
    assert rows(a) == rows(b) == rows(c) == [[80, 40]]


def test_a_node_without_its_disk_copies_its_parts_again(distribution, shop, sql):
    nodes = distribution.cluster(Application("shop"), properties=shop)
    for node in nodes:
        distribution.wipe(node)
        distribution.advance("30s")
        assert [rows(each) for each in nodes if each.alive] == [TOTAL] * 2
        with connect(distribution.leader.url) as client:
            client.cluster.deregister(node.name)
        distribution.restart(node)
        assert rows(node) == TOTAL


def test_queries_return_to_a_node_that_is_back(distribution, shop, sql):
    a, b, _ = distribution.cluster(Application("shop"), properties=shop)
    assert [*ask(a)["versions"]] == ["a", "b", "c"]
    distribution.kill(b)
    assert rows(a, limit=1) == TOTAL
    distribution.restart(b)
    assert [[*ask(a, limit=n)["versions"]] for n in range(1, 5)] == [["a", "b", "c"]] * 4


def test_copies_of_other_files_are_not_combined(distribution, shop, tmp_path):
    def reading(path):
        return {"database.tables.orders.source.csv": path}

    same, other = write_orders(tmp_path / "same.csv"), write_orders(tmp_path / "other.csv", ORDERS[:20])
    nodes = {"a": {}, "b": reading(same), "c": reading(other)}
    a, b, c = distribution.cluster(Application("shop"), nodes, properties=shop)
    assert rows(a) == rows(c) == TOTAL
    assert "c has loaded other files" in summarize(c)
    distribution.kill(b)
    assert ask(a, limit=1)["code"] == ask(c, limit=1)["code"] == "SERVICE_UNAVAILABLE"


def test_an_empty_part_is_needed_too(distribution, shop, sql):
    sql.execute("DELETE FROM orders")
    shop["distribution"]["placement"]["orders"]["copies"] = 1
    a, b, _ = distribution.cluster(Application("shop"), properties=shop)
    distribution.kill(b)
    assert "node 'b' for part 2" in ask(a)["detail"]


@pytest.mark.parametrize("kind", ["documents", "table"])
def test_documents_and_entries_outlive_a_node(distribution, shop, kind):
    columns = {"region": "varchar", "customer": "int", "amount": "int"}
    source = {kind: "Shop/Orders" if kind == "documents" else "entries"}
    shop["database"]["tables"]["orders"] = {"columns": columns, "source": source}
    shop |= {"tables": {"entries": {"partitions": 4}}, "documents": {"databases": {"Shop": {"replication-factor": 3}}}}
    a, b, c = distribution.cluster(Application("shop"), properties=shop)

    def write(amount):
        for n in range(9):
            path, body = f"/tables/entries/entries/{n}", {"value": {"amount": amount}}
            if kind == "documents":
                path, body = f"/databases/Shop/docs/{n}", {"amount": amount, "@metadata": {"@collection": "Orders"}}
            distribution.until(lambda path=path, body=body: a.client.put(path, json=body).is_success)
        distribution.advance("7s")
        assert rows(a) == [[9 * amount, 9]]

    write(1)
    assert sum(map(count_stored, (a, b, c))) == 18
    distribution.kill(b)
    write(2)
    distribution.restart(b)
    assert (rows(b), [*ask(b)["versions"]]) == ([[18, 9]], ["a", "b", "c"])


def test_a_lake_table_is_followed_in_parts(distribution, shop, tmp_path):
    import pyarrow as pa
    from deltalake import write_deltalake

    def append(orders):
        columns = dict(zip(("id", "region", "customer", "amount"), zip(*orders, strict=True), strict=False))
        write_deltalake(tmp_path / "lake", pa.table(columns), mode="append")

    append(ORDERS[:10])
    shop["database"]["tables"]["orders"]["source"] = {"delta": str(tmp_path / "lake"), "every": "10s"}
    nodes = distribution.cluster(Application("shop"), properties=shop)
    assert rows(nodes[0]) == [[55, 10]]
    append(ORDERS[10:])
    distribution.advance("11s")
    assert (rows(nodes[0]), sum(map(count_stored, nodes))) == (TOTAL, 80)


def test_only_branches_are_written_directly(distribution, shop):
    a, b, c = distribution.cluster(Application("shop"), properties=shop)
    changed = [{"id": n, "amount": 0} for n in range(2, 43)]
    for path in ("/cubes/sales/tables/orders", "/database/tables/orders"):
        for end, body in (("rows", changed), ("delete", {"where": {"id": 1}})):
            assert "Write to its source: its csv files" in a.client.post(f"{path}/{end}", json=body).json()["detail"]

    a.client.post("/database/branches", json={"name": "plan"}).raise_for_status()
    assert "must be created on each" in ask(a, branch="plan")["detail"]
    for node in (b, c):
        node.client.post("/database/branches", json={"name": "plan"}).raise_for_status()
    assert a.client.post("/database/tables/orders/rows?branch=plan", json=changed).status_code == 409
    assert a.client.post("/cubes/sales/tables/orders/rows?branch=plan", json=changed).json()["rows"] == 41
    assert "Write to its source" in a.client.post("/database/branches/plan/fast-forward", json={}).text
    a.client.post("/cubes/sales/branches", json={"name": "live", "follow": True}).raise_for_status()
    a.client.post("/cubes/sales/tables/orders/rows?branch=live", json=changed[:1]).raise_for_status()
    compared = [["master", 820, 40], ["live", 818, 40], ["plan", 1, 42]]
    assert rows(a, levels=["@branch"]) == compared
    distribution.kill(c)
    assert rows(a, levels=["@branch"]) == compared
    assert (rows(a, branch="plan"), rows(a)) == ([[1, 42]], TOTAL)


def test_cube_rules_and_changes_of_the_model_apply(distribution, shop):
    users = {"nora": {"password": "a long password", "roles": "reader", "groups": ["north"]}}
    rules = [{"cube": "sales", "groups": ["north"], "where": {"region": ["north"]}, "hide": ["customer"]}]
    shop["security"] = {"users": users, "cube-rules": rules}
    nodes = distribution.cluster(Application("shop"), properties=shop)
    a = nodes[0]
    a.client.auth = ("nora", "a long password")
    assert rows(a) == [[273, 13]]
    cell = a.client.post("/cubes/sales/drillthrough", json={}).json()
    assert (len(cell["rows"]), [each["name"] for each in cell["columns"]]) == (13, ["region", "amount"])

    shop["schemas"]["Shop"]["cubes"]["sales"]["measures"]["largest"] = {"max": "amount"}
    for node in nodes:
        node.run(node[Manager].apply(shop["schemas"]))
    distribution.advance("2s")
    assert rows(a, measures=["largest"]) == [[39]]


def test_a_cube_that_is_added_later_serves_all_rows(distribution, shop):
    nodes = distribution.cluster(Application("shop"), properties=shop)
    cubes = shop["schemas"]["Shop"]["cubes"]
    cubes["later"] = cubes.pop("sales")
    for node in nodes:
        node.run(node[Manager].apply(shop["schemas"]))
    distribution.advance("2s")
    assert (rows(nodes[0], "later"), ask(nodes[0])["code"]) == (TOTAL, "UNKNOWN_CUBE")


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ("distribution.placement.orders.copies: 4", "needs 4 nodes"),
        ("distribution.placement.orders.by: region", "'region' is not in its key"),
        ("distribution.placement.order: {nodes: [a, b]}", "there is no table 'order'"),
        ("{database.tables.t.columns.x: int, distribution.placement.t.nodes: [a, b]}", "source.sql"),
        ("{database.tables.t.columns.x: int, database.references: [t.x -> orders.id]}", "all of its rows on every"),
        ("schemas.Shop.cubes.sales.measures.m: {lookup: orders.amount, by: {customer: id}}", "looks it up"),
        ("distribution.query-cubes.all.cubes: [sales]", "cannot be a part of a query cube"),
        ("feeds.new: {table: orders, subject: new}", "a feed cannot change table 'orders'"),
    ],
)
def test_a_placement_that_cannot_work_is_refused_at_the_start(distribution, shop, sql, change, message):
    with pytest.raises(NodeStartError) as refused:
        distribution.cluster(Application("shop"), {"a": yaml.safe_load(change)}, properties=shop)
    assert message in " ".join(str(refused.value).split())
