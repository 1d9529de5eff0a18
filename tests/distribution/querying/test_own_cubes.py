"""A query cube over the cubes of its own node, and over the tables that its node has."""

import pytest

from app_framework import Application


def shop(budget_of="budget", **more):
    columns = {"columns": {"item": "varchar", "amount": "int"}}
    cubes = {"sales": {"sold": {"sum": "amount"}}, "budgets": {budget_of: {"max": "amount"}}}
    return {
        "database": {"tables": dict.fromkeys(cubes, columns)},
        "schemas": {
            name: {"base": name, "cubes": {name: {"dimensions": {"Item": ["item"]}, "measures": measures}}}
            for name, measures in cubes.items()
        },
        "distribution": {"query-cubes": {"both": {"cubes": ["sales", "budgets"], **more}}},
    }


@pytest.mark.slow
def test_one_line_joins_the_fact_tables_of_each_node(distribution):
    settings = shop(measures={"left": {"formula": "budget - sold"}})
    settings["distribution"]["local-tables"] = ["sales", "budgets"]
    nodes = distribution.cluster(Application("shop"), nodes={"a": settings, "b": settings})
    for sold, node in enumerate(nodes):
        node.client.post("/cubes/both/tables/budgets/rows", json={"item": "tea", "amount": 10}).raise_for_status()
        node.client.post("/database/tables/sales/rows", json={"item": "tea", "amount": sold}).raise_for_status()
        answer = node.client.post("/cubes/both/query", json={"measures": ["left"], "levels": ["item"]}).json()
        assert (answer["rows"], answer["partial"]) == ([["tea", 10 - sold]], False)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "message"),
    [
        (shop("sold"), "measure 'sold'"),
        (shop(cubes=["sales", "budget"]), "Did you mean.*budgets"),
        (shop(measures={"vat": {"lookup": "taxes.vat", "by": {"item": "item"}}}), "no table 'taxes'"),
    ],
)
def test_cubes_that_do_not_fit_stop_the_start(distribution, settings, message):
    with pytest.raises(Exception, match=message):
        distribution.cluster(Application("shop"), nodes={"a": settings})


@pytest.mark.slow
def test_a_node_without_facts_looks_up_in_its_own_table(distribution):
    facts = shop() | {"distribution": {"data-cubes": {"sales": {"application": "shop"}}}}
    measures = {"vat": {"lookup": "taxes.vat", "by": {"item": "item"}}}
    office = {
        "database": {"tables": {"taxes": {"columns": {"item": "varchar", "vat": "int"}, "key": ["item"]}}},
        "distribution": {"query-cubes": {"world": {"applications": {"shop": {}}, "measures": measures}}},
    }
    _, node = distribution.cluster(Application("shop"), nodes={"a": facts, "q": office})
    query = {"measures": ["sold", "vat"], "levels": ["item"]}
    distribution.until(lambda: node.client.post("/cubes/world/query", json=query).is_success)
    for table, row in (("sales", {"amount": 3}), ("taxes", {"vat": 7}), ("taxes", {"vat": 19})):
        done = node.client.post(f"/cubes/world/tables/{table}/rows", json={"item": "tea", **row}).raise_for_status()
        answer = node.client.post("/cubes/world/query", json={**query, "min-version": done.json()["versions"]})
        assert answer.json()["rows"] == [["tea", 3, row.get("vat")]]


@pytest.mark.slow
def test_cubes_are_marked_while_their_table_cannot_follow_its_source(distribution):
    cube = {"dimensions": {"Key": ["key"]}, "measures": {"total": {"sum": "value"}}}
    settings = {
        "tables": {"sales": {"copies": 2, "partitions": 6}},
        "database": {"tables": {"facts": {"source": {"table": "sales"}, "columns": {"value": "bigint"}}}},
        "schemas": {"S": {"base": "facts", "cubes": {"sales": cube}}},
        "distribution": {"query-cubes": {"all": {"cubes": ["sales"]}}},
    }
    one, other = (
        each
        for each in distribution.cluster(Application("shop"), properties=settings)
        if each is not distribution.leader
    )

    def reasons():
        answers = [one.client.get(f"/cubes/{name}/query?measures=total").json() for name in ("sales", "all")]
        return [each.get("code") or [mark["reason"] for mark in each.get("missing", ())] for each in answers]

    distribution.until(lambda: reasons() == [[], []])
    distribution.drop(one, 1.0, other)
    distribution.until(lambda: reasons() == [["behind"], ["behind"]])
    distribution.advance(20)  # the partitions move away from the broken link
    for key in range(12):
        distribution.leader.client.put(f"/tables/sales/entries/{key}", json={"value": 1}).raise_for_status()
    distribution.advance(10)
    answer = one.client.get("/cubes/all/query?measures=total").json()
    assert answer["partial"] or answer["rows"] == [[12]]
    distribution.heal()
    distribution.advance(20)
    assert reasons() == [[], []]


@pytest.mark.promise
def test_a_missing_rate_beside_other_measures_is_an_error_of_the_query(distribution):
    amounts = {"columns": {"item": "varchar", "amount": "int"}}
    rates = {"columns": {"item": "varchar", "rate": "int"}, "key": ["item"]}
    parts = {name: {"base": name, "measures": {f"{name}_sum": {"sum": "amount"}}} for name in ("sales", "costs")}
    measures = {"rate": {"lookup": "rates.rate", "by": {"item": "item"}}, "euros": {"formula": "sales_sum * rate"}}
    settings = {
        "database": {"tables": {"sales": amounts, "costs": amounts, "rates": rates}},
        "schemas": {"S": {"cubes": {"both": {"dimensions": {"Item": ["item"]}, "parts": parts, "measures": measures}}}},
    }
    (node,) = distribution.cluster(Application("shop"), nodes={"a": settings})
    node.client.post("/database/tables/sales/rows", json={"item": "tea", "amount": 3}).raise_for_status()
    query = {"measures": ["sales_sum", "rate", "euros"], "levels": ["item"], "having": {"euros": {"from": 1}}}
    distribution.until(lambda: node.client.post("/cubes/both/query", json=query).status_code not in (200, 503))
    refused = node.client.post("/cubes/both/query", json=query)
    assert (refused.status_code, "rate is null for item tea" in refused.text) == (400, True)
