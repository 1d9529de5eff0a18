"""A cube with parts and a bridge equals naive SQL: for two users, in a scenario and after commits."""

import itertools
import json
from datetime import date

import pytest

from app_framework import Application
from tests.distribution.model.subscriptions import COLUMNS, PARTS, Business, log_in, read_values, write_rules
from tests.examples import sample

pytestmark = pytest.mark.slow
QUERIES = 12
NEW_ROWS = {"tags": (4, "vip"), "invoices": (100, 4, date(2025, 2, 3), 50, "team")}


def compare(business, node, cube, part="", **more):
    for _, user in zip(range(QUERIES), itertools.cycle(["staff", "staff", "north"]), strict=False):
        query = business.draw_query(part)
        answer = node.client.post(f"/cubes/{cube}/query", json=query | more, headers=log_in(user)).json()
        assert read_values(query, answer) == business.compute(query, "north" * (user == "north")), (user, query)


def insert(node, table, branch):
    row = json.dumps(dict(zip(COLUMNS[table], NEW_ROWS[table], strict=True)), default=str)
    path = f"/database/tables/{table}/rows?branch={branch}"
    node.client.post(path, json=json.loads(row), headers=log_in("staff")).raise_for_status()


@pytest.mark.parametrize("seed", sample(1, range(1, 13)))
def test_on_one_node(distribution, tmp_path, seed):
    business = Business(seed)
    (node,) = distribution.cluster(Application("saas"), nodes={"a": business.configure(tmp_path)})
    compare(business, node, "saas")
    compare(business, node, "billing", "billing")
    compare(business, node, "usage", "usage")

    node.client.post("/database/branches", json={"name": "plan"}, headers=log_in("staff")).raise_for_status()
    for table, row in NEW_ROWS.items():
        insert(node, table, "plan")
        business.rows[table].append(row)
    compare(business, node, "saas", branch="plan")

    for table in NEW_ROWS:
        insert(node, table, "master")
    compare(business, node, "saas")


@pytest.mark.parametrize("seed", sample(1, range(2, 14)))
def test_on_two_nodes_with_a_tenant_each(distribution, tmp_path, seed):
    business = Business(seed)
    settings = {tenant: business.configure(tmp_path / tenant, tenant) for tenant in ("north", "south")}
    applications = {part: {"distributing-levels": ["tenant"], "required-nodes": [*settings]} for part in business.parts}
    for own in settings.values():
        own["security"]["cube-rules"] += write_rules("world")
        own["distribution"] = {
            "data-cubes": {part: {"application": part} for part in business.parts},
            "query-cubes": {"world": {"applications": applications}},
        }
    north, south = distribution.cluster(Application("saas"), nodes=settings)

    def ask(**more):
        query = {"measures": ["billed"], "levels": ["tag"], "where": {}, "totals": "grand"}
        answer = south.client.post("/cubes/world/query", json=query | more, headers=log_in("staff")).json()
        return answer.get("partial") is False and read_values(query, answer) == business.compute(query)

    distribution.until(ask)
    compare(business, south, "world")
    compare(business, north, "world")

    north.client.post("/cubes/world/branches", json={"name": "plan"}, headers=log_in("staff")).raise_for_status()
    for table, row in NEW_ROWS.items():
        business.rows[table].append(row)
    for branch in ("plan", "master"):
        insert(south, "tags", branch)
        for table in NEW_ROWS:
            insert(north, table, branch)
        distribution.until(lambda branch=branch: ask(branch=branch))
        compare(business, south, "world", branch=branch)


@pytest.mark.parametrize("seed", sample(1, range(4, 8)))
def test_on_a_node_that_asks_the_one_with_whole_copies(distribution, tmp_path, seed):
    business = Business(seed)
    placement = {PARTS[part]: {"nodes": ["a"], "copies": "all"} for part in business.parts}
    settings = business.configure(tmp_path) | {"distribution": {"placement": placement}}
    _, without_copy = distribution.cluster(Application("saas"), nodes={"a": settings, "b": settings})
    compare(business, without_copy, "saas")
    compare(business, without_copy, "billing", "billing")


def test_a_bridge_cannot_divide_the_rows_among_nodes(distribution, tmp_path):
    settings = Business(2).configure(tmp_path)
    settings["security"]["cube-rules"] += write_rules("world")
    settings["distribution"] = {
        "data-cubes": {"billing": {"application": "billing"}},
        "query-cubes": {"world": {"applications": {"billing": {"distributing-levels": ["tag"]}}}},
    }
    (node,) = distribution.cluster(Application("saas"), nodes={"a": settings})
    distribution.advance(5)
    assert "several members of level 'tag'" in node.client.get("/cubes/world", headers=log_in("staff")).text


CALCULATED = {
    "to_date": {"cumulative": "billed", "level": "month", "partition": "year"},
    "balance": {"cumulative": "billed", "level": "date"},
    "recent": {"cumulative": "amounts", "level": "date", "window": "P30D"},
    "before": {"date_shift": "billed", "level": "month", "by": "P1M"},
    "last": {"closing": "billed", "level": "date", "per": ["account"]},
    "largest": {"per": ["account"], "aggregate": "max", "of": "billed"},
    "part": {"share": "billed", "hierarchy": "Time"},
    "team": {"filter": "billed", "where": {"plan": "team"}},
}


@pytest.mark.parametrize("seed", sample(1, range(2, 8, 2)))
def test_calculations_by_tag_equal_those_of_its_accounts(distribution, tmp_path, seed):
    """Totals equal the query without the bridge."""
    business = Business(seed)
    settings = business.configure(tmp_path)
    whole = settings["schemas"]["Saas"]["cubes"]["saas"]
    whole["dimensions"]["Time"]["levels"] = ["year", "month", "date"]
    whole["parts"]["billing"]["measures"] |= {"amounts": {"count_distinct": "amount"}, **CALCULATED}
    (node,) = distribution.cluster(Application("saas"), nodes={"a": settings})

    def ask(cube, name, levels, where, totals="none"):
        query = {"measures": [name], "levels": ["year", "month", *levels], "where": where, "totals": totals}
        return read_values(query, node.client.post(f"/cubes/{cube}/query", json=query, headers=log_in("staff")).json())

    def select(*tags):
        return {"account": [account for account, tag in business.rows["tags"] if tag in tags]}

    for cube, name in itertools.product(["billing", "saas"], CALCULATED):
        found = ask(cube, name, ["tag"], {"tag": ["sso", "vip"]}, "all")
        by_tag = {key[:3]: value for key, value in found.items() if key[3:] == ("vip",)}
        totals = {key: value for key, value in found.items() if len(key) <= 3}
        assert by_tag == ask(cube, name, [], select("vip")), (cube, name)
        assert totals == ask(cube, name, [], select("sso", "vip"), "all"), (cube, name)
