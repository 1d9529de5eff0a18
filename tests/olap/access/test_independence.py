"""A response does not depend on earlier requests, of any user, valid or refused.

A node with one worker answers some probes while it is new. Then each field of a query is crossed with each way in which
a query can end, and after each of these the probes must have their first responses.
"""

from dataclasses import fields
from itertools import count

import pytest

from app_framework.client import Client, ProblemError
from app_framework.olap import CubeQuery
from tests.olap.access.couriers import call_tool, find_token, run_cluster, run_node

pytestmark = pytest.mark.slow
ONE_CURSOR = {"database.pool-size": 1}
PLAIN = {"measures": ["shipped"], "levels": ["year"]}
VALUES = {
    "measures": ["shipped", "so_far"],
    "levels": ["year", "driver"],
    "where": {"firm": "bee"},
    "totals": "all",
    "order": [{"by": "shipped", "descending": True}],
    "limit": 1,
    "offset": 1,
    "branch": "master",
    "version": None,
    "timeout": "50s",
    "unavailable": "partial",
    "top": {"count": 1},
    "any": [{"year": 2024}],
    "having": {"shipped": {"above": 9}},
    "define": {"twice": {"formula": "2 * shipped"}},
    "all-members": ["year"],
    "time-zone": "Asia/Seoul",
    "min-version": {},
    "fresh": True,
}
OUTCOMES = {
    "valid": {},
    "refused by the planner": {"having": {"nothing": 1}},
    "refused after a first statement": {"where": {"Ledger": "Tols"}},
    "failed in the engine": {"levels": ["year", "x"], "define": {"x": {"expression": "CAST(driver AS int)"}}},
    "out of time": {"timeout": "1ms"},
}
IN_SEOUL = {"time-zone": "Asia/Seoul", "where": {"Ledger": "Tols"}}
CHANGE = {"measure": "shipped", "from": {"month": 12}, "to": {"month": 1}}


class Prober:
    """Compares a node with its own state before any other request."""

    def __init__(self, node):
        self.node = node
        self._limits = count(1000)  # a new limit keeps each probe out of the cache of responses
        self._first = self._probe()
        assert [status for status, _ in self._first] == [200] * len(self._first)

    def _probe(self):
        query = {
            "measures": ["shipped", "thrice"],
            "levels": ["year"],
            "define": {"thrice": {"formula": "3 * shipped"}},
        }
        return [self.node.send(("/cubes/tracking/query", {**query, "limit": next(self._limits)}))]

    def check(self, earlier):
        assert self._probe() == self._first, f"after {earlier}"

    def disturb(self, request, user="host"):
        status, _ = self.node.send(request, user)
        assert status < 500 or status == 504, request
        self.check(request)
        return status


@pytest.fixture(scope="module")
def prober(tmp_path_factory):
    with run_node(tmp_path_factory.mktemp("couriers"), 1, **ONE_CURSOR) as node:
        yield Prober(node)


def list_queries(outcome, keys=VALUES):
    return [("/cubes/tracking/query", {**PLAIN, key: VALUES[key], **OUTCOMES[outcome]}) for key in keys]


def list_other_routes():
    yield "/cubes/tracking/explain", {**PLAIN, **IN_SEOUL}
    yield "/cubes/tracking/drillthrough", IN_SEOUL
    yield "/cubes/tracking/explain-change", {**CHANGE, **IN_SEOUL}
    yield "/cubes/tracking/prove", {**PLAIN, **IN_SEOUL}
    yield "/cubes/query", [{"cube": "tracking", **PLAIN, **IN_SEOUL, "levels": [name]} for name in ("year", "month")]
    yield "/cubes/platform/query", {**PLAIN, **IN_SEOUL}
    yield "/cubes/tracking/query", {"measures": ["thrice"], "define": {"thrice": {"formula": "4 * shipped"}}}
    yield call_tool("query_cube", cube="tracking", **PLAIN, where=IN_SEOUL["where"], time_zone="Asia/Seoul")


def test_every_field_of_a_query_has_a_value():
    assert {field.name.replace("_", "-") for field in fields(CubeQuery)} == VALUES.keys()


def test_the_probe_would_show_another_time_zone(prober):
    plain, in_seoul = (("/cubes/tracking/query", {**PLAIN, "time-zone": zone}) for zone in ("UTC", "Asia/Seoul"))
    assert prober.node.send(plain)[1]["rows"] != prober.node.send(in_seoul)[1]["rows"]


@pytest.mark.parametrize("outcome", OUTCOMES)
def test_no_field_of_a_query_outlasts_it(prober, outcome):
    statuses = {prober.disturb(request) for request in list_queries(outcome)}
    if outcome != "out of time":  # a quick query may still be in time
        assert (200 in statuses) == (outcome == "valid")


@pytest.mark.parametrize("user", ["bee", "host"])
def test_no_other_route_leaves_anything_behind(prober, user):
    for request in list_other_routes():
        prober.disturb(request, user)
    prober.disturb(("/sql", {"sql": "set time zone 'Asia/Seoul'; select 1 / 0"}), user)


def test_a_refused_stream_leaves_nothing_behind(prober):
    with (
        Client(prober.node.url, token=find_token("bee")) as client,
        pytest.raises(ProblemError, match="has no node"),
        client.cubes["tracking"].follow("shipped", where=IN_SEOUL["where"], time_zone="Asia/Seoul") as stream,
    ):
        next(stream)
    prober.check("a stream")


def test_a_forwarded_request_leaves_nothing_behind_on_the_copy(tmp_path):
    with run_cluster(tmp_path, 1, **ONE_CURSOR) as node:
        prober = Prober(node)
        for outcome in OUTCOMES:
            for request in list_queries(outcome, ["time-zone", "define"]):
                prober.disturb(request)
        for request in list_other_routes():
            prober.disturb(request, "bee")
