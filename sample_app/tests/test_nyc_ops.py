"""NYC Ops on one node, and on three with a simulated network and clock: no ports, and no sleeping."""

import pytest
from main import app
from nyc_ops.delays import Pager

from app_framework.testing import Client, ContextRunner, DistributionTestHelper

FLIGHT = {"day": "2014-01-01", "origin": "JFK", "dest": "LAX", "carrier": "AA", "dep_time": 915, "dep_delay": 25}
NODES = {"ewr": {"AIRPORT": "EWR"}, "jfk": {"AIRPORT": "JFK"}, "lga": {"AIRPORT": "LGA"}}


class FakePager(Pager):
    def __init__(self):
        self.sent = []

    def send(self, text):
        self.sent.append(text)


@pytest.fixture
def pager():
    return FakePager()


@pytest.fixture
def nodes(distribution: DistributionTestHelper, pager):
    return distribution.cluster(app, list(NODES), profiles=["three-nodes"], environ=NODES, overrides={Pager: pager})


def count_new_flights(client, cube):
    query = {"measures": ["flights"], "levels": ["origin"], "where": {"year": 2014}}
    return dict(client.post(f"/cubes/{cube}/query", json=query).raise_for_status().json()["rows"])


def test_one_node_counts_a_reported_flight():
    with ContextRunner.of(app).properties({"server.enabled": False}).run() as context, Client(context) as client:
        assert client.post("/ops/flights", json=FLIGHT).status_code == 201
        assert client.post("/ops/flights", json=FLIGHT | {"origin": "BOS"}).status_code == 400
        assert count_new_flights(client, "flights") == {"JFK": 1}


def test_a_flight_goes_to_the_node_of_its_airport_and_survives_a_crash(distribution: DistributionTestHelper, nodes):
    ewr, jfk, lga = nodes
    assert lga.client.post("/ops/flights", json=FLIGHT).status_code == 201
    assert [count_new_flights(node.client, "flights") for node in nodes] == [{}, {"JFK": 1}, {}]

    distribution.kill(jfk)
    assert ewr.client.get("/ops/worst-origin").status_code == 503, "an answer without JFK could be wrong"
    distribution.advance("5s")
    refused = ewr.client.post("/ops/flights", json=FLIGHT)
    assert refused.status_code == 503, refused.text

    distribution.restart(jfk)
    assert count_new_flights(ewr.client, "nyc") == {"JFK": 1}


def test_three_nodes_send_one_alert(distribution: DistributionTestHelper, nodes, pager):
    distribution.advance("5m")
    assert pager.sent == ["flights leave EWR 15.1 minutes late on average"]
