"""Timeouts and limits act across the nodes of a cluster. Its clock is simulated, so raised timeouts are tried too."""

import time
from functools import partial
from hashlib import sha256

import pytest
import yaml

from app_framework import Application
from app_framework.database import Database
from app_framework.messaging import Messenger

pytestmark = pytest.mark.slow
TABLE = "{key: id, source: {csv: orders.csv}}"
CUBE = "{dimensions: {Region: [region]}, measures: {revenue: {sum: amount}}}"
KINDS = f"""
database:
  pool-size: 1
  tables: {{own: {TABLE}, parted: {TABLE}, whole: {TABLE}}}
schemas:
  Own: {{base: own, cubes: {{own: {CUBE}}}}}
  Parted: {{base: parted, cubes: {{placed: {CUBE}}}}}
  Whole: {{base: whole, cubes: {{copied: {CUBE}}}}}
distribution:
  local-tables: [own]
  placement: {{parted: {{nodes: [a], copies: 1}}, whole: {{nodes: [a], copies: all}}}}
  query-cubes: {{world: {{applications: {{shop: {{}}}}}}}}
"""
DATA_NODE = f"""
database: {{pool-size: 1, tables: {{own: {{key: id, columns: {{id: int, region: text, amount: int}}}}}}}}
schemas: {{Own: {{base: own, cubes: {{own: {CUBE}}}}}}}
distribution: {{data-cubes: {{own: {{application: shop}}}}}}
"""
QUERY_NODE = "distribution: {query-cubes: {world: {applications: {shop: {}}}}}"
QUERY = {"measures": ["revenue"], "levels": ["region"]}
ROWS = [{"id": number, "region": region, "amount": 1} for number, region in enumerate("xyz")]


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "orders.csv").write_text("id,region,amount\n1,x,1\n2,y,1\n3,z,1\n")


def start_kinds(distribution, settings):
    """Start `a`, which has all rows, and `b`. Return `a`, and each kind of cube with the node that is queried."""
    nodes = {"a": {"distribution.data-cubes.own.application": "shop"}, "b": {}}
    a, b = distribution.cluster(Application("shop"), nodes, properties=yaml.safe_load(KINDS) | settings)
    return a, {"own": a, "world": b, "placed": b, "copied": b}


def start_pair(distribution, settings):
    """Start a data node, and a query node without tables."""
    nodes = {"a": yaml.safe_load(DATA_NODE), "b": yaml.safe_load(QUERY_NODE)}
    a, b = distribution.cluster(Application("shop"), nodes, properties=settings)
    a.client.post("/database/tables/own/rows", json=ROWS).raise_for_status()
    distribution.advance(1)
    return a, b


def occupy(node, seconds):
    """Take the only place for a query."""
    node.run(lambda: [node[Database].submit_job(lambda _: time.sleep(seconds), 600)])


def list_requests(cube, node):
    post, sql = node.client.post, f"SELECT region, MEASURE(revenue) FROM {cube} GROUP BY region"
    return {
        (cube, "query"): partial(post, f"/cubes/{cube}/query", json=QUERY),
        (cube, "drillthrough"): partial(post, f"/cubes/{cube}/drillthrough", json={}),
        (cube, "batch"): partial(post, "/cubes/query", json=[{"cube": cube, **QUERY, "totals": "grand"}]),
        (cube, "sql"): partial(post, "/sql", json={"sql": sql}),
    }


def send_together(distribution, requests):
    """Return the text of each result, and the whole seconds that it took."""

    def send(request):
        began_s = time.monotonic()
        return request().text, round(time.monotonic() - began_s)

    return dict(zip(requests, distribution.together(*(partial(send, each) for each in requests.values())), strict=True))


@pytest.mark.parametrize("timeout_s", [pytest.param(3, marks=pytest.mark.acceptance), 35], ids=["lowered", "raised"])
def test_each_kind_of_cube_has_the_query_timeout(distribution, timeout_s):
    a, cubes = start_kinds(distribution, {"database.query-timeout": f"{timeout_s}s"})
    requests = {key: each for cube, node in cubes.items() for key, each in list_requests(cube, node).items()}
    for cube in ("own", "placed", "copied"):  # a query cube knows its members
        requests[cube, "members"] = partial(cubes[cube].client.get, f"/cubes/{cube}/members?level=region")
    change = {"measure": "revenue", "from": {"region": "x"}, "to": {"region": "y"}}
    for cube, node in cubes.items():
        requests[cube, "change"] = partial(node.client.post, f"/cubes/{cube}/explain-change", json=change)
    occupy(a, timeout_s + 2)
    answers = send_together(distribution, requests)
    stopped = f"stopped after {timeout_s} s"
    assert {key: each for key, each in answers.items() if (stopped in each[0], each[1]) != (True, timeout_s)} == {}


@pytest.mark.acceptance
def test_a_node_without_tables_answers_within_a_raised_query_timeout(distribution):
    a, b = start_pair(distribution, {"database.query-timeout": "40s"})
    occupy(a, 33)
    answers = send_together(distribution, list_requests("world", b))
    assert {key: each for key, each in answers.items() if ('"z"' in each[0], each[1]) != (True, 33)} == {}


@pytest.mark.parametrize(
    ("setting", "limited"),
    [
        ("olap.max-rows", ["own", "world", "placed", "copied"]),
        pytest.param("distribution.limits.rows", ["world", "placed"], marks=pytest.mark.acceptance),
    ],
)
def test_each_kind_of_cube_has_a_largest_result(distribution, setting, limited):
    _, cubes = start_kinds(distribution, {setting: 2})
    answers = {key: each().text for cube in limited for key, each in list_requests(cube, cubes[cube]).items()}
    assert {key: text for key, text in answers.items() if "more than 2 rows" not in text} == {}


def test_waits_between_data_cubes_and_query_cubes_have_their_times(distribution, caplog):
    limits = {"announcement": "2s", "mask": "3s", "discovery-timeout": "4s", "members": 4}
    a, b = start_pair(distribution, {"distribution.limits": limits, "database.commit-timeout": "6s"})

    def post(node, path, body):
        return send_together(distribution, {path: partial(node.client.post, path, json=body)})[path]

    text, seconds = post(b, "/cubes/world/query", {**QUERY, "min-version": {"a": a[Database].version + 9}})
    assert ("is not known here" in text, seconds) == (True, 2), text

    a.run(lambda: [a[Database].submit_commit_job(lambda _: time.sleep(8), 600)])
    text, seconds = post(b, "/cubes/world/tables/own/rows", ROWS[:1])
    assert ("may or may not be stored" in text, seconds) == (True, 6), text
    distribution.advance(3)

    occupy(a, 5)
    a.client.post("/database/tables/own/rows", json=[{"id": 7, "region": "w", "amount": 1}]).raise_for_status()
    distribution.until(lambda: "stopped after 4 s" in caplog.text, "5s")
    distribution.advance(3)

    distribution.hold("b", "a", one_way=True)
    text, seconds = post(a, "/cubes/own/distribution/mask", {"level": "region", "members": ["x"]})
    assert ('"complete":false' in text, seconds) == (True, 3), text
    distribution.release("b", "a")

    a.client.post("/database/tables/own/rows", json=[{"id": 8, "region": "v", "amount": 1}]).raise_for_status()
    distribution.until(lambda: "more than 4 members" in caplog.text, "5s")


def test_a_silent_data_cube_gets_no_queries_after_its_time(distribution):
    _, b = start_pair(distribution, {"distribution.limits": {"heartbeat": "100ms", "suspect": "700ms"}})
    distribution.hold("a", "b", one_way=True)
    began_s = distribution.now
    assert b.client.post("/cubes/world/query", json=QUERY).status_code == 503
    assert 0.6 <= distribution.now - began_s < 1


def test_the_start_waits_for_a_known_data_cube_for_its_time(distribution):
    nodes = {"a": yaml.safe_load(QUERY_NODE), "b": yaml.safe_load(DATA_NODE) | {"cluster.node.type": "watcher"}}
    a, b = distribution.cluster(Application("shop"), nodes, properties={"distribution.join-timeout": "12s"})
    distribution.stop(a)
    distribution.kill(b)
    began_s = distribution.now
    distribution.start(a)
    assert 12 <= distribution.now - began_s < 16


@pytest.mark.acceptance
def test_a_data_cube_without_deltas_sends_all_members_again(distribution):
    data = yaml.safe_load(DATA_NODE)
    nodes = {"a": data | {"distribution.limits.deltas": 0}, "b": data, "c": yaml.safe_load(QUERY_NODE)}
    *senders, _ = distribution.cluster(Application("shop"), nodes)

    def commit(node, numbers):
        """Return the number of bytes that the node sends after a commit."""
        before = node[Messenger].traffic.bytes_sent
        rows = [{"id": each, "region": sha256(b"%d" % each).hexdigest(), "amount": 1} for each in numbers]
        node.client.post("/database/tables/own/rows", json=rows).raise_for_status()
        distribution.advance(1)
        return node[Messenger].traffic.bytes_sent - before

    for node in senders:
        commit(node, range(1000))
    assert [commit(node, [1000]) > 30_000 for node in senders] == [True, False]


def start_distant(distribution, data, limits):
    """Start a data node, and a query node for each of the limits. A request to the data node takes half a second."""
    queries = {
        name: yaml.safe_load(QUERY_NODE) | {"distribution.limits": each}
        for name, each in zip("bc", limits, strict=True)
    }
    a, *others = distribution.cluster(Application("shop"), {"a": yaml.safe_load(DATA_NODE) | data, **queries})
    distribution.delay("a", 0.25)
    return a, others


@pytest.mark.acceptance
def test_a_query_is_retried_only_so_often(distribution):
    a, others = start_distant(distribution, {"database.versions.keep": 1}, [{"attempts": 1}, {"attempts": 20}])

    def keep_committing():
        for number in range(40):
            a.client.post("/database/tables/own/rows", json=[{"id": 1, "region": "x", "amount": number}])
            time.sleep(0.1)

    def query(node):
        time.sleep(0.5)
        return node.client.post("/cubes/world/query", json=QUERY).text

    _, impatient, patient = distribution.together(keep_committing, *(partial(query, node) for node in others))
    assert "changes faster than it can be queried" in impatient
    assert '"rows":[["x",39]]' in patient


def test_only_so_many_data_cubes_are_fetched_at_once(distribution):
    names = ("one", "two", "three")
    data = {f"schemas.Own.cubes.{name}": yaml.safe_load(CUBE) for name in names}
    data |= {f"distribution.data-cubes.{name}.application": "shop" for name in names}
    a, others = start_distant(distribution, data, [{"discovery-concurrency": 1}, {"discovery-concurrency": 4}])
    a.client.post("/database/tables/own/rows", json=ROWS).raise_for_status()

    def measure(node):
        began_s = time.monotonic()
        node.client.post(
            "/cubes/world/query", json={**QUERY, "min-version": {"a": a[Database].version}}
        ).raise_for_status()
        return time.monotonic() - began_s

    one_by_one_s, together_s = distribution.together(*(partial(measure, node) for node in others))
    assert one_by_one_s - together_s == pytest.approx(3 * 0.5, abs=0.1)
