"""A node with only a query cube converts the vectors of its data cubes, and takes them apart."""

from random import Random

import numpy as np
import pytest

from app_framework import Application
from app_framework.distribution.model.federated_model import FederatedModel
from app_framework.distribution.model.model_publisher import Concealment, publish_model
from app_framework.distribution.model.published_model import PublishedModel
from app_framework.distribution.model.shared_model import SharedModel
from app_framework.testing import CubeTester, verify
from tests.olap.risk import DIMENSIONS, MEASURES, compute_rows, draw_query, draw_trades, list_rows

RATES = {"key": "book", "columns": {"book": "text", "rate": "double"}}
TRADES = {"key": "id", "columns": {"id": "int", "desk": "text", "book": "text", "pnl": "double[]"}}
SPOT = {"lookup": "rates.rate", "by": {"book": "book"}}
CONVERTING = {
    "dimensions": {"Org": ["desk"], "Book": ["book"], "Scenario": {"elements": "euros"}},
    "measures": {
        "pnl": {"sum": "pnl"},
        "spot": SPOT,
        "converted": {"formula": "pnl * spot"},
        "euros": {"per": ["book"], "aggregate": "sum", "of": "converted"},
        "var": {"formula": "-array_quantile(euros, 0.25)"},
    },
}
ROWS = [{"id": 1, "desk": "a", "book": "x", "pnl": [1.0, -4.0]}, {"id": 2, "desk": "a", "book": "y", "pnl": [2.0, 2.0]}]


@pytest.mark.slow
def test_generated_queries_by_elements_equal_plain_python(distribution):
    trades = draw_trades(Random(1), 20)
    for desk in "ab":
        own = [trade for trade in trades if trade["desk"] == desk]
        distribution.data_node(desk, {"trades": own}, derive=False, dimensions=DIMENSIONS, measures=MEASURES)
    firm = distribution.query_node("firm", {"app": ["desk"]})
    for seed in range(30):
        query = draw_query(Random(seed))
        assert list_rows(firm.query(**query)) == compute_rows(trades, query), query
    assert [*firm.members("scenario")] == [1, 2, 3, 4]
    report = verify(firm, seconds=3600, questions_max=5)
    assert (report.difference, report.not_checked.keys() & {*MEASURES, "scenario"}) == (None, {"scenario"})


@pytest.mark.slow
def test_the_conversion_follows_the_rates_of_the_query_node_and_reads_no_trades(distribution):
    data = {
        "database.tables": {"rates": RATES, "trades": TRADES},
        "schemas.Risk": {"base": "trades", "cubes": {"desk": CONVERTING | {"aggregates": [["desk", "book"]]}}},
        "distribution.data-cubes.desk": {"application": "risk"},
        "management.endpoints.web.exposure.include": "aggregates",
    }
    firm = {"applications": {"risk": {"distributing-levels": ["desk"]}}, "measures": {"spot": SPOT}}
    query = {"database.tables": {"rates": RATES}, "distribution.query-cubes.firm": firm}
    nodes = distribution.cluster(Application("risk"), nodes={"data": data, "query": query})
    data_node, query_node = nodes
    data_node.client.post("/database/tables/trades/rows", json=ROWS)
    for rate in (2.0, 3.0):
        for node in nodes:
            node.client.post(
                "/database/tables/rates/rows", json=[{"book": "x", "rate": rate}, {"book": "y", "rate": 1}]
            )
        distribution.advance(3)
        hits = count_hits(data_node)
        asked = {"measures": ["euros", "var"], "levels": ["scenario"]}
        euros = [rate + 2, -4 * rate + 2]
        var = -np.quantile(euros, 0.25)
        assert query_node.client.post("/cubes/firm/query", json=asked).json()["rows"] == [
            [1, euros[0], var],
            [2, euros[1], var],
        ]
    assert count_hits(data_node) > hits


def count_hits(node):
    return sum(each["hits"] for each in node.client.get("/actuator/aggregates/desk").json()["aggregates"])


@pytest.fixture(scope="module")
def model():
    with CubeTester.of({"trades": ROWS, "rates": [{"book": "x", "rate": 1.0}]}, derive=False, **CONVERTING) as tester:
        yield tester.cube.model


def federate(published, **measures):
    federated = FederatedModel.of("firm", {"risk": PublishedModel.parse(published.to_json())}, measures=measures)
    federated.close()
    assert not federated.problems
    return federated.model


def test_without_the_lookup_the_refusal_names_it_and_its_table(model):
    unavailable = federate(publish_model(model)).unavailable
    for name in ("spot", "converted", "euros", "var", "scenario"):
        assert "measure 'spot' needs table 'rates' on the node of the query cube" in unavailable[name]


def test_measures_that_the_query_cube_repeats_are_its_own(model):
    found = federate(publish_model(model), spot={"formula": "2.0"}, converted={"formula": "pnl * spot * 3"})
    assert (found.measures["converted"].text, found.unavailable) == ("pnl * spot * 3", {})


def test_a_lookup_of_another_type_leaves_the_other_measures_working(model):
    found = federate(publish_model(model), spot={"formula": "'text'"})
    assert "pnl" in found.measures
    assert "'converted' does not fit the query cube" in found.unavailable["euros"]


@pytest.mark.promise
def test_nothing_that_is_built_on_a_concealed_measure_is_published(model):
    document = publish_model(model, Concealment(measures=["converted"])).to_json()
    assert [measure["name"] for measure in document["merged-definitions"]] == ["spot"]
    assert "elements" not in document
    assert "elements" not in publish_model(model, Concealment(hierarchies=["Scenario"])).to_json()


def test_a_data_cube_of_the_last_release_lacks_only_the_level(model):
    new = publish_model(model)
    old = PublishedModel.parse({k: v for k, v in new.to_json().items() if k not in ("merged-definitions", "elements")})
    shared = SharedModel.of("risk", {"old": old, "new": new})
    assert "euros" in federate(shared.published_model, spot={"formula": "2.0"}).measures
    assert "is missing in 'old'" in shared.differences["scenario"]
