"""Generated models with parts and bridges equal naive SQL: under a rule, in a scenario and after commits."""

import itertools

import pytest

from app_framework import Application
from tests.distribution.model.generated_models import NODES, GeneratedModel, read_cells
from tests.distribution.model.subscriptions import log_in, write_rules
from tests.examples import sample

pytestmark = pytest.mark.slow
STAFF = log_in("staff")


def compare(model, node, cube, count=12, **options):
    for tenant in itertools.islice(itertools.cycle(["", "north", ""]), count):
        query = model.draw_query(cube if cube in model.parts else "")
        response = node.client.post(f"/cubes/{cube}/query", json=query | options, headers=log_in(tenant or "staff"))
        assert read_cells(query, response.json()) == model.compute(query, tenant), f"{cube} {tenant} {options} {query}"


def insert(node, table, row, branch):
    response = node.client.post(f"/database/tables/{table.name}/rows?branch={branch}", json=row, headers=STAFF)
    assert response.is_success, response.text


@pytest.mark.parametrize("seed", sample(2, range(24)))
def test_on_one_node(distribution, tmp_path, seed):
    model = GeneratedModel(seed)
    (node,) = distribution.cluster(Application("generated"), nodes={"a": model.configure(tmp_path)})
    compare(model, node, "whole")
    for part in model.parts:
        compare(model, node, part, 3)

    node.client.post("/database/branches", json={"name": "plan"}, headers=STAFF).raise_for_status()
    changes = [*model.draw_changes()]
    for branch in ("plan", "master"):
        for table, row in changes:
            insert(node, table, row, branch)
        compare(model, node, "whole", branch=branch)


@pytest.mark.parametrize("seed", sample(1, range(100, 112)))
def test_on_two_nodes_that_both_have_facts_of_each_account(distribution, tmp_path, seed):
    model = GeneratedModel(seed)
    settings = {site: model.configure(tmp_path / site, site) for site in NODES}
    applications = {part: {"distributing-levels": ["site"], "required-nodes": NODES} for part in model.parts}
    for own in settings.values():
        own["security"]["cube-rules"] += write_rules("both")
        own["distribution"] = {
            "data-cubes": {part: {"application": part} for part in model.parts},
            "query-cubes": {"both": {"applications": applications, "measures": model.formulas}},
        }
    nodes = dict(zip(NODES, distribution.cluster(Application("generated"), nodes=settings), strict=True))
    distribution.advance(5)
    compare(model, nodes["north"], "both")

    nodes["north"].client.post("/cubes/both/branches", json={"name": "plan"}, headers=STAFF).raise_for_status()
    changes = [*model.draw_changes()]
    for branch in ("plan", "master"):
        for (table, row), (site, node) in itertools.product(changes, nodes.items()):
            if row.get("site", site) == site:
                insert(node, table, row, branch)
        distribution.advance(5)
        compare(model, nodes["south"], "both", branch=branch)
